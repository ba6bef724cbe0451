//! Controls a Docker container after it was started, and waits for it to exit.

use crate::end::End;
use crate::engine::Engine;
use crate::error::Error;
use crate::output::{Output, Pieces};
use crate::process::Process;
use crate::{witness, written};
use bollard::models::ContainerInspectResponse;
use bollard::query_parameters::KillContainerOptions;
use rustix::process::Signal;
use std::fmt;
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The polling interval for a container whose process this agent cannot see.
const PAUSE: Duration = Duration::from_secs(1);

/// The stop signals that images use besides SIGTERM.
const STOP_SIGNALS: [(&str, Signal); 7] = [
    ("HUP", Signal::HUP),
    ("INT", Signal::INT),
    ("KILL", Signal::KILL),
    ("QUIT", Signal::QUIT),
    ("USR1", Signal::USR1),
    ("USR2", Signal::USR2),
    ("WINCH", Signal::WINCH),
];

/// A host port that is forwarded to the container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    /// The port on the host.
    pub host_port: u16,
    /// The port in the container.
    pub container_port: u16,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
}

/// A container that was started, and may have exited since. Clones refer to the same container.
///
/// Its output and exit are tracked even if this value is dropped. It stays in the engine until
/// [`Running::remove`].
#[derive(Clone)]
pub struct Running {
    pub(crate) engine: Engine,
    pub(crate) state: Arc<State>,
    end: watch::Receiver<Option<End>>,
}

/// The data about a container that all clones of [`Running`] share.
pub(crate) struct State {
    pub(crate) name: String,
    /// The id that the engine assigned to the container.
    pub(crate) id: String,
    pid: Option<u32>,
    process: Option<Process>,
    has_init: bool,
    stop_signal: String,
    addresses: Vec<IpAddr>,
    ports: Vec<Port>,
    pub(crate) memory_max_bytes: Option<u64>,
    /// The record file that lets a restarted agent resume copying the output.
    record: PathBuf,
    written: Vec<PathBuf>,
    anonymous_volumes: Vec<String>,
    /// Whether the container had to be signalled without the engine.
    is_bypassed: watch::Sender<bool>,
}

impl Running {
    /// Starts copying a container's output and waiting for its exit, in the background.
    pub(crate) fn follow(
        engine: Engine,
        name: String,
        inspected: ContainerInspectResponse,
        output: Output,
        pieces: Option<Pieces>,
    ) -> Running {
        let state = Arc::new(State::new(name, inspected, output.record.clone()));
        let (report, end) = watch::channel(None);
        let following = (engine.clone(), Arc::clone(&state));
        tepui_spawn::spawn(async move {
            let (engine, state) = following;
            let writing = async {
                let writing = output.follow(&engine, &state.name, pieces, state.ended(&engine));
                let too_late = async {
                    state.ended(&engine).await;
                    sleep(engine.timeouts().end).await;
                };
                tokio::select! {
                    () = writing => {}
                    () = too_late => {
                        tracing::warn!("Docker container {}: its last output is lost", state.name);
                    }
                }
            };
            let ending = async {
                let seen = match &state.process {
                    Some(process) => witness::last_seen(process, engine.idle_connection()).await,
                    None => None,
                };
                state.ended(&engine).await;
                End::of(&engine, &state, seen).await
            };
            let (end, ()) = tokio::join!(ending, writing);
            // All receivers may be gone.
            let _ = report.send(Some(end));
        });
        Running { engine, state, end }
    }

