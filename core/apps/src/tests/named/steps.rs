//! Tests that a service stops while a step writes to its volume, and that other work on the data
//! waits for steps or names them.

use super::*;
use tepui_core::access::Rights;
use tepui_core::message::directives::{Evacuation, EvacuationAction};
use tepui_core::procedure::{Phase, ProcedureId};
use tepui_workload::{Volume, VolumeSource};

const DB: &str = "/shop/db";
const STEP: &str = "/shop/upgrade";

fn step(id: &str, volumes: &[(&str, Access)]) -> App {
    let mut step = mounting(id, 1, volumes);
    step.lifecycle.restart = Restart::Step;
    step
}

fn awaiting(mut app: App, other: &str, state: Awaited) -> App {
    app.lifecycle.depends_on.insert(path(other), state);
    app
}

/// A database and the step that it awaits. A Compose file gives both concurrent mounts.
fn pair(access: Access) -> [App; 2] {
    let mut db = mounting(DB, 1, &[("data", access)]);
    if access == Access::Concurrent {
        db.upgrade = UpgradeStrategy::RESIDENT;
    }
    let db = awaiting(db, STEP, Awaited::Completed);
    [db, step(STEP, &[("data", access)])]
}

impl Cluster {
    fn with_steps(apps: &[App], steps: &[&str]) -> Cluster {
        let mut cluster = Cluster::new();
        cluster.submit(shop(&["data"], apps));
        cluster.run(4);
        for id in steps {
            cluster.end_step(id, TaskState::Finished);
        }
        assert_eq!(cluster.services().deployments(), []);
        cluster
    }

    #[track_caller]
    fn end_step(&mut self, id: &str, state: TaskState) {
        self.run(3);
        let task = self.task(id);
        self.host.bench.report(&task, state);
        self.run(4);
    }

    fn commands(&self, app: &str) -> Vec<String> {
        let tasks = self.host.bench.view(app).tasks;
        let commands = tasks.values().map(|task| task.definition.app.cmd.clone());
        commands.flatten().collect()
    }

    /// Checks that the step runs alone, also under a new leader.
    #[track_caller]
    fn assert_only_step_runs(&mut self, step: &str) {
        for _ in 0..2 {
            self.run(3);
            assert_eq!([DB, step].map(|id| self.commands(id).len()), [0, 1]);
            self.fail_over();
        }
    }

    fn plan_as(&mut self, intent: Intent, rights: Rights) -> Plan {
        let rights = Arc::new(rights);
        match self.host.bench.request(Request::Plan { intent, rights }) {
            Ok(Reply::Planned(plan)) => *plan,
            other => panic!("{other:?}"),
        }
    }

    fn last_effect(&mut self, change: VolumeChange, rights: Rights) -> VolumeEffect {
        let plan = self.plan_as(Command::Volumes(change).into(), rights);
        plan.volume_effects().last().unwrap().clone()
    }
}

#[test]
fn the_service_stops_first_and_returns_in_the_version_that_the_outcome_allows() {
    for access in [Access::Exclusive, Access::Concurrent] {
        for (state, version) in [(TaskState::Finished, "two"), (TaskState::Failed, "one")] {
            let [db, upgrade] = pair(access);
            let mut cluster = Cluster::with_steps(&[db.clone(), upgrade.clone()], &[STEP]);
            cluster.submit(shop(&["data"], &[with_cmd(&db, "two"), upgrade]));
            // The database does not obey its kill yet.
            assert_eq!(cluster.host.bench.offer().len(), 0);
            cluster.says(STEP, "until the app that writes to its volume has stopped");
            cluster.assert_only_step_runs(STEP);
            cluster.end_step(STEP, state);
            assert_eq!(cluster.commands(DB), [version]);
            assert_eq!(cluster.services().deployments(), []);
        }
    }
}

#[test]
fn a_restart_of_the_step_stops_the_unchanged_service_as_its_plan_says() {
    let mut cluster = Cluster::with_steps(&pair(Access::Concurrent), &[STEP]);
    let restart = Change::Restart(path(STEP));
    let plan = cluster.plan_as(Intent::of(restart.clone(), false), Rights::all());
    let (app, step) = (path(DB), path(STEP));
    assert!(plan.effects.contains(&Effect::StopForStep { app, step }));
    cluster.submit(restart);
    cluster.assert_only_step_runs(STEP);
    let task = cluster.task(STEP);
    cluster.host.bench.report(&task, TaskState::Finished);
    assert_eq!(cluster.services().deployments().len(), 1);
    cluster.run(3);
    assert_eq!(cluster.commands(DB), ["one"]);
    assert_eq!(cluster.services().deployments(), []);
}

