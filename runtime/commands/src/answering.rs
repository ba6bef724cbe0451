//! Chooses which master to contact first. A host that is switched off or frozen does not refuse
//! connections, so a request to it would wait for its whole timeout.

use std::time::Duration;
use tepui_node::http::client;
use tepui_node::net::find::Masters;
use tokio::task::JoinSet;

/// How long the first master gets to respond before the others are probed too.
const HEAD_START: Duration = Duration::from_millis(100);

/// How long [`ordered`] waits for any master.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Probes the masters, and returns them reordered so that one that has just responded comes first.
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
        probes.spawn(async move {
            if index > 0 {
                tokio::time::sleep(HEAD_START).await;
            }
            (
                index,
                client::status(None, &address, "/health", timeout).await,
            )
        });
    }
    let mut failures = vec![String::new(); addresses.len()];
    while let Some(probe) = probes.join_next().await {
        match probe.expect("a probe does not panic") {
            (index, Ok(_)) => {
                // The earlier masters did not respond, so try them last.
                addresses.rotate_left(index);
                return Ok(Masters::known(addresses));
            }
            (index, Err(why)) => failures[index] = why.to_string(),
        }
    }
    Err(failures.join("; "))
}

/// Like [`probed`], but returns the list unchanged if probing fails. This suits callers that try
/// every master anyway, and report the failures themselves.
pub async fn ordered(masters: &Masters) -> Masters {
    let probed = probed(masters, PROBE_TIMEOUT).await;
    probed.unwrap_or_else(|_| masters.clone())
}
