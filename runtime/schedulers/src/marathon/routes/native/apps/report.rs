//! Sorts the scheduler's plan by the changes of an order, and leaves out all secret values.

use super::data::Earlier;
use super::order::{ParsedOrder, Resolved, Target};
use crate::hints::Hints;
use crate::marathon::error::Error;
use crate::marathon::request::Embed;
use crate::marathon::routes::intents::Author;
use crate::marathon::routes::rights::sees;
use crate::marathon::routes::snapshot::Deployments;
use crate::marathon::write::status::Context;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_api::change::words::apps::{Effect, Part, Plan, Remark, Started, Subject};
use tepui_api::change::{Change as Ordered, differences};
use tepui_api::schedulers::protocol::Order;
use tepui_api::schedulers::{FailedDeployment, GroupDetail, GroupOutline, definitions};
use tepui_apps::{
    ActionKind, App, AppChange, AppDifference, AppView, Change, Changed, Command, Control,
    Definition, Deployment, DeploymentId, Effect as Planned, Error as Rejected, Intent, PathId,
    Plan as CorePlan, Publication, RefusalReason, Release, Services,
};
use tepui_core::time::Now;
use tepui_process::access::Caller;

/// How many apps of a deployment's current step a plan describes.
const PROGRESS_MAX: usize = 10;

/// A plan, with all that its report needs from the state in which it was made.
pub struct Facts {
    pub plan: CorePlan,
    subjects: Vec<SubjectFacts>,
    /// For a pause, a resumption or a promotion: the deployment's state.
    controlled: Option<(Control, Deployments)>,
    earlier: Earlier,
    balancers: usize,
    /// What a group has now, if its definition is the only change.
    members: Option<Members>,
}

struct Members {
    apps: Vec<Arc<Definition>>,
    volumes: Vec<String>,
}

impl Members {
    fn read(services: &Services, group: &PathId, caller: &Caller) -> Members {
        let apps = services.apps(group).into_iter().map(|view| view.definition);
        let apps = apps.filter(|one| sees(caller, &one.app.id));
        let prefix = format!("{}/", group.as_str().trim_end_matches('/'));
        let volumes = services.named_volumes().into_iter().map(|view| view.id);
        let volumes = volumes.filter(|id| sees(caller, id)).map(|id| id.shown());
        Members {
            apps: apps.take(GroupDetail::MEMBERS_MAX).collect(),
            volumes: volumes.filter(|name| name.starts_with(&prefix)).collect(),
        }
    }

    fn outline(&self) -> GroupOutline {
        let mut outline = GroupOutline {
            volumes: self.volumes.clone(),
            ..GroupOutline::default()
        };
        for one in &self.apps {
            outline.add(one.app.id.to_string(), &definitions::written(one));
        }
        outline
    }
}

/// What one change is about, before it is applied.
pub struct SubjectFacts {
    pub target: Target,
    hints: Hints,
    exists: bool,
    /// The app or pod that the change names.
    pub view: Option<AppView>,
    /// Whether the app's rolling update has canaries that are not promoted yet.
    pub has_canaries: bool,
    /// The definitions that the change asks for. The scheduler may complete them.
    pub wanted: Vec<Arc<App>>,
    /// The version to which the change reverts.
    version: String,
    /// The release to which the change returns.
    restored: Option<Arc<Release>>,
    /// The last deployment of an app that has not recovered from its failure.
    failure: Option<FailedDeployment>,
    /// Whether a deployment that the change takes over has one of its apps.
    takes_over: bool,
}

/// Whether the definitions differ. A deployment also includes the apps that it only waits for.
pub fn differs(app: &AppDifference) -> bool {
    app.before.as_ref().map(|one| &one.app) != app.after.as_ref().map(|one| &one.app)
}

impl Target {
    /// Whether the app, group or named volume `id` is this target, or part of it.
    fn has(&self, id: &PathId) -> bool {
        match self {
            Target::App(own) => own == id,
            Target::Group(own) => own.contains(id),
            Target::Deployment(_) => true,
        }
    }
}

