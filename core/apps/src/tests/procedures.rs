//! Tests the procedures that move and restore volumes, with a fault in each phase.

mod conversions;
mod plans;
mod sets;

use super::hosts::{DAY, Host, sized};
use super::*;
use alloc::collections::BTreeSet;
use tepui_core::ids::AgentId;
use tepui_core::procedure::{self, ENDED_MAX, End, Outcome, Phase, ProcedureId, Start};
use tepui_core::scheduler::replicated::RESCUED;
use tepui_core::wire;
use tepui_workload::Agent;

const BEFORE_SWAP: [Phase; 3] = [Phase::Preparing, Phase::Stopping, Phase::Copying];

fn id() -> ProcedureId {
    ProcedureId::parse("one").expect("valid")
}

fn db(instances: u32) -> App {
    App {
        instances,
        ..sized("/db", 100, 100)
    }
}

fn restore(from: RestoreSource) -> VolumeWork {
    restore_of(path("/db"), from)
}

fn restore_of(app: PathId, from: RestoreSource) -> VolumeWork {
    VolumeWork::Restore {
        app,
        from,
        agent: None,
        replace: None,
    }
}

impl Host {
    pub(super) fn agent_reports(&self) -> Vec<AgentReport> {
        let report = |machine: &hosts::Machine| AgentReport {
            agent: Arc::new(Agent {
                id: machine.agent_id.clone(),
                hostname: machine.hostname.clone(),
                port: 5051,
                attributes: Vec::new(),
                domain: None,
                is_remote: false,
            }),
            name: machine.hostname.clone(),
            presence: machine.away.map_or(Presence::InUse, |_| Presence::Absent),
            state: machine.away.map_or("in use", |_| "unreachable").into(),
            unused: UnusedResources {
                cpus: 4000,
                mem: 1_000_000,
                disk: 500_000,
                gpus: 0,
            },
        };
        self.machines.iter().map(report).collect()
    }

    pub(super) fn order(&self, work: VolumeWork) -> ProcedureOrder {
        ProcedureOrder {
            start: Start {
                id: id(),
                author: None,
                timeout: 3600 * SECOND,
            },
            work,
            wait: 300 * SECOND,
            force: false,
            dry_run: false,
            keeps_set_id: false,
            agents: self.agent_reports(),
            missing: BTreeSet::new(),
        }
    }

    fn ask(&mut self, request: ProcedureRequest) -> Answer {
        self.bench.request(Request::Procedures(request))
    }

    fn submit(&mut self, order: ProcedureOrder) -> Answer {
        self.ask(ProcedureRequest::Start(Arc::new(order)))
    }

    fn move_order(&self, volume: &Arc<str>, to: &AgentId) -> ProcedureOrder {
        self.order(VolumeWork::Move {
            volume: Arc::clone(volume),
            to: to.clone(),
        })
    }

    fn shown(&self) -> VolumeProcedure {
        let services = &self.bench.services;
        services.procedure(self.bench.now, &id()).expect("started")
    }

    fn procedure(&self) -> procedure::Procedure {
        self.shown().view.procedure
    }

    pub(super) fn report_transfer(&mut self, transfer: &Transfer, result: Result<(), CopyFailure>) {
        let spare = Arc::clone(&transfer.spare.key);
        let phase = transfer.step.phase();
        let request = ProcedureRequest::Transferred {
            spare,
            phase,
            result,
        };
        self.ask(request).expect("accepted");
    }

    /// Lets all transfers succeed until the procedure is in `phase`, or has ended.
    fn run_until(&mut self, phase: Option<Phase>) {
        for _ in 0..30 {
            let procedure = self.procedure();
            if Some(procedure.phase) == phase || !procedure.is_running() {
                return;
            }
            match self.bench.services.transfers().pop() {
                Some(transfer) => self.report_transfer(&transfer, Ok(())),
                None => self.play(1),
            }
        }
        panic!("it is stuck: {:?}", self.shown());
    }

    fn result(&mut self) -> End {
        self.run_until(None);
        self.procedure().end.expect("it has ended")
    }

    /// Moves a volume from start to end.
    pub(super) fn move_volume(&mut self, volume: &Arc<str>, to: &AgentId) {
        self.submit(self.move_order(volume, to)).expect("accepted");
        assert_eq!(self.result().outcome, Outcome::Succeeded);
        self.run(2);
    }

