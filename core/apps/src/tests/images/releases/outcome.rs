//! Tests that a project ends on one version.

use super::*;

fn with_deadline(mut apps: Vec<App>) -> Vec<App> {
    for app in &mut apps {
        app.rollout.deadline = Some(30 * SECOND);
        app.rollout.auto_revert = true;
    }
    apps
}

#[test]
fn a_failed_migration_returns_every_app_to_the_last_good_release() {
    let mut shop = Shop::with_releases(1);
    for number in [2, 3] {
        let apps = project(&format!("shop:{number}"));
        shop.submit(file(&with_command(apps, MIGRATE, FAILS)));
        assert_eq!(shop.images(WORKER), [number]);
        shop.fail_migration();
        shop.run(8);
        shop.assert_all_run(1);
        let release = shop.release(number);
        assert_eq!(release.state, RolledBack);
        assert!(release.why.contains(MIGRATE), "{}", release.why);
        let note = "The step /shop/migrate has run, and its work is not undone.";
        assert_eq!(release.notes, [note]);
        let step = shop.services().app(&path(MIGRATE)).unwrap();
        assert_eq!(
            step.needed_tasks(),
            0,
            "the step must not count as degraded"
        );
    }
    assert_eq!(shop.migrations, [1, 2, 3]);
    let current = shop.services().current_release(&path("/shop"));
    assert_eq!(current.unwrap().number, 1);
}

#[test]
fn a_rollback_ends_if_it_removes_the_step_that_has_failed() {
    let mut shop = Shop::new();
    shop.deploy(file(&[running(WORKER, "shop:1")]));
    shop.submit(file(&with_command(project("shop:2"), MIGRATE, FAILS)));
    shop.fail_migration();
    shop.run(8);
    assert_eq!(shop.states(), [Succeeded, RolledBack]);
    assert_eq!(shop.images(WORKER), [1]);
    assert_eq!(shop.services().app(&path(MIGRATE)), None);
}

#[test]
fn a_release_waits_for_an_unchanged_app_that_a_cancelled_one_has_left_broken() {
    let version = |image: &str| {
        let mut broken = with_command(vec![running(DB, "shop:1")], DB, FRAGILE);
        broken[0].rollout.min_uptime = Some(60 * SECOND);
        file(&[project(image), broken].concat())
    };
    for image in ["shop:1", "shop:2"] {
        let mut shop = Shop::with_releases(1);
        shop.is_data_upgraded = true;
        let cancelled = shop.submit(version("shop:1"));
        shop.command(Command::Cancel(cancelled.deployment.id.clone()));
        // The release arrives between two crashes.
        shop.is_data_upgraded = false;
        shop.run(8);
        assert_eq!(shop.images(DB), [1]);
        shop.submit(version(image));
        assert_eq!(shop.states(), [Succeeded, Cancelled, Deploying]);
    }
}

#[test]
fn the_same_file_again_waits_for_a_version_that_has_never_been_ready() {
    let version = |cmd: &str| with_command(vec![running(DB, "shop:1")], DB, cmd);
    // Its release is cancelled before any task has failed.
    let mut shop = Shop::new();
    let cancelled = shop.submit(file(&version(STUCK)));
    shop.command(Command::Cancel(cancelled.deployment.id.clone()));
    shop.submit(file(&version(STUCK)));
    assert_eq!(shop.states(), [Cancelled, Deploying]);

    // A first deployment needs no minimum uptime.
    let mut shop = Shop::new();
    let mut apps = version(FRAGILE);
    apps[0].rollout.min_uptime = Some(60 * SECOND);
    shop.deploy(file(&apps));
    shop.is_data_upgraded = true;
    let task = shop.site.bench.task_ids(DB).remove(0);
    shop.site.bench.report(&task, TaskState::Failed);
    shop.submit(file(&apps));
    assert_eq!(shop.states(), [Succeeded, Deploying]);
}

#[test]
fn a_rollback_replaces_the_tasks_of_an_app_that_already_has_the_good_definition() {
    let version = |image: &str| {
        let mut web = running(WEB, image);
        web.dependencies = vec![path(DB)];
        with_deadline(vec![running(DB, "shop:1"), web])
    };
    let mut shop = Shop::new();
    shop.deploy(file(&version("shop:1")));
    shop.submit(file(&with_command(version("shop:2"), WEB, STUCK)));
    shop.submit(file(&with_command(version("shop:1"), DB, STUCK)));
    shop.site.run(35 * SECOND);
    shop.run(8);
    assert_eq!(shop.states(), [Succeeded, Superseded, RolledBack]);
    assert_eq!(shop.images(WEB), [1]);
}