impl Facts {
    /// Plans an order. Runs in the scheduler's loop. Also returns the intent that applies it.
    pub fn read(
        services: &Services,
        now: Now,
        author: &Author,
        order: ParsedOrder,
    ) -> Result<(Facts, Intent), Error> {
        let Resolved {
            mut intent,
            targets,
        } = order.resolve(services, author)?;
        // A preview lists all volumes that need an order, including those that have one.
        let start_empty = std::mem::take(&mut intent.start_empty);
        let plan = author.plan(services, &intent, now)?;
        intent.start_empty = start_empty;
        refuse_if_locked(services, &plan, &targets)?;
        let mut subjects = Vec::new();
        for (index, (target, hints)) in targets.into_iter().enumerate() {
            let mut subject = SubjectFacts::read(services, now, &plan, target, hints);
            if let Some(change) = intent.changes.get(index) {
                subject.read_wanted(services, change);
            }
            subjects.push(subject);
        }
        let controlled = match &intent.command {
            Some(Command::Control(id, control)) => {
                let embed = Embed {
                    tepui: true,
                    ..Embed::default()
                };
                let state = Deployments::read(services, now, &author.caller, embed, Some(id));
                Some((*control, state))
            }
            _ => None,
        };
        let members = match &intent.changes[..] {
            [Change::Group { group, .. }] => {
                Some(Members::read(services, &group.id, &author.caller))
            }
            _ => None,
        };
        let mut facts = Facts {
            earlier: Earlier::read(services, &plan, &author.caller),
            balancers: services.balancers().len(),
            plan,
            subjects,
            controlled,
            members,
        };
        facts.mark_takeovers(services);
        Ok((facts, intent))
    }

    fn mark_takeovers(&mut self, services: &Services) {
        let is_taken_over = |id: DeploymentId| self.plan.effects.contains(&Planned::TakeOver(id));
        let mut indexes = Vec::new();
        for app in self
            .plan
            .changed
            .iter()
            .flat_map(|one| &one.deployment.apps)
        {
            let locking = services.app(&app.id).and_then(|view| view.deployment);
            if locking.is_some_and(is_taken_over) {
                indexes.push(self.index_of(&app.id).unwrap_or(0));
            }
        }
        for index in indexes {
            self.subjects[index].takes_over = true;
        }
    }

    /// The deployment that the order lets continue.
    pub fn continued(&self) -> Option<Started> {
        let (control, state) = self.controlled.as_ref()?;
        let (view, _) = state.iter().next()?;
        (*control != Control::Pause).then(|| Started {
            deployment: view.deployment.id.to_string(),
            version: view.deployment.version.to_string(),
            release: None,
        })
    }

    /// The change that is about `id`: that of the app itself, or else of the nearest group around
    /// it. Among equals, the last one decides, as in the scheduler.
    fn index_of(&self, id: &PathId) -> Option<usize> {
        let targets = self.subjects.iter().map(|one| &one.target).enumerate();
        let about = targets.filter(|(_, target)| target.has(id));
        let nearest = about.max_by_key(|(_, target)| match target {
            Target::App(own) | Target::Group(own) => own.as_str().len(),
            Target::Deployment(_) => 0,
        });
        nearest.map(|(index, _)| index)
    }

