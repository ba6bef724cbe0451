//! The agent's process, which passes inputs and outputs between the machines and the simulated IO.

use super::connection::Connection;
use super::faults::Fault;
use super::invariants::launch_timeout;
use super::{Container, Host, Snapshot, time};
use crate::site::hosts::Fact;
use crate::site::{Context, services};
use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_network::host::{
    Admission, Follower, Identity, Layout, Maintenance, Observation, Operation, Poller,
    PollerInput, PollerOutput, Readiness, Schedule, Setup, Time,
};
use tepui_network::{Join, Poll, Update, Version, View};

const OPERATION_TAKES_MAX: Duration = Duration::from_millis(30);
const SLOW_OPERATION_TAKES_MAX: Duration = Duration::from_millis(300);
const PLUGINS_TAKE_MAX: Duration = Duration::from_millis(600);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ContainerId {
    Task(TaskId),
    Job,
}

/// What the masters' heartbeats tell a host. The term stands for the scheduler's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    pub term: u64,
    pub has_network: bool,
}

impl Assignment {
    pub fn current(cx: &Context<'_>) -> Option<Assignment> {
        Some(Assignment {
            term: cx.term()?,
            has_network: services(cx)?.host_services().has_network,
        })
    }
}

/// What one of the agent's threads does while it holds the lock of the kernel.
#[derive(Debug)]
pub(super) enum Job {
    Check,
    Apply(Update),
    Maintain,
    Attach(ContainerId),
    Leave(ContainerId),
    // The second halves, which wait for the operations of the first.
    Report,
    DropSetup,
    Applied,
    ReleaseFlows,
    Confirm(Ipv4Addr),
}

#[derive(Debug)]
pub(super) struct Launch {
    address: Ipv4Addr,
    pub join: Join,
    pub began: Duration,
    /// How long the manual lets it wait.
    pub launch_timeout: Duration,
    deadline: Time,
    /// When the CNI plugins end. `None` until the launch is admitted.
    attached_at: Option<Duration>,
    is_cancelled: bool,
}

#[derive(Debug, Default)]
pub(super) struct Agent {
    poller: Poller,
    follower: Follower,
    setup: Option<Setup>,
    pub schedule: Schedule,
    pub is_probing: bool,
    pub assignment: Option<Assignment>,
    pub connection: Option<Connection>,
    /// The leader's state at the latest response.
    pub received: Option<Arc<Snapshot>>,
    /// What the name server has received, and its version.
    pub names: View,
    pub version: Option<Version>,
    pub launches: BTreeMap<ContainerId, Launch>,
    /// When a launch was refused, if none was admitted since.
    refused_at: Option<Duration>,
    /// The layout that has last passed [`Operation::Check`].
    pub checked: Option<Layout>,
    pub jobs: VecDeque<Job>,
    /// The kernel's current operation, and when it ends.
    pub running: Option<(Operation, Duration)>,
}

impl Host {
    pub(super) fn work(&mut self, cx: &mut Context<'_>, facts: &mut Vec<Fact>) {
        if self.starts.is_none() {
            return self.agent.jobs.clear();
        }
        let now = cx.now();
        if let Some((operation, _)) = self.agent.running.take_if(|(_, ends)| *ends <= now) {
            let outcome = self.execute(cx, operation);
            let setup = self.agent.setup.as_mut();
            setup.expect("it has sent the operation").complete(outcome);
        }
        loop {
            if let Some(input) = self.poller_input(cx) {
                self.tell_poller(cx, input);
            }
            if self.agent.running.is_some() {
                return;
            }
            let setup = self.agent.setup.as_mut();
            if let Some(operation) = setup.and_then(|setup| setup.next_operation(time(cx))) {
                let longest = match self.rng.chance(1, 30) {
                    true => SLOW_OPERATION_TAKES_MAX,
                    false => OPERATION_TAKES_MAX,
                };
                let takes = self.rng.between(Duration::from_millis(1), longest);
                self.agent.running = Some((operation, now + takes));
                return;
            }
            let Some(job) = self.agent.jobs.pop_front() else {
                return self.continue_launches(cx);
            };
            self.start(cx, job, facts);
        }
    }

