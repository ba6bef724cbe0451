//! Hosts that run the agent's machines from [`tepui_network::host`] on a simulated kernel.
//!
//! Only IO is simulated: the kernel, the connection to the scheduler, the masters' heartbeats and
//! the probes' packets. Hosts have no load balancer, and their clocks are exact.

mod agent;
mod comparison;
mod connection;
mod faults;
mod invariants;
mod kernel;

pub(crate) use connection::Snapshot;

use super::Fact;
use crate::site::Context;
use agent::{Agent, Assignment, ContainerId, Job};
use faults::Faults;
use invariants::Watch;
use kernel::Kernel;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use tepui_apps::Event;
use tepui_core::rng::Rng;
use tepui_network::host::{Size, TICK, Time};
use tepui_network::{Endpoint, Join, Segments, Subnet, View};
use tepui_sim::replicated::Process;
use tepui_sim_workloads::network::{Addresses, POLL_TOKEN, join_of};

/// How often faults are drawn, and deadlines are checked.
const AUDIT_INTERVAL: Duration = Duration::from_secs(1);

/// The hosts that respond through the tunnel, each with the largest packets that reach it.
type Responsive = BTreeMap<Subnet, Size>;

#[derive(Debug)]
struct Container {
    id: ContainerId,
    endpoint: Endpoint,
}

#[derive(Debug)]
pub(crate) struct Host {
    pub name: String,
    number: u64,
    has_certificate: bool,
    /// A restarted agent may have another address or key.
    address: Ipv4Addr,
    public_key: String,
    rng: Rng,
    /// It outlasts the agent's process, as do the containers.
    kernel: Kernel,
    containers: BTreeMap<Ipv4Addr, Container>,
    faults: Faults,
    agent: Agent,
    /// How many times the agent has started. `None` while it is down.
    starts: Option<u64>,
    is_connected: bool,
    watch: Watch,
    tick_at: Duration,
    audit_at: Duration,
}

fn time(cx: &Context<'_>) -> Time {
    Time::ZERO + cx.now()
}

/// All hosts, and the addresses of their containers.
#[derive(Debug)]
pub(crate) struct Machines {
    pub hosts: Vec<Host>,
    pub addresses: Addresses,
    have_certificates: bool,
    rng: Rng,
}

impl Machines {
    pub fn new(rng: &mut Rng) -> Machines {
        Machines {
            hosts: Vec::new(),
            have_certificates: rng.chance(1, 2),
            addresses: Addresses::new(rng.chance(1, 3)),
            rng: rng.clone(),
        }
    }

    /// Adds the scenario's hosts.
    pub fn begin(&mut self, cx: &mut Context<'_>, facts: &mut Vec<Fact>) {
        for number in 1..=cx.agents().count() as u64 {
            let host = Host::new(number, self.have_certificates, &self.rng);
            self.hosts.push(host);
        }
        self.wake(cx, facts);
    }

    /// Does all work that is due, and plans the next wake-up, which has the [`POLL_TOKEN`].
    pub fn wake(&mut self, cx: &mut Context<'_>, facts: &mut Vec<Fact>) {
        let now = cx.now();
        let hosts = &mut self.hosts;
        for index in 0..hosts.len() {
            hosts[index].follow_restarts(cx);
            if now >= hosts[index].tick_at {
                let peers = hosts.iter().filter(|peer| hosts[index].reaches(cx, peer));
                let mut responsive = Responsive::new();
                for peer in peers {
                    let ends = [&hosts[index], peer];
                    let drops_large = ends.iter().any(|one| now < one.faults.drops_large_until);
                    let largest = if drops_large { Size::Small } else { Size::Full };
                    responsive.extend(peer.subnet().map(|subnet| (subnet, largest)));
                }
                hosts[index].tick(cx, &responsive);
            }
            hosts[index].work(cx, facts);
        }
        let next = hosts.iter().map(Host::next_wake).min();
        cx.wake_after(next.expect("there are hosts") - now, POLL_TOKEN);
    }

    pub fn release_polls(&mut self, cx: &mut Context<'_>) {
        for host in &mut self.hosts {
            host.release(cx);
        }
    }

    pub fn on_event(&mut self, cx: &mut Context<'_>, event: &Event) {
        match event {
            Event::NetworkChanged => self.release_polls(cx),
            _ => self.addresses.on_event(event),
        }
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, is_accepted: bool) {
        for host in &mut self.hosts {
            host.on_answer(cx, id, is_accepted);
        }
    }

    /// Returns whether the process can run: it has an address, or needs none.
    pub fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) -> bool {
        if !self.addresses.is_on_network(process) {
            return true;
        }
        let mut hosts = self.hosts.iter_mut();
        let host = hosts.find(|one| one.name == process.hostname);
        let host = host.expect("each agent has a host");
        let Some(address) = self.addresses.assign(cx, process, host.subnet()) else {
            return false;
        };
        host.on_process_start(cx, process, address);
        true
    }

    pub fn on_process_end(&mut self, cx: &Context<'_>, process: &Process) {
        self.addresses.on_process_end(cx, process);
        for host in &mut self.hosts {
            host.on_process_end(process);
        }
    }
}

impl Host {
    fn new(number: u64, has_certificate: bool, rng: &Rng) -> Host {
        let name = format!("agent-{number}");
        let mut rng = rng.fork(&name);
        Host {
            name,
            number,
            has_certificate,
            address: Ipv4Addr::new(192, 0, 2, number as u8),
            public_key: format!("{number:042}A="),
            kernel: Kernel::default(),
            containers: BTreeMap::new(),
            faults: Faults::draw(&mut rng),
            agent: Agent::default(),
            starts: None,
            is_connected: false,
            watch: Watch::default(),
            tick_at: Duration::ZERO,
            audit_at: Duration::ZERO,
            rng,
        }
    }

