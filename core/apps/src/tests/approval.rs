//! Tests that a forced change does not roll out a version that was never approved.

use super::*;
use tepui_core::resources::Scalar;

fn web(canaries: u32, cmd: &str) -> App {
    let mut web = with_cmd(&app("/shop/web", 3), cmd);
    web.rollout.canaries = canaries;
    web
}

/// Returns the sorted commands of the app's tasks, which show the version of each.
fn versions(bench: &Bench) -> String {
    let tasks = bench.view("/shop/web").tasks;
    let mut commands: Vec<String> = tasks
        .values()
        .filter_map(|t| t.definition.app.cmd.clone())
        .collect();
    commands.sort();
    commands.concat()
}

fn force(bench: &mut Bench, change: Change) -> Changed {
    let changed = bench.try_change(change, true).expect("forced");
    bench.fail_over();
    bench.settle();
    changed
}

fn scale(instances: u32) -> Change {
    Change::Apps {
        apps: vec![(path("/shop/web"), AppChange::Scale(instances))],
        mode: Mode::Update,
    }
}

fn deployment(bench: &Bench) -> DeploymentId {
    bench.view("/shop/web").deployment.expect("it runs")
}

fn control_only(bench: &mut Bench, control: Control) {
    let request = Request::command(Command::Control(deployment(bench), control));
    bench.request(request).expect("accepted");
}

fn control(bench: &mut Bench, control: Control) {
    control_only(bench, control);
    bench.settle();
}

/// Three tasks of version 1, and one of version 2: a canary, or the first one of a paused rolling
/// update.
fn held(is_paused: bool) -> Bench {
    let mut bench = Bench::with(Config {
        min_uptime: Duration::ZERO,
        versions_max: 3,
        ..Config::default()
    });
    let mut app = web(u32::from(!is_paused), "1");
    app.upgrade.maximum_over_capacity = Ratio::percent(34);
    bench.deploy(&app);
    bench.change(put(&with_cmd(&app, "2")));
    let first = bench.offer().remove(0);
    if is_paused {
        control(&mut bench, Control::Pause);
    }
    bench.report(&first.task_id, TaskState::Running);
    bench.settle();
    assert_eq!(versions(&bench), "1112");
    bench
}

#[test]
fn replaced_canaries_end_however_many_versions_follow() {
    for order in [KillSelection::YoungestFirst, KillSelection::OldestFirst] {
        let mut bench = held(false);
        for cmd in ["3", "4", "5", "6", "7"] {
            let mut next = web(1, cmd);
            next.kill_selection = order;
            force(&mut bench, put(&next));
            assert_eq!(versions(&bench), format!("111{cmd}"));
        }
        let rollback = Change::Rollback(deployment(&bench));
        force(&mut bench, rollback);
        assert_eq!(versions(&bench), "111");
    }
}

#[test]
fn a_pause_holds_an_update_that_waits_for_another_app() {
    let mut bench = held(true);
    control_only(&mut bench, Control::Resume);
    let mut gate = app("/shop/gate", 1);
    gate.mem = Scalar::from_units(1_000_000);
    let mut waiting = App::clone(&bench.view("/shop/web").definition.app);
    waiting.lifecycle.depends_on = [(gate.id.clone(), Awaited::Healthy)].into();
    let both = Intent {
        changes: vec![put(&gate), put(&waiting)],
        ..Intent::of(put(&gate), true)
    };
    bench.request(Request::apply(both)).expect("forced");
    control(&mut bench, Control::Pause);
    assert!(bench.why("/shop/web").contains("tepui resume /shop/web"));
    for task_id in bench.task_ids("/shop/web") {
        bench.report(&task_id, TaskState::Killed);
    }
    bench.fail_over();
    bench.settle();
    assert_eq!(versions(&bench), "111");
}

#[test]
fn a_replaced_canary_does_not_count_as_an_old_task() {
    let mut bench = held(false);
    let tasks = bench.view("/shop/web").tasks;
    let old = tasks
        .values()
        .find(|task| task.is_outdated)
        .expect("it runs");
    bench.report(&old.id, TaskState::Killed);
    force(&mut bench, put(&web(1, "3")));
    assert_eq!(versions(&bench), "1113");
}