#[test]
fn a_rollback_also_undoes_the_release_that_the_failed_one_has_replaced() {
    let mut shop = Shop::with_releases(1);
    let mut apps = with_command(project("shop:2"), WEB, STUCK);
    apps.push(running("/shop/cache", "redis:7"));
    shop.submit(file(&apps));
    shop.submit(file(&with_command(apps, MIGRATE, FAILS)));
    shop.fail_migration();
    shop.run(8);
    assert_eq!(shop.states(), [Succeeded, Superseded, RolledBack]);
    shop.assert_all_run(1);
    assert_eq!(shop.services().app(&path("/shop/cache")), None);
}

#[test]
fn a_rollback_also_undoes_a_release_that_is_no_longer_kept() {
    let version = |db: &str, web: &str| {
        let mut web = running(WEB, web);
        web.dependencies = vec![path(DB)];
        let mut worker = running(WORKER, db);
        worker.dependencies = vec![path(WEB)];
        with_deadline(vec![running(DB, db), worker, web])
    };
    let mut shop = Shop::with(Config {
        versions_max: 3,
        ..Config::default()
    });
    shop.deploy(file(&version("shop:1", "shop:1")));
    shop.submit(file(&with_command(
        version("shop:1", "shop:2"),
        WORKER,
        STUCK,
    )));
    for image in ["shop:3", "shop:4"] {
        shop.submit(file(&with_command(version(image, image), DB, STUCK)));
    }
    assert_eq!(shop.images(WEB), [2]);
    shop.site.run(35 * SECOND);
    shop.run(8);
    assert_eq!(shop.states(), [Succeeded, Superseded, RolledBack]);
    assert_eq!(shop.images(WEB), [1]);
}

#[test]
fn a_correction_replaces_a_stuck_release_without_force_and_updates_the_waiting_apps() {
    let version = |image: &str| {
        let mut web = running(WEB, image);
        web.dependencies = vec![path(DB)];
        vec![running(DB, image), web]
    };
    let stuck = with_command(version("shop:2"), DB, STUCK);
    for correction in [file(&version("shop:2")), scale(DB, 0, true)] {
        let mut shop = Shop::new();
        shop.deploy(file(&version("shop:1")));
        shop.submit(file(&stuck));
        assert_eq!(shop.images(WEB), [1]);
        let repeated = shop.apply(file(&stuck)).release.unwrap();
        assert_eq!((repeated.number, repeated.is_new), (2, false));
        shop.submit(correction);
        assert_eq!(shop.images(WEB), [2]);
        assert_eq!(shop.states().last(), Some(&Succeeded));
    }
}

#[test]
fn a_repeated_file_makes_no_second_release_for_an_app_that_lacks_a_task() {
    let report = |shop: &mut Shop, state| {
        let task = shop.site.bench.task_ids(WORKER).remove(0);
        shop.site.bench.report(&task, state);
    };
    let mut shop = Shop::with_releases(1);
    report(&mut shop, TaskState::Failed);
    shop.deploy(file(&project("shop:2")));
    let db = with_command(vec![running(DB, "shop:1")], DB, STUCK);
    let stuck = file(&[project("shop:2"), db].concat());
    shop.submit(stuck.clone());
    report(&mut shop, TaskState::Unreachable);
    assert!(!shop.apply(stuck).release.unwrap().is_new);
}

#[test]
fn a_paused_release_is_replaced_only_by_force() {
    let mut shop = Shop::with_releases(1);
    let stuck = shop.submit(file(&with_command(project("shop:2"), WEB, STUCK)));
    shop.command(Command::Control(
        stuck.deployment.id.clone(),
        Control::Pause,
    ));
    shop.refuses(file(&project("shop:3")), "Locked");
    let mut forced = file(&project("shop:3"));
    forced.force = Force::Always;
    shop.submit(forced);
    assert_eq!(shop.release(2).state, Superseded);
}