    /// Checks that the procedure has ended without a trace, and that the app runs on `source`.
    #[track_caller]
    fn assert_undone(&mut self, source: &Arc<str>, outcome: Outcome, why: &str) {
        let end = self.procedure().end.expect("it has ended");
        assert!(end.outcome == outcome && end.text.contains(why), "{end:?}");
        self.run(6);
        assert_eq!((self.ready("/db"), &self.used_key()), (1, source));
        assert_eq!(self.bench.services.volumes().len(), 1);
        assert!(self.on_disk(1).is_empty() && self.bench.services.transfers().is_empty());
        assert!(self.deletions().iter().all(|(key, _)| key != source));
    }
}

/// A cluster in which the move of the returned volume to a second machine has reached `phase`.
fn moving(phase: Phase) -> (Host, Arc<str>) {
    let mut host = Host::with(&db(1));
    let source = host.used_key();
    let other = host.add("other");
    assert_eq!(
        host.submit(host.move_order(&source, &other)),
        Ok(Reply::Done)
    );
    host.run_until(Some(phase));
    (host, source)
}

#[test]
fn a_move_stops_its_instance_only_for_the_copy() {
    let (mut host, source) = moving(Phase::Preparing);
    host.run(5);
    assert_eq!((host.ready("/db"), host.on_disk(1).len()), (1, 1));
    assert_eq!(host.bench.services.agents_of_procedures().len(), 2);
    let version = host.bench.view("/db").definition.version;
    host.run_until(Some(Phase::Copying));
    host.run(40);
    assert!(host.bench.view("/db").tasks.is_empty());
    assert!(host.bench.why("/db").contains("the operation one copies"));
    let copy = host.bench.services.transfers().remove(0);
    host.report_transfer(&copy, Ok(()));
    assert_eq!(host.procedure().phase, Phase::Starting);
    assert!(host.ask(ProcedureRequest::Cancel(id())).is_err());
    host.run(1);
    let procedure = host.procedure();
    assert_eq!(procedure.notes[0].text, "Copying from host to other.");
    assert_eq!(host.result().text, "Moved the volume of /db to other.");
    assert_eq!(host.used_key(), copy.spare.key);
    assert_eq!(host.bench.view("/db").definition.version, version);
    assert_eq!(host.bench.services.data_warnings(), []);
    host.run(1);
    host.bench.wait(DAY);
    assert_eq!(host.deletions(), [(source, DeletionCause::Expired)]);
}

#[test]
fn no_other_instance_takes_the_place_of_the_held_one() {
    for has_identity in [false, true] {
        let mut app = db(3);
        app.naming.has_identity = has_identity;
        app.upgrade = UpgradeStrategy::ONE_AT_A_TIME;
        let mut host = Host::with(&app);
        app.instances = 2;
        host.change(put(&app));
        let all = host.bench.services.volumes();
        let used = Vec::from_iter(all.iter().filter(|one| one.task_id.is_some()));
        let other = host.add("other");
        host.submit(host.move_order(&used[0].key, &other)).unwrap();
        host.run_until(Some(Phase::Copying));
        let crashed = used[1].task_id.clone().expect("used");
        host.bench.report(&crashed, TaskState::Failed);
        host.run(6);
        assert_eq!((host.ready("/db"), &host.used_key()), (1, &used[1].key));
        assert_eq!(host.result().outcome, Outcome::Succeeded);
        let all = host.bench.services.volumes();
        let new = all.iter().find(|one| one.key == host.used_key()).unwrap();
        assert_eq!((host.ready("/db"), new.number), (2, used[0].number));
        assert_eq!(new.agent_id, other);
    }
}

#[test]
fn a_new_leader_continues_each_phase_and_never_trusts_an_earlier_copy() {
    for phase in BEFORE_SWAP.into_iter().chain([Phase::Starting]) {
        let (mut host, source) = moving(phase);
        let earlier = host.bench.services.transfers().pop();
        let launched = host.bench.launched.len();
        host.bench.fail_over();
        stored::decode_again(&mut host.bench);
        if let Some(copy) = earlier.filter(|_| phase == Phase::Copying) {
            host.report_transfer(&copy, Ok(()));
            assert_eq!(host.procedure().phase, Phase::Preparing);
            assert_eq!(host.deletions()[0].0, copy.spare.key);
        }
        assert_eq!(host.result().outcome, Outcome::Succeeded, "{phase:?}");
        assert_eq!(host.bench.launched.len(), launched + 1);
        assert_eq!(host.on_disk(1), [host.used_key()].into());
        assert_eq!(host.keys(VolumeState::Replaced), [source].into());
    }
    let (mut host, source) = moving(Phase::Copying);
    while host.procedure().is_running() {
        host.bench.fail_over();
        host.run_until(Some(Phase::Copying));
    }
    host.assert_undone(&source, Outcome::Failed, "too often");
}

