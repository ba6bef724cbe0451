//! Judges the scheduler's responses to changes of the site and to decisions about its volumes.

use super::tracked::Tracked;
use crate::operator::model::{
    AppSpec, CopyRow, CopyState, Expectation, JOB_VOLUMES, Order, Owner, STEP, SiteFile, SiteOrder,
    Usage, Verdict, Work,
};
use crate::site::driver::view::{id_of, owner_of, owner_of_key};
use crate::site::driver::watched::Decision;
use crate::site::{Context, Site};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_apps::{Answer, Changed, DataChanges, DataFate, Error, Request};
use tepui_core::procedure::Phase;

const REFUSALS: &str = "site.refusals-have-a-reason";
const RULES: &str = "site.invalid-orders-are-refused";
const PREVIEWS: &str = "site.previews-name-the-data";

fn changed_of(answer: &Answer) -> Option<&Changed> {
    answer.as_ref().ok()?.changed()
}

/// The apps and volumes whose definitions differ. Apps that are only scaled count if `with_scaled`.
fn differences(before: &SiteFile, after: &SiteFile, with_scaled: bool) -> BTreeSet<Owner> {
    let mut owners = BTreeSet::new();
    for name in before.volumes.keys().chain(after.volumes.keys()) {
        if before.volumes.get(name) != after.volumes.get(name) {
            owners.insert(Owner::Volume(name.clone()));
        }
    }
    let compared = |app: &AppSpec| AppSpec {
        instances: if with_scaled { app.instances } else { 0 },
        ..app.clone()
    };
    for name in before.apps.keys().chain(after.apps.keys()) {
        if before.apps.get(name).map(compared) != after.apps.get(name).map(compared) {
            owners.insert(Owner::App(name.clone()));
        }
    }
    owners
}

/// Checks that a change which looks like a rename says how to keep the data.
fn check_remedy(preview: &Changed, decision: &Decision) -> Verdict {
    let data = &preview.data;
    let ([left], [empty]) = (&data.left_behind[..], &data.start_empty[..]) else {
        return Ok(());
    };
    let (from, to) = (left.owner.to_string(), empty.owner.shown());
    let is_refused = !data.unconfirmed.is_empty();
    let remedy = match (left.owner.volume().is_some(), empty.owner.is_named_volume()) {
        (false, false) => format!("tepui volumes convert {from}"),
        _ if !is_refused => return Ok(()),
        (true, true) => format!("tepui volumes rename {from} {to}"),
        (false, true) => format!("tepui volumes convert {from} --name {to}"),
        (true, false) => format!("mount {from}"),
    };
    let is_hinted = preview.hints.iter().any(|one| one.text.contains(&remedy));
    let is_told = match &decision.answer {
        Err(error @ Error::Invalid(_)) => format!("{error:?}").contains(&remedy),
        _ => true,
    };
    match is_hinted && is_told {
        true => Ok(()),
        false => Err((PREVIEWS, format!("nothing says `{remedy}`"))),
    }
}

/// Whether an order takes a volume away from an operation, or gives its volumes another user.
fn is_obstacle(one: &Tracked, decision: &Decision) -> bool {
    let mut listed = decision.operations.iter();
    let view = listed.find(|view| view.view.procedure.id == one.id);
    let mut pairs = view.iter().flat_map(|view| &view.volumes);
    if let Order::Site(
        SiteOrder::Wipe(key)
        | SiteOrder::SetAside(key)
        | SiteOrder::Undelete {
            replace: Some(key), ..
        },
    ) = &*decision.order
    {
        return pairs.any(|(spare, source)| **spare == **key || source.as_deref() == Some(key));
    }
    let (before, after) = (&decision.before.file, &decision.after);
    pairs.any(|(spare, _)| {
        let Owner::Volume(name) = owner_of_key(spare) else {
            return false;
        };
        let users = after.users(&name);
        (after.volumes.contains_key(&name) && !before.volumes.contains_key(&name))
            || (users.iter()).any(|(app, _)| !one.volumes.stopped_apps.contains(*app))
    })
}

