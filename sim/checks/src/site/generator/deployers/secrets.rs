//! Simulates one secret that users change, sometimes to a value with which no task starts. These
//! users also act as the masters: they keep the secret's history, and choose the value that a
//! process receives.

use crate::operator::model::Verdict;
use crate::plans::change_of;
use crate::site::driver::watched::Call;
use crate::site::invariants::deployments::truth::Truth;
use crate::site::{Context, services};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::{
    App, AppView, Change, Outcome, PathId, Request, SECRET_RESTART_LABEL, Task, Version,
};
use tepui_core::access::SECRET_VERSION_LABEL;
use tepui_core::model::{OfferOperation, TaskInfo};
use tepui_core::rng::Rng;
use tepui_sim::replicated::Process;
use tepui_workload::SecretVersions;

const PROMISE: &str = "services.failed-secrets-return";
const NAME: &str = "password";

#[derive(Debug)]
pub struct Secrets {
    rng: Rng,
    /// How many previous values of the secret the masters keep.
    keep: u64,
    version: u64,
    bad: BTreeSet<u64>,
    /// The id and the term of the pending request that announces the current version to the leader.
    announcing: Option<(u64, u64)>,
    /// The term whose leader has received the current version.
    announced: Option<u64>,
    /// The apps that users have restarted themselves.
    restarted: BTreeSet<PathId>,
    /// The app configurations that were created by restarting an app for the secret's current
    /// version. Only tracked if that version is bad.
    restarts: BTreeSet<(PathId, Version)>,
    /// The configurations to which the scheduler reports having rolled back after a restart in
    /// `restarts` failed.
    recovered: BTreeSet<(PathId, Version)>,
    /// The apps for which any restart was rolled back.
    reverted: BTreeSet<PathId>,
    /// An app that has just recovered, and whose task should be killed to force a new launch.
    to_harm: Option<PathId>,
}

pub fn equip(app: &mut App) {
    app.secrets.sources.insert("s".into(), NAME.into());
    app.secrets.variables.insert("PASSWORD".into(), "s".into());
    (app.labels).insert(SECRET_RESTART_LABEL.into(), "true".into());
    if app.rollout.deadline.is_none() {
        app.rollout.deadline = Some(Duration::from_secs(4));
        app.rollout.auto_revert = true;
    }
}

fn pin(task: &TaskInfo) -> Option<u64> {
    let mut labels = task.labels.iter();
    let label = labels.find(|one| one.key.starts_with(SECRET_VERSION_LABEL))?;
    label.value.as_ref()?.parse().ok()
}

impl Secrets {
    pub fn new(mut rng: Rng) -> Secrets {
        Secrets {
            keep: if rng.chance(1, 4) { 0 } else { 3 },
            rng,
            version: 1,
            bad: BTreeSet::new(),
            announcing: None,
            announced: None,
            restarted: BTreeSet::new(),
            restarts: BTreeSet::new(),
            recovered: BTreeSet::new(),
            reverted: BTreeSet::new(),
            to_harm: None,
        }
    }

    fn history(&self) -> std::ops::Range<u64> {
        self.version.saturating_sub(self.keep).max(1)..self.version
    }

    /// Whether some apps use the secret, and all of them have finished reacting to its current
    /// version.
    fn is_settled(&self, cx: &Context<'_>) -> bool {
        let Some(leader) = services(cx) else {
            return false;
        };
        let mut users = leader.apps(&PathId::root());
        users.retain(|view| !view.definition.app.secrets.is_empty());
        let are_idle = users.iter().all(|view| view.deployment.is_none());
        self.announced == cx.term() && !users.is_empty() && are_idle
    }

