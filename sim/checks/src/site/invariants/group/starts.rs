//! Judges whether the scheduler accepts or refuses an operation about volumes.

use crate::operator::model::{
    CopyRow, CopyState, DataSource, OperationOrder, Owner, Verdict, Work,
};
use crate::site::driver::view::{id_of, owner_of};
use crate::site::driver::watched::Decision;
use crate::site::hosts::Trouble;
use crate::site::{Context, Site};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_apps::{
    Availability, BackupOrigin, BackupView, Error, Presence, ProcedureOrder, ProcedureRequest,
    RefusalReason, Reply, Request, VolumePlan, VolumeWork,
};
use tepui_core::procedure::Phase;

const REASONS: &str = "operations.refusals-have-a-reason";
const OVERLAP: &str = "operations.never-overlap";
const PLANS: &str = "operations.plans-are-true";

/// The real reasons for refusing a start.
#[derive(Debug, Default)]
struct Causes {
    /// Why it must be refused.
    required: Option<&'static str>,
    possible: Vec<RefusalReason>,
    /// Whether the definitions that a conversion would store may be invalid.
    may_be_invalid: bool,
}

impl Causes {
    fn require(&mut self, applies: bool, reason: RefusalReason, why: &'static str) {
        if applies {
            self.required.get_or_insert(why);
            self.possible.push(reason);
        }
    }

    fn allow(&mut self, applies: bool, reason: RefusalReason) {
        if applies {
            self.possible.push(reason);
        }
    }
}

/// A start, with the state in which it has arrived.
struct Case<'a> {
    work: &'a Work,
    subject: &'a Owner,
    sent: &'a ProcedureOrder,
    decision: &'a Decision,
    /// The subject's set, with the apps whose earlier tasks may still mount its volumes.
    scope: BTreeSet<Owner>,
    /// The copies that the set uses. That of the subject is the first, if it has one.
    homes: Vec<&'a CopyRow>,
    trouble: Trouble,
}

