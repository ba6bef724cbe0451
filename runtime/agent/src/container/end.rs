//! Waits for the end of a container, whatever kind it is.

use super::launch::Containers;
use super::proc_fs::Process;
use super::reaper::{Child, ExitStatus};
use super::sweeper;
use super::tree::Tree;
use std::time::Duration;
use tepui_core::model::{Reason, Termination};
use tepui_isolation::cgroup::{Group, Limitation, OutOfMemory};
use tepui_mesos::{protobuf, v1};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::oneshot;

/// How often, and with which pauses, to check whether the kernel has killed a process after it
/// reported that memory ran out.
const KILL_LOOKS: usize = 50;
const KILL_PAUSE: Duration = Duration::from_millis(2);

/// How long a container runs before its memory is watched. The kernel's watches cost more than many
/// short programs do. The limit holds from the start, and an earlier kill is still found.
const WATCH_DELAY: Duration = Duration::from_millis(100);

/// What is known about a container's first process.
#[derive(Debug)]
pub(super) enum Watched {
    /// This process has started it.
    Child(Child),
    /// A previous agent has started it.
    Recovered(Process),
    /// Docker Engine has started it, and reports its exit status.
    Visit(oneshot::Receiver<Option<ExitStatus>>),
    /// It ended while there was no agent.
    Gone,
}

/// How a container ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Ended {
    /// The exit code, or 128 + signal; `None` if it is unknown.
    pub status: Option<ExitStatus>,
    /// Set if the container exceeded a limit.
    pub limit: Option<Termination>,
}

impl Containers {
    /// Waits for the end of a container, and ends what it left behind. `outer` is the cgroup around
    /// it, whose limits hold for it too. `within` is called as soon as the first process has ended,
    /// and returns the containers within this one.
    pub(super) async fn ended(
        &self,
        id: &str,
        tree: &Tree,
        outer: Option<&Group>,
        watched: Watched,
        within: impl FnOnce() -> Vec<Tree>,
    ) -> Ended {
        let is_child = matches!(watched, Watched::Child(_));
        let groups: Vec<&Group> = tree.group.iter().chain(outer).collect();
        self.pressures().add(id, tree.group.as_ref());
        let runs_out = async {
            tokio::time::sleep(WATCH_DELAY).await;
            self.pressures().watch(id);
            out_of_memory(&groups).await;
        };
        let mut exit = std::pin::pin!(exit(watched));
        let status = tokio::select! {
            status = &mut exit => status,
            () = runs_out => {
                // The kernel may have ended only one process. The others must not go on without it.
                // As in Mesos, this includes the containers that share the limit.
                if let Some(outer) = outer.filter(|outer| outer.limitation().is_some()) {
                    kill_group(outer.clone()).await;
                }
                kill(tree.clone()).await;
                exit.await
            }
        };
        for tree in within() {
            kill(tree).await;
        }
        let left = || {
            tree.is_populated()
                .unwrap_or_else(|| self.reaper().has_orphans())
        };
        // A child that was reaped has left nothing behind if this process has adopted no orphans.
        if !is_child || left() {
            kill(tree.clone()).await;
        }
        self.pressures().forget(id);
        let limit = groups.iter().find_map(|group| group.limitation());
        Ended {
            status: status.or_else(|| self.settings().run_dir.status(id)),
            limit: limit.map(|limit| termination(&limit)),
        }
    }
}

/// Kills all processes in a cgroup. Other threads do it, because the kernel may take a while to
/// stop the processes.
async fn kill_group(group: Group) {
    let killed =
        tokio::task::spawn_blocking(move || group.kill().map_err(|error| error.to_string())).await;
    if let Err(error) = killed.unwrap_or_else(|panic| Err(panic.to_string())) {
        tracing::warn!("{error}");
    }
}

/// Removes the cgroup of a container that has ended.
pub(super) fn remove(group: &Group) {
    if let Err(error) = group.remove() {
        tracing::warn!("{error}");
    }
}