#[test]
fn a_cancel_a_deadline_or_a_change_undoes_each_phase() {
    for phase in BEFORE_SWAP {
        let (mut host, source) = moving(phase);
        for _ in 0..2 {
            host.ask(ProcedureRequest::Cancel(id())).expect("harmless");
        }
        host.assert_undone(&source, Outcome::Cancelled, "The data stays on host");

        let (mut host, source) = moving(phase);
        host.bench.wait(3600 * SECOND);
        host.assert_undone(&source, Outcome::TimedOut, "timed out");

        let (mut host, source) = moving(phase);
        host.change(put(&with_cmd(&db(1), "two")));
        host.assert_undone(&source, Outcome::Failed, "was changed");

        let (mut host, source) = moving(phase);
        host.run(usize::from(phase == Phase::Preparing));
        let spare = host.keys(VolumeState::Spare);
        let attach = Change::Attach {
            volumes: spare.clone(),
            replace: [Arc::clone(&source)].into(),
        };
        let refusal = host.bench.try_change(attach, true).unwrap_err();
        assert!(matches!(
            refusal,
            Error::Refused(RefusalReason::Conflict, _)
        ));
        let wipe = Request::Wipe(spare.first().cloned().expect("requested"));
        host.bench.request(wipe).expect("unused");
        host.assert_undone(&source, Outcome::Failed, "was destroyed");

        let (mut host, source) = moving(phase);
        host.change(Change::DeleteApp(path("/db")));
        assert!(host.result().text.ends_with("Nothing was moved."));
        host.take_back(&source);
        host.assert_undone(&source, Outcome::Failed, "/db was destroyed");
    }
}

#[test]
fn a_lost_host_undoes_each_phase() {
    for phase in BEFORE_SWAP {
        let (mut host, source) = moving(phase);
        host.lose(0, TaskState::Unreachable);
        host.run(5);
        host.machines[0].away = None;
        host.bench.signalled.clear();
        for task_id in host.bench.task_ids("/db") {
            host.bench.report(&task_id, TaskState::Gone);
        }
        host.assert_undone(&source, Outcome::Failed, "host has left the cluster");

        let (mut host, source) = moving(phase);
        host.lose(1, TaskState::Unreachable);
        host.run(3);
        // Without a spare there is no call that could fail, so the master is asked about the agent.
        if let Some(transfer) = host.bench.services.transfers().pop() {
            host.report_transfer(&transfer, Err(CopyFailure::Target("no response".into())));
        }
        host.machines[1].away = None;
        host.assert_undone(&source, Outcome::Failed, "The data stays on host");
    }
    let (mut host, _) = moving(Phase::Starting);
    host.lose(1, TaskState::Unreachable);
    host.bench.wait(300 * SECOND);
    let end = host.result();
    assert!(end.outcome == Outcome::TimedOut && end.text.contains("/db has the volume"));
    assert_eq!(host.deletions(), []);
}

#[test]
fn a_copy_does_not_wait_for_a_host_that_the_master_has_lost() {
    for index in [0, 1] {
        let (mut host, _) = moving(Phase::Copying);
        host.run(3);
        host.lose(index, TaskState::Unreachable);
        host.run(5);
        let end = host.procedure().end.expect("it has ended");
        assert!(end.text.contains("has left the cluster"), "{end:?}");
    }
}

#[test]
fn a_volume_that_is_set_aside_during_its_copy_is_not_swapped() {
    let (mut host, source) = moving(Phase::Copying);
    let copy = host.bench.services.transfers().remove(0);
    host.bench.request(Request::SetAside(source)).expect("idle");
    host.report_transfer(&copy, Ok(()));
    assert!(host.result().text.contains("no longer belongs to /db"));
    assert_eq!(
        host.deletions(),
        [(copy.spare.key.clone(), DeletionCause::Wiped)]
    );
}

