//! Starts one container, whatever kind it is.

use super::directory::enter_directory;
use super::end::remove;
use super::environment::mark;
use super::launch::Containers;
use super::networks::requested;
use super::pid_file::PidFile;
use super::reaper::Child;
use super::registry::fetched_logins;
use super::roots::RootFs;
use super::sandbox::open_output;
use super::share::Share;
use super::stop::Stop;
use super::tombstone;
use super::tree::{Tree, adopters};
use super::user::User;
use super::volumes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::CWD;
use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tepui_core::model::CommandInfo;
use tepui_core::resources::Resources;
use tepui_isolation::cgroup::Group;
use tepui_isolation::launch::{Inherited, Report, Started as Launched, Waiting};
use tepui_isolation::network::Attached;
use tepui_isolation::spec::Mount;
use tepui_mesos::v1;

/// The timeout for starting a container. It is needed because the host's network file systems may
/// hang.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Replaces [`START_TIMEOUT`] if the image's files are copied into a new volume first.
const SEEDING_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// How often the thread that starts a container checks whether the start has been cancelled.
const STOP_POLL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 50_000_000,
};

/// The parameters for starting a container.
#[derive(Debug)]
pub(super) struct Order<'a> {
    /// The container's ID, unique on this host.
    pub(super) id: &'a str,
    /// The container's name in the agent's API: the IDs of its parents, outermost first, and its
    /// own.
    pub(super) name: Vec<String>,
    /// The parent container.
    pub(super) outer: Outer<'a>,
    /// The container's resources. `None` if it shares its parent's limits, or has none.
    pub(super) share: Option<&'a Share>,
    /// The resources that contain the container's persistent volumes. Those are already linked into
    /// its sandbox.
    pub(super) volumes: Option<&'a Resources>,
    /// The named volumes to mount. The master must have authorized them.
    pub(super) named_volumes: &'a [v1::NamedVolumeMount],
    /// Whether the container keeps running for a while after its agent stops.
    pub(super) outlives_agent: bool,
    /// The grace period, if the container is a task of a built-in executor.
    pub(super) grace: Option<Duration>,
    /// The command to run in the container.
    pub(super) command: &'a CommandInfo,
    /// Whether to join the command and the image's entrypoint as Docker Engine does.
    pub(super) as_docker: bool,
    /// The container's Mesos `ContainerInfo`, if it has one.
    pub(super) container: Option<&'a v1::ContainerInfo>,
    /// The user who owns the container's sandbox. If the container has no image, its program also
    /// runs as this user.
    pub(super) user: &'a User,
    /// Default variables, which the command's own variables override.
    pub(super) variables: Vec<(String, String)>,
    /// Variables that override the command's own.
    pub(super) fixed: Vec<(&'static str, String)>,
    /// The container's sandbox.
    pub(super) sandbox: &'a Path,
    /// A path to the sandbox that tasks cannot redirect, used as the program's working directory.
    /// `sandbox` is not safe for that, because tasks can replace the directories on its path.
    pub(super) inside: &'a Path,
    /// An existing container that the program joins, instead of getting a new one.
    pub(super) visits: Option<&'a PidFile>,
    /// The flag through which the start of the container can be cancelled.
    pub(super) stop: &'a Stop,
}

/// What a nested container shares with the parent.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outer<'a> {
    /// The parent's cgroup.
    pub(super) group: Option<&'a Group>,
    /// The parent's network namespace, if it has its own.
    pub(super) network: Option<&'a Path>,
    /// The container's sandbox.
    pub(super) sandbox: Option<&'a Path>,
    /// The parent's resources, if the parent is the executor of a task group. The group's tasks can
    /// mount the volumes among these resources.
    pub(super) volumes: Option<&'a Resources>,
    /// The name by which those volumes recognise this task among the group's tasks.
    pub(super) member: Option<&'a str>,
}

/// The cgroup, root file system and network of a container, where it has its own.
#[derive(Debug, Default)]
pub(super) struct Parts {
    pub(super) group: Option<Group>,
    pub(super) root: Option<RootFs>,
    pub(super) network: Option<Attached>,
}

/// The files for a program's input and output.
#[derive(Debug)]
pub(super) struct Streams {
    /// The program's standard input. `None` if its input is empty.
    pub(super) stdin: Option<OwnedFd>,
    pub(super) stdout: OwnedFd,
    pub(super) stderr: OwnedFd,
    /// Whether a client of the agent receives the output. Otherwise it goes to files.
    pub(super) for_client: bool,
}

