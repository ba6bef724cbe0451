//! The logic `network`: users who change apps and their routes at random, three hosts, and a CA.

use super::acme::{ACME_TOKEN, Certificates};
use super::checks::Checks;
use super::hosts::{HOSTS_TOKEN, Host, Outage, wake_hosts};
use super::{Context, requests};
use crate::successor;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::{
    Answer, AppView, Config, Event, Output, PathId, Probe, ProbeOutcome, ProbeResult, Request,
    Response, Services,
};
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::FrameworkInfo;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_network::Lookup;
use tepui_sim::replicated::{Process, Users};
use tepui_sim_workloads::network::Addresses;

/// The number of agents that a scenario must have.
const HOSTS: u64 = 3;
const WARM_UP_MAX: Duration = Duration::from_secs(2);

/// The settings that a scenario can change.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Settings {
    /// The mean time between two requests of the simulated users.
    every: Duration,
    /// How many further domains one app publishes all the time.
    domains: u32,
    /// Whether the cluster network is enabled. Its hosts take most of the time of a long run.
    network: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            every: Duration::from_secs(1),
            domains: 0,
            network: true,
        }
    }
}

#[derive(Debug)]
pub(crate) struct NetworkUsers {
    every: Duration,
    domains: u32,
    rng: Rng,
    /// Empty without the cluster network.
    hosts: Vec<Host>,
    outage: Outage,
    addresses: Addresses,
    certificates: Certificates,
    checks: Checks,
    /// When each process begins to pass its readiness check.
    ready_at: BTreeMap<TaskId, Duration>,
}

impl NetworkUsers {
    fn act(&mut self, cx: &mut Context<'_>) {
        cx.wake_after(self.rng.between(self.every / 10, 2 * self.every), 0);
        let Some((leader, term)) = cx.leader().zip(cx.term()) else {
            return;
        };
        if self.rng.chance(1, 4)
            && let Err(found) = self.compare_successor(cx, leader)
        {
            cx.violate("network.a-new-leader-continues", found);
        }
        if self.outage.act(cx, term) {
            return;
        }
        let has_network = !self.hosts.is_empty();
        let mut request = requests::setup(leader, has_network, self.domains, &mut self.rng);
        if request.is_none() && !cx.is_healed() {
            self.crash_process(cx);
            request = requests::draw(leader, &mut self.rng);
        }
        if let Some(request) = request {
            cx.note(|| requests::describe(&request));
            crate::plans::enforce(cx, &self.config(), &request);
            cx.request_in(term, request);
        }
    }

    /// Sometimes crashes a process, whose replacement then starts outside a deployment.
    fn crash_process(&mut self, cx: &mut Context<'_>) {
        let index = self.rng.below(40) as usize;
        if let Some(task_id) = cx.processes().keys().nth(index) {
            cx.end_process(task_id, 1);
        }
    }

    fn compare_successor(&self, cx: &Context<'_>, leader: &Services) -> Result<(), String> {
        let Some((entries, now)) = successor::entries(cx).zip(cx.leader_now()) else {
            return Ok(());
        };
        let next = successor::restore(&self.config(), now, &entries)?;
        successor::compare_services(leader, &next, now)
    }

    fn wake_hosts(&mut self, cx: &mut Context<'_>) {
        if !self.hosts.is_empty() {
            wake_hosts(cx, &mut self.hosts, &self.checks);
        }
    }

    fn on_probe(&mut self, cx: &mut Context<'_>, term: u64, probe: Probe) {
        let task_id = &probe.id.task_id;
        let is_warm = self.ready_at.get(task_id).is_some_and(|at| *at <= cx.now());
        let outcome = if is_warm && cx.reaches(task_id) {
            if let Some((address, app)) = self.addresses.of(task_id).zip(PathId::of_task(task_id)) {
                self.checks.on_ready(address, &app);
            }
            ProbeOutcome::Response(Response {
                status: 200,
                ..Response::default()
            })
        } else {
            ProbeOutcome::Failed("The connection was refused.".into())
        };
        let id = probe.id;
        cx.request_in(term, Request::Probed(ProbeResult { id, outcome }));
    }

    /// Describes an app that is not complete, or is not routed to exactly its processes.
    fn misrouted(&self, cx: &Context<'_>, leader: &Services) -> Option<String> {
        for view in leader.apps(&PathId::root()) {
            let id = &view.definition.app.id;
            let is_own = |task_id: &&TaskId| PathId::of_task(task_id).as_ref() == Some(id);
            let running = Vec::from_iter(cx.processes().keys().filter(is_own));
            if view.deployment.is_some() || running.len() != view.instances as usize {
                return Some(format!("{id} has {} processes", running.len()));
            }
            let addresses = running.iter().filter_map(|one| self.addresses.of(one));
            let addresses = BTreeSet::from_iter(addresses);
            let backends = leader.network().backends(id.as_str(), &BTreeSet::new());
            if !backends.iter().eq(&addresses) {
                return Some(format!("{id} leads to {backends:?}, not to {addresses:?}"));
            }
            if view.definition.app.naming.has_identity
                && let Some(found) = self.misnamed(cx, leader, &view)
            {
                return Some(found);
            }
        }
        None
    }