impl Case<'_> {
    fn presence(&self, agent_id: &str) -> Presence {
        let mut reports = self.sent.agents.iter();
        let report = reports.find(|one| one.agent.id.as_str() == agent_id);
        report.map_or(Presence::Absent, |one| one.presence)
    }

    fn is_evacuated(&self, agent_id: &str) -> bool {
        let mut all = self.decision.evacuated.iter();
        all.any(|id| id.as_str() == agent_id)
    }

    fn own_home(&self) -> Option<&CopyRow> {
        self.decision.before.home(self.subject)
    }

    /// The agent that gets the new volumes, unless the scheduler may choose it.
    fn target(&self) -> Option<&str> {
        match &self.sent.work {
            VolumeWork::Move { to, .. }
            | VolumeWork::MoveNamed { to, .. }
            | VolumeWork::Restore {
                agent: Some(to), ..
            } => Some(to.as_str()),
            VolumeWork::Restore { app, .. } if app.is_named_volume() => {
                let mut agents = self.homes.iter().map(|home| home.agent_id.as_str());
                agents.find(|id| self.presence(id) != Presence::Absent)
            }
            VolumeWork::Restore { from, .. } if !from.is_uploaded() => None,
            VolumeWork::Test(_) => unreachable!("this operator tests no restore"),
            VolumeWork::Restore { .. } | VolumeWork::Convert { .. } => {
                Some(&self.own_home()?.agent_id)
            }
        }
    }

    fn is_already_there(&self) -> bool {
        let mut homes = self.homes.iter();
        matches!(self.work, Work::Move { .. })
            && !self.homes.is_empty()
            && homes.all(|home| Some(&*home.agent_id) == self.target())
    }

    /// The apps that stop for certain, because the subject's own data is replaced.
    fn direct_apps(&self) -> Vec<&str> {
        let is_moved = match self.own_home() {
            Some(home) => Some(&*home.agent_id) != self.target(),
            None => self.homes.is_empty(),
        };
        match self.subject {
            _ if matches!(self.work, Work::Move { .. }) && !is_moved => Vec::new(),
            Owner::App(name) => vec![name],
            Owner::Volume(name) => {
                let users = self.decision.before.file.users(name);
                users.into_iter().map(|(app, _)| app.as_str()).collect()
            }
        }
    }

    fn check_subject(&self, causes: &mut Causes) {
        let before = &self.decision.before;
        let name = self.subject.name();
        let exists = match self.subject {
            Owner::App(_) => before.file.apps.contains_key(name),
            Owner::Volume(_) => before.file.volumes.contains_key(name) || self.own_home().is_some(),
        };
        causes.require(!exists, RefusalReason::Missing, "it does not exist");
        let is_app = matches!(self.subject, Owner::App(_));
        let has_no_volume = is_app && !before.file.has_own_volume(name);
        causes.require(has_no_volume, RefusalReason::Unfit, "it has no volume");
        causes.allow(is_app && self.own_home().is_none(), RefusalReason::Unfit);
        if let VolumeWork::Move { volume, .. } = &self.sent.work {
            let is_current = self.own_home().is_some_and(|home| *home.key == **volume);
            causes.allow(!is_current, RefusalReason::Unfit);
        }
        let is_nameless = is_app && matches!(self.sent.work, VolumeWork::MoveNamed { .. });
        causes.require(
            is_nameless,
            RefusalReason::Unfit,
            "it is not a named volume",
        );
    }

    fn check_target(&self, causes: &mut Causes) {
        let is_cramped = self.trouble == Trouble::Cramped;
        causes.require(is_cramped, RefusalReason::Unfit, "the disk is full");
        let is_busy = self.trouble == Trouble::Busy;
        let file = &self.decision.before.file;
        let mut apps = self
            .scope
            .iter()
            .filter_map(|one| file.apps.get(one.name()));
        let has_constraint = apps.any(|app| app.only_on.is_some());
        causes.allow(has_constraint, RefusalReason::Unfit);
        let Some(target) = self.target() else {
            causes.allow(is_busy, RefusalReason::Unfit);
            let in_use = self.sent.agents.iter().map(|one| one.agent.id.as_str());
            let in_use = Vec::from_iter(in_use.filter(|id| self.presence(id) == Presence::InUse));
            causes.require(in_use.is_empty(), RefusalReason::Unavailable, "no agent");
            if !in_use.is_empty() && in_use.iter().all(|id| self.is_evacuated(id)) {
                causes.require(true, RefusalReason::Conflict, "all agents are drained");
                causes.allow(true, RefusalReason::Unfit);
            }
            causes.allow(
                has_constraint && !self.decision.evacuated.is_empty(),
                RefusalReason::Conflict,
            );
            return;
        };
        let is_evacuated = self.is_evacuated(target);
        causes.require(
            is_evacuated,
            RefusalReason::Conflict,
            "the agent is drained",
        );
        causes.allow(is_evacuated, RefusalReason::Unavailable);
        let is_out = self.presence(target) != Presence::InUse;
        causes.require(
            is_out,
            RefusalReason::Unavailable,
            "the agent is not in use",
        );
        let mut reports = self.sent.agents.iter();
        let report = reports.find(|one| one.agent.id.as_str() == target);
        let is_elsewhere = self.own_home().is_none_or(|home| home.agent_id != target);
        // An app that stays on its agent reuses the resources of its tasks.
        let stays = self.homes.iter().all(|home| home.agent_id == target);
        let is_needless = !is_elsewhere && stays && self.decision.before.deployments.is_empty();
        let has_tasks = |name: &&str| {
            self.decision
                .before
                .tasks
                .iter()
                .any(|one| one.app == *name)
        };
        let is_running = self.direct_apps().iter().all(has_tasks);
        causes.allow(
            is_busy && !(is_needless && is_running),
            RefusalReason::Unfit,
        );
        for name in self.direct_apps() {
            let is_ruled_out = file.apps.get(name).is_some_and(|app| {
                let host = report.map(|one| &one.agent.hostname);
                app.instances > 0 && app.only_on.is_some() && app.only_on.as_ref() != host
            });
            let is_settled = !self.decision.before.deployments.contains_key(name);
            let applies = is_ruled_out && is_elsewhere && is_settled;
            causes.require(applies, RefusalReason::Unfit, "a constraint is not met");
            let has_instances = file.apps.get(name).is_some_and(|app| app.instances > 0);
            let applies =
                is_busy && has_instances && has_tasks(&name) && is_elsewhere && is_settled;
            causes.require(applies, RefusalReason::Unfit, "its instances do not fit");
        }
    }

    fn check_deployments(&self, causes: &mut Causes) {
        if self.sent.force && !matches!(self.work, Work::Convert { .. }) {
            return;
        }
        let deployments = &self.decision.before.deployments;
        let is_locked = (self.direct_apps().iter()).any(|app| deployments.contains_key(*app));
        causes.require(
            is_locked,
            RefusalReason::Deploying,
            "an app is being deployed",
        );
        let mut members = self.scope.iter();
        let may_be_locked = members.any(|one| deployments.contains_key(one.name()));
        causes.allow(may_be_locked, RefusalReason::Deploying);
    }

    fn is_unreadable(&self, view: &BackupView) -> bool {
        match view.availability {
            Availability::Available => false,
            Availability::Missing | Availability::Unreachable | Availability::Damaged => true,
            Availability::Unknown => {
                self.presence(view.backup.agent.id.as_str()) == Presence::Absent
            }
        }
    }

    fn backups_of(&self, owner: &Owner) -> Vec<&BackupView> {
        let all = self.decision.backups.iter();
        all.filter(|one| one.deletion.is_none() && owner_of(one.backup.owner.id()) == *owner)
            .collect()
    }

    fn check_restore(&self, from: &DataSource, causes: &mut Causes) {
        let mut needed = Vec::new();
        match from {
            DataSource::NewestBackup => {
                needed = self.backups_of(self.subject);
                causes.require(
                    needed.is_empty(),
                    RefusalReason::Missing,
                    "it has no backup",
                );
            }
            DataSource::Backup(id) => {
                let all = self.decision.backups.iter();
                needed.extend(
                    all.filter(|one| *one.backup.label.id == **id && one.deletion.is_none()),
                );
                causes.require(needed.is_empty(), RefusalReason::Missing, "no such backup");
            }
            DataSource::Upload | DataSource::Import => {}
        }
        for home in self.homes.iter().filter(|home| home.owner != *self.subject) {
            if Some(&*home.agent_id) == self.target() {
                continue;
            }
            let is_present = self.presence(&home.agent_id) != Presence::Absent;
            causes.require(is_present, RefusalReason::Unfit, "it would split its set");
            let own = self.backups_of(&home.owner);
            causes.require(
                own.is_empty(),
                RefusalReason::Missing,
                "a lost volume has no backup",
            );
            needed.extend(own);
        }
        let is_any_unreadable = needed.iter().any(|view| self.is_unreadable(view));
        causes.allow(is_any_unreadable, RefusalReason::Unavailable);
    }

    fn check_conversion(&self, to: &str, causes: &mut Causes) {
        let before = &self.decision.before;
        let new = Owner::Volume(to.into());
        let mut copies = before.copies.iter().filter(|one| one.owner == new);
        causes.allow(copies.clone().next().is_some(), RefusalReason::Unfit);
        // A volume without a stored definition does not keep its name.
        let is_taken = before.file.volumes.contains_key(to) || copies.any(|one| one.size_mib > 0);
        causes.require(is_taken, RefusalReason::Unfit, "the name is taken");
        causes.require(
            self.own_home().is_none(),
            RefusalReason::Unfit,
            "it has no data",
        );
        let is_undecided = before.is_disputed(self.subject) || self.decision.is_searching;
        causes.require(
            is_undecided,
            RefusalReason::Unavailable,
            "its data is not decided",
        );
        let is_split = self
            .homes
            .iter()
            .any(|one| one.agent_id != self.homes[0].agent_id);
        let mut apps = self
            .scope
            .iter()
            .filter_map(|one| before.file.apps.get(one.name()));
        causes.may_be_invalid = before.limit_mib.is_some()
            || is_split
            || before.file.problem().is_some()
            || apps.any(|app| app.only_on.is_some())
            // An unused volume remembers the app of its backup command.
            || (matches!(self.subject, Owner::Volume(_))
                && !before.file.volumes.contains_key(self.subject.name()));
    }

    fn causes(&self) -> Causes {
        let mut causes = Causes::default();
        self.check_subject(&mut causes);
        if self.is_already_there() {
            return causes;
        }
        self.check_target(&mut causes);
        self.check_deployments(&mut causes);
        match self.work {
            Work::Move { .. } => {
                let mut moved = self.homes.iter().map(|home| home.agent_id.as_str());
                let is_lost = moved.any(|id| self.presence(id) == Presence::Absent);
                causes.require(is_lost, RefusalReason::Unavailable, "its host is absent");
            }
            Work::Restore { from, .. } => self.check_restore(from, &mut causes),
            Work::Convert { to, .. } => self.check_conversion(to, &mut causes),
            Work::Drain { .. } | Work::Rebalance { .. } | Work::RemoveHost { .. } => {}
        }
        causes
    }
}

