//! A secure cluster for tests, created with the real `tepui init` and `tepui join`.

use super::{Directory, Running, free_ports, free_stretch, processes_with, tepui, until};
use crate::identity::Identity;
use crate::network::Network;
use crate::node::Node;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tepui_harness::builder::Builder;

/// How many ports an agent offers, unless the test names its resources.
const AGENT_PORTS: u16 = 50;

/// One host of the cluster. Addresses are `ip:port`. Only hosts that run a master listen on the
/// schedulers' addresses.
#[derive(Debug)]
pub struct SecureHost {
    /// The process of `init`, `join` or `start`, with its work directory.
    pub node: Node,
    /// Its IP address, which no other host of the cluster has.
    pub ip: String,
    /// The address of the host's master.
    pub master: String,
    /// The address of the host's agent.
    pub agent: String,
    /// The address of the host's service scheduler, which provides Marathon's API.
    pub service: String,
    /// The address of this host's Chronos API.
    pub cron: String,
}

impl SecureHost {
    /// A path in the work directory, such as `security`, `agent` or `logs/agent.log`.
    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.node.work_dir.join(name)
    }

    /// What the latest command has printed to standard output.
    pub fn printed(&self) -> String {
        fs::read_to_string(self.node.work_dir.with_extension("out")).unwrap_or_default()
    }

    /// Returns the log of the component `part`, which is `master`, `agent`, `service` or `cron`.
    pub fn log(&self, part: &str) -> String {
        fs::read_to_string(self.path(format!("logs/{part}.log"))).unwrap_or_default()
    }

    /// The host's chain of certificates and its key, in PEM.
    pub fn certificate(&self) -> (String, String) {
        let read = |name: &str| fs::read_to_string(self.path("security").join(name)).unwrap();
        let identity: Value = serde_json::from_str(&read("identity.json")).unwrap();
        (identity["chain"].as_str().unwrap().into(), read("host.key"))
    }

    /// The process of `master`, `agent`, `service` or `cron`, if it runs.
    pub fn pid(&self, part: &str) -> Option<u32> {
        let all = processes_with(&format!(
            "--security_dir={}",
            self.path("security").display()
        ));
        let is_part = |line: &str| line.starts_with(&format!("tepui {part} "));
        all.into_iter()
            .find_map(|(pid, line)| is_part(&line).then_some(pid))
    }

    /// Kills one component, and waits until the host has restarted it.
    pub fn restart_part(&self, part: &str) {
        let previous = self.pid(part).expect("the part runs");
        kill(Pid::from_raw(previous.cast_signed()), Signal::SIGKILL).unwrap();
        until("the part runs again", || {
            self.pid(part).filter(|pid| *pid != previous)
        });
    }

    /// Stops the host with SIGTERM. Its tasks keep running.
    pub fn stop(&mut self) {
        self.node.signal(Signal::SIGTERM);
        assert_eq!(self.node.wait(), 0, "{}", self.node.log_text());
    }

    /// Waits until the host has printed that it is ready.
    pub fn until_ready(&mut self) {
        until("the host is ready", || {
            let Running { child, .. } = self.node.running.as_mut().expect("it was started");
            assert_eq!(child.try_wait().unwrap(), None, "the host ended");
            self.printed().contains("ready https://").then_some(())
        });
    }
}

impl Drop for SecureHost {
    fn drop(&mut self) {
        for part in ["master", "agent", "service", "cron"] {
            if std::thread::panicking() {
                eprintln!("--- {part} of {} ---\n{}", self.ip, self.log(part));
            }
        }
    }
}

/// A secure cluster. Its methods take the flags of `tepui init` and `join`, such as
/// `--set=agent.task_users=root`. Without that flag, an agent that runs as root refuses to run
/// tasks as root, as in production.
#[derive(Debug)]
pub struct SecureCluster {
    /// The hosts. The first one ran `tepui init`.
    pub hosts: Vec<SecureHost>,
    /// A token of the principal `operator`, which has all permissions.
    pub token: String,
    /// If it has a network, the test must run in that network's hub namespace.
    pub builder: Builder,
    /// The test's temporary directory. It is the last field so that it is dropped last, because
    /// dropping it also kills the tasks.
    directory: Directory,
}

