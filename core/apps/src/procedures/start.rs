//! Starts a procedure, unless another one is in the way.

use super::conversion::Conversion;
use super::interface::conflict_with;
use super::plan::{self, Planned};
use super::record::{DataOrigin, Ending, Hold, Record, SourceVolume, VolumePair};
use super::scratch::ScratchWork;
use super::{Host, Procedures, Running, Scope, Turn, refusal};
use crate::api::{
    Answer, Error, PlannedCopy, ProcedureOrder, RefusalReason, Reply, VolumePlan, VolumeWork,
};
use crate::definition::Owner;
use crate::service::VolumeHosts;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::procedure::{Kind, Outcome, Phase, Procedure, RUNNING_MAX, TIMEOUT_MAX};
use tepui_core::time::{Now, Time};

impl Procedures {
    /// Whether an order repeats an earlier start. Fails if another procedure has its id.
    pub fn has_started(&self, order: &ProcedureOrder) -> Result<bool, Error> {
        let id = &order.start.id;
        let Some(Record { common, .. }) = self.record(id) else {
            return Ok(false);
        };
        let subject = order.work.app().map(|app| app.shown());
        if common.kind == order.work.kind() && common.subjects.first() == subject.as_ref() {
            return Ok(true);
        }
        let message = format!("another operation has the ID {id}: choose a new one");
        Err(refusal(RefusalReason::Conflict, message))
    }

    /// What an order with a new id would do.
    pub fn plan(
        &self,
        order: &ProcedureOrder,
        host: &dyn Host,
        now: Now,
    ) -> Result<VolumePlan, Error> {
        let scope = Scope::of(&order.work, host.view());
        self.check_rivals(order.work.kind(), &scope)?;
        Ok(plan::plan(order, &scope, host, now)?.plan)
    }

    fn check_rivals(&self, kind: Kind, scope: &Scope) -> Result<(), Error> {
        // If the host of an unsettled conversion is lost, a restore is the way out.
        let replaces_data = matches!(kind, Kind::Restore | Kind::Import);
        let is_in_the_way = |record: &&Record| {
            record.scope.overlaps(scope)
                && (record.common.is_running() || !replaces_data)
                && !record.is_test()
        };
        let all = self.running.iter().map(|running| &running.record);
        let mut rivals = all.filter(|one| !one.has_swapped() || kind == Kind::TestRestore);
        if let Some(other) = rivals.find(is_in_the_way) {
            let what = format!("is changing a volume of {}", other.subject());
            return Err(conflict_with(other, &what));
        }
        if self.running.len() >= RUNNING_MAX {
            let message = format!("{RUNNING_MAX} operations are running: wait for one to end");
            return Err(refusal(RefusalReason::Conflict, message));
        }
        Ok(())
    }

    pub(super) fn start(&mut self, order: &ProcedureOrder, turn: &mut Turn<'_>) -> Answer {
        let id = &order.start.id;
        if !order.dry_run && self.has_started(order)? {
            return Ok(Reply::Done);
        }
        let scope = Scope::of(&order.work, turn.view());
        self.check_rivals(order.work.kind(), &scope)?;
        let planned = plan::plan(order, &scope, &*turn.host, turn.now)?;
        if order.dry_run {
            return Ok(Reply::Plan(Arc::new(planned.plan)));
        }
        self.refusals.retain(|id, _| !scope.owners.contains(id));
        let is_test = |one: &Running| one.record.is_test() && one.record.scope.overlaps(&scope);
        while let Some(index) = self.running.iter().position(is_test) {
            let outcome = Outcome::Cancelled;
            let why = format!("the test has made way for the operation {id}");
            self.end(index, Ending { outcome, why }, turn);
        }
        // An earlier procedure that only waits for its tasks cannot be cancelled, and must not
        // prevent the restore that repairs the app.
        let is_outdated =
            |one: &Running| one.record.has_swapped() && one.record.scope.overlaps(&scope);
        while !planned.plan.copies.is_empty()
            && let Some(index) = self.running.iter().position(is_outdated)
        {
            let why = format!("the operation {id} started before the instance was ready");
            self.end(index, Ending::failed(why), turn);
        }
        self.begin(order, &planned, scope, turn);
        Ok(Reply::Done)
    }

    fn begin(
        &mut self,
        order: &ProcedureOrder,
        planned: &Planned,
        scope: Scope,
        turn: &mut Turn<'_>,
    ) {
        let now = turn.now;
        let mut record = first_record(order, planned, scope, turn);
        if planned.plan.copies.is_empty() {
            let text = record.nothing_to_move();
            record.common.finish(now.wall, Outcome::Succeeded, &text);
            return self.archive(record, turn);
        }
        let deadline = now.mono + record.common.time_left(now.wall);
        for index in 0..planned.plan.copies.len() {
            record
                .pairs
                .push(add_pair(order, planned, index, deadline, turn));
        }
        let mut running = Running {
            record,
            deadline,
            wait_ends: None,
            done: BTreeSet::new(),
            inherited: None,
            scratch: BTreeMap::new(),
        };
        running.enter(Phase::Preparing, turn);
        self.running.push(running);
    }
}

