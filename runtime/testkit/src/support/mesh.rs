//! A secure cluster whose hosts have their own network namespaces, with the cluster network over
//! VXLAN between them. It needs root.

use super::needs::available;
use super::secure::SecureCluster;
use super::until;
use crate::http::Response;
use crate::network::{Namespace, Network};
use serde_json::{Value, json};
use std::fs;
use std::io::{self, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

/// The subnet of the cluster network.
pub const SUBNET: &str = "10.80.0.0/14";

/// The virtual address of the name server in [`SUBNET`].
pub const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(10, 83, 0, 1);

/// The time limit for exchanges that are expected to succeed.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Whether the programs that the cluster network needs are installed.
#[must_use]
pub fn is_supported() -> bool {
    available(&["ip", "nft", "conntrack", "iptables", "/usr/lib/cni/ptp"])
}

/// The cluster. Host `n` has the address `10.77.0.<n + 1>`, which is also its host name. Host 0
/// runs the only master and the schedulers.
#[derive(Debug)]
pub struct Mesh {
    /// The hosts, their namespaces and the operator's credentials.
    pub cluster: SecureCluster,
}

/// A running instance of an app or a pod.
#[derive(Clone, Debug)]
pub struct Instance {
    /// The index of its host.
    pub host: usize,
    /// Its own address on the cluster network.
    pub address: Ipv4Addr,
    /// Its network namespace, in which a test can open sockets as its program would.
    pub namespace: Namespace,
}

impl Mesh {
    /// Starts this many hosts, enables the network, and calls `test` once all hosts are on it.
    /// `test` runs in the namespace that connects the hosts, as do the threads that it starts.
    pub fn run<T>(hosts: usize, test: impl FnOnce(&mut Mesh) -> T) -> T {
        let network = Network::new().expect("network namespaces need root, and ip of iproute2");
        let hub = network.hub().clone();
        let result = hub.enter(|| {
            let mut cluster = SecureCluster::new(Some(network));
            cluster.init(&["--network=none"]);
            for _ in 1..hosts {
                cluster.join("agent", &[]);
            }
            let mut mesh = Mesh { cluster };
            mesh.enable();
            Ok(test(&mut mesh))
        });
        result.unwrap()
    }

    /// Enables the network, and waits until all hosts have a subnet.
    pub fn enable(&self) {
        let settings = json!({ "tunnel": "vxlan", "subnet": SUBNET });
        self.call("PUT", "/v2/network", &settings);
        until("all hosts are on the network", || {
            let network = self.get("/v2/network");
            (network["hosts"].as_array()?.len() == self.cluster.hosts.len()).then_some(())
        });
    }

    /// Reads from the app scheduler as the operator.
    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        let operator = self.cluster.operator();
        let response = operator.get(self.cluster.service(), path);
        response.expect(200).json()
    }

    /// Sends a change to the app scheduler as the operator. It must succeed.
    #[track_caller]
    pub fn call(&self, method: &str, path: &str, body: &Value) {
        let operator = self.cluster.operator();
        let response = operator.call(self.cluster.service(), method, path, body);
        assert!((200..300).contains(&response.status), "{}", response.text());
    }

    /// Creates or updates apps, and waits until they are deployed.
    #[track_caller]
    pub fn deploy(&self, apps: &[Value]) {
        self.call("PUT", "/v2/apps", &json!(apps));
        self.until_deployed();
    }

    /// Waits until no deployment is in progress.
    pub fn until_deployed(&self) {
        until("the deployments have finished", || {
            (self.get("/v2/deployments") == json!([])).then_some(())
        });
    }

    /// A small app on the cluster network, with one instance on the host with this index.
    #[must_use]
    pub fn app(&self, id: &str, host: usize, command: &str) -> Value {
        json!({
            "id": id, "cmd": command, "cpus": 0.05, "mem": 32,
            "networks": [{ "mode": "container" }],
            "constraints": [["hostname", "IS", self.cluster.hosts[host].ip]],
        })
    }

    /// The running instances of the app with this id.
    #[must_use]
    pub fn instances(&self, id: &str) -> Vec<Instance> {
        let tasks = self.get(&format!("/v2/apps{id}/tasks"));
        let tasks = tasks["tasks"].as_array().unwrap().iter();
        let addresses = tasks.filter_map(|task| task["ipAddresses"][0]["ipAddress"].as_str());
        let instances = addresses.filter_map(|text| self.instance_at(text.parse().unwrap()));
        instances.collect()
    }

    fn instance_at(&self, address: Ipv4Addr) -> Option<Instance> {
        let in_record = format!("\"{address}/");
        for (host, files) in self.cluster.hosts.iter().enumerate() {
            let entries = fs::read_dir(files.path("agent/meta/networks"));
            for entry in entries.into_iter().flatten().flatten() {
                let record = fs::read_to_string(entry.path().join("record.json"));
                if record.is_ok_and(|text| text.contains(&in_record)) {
                    return Some(Instance {
                        host,
                        address,
                        namespace: Namespace::open(&entry.path().join("ns")).ok()?,
                    });
                }
            }
        }
        None
    }

    /// Drops all packets between a host and the other hosts, as if it had lost power.
    pub fn cut_off(&mut self, host: usize) {
        let others = (0..self.cluster.hosts.len()).filter(|other| *other != host);
        let pairs = others.flat_map(|other| [(host, other), (other, host)]);
        let pairs: Vec<_> = pairs.collect();
        self.cluster
            .builder
            .network
            .as_mut()
            .unwrap()
            .cut(&pairs)
            .unwrap();
    }
}

impl Instance {
    /// Opens a TCP connection from this instance.
    pub fn connect(&self, to: (Ipv4Addr, u16), timeout: Duration) -> io::Result<TcpStream> {
        let to = SocketAddr::from(to);
        let connect = || TcpStream::connect_timeout(&to, timeout);
        self.namespace.enter(connect)
    }

    /// Opens a UDP socket in this instance. The port 0 selects a free one.
    #[must_use]
    pub fn udp(&self, port: u16) -> UdpSocket {
        let bind = || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port));
        let socket = self.namespace.enter(bind).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket
    }

    /// Sends one query for the address of an app to [`NAME_SERVER`]. `Ok(None)` if the answer has
    /// no record.
    pub fn resolve(&self, name: &str, timeout: Duration) -> io::Result<Option<Ipv4Addr>> {
        // The header: an id, "recursion desired", and one question.
        let mut query = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            query.push(label.len() as u8);
            query.extend(label.bytes());
        }
        // The end of the name, the type A, and the class IN.
        query.extend([0, 0, 1, 0, 1]);
        let socket = self.udp(0);
        socket.set_read_timeout(Some(timeout))?;
        socket.connect((NAME_SERVER, 53))?;
        socket.send(&query)?;
        let mut buffer = [0; 512];
        let length = socket.recv(&mut buffer)?;
        let has_answer = buffer[6..8] != [0, 0];
        match buffer[..length].last_chunk::<4>() {
            Some(address) if has_answer => Ok(Some(Ipv4Addr::from(*address))),
            _ => Ok(None),
        }
    }
}

/// Sends a GET for `/` on an open connection, and returns the body without its final line break.
/// Fails unless the status is 200.
pub fn fetch(mut stream: TcpStream, host: &str) -> io::Result<String> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let response = Response::read(&mut BufReader::new(stream))?;
    if response.status != 200 {
        return Err(io::Error::other(response.head));
    }
    Ok(response.text().trim_end().to_owned())
}
