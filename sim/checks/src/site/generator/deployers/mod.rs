//! Users who change apps at random until all faults are healed. They then deploy working builds,
//! wait until all tasks are ready, and remove everything.
//!
//! | module | contents |
//! |---|---|
//! | [`apps`], [`pods`] | their definitions, and how their tasks behave |
//! | [`requests`], [`words`] | their random requests, and how the timeline shows these |
//! | [`adaptive`], [`load`], [`secrets`] | canaries, deadlines, autoscaling, moves and a secret |
//! | [`ending`] | what they do once all faults are healed |

pub(crate) mod adaptive;
pub(crate) mod apps;
mod ending;
pub(crate) mod load;
pub(crate) mod pods;
mod requests;
mod secrets;
pub(crate) mod words;

use super::features::Deploying;
use super::{path, pick};
use crate::site::invariants::deployments::truth::Truth;
use crate::site::{Context, Site, Wake, services};
use adaptive::Adaptive;
use requests::Requests;
use std::time::Duration;
use tepui_apps::{CheckId, PathId, Probe, ProbeOutcome, Request, Response, Services, Task};
use tepui_core::ids::TaskId;
use tepui_core::rng::Rng;
use tepui_sim::replicated::Process;

#[derive(Debug)]
pub(crate) struct Deployers {
    pub rng: Rng,
    pub truth: Truth,
    pub adaptive: Option<Adaptive>,
    /// Whether all apps have been ready since all faults were healed.
    pub has_converged: bool,
    requests: Requests,
    /// See [`Deploying::agents`].
    agents: usize,
    healed_at: Option<Duration>,
}

impl Deployers {
    pub fn new(features: &Deploying, rng: Rng) -> Deployers {
        let requests = rng.fork("requests");
        Deployers {
            truth: Truth {
                is_calm: features.is_calm,
                is_steady: features.is_steady,
                min_uptime: features.min_uptime,
                ..Truth::default()
            },
            adaptive: features.is_adaptive.then(|| Adaptive::new(&rng)),
            has_converged: false,
            requests: Requests::new(requests, features.is_unchecked, features.is_adaptive),
            agents: features.agents,
            healed_at: None,
            rng,
        }
    }

    /// Injects a fault into the process of a random task: the process exits, or stops responding
    /// either briefly or permanently.
    fn harm(&mut self, cx: &mut Context<'_>) {
        let tasks: Vec<&TaskId> = cx.processes().keys().collect();
        if tasks.is_empty() {
            return;
        }
        let task_id = pick(&mut self.rng, &tasks);
        // Let a sidecar finish only in `/web`. The checks of volume resizes require that all
        // processes of a pod with a volume keep running.
        let is_web = PathId::of_task(task_id) == Some(path("/web"));
        match self.truth.lives.get_mut(task_id) {
            Some(life) if self.rng.chance(1, 2) => life.hiccups = 2,
            Some(life) if self.rng.chance(1, 2) => life.is_stuck = true,
            _ if is_web && task_id.as_str().ends_with(pods::SIDE) => cx.end_process(task_id, 0),
            // A pod would keep running without its main container if that container exited
            // successfully.
            _ if Task::instance_of(task_id) != *task_id => cx.end_process(task_id, 1),
            _ => cx.end_process(task_id, self.rng.below(2) as i32),
        }
    }

    fn random_request(&mut self, cx: &mut Context<'_>, leader: &Services) -> Option<Request> {
        if self.rng.chance(1, 3) {
            self.harm(cx);
        }
        if let Some(request) = self.requests.supersede(leader) {
            return Some(request);
        }
        let adaptive = self.adaptive.as_mut();
        let request = adaptive.and_then(|adaptive| adaptive.draw(cx, leader));
        request.or_else(|| self.requests.draw(leader))
    }

