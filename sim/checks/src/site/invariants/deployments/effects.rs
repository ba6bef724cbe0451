//! Computes the effect that each request must have, and checks that the leader's state shows this
//! effect once the request is answered.

use crate::operator::model::Verdict;
use crate::plans::{change_of, command_of};
use crate::site::{Context, services};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_apps::{
    ActionKind, Answer, App, AppChange, AppView, Change, Changed, Command, Control, DeploymentView,
    Error, Force, KillCause, Mode, PathId, Request, Selection, Services, Task, Version,
};

const PROMISE: &str = "services.requests-achieve-their-purpose";

/// A small limit on stored versions, so that old versions are dropped.
pub(crate) const VERSIONS_MAX: usize = 5;

type Apps = BTreeMap<PathId, Arc<App>>;

/// The stored state when a request was sent.
#[derive(Debug)]
struct Snapshot {
    term: Option<u64>,
    version: Version,
    views: Vec<AppView>,
    deployments: Vec<DeploymentView>,
    listed: BTreeMap<PathId, Vec<Version>>,
}

#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The state before the request, or `None` if the leader had writes that were not stored yet.
    before: Option<Snapshot>,
    /// For each version of the root group that users have seen, the apps that it contained.
    roots: BTreeMap<Version, Apps>,
    versions: BTreeMap<(PathId, Version), Arc<App>>,
}

/// The fields of an app that users set, excluding the fields that the scheduler fills in.
fn settings(app: &App) -> impl PartialEq + std::fmt::Debug {
    (
        (app.instances, &app.env, &app.labels, &app.cmd, app.cpus),
        (app.upgrade, app.backoff, app.unreachable, app.rollout),
        (app.kill_selection, app.kill_grace, app.autoscale),
        (&app.constraints, &app.dependencies),
    )
}

fn apps(views: &[AppView]) -> Apps {
    let all = views.iter().map(|view| &view.definition.app);
    all.map(|app| (app.id.clone(), Arc::clone(app))).collect()
}

fn require(holds: bool, found: impl FnOnce() -> String) -> Verdict {
    match holds {
        true => Ok(()),
        false => Err((PROMISE, found())),
    }
}

pub(crate) fn is_selected(selection: &Selection, task: &Task) -> bool {
    match selection {
        Selection::Task(_, id) => *id == task.id,
        Selection::Tasks(ids) => ids.contains(&task.id),
        Selection::App { id, host } => {
            id == task.app_id() && host.iter().all(|host| *host == task.agent.hostname)
        }
    }
}

impl Snapshot {
    fn selected<'a>(&'a self, selection: &'a Selection) -> impl Iterator<Item = &'a Arc<Task>> {
        let tasks = self.views.iter().flat_map(|view| view.tasks.values());
        tasks.filter(|task| is_selected(selection, task))
    }

    /// Checks that each changed app has gained one version, and that its most recent earlier
    /// versions are kept.
    fn versions_follow(&self, leader: &Services, changed: &Changed) -> Verdict {
        for app in &changed.deployment.apps {
            let (Some(after), id) = (&app.after, &app.id) else {
                continue;
            };
            let mut expected = self.listed.get(id).cloned().unwrap_or_default();
            expected.insert(0, changed.deployment.version);
            expected.truncate(VERSIONS_MAX);
            let listed = leader.app_versions(id).unwrap_or_default();
            let is_readable = listed.iter().all(|one| leader.app_at(id, *one).is_ok());
            require(listed == expected && is_readable, || {
                format!("{id} lists {listed:?}, not {expected:?}")
            })?;
            let is_scaled = app
                .before
                .iter()
                .all(|one| one.app.instances != after.app.instances);
            require(!is_scaled || after.last_scaling_at == after.version, || {
                format!("{id} does not show that it was scaled")
            })?;
        }
        Ok(())
    }

    fn are_killed(&self, selection: &Selection, leader: &Services) -> Verdict {
        for task in self.selected(selection) {
            let is_ending = leader.task(&task.id).is_none_or(|now| now.kill.is_some());
            require(is_ending, || format!("{} is not being killed", task.id))?;
        }
        Ok(())
    }
}

