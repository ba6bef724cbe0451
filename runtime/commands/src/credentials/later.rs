//! Discovers the masters that joined a cluster after its context was stored, so that the context
//! keeps working when its original masters are replaced.

use super::file::{Credential, Stored};
use crate::answering;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_process::disk::replaced;
use tepui_process::http::client;
use tepui_process::net::address;

/// How long a command may be delayed by [`learn`].
const LEARN_TIMEOUT: Duration = Duration::from_secs(2);

/// The fields that are read from the leader's response to `/masters`.
#[derive(serde::Deserialize)]
struct Listed {
    flag: String,
}

/// Returns a context's `masters`, followed by the masters that joined its cluster later.
pub(crate) fn with(settings: Option<&Path>, masters: &str) -> String {
    // Ignore a damaged file here. The error is reported later, when the token is selected.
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

/// Fetches the list of masters from the leader, and stores it. The process must already use the
/// cluster's token, so that the responding master is authenticated. Errors are ignored, because the
/// command's next request reports them.
pub(crate) fn learn(settings: Option<&Path>, masters: &str) -> Option<()> {
    let stored = Stored::read(settings).ok()?;
    let (_, path) = find(&stored, settings, masters).filter(|(own, _)| of_agent(own).is_none())?;
    let asked = async {
        for address in answering::ordered(&masters.parse().ok()?).await.addresses() {
            // Skip masters that return a server error, such as one that was removed from the
            // cluster and so has no leader.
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

/// Returns the credential for `masters`, and the path of the file that [`learn`] writes. That file
/// is separate from `credentials.toml`, so that writing it cannot overwrite a token stored by a
/// concurrent `tepui login`.
fn find<'s>(
    stored: &'s Stored,
    settings: Option<&Path>,
    masters: &str,
) -> Option<(&'s Credential, PathBuf)> {
    // Addresses cannot be appended to a ZooKeeper URL or a file URL.
    if masters.starts_with("zk://") || masters.starts_with("file://") {
        return None;
    }
    let (pin, own) = stored.of(masters)?;
    Some((own, settings?.join(format!("masters-{pin}"))))
}

/// Reads the list of masters that the local agent keeps on the host where `tepui init` ran. The
/// file is missing if that host was removed from the cluster.
fn of_agent(own: &Credential) -> Option<String> {
    fs::read_to_string(own.masters_file.as_ref()?).ok()
}