    fn poller_input(&mut self, cx: &mut Context<'_>) -> Option<PollerInput> {
        let deadline = self.agent.poller.deadline();
        if self.agent.assignment.is_some() && deadline.is_none() {
            return None;
        }
        if let Some(assignment) = Assignment::current(cx)
            && self.agent.assignment != Some(assignment)
            && self.is_connected
            // Heartbeats take a while.
            && self.rng.chance(1, 4)
        {
            self.agent.assignment = Some(assignment);
            self.agent.connection = None;
            self.watch.on_assignment();
            return Some(PollerInput::Assigned);
        }
        let response = self.take_response(cx);
        response.or((deadline? <= time(cx)).then_some(PollerInput::Due))
    }

    fn tell_poller(&mut self, cx: &mut Context<'_>, input: PollerInput) {
        match self.agent.poller.handle(time(cx), input) {
            Some(PollerOutput::Check) => self.agent.jobs.push_back(Job::Check),
            Some(PollerOutput::Apply(update)) => self.agent.jobs.push_back(Job::Apply(update)),
            Some(PollerOutput::Send(poll)) => {
                self.check_poll(cx, &poll);
                self.send(cx, *poll);
            }
            Some(PollerOutput::Abandon) => {
                cx.probe("network.poll-abandoned");
                self.agent.connection = None;
            }
            None => {}
        }
    }

    fn start(&mut self, cx: &mut Context<'_>, job: Job, facts: &mut Vec<Fact>) {
        let agent = &mut self.agent;
        match job {
            Job::Check => self.maintain(cx),
            Job::DropSetup => {
                agent.setup = None;
                agent.names = View::default();
                agent.version = None;
                agent.received = None;
                self.kernel.is_marked = false;
            }
            Job::Report => {
                let poll = self.poll(cx).map(Box::new);
                self.tell_poller(cx, PollerInput::Checked(poll));
            }
            Job::Apply(update) => {
                agent.jobs.push_front(Job::Applied);
                if agent.follower.on_update(&update).is_some() {
                    agent.setup.as_mut().expect("it was started").apply(&update);
                    update.apply_to(&mut agent.names);
                    agent.version = Some(update.version);
                    let expected = agent.received.as_ref().expect("it came with the update");
                    facts.push(Fact::Updated {
                        host: self.name.clone(),
                        view: Box::new(agent.names.clone()),
                        sent: Arc::clone(expected),
                    });
                    self.watch.on_view(&agent.names);
                }
            }
            Job::Applied => self.tell_poller(cx, PollerInput::Applied),
            Job::Maintain => {
                if let Some(setup) = &mut agent.setup {
                    setup.avoid(agent.schedule.avoided());
                    if time(cx) >= setup.deadline() {
                        setup.tick(time(cx));
                    }
                    agent.jobs.push_front(Job::ReleaseFlows);
                }
            }
            Job::ReleaseFlows => {
                while let Some(retired) = self.agent.setup.as_mut().and_then(Setup::next_retired) {
                    self.check_release(cx, retired);
                    self.kernel.flows.remove(&retired);
                    self.kernel.retired.remove(&retired);
                }
            }
            Job::Attach(id) => self.attach(id),
            Job::Confirm(address) => {
                let setup = agent.setup.as_mut().expect("it has added the container");
                if setup.confirm_container(address).is_ok() {
                    self.check_attached(cx, address);
                } else if let Some(container) = self.containers.remove(&address) {
                    cx.probe("network.container-rejected");
                    self.stop_container(cx, &container.id);
                }
            }
            Job::Leave(id) => {
                let mut containers = self.containers.iter();
                if let Some((&address, _)) = containers.find(|(_, one)| one.id == id) {
                    self.containers.remove(&address);
                    if let Some(setup) = &mut agent.setup {
                        setup.remove_container(address);
                    }
                }
            }
        }
    }

    fn maintain(&mut self, cx: &Context<'_>) {
        let agent = &mut self.agent;
        let is_enabled = agent.assignment.is_some_and(|one| one.has_network);
        let has_containers = !self.containers.is_empty();
        let new_setup = || {
            let containers = self.containers.iter();
            let endpoints = containers.map(|(address, one)| (*address, one.endpoint.clone()));
            Setup::new(time(cx), endpoints.collect())
        };
        agent.jobs.push_front(Job::Report);
        match (agent.follower).maintain(is_enabled, has_containers, self.kernel.is_marked) {
            Some(Maintenance::Start) if self.faults.has(Fault::Start) => {
                agent.follower.on_start(Err("the disk is full".into()));
            }
            Some(Maintenance::Start) => {
                self.kernel.is_marked = true;
                agent.setup.get_or_insert_with(new_setup);
                agent.follower.on_start(Ok(()));
            }
            Some(Maintenance::Remove) => {
                agent.setup.get_or_insert_with(new_setup).tear_down();
                agent.jobs.push_front(Job::DropSetup);
            }
            None => {}
        }
    }