#[test]
fn scaling_keeps_a_pause_or_the_canaries_and_follows_with_the_old_version() {
    for is_paused in [true, false] {
        let mut bench = held(is_paused);
        assert_eq!(force(&mut bench, scale(6)).is_paused, is_paused);
        assert_eq!(versions(&bench), "111112");
        let half = Change::ScaleGroup(path("/shop"), Ratio::percent(50));
        force(&mut bench, half);
        assert_eq!(versions(&bench), "1112");
        force(&mut bench, scale(0));
        force(&mut bench, scale(2));
        assert_eq!(versions(&bench), if is_paused { "11" } else { "12" });
        let promote = Control::Promote { force: false };
        control(
            &mut bench,
            if is_paused { Control::Resume } else { promote },
        );
        assert_eq!(versions(&bench), "22");
        assert_eq!(bench.services.deployments(), []);
    }
}

#[test]
fn a_forced_restart_or_kill_approves_nothing() {
    for is_paused in [true, false] {
        let mut bench = held(is_paused);
        let changed = force(&mut bench, Change::Restart(path("/shop/web")));
        assert_eq!(changed.is_paused, is_paused);
        assert_eq!(versions(&bench), if is_paused { "111" } else { "1112" });
        let tasks = bench.view("/shop/web").tasks;
        let is_old = |task: &&Arc<Task>| task.definition.app.cmd.as_deref() == Some("1");
        let old = tasks.values().find(is_old).expect("it runs").id.clone();
        force(
            &mut bench,
            Change::KillAndScale(Selection::Tasks(vec![old])),
        );
        assert_eq!(versions(&bench), if is_paused { "11" } else { "12" });
    }
}

#[test]
fn a_cancelled_upgrade_stays_unapproved_until_a_restart() {
    for is_paused in [true, false] {
        let mut bench = held(is_paused);
        let cancel = Request::command(Command::Cancel(deployment(&bench)));
        bench.request(cancel).expect("accepted");
        bench.fail_over();
        bench.settle();
        assert_eq!(versions(&bench), "111");
        for task_id in bench.task_ids("/shop/web") {
            bench.report(&task_id, TaskState::Killed);
        }
        bench.settle();
        assert_eq!(versions(&bench), "111");
        assert!(bench.why("/shop/web").contains("was not approved"));
        force(&mut bench, Change::Restart(path("/shop/web")));
        assert_eq!(versions(&bench), if is_paused { "222" } else { "1112" });
    }
}

#[test]
fn a_forced_change_of_another_app_approves_nothing() {
    let mut bench = Bench::new();
    let db = app("/shop/db", 1);
    let both = |db: &App, cmd: &str| {
        let mut web = web(1, cmd);
        web.dependencies = vec![db.id.clone()];
        let replace = |app: App| (app.id.clone(), AppChange::Replace(Arc::new(app)));
        Change::Apps {
            apps: vec![replace(db.clone()), replace(web)],
            mode: Mode::Put,
        }
    };
    force(&mut bench, both(&db, "1"));
    bench.change(both(&with_cmd(&db, "two"), "2"));
    force(&mut bench, put(&with_cmd(&db, "three")));
    force(&mut bench, scale(4));
    assert_eq!(versions(&bench), "11112");
}

#[test]
fn scaling_keeps_a_promotion() {
    let mut bench = held(false);
    control(&mut bench, Control::Pause);
    control(&mut bench, Control::Promote { force: false });
    force(&mut bench, scale(4));
    control(&mut bench, Control::Resume);
    assert_eq!(versions(&bench), "2222");
}

#[test]
fn a_lost_task_and_the_canary_start_on_the_same_offer() {
    let mut bench = Bench::new();
    bench.deploy(&web(1, "1"));
    bench.change(put(&web(1, "2")));
    let lost = bench.task_ids("/shop/web").remove(0);
    bench.report(&lost, TaskState::Killed);
    assert_eq!(bench.offer().len(), 2);
    assert_eq!(versions(&bench), "1112");
}

#[test]
fn a_canary_starts_while_the_crashing_previous_version_is_delayed() {
    let mut bench = Bench::new();
    bench.deploy(&web(1, "1"));
    bench.change(put(&web(1, "2")));
    let crashed = bench.task_ids("/shop/web").remove(0);
    bench.report(&crashed, TaskState::Failed);
    assert_eq!(bench.offer().len(), 1);
    assert_eq!(versions(&bench), "112");
    bench.wait(Duration::from_secs(2));
    bench.offer();
    assert_eq!(versions(&bench), "1112");
}
