//! The watchdog, which kills an agent's containers when the agent is gone, and rotates their
//! [`output`] at all times.
//!
//! Each agent starts a watchdog, a small process that outlives it. The agent holds a lock on its
//! run directory while it lives, and the watchdog waits for that lock. The kernel releases the lock
//! however the agent exits. The watchdog then immediately kills the containers that must not
//! outlive their agent. It kills the others after their grace periods if no agent returns in time,
//! and at once if the work directory was deleted.
//!
//! A restarted agent kills the previous watchdog only after it has recovered its containers. An
//! agent that keeps crashing before that point therefore does not keep its containers alive.

use super::Containers;
use super::output;
use super::proc_fs::Process;
use super::reaper::{Child, Reaper};
use super::record::{self, RecordVersion};
use super::run_dir::{ContainerFiles, RunDir};
use super::sandbox::{WorkDir, touch};
use super::settings::Settings;
use super::tombstone;
use super::tree::adopters;
use rustix::process::{Signal, setsid};
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::agent::AgentNode;
use tepui_isolation::network::{Networks, OwnChildren};
use tepui_process::driver::Handle;

/// The process argument that selects the watchdog. The next argument is how many milliseconds to
/// wait for an agent. The watchdog runs in the run directory.
pub const ARGUMENT: &str = "keeper";

/// The agent's own directory inside its work directory. If it is missing, the work directory counts
/// as deleted.
const META: &str = "meta";

/// The watchdog's log, in the agent's work directory.
const LOG: &str = "meta/keeper.log";

/// The path of this program. `current_exe` would name a deleted file after the binary was replaced.
const BINARY: &str = "/proc/self/exe";

/// The file that identifies the active watchdog by its PID and start time.
const PID_FILE: &str = "keeper";

/// The file in the run directory with the agent's CNI settings, which the watchdog needs to detach
/// containers.
const NETWORKS: &str = "networks";

/// How often a watchdog checks the containers that outlive their agent.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// The pause before restarting a watchdog that exited unexpectedly.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// How often to check whether the agent has recovered its containers.
const RECOVERY_POLL: Duration = Duration::from_millis(20);

/// How often to check whether tasks have exited within their grace periods.
const GRACE_POLL: Duration = Duration::from_millis(10);

/// The entry point of the watchdog process, which is started with [`ARGUMENT`].
///
/// # Errors
/// If the containers' files cannot be read.
pub fn run(mut arguments: impl Iterator<Item = OsString>) -> io::Result<()> {
    let millis = arguments
        .next()
        .and_then(|text| text.to_str()?.parse().ok());
    let timeout = Duration::from_millis(millis.ok_or(io::ErrorKind::InvalidInput)?);
    // The file is missing if the agent exited very early, in which case it had no containers.
    let networks = record::read(Path::new(NETWORKS))
        .unwrap_or_else(|error| {
            eprintln!("{error}: ended containers stay attached to networks until an agent starts");
            None
        })
        .map(|settings| Networks::new(settings, Arc::new(OwnChildren)));
    let run_dir = RunDir::at(std::env::current_dir()?);
    let work_dir = run_dir.work_dir()?;
    // Start a new session, so that this process is not killed when the agent's terminal closes.
    let _ = setsid();
    rotate_output(run_dir.clone(), WorkDir::at(work_dir.clone()));
    let me = identity(std::process::id());
    let mut away_since = None;
    let mut reported = Vec::new();
    loop {
        let lock = match run_dir.lock() {
            // The agent shut down cleanly, without containers.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            lock => lock?,
        };
        if in_charge().is_some_and(|other| identity(other.pid) != me) {
            // This watchdog's agent died before it had recovered its containers, so the previous
            // watchdog stays in charge.
            return Ok(());
        }
        fs::write(PID_FILE, &me)?;
        let away = away_since.get_or_insert_with(Instant::now).elapsed();
        let overdue = away >= timeout || !work_dir.join(META).exists();
        if overdue {
            // Keep the lock meanwhile. An agent that recovered these tasks would take an exit
            // code of 0 for a success.
            ask_tasks_to_stop(&work_dir, &run_dir);
        }
        let files = run_dir.all()?;
        if files.unreadable != reported {
            eprintln!("{}", files.unreadable.join("\n"));
            reported.clone_from(&files.unreadable);
        }
        let left = end_containers(&work_dir, &run_dir, files, networks.as_ref(), overdue)?;
        if overdue {
            eprintln!("no agent came back within {timeout:?}: killed all containers but {left}");
        }
        if left == 0 {
            run_dir.remove();
        }
        if overdue || left == 0 {
            return Ok(());
        }
        // Release the lock while sleeping, so that a restarted agent can acquire it.
        drop(lock);
        std::thread::sleep(LOOK_INTERVAL.min(timeout.saturating_sub(away)));
    }
}

