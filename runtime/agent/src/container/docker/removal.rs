//! Removes containers from Docker Engine, including those left by a killed agent or engine.

use super::{Docker, RESUME_PAUSE};
use crate::container::launch::Containers;
use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

/// How often to remove containers that belong to no task.
const ORPHANS_INTERVAL: Duration = Duration::from_secs(600);

/// How long an agent that exits waits for the engine to remove the containers of ended tasks.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

impl Containers {
    /// Removes a task's container from the engine in the background, killing it if it is still
    /// running.
    pub(in crate::container) fn remove_docker(&self, id: &str) {
        let Some(docker) = self.settings().docker.clone() else {
            return;
        };
        let was_requested = docker.requested.lock().remove(id);
        // Lock `removals` first, so that an exiting agent finds the container in either `running`
        // or `removals`.
        let mut removals = docker.removals.lock();
        let running = docker.running.lock().remove(id);
        let Some(running) = running else {
            if was_requested || docker.may_have_started(id) {
                docker.search.notify_one();
            }
            return;
        };
        while removals.try_join_next().is_some() {}
        let docker = Arc::clone(&docker);
        removals.spawn(async move {
            if let Err(error) = running.remove().await {
                tracing::warn!("a container of Docker Engine is left for later: {error}");
                docker.search.notify_one();
            }
        });
    }

    /// Waits until the engine has removed the containers of ended tasks, for at most ten seconds.
    /// Call this before the agent exits.
    pub async fn finish_docker_removals(&self) {
        let Some(docker) = self.settings().docker.clone() else {
            return;
        };
        // Also remove the exited containers whose removal has not started yet. A task's exit is
        // reported first, and that report may be what stopped the agent.
        let mut ended: BTreeSet<String> = docker.running.lock().keys().cloned().collect();
        for id in self.table().ids() {
            ended.remove(id.as_str());
        }
        ended.iter().for_each(|id| self.remove_docker(id));
        let mut removals = std::mem::take(&mut *docker.removals.lock());
        while removals.try_join_next().is_some() {}
        if removals.is_empty() {
            return;
        }
        tracing::info!(
            containers = removals.len(),
            "waiting for Docker Engine to remove containers"
        );
        let all = async { while removals.join_next().await.is_some() {} };
        if tokio::time::timeout(EXIT_TIMEOUT, all).await.is_err() {
            tracing::warn!(
                containers = removals.len(),
                "Docker Engine has not removed all ended containers within {EXIT_TIMEOUT:?}: the \
                 next agent with this --work_dir removes them"
            );
        }
    }

    /// Removes containers from the engine that belong to no task: those of previous agents, and
    /// those that could not be removed before. Never returns.
    pub async fn remove_docker_orphans(self) {
        let Some(docker) = self.settings().docker.clone() else {
            return;
        };
        let known = || {
            let ids = self.table().ids();
            ids.iter().map(ToString::to_string).collect()
        };
        loop {
            let mut health = docker.engine.health();
            // The engine may start later than the agent.
            if health.wait_for(Result::is_ok).await.is_err() {
                return;
            }
            match docker.engine.remove_orphans(known).await {
                Ok(removed) if removed.is_empty() => {}
                Ok(removed) => tracing::info!(?removed, "removed old containers"),
                Err(error) => {
                    tracing::warn!("{error}");
                    docker.search.notify_one();
                }
            }
            docker.remove_records(known);
            // If the engine goes down, search again as soon as it is back, to remove the containers
            // that exited in between.
            let is_away = async { health.wait_for(Result::is_err).await.is_ok() };
            tokio::select! {
                _ = tokio::time::timeout(ORPHANS_INTERVAL, is_away) => {}
                // One search handles all requests that arrive during the pause.
                () = docker.search.notified() => tokio::time::sleep(RESUME_PAUSE).await,
            }
        }
    }
}

impl Docker {
    /// Deletes the records of containers that are not `known`.
    fn remove_records(&self, known: impl FnOnce() -> BTreeSet<String>) {
        let entries = fs::read_dir(&self.records).into_iter().flatten().flatten();
        // List the records first: a container is always registered before its record is written.
        let paths: Vec<_> = entries.map(|entry| entry.path()).collect();
        let known = known();
        for path in paths {
            let id = path.file_stem().and_then(|id| id.to_str());
            if id.is_some_and(|id| !known.contains(id)) {
                // This fails for pin directories, which may contain mounts. The code that created
                // them removes them.
                let _ = fs::remove_file(path);
            }
        }
    }
}