/// A container that was started.
#[derive(Debug)]
pub(super) struct Begun {
    /// The container's supervisor.
    pub(super) child: Child,
    pub(super) tree: Tree,
    /// The container's terminal, if a client requested one.
    pub(super) terminal: Option<OwnedFd>,
    /// The image's `VOLUME` paths at which nothing is mounted.
    pub(super) uncovered_volumes: Vec<String>,
}

/// A supervisor process that is waiting for its container's spec.
struct Supervisor {
    child: Child,
    start_ticks: u64,
    waiting: Waiting,
    /// The program's standard input, taken from the field of the same name in [`Streams`].
    stdin: Option<OwnedFd>,
    for_client: bool,
}

impl Streams {
    /// Streams with no input that write output to these files.
    pub(super) fn to_files(stdout: File, stderr: File) -> Streams {
        Streams {
            stdin: None,
            stdout: stdout.into(),
            stderr: stderr.into(),
            for_client: false,
        }
    }
}

/// The notice that is written to the `stderr` of a `DOCKER` task that runs without Docker Engine.
const SUBSTITUTED: &str =
    "The agent runs this image itself: Docker Engine is not available, or not in --containerizers";

/// The image that a container's description specifies for the Mesos containerizer, if any.
pub(super) fn image_of(info: Option<&v1::ContainerInfo>) -> Option<&v1::Image> {
    info?.mesos.as_ref()?.image.as_ref()
}

impl Containers {
    /// Starts a container. Blocks until its program runs. If that fails, only its sandbox is left.
    pub(super) fn start(&self, order: &Order<'_>, streams: Streams) -> Result<Begun, String> {
        let settings = self.settings();
        let id = order.id;
        // Pull the image before creating anything else, because it may take a long time.
        let image = image_of(order.container).map(|wanted| {
            let output = open_output(&order.inside.join("stderr"), order.user)?;
            if order.as_docker {
                // Ignore errors: if the disk is full, the task can still run without this message.
                let _ = writeln!(&output, "{SUBSTITUTED}");
            }
            let logins = order
                .as_docker
                .then(|| fetched_logins(order.inside, &output));
            let roots = &settings.roots;
            roots.pull(wanted, logins.flatten(), &output, order.stop)
        });
        let image = image.transpose()?;
        settings
            .run_dir
            .announce(id, settings.isolation.cgroups_root())?;
        let mut parts = Parts::default();
        let started = (|| {
            let supervisor = self.spawn_supervisor(order, streams)?;
            let isolation = &settings.isolation;
            if let (Some(share), None) = (order.share, order.outer.group) {
                self.reclaim_gpus(share);
            }
            parts.group = isolation.group(id, order.outer.group, order.share)?;
            if !order
                .name
                .first()
                .is_some_and(|outermost| self.may_reach_metadata(outermost))
            {
                isolation.block_metadata(parts.group.as_ref())?;
            }
            parts.root = image
                .map(|image| settings.roots.make(id, image))
                .transpose()?;
            let joins = requested(order.container, order.volumes)?;
            self.confine(&joins, order.share.is_some_and(Share::is_revocable))?;
            if !joins.is_empty() {
                let attached = self.attach(id, &joins, order.stop)?;
                self.show_networks(id, order.container, &attached);
                parts.network = Some(attached);
            }
            self.launch_now(order, &parts, supervisor)
        })();
        started.inspect_err(|_| {
            parts.group.iter().for_each(remove);
            self.dismantle_now(id);
            tombstone::replace_run_files(&settings.work_dir, &settings.run_dir, id);
        })
    }

    /// Starts a container's supervisor. The supervisor exits if the rest of the setup fails.
    fn spawn_supervisor(&self, order: &Order<'_>, streams: Streams) -> Result<Supervisor, String> {
        // Append `.`, because `inside` may itself be a link in `/proc`, and a link in the last
        // component is not followed.
        let directory = enter_directory(CWD, order.inside.join("."))
            .map_err(|error| format!("cannot enter its sandbox: {error}"))?;
        // The label in the supervisor's environment shows operators which container it belongs to.
        let mut label = OsString::from("MESOS_SANDBOX=");
        label.push(order.sandbox);
        let inherited = Inherited {
            label: &label,
            directory: directory.as_fd(),
            stdout: streams.stdout.as_fd(),
            stderr: streams.stderr.as_fd(),
        };
        let helper = self.settings().isolation.helper();
        let reaper = self.reaper();
        let (process, waiting) = helper
            .supervisor(inherited, |command| reaper.spawn(command).map(drop))
            .map_err(|error| error.to_string())?;
        let child = reaper.adopt(process.pid);
        Ok(Supervisor {
            child: child.ok_or("the container was killed before its program was started")?,
            start_ticks: process.start_ticks,
            waiting,
            stdin: streams.stdin,
            for_client: streams.for_client,
        })
    }

