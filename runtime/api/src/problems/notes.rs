//! Notes: things that an operator should know about, although nothing is broken.

use super::{Fault, duplicates};
use crate::link;
use crate::model::{AgentState, Cluster, FrameworkState};
use crate::query::start;
use crate::text::counted;
use std::net::SocketAddr;

pub const TRIAL: &str = "trial";
pub const UNAUTHENTICATED: &str = "unauthenticated";
pub const SINGLE_MASTER: &str = "single_master";
pub const APP_HINT: &str = "app_hint";
pub const TASKS_FAILED: &str = "tasks_failed";
pub const UNCHECKED: &str = "unchecked";
pub const LIBPROCESS_REFUSED: &str = "libprocess_refused";
pub const UNVERIFIED_VOLUMES: &str = "unverified_volumes";
pub const VOLUME_UNUSED: &str = "volume_unused";
pub const VOLUME_REPLACED: &str = "volume_replaced";
pub const RESTORE_TESTED: &str = "restore_tested";
pub const SINGLE_POINT: &str = "single_point";
pub const RESERVE_HOST: &str = "reserve_host";
pub const RESERVE_RACK: &str = "reserve_rack";
pub const RESERVE_UPGRADE: &str = "reserve_upgrade";
pub const RESERVE_UNCHECKED: &str = "reserve_unchecked";
pub const OFFERS_HOARDED: &str = "offers_hoarded";
pub const CLAIM_WAITS: &str = "claim_waits";
pub const CLAIM_IMPOSSIBLE: &str = "claim_impossible";
pub const NOTIFY_FAILS: &str = "notify_fails";
pub const NOTIFY_SILENCED: &str = "notify_silenced";
pub const OPERATION_RUNNING: &str = "operation_running";
pub const OPERATION_FAILED: &str = "operation_failed";

/// The id and the meaning of each kind of note.
pub const NOTES: &[(&str, &str)] = &[
    (TRIAL, "The cluster is a trial, restored from backups."),
    (
        UNAUTHENTICATED,
        "A master, agent or scheduler listens beyond loopback without authentication.",
    ),
    (
        SINGLE_MASTER,
        "The cluster has only one master, and that master is not on loopback.",
    ),
    (
        APP_HINT,
        "An app depends on one that does not exist, or has the service port of another.",
    ),
    (TASKS_FAILED, "Tasks failed in the last hour."),
    (
        UNCHECKED,
        "A scheduler did not respond with a list, so its apps or jobs were not checked.",
    ),
    (
        LIBPROCESS_REFUSED,
        "A scheduler that uses libmesos was refused in the last 2 minutes.",
    ),
    (
        UNVERIFIED_VOLUMES,
        "An agent has returned in the last hour with volumes that may be an older copy.",
    ),
    (
        VOLUME_UNUSED,
        "A named volume has left its group's definition. It stays until you wipe it.",
    ),
    (
        VOLUME_REPLACED,
        "A replaced volume may have newer data than its replacement. It stays until you decide.",
    ),
    (
        RESTORE_TESTED,
        "The last restore test of an app or a volume has passed, at this time.",
    ),
    (
        SINGLE_POINT,
        "Losing one host, rack or zone would take the leader, a domain, or data without a backup.",
    ),
    (
        RESERVE_HOST,
        "Losing one host would leave apps without enough capacity.",
    ),
    (
        RESERVE_RACK,
        "Losing one rack would leave apps without enough capacity.",
    ),
    (
        RESERVE_UPGRADE,
        "The next rolling update of an app would not fit.",
    ),
    (
        RESERVE_UNCHECKED,
        "Capacity for failover and rolling updates was not checked for all hosts, racks or apps.",
    ),
    (
        OFFERS_HOARDED,
        "A framework does not answer its offers, so other work has to wait.",
    ),
    (
        CLAIM_WAITS,
        "Capacity is held or tasks are stopped for waiting work, or its claim is refused.",
    ),
    (
        CLAIM_IMPOSSIBLE,
        "Waiting work would not fit even if all agents were empty.",
    ),
    (
        NOTIFY_FAILS,
        "A message about a problem, or the regular ping, cannot be delivered.",
    ),
    (NOTIFY_SILENCED, "Messages about new problems are silenced."),
    (
        OPERATION_RUNNING,
        "An operation is running, such as a drain or the move of a volume.",
    ),
    (
        OPERATION_FAILED,
        "An operation has failed or timed out in the last 24 hours, and was not repeated.",
    ),
];

