//! Claims, on a cluster with a framework in the role `batch` and one in the role `web`.

mod apps;
mod groups;
mod holds;
mod limits;
mod needs;
mod preemption;
mod speed;

use super::harness::*;
use super::operator::DONE;
use crate::Subscriber;
use crate::leading::{Config, Effect, Input, Notice};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::access::{Rights, Verb};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::operator::Request;
use tepui_core::message::scheduler::{self, Call, CallId, Event, ToScheduler};
use tepui_core::model::{Claim, ClaimState, Filters, FrameworkInfo, Offer, TaskInfo, TaskState};

/// The connections of the two schedulers. The agents have the connections from 0.
const BATCH: u64 = 11;
const WEB: u64 = 12;

struct Cluster {
    harness: Harness,
    agents: Vec<AgentId>,
    batch: FrameworkId,
    web: FrameworkId,
}

fn config(hold_timeout: Option<u64>) -> Config {
    Config {
        hold_timeout: hold_timeout.map(Duration::from_secs),
        agent_ping_timeout: Duration::from_secs(1_000_000),
        ..Config::of_mesos()
    }
}

fn in_role(name: &str) -> FrameworkInfo {
    FrameworkInfo {
        name: name.to_string(),
        roles: [role(name)].into(),
        ..framework_info(None)
    }
}

fn claim(name: &str, amounts: &str) -> Claim {
    Claim::new(name, role("web"), resources(amounts).quantities())
}

fn sized(id: &str, agent: &AgentId, amounts: &str) -> TaskInfo {
    TaskInfo {
        resources: resources(amounts),
        ..task(id, agent)
    }
}

fn subscriber(principal: &str, may: &[Verb]) -> Arc<Subscriber> {
    let rights = Rights {
        may: may.into(),
        roles: [String::from("web")].into(),
        ..Rights::default()
    };
    Arc::new(Subscriber {
        principal: String::from(principal),
        rights: Arc::new(rights),
        scheduler: None,
    })
}

impl Cluster {
    /// Agents of 4 CPUs. `batch` runs tasks of the given CPUs on each, named `a0`, `a1`, `b0` and
    /// so on, later ones younger. It has suppressed offers, and so has `web`.
    fn new(config: &Config, cpus: &[&[u32]]) -> Cluster {
        Cluster::with(config, cpus, |task| task)
    }

    /// Like `new`, but `change` edits each task before its launch.
    fn with(config: &Config, cpus: &[&[u32]], change: impl Fn(TaskInfo) -> TaskInfo) -> Cluster {
        let mut harness = Harness::new(config);
        let agents = Vec::from_iter((0..cpus.len()).map(|at| harness.register(at as u64)));
        let batch = harness.subscribe(BATCH, in_role("batch"));
        let offers = harness.offers();
        harness.call(BATCH, Call::Suppress { roles: Vec::new() });
        for (at, agent) in agents.iter().enumerate() {
            let offer = offers.iter().find(|offer| offer.agent_id == *agent);
            let tasks = cpus[at].iter().enumerate().map(|(number, cpus)| {
                let id = alloc::format!("{}{number}", char::from(b'a' + at as u8));
                change(sized(&id, agent, &alloc::format!("cpus:{cpus};mem:128")))
            });
            let tasks = Vec::from_iter(tasks);
            harness.accept(BATCH, &offer.unwrap().id, &tasks);
            for task in &tasks {
                harness.now += Duration::from_millis(10);
                let id = task.task_id.as_str();
                let running = status(id, agent, TaskState::Running, Some(1));
                harness.update(at as u64, &batch, running);
                harness.acknowledge(BATCH, agent, id, 1);
            }
        }
        let web = harness.subscribe(WEB, in_role("web"));
        harness.call(WEB, Call::Suppress { roles: Vec::new() });
        harness.take();
        Cluster {
            harness,
            agents,
            batch,
            web,
        }
    }

