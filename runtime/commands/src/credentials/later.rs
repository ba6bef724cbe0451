//! The masters that have joined a cluster since its context was stored. With them, the context
//! still works when its own masters were replaced.

use super::file::{Credential, Stored};
use crate::answering;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_node::disk::replaced;
use tepui_node::http::client;
use tepui_node::net::address;

/// How long a command may be delayed by [`learn`].
const LEARN_TIMEOUT: Duration = Duration::from_secs(2);

/// The part of the leader's answer to `/masters` that is used.
#[derive(serde::Deserialize)]
struct Listed {
    flag: String,
}

/// Returns a context's `masters`, followed by the masters that joined its cluster later.
pub(crate) fn with(settings: Option<&Path>, masters: &str) -> String {
    // A damaged file is reported when the token is chosen.
    let stored = Stored::read(settings).unwrap_or_default();
    let listed = find(&stored, settings, masters)
        .and_then(|(own, learned)| of_agent(own).or_else(|| fs::read_to_string(learned).ok()))
        .unwrap_or_default();
    let mut all: Vec<&str> = masters.split(',').collect();
    for one in listed.trim().split(',') {
        let address = one.rsplit('=').next().unwrap_or_default();
        if address::parse(address).is_ok() && !all.contains(&address) {
            all.push(address);
        }
    }
    all.join(",")
}

/// Asks the leader for all masters, and stores them. The process must have the cluster's token, so
/// that only its masters can answer. The command that follows reports what fails.
pub(crate) fn learn(settings: Option<&Path>, masters: &str) -> Option<()> {
    let stored = Stored::read(settings).ok()?;
    let (_, path) = find(&stored, settings, masters).filter(|(own, _)| of_agent(own).is_none())?;
    let asked = async {
        for address in answering::ordered(&masters.parse().ok()?).await.addresses() {
            // A master that was removed has no leader.
            let answer = client::get(address, "/masters").await.ok();
            if let Some(answer) = answer.filter(|answer| !answer.status.is_server_error()) {
                return serde_json::from_slice::<Listed>(&answer.body).ok();
            }
        }
        None
    };
    let listed = super::wait(async { tokio::time::timeout(LEARN_TIMEOUT, asked).await.ok()? });
    let list = listed.ok()??.flag.replace("--masters=", "");
    if fs::read_to_string(&path).is_ok_and(|known| known == list) {
        return Some(());
    }
    replaced::write(&path, list.as_bytes()).ok()
}

/// Returns the credential for `masters` and the file that [`learn`] writes. It is separate from
/// `credentials.toml`, so that it cannot overwrite the token of a concurrent login.
fn find<'s>(
    stored: &'s Stored,
    settings: Option<&Path>,
    masters: &str,
) -> Option<(&'s Credential, PathBuf)> {
    // ZooKeeper and a file are lists of their own, to which no address can be added.
    if masters.starts_with("zk://") || masters.starts_with("file://") {
        return None;
    }
    let (pin, own) = stored.of(masters)?;
    Some((own, settings?.join(format!("masters-{pin}"))))
}

/// Reads the agent's list of masters on the host where `tepui init` ran. The file is missing if
/// that host was removed.
fn of_agent(own: &Credential) -> Option<String> {
    fs::read_to_string(own.masters_file.as_ref()?).ok()
}
