//! Hosts on one switch, and the scheduler's feed that configures them.

use crate::namespace::{Namespace, PORT};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;
use tepui_host_network::{HostNetwork, Options, Status};
use tepui_isolation::network::OwnChildren;
use tepui_network::{
    AppEntry, AppNames, Change, Endpoint, Feed, HostEntry, InstanceEntry, Segments, Settings,
    Subnet, Tunnel, Version, Zone,
};

pub const PLUGINS: &str = "/usr/lib/cni";

/// Whether this machine can run the tests. Reports a skip otherwise.
pub fn is_available() -> bool {
    let programs = [
        "/usr/lib/cni/ptp",
        "/usr/sbin/ip",
        "/usr/sbin/nft",
        "/usr/sbin/iptables",
        "/usr/sbin/conntrack",
        "/usr/bin/wg",
    ];
    if let Some(path) = programs.iter().find(|path| !Path::new(path).exists()) {
        tepui_needs::skip(format!("needs {path}"));
        return false;
    }
    if !rustix::process::geteuid().is_root() {
        tepui_needs::skip("needs root");
        return false;
    }
    true
}

pub struct Host {
    network: Option<HostNetwork>,
    pub namespace: Namespace,
    pub address: Ipv4Addr,
    pub subnet: Subnet,
    applied: Option<Version>,
    containers: BTreeMap<Ipv4Addr, Endpoint>,
    directory: TempDir,
}

impl Host {
    /// Starts the host's agent, or restarts it.
    pub fn start(&mut self) {
        self.stop();
        let options = Options {
            state_dir: self.directory.path().to_owned(),
            plugins_dirs: vec![PathBuf::from(PLUGINS)],
            containers: self.containers.clone(),
        };
        let start = || HostNetwork::start(options, Arc::new(OwnChildren)).unwrap();
        self.network = Some(self.namespace.enter(start));
    }

    pub fn stop(&mut self) {
        self.network = None;
        self.applied = None;
    }

    pub fn call<T: Send>(&self, work: impl FnOnce(&HostNetwork) -> T + Send) -> T {
        let network = self.network.as_ref().unwrap();
        self.namespace.enter(|| work(network))
    }

    pub fn status(&self) -> Status {
        self.call(HostNetwork::status)
    }

    pub fn entry(&self) -> Change {
        let entry = HostEntry {
            hostname: self.address.to_string(),
            address: self.address.to_string(),
            public_key: self.call(HostNetwork::public_key),
        };
        Change::Host(self.subnet, Some(entry))
    }

    /// Runs the CNI plugins of the host's configuration, and returns the container's address.
    fn attach(&self, container: &Namespace, host_port: Option<u16>) -> Ipv4Addr {
        let list = self.call(HostNetwork::cni_config).unwrap();
        let list: Value = serde_json::from_str(&list).unwrap();
        let mut result = Value::Null;
        for plugin in list["plugins"].as_array().unwrap() {
            if plugin["type"] == "portmap" && host_port.is_none() {
                // It would do nothing, and takes long to start under emulation.
                continue;
            }
            let mut config = plugin.clone();
            config["name"] = list["name"].clone();
            config["cniVersion"] = list["cniVersion"].clone();
            config["prevResult"] = result;
            if let Some(port) = host_port {
                let mappings = ["tcp", "udp"]
                    .map(|name| json!({"hostPort": port, "containerPort": PORT, "protocol": name}));
                config["runtimeConfig"] = json!({"portMappings": mappings});
            }
            let program = Path::new(PLUGINS).join(plugin["type"].as_str().unwrap());
            let mut command = Command::new(program);
            command
                .env("CNI_COMMAND", "ADD")
                .env("CNI_CONTAINERID", self.containers.len().to_string())
                .env("CNI_NETNS", container.path())
                .env("CNI_IFNAME", "eth0")
                .env("CNI_PATH", PLUGINS);
            let output = self.namespace.run(command, &config.to_string());
            result = serde_json::from_str(&output).unwrap();
        }
        let address = result["ips"][0]["address"].as_str().unwrap();
        address.split_once('/').unwrap().0.parse().unwrap()
    }
}

pub struct Container {
    pub namespace: Namespace,
    pub address: Ipv4Addr,
}