    /// Like `new`, without a hold timeout, and with `batch` marked as preemptible.
    fn marked(cpus: &[&[u32]]) -> Cluster {
        let mut cluster = Cluster::new(&config(None), cpus);
        cluster.mark("batch", true);
        cluster
    }

    fn mark(&mut self, role: &str, preemptible: bool) {
        let role = role.to_string();
        let request = Request::SetPreemptible { role, preemptible };
        assert_eq!(self.harness.operator(request), DONE);
    }

    /// Subscribes a framework in the role `web`, whose principal has these permissions there.
    fn subscribe_as(&mut self, from: u64, principal: &str, may: &[Verb]) {
        let call = Call::Subscribe {
            framework: Arc::new(in_role("web")),
            suppressed_roles: [role("web")].into(),
        };
        self.harness.handle(Input::FromPrincipal {
            peer: peer(from),
            subscriber: subscriber(principal, may),
            message: scheduler::ToMaster {
                id: CallId(0),
                framework_id: None,
                call,
            },
        });
    }

    fn wait(&mut self, seconds: u64) {
        self.harness.wait(Duration::from_secs(seconds));
    }

    /// Sends claims, and waits until the leader has acted on them.
    fn claim(&mut self, from: u64, claims: &[Claim]) {
        assert_eq!(self.harness.ask(from, Call::Claims(claims.into())), Ok(()));
        self.wait(1);
    }

    fn state(&self, name: &str) -> ClaimState {
        let views = self.harness.leading.claims(self.harness.at());
        let view = views.iter().find(|view| view.claim.name == name);
        view.unwrap().status.state
    }

    /// The tasks that were preempted since the last call, sorted.
    fn preempted(&mut self) -> Vec<String> {
        let mut tasks = Vec::new();
        for notice in self.harness.notices.drain(..) {
            if let Notice::Preempted { task_id, .. } = notice {
                tasks.push(task_id.to_string());
            }
        }
        tasks.sort();
        tasks
    }

    /// Ends a task of `batch`, and waits for the consequences.
    fn end(&mut self, task: &str, state: TaskState) {
        let at = usize::from(task.as_bytes()[0] - b'a');
        let agent = self.agents[at].clone();
        let ended = status(task, &agent, state, Some(2));
        self.harness.update(at as u64, &self.batch, ended);
        self.harness.acknowledge(BATCH, &agent, task, 2);
        self.wait(1);
    }

    /// The open offers of a framework.
    fn offers(&self, framework: &FrameworkId) -> Vec<Arc<Offer>> {
        self.harness.framework(framework).unwrap().offers
    }

    fn offered_cpus(&self, framework: &FrameworkId) -> Vec<i64> {
        let offers = self.offers(framework);
        let cpus = offers.iter().map(|it| it.resources.scalar("cpus").milli());
        cpus.map(|milli| milli / 1000).collect()
    }

    /// Declines all offers of the scheduler at this connection, and waits for the consequences.
    fn decline(&mut self, from: u64) {
        let framework = if from == WEB { &self.web } else { &self.batch };
        let offers = self.offers(framework);
        let offer_ids = offers.iter().map(|offer| offer.id.clone()).collect();
        let filters = Filters::DEFAULT;
        self.harness
            .call(from, Call::Decline { offer_ids, filters });
        self.wait(1);
    }

    /// The whole CPUs that are held on each agent, outside offers.
    fn held_cpus(&self) -> Vec<i64> {
        let agents = self.agents.iter();
        let held = agents.map(|agent| self.harness.leading.held_on(agent));
        held.map(|held| held.scalar("cpus").milli() / 1000)
            .collect()
    }

    /// The number of offers in each message to `web` since the last `take`.
    fn offer_messages(&mut self) -> Vec<usize> {
        let mut sizes = Vec::new();
        for effect in self.harness.take() {
            if let Effect::ToScheduler { peer: to, message } = effect
                && let ToScheduler::Event(Event::Offers(offers)) = message
                && to == peer(WEB)
            {
                sizes.push(offers.len());
            }
        }
        sizes
    }
}
