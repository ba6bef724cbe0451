//! Keeps the leader's list of masters in `--masters_file`, so that a restarted host can find the
//! cluster even if all its original masters are gone.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tepui_core::message::agent::ToAgent;
use tepui_core::model::MasterInfo;
use tepui_process::disk::replaced;
use tokio::sync::watch;

/// The latest list of masters. Unset if the agent runs without `--masters_file`.
static LATEST: OnceLock<watch::Sender<Arc<[MasterInfo]>>> = OnceLock::new();

/// Spawns a background task that writes the list of masters to the file `path`: once after the
/// agent's first registration, and again whenever the list changes.
pub fn keep(path: PathBuf) {
    let mut latest = LATEST.get_or_init(watch::Sender::default).subscribe();
    tepui_spawn::spawn(async move {
        while latest.changed().await.is_ok() {
            let masters = Arc::clone(&latest.borrow_and_update());
            let one = |master: &MasterInfo| format!("{}={}", master.id.0, master.address);
            let text = masters.iter().map(one).collect::<Vec<_>>().join(",") + "\n";
            let path = path.clone();
            // The host's other components read the file, and may not run as root.
            let write = move || replaced::write_public(&path, text.as_bytes());
            if let Ok(Err(error)) = tepui_spawn::spawn_blocking(write).await {
                tracing::warn!(%error, "cannot store the list of masters");
            }
        }
    });
}

/// Updates the list of masters from a message that the leader sent, if the message contains one.
pub fn note(message: &ToAgent) {
    if let (ToAgent::Alive { masters, .. }, Some(latest)) = (message, LATEST.get())
        && !masters.is_empty()
        && *latest.borrow() != *masters
    {
        latest.send_replace(Arc::clone(masters));
    }
}