    /// The id that the engine assigned to the container. The names of the container's cgroups
    /// contain it.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.state.id
    }

    /// The pid of the container's first process on the host. `None` if it had ended when the
    /// container was first seen, or if this agent cannot see it.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.state.pid
    }

    /// Whether the container's first process is the engine's init, and the program its child.
    #[must_use]
    pub fn has_init(&self) -> bool {
        self.state.has_init
    }

    /// The signal that asks the container's program to exit. Unrecognized signals map to SIGTERM.
    #[must_use]
    pub fn stop_signal(&self) -> Signal {
        signal_of(&self.state.stop_signal)
    }

    /// The paths of the volumes that are deleted with the container. The engine creates one for
    /// each `VOLUME` of the image at which nothing is mounted.
    #[must_use]
    pub fn anonymous_volumes(&self) -> &[String] {
        &self.state.anonymous_volumes
    }

    /// The container's own addresses. Empty with the host's network.
    #[must_use]
    pub fn addresses(&self) -> &[IpAddr] {
        &self.state.addresses
    }

    /// The host ports that are forwarded to the container.
    #[must_use]
    pub fn ports(&self) -> &[Port] {
        &self.state.ports
    }

    /// The host directories that hold what the container has written outside its sandbox and its
    /// requested volumes. The directory with its changes to the image is included only if the
    /// engine uses overlayfs.
    #[must_use]
    pub fn written(&self) -> &[PathBuf] {
        &self.state.written
    }

    /// Resolves when the container has exited after the agent had to signal it directly, because
    /// the engine could not. In that case [`Running::wait`] may take much longer, because it waits
    /// for the engine.
    pub async fn stopped_without_engine(&self) {
        let mut is_bypassed = self.state.is_bypassed.subscribe();
        // Ignore the result: waiting fails only if the channel's sender is dropped, and `self`
        // keeps the sender alive.
        let _ = is_bypassed.wait_for(|is_bypassed| *is_bypassed).await;
        self.state.ended(&self.engine).await;
    }

    /// Waits until the container has exited and all its output is in the sandbox.
    pub async fn wait(&self) -> End {
        let mut end = self.end.clone();
        let ended = end.wait_for(Option::is_some).await;
        let ended = ended.ok().and_then(|end| end.clone());
        ended.unwrap_or_else(|| End::unknown("the agent is stopping"))
    }

    /// Sends the image's stop signal, usually SIGTERM, to the container's first process.
    ///
    /// # Errors
    /// When the container cannot be signalled.
    pub async fn terminate(&self) -> Result<(), Error> {
        self.signal(&self.state.stop_signal).await
    }

    /// Sends the image's stop signal, usually SIGTERM, and kills the container if it is still
    /// running after `grace`. Returns once the container has exited or the kill was sent. A second
    /// call with a shorter `grace` kills it sooner.
    ///
    /// # Errors
    /// If the container cannot be signalled. It may still be running.
    pub async fn stop(&self, grace: Duration) -> Result<(), Error> {
        self.terminate().await?;
        match timeout(grace, self.state.ended(&self.engine)).await {
            Ok(()) => Ok(()),
            Err(_) => self.kill().await,
        }
    }

    /// Kills all processes of the container immediately. Succeeds if the container has already
    /// exited.
    ///
    /// # Errors
    /// If the signal can be sent neither through the engine nor directly.
    pub async fn kill(&self) -> Result<(), Error> {
        self.signal("SIGKILL").await
    }

    /// Signals the container's first process. When that process exits, all others are killed.
    async fn signal(&self, name: &str) -> Result<(), Error> {
        let process = self.state.process.as_ref();
        if process.is_some_and(Process::has_ended) {
            return Ok(());
        }
        // Do not wait for an engine that is known to hang.
        if let Some(process) = process
            && !self.engine.is_healthy()
        {
            self.state.is_bypassed.send_replace(true);
            process.signal(signal_of(name));
            return Ok(());
        }
        let options = KillContainerOptions {
            signal: name.to_owned(),
        };
        let signalled = self.engine.call("signal a container", async |client| {
            client.kill_container(&self.state.name, Some(options)).await
        });
        match (signalled.await, process) {
            // These errors mean that the container has already exited, so treat them as success.
            (Err(error), _) if error.is_missing() || error.is_conflict() => Ok(()),
            (Err(Error::Timeout { .. } | Error::Unavailable { .. }), Some(process)) => {
                self.state.is_bypassed.send_replace(true);
                process.signal(signal_of(name));
                Ok(())
            }
            (signalled, _) => signalled,
        }
    }

    /// Removes the container and its anonymous volumes, killing it first if it is still running.
    /// Call this as soon as the container's exit is recorded, but not earlier: a restarted agent
    /// can read the exit status only while the container exists.
    ///
    /// # Errors
    /// If the engine does not respond. The container is then left as an orphan.
    pub async fn remove(&self) -> Result<(), Error> {
        self.engine.remove_named(&self.state.name).await?;
        let state = Arc::clone(&self.state);
        // The record may already have been removed by an earlier call.
        let _ = tepui_spawn::spawn_blocking(move || fs::remove_file(&state.record)).await;
        Ok(())
    }
}

