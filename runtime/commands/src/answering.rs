//! Which master to ask first. A host that is switched off or frozen refuses no connection, so a
//! request to it would wait for its whole timeout.

use std::time::Duration;
use tepui_node::http::client;
use tepui_node::net::find::Masters;
use tokio::task::JoinSet;

/// How long the first master has to answer before the others are asked too.
const HEAD_START: Duration = Duration::from_millis(100);

/// How long [`ordered`] waits for any master.
const PATIENCE: Duration = Duration::from_secs(1);

/// The masters, with one in front that has just answered. The probe changes nothing, so it can go
/// to all of them; the request that follows may not be safe to repeat.
///
/// # Errors
/// If there are several, and none answers within `patience`. The text names each.
pub async fn probed(masters: &Masters, patience: Duration) -> Result<Masters, String> {
    let mut addresses = masters.addresses().to_vec();
    // ZooKeeper counts as one.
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
                client::status(None, &address, "/health", patience).await,
            )
        });
    }
    let mut failures = vec![String::new(); addresses.len()];
    while let Some(probe) = probes.join_next().await {
        match probe.expect("a probe does not panic") {
            (index, Ok(_)) => {
                // Those before it did not answer, so they are asked last.
                addresses.rotate_left(index);
                return Ok(Masters::known(addresses));
            }
            (index, Err(why)) => failures[index] = why,
        }
    }
    Err(failures.join("; "))
}

/// Like [`probed`], for callers that try every master anyway, and report the failures themselves.
pub async fn ordered(masters: &Masters) -> Masters {
    let probed = probed(masters, PATIENCE).await;
    probed.unwrap_or_else(|_| masters.clone())
}
