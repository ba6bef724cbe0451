//! Tests the plans of changes to volumes, and that each is applied whole, and only as planned.

use super::super::hosts::{Host, agent_id, sized};
use super::*;
use tepui_core::access::{Rights, Verb};
use tepui_core::procedure::ProcedureId;
use tepui_workload::{Basis, RequestKey};

fn db(instances: u32) -> App {
    App {
        instances,
        ..sized("/db", 100, 100)
    }
}

fn delete(volumes: BTreeSet<Arc<str>>) -> VolumeChange {
    let owner = path("/db");
    VolumeChange::Delete { owner, volumes }
}

fn reason(error: &Error) -> RefusalReason {
    let Error::Refused(reason, _) = error else {
        panic!("{error:?} has no reason");
    };
    *reason
}

impl Host {
    fn plan_of(&mut self, change: &VolumeChange) -> Result<Plan, Error> {
        let intent = Command::Volumes(change.clone()).into();
        match self.bench.request(Request::plan(intent))? {
            Reply::Planned(plan) => Ok(*plan),
            reply => panic!("{reply:?}"),
        }
    }

    fn effects_of(&mut self, change: &VolumeChange) -> Vec<VolumeEffect> {
        let plan = self.plan_of(change).expect("it is valid");
        plan.volume_effects().cloned().collect()
    }

    /// Applies a change with the same request key each time.
    fn apply_once(&mut self, change: &VolumeChange, basis: Option<Basis>) -> Answer {
        self.bench.request(Request::Apply {
            intent: Command::Volumes(change.clone()).into(),
            rights: Arc::new(Rights::all()),
            basis,
            key: Some(RequestKey::new("", "key", b"").expect("valid")),
        })
    }

    fn recovery_of(&self, key: &Arc<str>, replace: &[&Arc<str>]) -> VolumeChange {
        VolumeChange::TakeBack {
            owner: path("/db"),
            volumes: [Arc::clone(key)].into(),
            replace: replace.iter().copied().cloned().collect(),
            agents: self.agent_reports(),
        }
    }
}

#[test]
fn several_volumes_are_deleted_together_or_not_at_all() {
    let mut host = Host::with(&db(2));
    host.change(put(&db(1)));
    let both = delete(host.keys(VolumeState::Attached));
    assert!(host.apply_once(&both, None).is_err(), "a task uses one");
    assert_eq!(host.deletions(), []);

    host.change(Change::DeleteApp(path("/db")));
    let basis = host.plan_of(&both).unwrap().basis;
    let [first, second] = [(); 2].map(|()| host.apply_once(&both, Some(basis)));
    assert!(matches!(first, Ok(Reply::Applied(_))), "{first:?}");
    assert!(matches!(second, Ok(Reply::Repeated(_))), "{second:?}");
    host.run(3);
    assert_eq!((host.deletions().len(), host.on_disk(0).len()), (2, 0));
}

#[test]
fn a_volume_that_was_recovered_after_the_preview_is_not_deleted() {
    let mut host = Host::with(&db(1));
    let key = host.used_key();
    host.change(Change::DeleteApp(path("/db")));
    let deletion = delete([Arc::clone(&key)].into());
    let basis = host.plan_of(&deletion).unwrap().basis;
    host.take_back(&key);
    host.change(put(&db(0)));
    let Err(Error::Stale(plan)) = host.apply_once(&deletion, Some(basis)) else {
        panic!("the user has confirmed the deletion of a kept volume");
    };
    let empty = VolumeEffect::Continue(Successor::Empty);
    assert_eq!(plan.volume_effects().last(), Some(&empty));
    assert_eq!(host.deletions(), []);
}

#[test]
fn a_recovery_and_a_deletion_name_the_step_whose_work_the_data_then_lacks() {
    let mut host = Host::with(&db(1));
    let earlier = host.used_key();
    let current = host.restore("/db", &agent_id());
    let mut step = app("/migrate", 1);
    step.lifecycle.restart = Restart::Step;
    step.unreachable = UnreachableStrategy::Disabled;
    step.lifecycle.depends_on = [(path("/db"), Awaited::Healthy)].into();
    host.change(put(&step));
    let task_id = host.bench.task_ids("/migrate").remove(0);
    host.bench.report(&task_id, TaskState::Finished);
    host.change(put(&db(0)));

    let undone = VolumeEffect::UndoSteps(vec![step.id]);
    let recovery = host.recovery_of(&earlier, &[&current]);
    for change in [recovery, delete([current].into())] {
        assert_eq!(host.effects_of(&change).last(), Some(&undone));
    }
    let of_unused = host.effects_of(&delete([earlier].into()));
    assert!(!of_unused.contains(&undone), "{of_unused:?}");
}

