//! Determines the outcome of a change from the cluster before and after it, by the rules in
//! `sim/docs/rehearse.md`.

use crate::change::{Action, Change};
use crate::sharing::JOB;
use std::collections::BTreeMap;
use std::fmt;
use tepui_apps::{AppView, Error, Intent, Outcome, PathId, Request, Services};
use tepui_core::ids::AgentId;
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::time::Now;
use tepui_export::{Export, Framework};

/// The actual outcome of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Truth {
    Well,
    /// The scheduler rejected the change as invalid.
    Invalid,
    /// The change was refused because another deployment is unfinished, or because a drained host
    /// is in maintenance.
    Locked,
    /// The change did not finish, or its deployment failed. Contains the scheduler's reason.
    NotDone(String),
    /// All instances are ready, but the deployment is paused.
    Paused,
    /// The change finished, but too few instances of this app were ready in the meantime.
    Outage(String),
    /// No master leads at the end.
    NoLeader,
    /// This domain answered before the change, and does not at the end.
    Silent(String),
}

impl Truth {
    /// The worse of this outcome for the apps, and a failure of the site.
    pub fn or_failure(self, of_site: Option<Truth>) -> Truth {
        match self {
            Truth::Well | Truth::Paused | Truth::Outage(_) => of_site.unwrap_or(self),
            _ => self,
        }
    }
}

/// A simulated or real cluster at one moment.
pub struct State {
    pub export: Export,
    pub services: Services,
    pub now: Now,
    /// How many instances of each app are ready.
    pub serving: BTreeMap<PathId, u64>,
    /// The fewest ready instances of each app since the change; `None` if that was not measured.
    pub fewest: Option<BTreeMap<PathId, u64>>,
    /// How many tasks the master has preempted; 0 if that was not measured.
    pub preemptions: u64,
}

/// Lists the apps and their tasks, for debugging a case.
impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for view in self.services.apps(&PathId::root()) {
            let app = &view.definition.app;
            let version = view.definition.version;
            let id = &app.id;
            let wanted = view.instances;
            let serving = self.serving(&app.id);
            let phase = self.services.rollout(self.now, id).map(|one| one.phase);
            let why = self.services.why(self.now, id).unwrap_or_default();
            writeln!(
                f,
                "{id} {version} {:?}: {serving} of {wanted} ready. {why}",
                app.cmd
            )?;
            writeln!(f, "  deployment {:?}, {phase:?}", view.deployment)?;
            if let Some(failure) = &view.last_failure {
                let state = failure.state;
                let version = failure.version;
                writeln!(
                    f,
                    "  last failure: {state:?} of {version} on {}",
                    failure.host
                )?;
            }
            for task in view.tasks.values() {
                let host = &task.agent.hostname;
                let own = &task.definition;
                let version = own.version;
                let mem = own.app.mem;
                writeln!(f, "  {:?} on {host}: {version}, {mem} MiB", task.state())?;
            }
        }
        for framework in self
            .export
            .frameworks
            .iter()
            .filter(|one| one.apps().is_none())
        {
            for task in &framework.tasks {
                writeln!(f, "{} on {}: {}", task.id, task.agent_id, task.resources)?;
            }
        }
        for claim in &self.export.claims {
            writeln!(f, "{claim:?}")?;
        }
        Ok(())
    }
}

impl State {
    pub fn serving(&self, id: &PathId) -> u64 {
        self.serving.get(id).copied().unwrap_or(0)
    }

    /// Checks whether the scheduler accepts a change. Returns the apps that the change names or
    /// affects, or the reason for the refusal.
    pub fn accepts(&self, change: &Change) -> Result<Vec<PathId>, Truth> {
        if let Action::Drain { host, .. } = &change.action {
            let mut infos = self.export.agents.values().map(|agent| &agent.info);
            let operator = &self.export.operator;
            if infos
                .any(|one| one.hostname == *host && operator.machine_of(host, &one.ip).is_some())
            {
                return Err(Truth::Locked);
            }
        }
        let Some(request) = change.request() else {
            return Ok(Vec::new());
        };
        let mut named = match &request {
            tepui_apps::Change::Apps { apps, .. } => {
                apps.iter().map(|(id, _)| id.clone()).collect()
            }
            tepui_apps::Change::Restart(id) => vec![id.clone()],
            _ => Vec::new(),
        };
        let request = Request::apply(Intent::of(request, change.force));
        let mut services = self.services.clone();
        match services.on_request(self.now, request, &mut Step::default()) {
            Ok(ref reply) if let Some(changed) = reply.changed() => {
                named.extend(changed.deployment.apps.iter().map(|app| app.id.clone()));
                Ok(named)
            }
            Err(Error::Locked(_)) => Err(Truth::Locked),
            _ => Err(Truth::Invalid),
        }
    }

    /// Whether a drain or a loss has left fewer tasks that are not an app's, and do not always
    /// yield to other work.
    pub fn lacks_other_tasks(&self, before: &State, change: &Change) -> bool {
        let count = |export: &Export| {
            let others = export.frameworks.iter().filter(|one| one.apps().is_none());
            let tasks = others.flat_map(|one| &one.tasks);
            let running = tasks.filter(|task| export.answers(&task.agent_id));
            let roles = running.filter_map(|task| task.role());
            roles.filter(|role| !export.always_yields(role)).count()
        };
        change.host().is_some() && count(&self.export) < count(&before.export)
    }

