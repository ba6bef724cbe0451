//! Apps of the real app scheduler that run during a soak: one writes to a persistent volume, and
//! the others reach each other by name on the cluster network.
//!
//! Their programs exit regularly, so that volumes and addresses change hands during the faults.

use super::checks::{Failure, WAIT_TIMEOUT};
use super::plan::Way;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::node::Node;
use crate::support::mesh::SUBNET;
use nix::sys::signal::Signal;
use serde::Serialize;
use serde_json::{Value, json};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io};

const ROLE: &str = "apps";
const PORT: u16 = 8080;

/// The pause between two checks, while waiting for the apps.
const LOOK_PAUSE: Duration = Duration::from_millis(200);

/// Appends the next numbers to its volume, and acknowledges each outside of it. The lock is outside
/// too, so that it also detects a second writer on another agent.
const WRITER: &str = r#"
exec 9>>"$RECORDS/lock"
if ! flock -n 9; then
    echo "$MESOS_TASK_ID" >>"$RECORDS/second-writers"
    exit 1
fi
echo "$MESOS_TASK_ID" >>"$RECORDS/writers"
number=$(tail -n 1 data/records 2>/dev/null)
for _ in $(seq 40); do
    number=$((number + 1))
    echo $number >>data/records && sync data/records || exit 1
    echo $number >>"$RECORDS/acknowledged"
    sleep 0.25
done
"#;

/// Sends one byte on each connection.
const SERVER: &str = r#"
import signal, socket
signal.alarm(30)
server = socket.create_server(("", 7000))
while True:
    with server.accept()[0] as connection:
        connection.send(b"!")
"#;

/// Resolves the server's name for each connection, and appends the server's byte to a file.
const CLIENT: &str = r#"
import os, signal, socket, time
signal.alarm(70)
log = open(os.environ["RECORDS"] + "/clients/" + os.environ["HOST"], "ab", buffering=0)
while True:
    try:
        with socket.create_connection(("server", 7000), timeout=2) as connection:
            log.write(connection.recv(1))
    except OSError as error:
        print(error, flush=True)
    time.sleep(0.25)
"#;

/// What the apps have done.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Count {
    /// How many records were acknowledged, and then found on the volume.
    pub records: usize,
    /// How many tasks have written to the volume, one at a time.
    pub writers: usize,
    /// How many connections by name were answered.
    pub connections: u64,
}

/// The app schedulers and their apps. Each master's host runs a scheduler, which shares the
/// master's network and identity.
#[derive(Debug)]
pub struct Apps {
    /// The schedulers, with the indices of their masters.
    schedulers: Vec<Node>,
    client: Client,
    agents: Vec<Agent>,
    /// The directory in which the apps record what they do.
    records: PathBuf,
    /// The volume's directory, whose path contains its agent and its id. Set by the first check.
    volume: Option<PathBuf>,
    /// What the apps had done at the last check.
    pub count: Count,
}

#[derive(Debug)]
struct Agent {
    work_dir: PathBuf,
    /// The file to which the client on this agent appends a byte for each connection.
    connections: PathBuf,
}

impl Apps {
    /// Starts the schedulers. Their files and those of the apps are in `directory`.
    ///
    /// # Errors
    /// If the cluster is insecure or has no network namespaces, or a process cannot be started.
    pub fn start(cluster: &mut Cluster, binary: &Path, directory: &Path) -> io::Result<Apps> {
        let hosts = cluster.hosts().cloned();
        let hosts = hosts.ok_or_else(|| io::Error::other("the apps need a secure cluster"))?;
        let records = directory.join("apps");
        fs::create_dir_all(records.join("clients"))?;
        let masters = cluster.masters();
        let mut schedulers = Vec::new();
        for (index, master) in masters.iter().enumerate() {
            let ip = ip_of(master);
            let work_dir = directory.join(format!("service-{}", index + 1));
            let mut command = Command::new(binary);
            command.arg0("tepui").arg("service").process_group(0);
            command.stdin(Stdio::null()).stdout(Stdio::null());
            command.args([
                format!("--master={}", masters.join(",")),
                format!("--hostname={ip}"),
                format!("--http_address={ip}"),
                format!("--http_port={PORT}"),
                format!("--mesos_role={ROLE}"),
                String::from("--mesos_user=root"),
                format!("--work_dir={}", work_dir.display()),
                format!("--security_dir={}", hosts.security_dir(index).display()),
            ]);
            let mut scheduler = Node::new(command, &format!("{ip}:{PORT}"), &work_dir);
            scheduler.namespace = Some(cluster.network()?.node(index).clone());
            scheduler.try_start()?;
            schedulers.push(scheduler);
        }
        let agents = cluster.agents().map(|index| Agent {
            work_dir: cluster.work_dir(index),
            connections: records.join("clients").join(ip_of(cluster.address(index))),
        });
        Ok(Apps {
            schedulers,
            client: cluster.client().clone(),
            agents: agents.collect(),
            records,
            volume: None,
            count: Count::default(),
        })
    }