impl Effects {
    pub fn on_request(&mut self, cx: &Context<'_>, leader: &Services) {
        self.before = None;
        let root = PathId::root();
        if !cx.is_stored() {
            return;
        }
        let Some(group) = leader.group(&root) else {
            return;
        };
        let views = leader.apps(&root);
        self.roots.insert(group.version, apps(&views));
        let mut listed = BTreeMap::new();
        for definition in views.iter().map(|view| &view.definition) {
            let id = &definition.app.id;
            listed.insert(id.clone(), leader.app_versions(id).unwrap_or_default());
            let key = (definition.app.id.clone(), definition.version);
            self.versions.insert(key, Arc::clone(&definition.app));
        }
        self.before = Some(Snapshot {
            term: cx.term(),
            version: group.version,
            views,
            listed,
            deployments: leader.deployments(),
        });
    }

    /// Checks the effect of a request. `is_guarded` means that deployments may fail or be paused in
    /// this run.
    pub fn on_answer(
        &self,
        cx: &Context<'_>,
        request: &Request,
        answer: &Answer,
        is_guarded: bool,
    ) -> Verdict {
        let (Some(before), Some(leader)) = (&self.before, services(cx)) else {
            return Ok(());
        };
        let is_same_term = cx.term() == before.term;
        let deployment = |id| {
            let mut all = leader.deployments().into_iter();
            all.find(|one| one.deployment.id == id)
        };
        match (request, answer) {
            (Request::Apply { intent, .. }, Err(Error::Locked(_))) => {
                let may_conflict = is_guarded || !before.deployments.is_empty();
                require(may_conflict && intent.force == Force::Never, || {
                    "a change is refused because of a deployment".into()
                })
            }
            (_, Ok(reply))
                if let Some((change, changed)) = change_of(request).zip(reply.changed()) =>
            {
                if is_guarded && matches!(change, Change::Rollback(_)) {
                    // The result is not predicted here, because a rollback skips the versions that
                    // were never approved.
                    return Ok(());
                }
                self.on_changed(leader, before, change, changed)
            }
            (Request::Kill { tasks, .. }, Ok(_)) => before.are_killed(tasks, leader),
            (_, Ok(_)) if let Some(Command::Cancel(id)) = command_of(request) => {
                require(deployment(id.clone()).is_none(), || {
                    format!("deployment {id} is not cancelled")
                })
            }
            (_, Ok(_))
                if let Some(Command::Control(id, control)) = command_of(request)
                    && matches!(control, Control::Pause | Control::Resume) =>
            {
                let is_paused = *control == Control::Pause;
                let obeys = deployment(id.clone()).is_none_or(|one| one.is_paused == is_paused);
                require(obeys, || format!("deployment {id} ignores {control:?}"))
            }
            // Check a move only within the same term, because moves are not stored and a new leader
            // has no record of them.
            (Request::Move(moves), Ok(_)) if is_same_term => {
                let mut tasks = moves.iter().filter_map(|(id, _)| leader.task(id));
                require(tasks.all(|task| task.is_evacuating), || {
                    format!("{moves:?} has no effect")
                })
            }
            (Request::Subscribe(url) | Request::Unsubscribe(url), Ok(_)) => {
                let is_wanted = matches!(request, Request::Subscribe(_));
                require(leader.callbacks().contains(url) == is_wanted, || {
                    format!("the callbacks are {:?}", leader.callbacks())
                })
            }
            _ => Ok(()),
        }
    }