pub struct Bed {
    pub hosts: Vec<Host>,
    /// It has the address [`Bed::OUTSIDE`], and is the hosts' default gateway. The port to the
    /// first host is `port0`.
    pub switch: Namespace,
    pub feed: Feed,
}

impl Bed {
    pub const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 254);

    /// Hosts whose agents have not received the view yet.
    pub fn unconfigured(tunnel: Tunnel, count: u8) -> Bed {
        let settings = Settings::new(tunnel);
        let outside = Bed::OUTSIDE;
        let switch = Namespace::new();
        switch.shell(&format!(
            "ip link add switch up type bridge; ip address add {outside}/24 dev switch"
        ));
        let mut feed = Feed::new(1, 0);
        feed.publish(Change::Settings(Some(settings)));
        let mut hosts = Vec::new();
        for (index, subnet) in (0..count).zip(settings.host_subnets()) {
            let namespace = Namespace::new();
            let address = Ipv4Addr::new(192, 0, 2, index + 1);
            switch.shell(&format!(
                "ip link add port{index} up master switch type veth peer name eth0 netns {}",
                namespace.path().display()
            ));
            namespace.shell(&format!(
                "ip address add {address}/24 dev eth0; ip link set eth0 up
                 ip route add default via {outside}"
            ));
            let mut host = Host {
                network: None,
                namespace,
                address,
                subnet,
                applied: None,
                containers: BTreeMap::new(),
                directory: tempfile::tempdir().unwrap(),
            };
            host.start();
            feed.publish(host.entry());
            hosts.push(host);
        }
        Bed {
            hosts,
            switch,
            feed,
        }
    }

    pub fn new(tunnel: Tunnel, count: u8) -> Bed {
        let mut bed = Bed::unconfigured(tunnel, count);
        bed.deliver();
        bed.assert_no_problems();
        bed
    }

    #[track_caller]
    pub fn assert_no_problems(&self) {
        for host in &self.hosts {
            assert_eq!(host.status().problem, None);
        }
    }

    pub fn settings(&self) -> Settings {
        *self.feed.view().settings().unwrap()
    }

    /// Brings all running agents up to date.
    pub fn deliver(&mut self) {
        for host in self.hosts.iter_mut().filter(|host| host.network.is_some()) {
            let mut update = self.feed.since(host.applied);
            update.subnet = Some(host.subnet);
            host.call(|network| network.apply(&update));
            host.applied = Some(update.version);
        }
    }

    pub fn reconfigure(&mut self, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.settings();
        change(&mut settings);
        self.feed.publish(Change::Settings(Some(settings)));
        self.deliver();
    }

    /// Publishes an app that these groups may reach, and returns its virtual address.
    pub fn app(&mut self, id: &str, allowed: &[&str]) -> Ipv4Addr {
        let address = self.settings().app_addresses(id).next().unwrap();
        let groups = allowed.iter().copied().filter(|group| *group != "*");
        let app = AppEntry {
            address: address.to_bits(),
            allowed: groups.map(Zone::of_group).collect::<BTreeSet<_>>(),
            is_open: allowed.contains(&"*"),
            names: AppNames::default(),
        };
        self.feed.publish(Change::App(Arc::from(id), Some(app)));
        address
    }

    /// Starts a container that the view does not list, like that of a job.
    pub fn container(&mut self, host: usize, group: &str, host_port: Option<u16>) -> Container {
        let host = &mut self.hosts[host];
        let namespace = Namespace::new();
        let address = host.attach(&namespace, host_port);
        let endpoint = Endpoint::from(Zone::of_group(group));
        let added = host.call(|network| network.add_container(address, endpoint.clone()));
        added.unwrap();
        host.containers.insert(address, endpoint);
        Container { namespace, address }
    }

    /// Starts and publishes a ready instance, whose server calls itself `name`.
    pub fn instance(&mut self, host: usize, app: &str, name: &'static str) -> Container {
        let container = self.container(host, Zone::of_app(app).as_str(), None);
        container.namespace.serve(name, PORT);
        self.set_ready(container.address, app, true);
        container
    }

    pub fn set_ready(&mut self, address: Ipv4Addr, app: &str, is_ready: bool) {
        let app = Arc::from(app);
        let instance = Some(InstanceEntry {
            app,
            is_ready,
            number: None,
            segments: Segments::default(),
        });
        let change = Change::Instance(address.to_bits(), instance);
        self.feed.publish(change);
    }
}