    pub fn on_wake(&mut self, cx: &mut Context<'_>) {
        let changes = if cx.is_healed() {
            // Replace a bad value only rarely, so that the restart that it triggers has time to
            // fail.
            self.bad.contains(&self.version) && self.rng.chance(1, 12)
        } else {
            self.is_settled(cx) && self.rng.chance(1, 2)
        };
        if let Some(id) = self.to_harm.take() {
            let mut tasks = cx.processes().keys();
            if let Some(task_id) = tasks.find(|one| PathId::of_task(one).as_ref() == Some(&id)) {
                cx.end_process(task_id, 1);
            }
        }
        if changes {
            self.version += 1;
            if !cx.is_healed() && self.rng.chance(2, 3) {
                self.bad.insert(self.version);
            }
            let version = self.version;
            let is_bad = self.bad.contains(&self.version);
            cx.note(|| format!("set the secret to version {version} (bad: {is_bad})"));
            self.announced = None;
            self.restarts.clear();
            self.recovered.clear();
        }
        if self.announced != cx.term() {
            self.announce(cx);
        }
    }

    pub fn announce(&mut self, cx: &mut Context<'_>) {
        self.announcing = None;
        let Some(term) = cx.term() else { return };
        let history = BTreeMap::from([(NAME.into(), self.history().collect())]);
        let versions = SecretVersions::new([(NAME.into(), self.version)].into());
        let request = Request::Secrets(versions.with_history(history));
        self.announcing = Some((cx.request_in(term, Call::of(request)), term));
    }

    pub fn on_answer(&mut self, id: u64, is_ok: bool) {
        if let Some((_, term)) = self.announcing.take_if(|(open, _)| *open == id)
            && is_ok
        {
            self.announced = Some(term);
        }
    }

    pub fn on_request(&mut self, request: &Request) {
        if let Some(Change::Restart(id)) = change_of(request) {
            self.restarted.insert(id.clone());
        }
    }

    /// Checks the app after a step. Returns whether the scheduler may have changed it
    /// automatically.
    pub fn on_step(
        &mut self,
        cx: &mut Context<'_>,
        view: &AppView,
        before: &AppView,
        truth: &mut Truth,
    ) -> bool {
        let old = &before.definition;
        let new = &view.definition;
        let id = &new.app.id;
        if old.app.secrets.is_empty() || old.version == new.version {
            return false;
        }
        let left = (id.clone(), old.last_config_change_at);
        let config = (id.clone(), new.last_config_change_at);
        truth.restarted.insert(id.clone());
        if let Some(failed_deployment) = &view.failed_deployment
            && view.failed_deployment != before.failed_deployment
        {
            truth.undone.insert(left.clone());
            if matches!(
                failed_deployment.outcome,
                Outcome::Reverted(_) | Outcome::Failed
            ) {
                self.reverted.insert(id.clone());
            }
            if matches!(failed_deployment.outcome, Outcome::Reverted(_))
                && self.restarts.contains(&left)
            {
                cx.probe("services.secret-reverted");
                self.recovered.insert(config.clone());
                self.to_harm = Some(id.clone());
            }
        }
        let is_bad = self.bad.contains(&self.version);
        if new.restarted_at == new.version && !self.restarted.contains(id) && is_bad {
            self.restarts.insert(config);
        }
        true
    }

    pub fn on_operation(&self, cx: &mut Context<'_>, operation: &OfferOperation) -> Verdict {
        for info in operation.tasks() {
            let instance = Task::instance_of(&info.task_id);
            let Some(task) = services(cx).and_then(|leader| leader.task(&instance)) else {
                continue;
            };
            let id = task.app_id();
            let task_id = &task.id;
            let config = (id.clone(), task.definition.last_config_change_at);
            match pin(info) {
                None if self.recovered.contains(&config) => {
                    return Err((PROMISE, format!("{task_id} gets the value that has failed")));
                }
                Some(version) if self.keep == 0 || !self.reverted.contains(id) => {
                    return Err((PROMISE, format!("{task_id} revives the version {version}")));
                }
                Some(_) => cx.probe("services.previous-secret-launched"),
                None => {}
            }
        }
        Ok(())
    }

    pub fn on_process_start(&self, cx: &mut Context<'_>, process: &Process, app: &App) {
        let kept = pin(&process.task).filter(|version| self.history().contains(version));
        if !app.secrets.is_empty() && self.bad.contains(&kept.unwrap_or(self.version)) {
            cx.end_process(&process.task.task_id, 1);
        }
    }
}
