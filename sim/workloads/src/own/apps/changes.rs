//! Executes the steps that change apps, and measures their deployments.

use super::{AppOrder, AppUsers, Context, Due};
use crate::own::requests::Answered;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AppChange, Change, Command, Control, Error, Mode, Outcome, PathId, Phase, Request, Services,
    Version,
};
use tepui_core::procedure::ProcedureId;
use tepui_sim::replicated::Finding;
use tepui_sim::scenario::Behaviour;
use tepui_sim::units::show_duration;

/// The maximum number of step results that are listed, because a step may repeat indefinitely.
const FINDINGS_MAX: usize = 100;
/// The longest time until a simulated user promotes canaries that are ready.
const PROMOTES_WITHIN: Duration = Duration::from_secs(1);

/// The purpose of a request.
#[derive(Debug)]
pub(super) enum Label {
    Start,
    /// The request carries out a step of the scenario: the one in the last entry of
    /// [`Changes::open`].
    Step,
    Promotion,
    /// The request starts this operation on a volume.
    Operation(ProcedureId),
}

/// A step of the scenario whose deployment is still in progress.
#[derive(Debug)]
struct Open {
    /// The name of the step, such as `deploy /shop`.
    name: String,
    since: Duration,
    apps: BTreeSet<PathId>,
    /// Whether the step changed anything. False if the scheduler already had the step's
    /// definitions.
    has_effect: bool,
    /// The version that the root group had before this step.
    after: Version,
    /// Whether the scenario deliberately deploys a program that does not work.
    is_meant_to_fail: bool,
}