    /// Describes a number that no process has in its variables, or whose name leads elsewhere.
    fn misnamed(&self, cx: &Context<'_>, leader: &Services, view: &AppView) -> Option<String> {
        let app = &view.definition.app;
        for number in 0..view.instances {
            let variable = ("TEPUI_INSTANCE_NUMBER".to_owned(), number.to_string());
            let task = view.tasks.values().find(|task| {
                let process = cx.processes().get(&task.id);
                let command = process.and_then(|process| process.task.command.as_ref());
                command.is_some_and(|command| command.environment.contains(&variable))
            });
            let Some(task) = task else {
                return Some(format!("no process of {} has the number {number}", app.id));
            };
            if let Some(name) = app.instance_dns_name(number) {
                let found = leader.network().lookup(app.id.as_str(), &name);
                if found != Lookup::Addresses(Vec::from_iter(self.addresses.of(&task.id))) {
                    return Some(format!("{name} leads to {found:?}, not to {}", task.id));
                }
            }
        }
        None
    }
}

impl Users for NetworkUsers {
    type Logic = Services;
    type Settings = Settings;

    fn new(settings: &Settings, mut rng: Rng) -> NetworkUsers {
        let is_secure = rng.chance(1, 2);
        let hosts = if settings.network { HOSTS } else { 0 };
        NetworkUsers {
            every: settings.every,
            domains: settings.domains,
            hosts: Vec::from_iter((1..=hosts).map(|number| Host::new(number, is_secure, &rng))),
            outage: Outage::draw(rng.fork("outage")),
            addresses: Addresses::new(rng.chance(1, 3)),
            certificates: Certificates::new(rng.fork("ca")),
            checks: Checks::default(),
            ready_at: BTreeMap::new(),
            rng,
        }
    }

    fn config(&self) -> Config {
        Config {
            // Hosts often take longer than this, so only their confirmations protect a kill.
            drain: Duration::from_millis(100),
            min_uptime: Duration::ZERO,
            launch_timeout: Duration::from_secs(30),
            service_ports: 10_000..=10_099,
            ..Config::default()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        info.capabilities.task_killing_state = true;
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        match token {
            HOSTS_TOKEN => self.wake_hosts(cx),
            ACME_TOKEN => self.certificates.on_wake(cx),
            _ => {
                if cx.now().is_zero() {
                    self.wake_hosts(cx);
                    self.certificates.on_wake(cx);
                }
                self.act(cx);
            }
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        let is_accepted = matches!(result, Ok(Ok(_)));
        self.certificates.on_answer(cx, id, &result);
        for host in &mut self.hosts {
            host.on_answer(cx, id, is_accepted);
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, term: u64, output: Output) {
        self.certificates.on_output(cx, &output);
        match output {
            Output::Probe(probe) => self.on_probe(cx, term, probe),
            Output::Event(_, Event::NetworkChanged) => {
                for host in &mut self.hosts {
                    host.release(cx);
                }
            }
            Output::Event(_, event) => self.addresses.on_event(&event),
        }
    }

    fn on_call(&mut self, cx: &mut Context<'_>, term: u64, call: &Call) {
        if let Call::Kill { task_id, .. } = call
            && cx.term() == Some(term)
            && let Some(task) = cx.leader().and_then(|leader| leader.task(task_id))
            && let Some(address) = self.addresses.of(task_id)
        {
            self.checks.on_kill(cx, task, address, &self.hosts);
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        self.checks.on_leader();
        self.certificates.on_wake(cx);
        for host in &mut self.hosts {
            host.release(cx);
        }
    }

    fn on_handled(&mut self, cx: &mut Context<'_>) {
        if let Some(leader) = cx.leader() {
            self.checks.on_step(cx, leader, &self.hosts);
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let task_id = &process.task.task_id;
        if self.addresses.is_on_network(process) {
            let mut hosts = self.hosts.iter_mut();
            let host = hosts.find(|one| one.name == process.hostname);
            let subnet = host.as_ref().and_then(|host| host.subnet());
            let Some((host, address)) = host.zip(self.addresses.assign(cx, process, subnet)) else {
                return cx.end_process(task_id, 1);
            };
            host.on_process_start(cx, process, address);
        }
        let warm_up = self.rng.between(Duration::ZERO, WARM_UP_MAX);
        self.ready_at.insert(task_id.clone(), cx.now() + warm_up);
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, _status: Option<i32>) {
        self.ready_at.remove(&process.task.task_id);
        self.addresses.on_process_end(cx, process);
        for host in &mut self.hosts {
            host.on_process_end(process);
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let leader = cx.leader()?;
        let view = leader.network();
        if let Some(host) = self.hosts.iter().find(|one| !one.has_view(view)) {
            return Some(format!("{} does not have the leader's view", host.name));
        }
        if let Some(found) = self.certificates.missing(cx, leader) {
            return Some(found);
        }
        self.misrouted(cx, leader)
    }
}