impl SecureCluster {
    /// Runs `tepui init` on loopback, and waits until it is ready.
    pub fn start(flags: &[&str]) -> SecureCluster {
        let mut cluster = SecureCluster::new(None);
        cluster.init(flags);
        cluster
    }

    /// Creates a cluster without starting any host.
    pub fn new(network: Option<Network>) -> SecureCluster {
        SecureCluster {
            hosts: Vec::new(),
            token: String::new(),
            builder: Builder::new(network).secure(),
            directory: Directory::new(),
        }
    }

    /// Runs `tepui init` on the first host, and waits until it is ready.
    pub fn init(&mut self, flags: &[&str]) {
        let index = self.add_host();
        self.launch(index, &self.arguments(index, &["init"], flags));
        self.hosts[index].until_ready();
        self.token = crate::identity::saved_token(self.directory()).unwrap();
    }

    /// Runs `tepui join` on a new host, as `agent` or `master`, and waits until it is ready.
    /// Returns its index.
    pub fn join(&mut self, purpose: &str, flags: &[&str]) -> usize {
        let token = self.new_token(&json!({ "purpose": purpose }));
        let master = self.leader();
        let index = self.add_host();
        self.launch(
            index,
            &self.arguments(index, &["join", &master, &token], flags),
        );
        self.hosts[index].until_ready();
        index
    }

    /// Chooses the addresses and the directory of a new host, and returns its index.
    pub fn add_host(&mut self) -> usize {
        let index = self.hosts.len();
        let host = self.builder.add_host_with(5050).unwrap();
        let ports = match host.namespace {
            Some(_) => vec![5051, 8080, 4400],
            None => free_ports(3),
        };
        let [agent, service, cron] = [0, 1, 2].map(|part| format!("{}:{}", host.ip(), ports[part]));
        self.hosts.push(SecureHost {
            node: host.node(tepui(), &self.path(format!("host-{}", index + 1))),
            ip: host.ip().to_owned(),
            master: host.address,
            agent,
            service,
            cron,
        });
        index
    }

    /// Builds a command line: `words`, which begin with `init` or `join`, then the host's address
    /// and ports, then `flags`.
    pub fn arguments(&self, index: usize, words: &[&str], flags: &[&str]) -> Vec<String> {
        let host = &self.hosts[index];
        let port = |flag: &str, at: &str| format!("--{flag}={}", at.rsplit_once(':').unwrap().1);
        let mut all: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        all.extend([format!("--ip={}", host.ip), port("agent_port", &host.agent)]);
        if words[0] == "init" || words.iter().any(|word| word.starts_with("tepui_master_")) {
            all.extend([port("port", &host.master), port("cron_port", &host.cron)]);
            all.push(port("service_port", &host.service));
        }
        let first = free_stretch(AGENT_PORTS);
        let ports = format!("ports:[{first}-{}]", first + AGENT_PORTS - 1);
        all.push(format!(
            "--set=agent.resources=cpus:8;mem:8192;disk:8192;{ports}"
        ));
        // Append `flags` last, because a later value of a flag overrides an earlier one.
        all.extend(flags.iter().map(|flag| (*flag).to_owned()));
        all
    }

    /// Runs `tepui` with these arguments and `--work_dir` as the process of a host. Does not wait.
    pub fn launch(&mut self, index: usize, arguments: &[impl AsRef<std::ffi::OsStr>]) {
        let mut command = self.command();
        let node = &mut self.hosts[index].node;
        command
            .args(arguments)
            .arg("--work_dir")
            .arg(&node.work_dir);
        command.stdout(File::create(node.work_dir.with_extension("out")).unwrap());
        node.command = command;
        node.start();
    }

    /// Runs `tepui start` on a host that was stopped, and waits until it is ready.
    pub fn start_host(&mut self, index: usize) {
        self.launch(index, &["start"]);
        self.hosts[index].until_ready();
    }

