//! The setup for the container tests: a master and an agent in their own namespaces, and everything
//! else that the containers need.

use super::plan::{Allowed, NETWORK};
use super::strike;
use super::trial::Trial;
use crate::cluster::{Cluster, Plan};
use crate::docker::Engine;
use crate::left::{mounts_below, processes_with};
use crate::registry::{Builder, Registry, available};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::Signal;
use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long processes may take to start or to exit.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The prefix of the IP addresses of containers that have a network of their own.
const SUBNET: &str = "10.98.0.";

/// The directory of the host's CNI network plugins.
const PLUGINS: &str = "/usr/lib/cni";

/// The agent's index among the nodes of the test cluster.
const AGENT: usize = 1;

/// The environment of a container test run: the cluster, the Docker engine and the registry that it
/// starts, and their directory.
#[derive(Debug)]
pub struct Scene {
    /// The container features that this host supports.
    pub allowed: Allowed,
    /// The kinds of containers that the host does not allow, with the reason.
    pub left_out: Vec<String>,
    cluster: Option<Cluster>,
    engine: Option<Engine>,
    directory: PathBuf,
    /// The name of this run's directory in the host's cgroup hierarchies.
    groups: String,
    _registry: Option<Registry>,
}

/// Moves this thread, and the processes that it will start, into namespaces of their own. The
/// host's network and mounts stay as they are.
///
/// # Errors
/// When this process is not root.
pub fn separate() -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS)?;
    let flags = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, flags, None::<&str>)?;
    fs::create_dir_all("/var/lib/cni")?;
    // Mount empty file systems over the state of the host's firewall and of the CNI plugins, so
    // that the run does not change it.
    for directory in ["/run", "/var/lib/cni"] {
        mount(
            Some("tmpfs"),
            directory,
            Some("tmpfs"),
            MsFlags::empty(),
            None::<&str>,
        )?;
    }
    let up = Command::new("ip")
        .args(["link", "set", "lo", "up"])
        .status()?;
    match up.success() {
        true => Ok(()),
        false => Err(io::Error::other("cannot turn on the loopback interface")),
    }
}

impl Scene {
    /// Sets up the test environment in `directory`: provides the container images, and starts a
    /// master and an agent.
    ///
    /// # Errors
    /// When the master or the agent does not start.
    pub fn start(binary: &Path, directory: &Path) -> Result<Scene, String> {
        // Use the directory's name, not the pid, to distinguish runs, because each run may have its
        // own pid namespace.
        let name = directory.file_name().unwrap_or_default().display();
        let mut scene = Scene {
            allowed: Allowed::default(),
            left_out: Vec::new(),
            cluster: None,
            engine: None,
            directory: directory.to_owned(),
            groups: format!("tepui-containers-{name}"),
            _registry: None,
        };
        scene.add_images();
        scene.add_network().map_err(|error| error.to_string())?;
        let text = |path: &str| directory.join(path).display().to_string();
        let mut agent_flags = vec![
            // The sandboxes record what ran, so keep them even if the disk is nearly full.
            String::from("--gc_disk_headroom=0"),
            format!("--cgroups_root={}", scene.groups),
            format!("--runtime_dir={}", text("run")),
            format!("--network_cni_config_dir={}", text("networks")),
        ];
        if let Some(engine) = &scene.engine {
            agent_flags.push(format!("--docker_socket={}", engine.socket()));
            agent_flags.push(String::from("--containerizers=docker,mesos"));
        }
        let plan = Plan {
            binary: binary.to_owned(),
            directory: directory.to_owned(),
            masters: 1,
            agents: 1,
            resources: String::from("cpus:100;mem:100000;disk:100000"),
            // Use a short allocation interval, because each launch needs a new offer.
            master_flags: vec![String::from("--allocation_interval=20ms")],
            agent_flags,
            secure: None,
        };
        let cluster = Cluster::start(plan).map_err(|error| error.to_string())?;
        scene.cluster = Some(cluster);
        scene.wait()?;
        Ok(scene)
    }

