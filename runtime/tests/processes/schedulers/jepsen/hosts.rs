//! The five hosts of the test: three with a master, two with an agent, and `tepui cron` on each.

use crate::schedulers::api::Api;
use crate::support::{Folder, Running, free_ports, tepui, until};
use nix::sys::signal::Signal;
use std::path::Path;
use tepui_testkit::network::Network;

pub const HOSTS: usize = 5;
pub const MASTERS: usize = 3;

/// A process of a host.
#[derive(Clone, Copy, Debug)]
pub enum Program {
    /// The master or the agent.
    Node,
    Cron,
}

pub struct Hosts {
    /// The address of each program of each host.
    addresses: Vec<[String; 2]>,
    running: Vec<[Option<Running>; 2]>,
    network: Option<Network>,
    /// Dropped last: it ends the tasks, too.
    folder: Folder,
}

impl Hosts {
    /// With a network, each host has a namespace, and the caller must be in the network's hub.
    pub fn start(mut network: Option<Network>) -> Hosts {
        let addresses = free_ports(2 * HOSTS);
        let addresses = addresses.chunks(2).map(|ports| {
            let own = network.as_mut().map(|network| network.add().unwrap());
            let ip = own.as_deref().unwrap_or("127.0.0.1");
            [format!("{ip}:{}", ports[0]), format!("{ip}:{}", ports[1])]
        });
        let mut hosts = Hosts {
            addresses: addresses.collect(),
            running: (0..HOSTS).map(|_| [None, None]).collect(),
            network,
            folder: Folder::new(),
        };
        for host in 0..HOSTS {
            hosts.restart(host, Program::Node);
            hosts.restart(host, Program::Cron);
        }
        for host in MASTERS..HOSTS {
            let agent = hosts.api(host, Program::Node);
            agent.until("/metrics/snapshot", "the agent is registered", |metrics| {
                metrics["slave/registered"] == 1.0
            });
        }
        hosts
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// The name under which the host's agent is offered.
    pub fn hostname(&self, host: usize) -> &str {
        self.addresses[host][0].split(':').next().unwrap()
    }

    pub fn api(&self, host: usize, program: Program) -> Api {
        Api(self.addresses[host][program as usize].clone())
    }

    /// Starts a process. One that still runs is killed with SIGKILL first.
    pub fn restart(&mut self, host: usize, program: Program) {
        self.kill(host, program);
        let own = self.path().join(format!("{program:?}-{host}"));
        let mut command = tepui();
        command.args(self.arguments(host, program, &own));
        let mut start = || Ok(Running::start(&mut command, &own.with_extension("log")));
        let running = match &self.network {
            Some(network) => network.node(host).enter(start),
            None => start(),
        };
        self.running[host][program as usize] = Some(running.unwrap());
    }

    fn arguments(&self, host: usize, program: Program, work_dir: &Path) -> Vec<String> {
        let masters = self.addresses[..MASTERS]
            .iter()
            .map(|host| host[0].as_str());
        let members = (1..).zip(masters.clone());
        let members: Vec<_> = members.map(|(id, at)| format!("{id}={at}")).collect();
        let master = format!("--master={}", masters.collect::<Vec<_>>().join(","));
        let address = &self.addresses[host][program as usize];
        let (ip, port) = address.split_once(':').unwrap();
        let node = format!("--ip={ip} --port={port}");
        let line = match program {
            Program::Cron => format!("cron {master} --http_address={ip} --http_port={port}"),
            Program::Node if host < MASTERS => {
                let (id, members) = (host + 1, members.join(","));
                format!("master --id={id} --masters={members} {node}")
            }
            Program::Node => {
                let resources = "--resources=cpus:8;mem:8192;disk:8192";
                format!("agent {master} {resources} --hostname={ip} {node}")
            }
        };
        let mut arguments: Vec<String> = line.split(' ').map(String::from).collect();
        if matches!(program, Program::Node) {
            arguments.push(format!("--work_dir={}", work_dir.display()));
        }
        arguments
    }

    pub fn kill(&mut self, host: usize, program: Program) {
        self.running[host][program as usize] = None;
    }

    pub fn signal(&self, host: usize, program: Program, signal: Signal) {
        let running = self.running[host][program as usize].as_ref();
        running.unwrap().signal(signal);
    }

    /// Waits until this program leads on a host other than `but`, and returns that host.
    pub fn leader(&self, program: Program, but: Option<usize>) -> usize {
        let leads = |host: &usize| {
            let api = self.api(*host, program);
            match program {
                Program::Node => api.get("/metrics/snapshot").json()["master/elected"] == 1.0,
                Program::Cron => api.get("/leader").json()["leader"] == api.0,
            }
        };
        let others = (0..HOSTS).filter(|host| Some(*host) != but);
        until("a leader is elected", || others.clone().find(leads))
    }

    /// Drops all packets between the hosts of `side` and the others, or lets them pass again.
    pub fn set_partition(&mut self, side: &[usize], is_cut: bool) {
        let others = (0..HOSTS).filter(|host| !side.contains(host));
        let pairs = others.flat_map(|a| side.iter().flat_map(move |b| [(a, *b), (*b, a)]));
        let (pairs, network) = (pairs.collect::<Vec<_>>(), self.network.as_mut().unwrap());
        match is_cut {
            true => network.cut(&pairs).unwrap(),
            false => network.heal(&pairs).unwrap(),
        }
    }
}
