//! [Proptest](proptest) strategies that generate a cluster and its faults, as a scenario for
//! [`tepui_sim::author::check`]. `sim/SCHEDULERS.md` has an example.
//!
//! A failing scenario shrinks towards fewer, earlier and shorter faults, and a smaller cluster with
//! a better network. All fields are public, so a test can use its own strategy for any of them.

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, prop_oneof};
use proptest::sample::select;
use std::path::Path;
use std::time::Duration;
use std::{fmt, fs};
use tepui_sim::author::{self, Schedulers};
use tepui_sim::units::show_duration;

/// The nodes and the network of a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of a scenario's keys")]
pub struct Cluster {
    pub masters: u32,
    pub agents: u32,
    /// The resources of each agent, such as `cpus:4;mem:4096`.
    pub resources: String,
    /// The longest time that a message takes.
    pub latency: Duration,
    /// The percentage of datagrams between masters that are lost.
    pub loss: u32,
}

/// What a fault does to its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// The node's connections are reset.
    Reset,
    /// The node's process is killed.
    Crash,
    /// The node's process is paused.
    Pause,
    /// The node is cut off from all other nodes.
    Isolate,
    /// Messages from the node are lost.
    CutOutbound,
    /// Messages to the node are lost.
    CutInbound,
    /// The node's host loses power.
    PowerCut,
}

/// The node that a fault affects. Node numbers start at 0 and are taken modulo the number of nodes,
/// so that a fault stays valid while the cluster shrinks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of a scenario's targets")]
pub enum Node {
    Agent(u32),
    /// One of the workload's schedulers.
    Scheduler,
    Master(u32),
    Leader,
}

/// One step of a scenario's `faults`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the types explain the fields")]
pub struct Fault {
    pub at: Duration,
    pub lasts: Duration,
    pub harm: Harm,
    pub node: Node,
}

/// A scenario with its seed. `Display` and `Debug` write it as YAML, which `run` accepts.
#[derive(Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of a scenario's keys")]
pub struct Scenario {
    pub seed: u64,
    pub cluster: Cluster,
    /// The entries of the scenario's `workload`, as comma-separated YAML on one line.
    pub workload: String,
    pub faults: Vec<Fault>,
    /// How long the healed cluster may take to converge.
    pub within: Duration,
}

/// 1, 3 or 5 masters, and 1 to 8 agents with 4 to 16 CPUs and 1 GiB for each CPU.
pub fn clusters() -> impl Strategy<Value = Cluster> {
    let parts = (0..3_u32, 1..=8_u32, 4..=16_u32, 1..=20_u64, 0..=2_u32);
    parts.prop_map(|(pairs, agents, cpus, latency_ms, loss)| Cluster {
        masters: 1 + 2 * pairs,
        agents,
        resources: format!("cpus:{cpus};mem:{}", cpus * 1024),
        latency: Duration::from_millis(latency_ms),
        loss,
    })
}

/// A fault that begins in the first minute, and lasts up to three minutes.
pub fn faults() -> impl Strategy<Value = Fault> {
    use Harm::{Crash, CutInbound, CutOutbound, Isolate, Pause, PowerCut, Reset};
    // Most schedulers launch their tasks immediately, so a third of the faults begin in the first
    // two seconds, to hit these launches.
    let at_ms = prop_oneof![1 => 0..2_000_u64, 2 => 0..60_000_u64];
    // Include long faults, because an agent is marked as unreachable only after more than a minute.
    let lasts_s = prop_oneof![1..=10_u64, 1..=180_u64];
    let harms = select(
        &[
            Reset,
            Crash,
            Pause,
            Isolate,
            CutOutbound,
            CutInbound,
            PowerCut,
        ][..],
    );
    let nodes = prop_oneof![
        4 => (0..8_u32).prop_map(Node::Agent),
        2 => Just(Node::Scheduler),
        1 => (0..5_u32).prop_map(Node::Master),
        2 => Just(Node::Leader),
    ];
    (at_ms, lasts_s, harms, nodes).prop_map(|(at_ms, lasts_s, harm, node)| Fault {
        at: Duration::from_millis(at_ms),
        lasts: Duration::from_secs(lasts_s),
        harm,
        node,
    })
}