/// The maximum number of schedulers listed in a note.
const NAMED: usize = 3;

/// Returns the notes that the masters can compute without querying a scheduler.
#[must_use]
pub fn find(cluster: &Cluster) -> Vec<Fault> {
    let refused = cluster.refused_drivers.iter().map(|text| Fault {
        page: link::to(&["timeline"]),
        ..Fault::warning(LIBPROCESS_REFUSED, text, &["events"])
    });
    trial(cluster)
        .into_iter()
        .chain(unauthenticated(cluster))
        .chain(single_master(cluster))
        .chain(refused)
        .chain(duplicates::unverified(cluster))
        .chain(cluster.notify_notes.iter().cloned())
        .collect()
}

fn trial(cluster: &Cluster) -> Option<Fault> {
    let text = "This is a trial cluster: containers cannot connect to the outside, no job runs, \
                and no backup is made";
    (cluster.about.is_trial).then(|| Fault::warning(TRIAL, text, &["backups"]))
}

fn single_master(cluster: &Cluster) -> Option<Fault> {
    let [master] = &cluster.masters[..] else {
        return None;
    };
    // A cluster on loopback is a trial on one host, which cannot have more masters.
    let socket = master.address.parse::<SocketAddr>();
    if socket.is_ok_and(|own| own.ip().is_loopback()) || &*master.hostname == "localhost" {
        return None;
    }
    let name = cluster.master_name(master).unwrap_or(&master.hostname);
    let text = format!(
        "{} is the only master: while it is down, no task starts or is replaced. Run three masters",
        start(name, 60)
    );
    let command: &[&str] = if cluster.about.is_secure {
        &["token", "create", "--join", "master"]
    } else {
        &["masters", "add", "--help"]
    };
    Some(Fault {
        page: link::to(&["masters"]),
        ..Fault::warning(SINGLE_MASTER, &text, command)
    })
}

fn unauthenticated(cluster: &Cluster) -> Option<Fault> {
    if cluster.about.is_secure {
        return None;
    }
    // For a node that has not reported that it listens beyond loopback, infer that from its
    // address.
    let is_exposed = |address: &str| {
        let reported = cluster
            .releases
            .get(address)
            .and_then(|node| node.is_exposed);
        let socket = || address.parse::<SocketAddr>();
        reported.unwrap_or_else(|| socket().is_ok_and(|own| !own.ip().is_loopback()))
    };
    let masters = cluster
        .masters
        .iter()
        .filter(|one| is_exposed(&one.address))
        .count();
    let agents = cluster.agents().values().filter(|one| {
        !one.state.is_away() && one.state != AgentState::Gone && is_exposed(&one.address)
    });
    let nodes = [(masters, "master"), (agents.count(), "agent")];
    let mut count = nodes[0].0 + nodes[1].0;
    let nodes = nodes.into_iter().filter(|(count, _)| *count > 0);
    let mut names: Vec<String> = nodes.map(|(count, what)| counted(count, what)).collect();
    let frameworks = cluster.frameworks().values();
    let schedulers = frameworks.filter(|one| one.is_exposed && one.state != FrameworkState::Ended);
    count += schedulers.clone().count();
    names.extend(
        schedulers
            .take(NAMED)
            .map(|one| start(&one.name, 30).to_string()),
    );
    let text = format!(
        "No authentication beyond loopback on {}: every client in --open_to can run commands",
        names.join(", ")
    );
    let note = Fault::warning(UNAUTHENTICATED, &text, &["masters"]);
    (count > 0).then_some(Fault { count, ..note })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::{self, Size};

    #[test]
    fn a_single_master_is_noted_unless_it_is_on_loopback() {
        let mut cluster = sample::cluster(Size::Well);
        assert!(single_master(&cluster).is_none());
        cluster.masters.truncate(1);
        let note = single_master(&cluster).unwrap();
        assert!(note.text.contains("is the only master"), "{}", note.text);
        cluster.masters[0].address = "127.0.0.1:5050".into();
        assert!(single_master(&cluster).is_none());
    }
}
