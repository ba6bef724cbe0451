//! Simulates the programs of apps, and answers their checks.

use super::{AppScript, AppUsers, Condition, Context, Due};
use crate::own::bad_hosts::fail_at_once;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    App, CheckId, PathId, Probe, ProbeOutcome, ProbeProtocol, ProbeResult, Request, Response,
    Services, Task,
};
use tepui_core::executor::HealthPolicy;
use tepui_core::frameworks::Script;
use tepui_core::ids::TaskId;
use tepui_sim::replicated::Process;
use tepui_sim::scenario::Behaviour;

/// Finds the behaviour of each task.
///
/// Behaviours are not looked up by version, because a rollback stores an old definition under a new
/// version. Instead, all definitions that produce the same tasks share one behaviour.
#[derive(Debug, Default)]
pub(super) struct Programs {
    known: BTreeMap<PathId, Vec<(Arc<App>, Behaviour)>>,
    /// For each app, the behaviour set by the latest scenario step that deployed it. It applies to
    /// definitions of the app that are not in `known` yet.
    newest: BTreeMap<PathId, Behaviour>,
    /// The tasks whose processes have not started.
    launched: BTreeMap<TaskId, Launched>,
}

#[derive(Debug)]
struct Launched {
    app: Arc<App>,
    /// The index of the task's container in its pod.
    container: usize,
    is_defective: bool,
}

impl Programs {
    pub fn on_launch(&mut self, task: &Task, is_defective: bool) {
        for (container, id) in task.mesos_ids().into_iter().enumerate() {
            let launched = Launched {
                app: Arc::clone(&task.definition.app),
                container,
                is_defective,
            };
            self.launched.insert(id, launched);
        }
    }

    /// Records how the simulated processes of each app in a deployment will behave. Call this
    /// before the new app definitions are sent to the scheduler.
    pub fn on_deploy(
        &mut self,
        leader: &Services,
        script: &AppScript,
        behave: &BTreeMap<PathId, Behaviour>,
    ) {
        for (id, behaviour) in behave {
            // Record the behaviour of the current definition before `newest` is overwritten. It is
            // normally recorded when a process starts, which may not have happened yet.
            if let Some(view) = leader.app(id) {
                self.behaviour(script, &view.definition.app);
            }
            self.newest.insert(id.clone(), behaviour.clone());
        }
    }

    fn behaviour(&mut self, script: &AppScript, app: &Arc<App>) -> Behaviour {
        let known = self.known.entry(app.id.clone()).or_default();
        if let Some((_, behaviour)) = known.iter().find(|(other, _)| other.same_tasks(app)) {
            return behaviour.clone();
        }
        let behaviour = self
            .newest
            .get(&app.id)
            .or(script.behave.get(&app.id))
            .cloned()
            .unwrap_or_default();
        known.push((Arc::clone(app), behaviour.clone()));
        behaviour
    }
}

/// The health check that the agent runs, with its timeout.
fn agent_check(app: &App, container: usize, is_placed: bool) -> Option<(HealthPolicy, Duration)> {
    let mut checks = app.health_checks.iter();
    let check = match &app.pod {
        Some(pod) => checks.nth(pod.health_check_of(container)?)?,
        None => checks.find(|check| check.protocol.is_by_agent())?,
    };
    let policy = HealthPolicy {
        // A placed instance counts as having run for a long time, so its check has no initial
        // delay.
        delay: if is_placed {
            Duration::ZERO
        } else {
            check.delay
        },
        interval: check.interval,
        start_interval: None,
        grace: check.grace_period,
        failures_max: match check.max_consecutive_failures {
            0 => u32::MAX,
            count => count,
        },
    };
    Some((policy, check.timeout))
}

