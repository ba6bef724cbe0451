//! Runs an additional program in a container that is already running.

use super::describe::program;
use super::directory::path_of;
use super::launch::Containers;
use super::nested::token;
use super::own::TaskContainer;
use super::pid_file::PidFile;
use super::sandbox::open_existing_output;
use super::start::wait;
use super::stop::Stop;
use super::tree::{Tree, adopters};
use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tepui_core::model::CommandInfo;
use tepui_isolation::launch::first_process;
use tepui_isolation::spec::Process;

/// The environment variable that marks the processes of one run of a program, so that its orphans
/// can be found.
const MARK: &str = "TEPUI_CHECK_ID";

/// The highest number of a signal. A supervisor reports a signal as the status 128 + its number.
const SIGNAL_MAX: i32 = 64;

impl Containers {
    /// Runs a program in a container, with the container's limits and restrictions, and returns its
    /// exit code. Its output is discarded.
    ///
    /// # Errors
    /// When it cannot be started, when it is ended by a signal, or when it takes too long.
    pub(crate) async fn run_within(
        &self,
        container: &TaskContainer,
        command: &CommandInfo,
        timeout: Duration,
    ) -> Result<i32, String> {
        if let Some(running) = &container.docker {
            let ended = running.exec_as(program_in_docker(command), timeout).await;
            return ended
                .map(|ended| ended.status)
                .map_err(|error| error.to_string());
        }
        let path = self.settings().run_dir.pid_file(&container.id);
        let containers = self.clone();
        let command = command.clone();
        let stop = Stop::default();
        let starting = stop.clone();
        let start = move || {
            let file = PidFile::read(&path)?.ok_or("the container has ended")?;
            let mut spec = containers.describe_visit(&file, &command)?;
            let id = token();
            let marker = format!("{MARK}={id}");
            spec.program.environment.push((MARK.to_owned(), id));
            let isolation = &containers.settings().isolation;
            let mut launch = isolation
                .helper()
                .launch(&spec, None)
                .map_err(|error| error.to_string())?;
            launch.command.stdout(Stdio::null()).stderr(Stdio::null());
            let child = containers
                .reaper()
                .spawn(&mut launch.command)
                .map_err(|error| error.to_string())?;
            let kills = KillOnDrop {
                supervisor: Process::read(child.pid),
                marker,
                init: spec.join,
            };
            drop(launch.command);
            let started = wait(launch.report, &starting);
            started.map(|_| (child, kills))
        };
        let mut running = None;
        let run = async {
            let started = tepui_spawn::spawn_blocking(start).await;
            let (child, kills) = started.unwrap_or_else(|panic| Err(panic.to_string()))?;
            let kills = running.insert(kills);
            let status = child.exited.await.map_err(|error| error.to_string());
            // The supervisor was reaped, so its PID may be reused from now on.
            kills.supervisor = None;
            status
        };
        let ended = tokio::time::timeout(timeout, run).await;
        match ended {
            Ok(Ok(status)) if (129..=128 + SIGNAL_MAX).contains(&status) => Err(format!(
                "it ended by signal {}, or with exit code {status}",
                status - 128
            )),
            Ok(result) => result,
            Err(_) => {
                stop.request();
                // Wait for the kills, so that processes from several attempts cannot accumulate.
                let _ = tepui_spawn::spawn_blocking(move || drop(running)).await;
                Err(format!("it took longer than {timeout:?}"))
            }
        }
    }

    /// Appends a line to the `stderr` in a container's sandbox.
    ///
    /// # Errors
    /// When an I/O operation fails, or when the task has deleted or replaced the file.
    pub(crate) async fn write_stderr(
        &self,
        container: &TaskContainer,
        line: &str,
    ) -> Result<(), String> {
        let work_dir = self.settings().work_dir.clone();
        let sandbox = container.sandbox.clone();
        let line = format!("{line}\n");
        let write = move || {
            let directory = work_dir
                .enter(&sandbox)
                .map_err(|error| error.to_string())?;
            // Do not create a missing file. It would belong to the agent's user, so the task could
            // not write to it.
            let mut file = open_existing_output(&path_of(&directory).join("stderr"))?;
            let written = file.write_all(line.as_bytes());
            written.map_err(|error| error.to_string())
        };
        let written = tepui_spawn::spawn_blocking(write).await;
        written.unwrap_or_else(|panic| Err(panic.to_string()))
    }

    /// The network namespace of a container. `None` if it uses the host's network.
    pub async fn network_within(&self, container: &TaskContainer) -> Option<PathBuf> {
        let path = self.settings().run_dir.pid_file(&container.id);
        let read = tepui_spawn::spawn_blocking(move || PidFile::read(&path)).await;
        let read = read.ok()?.inspect_err(|error| tracing::error!("{error}"));
        read.ok()??.fields.common.network
    }
}

/// Converts a Mesos command to the program that Docker Engine runs in a container.
pub(super) fn program_in_docker(command: &CommandInfo) -> tepui_docker::Program {
    let program = program(command, Vec::new());
    let arguments = program.arguments.into_iter().skip(1);
    let variables = command.environment.iter();
    tepui_docker::Program {
        command: [program.path].into_iter().chain(arguments).collect(),
        variables: variables
            .map(|(name, value)| format!("{name}={value}"))
            .collect(),
        user: command.user.clone(),
    }
}

/// Kills a running program, its supervisor and its descendants when dropped. Blocks.
///
/// An orphan that has left the session and cleared its environment (`setsid env -i`) is not found,
/// and survives.
struct KillOnDrop {
    supervisor: Option<Process>,
    /// The variable, as `NAME=value`, that is set in the program's environment so that its
    /// processes can be recognized.
    marker: String,
    /// The first process of the container, if the program is in its namespaces.
    init: Option<Process>,
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let Some(supervisor) = self.supervisor else {
            return;
        };
        // If the program runs in a container's namespaces, look up its process: there it has its
        // own session, and the container's first process adopts its orphans.
        let program = match self.init.and_then(|_| first_process(supervisor.pid)) {
            // Check that the supervisor still exists after looking up its first process. If it has
            // exited, the lookup may have used a PID that now belongs to another process.
            Some(program) if supervisor.exists() => Some(program),
            _ => None,
        };
        let mut adopters = adopters(std::process::id());
        adopters.extend(self.init.map(|init| init.pid));
        // If the container's own program is process 1, that program adopts the orphans instead.
        let of_container = self.init.and_then(|init| first_process(init.pid));
        adopters.extend(of_container.map(|process| process.pid));
        for root in [supervisor].into_iter().chain(program) {
            let tree = Tree {
                root: root.pid,
                root_start_ticks: root.start_ticks,
                marker: self.marker.clone(),
                // Do not kill through the cgroup, which also contains the container's other
                // processes.
                group: None,
            };
            if let Err(error) = tree.kill(&adopters) {
                tracing::warn!("a check has left processes in its container: {error}");
            }
        }
    }
}