impl Open {
    /// Describes how the step's deployment ended, and whether that fails the run.
    fn result(&self, leader: &Services, took: Duration) -> (String, bool) {
        let unsuccessful = self
            .apps
            .iter()
            .filter_map(|id| leader.app(id)?.failed_deployment);
        let failures = unsuccessful.filter(|one| {
            one.version > self.after
                && matches!(one.outcome, Outcome::Failed | Outcome::Reverted(_))
        });
        let took = show_duration(took);
        // If several apps have failed, report one that was not rolled back, because that is the
        // worse outcome.
        match failures.max_by_key(|one| one.outcome == Outcome::Failed) {
            Some(one) if one.outcome == Outcome::Failed => {
                (format!("failed after {took}. {}", one.why), true)
            }
            Some(one) => (
                format!("rolled back after {took}. {}", one.why),
                !self.is_meant_to_fail,
            ),
            None if self.has_effect => (format!("done after {took}"), false),
            None => ("nothing changed, so no task was replaced".into(), false),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The steps that are due but wait for earlier requests: the index of each step, and since when
    /// it has been waiting.
    pub due: VecDeque<(usize, Duration)>,
    open: Vec<Open>,
    /// Whether a [`Due::Promote`] wake-up is scheduled.
    is_watching: bool,
    pub done: u64,
    pub longest: Duration,
    pub findings: Vec<Finding>,
}

impl Changes {
    pub fn is_deploying(&self, app: &PathId) -> bool {
        self.open.iter().any(|open| open.apps.contains(app))
    }

    pub fn record(&mut self, cx: &mut Context<'_>, demand: String, found: String, is_broken: bool) {
        cx.note(|| format!("{demand}: {found}"));
        cx.gauge("deployments".into(), self.open.len());
        // The first failure is kept even if the list is full, because it decides the verdict.
        let is_first = is_broken && self.findings.iter().all(|one| one.broken_at.is_none());
        if is_first || self.findings.len() < FINDINGS_MAX {
            self.findings.push(Finding {
                demand,
                found,
                broken_at: is_broken.then(|| cx.now()),
            });
        }
    }
}

fn one_app(id: &PathId, change: AppChange) -> Change {
    let apps = vec![(id.clone(), change)];
    let mode = Mode::Update;
    Change::Apps { apps, mode }
}

/// The request that `tepui rollback` would send.
fn roll_back(cx: &Context<'_>, leader: &Services, id: &PathId) -> Option<Change> {
    if let Some(deployment) = leader.app(id)?.deployment {
        return Some(Change::Rollback(deployment));
    }
    let version = leader.app_history(cx.leader_now()?, id)?.rollback_to?;
    Some(one_app(id, AppChange::Revert(version)))
}

impl AppUsers {
    /// Starts the next step that is due. Call this only while no request is pending.
    pub(super) fn proceed_with_steps(&mut self, cx: &mut Context<'_>, leader: &Services) {
        if self.changes.open.is_empty() && self.changes.due.is_empty() {
            return;
        }
        let running = leader.deployments();
        let locked: BTreeSet<PathId> = running
            .iter()
            .flat_map(|view| &view.deployment.apps)
            .map(|app| app.id.clone())
            .collect();
        let is_done = |open: &mut Open| open.apps.is_disjoint(&locked);
        for open in Vec::from_iter(self.changes.open.extract_if(.., is_done)) {
            let took = cx.now() - open.since;
            self.changes.done += 1;
            self.changes.longest = self.changes.longest.max(took);
            let (found, is_broken) = open.result(leader, took);
            self.changes.record(cx, open.name, found, is_broken);
            cx.occur("deployment-done");
        }
        while self.start.is_done()
            && self.requests.is_empty()
            && let Some(&(index, since)) = self.changes.due.front()
            && (self.changes.open.is_empty() || !self.script.waiting_steps.contains(&index))
        {
            self.changes.due.pop_front();
            self.begin_step(cx, leader, index, since);
        }
        let mut afters = running
            .iter()
            .flat_map(|view| &view.deployment.apps)
            .flat_map(|app| &app.after);
        if afters.any(|after| after.app.rollout.canaries > 0)
            && !std::mem::replace(&mut self.changes.is_watching, true)
        {
            self.plan(cx, PROMOTES_WITHIN, Due::Promote);
        }
    }

    /// Promotes canaries that are ready and would otherwise wait forever.
    pub(super) fn promote(&mut self, cx: &mut Context<'_>) {
        self.changes.is_watching = false;
        let Some((leader, now)) = cx.leader().zip(cx.leader_now()) else {
            return;
        };
        let waits = |id: &&PathId| {
            let rollout = leader.rollout(now, id);
            rollout.is_some_and(|one| {
                one.phase == Phase::AwaitingPromotion && one.promotes_in.is_none()
            })
        };
        let mut apps = self.changes.open.iter().flat_map(|open| &open.apps);
        let waiting = apps.find(waits).and_then(|id| leader.app(id)?.deployment);
        if self.requests.is_empty()
            && let Some(id) = waiting
        {
            let request = Request::command(Command::Control(id, Control::Promote { force: false }));
            self.requests.push(cx, Label::Promotion, request);
        } else {
            self.proceed(cx);
        }
    }

    fn begin_step(&mut self, cx: &mut Context<'_>, leader: &Services, i: usize, since: Duration) {
        let script = Arc::clone(&self.script);
        let mut is_meant_to_fail = false;
        let (verb, apps, requests) = match &script.steps[&i] {
            AppOrder::Deploy(requests, behave) => {
                self.programs.on_deploy(leader, &script, behave);
                let fails = |one: &Behaviour| {
                    one.never_healthy || one.runs_for.or(one.hangs_after).is_some()
                };
                is_meant_to_fail = behave.values().any(fails);
                ("deploy", behave.keys().collect(), requests.clone())
            }
            AppOrder::Scale(id, instances) => {
                let change = one_app(id, AppChange::Scale(*instances));
                ("scale", vec![id], vec![vec![change]])
            }
            AppOrder::Restart(id) => {
                let change = Change::Restart(id.clone());
                ("restart_app", vec![id], vec![vec![change]])
            }
            AppOrder::Volume(order) => return self.begin_operation(cx, leader, order, since),
            AppOrder::RollBack(id) => {
                let request = roll_back(cx, leader, id).map(|change| vec![change]);
                ("roll_back", vec![id], Vec::from_iter(request))
            }
        };
        let name = match apps[..] {
            [] => verb.to_owned(),
            [app] => format!("{verb} {app}"),
            [app, ..] => format!("{verb} {app} and {} more", apps.len() - 1),
        };
        if requests.is_empty() {
            let found = "refused: no other definition of the app has ever been ready".into();
            return self.changes.record(cx, name, found, true);
        }
        let apps: BTreeSet<PathId> = apps.into_iter().cloned().collect();
        apps.iter().for_each(|app| self.serving.end_excuse(app));
        let is_cancelled = |open: &mut Open| !open.apps.is_disjoint(&apps);
        let cancelled = Vec::from_iter(self.changes.open.extract_if(.., is_cancelled));
        cx.note(|| name.clone());
        self.changes.open.push(Open {
            name,
            since,
            apps,
            has_effect: false,
            after: (leader.group(&PathId::root()))
                .map_or_else(Version::default, |root| root.version),
            is_meant_to_fail,
        });
        cx.gauge("deployments".into(), self.changes.open.len());
        for open in cancelled {
            let took = cx.now() - open.since;
            self.changes.longest = self.changes.longest.max(took);
            let found = format!("superseded after {}", show_duration(took));
            self.changes.record(cx, open.name, found, false);
        }
        for changes in requests {
            self.send(cx, Label::Step, changes);
        }
    }

    pub(super) fn on_answered(&mut self, cx: &mut Context<'_>, one: Answered<Services, Label>) {
        if let Some(leader) = cx.leader() {
            self.serving.on_changed(leader);
        }
        if let Label::Operation(id) = &one.label {
            return self.on_operation_started(cx, id, one.answer);
        }
        if matches!(one.label, Label::Promotion) {
            // The promotion is rejected while the canaries of another app are not ready, and is
            // then retried.
            if matches!(one.answer, Ok(Ok(_))) {
                let found =
                    "as soon as they were ready, because autoPromoteSeconds is not set".into();
                (self.changes).record(cx, "canaries promoted".into(), found, false);
            }
            return;
        }
        let is_step = matches!(one.label, Label::Step);
        // If the request was retried, its first attempt may have made the change, even if the retry
        // reports no change.
        if is_step && let Some(open) = self.changes.open.last_mut() {
            open.has_effect |= one.was_repeated;
        }
        let why = match one.answer {
            // This rollback was retried, and its first attempt has already ended the deployment.
            // That is not an error.
            Ok(Err(Error::NoDeployment(_))) if one.was_repeated => None,
            Ok(Err(error)) => Some(refusal(&error)),
            Err(why) => Some(why),
            Ok(Ok(reply)) => {
                // Take the apps from the deployment, because deploying a group also affects the
                // apps that it removes.
                if is_step
                    && let Some(changed) = reply.changed()
                    && let Some(open) = self.changes.open.last_mut()
                {
                    let apps = changed.deployment.apps.iter();
                    open.has_effect |= apps.len() > 0 || !changed.volumes.is_empty();
                    open.apps.extend(apps.map(|app| app.id.clone()));
                }
                None
            }
        };
        if let Some(why) = why {
            let is_last = is_step && self.requests.is_empty();
            let name = match self.changes.open.last() {
                Some(open) if is_step => open.name.clone(),
                _ => String::from("deploy"),
            };
            self.changes.open.pop_if(|_| is_last);
            (self.changes).record(cx, name, format!("refused: {why}"), true);
        } else if is_step && self.requests.is_empty() {
            cx.occur("deployment-started");
        }
    }
}

/// Why the scheduler rejected a request, including each violated rule.
#[must_use]
pub fn refusal(error: &Error) -> String {
    let Error::Invalid(problems) = error else {
        return error.to_string();
    };
    let problems = problems
        .iter()
        .take(10)
        .map(|problem| format!("{}: {}", problem.path, problem.message));
    problems.collect::<Vec<_>>().join("; ")
}