impl Site {
    pub(crate) fn judge(&mut self, cx: &mut Context<'_>, decision: &Decision) -> Verdict {
        cx.note(|| match &decision.answer {
            Ok(_) => String::from("the order is accepted"),
            Err(error) => format!("the order is refused: {error:?}"),
        });
        match &*decision.order {
            Order::Start(order) => self.judge_start(cx, order, decision),
            Order::Cancel { id, .. } => self.judge_cancel(cx, id, false, decision),
            Order::GiveUp(id) => self.judge_cancel(cx, id, true, decision),
            Order::Site(order) => {
                if let SiteOrder::Deploy { file, force, .. } = order {
                    self.judge_file(cx, file, *force, decision)?;
                }
                if let (
                    SiteOrder::Rollback(_) | SiteOrder::DestroyApp(_) | SiteOrder::Destroy,
                    Some(changed),
                ) = (order, changed_of(&decision.answer))
                {
                    self.check_left_behind(&changed.data, &decision.after, decision)?;
                }
                self.judge_volume_order(cx, order, decision)?;
                if decision.answer.is_ok() {
                    self.apply(cx, order, decision);
                    self.check_obstacles(cx, decision)?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn judge_file(
        &self,
        cx: &mut Context<'_>,
        file: &SiteFile,
        force: bool,
        decision: &Decision,
    ) -> Verdict {
        let expected = decision.before.expect(file);
        let preview = match (&decision.preview, expected.problem) {
            (Some(Ok(reply)), None) => reply.changed().expect("it has planned a change"),
            (Some(Err(_)), Some(_)) if decision.answer.is_err() => {
                cx.probe("site.invalid-file-refused");
                return Ok(());
            }
            (_, Some(problem)) => return Err((RULES, format!("a file is accepted: {problem}"))),
            _ if expected.may_be_invalid => return Ok(()),
            (Some(Err(error)), None) if is_refused_for_its_order(file, error) => return Ok(()),
            (preview, None) => return Err((REFUSALS, format!("a valid file gets {preview:?}"))),
        };
        let data = &preview.data;
        self.check_left_behind(data, file, decision)?;
        check_remedy(preview, decision)?;
        self.check_empty(data, &expected, decision)?;
        let mut left = data.left_behind.iter();
        let leaves_named = left.any(|one| one.owner.volume().is_some());
        let mut unconfirmed = BTreeSet::new();
        for empty in data.start_empty.iter().map(|one| &one.owner) {
            let is_ordered = matches!(&decision.request,
                Request::Apply { intent, .. } if intent.start_empty.contains(empty));
            let is_about_named = leaves_named || empty.is_named_volume();
            if !data.left_behind.is_empty() && is_about_named && !is_ordered {
                unconfirmed.insert(empty.clone());
            }
        }
        if data.unconfirmed != unconfirmed {
            let found = format!("{unconfirmed:?} need an order, but the preview is {data:?}");
            return Err((PREVIEWS, found));
        }
        match &decision.answer {
            Ok(_) if !unconfirmed.is_empty() => Err((
                RULES,
                format!("{unconfirmed:?} start empty without an order"),
            )),
            // A conversion that is being undone may end between the two requests.
            Ok(reply)
                if let Some(changed) = reply.changed()
                    && changed.data != *data
                    && !decision.operations.iter().any(|one| one.is_unsettled) =>
            {
                Err((PREVIEWS, format!("{data:?} has become {:?}", changed.data)))
            }
            Ok(_) if !is_stored(file, decision) => {
                Err((RULES, format!("{file:?} is stored as {:?}", decision.after)))
            }
            Ok(_) => Ok(()),
            // The check of the leader compares the plans.
            Err(Error::Stale(_)) => Ok(()),
            Err(_) if !unconfirmed.is_empty() => {
                cx.probe("site.empty-start-refused");
                Ok(())
            }
            Err(Error::Locked(_)) if !force && !decision.before.deployments.is_empty() => Ok(()),
            Err(error) if is_refused_for_its_order(file, error) => Ok(()),
            Err(error) => Err((REFUSALS, format!("a valid file gets {error:?}"))),
        }
    }

    fn check_left_behind(
        &self,
        data: &DataChanges,
        file: &SiteFile,
        decision: &Decision,
    ) -> Verdict {
        let expected = decision.before.expect(file);
        let named =
            BTreeSet::from_iter(data.left_behind.iter().map(|one| owner_of(one.owner.id())));
        let is_possible =
            |owner| expected.left.contains(owner) || expected.unmounted.contains(owner);
        if !expected.left.is_subset(&named) || !named.iter().all(is_possible) {
            let found = format!("{:?} are left behind, not {named:?}", expected.left);
            return Err((PREVIEWS, found));
        }
        for left in &data.left_behind {
            let fate = match owner_of(left.owner.id()) {
                Owner::Volume(name) if file.volumes.contains_key(&name) => DataFate::StaysDefined,
                Owner::Volume(_) => DataFate::KeptIndefinitely,
                Owner::App(name) if file.apps.contains_key(&name) => DataFate::KeptIndefinitely,
                Owner::App(_) if self.features.keep_volumes.is_zero() => DataFate::Deleted,
                Owner::App(_) => DataFate::KeptFor(self.features.keep_volumes),
            };
            if left.fate != fate {
                return Err((PREVIEWS, format!("{left:?} should say {fate:?}")));
            }
        }
        Ok(())
    }

    fn check_empty(
        &self,
        data: &DataChanges,
        expected: &Expectation,
        decision: &Decision,
    ) -> Verdict {
        let before = &decision.before;
        let named = BTreeSet::from_iter(data.start_empty.iter().map(|one| owner_of(&one.owner)));
        if let Some(owner) = named.difference(&expected.added).next() {
            return Err((PREVIEWS, format!("{owner:?} is not new, but starts empty")));
        }
        for owner in expected.added.iter().filter(|one| !before.is_disputed(one)) {
            let home = before
                .home(owner)
                .filter(|_| matches!(owner, Owner::Volume(_)));
            let content = home.and_then(|home| self.hosts.rows.disks.get(&home.key));
            // The scheduler may miss a short job, and a backup of the masters may predate a writer.
            let is_known = !JOB_VOLUMES.contains(&owner.name()) && self.rescued_at.is_none();
            let has_rows = is_known && content.is_some_and(|one| !one.rows.is_empty());
            let is_blank = home.is_none() || (is_known && !self.maybe_written.contains(owner));
            if (has_rows && named.contains(owner)) || (is_blank && !named.contains(owner)) {
                let found = format!("{owner:?} has {content:?}, but {named:?} start empty");
                return Err((PREVIEWS, found));
            }
        }
        Ok(())
    }

    /// Whether a process has used the volume for so long that the scheduler must know of it.
    fn has_known_user(&self, key: &str, now: Duration) -> bool {
        let mut users = self.hosts.users_of(key);
        users.any(|one| {
            one.started + Duration::from_secs(2) < now
                && self.hosts.weather.is_steady(&one.host, now)
        }) && self.hosts.weather.is_calm(now)
    }

    fn judge_volume_order(
        &self,
        cx: &mut Context<'_>,
        order: &SiteOrder,
        decision: &Decision,
    ) -> Verdict {
        let (SiteOrder::Wipe(key) | SiteOrder::SetAside(key) | SiteOrder::Undelete { key, .. }) =
            order
        else {
            return Ok(());
        };
        let before = &decision.before;
        let Some(copy) = before.copy(key) else {
            return Ok(());
        };
        let mut all = decision.operations.iter();
        let filling = all.find(|one| {
            let procedure = &one.view.procedure;
            (one.is_unsettled || (procedure.is_running() && procedure.phase != Phase::Starting))
                && one.volumes.iter().any(|(spare, _)| **spare == **key)
        });
        let is_current = copy.state == CopyState::Current;
        let is_used = is_current && self.has_known_user(key, cx.now());
        let is_mounted = is_current && !before.file.users(copy.owner.name()).is_empty();
        let problem = match order {
            SiteOrder::Wipe(_) if filling.is_some_and(|one| one.is_unsettled) => {
                "has the only copy"
            }
            SiteOrder::Wipe(_) if is_mounted => "is mounted by a definition",
            SiteOrder::Wipe(_) | SiteOrder::SetAside(_) if is_used => "is used by a task",
            SiteOrder::SetAside(_) if copy.state == CopyState::Spare => "is a spare",
            SiteOrder::Undelete { .. } if filling.is_some() => "is being filled",
            _ => "",
        };
        match &decision.answer {
            Ok(_) if !problem.is_empty() => {
                Err((RULES, format!("{order:?} is accepted, but it {problem}")))
            }
            // A task may still be stopping on it, or the masters may not have reported that.
            Err(error)
                if problem.is_empty()
                    && !matches!(order, SiteOrder::Undelete { .. })
                    && self.is_idle(copy, decision, cx.now()) =>
            {
                Err((REFUSALS, format!("{order:?} gets {error:?}")))
            }
            _ => Ok(()),
        }
    }

    /// Whether the scheduler can know that no task uses the volumes of the copy's owner.
    fn is_idle(&self, copy: &CopyRow, decision: &Decision, now: Duration) -> bool {
        let owner = &copy.owner;
        let file = &decision.before.file;
        let has_apps = file.apps.contains_key(owner.name()) || !file.users(owner.name()).is_empty();
        !has_apps
            && !JOB_VOLUMES.contains(&owner.name())
            && decision.before.deployments.is_empty()
            && self.hosts.weather.is_calm(now)
            && self.hosts.weather.are_all_steady(now)
            // A writer on an agent that has not returned may still run.
            && (copy.host.iter()).any(|host| self.hosts.weather.has_id(host, &copy.agent_id))
            && !self.is_changing(owner, now)
    }

    /// Records the effects of an order that the leader has accepted.
    fn apply(&mut self, cx: &mut Context<'_>, order: &SiteOrder, decision: &Decision) {
        let now = cx.now();
        let before = &decision.before;
        let after = &decision.after;
        for owner in differences(&before.file, after, true) {
            let is_scaled = !differences(&before.file, after, false).contains(&owner);
            for file in [&before.file, after] {
                self.touch(&owner, file, is_scaled, now);
            }
        }
        for (name, app) in &after.apps {
            for mount in app.mounts().iter().filter(|one| one.usage != Usage::Reads) {
                (self.maybe_written).insert(Owner::Volume(mount.volume.clone()));
            }
            if matches!(order, SiteOrder::Rollback(_)) && !before.file.has_own_volume(name) {
                // The app gets back the volume that it had.
                self.hosts.rows.release(&Owner::App(name.clone()));
            }
            if let SiteOrder::Deploy { file, .. } = order
                && !file.apps.contains_key(name)
            {
                // The order has removed the app, and was rolled back in the same step. Without a
                // keep time, its volume is gone.
                self.hosts.rows.release(&Owner::App(name.clone()));
            }
        }
        for copy in before
            .copies
            .iter()
            .filter(|one| one.state == CopyState::Current)
        {
            if let Owner::App(name) = &copy.owner
                && !after.has_own_volume(name)
            {
                self.hosts.rows.give_up(&copy.key, true);
                if !after.apps.contains_key(name) {
                    self.hosts.rows.expiring.insert(copy.key.clone());
                }
            }
        }
        match order {
            SiteOrder::Wipe(key) | SiteOrder::SetAside(key) => {
                let state = before.copy(key).map(|copy| copy.state);
                let is_current = !matches!(state, Some(CopyState::Replaced | CopyState::Spare));
                self.hosts.rows.give_up(key, is_current);
                if matches!(order, SiteOrder::Wipe(_)) {
                    cx.probe("site.volume-wiped");
                    self.hosts.rows.wiped.insert(key.clone());
                }
                if state != Some(CopyState::Replaced) {
                    self.touch(&owner_of_key(key), after, false, now);
                }
            }
            SiteOrder::Undelete { key, .. } => {
                cx.probe("site.volume-undeleted");
                self.hosts.rows.choose(key);
                self.touch(&owner_of_key(key), after, false, now);
            }
            SiteOrder::Kill(id) => {
                for task in before.tasks.iter().filter(|task| task.id == *id) {
                    self.touch(&Owner::App(task.app.clone()), after, true, now);
                }
            }
            SiteOrder::WipeBackup(id) => {
                self.hosts.backups.ledger.allow_wipe(id);
                for one in self.unfinished_mut() {
                    if matches!(one.order.work, Work::Restore { .. }) {
                        one.spoil();
                    }
                }
            }
            _ => {}
        }
    }

    /// Records that an order has changed an app or a volume. Moves and restores must survive it if
    /// it `is_minor`.
    fn touch(&mut self, owner: &Owner, file: &SiteFile, is_minor: bool, now: Duration) {
        let set = file.set_of(owner);
        let has_limit = self.features.limit_mib.is_some();
        for one in self.unfinished_mut() {
            if let Some(work) = &mut one.host_work {
                work.on_changed(&set);
            }
            let is_conversion = matches!(one.order.work, Work::Convert { .. });
            let is_affected = !one.volumes.scope.is_disjoint(&set)
                || one.volumes.stopped_apps.contains(owner.name());
            // A deployment of the step also locks the stopped database that the step waits for.
            let is_locked = owner.name() == STEP && one.volumes.stopped_apps.contains("db");
            if (is_affected && (is_conversion || !is_minor))
                || (is_conversion && (has_limit || is_locked))
            {
                one.spoil();
            }
            one.volumes.is_touched |= is_affected;
        }
        self.ordered_at
            .extend(set.iter().map(|one| (one.clone(), now)));
        self.changed_at
            .extend(set.into_iter().map(|one| (one, now)));
    }

    /// Checks that no operation continues with a plan for an app that the order has replaced.
    fn check_obstacles(&self, cx: &mut Context<'_>, decision: &Decision) -> Verdict {
        let Some((leader, now)) = crate::site::services(cx).zip(cx.leader_now()) else {
            return Ok(());
        };
        let before = &decision.before.file;
        let build = |file: &SiteFile, app: &str| file.apps.get(app).map(|spec| spec.build);
        for one in self.running().filter(|one| one.volumes.is_before_swap(one)) {
            let Some(subject) = one.order.work.owner() else {
                continue;
            };
            let name = subject.name();
            let is_removed =
                before.volumes.contains_key(name) && !decision.after.volumes.contains_key(name);
            let mut apps = one.volumes.stopped_apps.iter();
            let is_replaced = apps.any(|app| build(before, app) != build(&decision.after, app));
            let continues = leader.procedure(now, &one.id).is_some_and(|view| {
                view.view.procedure.is_running() && view.view.procedure.phase != Phase::Undoing
            });
            if is_removed || is_replaced || (!one.is_void && is_obstacle(one, decision)) {
                cx.probe("site.operation-outdated");
                if continues {
                    let found = format!("{} continues, but {} has changed", one.id, id_of(subject));
                    return Err(("operations.never-overlap", found));
                }
            }
        }
        Ok(())
    }
}

/// Whether `error` is one of the two refusals that the manual adds for a file with a step and
/// dependencies. The scenario `operator/steps.yaml` and the experiments check when they apply.
fn is_refused_for_its_order(file: &SiteFile, error: &Error) -> bool {
    let reasons = [
        "outcome of its last run is unknown",
        "its dependencies deploy that app later",
    ];
    let message = format!("{error:?}");
    file.apps.contains_key(STEP) && reasons.iter().any(|reason| message.contains(reason))
}

/// Whether the site now has the definitions of `file`, except those that a rollback has restored.
fn is_stored(file: &SiteFile, decision: &Decision) -> bool {
    let (before, after) = (&decision.before.file, &decision.after);
    if decision.failed_apps.is_empty() {
        return after == file;
    }
    let mut apps = file.apps.keys().chain(after.apps.keys());
    let mut volumes = file.volumes.keys().chain(after.volumes.keys());
    apps.all(|id| decision.failed_apps.contains(id) || after.apps.get(id) == file.apps.get(id))
        && volumes.all(|name| {
            [file.volumes.get(name), before.volumes.get(name)].contains(&after.volumes.get(name))
        })
}