    fn on_changed(
        &self,
        leader: &Services,
        before: &Snapshot,
        change: &Change,
        changed: &Changed,
    ) -> Verdict {
        let root = PathId::root();
        let plan = &changed.deployment;
        let versions = leader.group_versions(&root).unwrap_or_default();
        let expected_versions = match changed.is_unchanged {
            true => vec![before.version],
            false => vec![plan.version, before.version],
        };
        // Skip the check if another change, such as an automatic rollback or a restart for a
        // secret, has happened in between.
        if !versions.starts_with(&expected_versions) {
            return Ok(());
        }
        before.versions_follow(leader, changed)?;
        let shown = apps(&leader.apps(&root));
        let mut expected = apps(&before.views);
        match change {
            Change::Apps { apps, mode } => {
                for (id, _) in apps {
                    let refused = match expected.contains_key(id) {
                        true => Mode::Create,
                        false => Mode::Update,
                    };
                    require(*mode != refused, || format!("{mode:?} of {id} is accepted"))?;
                }
            }
            Change::Restart(id) if expected.get(id).is_some_and(|app| app.instances > 0) => {
                let mut actions = plan.steps.iter().flatten();
                let is_planned = actions.any(|one| one.kind == ActionKind::Restart);
                let restarted_at = leader.app(id).map(|view| view.definition.restarted_at);
                require(is_planned && restarted_at == Some(plan.version), || {
                    format!("{id} is not restarted")
                })?;
            }
            Change::KillAndScale(tasks) => before.are_killed(tasks, leader)?,
            _ => {}
        }
        if self.apply(leader, before, change, &mut expected).is_none() {
            return Ok(());
        }
        for id in expected.keys().chain(shown.keys()) {
            let [wanted, stored] = [&expected, &shown].map(|all| all.get(id).map(|a| settings(a)));
            require(wanted == stored, || {
                format!("{id} should be {wanted:?}, but is {stored:?}")
            })?;
        }
        Ok(())
    }

    /// Applies the requested change to `apps`. Returns `None` if users cannot predict the result.
    fn apply(
        &self,
        leader: &Services,
        before: &Snapshot,
        change: &Change,
        apps: &mut Apps,
    ) -> Option<()> {
        match change {
            Change::Apps { apps: changes, .. } => {
                for (id, change) in changes {
                    let app = match change {
                        AppChange::Replace(app) => App::clone(app),
                        AppChange::Revert(at) => App::clone(self.versions.get(&(id.clone(), *at))?),
                        AppChange::Scale(instances) => App {
                            instances: *instances,
                            ..App::clone(apps.get(id)?)
                        },
                        AppChange::Invalid(_) => return None,
                    };
                    apps.insert(id.clone(), Arc::new(app));
                }
            }
            Change::DeleteApp(id) | Change::DeleteGroup(id) => {
                apps.retain(|other, _| !id.contains(other));
            }
            Change::Restart(_) => {}
            Change::KillAndScale(selection) => {
                for task in before.selected(selection).filter(|one| one.kill.is_none()) {
                    // The scheduler may have killed the task for its own reasons before the request
                    // arrived. The instance count cannot be predicted then.
                    let is_settled = before.deployments.is_empty() && task.is_ready();
                    if !is_settled || leader.task(&task.id)?.kill != Some(KillCause::Scaled) {
                        return None;
                    }
                    let app = Arc::make_mut(apps.get_mut(task.app_id())?);
                    app.instances = app.instances.saturating_sub(1);
                }
            }
            Change::Group { group, .. } => {
                apps.retain(|id, _| !group.id.contains(id));
                for app in group.apps.iter().chain(&group.pods).flatten() {
                    apps.insert(app.id.clone(), Arc::new(app.clone()));
                }
            }
            Change::ScaleGroup(group, factor) => {
                for (_, app) in apps.iter_mut().filter(|(id, _)| group.contains(id)) {
                    let mut instances = (f64::from(app.instances) * factor.to_f64()).ceil() as u32;
                    if instances > 0
                        && let Some(rules) = app.autoscale
                    {
                        instances = instances.clamp(rules.min, rules.max);
                    }
                    Arc::make_mut(app).instances = instances;
                }
            }
            Change::RevertGroup(_, version) => apps.clone_from(self.roots.get(version)?),
            Change::Rollback(id) => {
                let mut all = before.deployments.iter().map(|one| &one.deployment);
                for app in &all.find(|one| one.id == *id)?.apps {
                    match &app.before {
                        Some(previous) => apps.insert(app.id.clone(), Arc::clone(&previous.app)),
                        None => apps.remove(&app.id),
                    };
                }
            }
            Change::AutoRevert(_) | Change::Attach { .. } | Change::RestoreRelease(..) => {
                return None;
            }
        }
        Some(())
    }
}
