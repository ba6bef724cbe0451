//! Finds the containers that still run from before the agent's restart.

use super::end::{Watched, kill, remove};
use super::launch::Containers;
use super::nested::Name;
use super::pid_file::PidFile;
use super::share::Share;
use super::table::Run;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use tepui_core::ids::ContainerId;

/// How long a restarted agent waits for each old container to exit after killing it.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A container that a previous agent has started, and that may have ended since.
#[derive(Clone, Debug)]
pub struct RecoveredContainer {
    /// The host-wide ID that names the container's files in the run directory.
    pub id: String,
    /// The contents of the container's PID file.
    pub file: PidFile,
}

impl Containers {
    /// Finds the previous agent's containers that may outlive it, by name. Kills all others.
    ///
    /// # Errors
    /// If the containers' files cannot be read.
    pub async fn find_recovered(&self) -> io::Result<BTreeMap<Name, RecoveredContainer>> {
        let mut found = BTreeMap::new();
        let files = self.settings().run_dir.all()?;
        if !files.unreadable.is_empty() {
            // Refuse to start if a container's file is unreadable. Otherwise the agent would report
            // a running task as exited, offer its resources again, and remove its image and its
            // network.
            return Err(io::Error::other(files.unreadable.join("\n")));
        }
        for (id, file) in files.found {
            let previous = RecoveredContainer { id, file };
            match previous.file.fields.outlives_agent && previous.file.is_of_this_boot() {
                true => drop(found.insert(previous.file.fields.name.clone(), previous)),
                false => self.clean_up(&previous).await,
            }
        }
        self.sweep(&found);
        // The journal has no addresses. Without them, a task's next status would show the host's.
        for id in found.keys().filter_map(|name| name.first()) {
            if let Ok(Some(attached)) = self.settings().networks.recover(id) {
                self.show_networks(id, None, &attached);
            }
        }
        Ok(found)
    }

    /// Removes leftovers that previous agents could not clean up. Only network cleanup continues in
    /// the background. Everything else is removed now, because tasks start soon and may reuse
    /// container IDs.
    fn sweep(&self, running: &BTreeMap<Name, RecoveredContainer>) {
        let ids = running.values().map(|previous| previous.id.clone());
        // Also keep the networks of the containers' parents. The tasks of a group use the network
        // of their executor, which has no processes of its own.
        let names = running.keys().flatten().cloned();
        let running: BTreeSet<String> = ids.chain(names).collect();
        let settings = self.settings();
        settings.isolation.gpus().release(|id| running.contains(id));
        settings.roots.sweep(&running);
        self.detach_later(|id| !running.contains(id));
    }

    /// Detaches containers from their networks in the background, because plugins may take minutes.
    /// A new container with the same id waits for the detach to finish before it starts.
    fn detach_later(&self, is_over: impl Fn(&str) -> bool) {
        let left = self.settings().networks.leftovers(is_over);
        let cluster_network = self.settings().cluster_network.clone();
        let detach = move || {
            for detaching in left {
                cluster_network.leave(detaching.container());
                if let Err(error) = detaching.finish() {
                    tracing::warn!("an ended container is still attached to networks: {error}");
                }
            }
        };
        // If the detach panics, the next agent process removes the remaining networks.
        drop(tepui_spawn::spawn_blocking(detach));
    }

    /// Resumes monitoring the containers of custom executors, and returns their IDs. Containers
    /// that have exited in the meantime are removed.
    pub async fn adopt(&self, previous: BTreeMap<Name, RecoveredContainer>) -> Vec<ContainerId> {
        let mut adopted = Vec::new();
        let mut over = BTreeSet::new();
        for (name, previous) in previous {
            let process = previous.file.process();
            let id = ContainerId::new(&previous.id).ok();
            let (Some(id), Some(process), 1) = (id, process, name.len()) else {
                self.clean_up(&previous).await;
                over.extend(name);
                over.insert(previous.id);
                continue;
            };
            let tree = previous.file.tree(&previous.id);
            let sandbox = previous.file.fields.sandbox.clone();
            let run = Run::Running(tree.clone());
            self.table().open(&id, sandbox, run, Share::default());
            self.restore_limits(&id);
            self.store_pid(&id, &tree);
            self.resume_terminal(&previous.id, &previous.file);
            let containers = self.clone();
            let watched = id.clone();
            tepui_spawn::spawn(async move {
                containers
                    .watch(watched, Watched::Recovered(process), tree)
                    .await;
            });
            adopted.push(id);
        }
        if let Err(error) = self.settings().run_dir.remove_unused_groups() {
            tracing::warn!("cgroups of previous executors may be left: {error}");
        }
        // Detach the exited containers from their networks. This must come after all containers
        // were cleaned up or adopted, because the tasks of an exited executor were still using its
        // network until then.
        self.detach_later(|id| over.contains(id) && !self.is_in_use(id));
        adopted
    }

    /// Kills the remaining processes of a container from before the restart, and schedules its
    /// sandbox for deletion. The caller removes its networks.
    async fn clean_up(&self, previous: &RecoveredContainer) {
        let RecoveredContainer { id, file } = previous;
        if file.is_of_this_boot() {
            let killing = kill(file.tree(id));
            if tokio::time::timeout(TIMEOUT, killing).await.is_err() {
                tracing::warn!(%id, "a container of a previous agent does not exit");
            }
            file.fields.group.iter().for_each(remove);
        }
        let settings = self.settings();
        settings.isolation.gpus().release(|other| other != id);
        settings.roots.remove(id);
        settings.run_dir.forget(id);
        if file.fields.name.len() == 1 {
            self.release(file.fields.sandbox.clone());
        }
    }
}