/// Sends the tasks of the built-in executors their stop signal. Blocks until each has exited or
/// used up its grace period, or until `work_dir` is deleted.
pub fn ask_tasks_to_stop(work_dir: &Path, run_dir: &RunDir) {
    let began = Instant::now();
    let mut stopping = Vec::new();
    for (id, file) in run_dir.running() {
        if let Some(grace) = file.fields.grace {
            // Otherwise a later agent would take an exit with 0 for the end of the task's work.
            run_dir.mark_killed(&id);
            file.tree(&id).signal(Signal::TERM);
            stopping.push((file, grace));
        }
    }
    while let Some((file, grace)) = stopping.last()
        && work_dir.join(META).exists()
    {
        if file.process().is_some() && began.elapsed() < *grace {
            std::thread::sleep(GRACE_POLL);
        } else {
            stopping.pop();
        }
    }
}

/// Kills the containers that a dead agent has left, before its `work_dir` is deleted. If their
/// records are in that directory, the watchdog could not find the containers afterwards.
///
/// # Errors
/// If the containers' files cannot be read.
pub fn kill_before_deletion(work_dir: &Path) -> io::Result<()> {
    let Some(run_dir) = RunDir::inside(work_dir) else {
        return Ok(());
    };
    let _lock = match run_dir.lock() {
        // The watchdog has already cleaned up.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        lock => lock?,
    };
    // An agent without root attaches no container to a network.
    end_containers(work_dir, &run_dir, run_dir.all()?, None, true)?;
    Ok(())
}

/// Starts the thread that rotates output. If that fails, the watchdog's other work continues.
fn rotate_output(run_dir: RunDir, work_dir: WorkDir) {
    let report = |error: io::Error| {
        // Do not report a missing directory, which is normal if the agent has stopped without
        // containers.
        if error.kind() != io::ErrorKind::NotFound {
            eprintln!("the output of containers is not rotated: {error}");
        }
    };
    let watch = move || output::watch(run_dir, work_dir).unwrap_or_else(report);
    if let Err(error) = std::thread::Builder::new().spawn(watch) {
        report(error);
    }
}

/// Kills the containers that must not run without an agent. If `all` is set, because no agent has
/// returned, kills every container. Returns how many containers are left.
fn end_containers(
    work_dir: &Path,
    run_dir: &RunDir,
    files: ContainerFiles,
    networks: Option<&Networks>,
    all: bool,
) -> io::Result<usize> {
    let work_dir = WorkDir::at(work_dir.to_owned());
    let adopters = adopters(std::process::id());
    let mut left = files.unreadable.len();
    let mut was_nested = false;
    for (id, file) in files.found {
        let tree = file.tree(&id);
        let is_kept = file.fields.outlives_agent && !all && file.is_of_this_boot();
        if is_kept && file.process().is_some() {
            left += 1;
            continue;
        }
        // Once a container's first process has exited, its other processes must end as well.
        let has_ended = !file.is_of_this_boot() || tree.kill(&adopters).is_ok();
        if is_kept || !has_ended {
            // Keep the files of an exited container, so that a returning agent can report its exit
            // status.
            left += 1;
            continue;
        }
        if let Some(group) = &tree.group {
            // Ignore errors: a later agent removes any empty cgroup that is left.
            let _ = group.remove();
        }
        let detached = networks.map_or(Ok(()), |networks| networks.detach(&id));
        if let Err(error) = detached {
            eprintln!("{id} is still attached to networks: {error}");
        }
        touch(&file.fields.sandbox);
        tombstone::replace_run_files(&work_dir, run_dir, &id);
        was_nested |= file.fields.outer.is_some();
    }
    if was_nested {
        run_dir.remove_unused_groups()?;
    }
    Ok(left)
}