    /// Waits until a master leads, and returns its address.
    pub fn leader(&self) -> String {
        let operator = self.operator();
        until("a master leads", || {
            let mut running = self.hosts.iter().filter(|host| host.node.running.is_some());
            let leads = |host: &&SecureHost| operator.get(&host.master, "/masters").status == 200;
            running.find(leads).map(|host| host.master.clone())
        })
    }

    /// Returns the address of the master on the first host.
    pub fn master(&self) -> &str {
        &self.hosts[0].master
    }

    /// The address of the first host's agent.
    pub fn agent(&self) -> &str {
        &self.hosts[0].agent
    }

    /// The address of the first host's service scheduler, which provides Marathon's API.
    pub fn service(&self) -> &str {
        &self.hosts[0].service
    }

    /// The address of the Chronos API on the first host.
    pub fn cron(&self) -> &str {
        &self.hosts[0].cron
    }

    /// The file with the trusted CA certificates, for `curl --cacert`.
    pub fn authority_file(&self) -> PathBuf {
        self.hosts[0].path("security/authority.crt")
    }

    /// The trusted CA certificates in PEM.
    pub fn authority(&self) -> String {
        fs::read_to_string(self.authority_file()).unwrap()
    }

    /// A client with TLS and no credential. `Identity::default()` is one without TLS.
    pub fn anonymous(&self) -> Identity {
        Identity::tls(&self.authority(), None).unwrap()
    }

    /// A client with TLS and this token.
    pub fn bearer(&self, token: &str) -> Identity {
        self.anonymous().bearer(token)
    }

    /// A client with TLS and all permissions.
    pub fn operator(&self) -> Identity {
        self.bearer(&self.token)
    }

    /// A client with the current certificate of a host.
    pub fn as_host(&self, index: usize) -> Identity {
        let (chain, key) = self.hosts[index].certificate();
        Identity::tls(&self.authority(), Some((&chain, &key))).unwrap()
    }

    /// Posts to the leader as the operator, and returns the answer. It must succeed.
    #[track_caller]
    pub fn post(&self, path: &str, body: &Value) -> Value {
        let response = self.operator().post(&self.leader(), path, body);
        response.expect(200).json()
    }

    /// Creates a token from a request such as `{"purpose": "agent", "uses": 1}`.
    pub fn new_token(&self, request: &Value) -> String {
        let issued = self.post("/security/tokens", request);
        issued["token"].as_str().unwrap().to_owned()
    }

    /// Adds a principal with permissions such as `{"may": ["view"], "apps": ["/shop/%"]}`, and
    /// returns a token for it.
    pub fn principal(&self, name: &str, permissions: &Value) -> String {
        self.post(
            "/security/principals",
            &json!([{ "name": name, "rights": permissions }]),
        );
        self.new_token(&json!({ "purpose": "principal", "principal": name }))
    }

    /// Calls `attempt` with a token for `principal` that expires in two seconds. On a loaded host
    /// the token may expire too early. `attempt` should then return `None`, and is called again
    /// with a longer-lived token.
    pub fn with_short_token<T>(
        &self,
        principal: &str,
        attempt: impl Fn(&Identity) -> Option<T>,
    ) -> T {
        let mut seconds = 1;
        until("a token is used before it expires", || {
            seconds *= 2;
            let request =
                json!({ "purpose": "principal", "principal": principal, "ttl_seconds": seconds });
            attempt(&self.bearer(&self.new_token(&request)))
        })
    }

    /// The binary, with the operator's saved credential and context.
    pub fn command(&self) -> Command {
        let mut command = tepui();
        command.env("XDG_CONFIG_HOME", self.directory());
        command.env("USER", "ana").env_remove("SUDO_USER");
        command.env_remove("TEPUI_TASK_USERS");
        command
    }

    /// Runs a command as the operator.
    pub fn run(&self, arguments: &[&str]) -> Output {
        self.command().args(arguments).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn says(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The directory with the hosts' work directories, and with the operator's settings in `tepui`.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// A path in [`SecureCluster::directory`].
    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory().join(name)
    }
}

/// The value of `Authorization` for a principal and its password.
pub fn basic(principal: &str, password: &str) -> String {
    format!(
        "Basic {}",
        STANDARD.encode(format!("{principal}:{password}"))
    )
}
