//! Reads the state of a live cluster from one of its masters.

use super::ClusterState;
use super::export::read_export;
use super::state::Pages;
use crate::ReadError;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_export::Export;

/// Fetches an HTTP endpoint from a master. The arguments are the addresses of the masters and the
/// endpoint's path. The result is the body of the response.
pub type Ask<'a> = &'a dyn Fn(&str, &str) -> Result<Vec<u8>, String>;

/// The HTTP endpoints of a master from which the cluster's state is read. `/roles` provides the
/// weights and quotas.
const PAGES: [&str; 3] = ["/state", "/slaves", "/roles"];

/// Reads the state of a cluster from one of its masters. If the cluster runs apps, their placement
/// rules are read from the master's export. Masters of Mesos provide no export.
///
/// # Errors
/// If no master answers, or a response is invalid.
pub fn read_master(masters: &str, ask: Ask<'_>) -> Result<ClusterState, ReadError> {
    let mut bodies = Vec::new();
    for page in PAGES {
        let body = ask(masters, page).map_err(ReadError::Mismatch)?;
        bodies.push((format!("{masters}{page}"), body));
    }
    let mut pages = Pages::default();
    for (name, body) in &bodies {
        pages.add(name, body)?;
    }
    let mut state = pages.state()?;
    match export(masters, ask) {
        Some(export) if export.frameworks.iter().any(|one| one.apps().is_some()) => {
            // Pass the snapshot from `/state` too, because the export lacks the labels of tasks.
            read_export(export, &state.snapshot)
        }
        Some(_) => Ok(state),
        None => {
            state.note_unknown_apps();
            Ok(state)
        }
    }
}

fn export(masters: &str, ask: Ask<'_>) -> Option<Export> {
    let body = ask(masters, tepui_export::PATH).ok()?;
    tepui_export::file::read(&serde_json::from_slice(&body).ok()?).ok()
}