impl State {
    fn new(name: String, inspected: ContainerInspectResponse, record: PathBuf) -> State {
        let id = inspected.id.clone().unwrap_or_default();
        let pid = inspected.state.as_ref().and_then(|state| state.pid);
        let pid = pid.filter(|pid| *pid > 0);
        let process = pid.and_then(|pid| Process::of_container(pid, &id));
        // Report the PID only if the process was verified. If the agent runs in a container, the
        // engine's PID may refer to an unrelated process here.
        let pid = if process.is_some() { pid } else { None };
        let written = written::directories(&inspected, pid);
        // The engine names an anonymous volume with 64 hexadecimal digits.
        let is_random =
            |name: &String| name.len() == 64 && name.bytes().all(|b| b.is_ascii_hexdigit());
        let mounts = inspected.mounts.unwrap_or_default().into_iter();
        let anonymous = mounts.filter(|mount| mount.name.as_ref().is_some_and(is_random));
        let anonymous_volumes = anonymous.filter_map(|mount| mount.destination).collect();
        let config = inspected.config.unwrap_or_default();
        let host = inspected.host_config.unwrap_or_default();
        let memory = host.memory.filter(|most| *most > 0);
        let network = inspected.network_settings.unwrap_or_default();
        let endpoints = network.networks.unwrap_or_default().into_values();
        let addresses =
            endpoints.flat_map(|endpoint| [endpoint.ip_address, endpoint.global_ipv6_address]);
        let mut ports: Vec<Port> = network
            .ports
            .unwrap_or_default()
            .iter()
            .flat_map(|(container, bindings)| ports(container, bindings.as_deref()))
            .collect();
        // The engine reports a port once for IPv4 and once for IPv6.
        ports.sort_unstable();
        ports.dedup();
        State {
            process,
            name,
            id,
            has_init: host.init == Some(true),
            pid: pid.and_then(|pid| u32::try_from(pid).ok()),
            stop_signal: config
                .stop_signal
                .filter(|name| !name.is_empty())
                .unwrap_or_else(|| String::from("SIGTERM")),
            addresses: addresses
                .flatten()
                .filter_map(|text| text.parse().ok())
                .collect(),
            ports,
            memory_max_bytes: memory.and_then(|most| u64::try_from(most).ok()),
            record,
            written,
            anonymous_volumes,
            is_bypassed: watch::Sender::new(false),
        }
    }

    /// Waits until the container has exited. This is cheap if the agent can see the container's
    /// process. Otherwise it has to poll the engine.
    pub(crate) async fn ended(&self, engine: &Engine) {
        if let Some(process) = &self.process
            && process.ended().await.is_ok()
        {
            return;
        }
        loop {
            match engine.inspect(&self.name).await {
                Ok(inspected) if !is_running(&inspected) => return,
                Err(error) if error.is_missing() => return,
                _ => sleep(PAUSE).await,
            }
        }
    }
}

/// Whether the engine reports the container as running.
pub(crate) fn is_running(inspected: &ContainerInspectResponse) -> bool {
    let state = inspected.state.as_ref();
    state.is_some_and(|state| state.running == Some(true))
}

fn ports(container: &str, bindings: Option<&[bollard::models::PortBinding]>) -> Vec<Port> {
    let (port, protocol) = container.split_once('/').unwrap_or((container, "tcp"));
    let port_of = |host_port: &str| {
        Some(Port {
            host_port: host_port.parse().ok()?,
            container_port: port.parse().ok()?,
            protocol: protocol.to_owned(),
        })
    };
    let bindings = bindings.unwrap_or_default().iter();
    bindings
        .filter_map(|binding| port_of(binding.host_port.as_deref()?))
        .collect()
}

fn signal_of(name: &str) -> Signal {
    let short = name.trim_start_matches("SIG");
    let known = STOP_SIGNALS.iter().find(|(name, _)| *name == short);
    known.map_or(Signal::TERM, |(_, signal)| *signal)
}

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running")
            .field("name", &self.state.name)
            .field("pid", &self.state.pid)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_process_with_the_same_number_is_not_the_container() {
        let inspected = ContainerInspectResponse {
            id: Some("f".repeat(64)),
            state: Some(bollard::models::ContainerState {
                pid: Some(std::process::id().into()),
                ..Default::default()
            }),
            ..Default::default()
        };
        let state = State::new(String::new(), inspected, PathBuf::new());
        assert_eq!(state.pid, None);
    }
}