impl Site {
    pub(crate) fn judge_start(
        &mut self,
        cx: &mut Context<'_>,
        order: &OperationOrder,
        decision: &Decision,
    ) -> Verdict {
        let (Request::Procedures(ProcedureRequest::Start(sent)), Some(subject)) =
            (&decision.request, order.work.owner())
        else {
            unreachable!("the scheduler starts only operations about volumes");
        };
        let one = &self.operations[&order.id];
        let mut listed = decision.operations.iter();
        if listed.any(|other| other.view.procedure.id == one.id) {
            cx.probe("site.start-repeated");
            if decision.answer.is_ok() != (one.order == *order) {
                let found = format!("{order:?} after {:?} gets {:?}", one.order, decision.answer);
                return Err(("operations.a-repeated-start-is-harmless", found));
            }
            return Ok(());
        }
        let before = &decision.before;
        let mut scope = BTreeSet::from([subject.clone()]);
        if matches!(subject, Owner::Volume(_)) {
            scope = before.file.set_of(subject);
        }
        let mut homes = Vec::from_iter(scope.iter().filter_map(|member| match member {
            Owner::App(_) if member != subject => None,
            _ => before.home(member),
        }));
        homes.sort_by_key(|home| home.owner != *subject);
        if let Work::Convert { to, .. } = &order.work {
            scope.insert(Owner::Volume(to.clone()));
        }
        let case = Case {
            work: &order.work,
            subject,
            sent,
            decision,
            scope,
            homes,
            trouble: one.trouble,
        };
        let mut causes = case.causes();
        self.check_conflicts(cx, &case, &mut causes);
        // With two candidates, the listing does not show which copy an operation takes.
        let is_clear = case.homes.iter().all(|home| {
            let same = before.copies.iter().filter(|one| one.owner == home.owner);
            same.filter(|one| one.state == home.state).count() == 1
        });
        let what = format!("{} ({:?})", order.id, order.work);
        let error = match (&decision.preview, &decision.answer, causes.required) {
            (_, Ok(_), Some(why)) if is_clear => {
                return Err((OVERLAP, format!("{what} is accepted, but {why}")));
            }
            (Some(Ok(Reply::Plan(plan))), Ok(_), _) => {
                if is_clear {
                    self.check_plan(&case, plan)?;
                }
                self.begin_volume_work(cx, &order.id, case.scope, plan, decision);
                return Ok(());
            }
            (Some(Err(_)), Err(error), _) => error,
            (preview, answer, _) => {
                return Err((PLANS, format!("{what}: {preview:?} becomes {answer:?}")));
            }
        };
        cx.probe("site.start-refused");
        let is_real = match error {
            Error::Refused(reason, _) => causes.possible.contains(reason),
            _ => causes.may_be_invalid || causes.required.is_some(),
        };
        if !is_real && is_clear {
            return Err((REASONS, format!("{what} gets {error:?}, with {causes:?}")));
        }
        let one = self.operations.get_mut(&order.id).expect("it was sent");
        one.is_refused = true;
        Ok(())
    }