    pub fn probe(&mut self, cx: &mut Context<'_>, probe: &Probe) -> ProbeOutcome {
        let status = match (self.truth.probe(cx, probe), probe.id.check) {
            (true, CheckId::Health(_)) => Some(pick(&mut self.rng, &[200, 302, 399])),
            (true, CheckId::Readiness) => Some(200),
            (false, CheckId::Health(_)) => pick(&mut self.rng, &[None, Some(100), Some(400)]),
            (false, CheckId::Readiness) => pick(&mut self.rng, &[None, Some(302), Some(503)]),
        };
        match status {
            Some(status) => ProbeOutcome::Response(Response {
                status,
                ..Response::default()
            }),
            None => ProbeOutcome::Failed("The connection was refused.".into()),
        }
    }

    pub fn on_answer(&mut self, id: u64, is_accepted: bool, now: Duration) {
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.secrets.on_answer(id, is_accepted);
            adaptive.load.on_answer(id, is_accepted, now);
        }
    }

    pub fn on_leader(&mut self, cx: &mut Context<'_>) {
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.secrets.announce(cx);
        }
    }

    pub fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let instance = Task::instance_of(&process.task.task_id);
        let Some(life) = self.truth.lives.get_mut(&instance) else {
            return;
        };
        life.started_at = Some(cx.now());
        if pods::is_checked_side(process, &life.app) {
            life.was_healthy = true;
            cx.run_program(process, pods::healthy_program());
        }
        if let Some(adaptive) = &self.adaptive {
            adaptive.secrets.on_process_start(cx, process, &life.app);
        }
    }

    pub fn on_process_end(&mut self, process: &Process, status: Option<i32>, now: Duration) {
        let instance = Task::instance_of(&process.task.task_id);
        if let Some(life) = self.truth.lives.get_mut(&instance) {
            life.ended_at.get_or_insert(now);
            life.has_crashed |= status == Some(1);
            life.has_lost_check |= pods::is_checked_side(process, &life.app);
        }
    }

    pub fn on_healed(&mut self, now: Duration) {
        self.healed_at = Some(now);
        // Let stuck tasks recover if no health check would kill them. The scheduler must replace
        // all other stuck tasks.
        for life in self.truth.lives.values_mut() {
            if life.failures_max() == 0 {
                life.is_stuck = false;
            }
        }
    }
}

impl Site {
    pub(super) fn begin_deploying(&mut self, cx: &mut Context<'_>) {
        let Some(features) = self.features.deployers else {
            return;
        };
        cx.probe("site.deployers-chosen");
        if features.has_experiments {
            crate::services::experiments::run_all(cx, &self.rng.fork("checks"));
        }
        if features.is_adaptive {
            self.wake_after(cx, load::EVERY, Wake::ReportLoad);
        }
        self.plan_next_deployment(cx);
    }

    pub(crate) fn report_load(&mut self, cx: &mut Context<'_>) {
        self.wake_after(cx, load::EVERY, Wake::ReportLoad);
        if let Some(adaptive) = &mut self.deployers().adaptive {
            adaptive.load.on_wake(cx);
        }
    }

    /// Plans the request after this one. Returns whether the deployers can send one now.
    pub(crate) fn plan_next_deployment(&mut self, cx: &mut Context<'_>) -> bool {
        let longest = 2 * self.features.every;
        let deployers = self.deployers();
        let wait = deployers.rng.between(Duration::from_millis(20), longest);
        if let Some(adaptive) = &mut deployers.adaptive {
            adaptive.secrets.on_wake(cx);
        }
        self.wake_after(cx, wait, Wake::Deploy);
        !self.is_waiting() && services(cx).is_some()
    }

    pub(crate) fn deploy_next(&mut self, cx: &mut Context<'_>) {
        if let Some(leader) = services(cx)
            && let Some(request) = self.deployers().next_request(cx, leader)
        {
            cx.note(|| words::request(&request));
            self.send_request(cx, request);
        }
    }

    pub(crate) fn deployers(&mut self) -> &mut Deployers {
        let deployers = self.generator.deployers.as_mut();
        deployers.expect("only runs with deployers call this")
    }
}