    pub fn report(&self, order: &Order, caller: &Caller, reclaims_early: bool) -> Plan {
        let mut plan = Plan {
            basis: self.plan.basis.to_string(),
            parts: self.subjects.iter().map(SubjectFacts::part).collect(),
            is_paused: false,
            balancers: self.balancers,
        };
        if let Some((control, state)) = &self.controlled {
            add_progress(&mut plan, *control, state);
        }
        let Some(changed) = &self.plan.changed else {
            return plan;
        };
        plan.is_paused = changed.is_paused;
        let parts = &mut plan.parts;
        parts[0].current = self.members.as_ref().map(Members::outline);
        self.mark_changed(parts, changed);
        // What no change names, such as a step that runs again, follows from a changed one.
        let cause = parts.iter().position(|part| !part.is_unchanged);
        let index_of = |id: &PathId| self.index_of(id).or(cause).unwrap_or(0);
        // These come first, because a preview shortens a long list.
        for effect in &self.plan.effects {
            if let Planned::StopForStep { app, step } = effect {
                let part = &mut parts[index_of(step)];
                part.effects.push((app.to_string(), Effect::StopForStep));
            }
        }
        for (app, effect) in self.effects(changed) {
            let part = &mut parts[index_of(app)];
            part.effects.push((app.to_string(), effect));
        }
        super::data::add(parts, changed, &self.earlier, &index_of);
        for hint in &changed.hints {
            let text = hint.text_for(|app| sees(caller, app));
            // A hint begins with the id of its subject, which only decides where it is shown.
            let about = text
                .split_once(':')
                .and_then(|(id, _)| PathId::parse(id).ok());
            let index = about.map_or(0, |id| index_of(&id));
            self.subjects[index].hints.add(text);
        }
        self.add_backups(parts, &index_of);
        for ((part, subject), change) in parts.iter_mut().zip(&self.subjects).zip(&order.changes) {
            part.hints = subject.hints.list();
            subject.add_comparison(part, change, changed, &self.plan.effects);
            super::remarks::add(part, subject, change, changed);
            if let (Ordered::Destroy { wipe, .. }, Some(view)) = (change, &subject.view) {
                let app = &view.definition.app;
                (self.earlier).add_fate(part, app, changed, *wipe, reclaims_early);
            }
        }
        plan
    }

    fn mark_changed(&self, parts: &mut [Part], changed: &Changed) {
        if let [only] = parts {
            only.is_unchanged = changed.is_unchanged;
            return;
        }
        let apps = changed.deployment.apps.iter().filter(|app| differs(app));
        let mut ids = Vec::from_iter(apps.map(|app| &app.id));
        ids.extend(changed.volumes.iter().map(|volume| &volume.id));
        for effect in &self.plan.effects {
            if let Planned::Replace { app: id, .. }
            | Planned::RunStep(id)
            | Planned::CreateGroup(id)
            | Planned::UpdateGroup(id)
            | Planned::RemoveGroup(id) = effect
            {
                ids.push(id);
            }
        }
        parts.iter_mut().for_each(|part| part.is_unchanged = true);
        for index in ids.into_iter().filter_map(|id| self.index_of(id)) {
            parts[index].is_unchanged = false;
        }
    }

    /// What happens to the instances of each app, in the order of the deployment's steps.
    fn effects<'a>(&'a self, changed: &'a Changed) -> Vec<(&'a PathId, Effect)> {
        // An app's later effect says more: a new step is created, and then runs.
        let all = self.plan.effects.iter();
        let of_instances = all.filter_map(|one| super::remarks::of_instances(one, changed));
        let mut by_app = BTreeMap::new();
        for (app, effect) in of_instances {
            by_app.insert(app, effect);
        }
        let mut effects = Vec::new();
        let actions = changed.deployment.steps.iter().flatten();
        for action in actions.filter(|action| action.kind != ActionKind::Start) {
            let effect = by_app.remove(&action.app).unwrap_or(Effect::Awaited);
            effects.push((&action.app, effect));
        }
        // Overriding the number that autoscaling has chosen needs no step.
        effects.extend(by_app);
        effects
    }

    fn add_backups(&self, parts: &mut [Part], index_of: &dyn Fn(&PathId) -> usize) {
        for effect in &self.plan.effects {
            let (owner, remark) = match effect {
                Planned::EndBackups(owner) => (owner, Remark::BackupsEnd),
                Planned::ShortenBackups { owner, keep } => (owner, Remark::BackupsExpire(*keep)),
                _ => continue,
            };
            let index = index_of(owner);
            parts[index]
                .remarks
                .push(match &self.subjects[index].target {
                    Target::App(id) if id == owner => remark,
                    _ => Remark::OfMember(owner.shown(), Box::new(remark)),
                });
        }
    }
}