/// As [`remove`], but ends the processes that are still in the group: a nested container whose
/// start was cancelled is killed in the background.
pub(super) async fn remove_for_certain(group: Group) {
    /// How long these processes may take to end.
    const TIMEOUT: Duration = Duration::from_secs(30);
    if group.remove().is_ok() {
        return;
    }
    let end = move || {
        group
            .end(TIMEOUT)
            .and_then(|()| group.remove())
            .map_err(|error| error.to_string())
    };
    let removed = tokio::task::spawn_blocking(end).await;
    if let Err(error) = removed.unwrap_or_else(|panic| Err(panic.to_string())) {
        tracing::warn!("{error}");
    }
}

/// Waits for a container's first process. Returns its exit status, if it is known.
async fn exit(watched: Watched) -> Option<ExitStatus> {
    match watched {
        Watched::Child(child) => child.exited.await.ok(),
        Watched::Recovered(process) => {
            if let Err(error) = process.gone().await {
                tracing::warn!(pid = process.pid, %error, "lost sight of a container");
            }
            None
        }
        Watched::Visit(exited) => exited.await.ok().flatten(),
        Watched::Gone => None,
    }
}

/// Resolves when the kernel has killed a process of a container because memory ran out. Never
/// resolves if the kernel ends the whole container by itself.
async fn out_of_memory(groups: &[&Group]) {
    let watches = groups
        .iter()
        .filter_map(|group| group.out_of_memory().ok()?);
    #[expect(
        deprecated,
        reason = "sound for a descriptor that is owned; the new one is unsafe"
    )]
    let watches =
        watches.filter_map(|watch| AsyncFd::with_interest(watch, Interest::READABLE).ok());
    let watches: Vec<AsyncFd<OutOfMemory>> = watches.collect();
    let is_killed = || groups.iter().any(|group| group.limitation().is_some());
    // It may have happened before the agent watched, for example while the agent was restarted.
    if is_killed() {
        return;
    }
    loop {
        let [own, outer] = [watches.first(), watches.get(1)];
        tokio::select! {
            () = event(own) => {}
            () = event(outer) => {}
        }
        // The kernel reports that memory ran out shortly before it kills a process.
        for _ in 0..KILL_LOOKS {
            if is_killed() {
                return;
            }
            tokio::time::sleep(KILL_PAUSE).await;
        }
    }
}

async fn event(watch: Option<&AsyncFd<OutOfMemory>>) {
    let Some(watch) = watch else {
        return std::future::pending().await;
    };
    while let Ok(mut ready) = watch.readable().await {
        ready.clear_ready();
        if watch.get_ref().happened() {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// Kills all processes of a container, and returns when they are gone.
pub(super) async fn kill(tree: Tree) {
    let root = tree.root;
    if let Err(error) = sweeper::kill(tree).await {
        tracing::error!(pid = root, %error, "a container did not end");
    }
}

/// The end of a container that used too much memory.
fn termination(limit: &Limitation) -> Termination {
    let megabytes = limit.memory_bytes as f64 / f64::from(1 << 20);
    let reason = Reason::ContainerLimitationMemory;
    limitation(reason, limit.message.clone(), "mem", megabytes)
}

/// The end of a container that used too much of a resource, as Mesos reports it. `megabytes` is how
/// much it used.
pub(super) fn limitation(
    reason: Reason,
    message: String,
    name: &str,
    megabytes: f64,
) -> Termination {
    let resource = v1::Resource {
        name: Some(name.to_owned()),
        r#type: Some(v1::value::Type::Scalar),
        scalar: Some(v1::value::Scalar {
            value: Some(megabytes),
        }),
        ..v1::Resource::default()
    };
    let status = v1::TaskStatus {
        task_id: Some(v1::TaskId {
            value: Some(String::new()),
        }),
        state: Some(v1::TaskState::Failed),
        limitation: Some(v1::TaskResourceLimitation {
            resources: vec![resource],
        }),
        ..v1::TaskStatus::default()
    };
    Termination {
        details: protobuf::encode(&status).into(),
        ..Termination::new(reason, message)
    }
}