    fn has_drained(&self, host: &str) -> bool {
        let is_there = |id: &AgentId| self.export.agents[id].info.hostname == host;
        let mut marks = self.export.operator.marks.iter();
        let mut tasks = self.export.frameworks.iter().flat_map(|one| &one.tasks);
        marks.any(|(id, mark)| mark.drain.is_some() && is_there(id))
            && !tasks.any(|task| is_there(&task.agent_id) && self.export.answers(&task.agent_id))
    }

    /// Whether each enabled job that needs GPUs has an open agent with that many.
    fn can_run_all_gpu_jobs(&self) -> bool {
        let export = &self.export;
        let open = export
            .agents
            .iter()
            .filter(|(id, _)| export.takes_tasks(id));
        let gpus = open.map(|(_, agent)| agent.info.resources.scalar("gpus").milli());
        let most = gpus.max().unwrap_or(0);
        let schedulers = export.frameworks.iter().filter_map(Framework::jobs);
        let mut jobs = schedulers.flat_map(|all| &all.definitions);
        jobs.all(|job| job.disabled || i64::from(job.gpus) * 1000 <= most)
    }

    /// How many instances a changed app should have.
    fn wanted(&self, view: &AppView) -> u64 {
        if view.definition.app.is_step() {
            return 0;
        }
        if !view.definition.app.every_agent || view.instances == 0 {
            return view.instances.into();
        }
        // Generated apps that run on every agent never have constraints.
        let export = &self.export;
        let has_task = |id: &AgentId| view.tasks.values().any(|task| task.agent.id == *id);
        let excluded = self.services.excluded_agents(&view.definition.app);
        let agents = export.agents.iter().filter(|(id, agent)| {
            let is_open =
                export.takes_tasks(id) && !export.is_remote(agent) && !excluded.contains(*id);
            is_open || (export.answers(id) && has_task(id))
        });
        agents.count() as u64
    }

    /// Determines the outcome of `change` from this state. `before` is the state before the change,
    /// and `changed` lists the affected apps.
    pub fn judge(&self, before: &State, change: &Change, changed: &[PathId]) -> Truth {
        if let Action::Drain { host, .. } = &change.action
            && !self.has_drained(host)
        {
            return Truth::NotDone(format!("the moves from {host} wait"));
        }
        if let Action::RunJob(_) = &change.action {
            let mut tasks = self.export.frameworks.iter().flat_map(|one| &one.tasks);
            if !tasks.any(|task| task.name.ends_with(JOB)) {
                return Truth::NotDone("the job waits".into());
            }
        }
        if !self.can_run_all_gpu_jobs() && before.can_run_all_gpu_jobs() {
            return Truth::NotDone("a job has lost its only host with GPUs".into());
        }
        let mut truth = Truth::Well;
        for view in self.services.apps(&PathId::root()) {
            let app = &view.definition.app;
            let id = &view.definition.app.id;
            let served = before.serving(id);
            let is_changed = changed.contains(id);
            let is_hit = before.services.app(id).is_some_and(|old| {
                let mut hosts = old.tasks.values().map(|task| task.agent.hostname.as_str());
                hosts.any(|host| Some(host) == change.host())
            });
            if !is_changed && (app.every_agent || !is_hit) {
                continue;
            }
            let wanted = match is_changed {
                true => self.wanted(&view),
                false => served.min(view.instances.into()),
            };
            let has_failed = view.failed_deployment.as_ref().is_some_and(|one| {
                one.at > before.now.wall
                    && matches!(one.outcome, Outcome::Failed | Outcome::Reverted(_))
            });
            let is_open = is_changed && view.deployment.is_some();
            let is_paused = is_open && self.is_paused(id);
            if self.serving(id) < wanted || (is_changed && has_failed) || (is_open && !is_paused) {
                let why = self.services.why(self.now, id).unwrap_or_default();
                return Truth::NotDone(format!("{id}: {} of {wanted}. {why}", self.serving(id)));
            }
            let in_place = u64::from(app.is_replaced_in_place());
            // For an app that runs on every agent, the upgrade strategy applies to the number of
            // instances that were ready, not to the desired number.
            let size = if app.every_agent { served } else { wanted };
            let promised = match is_changed {
                true => (app.upgrade.min_healthy(size as usize) as u64)
                    .min(size.saturating_sub(in_place)),
                false => 1,
            };
            let fewest = (self.fewest.as_ref()).map(|all| all.get(id).copied().unwrap_or(0));
            if is_paused {
                truth = Truth::Paused;
            } else if fewest.is_some_and(|fewest| fewest < promised.min(served).min(wanted)) {
                truth = Truth::Outage(id.to_string());
            }
        }
        truth
    }

    fn is_paused(&self, id: &PathId) -> bool {
        let rollout = self.services.rollout(self.now, id);
        rollout.is_some_and(|rollout| rollout.phase == tepui_apps::Phase::Paused)
    }
}