#[test]
fn no_rollback_scaling_or_forced_change_starts_the_service_beside_the_step() {
    let [db, upgrade] = pair(Access::Concurrent);
    let mut cluster = Cluster::with_steps(&[db.clone(), upgrade], &[STEP]);
    cluster.submit(put(&with_cmd(&db, "two")));
    cluster.assert_only_step_runs(STEP);
    let task = cluster.task(STEP);
    for instances in [0, 1] {
        cluster.submit(put(&App {
            instances,
            ..with_cmd(&db, "three")
        }));
        cluster.assert_only_step_runs(STEP);
    }
    let id = cluster.services().deployments()[0].deployment.id.clone();
    cluster.submit(Change::Rollback(id));
    cluster.assert_only_step_runs(STEP);
    assert_eq!(cluster.task(STEP), task);
    cluster.says(DB, "until a step has ended");
    cluster.end_step(STEP, TaskState::Finished);
    assert_eq!(cluster.commands(DB), ["one"]);
}

#[test]
fn the_previous_version_stays_stopped_until_all_its_steps_have_run() {
    const LATER: &str = "/shop/later";
    let [db, upgrade] = pair(Access::Exclusive);
    let db = awaiting(db, LATER, Awaited::Completed);
    let later = awaiting(step(LATER, &[]), STEP, Awaited::Completed);
    let mut cluster = Cluster::with_steps(&[db.clone(), upgrade, later], &[STEP, LATER]);
    cluster.submit(put(&with_cmd(&db, "two")));
    cluster.end_step(STEP, TaskState::Finished);
    cluster.assert_only_step_runs(LATER);
    cluster.end_step(LATER, TaskState::Finished);
    assert_eq!(cluster.commands(DB), ["two"]);
}

#[test]
fn a_canary_takes_the_place_of_the_stopped_instance() {
    let [mut db, upgrade] = pair(Access::Concurrent);
    let mut cluster = Cluster::with_steps(&[db.clone(), upgrade], &[STEP]);
    db.rollout.canaries = 1;
    cluster.submit(put(&with_cmd(&db, "two")));
    cluster.run(3);
    let launches = cluster.host.bench.launched.len();
    cluster.end_step(STEP, TaskState::Finished);
    assert_eq!(cluster.commands(DB), ["two"]);
    assert_eq!(cluster.host.bench.launched.len(), launches + 1);
}

#[test]
fn a_step_on_a_host_path_stops_the_service_that_awaits_it() {
    let apps = pair(Access::Concurrent).map(|mut app| {
        let container = app.container.as_mut().unwrap();
        container.mounts.clear();
        container.volumes.push(Volume {
            container_path: "/data".into(),
            read_only: false,
            source: VolumeSource::Host("/srv/data".into()),
        });
        app
    });
    let mut cluster = Cluster::with_steps(&apps, &[STEP]);
    cluster.submit(Change::Restart(path(STEP)));
    cluster.assert_only_step_runs(STEP);
}

#[test]
fn tolerant_services_and_those_that_the_step_needs_keep_running() {
    let [db, upgrade] = pair(Access::Concurrent);
    let mut starts_first = db.clone();
    starts_first.upgrade = app(DB, 1).upgrade;
    let mut replicas = db.clone();
    replicas.instances = 2;
    let mut needed = db;
    needed.lifecycle.depends_on.clear();
    let needing = awaiting(upgrade.clone(), DB, Awaited::Healthy);
    for apps in [
        [starts_first, upgrade.clone()],
        [replicas, upgrade],
        [needed, needing],
    ] {
        let mut cluster = Cluster::with_steps(&apps, &[STEP]);
        let tasks = cluster.host.bench.task_ids(DB);
        cluster.submit(Change::Restart(path(STEP)));
        cluster.end_step(STEP, TaskState::Finished);
        assert_eq!(cluster.host.bench.task_ids(DB), tasks);
    }
}