    fn name_server_problem(&self) -> Option<String> {
        let has_failed = self.faults.has(Fault::NameServer);
        has_failed.then(|| "the name server's port is in use".into())
    }

    fn poll(&mut self, cx: &Context<'_>) -> Option<Poll> {
        let name_server_problem = self.name_server_problem();
        let agent = &mut self.agent;
        let observed = agent.setup.as_ref().map(|setup| {
            let mut status = setup.status();
            status.unresponsive = agent.schedule.unresponsive();
            status.drop_large_packets = agent.schedule.drop_large_packets();
            Observation {
                public_key: self.public_key.clone(),
                status,
                name_server_problem,
                leases: 0,
            }
        });
        agent.follower.report(observed).into_poll(Identity {
            agent_id: cx.agent_id(cx.node(&self.name)?)?.clone(),
            hostname: self.name.clone(),
            address: self.address.into(),
            has_balancer: false,
            balancer_problem: None,
        })
    }

    pub(super) fn launch(
        &mut self,
        cx: &mut Context<'_>,
        id: ContainerId,
        address: Ipv4Addr,
        join: Join,
    ) {
        if self.starts.is_none() {
            return self.stop_container(cx, &id);
        }
        let launch = Launch {
            address,
            join,
            began: cx.now(),
            launch_timeout: launch_timeout(self.agent.refused_at, cx.now()),
            deadline: self.agent.follower.launch_deadline(time(cx)),
            attached_at: None,
            is_cancelled: false,
        };
        self.agent.launches.insert(id, launch);
    }

    pub(super) fn end_container(&mut self, id: &ContainerId) {
        if let Some(launch) = self.agent.launches.get_mut(id) {
            launch.is_cancelled = true;
        } else if self.starts.is_some() {
            self.agent.jobs.push_back(Job::Leave(id.clone()));
        } else {
            self.containers.retain(|_, container| container.id != *id);
        }
    }

    fn continue_launches(&mut self, cx: &mut Context<'_>) {
        for (id, mut launch) in std::mem::take(&mut self.agent.launches) {
            match launch.attached_at {
                Some(at) if at <= cx.now() => self.agent.jobs.push_back(Job::Attach(id.clone())),
                Some(_) => {}
                None if launch.is_cancelled => continue,
                None => {
                    let setup = self.agent.setup.as_ref();
                    let host = Readiness {
                        setup_problem: setup.and_then(|setup| setup.usable_layout().err()),
                        has_name_server: !self.faults.has(Fault::NameServer),
                        name_server_problem: self.name_server_problem(),
                        ..Readiness::default()
                    };
                    let follower = &mut self.agent.follower;
                    let admission = follower.admit(time(cx), launch.deadline, &launch.join, host);
                    self.check_admission(cx, &launch, &admission);
                    match admission {
                        Admission::Granted(_) => {
                            self.agent.refused_at = None;
                            let takes = self.rng.between(Duration::ZERO, PLUGINS_TAKE_MAX);
                            launch.attached_at = Some(cx.now() + takes);
                        }
                        Admission::Delayed(_) => {}
                        Admission::Refused(_) => {
                            self.agent.refused_at = Some(cx.now());
                            self.stop_container(cx, &id);
                            continue;
                        }
                    }
                }
            }
            self.agent.launches.insert(id, launch);
        }
    }

    fn attach(&mut self, id: ContainerId) {
        let agent = &mut self.agent;
        let launch = agent.launches.remove(&id).expect("it is being attached");
        agent.follower.end_attaching();
        let setup = agent.setup.as_mut();
        let setup = setup.expect("the network stays while a container is being attached");
        if launch.is_cancelled {
            return;
        }
        let endpoint = launch.join.endpoint();
        setup.add_container(launch.address, endpoint.clone());
        self.containers
            .insert(launch.address, Container { id, endpoint });
        agent.jobs.push_front(Job::Confirm(launch.address));
    }
}
