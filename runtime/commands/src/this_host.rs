//! Explains how to log in on a host that has joined a cluster. Joining gives the host a
//! certificate, but gives its users no token.

use crate::contexts::HERE;
use crate::text::command;
use std::path::Path;
use tepui_http::secure::Name;
use tepui_process::cli::process::default_state_dir;
use tepui_security::directory::Directory;

/// The advice for a host whose files are missing or cannot be read.
const GENERAL_ADVICE: &str = "For another cluster, use --master, or first 'tepui login MASTERS'. \
                              Without a token, add --security_dir on a master's host";

/// Adds advice to a failure to reach the default master. Other failures are unchanged.
pub fn explained(failure: String) -> String {
    if !failure.contains(&format!("cannot query {HERE}:")) {
        return failure;
    }
    let advice = login_at(HERE);
    format!("{failure}. {}", advice.as_deref().unwrap_or(GENERAL_ADVICE))
}

/// How to log in to this host's own cluster. `None` if the host has not joined one, or if `address`
/// is neither the default master nor one of that cluster's masters.
pub fn login_at(address: &str) -> Option<String> {
    let work_dir = match std::env::var_os("TEPUI_WORK_DIR") {
        Some(directory) => directory.into(),
        None => default_state_dir().join("node"),
    };
    login(&work_dir.join("security"), address)
}

fn login(security_dir: &Path, address: &str) -> Option<String> {
    let identity = Directory::new(security_dir).identity().ok()??;
    let masters = identity.addresses();
    if address != HERE && !masters.iter().any(|master| master == address) {
        return None;
    }
    let masters = masters.join(",");
    Some(if matches!(identity.name(), Ok(Name::Master { .. })) {
        let directory = security_dir.to_string_lossy();
        let login = command(&["login", &masters, "--security_dir", &directory]);
        format!("This host is a master, but you have not logged in on it. Run once: {login}")
    } else {
        let login = command(&["login", &masters]);
        format!(
            "This host is an agent, and you have not logged in on it. Create a token on a \
             master's host with `tepui token create`, and enter it after: {login}"
        )
    })
}