    /// Enables the cluster network, creates the apps, and waits until they work.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn deploy(&mut self) -> Result<(), Failure> {
        let network = json!({ "tunnel": "vxlan", "subnet": SUBNET });
        self.call("PUT", "/v2/network", Some(network)).await?;
        let app = |name: &str, interpreter: &str, program: &str| {
            json!({
                "id": format!("/soak/{name}"), "args": [interpreter, "-c", program],
                "cpus": 0.1, "mem": 64, "env": { "RECORDS": self.records },
                "backoffSeconds": 1, "backoffFactor": 1,
            })
        };
        let mut writer = app("writer", "sh", WRITER);
        let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 16 } });
        writer["container"] = json!({ "type": "MESOS", "volumes": [volume] });
        let mut server = app("server", "python3", SERVER);
        server["networks"] = json!([{ "mode": "container" }]);
        let mut client = app("client", "python3", CLIENT);
        client["networks"] = json!([{ "mode": "container" }]);
        client["instances"] = json!(self.agents.len());
        client["constraints"] = json!([["hostname", "UNIQUE"]]);
        let apps = json!([writer, server, client]);
        self.call("PUT", "/v2/apps", Some(apps)).await?;
        self.check().await
    }

    /// The process ids of the schedulers.
    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.schedulers.iter().filter_map(Node::pid)
    }

    /// If a fault kills or pauses the master `node`, does the same to the scheduler on its host.
    /// Faults of the network reach that scheduler anyway.
    pub(super) fn begin(&mut self, node: usize, way: Way) {
        match (self.schedulers.get_mut(node), way) {
            (Some(scheduler), Way::Killed) => scheduler.kill(),
            (Some(scheduler), Way::Paused) => scheduler.signal(Signal::SIGSTOP),
            _ => {}
        }
    }

    /// Undoes [`Apps::begin`].
    pub(super) fn end(&mut self, node: usize, way: Way) -> io::Result<()> {
        match (self.schedulers.get_mut(node), way) {
            (Some(scheduler), Way::Killed) => scheduler.try_start()?,
            (Some(scheduler), Way::Paused) => scheduler.signal(Signal::SIGCONT),
            _ => {}
        }
        Ok(())
    }

    /// Waits until all apps make progress, and then checks the volume.
    ///
    /// # Errors
    /// The first violated guarantee.
    pub async fn check(&mut self) -> Result<(), Failure> {
        let mut schedulers = self.schedulers.iter_mut();
        if let Some(seen) = schedulers.find_map(exit_of) {
            return Err(Failure::new("no fault of others ends a process", &seen));
        }
        let acknowledged = self.records.join("acknowledged");
        let clients = self.agents.iter().map(|agent| &agent.connections);
        let files = clients.clone().chain([&acknowledged]);
        let before: Vec<_> = files.map(|file| (file, length(file))).collect();
        let start = Instant::now();
        // Wait for two bytes, because a client's first connection may have been opened earlier.
        while let Some((file, _)) = before.iter().find(|(file, old)| length(file) < old + 2) {
            if start.elapsed() > WAIT_TIMEOUT {
                let promise = "apps write to their volumes and connect by name after all faults";
                let seen = format!("{} does not grow", file.display());
                return Err(Failure::new(promise, &seen));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
        self.count.connections = clients.map(|file| length(file)).sum();
        self.check_volume()
    }

    fn check_volume(&mut self) -> Result<(), Failure> {
        let read = |path: PathBuf| fs::read_to_string(path).unwrap_or_default();
        let second = read(self.records.join("second-writers"));
        if !second.is_empty() {
            return Err(Failure::new("a volume has one writer at a time", &second));
        }
        let volumes = self.in_agents(&format!("volumes/roles/{ROLE}"));
        let first = self.volume.take().or_else(|| volumes.first().cloned());
        let volume = match first {
            Some(volume) if volumes == [volume.as_path()] => volume,
            first => {
                let seen = format!("the first was {first:?}, and there are {volumes:?}");
                return Err(Failure::new("an instance keeps its volume", &seen));
            }
        };
        // Read the acknowledgements first, because the writer continues.
        let acknowledged = read(self.records.join("acknowledged"));
        let stored = read(volume.join("records"));
        self.volume = Some(volume);
        if let Some(seen) = wrong_record(&acknowledged, &stored) {
            return Err(Failure::new("an acknowledged record survives", &seen));
        }
        self.count.records = acknowledged.lines().count();
        self.count.writers = read(self.records.join("writers")).lines().count();
        Ok(())
    }

    /// Checks the apps once more, deletes them, and disables the cluster network.
    ///
    /// # Errors
    /// If a guarantee is violated, or a volume, a reservation or a network namespace is left.
    pub async fn finish(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        self.check().await?;
        self.call("DELETE", "/v2/groups/soak?force=true", None)
            .await?;
        let start = Instant::now();
        loop {
            let mut left = self.in_agents(&format!("volumes/roles/{ROLE}"));
            left.extend(self.in_agents("meta/networks"));
            let reserves = reserves(cluster).await;
            if left.is_empty() && reserves == Some(false) {
                break;
            }
            if start.elapsed() > WAIT_TIMEOUT {
                let seen = format!("directories: {left:?}, reservations: {reserves:?}");
                return Err(Failure::new("nothing is left of deleted apps", &seen));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
        self.call("DELETE", "/v2/network", None).await
    }

    /// The entries of this directory in the work directories of all agents.
    fn in_agents(&self, directory: &str) -> Vec<PathBuf> {
        let agents = self.agents.iter();
        let lists = agents.filter_map(|agent| fs::read_dir(agent.work_dir.join(directory)).ok());
        let entries = lists.flatten().flatten();
        entries.map(|entry| entry.path()).collect()
    }

    /// Repeats a request until the schedulers accept it.
    async fn call(
        &self,
        method: &'static str,
        path: &str,
        body: Option<Value>,
    ) -> Result<(), Failure> {
        let start = Instant::now();
        let address = &self.schedulers[0].api.0;
        loop {
            let seen = match self.client.send(method, address, path, body.clone()).await {
                Ok(response) if (200..300).contains(&response.status) => return Ok(()),
                Ok(response) => format!("{} {}", response.status, response.text()),
                Err(error) => error.to_string(),
            };
            if start.elapsed() > WAIT_TIMEOUT {
                let seen = format!("{method} {path}: {seen}");
                return Err(Failure::new("the app scheduler accepts changes", &seen));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }
}

fn ip_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(ip, _)| ip)
}

fn length(file: &Path) -> u64 {
    fs::metadata(file).map_or(0, |found| found.len())
}

/// Describes the exit of a scheduler that should be running.
fn exit_of(scheduler: &mut Node) -> Option<String> {
    let status = scheduler.running.as_mut()?.child.try_wait().ok()??;
    let name = scheduler.work_dir.display();
    Some(format!("{name} exited unexpectedly: {status}"))
}

/// Whether any agent has reserved resources. `None` if no leader answers.
async fn reserves(cluster: &Cluster) -> Option<bool> {
    let found = cluster.ask(0, "/slaves").await?;
    let mut agents = found["slaves"].as_array()?.iter();
    Some(agents.any(|agent| !agent["reserved_resources"][ROLE].is_null()))
}

/// Describes the first record that was damaged, lost or acknowledged twice. A record may be stored
/// without having been acknowledged.
fn wrong_record(acknowledged: &str, stored: &str) -> Option<String> {
    let mut last: u64 = 0;
    for line in stored.lines() {
        last += 1;
        if line.parse() != Ok(last) {
            return Some(format!("the volume has {line:?} in place of {last}"));
        }
    }
    let mut previous: u64 = 0;
    for line in acknowledged.lines() {
        match line.parse() {
            Ok(number) if previous < number && number <= last => previous = number,
            _ => {
                let seen = format!("{line:?} was acknowledged after {previous}");
                return Some(format!("{seen}, and the volume ends with {last}"));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_repeated_records_are_found() {
        assert_eq!(wrong_record("1\n3\n", "1\n2\n3\n4\n"), None);
        assert!(wrong_record("1\n2\n", "1\n").is_some());
        assert!(wrong_record("1\n2\n1\n2\n", "1\n2\n").is_some());
        assert!(wrong_record("1\n3\n", "1\n3\n").is_some());
    }
}
