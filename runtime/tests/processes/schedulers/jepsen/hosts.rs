//! The five hosts of the test: three with a master, two with an agent, and `tepui cron` on each.

use crate::support::cluster::Cluster;
use crate::support::{free_ports, until};
use std::path::Path;
use tepui_testkit::client::Api;
use tepui_testkit::network::Network;
use tepui_testkit::node::Node;

pub const HOSTS: usize = 5;
pub const MASTERS: usize = 3;

/// One of the programs that run on each host of the test.
#[derive(Clone, Copy, Debug)]
pub enum Program {
    /// The master or the agent.
    Node,
    Cron,
}

pub struct Hosts {
    crons: Vec<Node>,
    cluster: Cluster,
}

impl Hosts {
    /// Starts all hosts. If `network` is given, each host gets its own namespace, and the caller
    /// must be in the network's hub namespace.
    pub fn start(network: Option<Network>) -> Hosts {
        let mut cluster = Cluster::new(MASTERS, network);
        cluster.start_masters(&[]);
        for host in MASTERS..HOSTS {
            cluster.add_agent(&[&format!("--hostname={}", hostname(host))]);
        }
        let cron = |node: &Node| {
            let (ip, _) = node.api.0.split_once(':').unwrap();
            let address = format!("{ip}:{}", free_ports(1)[0]);
            cluster.instance("cron", &address, node.namespace.clone(), &[])
        };
        let crons = cluster
            .masters
            .iter()
            .chain(&cluster.agents)
            .map(cron)
            .collect();
        Hosts { crons, cluster }
    }

    pub fn path(&self) -> &Path {
        self.cluster.directory()
    }

    pub fn api(&self, host: usize, program: Program) -> Api {
        let mut nodes = self.cluster.masters.iter().chain(&self.cluster.agents);
        match program {
            Program::Node => nodes.nth(host).unwrap().api.clone(),
            Program::Cron => self.crons[host].api.clone(),
        }
    }

    /// Returns the process that runs `program` on this host: either a master or `tepui cron`.
    pub fn node(&mut self, host: usize, program: Program) -> &mut Node {
        match program {
            Program::Node => &mut self.cluster.masters[host],
            Program::Cron => &mut self.crons[host],
        }
    }

    /// Waits until this program leads on a host other than `but`, and returns that host.
    pub fn leader(&self, program: Program, but: Option<usize>) -> usize {
        let is_leader = |host: &usize| {
            let api = self.api(*host, program);
            match program {
                Program::Node => api.get("/metrics/snapshot").json()["master/elected"] == 1.0,
                Program::Cron => api.get("/leader").json()["leader"] == api.0,
            }
        };
        let others = (0..HOSTS).filter(|host| Some(*host) != but);
        until("a leader is elected", || others.clone().find(is_leader))
    }

    /// Drops all packets between the hosts of `side` and the others, or lets them pass again.
    pub fn set_partition(&mut self, side: &[usize], is_cut: bool) {
        let others = (0..HOSTS).filter(|host| !side.contains(host));
        let pairs = others
            .flat_map(|a| side.iter().flat_map(move |b| [(a, *b), (*b, a)]))
            .collect::<Vec<_>>();
        let network = self.cluster.builder.network.as_mut().unwrap();
        match is_cut {
            true => network.cut(&pairs).unwrap(),
            false => network.heal(&pairs).unwrap(),
        }
    }
}

/// The name under which a host's agent is offered.
pub fn hostname(host: usize) -> String {
    format!("host-{host}")
}