/// The record without its pairs.
fn first_record(
    order: &ProcedureOrder,
    planned: &Planned,
    scope: Scope,
    turn: &Turn<'_>,
) -> Record {
    let view = turn.view();
    let plan = &planned.plan;
    let subject = order.work.app().expect("it was planned");
    let mut named = Vec::from([&subject]);
    named.extend(
        plan.copies
            .iter()
            .map(|copy| &copy.app)
            .filter(|id| **id != subject),
    );
    let subjects: Vec<String> = named.iter().map(|id| id.shown()).collect();
    let mut versions = Vec::new();
    // The app that runs the commands of a named volume.
    let runner = (view.apps.catalog.app(&subject)).and_then(|one| one.app.backup_app());
    let runner = runner.filter(|_| order.work.kind() == Kind::TestRestore);
    for id in named.into_iter().chain(&plan.apps).chain(runner) {
        if let Some(definition) = view.apps.catalog.app(id) {
            versions.push((id.clone(), definition.last_config_change_at));
        }
    }
    let mut conversion = None;
    if let VolumeWork::Convert { to, is_unsized, .. } = &order.work {
        conversion = Some(Conversion {
            from: subject.clone(),
            to: to.clone(),
            is_unsized: *is_unsized,
            advice: plan.advice.clone().unwrap_or_default(),
            is_unsettled: false,
            is_doubtful: false,
            ending: None,
        });
    }
    // The other instances of an app are independent of the one whose volume is replaced.
    let depends_on_all = subject.is_named_volume() || conversion.is_some();
    let start = order.start.clone();
    Record {
        common: Procedure::new(
            start,
            order.work.kind(),
            subjects,
            Phase::Preparing,
            turn.now.wall,
        ),
        term: view.apps.term,
        end_serial: 0,
        wait: order.wait.min(TIMEOUT_MAX),
        keeps_set_id: order.keeps_set_id,
        target: plan.target.clone(),
        target_name: plan.target_name.clone(),
        target_absence: view.volumes.absence(&plan.target),
        is_unused: view.is_unused(&subject),
        attached: depends_on_all.then(|| scope.attached(view)),
        scope,
        versions,
        closed: planned.closed.clone(),
        apps: plan.apps.clone(),
        pairs: Vec::new(),
        hold: Hold::Nothing,
        restarts: 0,
        is_uploaded: false,
        conversion,
    }
}

/// Requests the spare for the plan's copy with this index.
fn add_pair(
    order: &ProcedureOrder,
    planned: &Planned,
    index: usize,
    deadline: Time,
    turn: &mut Turn<'_>,
) -> VolumePair {
    let PlannedCopy {
        app,
        backup,
        replaced,
        ..
    } = &planned.plan.copies[index];
    let target = &planned.plan.target;
    let source = replaced.as_ref().map(|replaced| SourceVolume {
        owner: Owner::of_key(&replaced.key).expect("it is attached"),
        key: Arc::clone(&replaced.key),
        agent: Arc::clone(&replaced.agent),
        was_absent: replaced.absence.is_some(),
        earlier_absence: turn.view().volumes.absence(&replaced.agent.id),
    });
    if let Some((definition, exchanged)) = planned.exchanges.get(index) {
        let time = deadline.since(turn.now.mono);
        return VolumePair {
            owner: Owner::from(app.clone()),
            source,
            spare: turn
                .host
                .add_spare(definition, target, time, turn.now, turn.step),
            origin: DataOrigin::Exchange(exchanged.clone()),
            is_unsized: definition.app.is_unsized_volume(),
            scratch: None,
        };
    }
    let origin = match (order.work.kind(), backup) {
        (_, Some(backup)) => DataOrigin::Backup(Arc::clone(backup)),
        (Kind::Move, None) if source.is_some() => DataOrigin::Source,
        (Kind::Move, None) => DataOrigin::Nowhere,
        (_, None) => DataOrigin::Upload,
    };
    let definition = turn.view().definition(app).expect("it was planned");
    let scratch = |backup: &Arc<_>| ScratchWork::of(&definition.app, backup, order.work.kind());
    VolumePair {
        scratch: backup.as_ref().and_then(scratch),
        is_unsized: definition.app.is_unsized_volume(),
        owner: Owner::from(app.clone()),
        source,
        spare: turn.add_spare(app, target, deadline),
        origin,
    }
}