    fn check_conflicts(&self, cx: &Context<'_>, case: &Case<'_>, causes: &mut Causes) {
        let now = cx.now();
        let is_restore = matches!(case.work, Work::Restore { .. });
        // The earlier tasks of a changed app may still connect it with the set.
        let is_in_flux = !case.decision.before.deployments.is_empty()
            || !self.hosts.weather.are_all_steady(now)
            || !self.hosts.weather.is_calm(now)
            || case
                .scope
                .iter()
                .any(|member| self.is_changing(member, now));
        causes.allow(is_in_flux && !case.sent.force, RefusalReason::Deploying);
        let own_set = crate::site::services(cx)
            .filter(|_| matches!(case.subject, Owner::Volume(_)))
            .map(|leader| leader.set_of(&id_of(case.subject)))
            .unwrap_or_default();
        for view in &case.decision.operations {
            let procedure = &view.view.procedure;
            let is_in_the_way = match procedure.is_running() {
                true => procedure.phase != Phase::Starting,
                false => view.is_unsettled && !is_restore,
            };
            let other = &self.operations[procedure.id.as_str()];
            let overlaps = !other.volumes.scope.is_disjoint(&case.scope);
            let why = "another operation is changing its set";
            causes.require(is_in_the_way && overlaps, RefusalReason::Conflict, why);
            let mut members = view.mounting.iter().map(owner_of);
            // The earlier tasks of an app may have connected its set with others.
            let is_outdated = |app: &Owner| !other.volumes.scope.contains(app);
            let may_overlap = is_in_flux
                || members.any(|app| case.scope.contains(&app) || is_outdated(&app))
                || view.mounting.iter().any(|app| own_set.apps.contains(app));
            causes.allow(is_in_the_way && may_overlap, RefusalReason::Conflict);
        }
        if let Some(target) = case.target().filter(|_| !case.is_already_there()) {
            let is_drained = self.running().any(|one| {
                let work = one.host_work.as_ref();
                work.is_some_and(|work| work.empties(target))
                    && one
                        .started_at
                        .is_some_and(|at| at + Duration::from_secs(1) < now)
            });
            let applies = is_drained && self.hosts.weather.is_calm(now);
            causes.require(
                applies,
                RefusalReason::Conflict,
                "an operation drains the agent",
            );
        }
    }

