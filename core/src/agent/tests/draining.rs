//! Draining: the leader requests that the agent kill all its tasks.

use super::bench::*;
use crate::agent::Effect;
use crate::message::agent::{ToAgent, ToMaster};
use crate::message::executor::Event;
use crate::model::{DrainConfig, EndCause, Reason};
use core::time::Duration;

fn drain(max_seconds: Option<u64>) -> ToAgent {
    let config = DrainConfig {
        max_grace_period: max_seconds.map(Duration::from_secs),
        mark_gone: false,
    };
    ToAgent::Drain { config }
}

fn kill(grace_seconds: Option<u64>) -> Event {
    Event::Kill {
        task_id: task_id("t"),
        grace: grace_seconds.map(Duration::from_secs),
    }
}

#[test]
fn every_task_is_killed_in_no_more_than_the_time_that_is_allowed() {
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let said = bench.master(peer, drain(Some(2)));
    assert_eq!(events(&said), [kill(Some(2))]);
    assert!(bench.node.drain().is_some());
    assert_eq!(
        events(&bench.master(peer, drain(Some(2)))),
        [],
        "said again"
    );
    let said = bench.advance(Duration::from_secs(8));
    assert_eq!(destroyed(&said), [container]);
}

#[test]
fn a_task_that_takes_its_time_to_end_is_hastened() {
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let patient = ToAgent::Kill {
        framework_id: framework_id(),
        task_id: task_id("t"),
        grace: Some(Duration::from_secs(3600)),
    };
    assert_eq!(events(&bench.master(peer, patient)), [kill(Some(3600))]);
    assert_eq!(
        events(&bench.master(peer, drain(None))),
        [],
        "at its leisure"
    );
    let said = bench.master(peer, drain(Some(2)));
    assert_eq!(events(&said), [kill(Some(2))]);
    let said = bench.advance(Duration::from_secs(8));
    assert_eq!(destroyed(&said), [container], "its executor hung");
}

#[test]
fn the_leader_is_told_once_nothing_is_left() {
    let (mut bench, peer) = Bench::registered();
    let empty = |effects: &[Effect]| {
        let told = effects.iter();
        told.filter(|effect| {
            matches!(
                effect,
                Effect::ToMaster {
                    message: ToMaster::Empty,
                    ..
                }
            )
        })
        .count()
    };
    assert_eq!(empty(&bench.master(peer, drain(None))), 1);
    let (_, container) = bench.running(peer, "t");
    assert_eq!(empty(&bench.master(peer, drain(None))), 0);
    assert_eq!(empty(&bench.exited(&container, Some(0))), 1);
}

#[test]
fn a_task_that_no_executor_has_received_is_reported_as_never_started() {
    let (mut bench, peer) = Bench::registered();
    bench.run(peer, &[command_task("t")]);
    let status = updates(&bench.master(peer, drain(None))).remove(0).status;
    assert_eq!(status.reason, Some(Reason::AgentDraining));
    assert_eq!(status.end_cause, Some(EndCause::NeverStarted));
}
