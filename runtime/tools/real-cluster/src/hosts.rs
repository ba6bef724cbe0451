//! The processes of a real run. Each node has a host: a network namespace and a directory.

use crate::lines::Tail;
use crate::{Simulated, definitions, scheduler, settings, stand_in};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};
use tepui_harness::builder::{self, Builder};
use tepui_harness::cluster::own_binary;
use tepui_harness::network::Network;
use tepui_harness::node::Node;
use tepui_sim::machine::Spec;
use tepui_sim::scenario::Role;

/// Senders and receivers of packets, by the indices of their hosts.
pub(crate) type Pairs = Vec<(usize, usize)>;

/// Stand-ins need no isolation, and agents must not use the host's Docker Engine or change its
/// settings.
const AGENT_FLAGS: [&str; 4] = [
    "--containerizers=mesos",
    "--cgroups_favordynmods=false",
    "--task_users=root",
    "--no_isolation=memory,cpu,processes,devices,pid_namespace,ipc_namespace,seccomp,disk,\
     user_namespace,private_files",
];

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub(crate) struct Host {
    pub name: String,
    pub role: Role,
    pub node: Node,
    pub log: Tail,
    /// Whether the node has exited permanently, and is not restarted.
    pub has_left: bool,
    /// Whether it runs an instance of `tepui service`.
    pub is_instance: bool,
    pub is_paused: bool,
    has_power: bool,
    boots: u32,
    /// Contains `disk`, which a wipe removes, and `run`, which a power cut removes.
    directory: PathBuf,
}

/// All hosts, in the order of the simulated nodes.
pub(crate) struct Hosts {
    pub all: Vec<Host>,
    pub network: Network,
    pub masters: Vec<String>,
    /// The file in which tasks record their starts.
    pub starts: Tail,
}

