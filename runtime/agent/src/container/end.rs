//! Waits for a container of any kind to exit.

use super::launch::Containers;
use super::proc_fs::Process;
use super::reaper::{Child, ExitStatus};
use super::sweeper;
use super::tree::Tree;
use std::time::Duration;
use tepui_core::ids::ContainerId;
use tepui_core::model::{Reason, Termination};
use tepui_isolation::cgroup::{Group, Limitation, OutOfMemory};
use tepui_mesos::{protobuf, v1};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::oneshot;

/// How many times, and at what interval, to check for an OOM kill after the kernel has reported
/// that memory ran out.
const KILL_LOOKS: usize = 50;
const KILL_PAUSE: Duration = Duration::from_millis(2);

/// How long a container runs before the agent starts watching its memory events. Setting up the
/// watch costs more than running a short program often does. The memory limit applies from the
/// start, and an OOM kill before the watch is still detected.
const WATCH_DELAY: Duration = Duration::from_millis(100);

/// How the agent waits for a container's first process.
#[derive(Debug)]
pub(super) enum Watched {
    /// The process is a child of this agent.
    Child(Child),
    /// A previous agent started the process.
    Recovered(Process),
    /// Docker Engine started the process, and reports its exit status.
    Visit(oneshot::Receiver<Option<ExitStatus>>),
    /// The process exited while no agent was running.
    Gone,
}

/// How a container ended.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ended {
    /// The exit code, or 128 + signal; `None` if it is unknown.
    pub status: Option<ExitStatus>,
    /// Whether `status` stands for a signal; `None` if that is unknown.
    pub is_signal: Option<bool>,
    /// Set if the container exceeded a limit.
    pub limit: Option<Termination>,
}

impl Containers {
    /// Waits for a container to exit, and kills its remaining processes. `outer` is the parent
    /// cgroup, whose limits also apply. `within` is called once the first process has exited, and
    /// returns the nested containers.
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
                // The OOM killer may have killed only one process, so kill the rest. As in Mesos,
                // this includes all containers that share the limit.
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
        // Kill any remaining processes. The search can be skipped if the first process was a child
        // of this agent and the agent has adopted no orphans, because then none can be left.
        if !is_child || left() {
            kill(tree.clone()).await;
        }
        self.pressures().forget(id);
        let limit = groups.iter().find_map(|group| group.limitation());
        let run_dir = &self.settings().run_dir;
        let status = status.or_else(|| run_dir.status(id));
        Ended {
            status,
            is_signal: status.map(|status| status > 128 && !run_dir.has_high_exit_code(id)),
            limit: limit.map(|limit| self.reason_for(id, &limit)),
        }
    }

    fn reason_for(&self, id: &str, limit: &Limitation) -> Termination {
        let share = ContainerId::new(id).ok();
        let share = share.and_then(|id| self.table().granted(&id));
        if !limit.is_own && share.is_some_and(|share| share.is_revocable()) {
            // The kernel was faster than the QoS controller. The task did nothing wrong.
            self.settings().history.lock().counts.preempted += 1;
            let message = "Container preempted: the host ran out of memory";
            return Termination::new(Reason::ContainerPreempted, message);
        }
        termination(limit)
    }
}

/// Kills all processes in a cgroup. Runs on the blocking pool, because the kernel may take a while
/// to stop them.
async fn kill_group(group: Group) {
    let killed =
        tepui_spawn::spawn_blocking(move || group.kill().map_err(|error| error.to_string())).await;
    if let Err(error) = killed.unwrap_or_else(|panic| Err(panic.to_string())) {
        tracing::warn!("{error}");
    }
}

/// Removes the cgroup of a container that has exited.
pub(super) fn remove(group: &Group) {
    if let Err(error) = group.remove() {
        tracing::warn!("{error}");
    }
}

/// Like [`remove`], but first kills any remaining processes. A nested container whose launch was
/// cancelled may still be exiting in the background.
pub(super) async fn remove_for_certain(group: Group) {
    /// How long the processes that remain in the cgroup may take to exit after they are killed.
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
    let removed = tepui_spawn::spawn_blocking(end).await;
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
                tracing::warn!(pid = process.pid, %error, "cannot wait for a container");
            }
            None
        }
        Watched::Visit(exited) => exited.await.ok().flatten(),
        Watched::Gone => None,
    }
}

/// Resolves when the OOM killer has killed one of a container's processes. Never resolves on cgroup
/// v2, where the kernel kills the whole container itself.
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
    // The kill may have happened before the watch was set up, for example during an agent restart.
    if is_killed() {
        return;
    }
    loop {
        let [own, outer] = [watches.first(), watches.get(1)];
        tokio::select! {
            () = event(own) => {}
            () = event(outer) => {}
        }
        // Poll for the kill for a short time, because the kernel reports that memory ran out
        // shortly before it kills a process.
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
        tracing::error!(pid = root, %error, "a container did not exit");
    }
}

/// The termination reason for a container that used too much memory.
fn termination(limit: &Limitation) -> Termination {
    let megabytes = limit.memory_bytes as f64 / f64::from(1 << 20);
    let reason = Reason::ContainerLimitationMemory;
    limitation(reason, limit.message.clone(), "mem", megabytes)
}

/// The termination reason, in Mesos' format, for a container that exceeded a resource limit.
/// `megabytes` is its usage.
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
