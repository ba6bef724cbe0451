//! Sample operations of the master and of an app scheduler.

use super::{NOW, ago};
use crate::model::Cluster;
use crate::time::{DAY, HOUR, MINUTE, Moment, SECOND};
use crate::view::{OperationNote, OperationResult, OperationRow};
use std::sync::Arc;

fn running(id: &str, subjects: &[&str], age: u64, notes: &[&str]) -> OperationRow {
    let notes = (0..).zip(notes).map(|(number, text)| OperationNote {
        number,
        at: ago(age - u64::from(number) * 7 * SECOND),
        text: (*text).to_owned(),
    });
    OperationRow {
        id: id.to_owned(),
        kind: id.rsplit_once('-').unwrap_or_default().0.to_owned(),
        state: OperationRow::RUNNING.to_owned(),
        subjects: subjects.iter().copied().map(Arc::from).collect(),
        author: Some(String::from("ana")),
        started_at: ago(age),
        deadline: Moment(ago(age).0 + 10 * MINUTE),
        phase: String::from("replacing"),
        can_cancel: true,
        notes: notes.collect(),
        ..OperationRow::default()
    }
}

fn ended(row: OperationRow, outcome: &str, text: &str) -> OperationRow {
    OperationRow {
        state: outcome.to_owned(),
        can_cancel: false,
        result: Some(OperationResult {
            at: Moment(row.started_at.0 + 5 * MINUTE),
            outcome: outcome.to_owned(),
            text: text.to_owned(),
        }),
        ..row
    }
}

/// Adds a drain that runs, a rebalance that has timed out, and a removal that has succeeded.
pub fn add(cluster: &mut Cluster) {
    let notes = [
        "Moving 3 tasks.",
        "Replaced shop_web.0.",
        "Replaced shop_web.1.",
    ];
    let mut agents = cluster.agents().values();
    let agent = agents.find(|agent| &*agent.hostname == "agent-0009");
    let drain = OperationRow {
        waits_for: Some(String::from(
            "/shop/search: its replacement is not ready yet",
        )),
        agent_ids: Vec::from_iter(agent.map(|agent| Arc::clone(&agent.id))),
        ..running("drain-3fa9c1d2", &["agent-0009"], 2 * MINUTE, &notes)
    };
    let rebalance = running(
        "rebalance-77b0e415",
        &["/shop/search", "/shop/web"],
        2 * HOUR,
        &[],
    );
    let why = "Timed out after 300s. /shop/search: No agent has 2 CPUs free.";
    let removal = running("remove-host-0c5d92aa", &["agent-0031"], 3 * DAY, &[]);
    cluster.operations = vec![
        ended(removal, "succeeded", "Removed the host agent-0031."),
        ended(rebalance, "timed-out", why),
        drain,
    ];
}

/// Adds an operation whose strings are all `text`.
pub fn add_hostile(cluster: &mut Cluster, text: &str) {
    let text = crate::query::start(text, 255);
    let id = format!("drain-{}", cluster.operations.len());
    cluster.operations.push(OperationRow {
        author: Some(text.to_owned()),
        waits_for: Some(text.to_owned()),
        ..running(&id, &[text], MINUTE, &[text])
    });
}

/// The scheduler's only operation, which moves the volume of `/shop/db`.
pub fn of_volume() -> OperationRow {
    let notes = ["Stopping the instance on agent-0000."];
    OperationRow {
        author: Some(String::from("ben")),
        deadline: Moment(NOW.0 + HOUR),
        phase: String::from("copying"),
        waits_for: Some(String::from("agent-0001 is copying the data")),
        ..running("move-5be07a61", &["/shop/db"], 40 * SECOND, &notes)
    }
}