#[test]
fn a_release_without_differences_waits_for_the_apps_that_lack_its_version() {
    let mut shop = Shop::with_releases(1);
    let stuck = with_command(project("shop:1"), WORKER, STUCK);
    shop.submit(file(&stuck));
    let changed = shop.submit(with_jobs(file(&stuck), &["report"], "shop:1"));
    assert_eq!(shop.states(), [Succeeded, Superseded, Deploying]);

    shop.command(Command::Cancel(changed.deployment.id.clone()));
    shop.submit(file(&stuck));
    assert_eq!(shop.states()[2..], [Cancelled, Deploying]);

    shop.deploy(file(&project("shop:1")));
    shop.submit(Intent::of(group_of("/shop", &stuck), false));
    shop.refuses(file(&stuck), "Locked");
}

#[test]
fn a_new_leader_continues_a_release_in_each_state() {
    let mut shop = Shop::new();
    shop.deploy(file(&with_deadline(project("shop:1"))));
    let apps = with_command(with_deadline(project("shop:2")), WEB, STUCK);
    shop.apply(file(&apps));
    shop.fail_over();
    assert_eq!(shop.states(), [Succeeded, Fetching]);
    shop.run(8);
    shop.fail_over();
    assert_eq!(shop.states(), [Succeeded, Deploying]);
    shop.site.run(35 * SECOND);
    shop.fail_over();
    assert_eq!(shop.states(), [Succeeded, RollingBack]);
    shop.run(8);
    assert_eq!(shop.states(), [Succeeded, RolledBack]);
    shop.assert_all_run(1);

    shop.apply(file(&project("shop:3")));
    for _ in 0..10 {
        shop.fail_over();
        shop.run(1);
    }
    shop.assert_all_run(3);
    assert_eq!(shop.migrations, [1, 2, 3]);
    assert_eq!(shop.release(3).state, Succeeded);
}

#[test]
fn the_good_file_succeeds_only_when_the_rollback_has_replaced_all_tasks() {
    let mut shop = Shop::with_releases(1);
    shop.submit(file(&with_command(project("shop:2"), MIGRATE, FAILS)));
    shop.fail_migration();
    shop.apply(file(&project("shop:1")));
    assert_eq!(shop.release(3).state, Deploying);
    shop.run(8);
    assert_eq!(shop.release(3).state, Succeeded);
    shop.assert_all_run(1);
}

#[test]
fn a_release_continues_after_a_forced_scaling_and_can_still_fail() {
    for (state, image) in [(TaskState::Finished, 2), (TaskState::Failed, 1)] {
        let mut shop = Shop::with_releases(1);
        shop.submit(file(&with_command(project("shop:2"), MIGRATE, FAILS)));
        shop.refuses(scale(WEB, 3, false), "Locked");
        shop.submit(scale(WEB, 3, true));
        assert_eq!(shop.states(), [Succeeded, Deploying]);
        assert!(!shop.images(WEB).contains(&2));
        let task = shop.site.bench.task_ids(MIGRATE).remove(0);
        shop.site.bench.report(&task, state);
        shop.run(8);
        let images = [shop.images(WEB), shop.images(WORKER)].concat();
        assert_eq!(BTreeSet::from_iter(images), [image].into());
        let outcome = if image == 2 { Succeeded } else { RolledBack };
        assert_eq!(shop.states(), [Succeeded, outcome]);
        assert_eq!(shop.migrations, [1, 2]);
    }
}

#[test]
fn a_user_rolls_back_the_whole_release_in_progress() {
    let mut shop = Shop::with_releases(1);
    let stuck = shop.submit(file(&with_command(project("shop:2"), WEB, STUCK)));
    let id = stuck.deployment.id.clone();
    shop.submit(Intent::of(Change::Rollback(id), true));
    assert_eq!(shop.states(), [Succeeded, RolledBack]);
    shop.assert_all_run(1);
}

#[test]
fn a_database_whose_previous_version_keeps_crashing_returns_to_the_newer_one() {
    let version = |db: &str, step: &str| {
        let mut migrate = with_cmd(&project("shop:1")[0], step);
        let awaited = &mut migrate.lifecycle.depends_on;
        awaited.insert(path(DB), Awaited::Healthy);
        file(&[with_cmd(&resident(DB, 1), db), migrate])
    };
    let mut shop = Shop::new();
    shop.deploy(version(FRAGILE, "one"));
    shop.submit(version("two", FAILS));
    shop.is_data_upgraded = true;
    shop.fail_migration();
    shop.run(30);
    let why = shop.site.bench.why(DB);
    assert_eq!(shop.states(), [Succeeded, RolledBack], "{why}");
    assert_eq!(
        shop.release(2).notes[0],
        "/shop/db has stayed on this release."
    );
    assert_eq!(shop.site.bench.count(DB, Task::is_ready), 1);
}
