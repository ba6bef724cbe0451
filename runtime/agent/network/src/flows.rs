//! Moves flows away from instances that no longer get new connections.
//!
//! The kernel translates a flow's address once, and stores the result in conntrack. A UDP flow has
//! no end, so it would stay with a stopped instance for as long as the client keeps sending.

use crate::Problem;
use crate::programs::CONNTRACK;
use std::collections::BTreeSet;
use tepui_isolation::network::Children;
use tepui_network::Settings;
use tepui_network::host::Translation;

/// Deletes the conntrack entries of UDP flows, and of TCP connections that the backend has not
/// answered. The next packet of each goes to a current backend. Open TCP connections are kept.
pub fn release(children: &dyn Children, translation: Translation) -> Result<(), Problem> {
    let Translation { service, backend } = translation;
    for kind in ["-p udp", "-p tcp --state SYN_SENT"] {
        let arguments = format!("-D {kind} --orig-dst {service} --reply-src {backend}");
        // Ignore the exit code, which is 1 if no entry matches.
        CONNTRACK.output(children, &arguments, "")?;
    }
    Ok(())
}

/// The translations that UDP flows to apps currently use.
pub fn in_use(
    children: &dyn Children,
    settings: &Settings,
) -> Result<BTreeSet<Translation>, Problem> {
    let arguments = format!("-L -p udp --orig-dst {}", settings.virtual_subnet());
    let listed = CONNTRACK.run(children, &arguments, "")?;
    let all = listed.lines().filter_map(parse);
    Ok(all
        .filter(|one| one.service != settings.name_server())
        .collect())
}

/// An entry lists the addresses of the original direction, and then those of the replies.
fn parse(entry: &str) -> Option<Translation> {
    let field = |name: &str, index: usize| {
        let words = entry.split_whitespace();
        let value = words
            .filter_map(|word| word.strip_prefix(name))
            .nth(index)?;
        value.parse().ok()
    };
    Some(Translation {
        service: field("dst=", 0)?,
        backend: field("src=", 1)?,
    })
}
