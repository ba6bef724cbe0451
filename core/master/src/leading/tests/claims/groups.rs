//! Tasks that end together are one victim.

use super::super::operator::{quota, update};
use super::*;
use tepui_core::model::Label;
use tepui_core::placement::GROUP_LABEL;

pub(super) fn in_group(task: TaskInfo) -> TaskInfo {
    let label = Label {
        key: String::from(GROUP_LABEL),
        value: Some(String::from("gang")),
    };
    TaskInfo {
        labels: [label].into(),
        ..task
    }
}

/// Three full agents. The older task `a0` runs alone, and `b0` and `c0` form a group.
fn cluster() -> Cluster {
    let change = |task: TaskInfo| match task.task_id.as_str() {
        "a0" => task,
        _ => in_group(task),
    };
    let mut cluster = Cluster::with(&config(None), &[&[4], &[4], &[4]], change);
    cluster.mark("batch", true);
    cluster
}

#[test]
fn a_group_is_stopped_last_and_whole() {
    let mut cluster = cluster();
    let claims = ["/a", "/b", "/c"].map(|name| claim(name, "cpus:4"));
    cluster.claim(WEB, &claims[..1]);
    assert_eq!(cluster.preempted(), ["a0"]);
    cluster.claim(WEB, &claims[..2]);
    assert_eq!(cluster.preempted(), ["b0", "c0"]);
    cluster.claim(WEB, &claims);
    assert_eq!(cluster.state("/c"), ClaimState::Holding);
    assert!(cluster.preempted().is_empty());
}

#[test]
fn a_group_is_not_stopped_if_its_role_would_lose_its_guarantee() {
    let mut cluster = cluster();
    let guarantee = update(&[quota("batch", "cpus:8", "")], false);
    assert_eq!(cluster.harness.operator(guarantee), DONE);
    let beside_the_group = Claim {
        avoid: [cluster.agents[0].clone()].into(),
        ..claim("/shop", "cpus:4")
    };
    cluster.claim(WEB, &[beside_the_group]);
    assert!(cluster.preempted().is_empty());
    assert_eq!(cluster.state("/shop"), ClaimState::Waiting);
}
