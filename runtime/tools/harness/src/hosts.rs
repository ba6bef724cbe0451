//! Uses `tepui init` and `tepui join` to create certificates for nodes that are then started
//! individually.

use crate::WAIT_TIMEOUT;
use crate::client::Client;
use crate::identity::{Identity, saved_token};
use crate::network::Namespace;
use crate::ports::free_ports;
use serde_json::{Value, json};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The hosts of a secure cluster. Their directories are separate from the nodes' work directories,
/// so a node keeps its identity when its disk is emptied.
#[derive(Clone, Debug)]
pub struct Hosts {
    binary: PathBuf,
    directory: PathBuf,
    /// The address of the first master.
    first: String,
    /// A client that sends the operator's token.
    pub client: Client,
}

impl Hosts {
    /// Creates a cluster in `directory`. Its first master, host 0, will listen at `address` in the
    /// namespace `at`. `flags` are extra flags for `tepui init`.
    pub fn found(
        (binary, directory): (&Path, &Path),
        (address, at): (&str, Option<&Namespace>),
        flags: &[String],
    ) -> io::Result<Hosts> {
        let mut hosts = Hosts {
            binary: binary.to_owned(),
            directory: directory.to_owned(),
            first: address.to_owned(),
            client: Client::default(),
        };
        let mut init = hosts.command("init", 0, address, true)?;
        run(init.args(flags), at)?;
        let token = saved_token(directory)?;
        std::fs::write(hosts.token_file(), &token)?;
        let authority = std::fs::read_to_string(hosts.authority_file())?;
        hosts.client.identity = Identity::tls(&authority, None)?.bearer(&token);
        Ok(hosts)
    }

    /// Joins host number `index` to the cluster, so that it can run a master or an agent at
    /// `address`. The first master must already be running.
    pub fn join(
        &self,
        index: usize,
        (address, at): (&str, Option<&Namespace>),
        is_master: bool,
    ) -> io::Result<()> {
        let purpose = json!({ "purpose": if is_master { "master" } else { "agent" } });
        let issued = self.post("/security/tokens", &purpose, |_| true)?;
        let mut join = self.command("join", index, address, is_master)?;
        join.env(
            "TEPUI_JOIN_TOKEN",
            issued["token"].as_str().unwrap_or_default(),
        );
        run(join.arg(&self.first), at)
    }

    /// Adds a running master to the cluster's membership.
    pub fn add_master(&self, id: usize, address: &str) -> io::Result<()> {
        let add = json!({ "add": { "id": id, "address": address } });
        self.post("/masters", &add, |reply| reply["state"] == "done")
            .map(drop)
    }

    /// Posts `body` to the first master repeatedly, until it returns 200 with JSON that satisfies
    /// `holds`, and returns that JSON. Fails after `WAIT_TIMEOUT`.
    fn post(&self, path: &str, body: &Value, holds: fn(&Value) -> bool) -> io::Result<Value> {
        let start = Instant::now();
        loop {
            match self.client.ask(&self.first, path, Some(body)) {
                Ok(answer) if answer.status == 200 && holds(&answer.json()) => {
                    return Ok(answer.json());
                }
                answer if start.elapsed() > WAIT_TIMEOUT => {
                    return Err(io::Error::other(format!("{path}: {}", answer?.text())));
                }
                _ => std::thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    fn command(&self, name: &str, index: usize, at: &str, is_master: bool) -> io::Result<Command> {
        let (ip, port) = at.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
        let mut command = Command::new(&self.binary);
        command.args([name, "--no_start", "--ip", ip]);
        command.arg("--work_dir").arg(self.work_dir(index));
        command
            .env("XDG_CONFIG_HOME", &self.directory)
            .stdin(Stdio::null());
        match is_master {
            // The agent on a master's host is never started, but the command still checks that its
            // port is free.
            true => command.args([
                "--port",
                port,
                "--agent_port",
                &free_ports(1)?[0].to_string(),
            ]),
            false => command.args(["--agent_port", port]),
        };
        Ok(command)
    }

    fn work_dir(&self, index: usize) -> PathBuf {
        self.directory.join(format!("host-{}", index + 1))
    }

    /// The `--security_dir` of a host.
    #[must_use]
    pub fn security_dir(&self, index: usize) -> PathBuf {
        self.work_dir(index).join("security")
    }

    /// The file with the operator's token.
    #[must_use]
    pub fn token_file(&self) -> PathBuf {
        self.directory.join("operator.token")
    }

    /// The file with the CA certificate.
    #[must_use]
    pub fn authority_file(&self) -> PathBuf {
        self.security_dir(0).join("authority.crt")
    }
}

fn run(command: &mut Command, at: Option<&Namespace>) -> io::Result<()> {
    let output = match at {
        Some(namespace) => namespace.enter(|| command.output())?,
        None => command.output()?,
    };
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr))),
    }
}