impl Hosts {
    /// Prepares the hosts of the `simulated` cluster in new network and mount namespaces. Does not
    /// start any node yet.
    pub fn new(simulated: &Simulated, directory: &Path) -> io::Result<Hosts> {
        // Move into new namespaces first. Starting a node switches to its network namespace and
        // back, and root in a user namespace may not switch back to the host's own.
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS)?;
        let none = None::<&str>;
        let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        mount(none, "/", none, private, none)?;
        // Hide the host's cgroup file system, because agents would create and remove directories in
        // it.
        let tmpfs = Some("tmpfs");
        let flags = MsFlags::MS_RDONLY;
        mount(tmpfs, "/sys/fs", tmpfs, flags, none)?;
        let network = Network::new();
        let needs = |error| io::Error::other(format!("{error}. --real needs ip of iproute2"));
        let mut builder = Builder::new(Some(network.map_err(needs)?));
        let nodes: Vec<_> = simulated
            .world
            .nodes
            .iter()
            .filter(|node| node.role != Role::Executor)
            .collect();
        let places = nodes
            .iter()
            .map(|_| builder.add_host_with(5050))
            .collect::<io::Result<Vec<_>>>()?;
        let masters = places[..simulated.world.masters().len()].iter();
        let mut hosts = Hosts {
            all: Vec::new(),
            network: builder.network.expect("the builder was given one"),
            masters: masters.map(|place| place.address.clone()).collect(),
            starts: Tail::create(&directory.join(stand_in::STARTS))?,
        };
        fs::create_dir(directory.join("logs"))?;
        let mut known = String::from("127.0.0.1 localhost\n");
        for (index, (simulated_node, place)) in nodes.into_iter().zip(places).enumerate() {
            let own = directory.join(index.to_string());
            fs::create_dir(&own)?;
            let spec = &simulated_node.spec;
            let mut node = hosts.node(spec, (index, &place), &own, simulated)?;
            node.command.args(settings::flags(spec).flags);
            if let Spec::Agent(spec) = spec {
                known.push_str(&format!("{} {}\n", place.ip(), spec.info.hostname));
            }
            // Replace slashes, so that a node name from the scenario cannot put the log file
            // outside the directory.
            let name = simulated_node.name.replace('/', "_");
            node.log = directory.join(format!("logs/{:02}-{name:.100}.log", index + 1));
            hosts.all.push(Host {
                name: simulated_node.name.clone(),
                role: simulated_node.role,
                log: Tail::create(&node.log)?,
                node,
                has_left: false,
                is_instance: matches!(spec, Spec::Instance(_)),
                is_paused: false,
                has_power: true,
                boots: 0,
                directory: own,
            });
        }
        if definitions::workload(&simulated.plan).is_some() {
            // The scheduler's health checks connect to the agents' host names, so these must
            // resolve.
            let file = directory.join("hosts");
            fs::write(&file, known)?;
            mount(Some(&file), "/etc/hosts", none, MsFlags::MS_BIND, none)?;
        }
        Ok(hosts)
    }

    fn node(
        &self,
        spec: &Spec,
        (index, place): (usize, &builder::Host),
        directory: &Path,
        run: &Simulated,
    ) -> io::Result<Node> {
        let mut command = Command::new(own_binary());
        // Clear the environment. Every flag can also be set by an environment variable, and the
        // user's variables may be meant for another cluster.
        command.arg0("tepui").env_clear().process_group(0);
        command.envs(env::var_os("PATH").map(|path| ("PATH", path)));
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let disk = directory.join("disk");
        let work_dir = disk.join("work");
        Ok(match spec {
            Spec::Master(_) => {
                let flags = [format!("--state_dir={}", disk.join("state").display())];
                let member = (index + 1, &*self.masters.join(","));
                place.master(command, &flags, Some(member), &work_dir)
            }
            Spec::Agent(_) => {
                let run = directory.parent().unwrap_or(directory).to_string_lossy();
                let variables = serde_json::json!({ stand_in::DIRECTORY: run });
                let mut flags = vec![
                    format!("--executor_environment_variables={variables}"),
                    format!("--runtime_dir={}", directory.join("run").display()),
                ];
                flags.extend(AGENT_FLAGS.map(String::from));
                place.agent(command, &flags, &self.masters, &work_dir)
            }
            Spec::Framework(spec) => {
                let description = scheduler::describe(spec, run.outcome.seed, &self.masters);
                fs::write(directory.join(scheduler::DESCRIPTION), description)?;
                command.args(["sim", "run", "--real", "--as_scheduler"]);
                command.arg(directory).stdin(Stdio::piped());
                place.node(command, directory)
            }
            Spec::Instance(_) => {
                let mut flags = vec![String::from("--mesos_user=root")];
                let of_apps = definitions::workload(&run.plan).map(settings::of_apps);
                flags.extend(of_apps.unwrap_or_default());
                place.scheduler(command, ("service", &flags), &self.masters, directory)
            }
            _ => unreachable!("other nodes are refused"),
        })
    }

    /// Starts a node. Returns `false` if it is already running, or has exited permanently.
    pub fn start(&mut self, index: usize) -> io::Result<bool> {
        if self.all[index].node.pid().is_some() || self.all[index].has_left {
            return Ok(false);
        }
        if !std::mem::replace(&mut self.all[index].has_power, true) {
            self.network.heal(&self.from(index))?;
        }
        let host = &mut self.all[index];
        host.is_paused = false;
        let node = &mut host.node;
        let boots = host.boots;
        let directory = &host.directory;
        if boots == 0 {
            return node.try_start().map(|()| true);
        }
        // An agent detects a reboot by a change of the kernel's boot ID. So bind-mount a new ID
        // over that file, in a mount namespace that only the starting thread and its child
        // processes share.
        let boot_id = directory.join("boot_id");
        fs::write(&boot_id, format!("00000000-0000-4000-8000-{boots:012}\n"))?;
        let start = || {
            unshare(CloneFlags::CLONE_NEWNS)?;
            let none = None::<&str>;
            mount(Some(&boot_id), BOOT_ID, none, MsFlags::MS_BIND, none)?;
            node.try_start().map(|()| true)
        };
        let started = std::thread::scope(|scope| scope.spawn(start).join());
        started.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    fn from(&self, index: usize) -> Pairs {
        let others = (0..self.all.len()).filter(|other| *other != index);
        others.map(|other| (index, other)).collect()
    }

    /// Kills all processes of a host, without sending any packet to other hosts. Unlike a real
    /// power cut, this loses no write that the kernel has accepted.
    pub fn cut_power(&mut self, index: usize) -> io::Result<()> {
        if !std::mem::replace(&mut self.all[index].has_power, false) {
            return Ok(());
        }
        self.network.cut(&self.from(index))?;
        let host = &mut self.all[index];
        host.node.kill();
        host.boots += 1;
        let end = |pid: &u32| kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).is_ok();
        // Repeat until no process is left, because a process may start another one while the list
        // is being read.
        while self.processes(index)?.into_iter().filter(end).count() > 0 {
            std::thread::yield_now();
        }
        remove(&self.all[index].directory.join("run"))
    }

    /// The ids of the processes in the network namespace of a host.
    pub fn processes(&self, index: usize) -> io::Result<Vec<u32>> {
        let own = self.network.node(index);
        let own = own.enter(|| fs::read_link("/proc/thread-self/ns/net"))?;
        let is_inside =
            |path: PathBuf| fs::read_link(path.join("ns/net")).is_ok_and(|to| to == own);
        let all = fs::read_dir("/proc")?.flatten();
        let inside = all.filter(|entry| is_inside(entry.path()));
        let pids = inside.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        Ok(pids.collect())
    }

    pub fn wipe(&mut self, index: usize) -> io::Result<()> {
        self.cut_power(index)?;
        remove(&self.all[index].directory.join("disk"))
    }

    /// Sends `signal` to the process of the node at `index`. Returns `false` if that node is not
    /// running.
    pub fn signal(&mut self, index: usize, signal: Signal) -> bool {
        let host = &mut self.all[index];
        host.is_paused = signal == Signal::SIGSTOP || (host.is_paused && signal != Signal::SIGCONT);
        let running = host.node.running.as_ref();
        running.inspect(|running| running.signal(signal)).is_some()
    }

    /// Sends a line to a scheduler. Returns `false` if it does not run, or its pipe is full.
    pub fn send(&mut self, index: usize, line: &str) -> bool {
        let running = self.all[index].node.running.as_mut();
        let Some(stdin) = running.and_then(|running| running.child.stdin.as_mut()) else {
            return false;
        };
        // Write without blocking. A paused scheduler reads nothing, and only this thread can resume
        // it, so a blocking write could deadlock.
        fcntl(&*stdin, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).is_ok()
            && stdin.write_all(format!("{line}\n").as_bytes()).is_ok()
    }

    pub fn names(&self, nodes: &[usize]) -> String {
        let names: Vec<&str> = nodes.iter().map(|at| &*self.all[*at].name).collect();
        names.join(", ")
    }
}

fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Moves the logs of a run to a permanent directory. `None` if there are no logs.
pub(crate) fn keep_logs(directory: &Path) -> io::Result<Option<PathBuf>> {
    let logs = directory.join("logs");
    if !logs.exists() {
        return Ok(None);
    }
    let kept = tempfile::Builder::new().prefix("tepui-logs-").tempdir()?;
    fs::rename(logs, kept.path())?;
    Ok(Some(kept.keep()))
}