#[test]
fn a_permission_on_one_app_reaches_no_volume_of_another() {
    let mut host = Host::with(&sized("/other", 100, 100));
    let key = host.used_key();
    host.change(Change::DeleteApp(path("/other")));
    let as_team = |host: &mut Host, change, verb| {
        let rights = Rights {
            may: vec![verb],
            apps: vec!["/db".into()],
            ..Rights::default()
        };
        let request = Request::apply_as(Command::Volumes(change).into(), rights);
        host.bench.request(request).unwrap_err()
    };
    let set_aside = VolumeChange::SetAside {
        owner: path("/db"),
        volume: Arc::clone(&key),
    };
    let deletion = delete([Arc::clone(&key)].into());
    for change in [deletion, set_aside, host.recovery_of(&key, &[])] {
        let error = as_team(&mut host, change.clone(), Verb::Run);
        assert!(matches!(error, Error::NoVolume(_)), "{error:?}");
        let error = as_team(&mut host, change, Verb::Deploy);
        assert!(matches!(error, Error::Denied(_)), "{error:?}");
    }
}

#[test]
fn a_recovery_says_whether_it_recreates_its_app_and_what_it_replaces() {
    let mut host = Host::with(&db(1));
    let first = host.used_key();
    host.change(Change::DeleteApp(path("/db")));
    let recovery = host.recovery_of(&first, &[]);
    let effects = host.effects_of(&recovery);
    let recreates = matches!(
        effects[..],
        [VolumeEffect::Recover(_), VolumeEffect::Recreate]
    );
    assert!(recreates, "{effects:?}");

    host.change(put(&db(2)));
    let error = host.plan_of(&recovery).unwrap_err();
    assert_eq!(reason(&error), RefusalReason::Ambiguous);
    let second = host.used_key();
    let recovery = host.recovery_of(&first, &[&second]);
    let effects = host.effects_of(&recovery);
    let [VolumeEffect::Recover(_), VolumeEffect::Replace(old)] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert!(old.key == second && old.has_task && old.kept_for.is_none());
    host.apply_once(&recovery, None).unwrap();
    host.run(6);
    assert_eq!(host.used_key(), first);
    assert_eq!(host.keys(VolumeState::Replaced), [second].into());
}

#[test]
fn no_task_is_stopped_for_a_volume_on_an_absent_host() {
    let mut host = Host::with(&db(1));
    let first = host.used_key();
    let other = host.add("other");
    host.restore("/db", &other);
    host.disconnect(0);
    let recovery = host.recovery_of(&first, &[]);
    let error = host.plan_of(&recovery).unwrap_err();
    assert_eq!(reason(&error), RefusalReason::Unavailable);
    host.change(put(&db(0)));
    host.plan_of(&recovery).unwrap();
}

#[test]
fn setting_a_volume_aside_says_which_data_its_instance_gets() {
    let mut host = Host::with(&db(2));
    let volume = host.keys(VolumeState::Attached).pop_first().unwrap();
    let owner = path("/db");
    let set_aside = VolumeChange::SetAside { owner, volume };
    assert!(host.plan_of(&set_aside).is_err(), "a task uses it");
    host.change(put(&db(0)));
    let idle = VolumeEffect::Continue(Successor::IdleOrEmpty);
    assert_eq!(host.effects_of(&set_aside).last(), Some(&idle));
    host.apply_once(&set_aside, None).unwrap();
    assert_eq!(host.keys(VolumeState::Replaced).len(), 1);
}

#[test]
fn a_procedure_starts_only_with_the_confirmed_plan() {
    let mut host = Host::with(&db(1));
    let to = host.add("other");
    let volume = host.used_key();
    let work = VolumeWork::Move { volume, to };
    let start = VolumeChange::Start(Arc::new(host.order(work)));
    let basis = host.plan_of(&start).unwrap().basis;
    host.change(put(&db(0)));
    let answer = host.apply_once(&start, Some(basis));
    let Err(Error::Stale(plan)) = answer else {
        panic!("{answer:?}");
    };
    host.apply_once(&start, Some(plan.basis)).unwrap();
    let id = ProcedureId::parse("one").unwrap();
    let repeated = VolumeEffect::AlreadyStarted(id.clone());
    assert_eq!(host.effects_of(&start), [repeated]);

    let control = |control| VolumeChange::Control(id.clone(), control);
    let error = host.plan_of(&control(ProcedureControl::Renew)).unwrap_err();
    assert_eq!(reason(&error), RefusalReason::Conflict);
    let cancel = Command::Volumes(control(ProcedureControl::Cancel));
    host.bench.request(Request::apply(cancel.into())).unwrap();
    assert_eq!(host.keys(VolumeState::Spare), [].into());
    assert_eq!(host.bench.services.volumes()[0].agent_id, agent_id());
}