/// Identifies a process by its pid and start time.
fn identity(pid: u32) -> String {
    let start = Process::read(pid).map_or(0, |process| process.start_ticks);
    format!("{pid} {start}")
}

/// The watchdog that is recorded as active in the run directory, if it is still running. The run
/// directory is this process's working directory.
fn in_charge() -> Option<Process> {
    named_in(Path::new(PID_FILE))
}

fn named_in(path: &Path) -> Option<Process> {
    let text = fs::read_to_string(path).ok()?;
    let pid = text.split(' ').next()?.parse().ok()?;
    Process::read(pid).filter(|process| !process.zombie && identity(pid) == text)
}

/// Keeps a watchdog running for as long as the agent `node` runs.
pub async fn supervise(containers: Containers, timeout: Duration, node: Handle<AgentNode>) {
    let reaper = containers.reaper();
    let settings = containers.settings();
    let run_dir = &settings.run_dir;
    for orphan in run_dir.orphans().into_iter().filter(RunDir::is_free) {
        // This orphaned run directory still exists, so its watchdog must have been killed. Start a
        // new watchdog, which cleans up and exits immediately.
        if let Err(error) = start(&reaper, settings, &orphan, Duration::ZERO) {
            tracing::warn!(%error, "cannot remove {}", orphan.root().display());
        }
    }
    loop {
        let started =
            write_networks(settings).and_then(|()| start(&reaper, settings, run_dir, timeout));
        match started {
            Err(error) => tracing::error!(%error, "cannot start the watchdog of the containers"),
            Ok(child) => {
                if !has_recovered(&node).await {
                    return;
                }
                if let Err(error) = put_in_charge(run_dir, child.pid) {
                    tracing::error!(%error, "cannot put the watchdog in charge");
                }
                let status = child.exited.await;
                tracing::warn!(
                    ?status,
                    "the watchdog of the containers exited; starting another"
                );
            }
        }
        tokio::time::sleep(RESTART_PAUSE).await;
    }
}

fn write_networks(settings: &Settings) -> io::Result<()> {
    let mut record = serde_json::to_value(settings.networks.settings())?;
    record["version"] = serde_json::to_value(RecordVersion::default())?;
    fs::write(settings.run_dir.root().join(NETWORKS), record.to_string())
}

/// Starts a watchdog for the containers in `run_dir`.
fn start(
    reaper: &Reaper,
    settings: &Settings,
    run_dir: &RunDir,
    timeout: Duration,
) -> io::Result<Child> {
    let log = settings.work_dir.root().join(LOG);
    let log = OpenOptions::new().create(true).append(true).open(log)?;
    let mut command = Command::new(BINARY);
    command
        .arg0("tepui")
        .args([ARGUMENT, &timeout.as_millis().to_string()])
        .env_clear()
        .current_dir(run_dir.root())
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log);
    let started = reaper.spawn(&mut command);
    started.inspect(|child| super::isolation::leave_service(child.pid))
}

/// Waits until the agent has recovered its containers. False if the agent stops first.
async fn has_recovered(node: &Handle<AgentNode>) -> bool {
    loop {
        let stage = node
            .inspect(|node| (node.is_recovering(), node.is_over()))
            .await;
        match stage {
            None | Some((_, true)) => return false,
            Some((false, false)) => return true,
            Some((true, false)) => tokio::time::sleep(RECOVERY_POLL).await,
        }
    }
}

/// Kills the previous agent's watchdog, and records the new one as active.
fn put_in_charge(run_dir: &RunDir, pid: u32) -> io::Result<()> {
    let path = run_dir.root().join(PID_FILE);
    if let Some(previous) = named_in(&path).filter(|previous| previous.pid != pid) {
        // Ignore a failed signal, because the previous watchdog may have exited already.
        let _ = previous.signal(Signal::KILL);
    }
    fs::write(path, identity(pid))
}
