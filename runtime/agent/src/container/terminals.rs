//! The terminals of containers that were not started by a client. Their output goes to the
//! sandbox's `stdout`, and clients can attach to them.

use super::launch::Containers;
use super::pid_file::PidFile;
use super::sandbox::open_output;
use super::session::{Listener, Session};
use super::user::User;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::os::fd::OwnedFd;
use tepui_isolation::launch::terminal_of;

/// The terminal sessions of containers, by host-wide container ID.
#[derive(Debug, Default)]
pub(super) struct Terminals(Mutex<BTreeMap<String, Session>>);

impl Terminals {
    pub(super) fn get(&self, id: &str) -> Option<Session> {
        self.0.lock().get(id).cloned()
    }
}

impl Containers {
    /// Copies what a terminal shows to `log`, until the container `id` has ended.
    pub(super) fn follow_terminal(
        &self,
        id: &str,
        terminal: OwnedFd,
        mut log: File,
    ) -> Result<(), String> {
        let session = Session::of_terminal(terminal)?;
        let Some((mut pieces, _)) = session.listen(Listener::Owner) else {
            return Ok(());
        };
        self.terminals()
            .0
            .lock()
            .insert(id.to_owned(), session.clone());
        let containers = self.clone();
        let id = id.to_owned();
        tepui_spawn::spawn(async move {
            while let Some((_, bytes)) = pieces.next().await {
                // The disk may be full. The program keeps running, as it would without a terminal.
                let _ = log.write_all(&bytes);
            }
            containers.terminals().0.lock().remove(&id);
            session.end();
        });
        Ok(())
    }

    /// Continues to follow the terminal of a container that a previous agent has started.
    pub(super) fn resume_terminal(&self, id: &str, file: &PidFile) {
        if !file.fields.common.has_terminal {
            return;
        }
        let Some(holder) = file.tree(id).first_process() else {
            return;
        };
        let resumed = terminal_of(holder)
            .map_err(|error| error.to_string())
            .and_then(|terminal| {
                // The user does not matter here: it only applies to a new file, and `stdout`
                // already exists.
                let log = open_output(&file.fields.sandbox.join("stdout"), &User::default())?;
                self.follow_terminal(id, terminal, log)
            });
        if let Err(error) = resumed {
            tracing::warn!(%id, "lost the terminal of a container: {error}");
        }
    }
}