    fn check_plan(&self, case: &Case<'_>, plan: &VolumePlan) -> Verdict {
        let wrong = |what: &str| Err((PLANS, format!("{:?} {what}: {plan:?}", case.work)));
        if case.target().is_some_and(|id| id != plan.target.as_str()) {
            return wrong("goes to another agent");
        }
        let target = plan.target.as_str();
        if plan.copies.is_empty() != case.is_already_there() {
            return wrong("copies nothing, or copies needlessly");
        }
        let is_usable = case.presence(target) == Presence::InUse && !case.is_evacuated(target);
        if !plan.copies.is_empty() && !is_usable {
            return wrong("goes to an agent that is not in use");
        }
        for home in &case.homes {
            let mut replaced = plan.copies.iter().filter_map(|copy| copy.replaced.as_ref());
            let is_replaced = replaced.any(|one| *one.key == *home.key);
            let is_subject = home.owner == *case.subject;
            let must_be_replaced = match case.work {
                Work::Convert { .. } => is_subject,
                Work::Restore { .. } => is_subject || home.agent_id != target,
                _ => home.agent_id != target,
            };
            if is_replaced != must_be_replaced {
                return wrong(&format!("is wrong about {}", home.key));
            }
        }
        let is_named = matches!(case.subject, Owner::Volume(_));
        for app in case.direct_apps().into_iter().filter(|_| is_named) {
            if !plan.apps.iter().any(|id| owner_of(id).name() == app) {
                return wrong(&format!("does not name {app}"));
            }
        }
        for copy in &plan.copies {
            if let Some(backup) = &copy.backup {
                let owner = owner_of(&copy.app);
                let is_right = match case.work {
                    Work::Restore {
                        from: DataSource::Backup(id),
                        ..
                    } if owner == *case.subject => *backup.label.id == **id,
                    _ => self.is_newest(case, &owner, &backup.label.id),
                };
                let mut listed = case.decision.backups.iter();
                let view = listed.find(|one| one.backup == *backup);
                if !is_right || view.is_none_or(|view| case.is_unreadable(view)) {
                    return wrong("takes the wrong backup");
                }
            }
        }
        Ok(())
    }