/// Scenarios with one of [`clusters`] and up to eight of [`faults`]. `workload` is written as in a
/// scenario, such as `scheduler: { logic: backups }`.
pub fn scenarios(workload: &str) -> impl Strategy<Value = Scenario> + use<> {
    scenarios_of(workload, clusters(), vec(faults(), 0..=8))
}

/// Like [`scenarios`], but with custom strategies for the cluster and the faults.
pub fn scenarios_of<C, F>(
    workload: &str,
    clusters: C,
    faults: F,
) -> impl Strategy<Value = Scenario> + use<C, F>
where
    C: Strategy<Value = Cluster>,
    F: Strategy<Value = Vec<Fault>>,
{
    let workload = workload.to_owned();
    // Do not shrink the seed: a smaller seed gives a different run, not a simpler one.
    let seeds = (1..1_000_000_u64).no_shrink();
    (faults, clusters, seeds).prop_map(move |(faults, cluster, seed)| Scenario {
        seed,
        cluster,
        workload: workload.clone(),
        faults,
        within: Duration::from_secs(300),
    })
}

impl Scenario {
    /// Writes the scenario to a file in `directory`, and runs it with [`author::check`]. The file
    /// stays only if the run fails.
    ///
    /// # Panics
    /// If the run fails, with the cause and the command that repeats it, or if the file cannot be
    /// written.
    pub fn check(&self, directory: impl AsRef<Path>, schedulers: &Schedulers) {
        let file = tempfile::Builder::new()
            .prefix("scenario-")
            .suffix(".yaml")
            .tempfile_in(directory)
            .and_then(|file| Ok(file.keep()?.1))
            .and_then(|file| fs::write(&file, self.to_string()).map(|()| file))
            .unwrap_or_else(|why| panic!("cannot write the scenario: {why}"));
        author::check(&file, schedulers, self.seed..=self.seed);
        // Ignore errors, because a leftover file does no harm.
        let _ = fs::remove_file(file);
    }

    fn step(&self, fault: &Fault) -> String {
        let Cluster {
            masters, agents, ..
        } = self.cluster;
        let node = match fault.node {
            Node::Agent(number) => format!("agent-{}", 1 + number % agents.max(1)),
            Node::Scheduler => String::from("random framework"),
            Node::Master(number) => format!("master-{}", 1 + number % masters.max(1)),
            Node::Leader => String::from("leader"),
        };
        let cut = |direction| format!("partition: {{ isolate: {node}, direction: {direction} }}");
        let action = match fault.harm {
            Harm::Reset => format!("reset: {node}"),
            Harm::Crash => format!("crash: {node}"),
            Harm::Pause => format!("pause: {node}"),
            Harm::Isolate => cut("both"),
            Harm::CutOutbound => cut("out"),
            Harm::CutInbound => cut("in"),
            Harm::PowerCut => format!("power_cut: {node}"),
        };
        // A fault that targets the leader is optional, because other faults may leave the cluster
        // without a leader until all faults are healed.
        let optional = match fault.node {
            Node::Leader => ", optional: true",
            _ => "",
        };
        let at = fault.at.as_millis();
        let lasts = fault.lasts.as_millis();
        format!("{{ at: {at}ms, {action}, for: {lasts}ms{optional} }}")
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cluster {
            masters,
            agents,
            resources,
            latency,
            loss,
        } = &self.cluster;
        writeln!(f, "seed: {}", self.seed)?;
        writeln!(f, "cluster:\n  masters: {masters}\n  agents: {agents}")?;
        writeln!(f, "  resources: {resources:?}")?;
        // The faults are drawn for the pings of Mesos, with which frameworks must work too.
        writeln!(f, "  master: {{ leading: {{ agent_ping_timeout: 15s }} }}")?;
        let latency = format!("{{ uniform: [0us, {}us] }}", latency.as_micros());
        writeln!(f, "  network: {{ latency: {latency}, loss: {loss}% }}")?;
        writeln!(f, "workload: [ {} ]", self.workload)?;
        if !self.faults.is_empty() {
            writeln!(f, "faults:")?;
        }
        for fault in &self.faults {
            writeln!(f, "  - {}", self.step(fault))?;
        }
        writeln!(f, "liveness: {{ within: {} }}", show_duration(self.within))
    }
}

/// Proptest prints the smallest failing value in this form.
impl fmt::Debug for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{self}")
    }
}