    fn launch_now(
        &self,
        order: &Order<'_>,
        parts: &Parts,
        supervisor: Supervisor,
    ) -> Result<Begun, String> {
        let mut spec = self.describe(order, parts)?;
        if !supervisor.for_client {
            let limits = self.output_limits(&order.command.environment, order.inside, order.user);
            spec.output_registration = self.output_registration(
                order.id,
                &order.name,
                order.sandbox,
                order.inside,
                limits,
            );
        }
        let timeout = if spec.mounts.iter().any(is_new_volume) {
            SEEDING_TIMEOUT
        } else {
            START_TIMEOUT
        };
        let report = supervisor
            .waiting
            .send(&spec, supervisor.stdin)
            .map_err(|error| error.to_string())?;
        let child = supervisor.child;
        let tree = Tree {
            root: child.pid,
            root_start_ticks: supervisor.start_ticks,
            marker: mark(order.id),
            group: parts.group.clone(),
        };
        let started = wait_for(report, order.stop, timeout);
        let connected = started.and_then(|started| match started.terminal {
            Some(terminal) if !supervisor.for_client => {
                let log = open_output(&order.inside.join("stdout"), order.user)?;
                self.follow_terminal(order.id, terminal, log).map(|()| None)
            }
            terminal => Ok(terminal),
        });
        match connected {
            Ok(terminal) => Ok(Begun {
                child,
                tree,
                terminal,
                uncovered_volumes: parts.root.as_ref().map_or_else(Vec::new, |root| {
                    volumes::uncovered(&root.image.config.volumes, &spec.mounts)
                }),
            }),
            Err(error) => {
                tree.kill(&adopters(std::process::id()))?;
                Err(error)
            }
        }
    }

    /// Releases the GPUs, the networks and the root file system of a container that has exited.
    /// This blocks the calling thread.
    pub(super) fn dismantle_now(&self, id: &str) {
        let settings = self.settings();
        settings.isolation.gpus().release(|other| other != id);
        settings.cluster_network.leave(id);
        if let Err(error) = settings.networks.detach(id) {
            tracing::warn!(%id, "a container is still attached to networks: {error}");
        }
        settings.roots.remove(id);
    }

    /// The network namespace of a container, if it has its own.
    pub(super) fn network_of(&self, id: &str) -> Option<PathBuf> {
        let found = self.settings().networks.recover(id).ok()?;
        Some(found?.namespace)
    }
}

/// Waits until `report` says that the container's program has started, or that it could not be
/// started.
pub(super) fn wait(report: Report, stop: &Stop) -> Result<Launched, String> {
    wait_for(report, stop, START_TIMEOUT)
}

fn is_new_volume(mount: &Mount) -> bool {
    let Mount::Bind(bind) = mount else {
        return false;
    };
    let staging = bind
        .persistent
        .as_ref()
        .and_then(|own| own.staging.as_ref());
    staging.is_some_and(|directory| directory.exists())
}

fn wait_for(mut report: Report, stop: &Stop, timeout: Duration) -> Result<Launched, String> {
    let began = Instant::now();
    let failed = |error: std::io::Error| format!("cannot observe its start: {error}");
    report.set_nonblocking().map_err(failed)?;
    loop {
        if let Some(result) = report.advance() {
            return result.map_err(|error| error.to_string());
        }
        if stop.is_requested() {
            return Err(String::from("the container was destroyed meanwhile"));
        }
        if began.elapsed() > timeout {
            return Err(format!("the host did not start it within {timeout:?}"));
        }
        // Wait only for the socket to close. The report is short, and is complete only then.
        let mut waiting = [PollFd::new(&report, PollFlags::RDHUP)];
        // Ignore errors: an interrupted `poll` is treated like one that timed out, and the loop
        // tries again.
        let _ = poll(&mut waiting, Some(&STOP_POLL));
    }
}
