//! Tests the recorder under the simulator's faults. Masters and agents are recorded in many short
//! segments, each starting from a saved state. If saving the state loses a field, a later decision
//! differs on replay.

use crate::support::Directory;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use tepui_core::agent::AgentNode;
use tepui_core::machine::Machine;
use tepui_core::outbox::Outbox;
use tepui_core::time::Now;
use tepui_core::wire;
use tepui_core_master::MasterNode;
use tepui_master_recorder::read_through_tape;
use tepui_process::driver::{Driven, Ended, NodeLoop, Ports};
use tepui_recorder::{Recorded, Recording, Tapped};
use tepui_sim::record::{Entry, Start};
use tepui_sim::run::{Options, Plan, Run};

const SEGMENT_INPUTS: usize = 300;

struct Nowhere;

impl<M: Machine> Ports<M> for Nowhere {
    fn perform(&mut self, _: Now, _: M::Effect) -> ControlFlow<Ended> {
        ControlFlow::Continue(())
    }
}

/// Feeds `inputs` to a node's state machine while recording them in `directory`. Returns the number
/// of inputs.
fn record<K, M>(
    mut machine: M,
    inputs: &[(Now, Vec<u8>)],
    role: &'static str,
    directory: &Path,
) -> usize
where
    M: Recorded<K, Input: DeserializeOwned> + Driven,
{
    for part in inputs.chunks(SEGMENT_INPUTS) {
        let recording = Recording {
            directory: directory.to_owned(),
            size: 1 << 30,
            role,
            node: String::from(role),
        };
        let mut node = NodeLoop::new(machine, Tapped::<_, K>::new(Nowhere, Some(recording)));
        let _ = node.start(part[0].0);
        for (now, input) in part {
            let _ = node.handle(*now, wire::decode(input).unwrap());
        }
        machine = node.into_parts().0;
    }
    inputs.len()
}

fn replays(scenario: &Path) {
    let plan = Plan::load(scenario).unwrap_or_else(|error| panic!("{error}"));
    let options = Options {
        timeline: false,
        chatty: false,
        record: true,
    };
    let (_, mut world) = Run::new(&plan, 3, options).finish();
    let mut lives = Vec::new();
    let mut latest = BTreeMap::new();
    for entry in world.recorder.take() {
        match entry {
            Entry::Start {
                node,
                stream,
                now,
                start,
            } => {
                latest.insert(node, lives.len());
                lives.push((world.streams.nodes.fork(&stream), now, *start, Vec::new()));
            }
            Entry::Input { node, now, input } => lives[latest[&node]].3.push((now, input)),
            Entry::Effect { .. } => {}
        }
    }
    let directory = Directory::new();
    let mut count = 0;
    for (rng, now, start, inputs) in lives {
        count += match start {
            Start::Master { config, recovered } => {
                let fx = &mut Outbox::new(MasterNode::EFFECTS_MAX);
                let mut master = MasterNode::recover(config, &rng, now, recovered, fx);
                read_through_tape(&mut master);
                record(master, &inputs, "master", directory.path())
            }
            Start::Agent {
                config,
                info,
                recovered,
            } => {
                let agent = AgentNode::recover(config, rng, info, now, recovered);
                record(agent, &inputs, "agent", directory.path())
            }
            Start::Executor { .. } | Start::Framework { .. } => 0,
        };
    }
    println!("{}: {count} inputs", scenario.display());
    assert!(count > 0);
    super::replay(&[], directory.path(), 0, &["Identical"]);
}

#[test]
fn simulated_faults_replay_from_any_state() {
    for name in [
        "operators/quota_through_failover",
        "frameworks/volumes_outlive_everything",
    ] {
        replays(Path::new(&format!("../scenarios/{name}.yaml")));
    }
}