#[test]
fn nothing_is_swapped_after_an_earlier_release_or_a_rescue() {
    for phase in BEFORE_SWAP {
        let (mut host, source) = moving(phase);
        host.bench.request(Request::StoreSettings).unwrap();
        // This is the only trace that a leader of 0.3.0 leaves.
        host.bench.term += 1;
        let settings = wire::encode(&(host.bench.term, &host.bench.config));
        (host.bench.entries).insert(keys::SETTINGS.into(), settings.into());
        host.bench.fail_over();
        host.assert_undone(&source, Outcome::Failed, "earlier release");

        let (mut host, source) = moving(phase);
        let rescued = wire::encode(&host.bench.now.wall);
        host.bench.entries.insert(RESCUED.into(), rescued.into());
        host.bench.fail_over();
        assert!(host.result().text.contains("restored from a backup"));
        assert_eq!(host.keys(VolumeState::Attached), [source].into());
        assert_eq!(host.deletions(), []);
    }
}

#[test]
fn an_upload_needs_its_lease_and_the_agent_s_confirmation() {
    let uploading = || {
        let mut host = Host::with(&db(1));
        host.add("other");
        let source = host.used_key();
        host.submit(host.order(restore(RestoreSource::Upload)))
            .unwrap();
        assert!(host.ask(ProcedureRequest::Uploaded(id())).is_err());
        host.run_until(Some(Phase::Uploading));
        (host, source)
    };
    let (mut host, source) = uploading();
    host.bench.wait(UPLOAD_LEASE);
    host.assert_undone(&source, Outcome::Failed, "the upload has stopped");

    let (mut host, source) = uploading();
    host.ask(ProcedureRequest::Cancel(id())).unwrap();
    assert!(host.ask(ProcedureRequest::Uploaded(id())).is_err());
    host.assert_undone(&source, Outcome::Cancelled, "data was not changed");

    let (mut host, source) = uploading();
    host.ask(ProcedureRequest::Uploaded(id())).unwrap();
    let confirmation = host.bench.services.transfers().remove(0);
    host.report_transfer(&confirmation, Err(CopyFailure::Target("no file".into())));
    host.assert_undone(&source, Outcome::Failed, "no file");

    let (mut host, _) = uploading();
    let spare = host.shown().upload.expect("it waits for the file");
    for _ in 0..3 {
        host.bench.wait(UPLOAD_LEASE - SECOND);
        host.ask(ProcedureRequest::Renew(id())).expect("in time");
    }
    host.bench.fail_over();
    assert_eq!(
        (host.ready("/db"), host.shown().upload),
        (1, Some(spare.clone()))
    );
    for _ in 0..2 {
        host.ask(ProcedureRequest::Uploaded(id()))
            .expect("harmless");
    }
    assert_eq!(host.result().text, "Restored /db on host.");
    assert_eq!(host.used_key(), spare.key);
    host.bench.wait(10 * DAY);
    assert_eq!(host.deletions(), []);
    assert_eq!(host.bench.services.data_warnings().len(), 1);
}

#[test]
fn a_start_is_repeatable_and_excludes_a_second_one_until_the_swap() {
    let (mut host, source) = moving(Phase::Copying);
    let other = host.machines[1].agent_id.clone();
    let before = host.bench.entries.clone();
    assert_eq!(
        host.submit(host.move_order(&source, &other)),
        Ok(Reply::Done)
    );
    assert_eq!(host.bench.entries, before);
    let mut second = host.order(restore(RestoreSource::Upload));
    assert!(host.submit(second.clone()).is_err(), "the id is taken");
    second.start.id = ProcedureId::parse("two").expect("valid");
    let refusal = host.submit(second.clone()).unwrap_err().to_string();
    assert!(
        refusal.contains("`tepui operations cancel one`"),
        "{refusal}"
    );
    host.run_until(Some(Phase::Starting));
    host.submit(second).expect("it may repair the app");
    assert!(host.result().text.contains("the operation two started"));
}

#[test]
fn only_the_latest_results_are_kept() {
    let mut host = Host::with(&db(1));
    for number in 0..=ENDED_MAX as u32 {
        let mut order = host.move_order(&host.used_key(), &hosts::agent_id());
        order.start.id = ProcedureId::of(procedure::Kind::Move, u32::MAX - number);
        host.submit(order).expect("it is there already");
        if number == 3 {
            host.bench.fail_over();
        }
    }
    let all = host.bench.successor().procedures(host.bench.now);
    assert_eq!(all.len(), ENDED_MAX);
    assert_eq!(all[0].view.procedure.id.as_str(), "move-fffffffe");
}