    /// The subnet from which new containers get their addresses.
    fn subnet(&self) -> Option<Subnet> {
        self.kernel.subnet
    }

    /// Whether the host has confirmed this view, and reports no problem.
    pub fn has_view(&self, view: &View) -> bool {
        self.agent.names == *view && self.watch.is_confirmed(&self.agent)
    }

    /// Lets a process join the network. Its address is already reported, but the process is stopped
    /// if the agent does not admit it.
    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process, address: Ipv4Addr) {
        self.follow_restarts(cx);
        let join = join_of(process).expect("the launch names the network");
        let id = ContainerId::Task(process.task.task_id.clone());
        self.launch(cx, id, address, join);
    }

    fn on_process_end(&mut self, process: &Process) {
        if process.hostname == self.name {
            self.end_container(&ContainerId::Task(process.task.task_id.clone()));
        }
    }

    fn stop_container(&mut self, cx: &mut Context<'_>, id: &ContainerId) {
        match id {
            ContainerId::Task(task_id) => cx.end_process(task_id, 1),
            ContainerId::Job => self.end_container(id),
        }
    }

    fn follow_restarts(&mut self, cx: &mut Context<'_>) {
        let node = cx.node(&self.name);
        let running = node.filter(|_| cx.reserved_on(&self.name).is_some());
        let starts = running.map(|node| cx.starts_of(node));
        if starts == self.starts {
            return;
        }
        self.starts = starts;
        let previous = std::mem::take(&mut self.agent);
        if previous.received.is_some() {
            cx.probe("network.agent-restarted");
        }
        for job in &previous.jobs {
            if let Job::Leave(id) = job {
                self.containers.retain(|_, container| container.id != *id);
            }
        }
        for id in previous.launches.keys() {
            self.stop_container(cx, id);
        }
        if self.containers.is_empty() && self.rng.chance(1, 2) {
            self.kernel.reboot();
        }
        let variant = self.number + 10 * self.rng.below(4);
        match self.rng.below(6) {
            0 => self.address = Ipv4Addr::new(192, 0, 2, variant as u8),
            1 => self.public_key = format!("{variant:042}A="),
            _ => {}
        }
        self.watch.on_restart(cx.now());
    }

    /// Whether packets pass through the tunnel to another host, and back.
    fn reaches(&self, cx: &Context<'_>, peer: &Host) -> bool {
        let is_cut = self.faults.is_cut() || peer.faults.is_cut();
        let are_routed = self.kernel.routes(&peer.kernel) && peer.kernel.routes(&self.kernel);
        let nodes = cx.node(&self.name).zip(cx.node(&peer.name));
        are_routed && !is_cut && nodes.is_some_and(|(one, other)| cx.are_linked(one, other))
    }

    fn tick(&mut self, cx: &mut Context<'_>, responsive: &Responsive) {
        let now = cx.now();
        self.tick_at = now + TICK;
        self.is_connected = cx.connected_agents().contains(&self.name.as_str());
        for (host, size) in self.agent.schedule.due(time(cx)) {
            let is_answered = responsive.get(&host) >= Some(&size);
            if is_answered {
                self.agent.schedule.on_reply(host, size);
            }
            self.watch.on_probe(now, host, size, is_answered);
        }
        self.observe(cx, responsive);
        let is_idle = self.agent.jobs.is_empty() && self.agent.running.is_none();
        if now >= self.audit_at && is_idle {
            self.audit_at = now + AUDIT_INTERVAL;
            self.audit(cx);
            self.inject_faults(cx);
            if self.rng.chance(1, 8) {
                self.toggle_job(cx);
            }
        }
        // A launch can reach the host just before the news that the network is disabled.
        let has_network = |assignment: Option<Assignment>| assignment.map(|one| one.has_network);
        if has_network(self.agent.assignment) == Some(true)
            && has_network(Assignment::current(cx)) == Some(false)
            && !self.has_job()
        {
            self.toggle_job(cx);
        }
        if !self
            .agent
            .jobs
            .iter()
            .any(|job| matches!(job, Job::Maintain))
        {
            self.agent.jobs.push_back(Job::Maintain);
        }
        // Containers cannot outlive their host's subnet, which another host may get after an
        // operator has forgotten this one.
        let mut containers = self.containers.iter();
        if let Some(subnet) = self.subnet()
            && let Some((_, foreign)) = containers.find(|(address, _)| !subnet.contains(**address))
        {
            let id = foreign.id.clone();
            self.stop_container(cx, &id);
        }
    }

    fn has_job(&self) -> bool {
        self.agent.launches.contains_key(&ContainerId::Job)
            || (self.containers.values()).any(|one| one.id == ContainerId::Job)
    }

    /// Starts or stops a container that the view does not list, as that of a job.
    fn toggle_job(&mut self, cx: &mut Context<'_>) {
        if self.has_job() {
            self.end_container(&ContainerId::Job);
        } else if let Some(subnet) = self.subnet() {
            let join = Join {
                group: "/shop".into(),
                segments: Segments::default(),
                version: None,
            };
            // No instance gets this address.
            self.launch(cx, ContainerId::Job, subnet.address(255), join);
        }
    }

    /// Everything else that is due waits for the next tick.
    fn next_wake(&self) -> Duration {
        let operation = self.agent.running.as_ref().map(|(_, ends)| *ends);
        operation.map_or(self.tick_at, |ends| ends.min(self.tick_at))
    }
}