/// Refuses an order that would have to wait for a deployment, and names the target that waits.
fn refuse_if_locked(
    services: &Services,
    plan: &CorePlan,
    targets: &[(Target, Hints)],
) -> Result<(), Error> {
    let (Some(changed), Some(Rejected::Locked(_))) = (&plan.changed, &plan.blocked_by) else {
        return Ok(());
    };
    let mut locked = Vec::from_iter(changed.deployment.apps.iter().map(|app| &app.id));
    locked.extend(changed.apps.iter().map(|one| &one.app.id));
    locked.retain(|id| {
        services
            .app(id)
            .is_some_and(|view| view.deployment.is_some())
    });
    let mut named = targets.iter().filter_map(|(target, _)| match target {
        Target::App(id) | Target::Group(id) => Some((target, id)),
        Target::Deployment(_) => None,
    });
    let waits = |(target, _): &(&Target, &PathId)| locked.iter().any(|app| target.has(app));
    let found = named.clone().find(waits);
    let Some((_, id)) = found.or(named.next()) else {
        return Ok(());
    };
    let text = format!("A deployment of {id} is in progress. Wait for it, or use --force.");
    Err(Rejected::Refused(RefusalReason::Deploying, text).into())
}

pub fn difference<'a>(deployment: &'a Deployment, id: &PathId) -> Option<&'a AppDifference> {
    let index = deployment.apps.binary_search_by(|app| app.id.cmp(id));
    deployment.apps.get(index.ok()?)
}

fn add_progress(plan: &mut Plan, control: Control, state: &Deployments) {
    let Some((view, current)) = state.iter().next() else {
        return;
    };
    plan.is_paused = view.is_paused && matches!(control, Control::Promote { .. });
    let part = &mut plan.parts[0];
    let current = current.into_iter().take(PROGRESS_MAX);
    part.remarks = current.map(|app| Remark::Progress(Box::new(app))).collect();
    if control != Control::Pause && !plan.is_paused {
        let staying = view
            .deployment
            .apps
            .iter()
            .filter(|app| app.after.is_some());
        part.effects = Vec::from_iter(staying.map(|app| (app.id.to_string(), Effect::Awaited)));
    }
}

impl SubjectFacts {
    fn read(
        services: &Services,
        now: Now,
        plan: &CorePlan,
        target: Target,
        hints: Hints,
    ) -> SubjectFacts {
        let (view, exists) = match &target {
            Target::App(id) => (services.app(id), services.stored_app(id).is_some()),
            Target::Group(id) => (
                None,
                !plan.effects.contains(&Planned::CreateGroup(id.clone())),
            ),
            Target::Deployment(_) => (None, true),
        };
        let rollout = view
            .as_ref()
            .and_then(|view| services.rollout(now, &view.definition.app.id));
        SubjectFacts {
            has_canaries: rollout.is_some_and(|rollout| rollout.canaries > 0),
            failure: view.as_ref().and_then(|view| failure(services, now, view)),
            target,
            hints,
            exists,
            view,
            wanted: Vec::new(),
            version: String::new(),
            restored: None,
            takes_over: false,
        }
    }

    fn read_wanted(&mut self, services: &Services, change: &Change) {
        match change {
            Change::Apps { apps, .. } => match &apps[0] {
                (_, AppChange::Replace(app)) => self.wanted.push(Arc::clone(app)),
                (id, AppChange::Revert(version)) => {
                    self.version = version.to_string();
                    let earlier = services.app_at(id, *version);
                    self.wanted.extend(earlier.map(|one| Arc::clone(&one.app)));
                }
                _ => {}
            },
            Change::RestoreRelease(project, number) => {
                self.restored = services.release(project, *number).ok().cloned();
                let all = self
                    .restored
                    .iter()
                    .flat_map(|one| services.definitions_of(one));
                self.wanted.extend(all.map(|one| Arc::clone(&one.app)));
            }
            Change::Group { group, .. } => {
                let mut groups = vec![group];
                while let Some(group) = groups.pop() {
                    let members = group.apps.iter().chain(&group.pods).flatten();
                    self.wanted.extend(members.cloned().map(Arc::new));
                    groups.extend(group.groups.iter().flatten());
                }
            }
            _ => {}
        }
    }