impl AppUsers {
    pub(super) fn start_program(&mut self, cx: &mut Context<'_>, process: &Process) {
        let task_id = &Task::instance_of(&process.task.task_id);
        let launched = self
            .programs
            .launched
            .remove(&process.task.task_id)
            .expect("a launch is released together with its event");
        let app = launched.app;
        let container = launched.container;
        let behaviour = self.programs.behaviour(&self.script, &app);
        let command = (app.pod.as_ref()).map_or(&app.cmd, |pod| &pod.containers[container].cmd);
        let script = command.as_deref().and_then(|line| Script::parse(line).ok());
        let mut program = crate::own::program(&behaviour, script, process, &mut self.rng);
        if app.is_step() && program.exit.is_none() {
            // A step ends when another program would become healthy.
            let has_failed = behaviour.never_healthy || behaviour.fails.draw(&mut self.rng);
            let end = match behaviour.never_healthy {
                true => cx.now() + crate::own::HEALTHY_AFTER,
                false => program.healthy.start,
            };
            program.exit = Some((end, has_failed.into()));
        }
        let existing = self
            .script
            .existing
            .as_ref()
            .and_then(|all| all.get(task_id));
        let processes = match (existing, &app.pod) {
            (Some(existing), _) => existing.processes,
            (None, Some(pod)) => pod.containers.len(),
            (None, None) => 1,
        };
        let condition = existing.map(|one| one.condition);
        let is_placed = match self.serving.is_placed(task_id) {
            Some(is_placed) => is_placed,
            None if condition.is_some() => condition != Some(Condition::Starting),
            None => self.start.on_process(&app.id, process),
        };
        if condition == Some(Condition::Failing) {
            program.healthy.start = Duration::MAX;
        } else if is_placed {
            program.healthy.start = cx.now();
        }
        let can_run = self.network.on_process_start(cx, process);
        if launched.is_defective || !can_run {
            fail_at_once(process, &mut program);
        }
        self.faults.apply(&app.id, process, &mut program);
        if let Some((mut policy, timeout)) = agent_check(&app, container, is_placed) {
            if condition == Some(Condition::Failing) {
                policy.grace = Duration::ZERO;
            }
            (program.watch.health, program.check_timeout) = (Some(policy), timeout);
        }
        for at in [program.healthy.start, program.healthy.end] {
            if at > cx.now() && at < Duration::MAX {
                self.plan(cx, at - cx.now(), Due::Health(task_id.clone()));
            }
        }
        (self.serving).add(
            process,
            &app.id,
            processes,
            program.healthy.clone(),
            is_placed,
        );
        self.dependencies.add(task_id, &behaviour);
        self.recount(cx, task_id, "starts");
        if self.dependencies.lacks_any(task_id) {
            program.healthy.start = Duration::MAX;
            if app.is_step() {
                program.exit = program.exit.map(|(at, _)| (at, 1));
            }
        }
        cx.run_program(process, program);
    }

    /// Simulates a health or readiness check of a task, which the scheduler's leader in `term` has
    /// requested.
    pub(super) fn probe(&mut self, cx: &mut Context<'_>, term: u64, probe: Probe) {
        let id = probe.id;
        let now = cx.now();
        let healthy = self.serving.healthy(&id.task_id);
        let Some(healthy) = healthy.filter(|one| now < one.end && cx.reaches(&id.task_id)) else {
            let outcome = ProbeOutcome::Failed("No answer came in time.".into());
            let due = Due::Timeout(term, ProbeResult { id, outcome });
            return self.plan(cx, probe.timeout, due);
        };
        let ready = || {
            let view = cx.leader()?.app(&PathId::of_task(&id.task_id)?)?;
            let check = view.definition.app.readiness_checks.first()?;
            check.statuses.first().copied()
        };
        let outcome = match probe.protocol {
            _ if now < healthy.start => ProbeOutcome::Failed("The connection was refused.".into()),
            _ if self.dependencies.lacks_any(&id.task_id) => {
                ProbeOutcome::Failed("An app that the program needs is not ready.".into())
            }
            ProbeProtocol::Tcp => ProbeOutcome::Connected,
            ProbeProtocol::Http | ProbeProtocol::Https => ProbeOutcome::Response(Response {
                status: match id.check {
                    CheckId::Readiness => ready().unwrap_or(200),
                    CheckId::Health(_) => 200,
                },
                ..Response::default()
            }),
        };
        cx.request_in(term, Request::Probed(ProbeResult { id, outcome }));
    }
}