#[test]
fn a_step_cannot_take_the_volume_of_a_service_that_does_not_await_it() {
    let mut cluster = Cluster::with_db();
    let alone = step(STEP, &[("data", Access::Exclusive)]);
    for step in [alone.clone(), awaiting(alone, DB, Awaited::Healthy)] {
        cluster.refuses(put(&step), "add the step to the app's `dependsOn`");
    }
}

/// A database, and a running step that reaches it through a proxy.
fn migrating() -> Cluster {
    let mut proxy = awaiting(mounting("/shop/proxy", 1, &[]), DB, Awaited::Healthy);
    proxy.container = None;
    let migrate = awaiting(step(STEP, &[]), "/shop/proxy", Awaited::Healthy);
    let mut cluster = Cluster::with_steps(&[writer(DB, "data"), proxy, migrate], &[STEP]);
    cluster.submit(Change::Restart(path(STEP)));
    cluster.run(2);
    cluster
}

#[test]
fn a_drain_learns_of_a_running_step_and_neither_moves_nor_stops_it() {
    let mut cluster = migrating();
    let task = cluster.task(STEP);
    let directives = Directives {
        evacuations: vec![Evacuation {
            id: ProcedureId::parse("drain-1").unwrap(),
            step: 1,
            agents: vec![cluster.host.machines[0].agent_id.clone()],
            action: EvacuationAction::ReplaceAll,
        }],
        ..Directives::default()
    };
    let bench = &mut cluster.host.bench;
    bench.step(|services, now, step| services.on_directives(now, &directives, step));
    let reported = |bench: &Bench| {
        let mut report = bench.services.report_progress(bench.now, &directives);
        let progress = report.evacuations.remove(0);
        (progress.total, progress.running_step)
    };
    assert_eq!(reported(bench), (1, Some(STEP.into())));
    bench.report(&task, TaskState::Finished);
    assert_eq!(reported(bench), (1, None));
}

#[test]
fn a_move_waits_for_a_running_step() {
    let mut cluster = migrating();
    let mut order = {
        let to = cluster.host.add("other");
        let volume = volume_id("/shop/data");
        cluster.host.order(VolumeWork::MoveNamed { volume, to })
    };
    order.force = true;
    let id = order.start.id.clone();
    let order = Arc::new(order);
    let mut intent = Intent::from(Command::Volumes(VolumeChange::Start(order)));
    intent.force = Force::Always;
    let plan = cluster.plan_as(intent.clone(), Rights::all());
    let awaited = VolumeEffect::AwaitSteps(vec![path(STEP)]);
    assert_eq!(plan.volume_effects().last(), Some(&awaited));
    cluster.host.bench.request(Request::apply(intent)).unwrap();
    let view = |cluster: &mut Cluster| {
        cluster.run(4);
        for transfer in cluster.services().transfers() {
            cluster.host.report_transfer(&transfer, Ok(()));
        }
        let bench = &cluster.host.bench;
        bench.services.procedure(bench.now, &id).unwrap().view
    };
    let waiting = view(&mut cluster);
    assert_eq!(waiting.procedure.phase, Phase::Preparing);
    assert!(waiting.waits_for.unwrap().contains("a step"));
    cluster.end_step(STEP, TaskState::Finished);
    assert_ne!(view(&mut cluster).procedure.phase, Phase::Preparing);
}

#[test]
fn a_change_of_data_names_the_steps_whose_work_it_undoes() {
    let mut cluster = migrating();
    cluster.end_step(STEP, TaskState::Finished);
    let owner = volume_id("/shop/data");
    let key = cluster.key("/shop/data");
    let undone = VolumeEffect::UndoSteps(vec![path(STEP)]);
    let import = cluster.host.order(VolumeWork::Restore {
        app: owner.clone(),
        from: RestoreSource::Import,
        agent: None,
        replace: None,
    });
    let import = VolumeChange::Start(Arc::new(import));
    assert_eq!(cluster.last_effect(import, Rights::all()), undone);

    cluster.host.add("other");
    cluster.host.lose(0, TaskState::Unreachable);
    let volume = Arc::clone(&key);
    let set_aside = VolumeChange::SetAside { owner, volume };
    assert_eq!(cluster.last_effect(set_aside, Rights::all()), undone);
}