    fn add_images(&mut self) {
        if !available(&["docker-registry", "umoci", "skopeo", "busybox"]) {
            self.left_out
                .push(String::from("needs the programs that make an image"));
            return;
        }
        let registry = Registry::start();
        self.allowed.image = Some(push_image(&registry, &self.directory));
        self._registry = Some(registry);
        match available(&["dockerd"]).then(|| Engine::start(false)) {
            Some(Ok(engine)) => {
                self.allowed.docker = true;
                self.engine = Some(engine);
            }
            Some(Err(error)) => self.left_out.push(format!("needs Docker Engine: {error}")),
            None => self
                .left_out
                .push(String::from("needs the program dockerd")),
        }
    }

    fn add_network(&mut self) -> io::Result<()> {
        let directory = self.directory.join("networks");
        fs::create_dir_all(&directory)?;
        self.allowed.network =
            Path::new(PLUGINS).join("bridge").exists() && available(&["iptables"]);
        if !self.allowed.network {
            self.left_out
                .push(format!("needs the programs {PLUGINS}/bridge and iptables"));
            return Ok(());
        }
        let config = format!(
            r#"{{"cniVersion": "1.0.0", "name": "{NETWORK}", "plugins": [
                {{"type": "bridge", "bridge": "{NETWORK}0", "isGateway": true, "ipMasq": true,
                  "ipam": {{"type": "host-local", "subnet": "{SUBNET}0/24"}}}}]}}"#
        );
        fs::write(directory.join("kills.conflist"), config)
    }

    fn cluster(&mut self) -> io::Result<&mut Cluster> {
        self.cluster
            .as_mut()
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Waits until the agent is registered.
    fn wait(&mut self) -> Result<(), String> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let cluster = self.cluster().map_err(|error| error.to_string())?;
        runtime.block_on(cluster.wait_for_all_agents(WAIT_TIMEOUT))
    }

    /// The master's address.
    #[must_use]
    pub fn master(&self) -> String {
        let cluster = self.cluster.as_ref();
        cluster
            .map(|cluster| cluster.address(0).to_owned())
            .unwrap_or_default()
    }

    /// Sends SIGKILL to the agent.
    ///
    /// # Errors
    /// When it does not run.
    pub fn kill_agent(&mut self) -> io::Result<()> {
        self.cluster()?.kill(AGENT).map(drop)
    }

    /// Starts the agent's process again.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn restart_agent(&mut self) -> io::Result<()> {
        self.cluster()?.restart(AGENT)
    }

    /// Whether the agent has exited unexpectedly.
    ///
    /// # Errors
    /// When its status cannot be queried.
    pub fn has_agent_failed(&mut self) -> io::Result<bool> {
        Ok(self.cluster()?.ended(AGENT)?.is_some())
    }

    /// Kills the watchdog. Returns whether one was running.
    ///
    /// # Errors
    /// When `/proc` cannot be read.
    pub fn kill_watchdog(&self) -> io::Result<bool> {
        strike::kill_watchdog(&self.directory.join("run"))
    }

    /// Kills Docker Engine, if it runs. It is started again at once. Returns whether it ran.
    #[must_use]
    pub fn kill_engine(&self) -> bool {
        let engine = self.engine.as_ref();
        engine.is_some_and(|engine| engine.signal(Signal::SIGKILL).is_ok())
    }

    /// Whether Docker Engine answers.
    #[must_use]
    pub fn has_engine(&self) -> bool {
        self.engine.as_ref().is_some_and(Engine::answers)
    }

    /// What all runs of a task have written to this file in their sandboxes.
    #[must_use]
    pub fn written(&self, (id, trial): (&str, &Trial), framework: &str, file: &str) -> String {
        let executor = format!(
            "agent-1/slaves/{}/frameworks/{framework}/executors/{}/runs",
            trial.agent, trial.executor
        );
        let runs = fs::read_dir(self.directory.join(executor))
            .into_iter()
            .flatten()
            .flatten();
        // Skip the link to the latest run.
        let runs = runs.filter(|run| run.file_type().is_ok_and(|kind| kind.is_dir()));
        let outputs = runs.filter_map(|run| {
            let directory = match id == trial.executor {
                true => run.path(),
                false => run.path().join("tasks").join(id),
            };
            fs::read_to_string(directory.join(file)).ok()
        });
        outputs.collect()
    }

    /// Waits until nothing is left of the containers, while the agent is still running. Then stops
    /// the cluster, and waits until nothing is left of it either.
    ///
    /// # Errors
    /// Lists what is left.
    pub fn finish(&mut self) -> Result<(), String> {
        until_nothing(|| self.left_of_containers())?;
        self.cluster = None;
        until_nothing(|| self.left_of_cluster())?;
        for hierarchy in below("/sys/fs/cgroup") {
            // Ignore errors, because the directory does not exist in every hierarchy.
            let _ = fs::remove_dir(hierarchy.join(&self.groups));
        }
        Ok(())
    }

    fn left_of_containers(&self) -> Vec<String> {
        let agent = self.directory.join("agent-1/meta");
        let mut directories =
            Vec::from(["roots", "networks", "docker"].map(|name| agent.join(name)));
        directories.extend(below(self.directory.join("run")).map(|agent| agent.join("containers")));
        directories.extend(below("/sys/fs/cgroup").map(|hierarchy| hierarchy.join(&self.groups)));
        directories.push(Path::new("/var/lib/cni/networks").join(NETWORK));
        let is_subject = |path: &PathBuf| {
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .unwrap_or_default();
            // Ignore the files that are always present: the kernel's files in cgroup directories,
            // and the CNI plugin's own files in address directories.
            match path.starts_with("/sys") {
                true => path.is_dir(),
                false => name != "lock" && !name.starts_with("last_reserved"),
            }
        };
        let found = directories.iter().flat_map(below).filter(is_subject);
        let mut left: Vec<String> = found.map(|path| path.display().to_string()).collect();
        let rules = Command::new("iptables-save")
            .output()
            .map(|output| output.stdout);
        let rules = String::from_utf8(rules.unwrap_or_default()).unwrap_or_default();
        left.extend(
            rules
                .lines()
                .filter(|rule| rule.contains(SUBNET))
                .map(str::to_owned),
        );
        let processes = processes_with(&self.directory.display().to_string()).unwrap_or_default();
        let of_container = |line: &str| line.contains("container-helper");
        left.extend(
            processes
                .into_iter()
                .map(|(_, line)| line)
                .filter(|line| of_container(line)),
        );
        if let Some(engine) = &self.engine
            && engine.is_empty().is_none()
        {
            left.push(String::from("containers of Docker Engine"));
        }
        left
    }

    fn left_of_cluster(&self) -> Vec<String> {
        let processes = processes_with(&self.directory.display().to_string()).unwrap_or_default();
        let mut left: Vec<String> = processes.into_iter().map(|(_, line)| line).collect();
        left.extend(mounts_below(&self.directory).unwrap_or_default());
        left.extend(below(self.directory.join("run")).map(|path| path.display().to_string()));
        left
    }
}

/// The files and directories in a directory, which need not exist.
fn below(directory: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// Polls `look`, which lists leftovers, until the list is empty. After `WAIT_TIMEOUT`, returns the
/// remaining leftovers as the error.
fn until_nothing(look: impl Fn() -> Vec<String>) -> Result<(), String> {
    let start = Instant::now();
    loop {
        let left = look();
        if left.is_empty() {
            return Ok(());
        }
        if start.elapsed() > WAIT_TIMEOUT {
            return Err(left.join("\n"));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Builds an image that contains a shell, and pushes it to `registry`.
fn push_image(registry: &Registry, directory: &Path) -> String {
    let programs = directory.join("bin");
    let made = fs::create_dir_all(&programs)
        .and_then(|()| fs::set_permissions(&programs, fs::Permissions::from_mode(0o755)))
        .and_then(|()| fs::copy("/usr/bin/busybox", programs.join("busybox")));
    made.expect("the directory is new");
    for name in ["sh", "sleep", "setsid"] {
        symlink("busybox", programs.join(name)).expect("the directory is new");
    }
    let builder = Builder::new();
    builder.insert(&programs, "/bin");
    registry.push(&builder, "kills:1", &[])
}
