//! Chooses which master to contact first. A host that is switched off or frozen does not refuse
//! connections, so a request to it would wait for its whole timeout.

use std::time::Duration;
use tepui_process::http::client;
use tepui_process::net::find::Masters;
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// How long the first master gets to respond before the others are probed too.
const HEAD_START: Duration = Duration::from_millis(100);

/// How long [`ordered`] waits for any master.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Responds with 503 on a master that has no leader.
const PROBE_PATH: &str = "/tepui/v1/ready";

/// How long the others may take after a master has responded without a leader. That master may be
/// cut off, or may have been removed and never learn of it.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// Probes the masters, and returns them reordered so that one that has just responded comes first,
/// preferably one that has a leader.
/// The probe is read-only and can safely go to all masters, unlike the caller's real request, which
/// may not be safe to repeat.
///
/// # Errors
/// If there are several masters and none responds within `timeout`. The message lists them.
pub(crate) async fn probed(masters: &Masters, timeout: Duration) -> Result<Masters, String> {
    let mut addresses = masters.addresses().to_vec();
    // With a single address there is nothing to choose from. This includes a ZooKeeper URL, which
    // counts as one address.
    if addresses.len() < 2 {
        return Ok(masters.clone());
    }
    let mut probes = JoinSet::new();
    for (index, address) in addresses.iter().cloned().enumerate() {
        probes.spawn_boxed(async move {
            if index > 0 {
                tokio::time::sleep(HEAD_START).await;
            }
            (
                index,
                client::status(None, &address, PROBE_PATH, timeout).await,
            )
        });
    }
    let mut failures = vec![String::new(); addresses.len()];
    let mut first = None;
    let mut deadline = None;
    loop {
        let probe = match deadline {
            None => probes.join_next().await,
            Some(at) => timeout_at(at, probes.join_next()).await.ok().flatten(),
        };
        let Some(probe) = probe else { break };
        match probe.expect("a probe does not panic") {
            (index, Ok(503)) => {
                first.get_or_insert(index);
                deadline.get_or_insert(Instant::now() + LEADER_TIMEOUT);
            }
            (index, Ok(_)) => {
                first = Some(index);
                break;
            }
            (index, Err(why)) => failures[index] = why.to_string(),
        }
    }
    let first = first.ok_or_else(|| failures.join("; "))?;
    // The earlier masters did not respond or have no leader, so try them last.
    addresses.rotate_left(first);
    Ok(Masters::known(addresses))
}

/// Like [`probed`], but returns the list unchanged if probing fails. This suits callers that try
/// every master anyway, and report the failures themselves.
pub async fn ordered(masters: &Masters) -> Masters {
    let probed = probed(masters, PROBE_TIMEOUT).await;
    probed.unwrap_or_else(|_| masters.clone())
}