    /// Whether this is the newest backup of the owner's current volume, or else one of the owner.
    fn is_newest(&self, case: &Case<'_>, owner: &Owner, id: &str) -> bool {
        let mut candidates = case.backups_of(owner);
        let home = case.decision.before.home(owner);
        let is_of_home =
            |view: &&BackupView| home.is_some_and(|one| *one.key == *view.backup.label.volume);
        if candidates.iter().any(is_of_home) {
            candidates.retain(is_of_home);
        }
        // Only the clocks order the backups that a new leader has found.
        let is_ordered = self.rescued_at.is_none()
            && (candidates.iter()).all(|view| view.backup.origin != BackupOrigin::Found);
        let mut ids = candidates.iter().map(|view| &*view.backup.label.id);
        ids.clone().any(|other| other == id)
            && (!is_ordered || ids.all(|other| self.hosts.backups.ledger.chosen(id, other).is_ok()))
    }

    /// Judges a cancellation. With `gives_up`, it also ends the wait for an agent's confirmation.
    pub(crate) fn judge_cancel(
        &mut self,
        cx: &mut Context<'_>,
        id: &str,
        gives_up: bool,
        decision: &Decision,
    ) -> Verdict {
        let mut listed = decision.operations.iter();
        let before = listed.find(|one| one.view.procedure.id.as_str() == id);
        let is_running = before.is_some_and(|one| one.view.procedure.is_running());
        let is_possible = before.is_some_and(|one| {
            one.view.procedure.phase != Phase::Starting || (gives_up && !is_running)
        });
        if decision.answer.is_ok() != is_possible {
            let found = format!("cancelling {before:?} gets {:?}", decision.answer);
            return Err((REASONS, found));
        }
        let Some((before, now)) = before.filter(|_| is_possible).zip(cx.leader_now()) else {
            return Ok(());
        };
        let after =
            crate::site::services(cx).and_then(|one| one.procedure(now, &before.view.procedure.id));
        let Some(after) = after else {
            return Ok(());
        };
        let procedure = &after.view.procedure;
        if procedure.is_running() && procedure.phase != Phase::Undoing {
            return Err(("operations.a-cancellation-works", format!("{id} continues")));
        }
        if before.is_unsettled && gives_up && !is_running {
            cx.probe("site.conversion-given-up");
            for key in self.operations[id].volumes.keys() {
                self.hosts.rows.give_up(key, false);
            }
            let mut spares = decision.before.copies.iter();
            if after.is_unsettled && spares.any(|one| one.state == CopyState::Spare) {
                let found = format!("{id} still waits for its agent");
                return Err(("operations.a-cancellation-works", found));
            }
        }
        Ok(())
    }
}