    /// The part of a plan that needs no comparison.
    fn part(&self) -> Part {
        let current = self.view.iter().map(|view| &view.definition.app);
        let subject = match &self.target {
            Target::App(_) if current.chain(&self.wanted).any(|app| app.pod.is_some()) => {
                Subject::Pod
            }
            Target::App(_) => Subject::App,
            Target::Group(_) => Subject::Group,
            Target::Deployment(plan) => Subject::Deployment {
                app: plan
                    .apps
                    .first()
                    .map(|app| app.id.to_string())
                    .unwrap_or_default(),
                app_count: plan.apps.len(),
            },
        };
        let publishes = |app: &Arc<App>| !app.routing.published.is_empty();
        let mut part = Part {
            subject,
            is_new: !self.exists,
            takes_over: self.takes_over,
            version: self.version.clone(),
            restored: self.restored.as_ref().map(|one| one.number),
            reverted: (self.restored.as_ref())
                .and_then(|one| super::release::as_definition(one, &self.wanted)),
            uses_balancers: self.wanted.iter().any(publishes),
            ..Part::default()
        };
        if let Target::Group(_) = self.target {
            for app in &self.wanted {
                let addresses = app.routing.published.iter().map(Publication::address);
                (part.public).extend(addresses.map(|address| (address, app.id.to_string())));
                if app.is_bound_to_host() && !app.is_step() {
                    part.bound.push(app.id.to_string());
                }
            }
        }
        part
    }

    /// Adds the numbers of instances and the changed settings, if the change is about one app.
    fn add_comparison(
        &self,
        part: &mut Part,
        change: &Ordered,
        changed: &Changed,
        all: &[Planned],
    ) {
        let id = match &self.target {
            Target::App(id) => id,
            Target::Deployment(plan) if plan.apps.len() == 1 => &plan.apps[0].id,
            _ => return,
        };
        let before = self.view.as_ref().map_or(0, |view| view.instances);
        let after = all.iter().find_map(|effect| match effect {
            Planned::Create { app, instances: to }
            | Planned::Scale { app, to, .. }
            | Planned::Replace { app, to, .. } => (app == id).then_some(*to),
            _ => None,
        });
        let after = after.unwrap_or(before);
        part.instances = [before, after];
        part.is_autoscaled = self.wanted.iter().any(|app| app.autoscale.is_some());
        if part.is_unchanged && change.definition().is_some() {
            part.failed_before.clone_from(&self.failure);
        }
        let is_revert = matches!(change, Ordered::Revert { .. } | Ordered::Rollback { .. });
        if (is_revert || change.definition().is_some())
            && let Some(found) = difference(&changed.deployment, id)
            && let (Some(old), Some(new)) = (&found.before, &found.after)
        {
            let mut old = App::clone(&old.app);
            let mut new = App::clone(&new.app);
            // For an autoscaled app, the number of instances is a change only if it is neither the
            // defined nor the current one.
            if part.is_autoscaled {
                new.instances = after;
            }
            if old.autoscale.is_some() && self.view.is_some() && before == new.instances {
                old.instances = before;
            }
            let written = change.definition().unwrap_or(&serde_json::Value::Null);
            part.settings = differences::of_apps(&old, &new, written);
            if let Ordered::Revert { .. } = change {
                new.take_program();
                new.set_program("reverted");
                part.reverted = Some(tepui_formats::write_app(&new));
            }
        }
    }
}

/// The app's last deployment, if that has failed and instances are still missing or outdated.
fn failure(services: &Services, now: Now, view: &AppView) -> Option<FailedDeployment> {
    view.failed_deployment.as_ref()?;
    let progress = Context::read(services, now, Embed::default(), &[]).progress(view);
    let is_short = progress.serving < view.instances || progress.outdated > 0;
    let last = progress.failed_deployment?;
    (is_short && last.is_current && last.outcome == "failed").then_some(last)
}
