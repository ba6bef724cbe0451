//! Experiments on secrets that are missing, change, or make tasks crash.

use super::super::bench::{Bench, Checked, MINUTE, Program, SECOND, require};
use super::Experiment;
use super::approvals::hold;
use super::launches::pod;
use super::upgrades::strategy;
use std::collections::BTreeMap;
use tepui_apps::{App, Change, Outcome, Phase, Request, SECRET_RESTART_LABEL};
use tepui_workload::SecretVersions;

pub(super) const ALL: &[Experiment] = &[
    missing_secrets_stop_launches,
    changed_secrets_restart_apps_that_ask,
    restarts_wait_for_deployments,
    failed_values_are_left,
    other_failures_revive_no_value,
    a_changed_secret_ends_the_back_off,
    erased_values_are_not_requested,
    containers_wait_for_their_own_secrets,
];

const NAME: &str = "password";

/// Builds the masters' list of the secret's versions. With `keeps`, it includes all previous
/// versions, and otherwise none.
fn versions(version: u64, keeps: bool) -> SecretVersions {
    let previous = if keeps {
        Vec::from_iter(1..version)
    } else {
        Vec::new()
    };
    let current = BTreeMap::from([(NAME.into(), version)]);
    SecretVersions::new(current).with_history(BTreeMap::from([(NAME.into(), previous)]))
}

fn announce(bench: &mut Bench, versions: SecretVersions) -> Checked {
    bench.secrets = versions.clone();
    bench.order(Request::Secrets(versions)).map(drop)
}

fn secret_app(bench: &mut Bench, instances: u32, restarts: bool) -> App {
    let mut app = bench.app("/web", instances);
    if bench.rng.chance(1, 4) {
        app = pod(bench, instances);
    }
    app.secrets.sources.insert("alias".into(), NAME.into());
    app.secrets
        .variables
        .insert("PASSWORD".into(), "alias".into());
    if restarts {
        app.labels
            .insert(SECRET_RESTART_LABEL.into(), "true".into());
    }
    app
}

fn last_pin(bench: &Bench) -> Option<u64> {
    bench.launches.last()?.pin()
}

/// Kills a task. Returns the previous version of the secret to which its replacement is pinned, if
/// any.
fn replace_one(bench: &mut Bench, app: &App) -> Checked<Option<u64>> {
    let id = bench.any_task(app)?.id.clone();
    let count = bench.launches.len();
    bench.kill(&id)?;
    bench.within(MINUTE, "the task is replaced", |b| b.launches.len() > count)?;
    Ok(last_pin(bench))
}

fn missing_secrets_stop_launches(bench: &mut Bench) -> Checked {
    let mut old = secret_app(bench, 2, false);
    old.upgrade = strategy(0, 0);
    require(
        bench.put(&old)?.hints.len() == 1,
        "a missing secret gets a hint",
    )?;
    bench.maybe_fail_over()?;
    bench.stays(7 * SECOND, "no task starts without its secret", |b| {
        b.why(&old).contains(NAME)
    })?;
    announce(bench, versions(1, true))?;
    bench.at_once("the app starts when the secret is set", |b| {
        b.serving(&old) == 2
    })?;
    announce(bench, SecretVersions::new(BTreeMap::new()))?;
    let new = bench.rebuilt(&old, Program::GOOD);
    bench.put(&new)?;
    bench.stays(7 * SECOND, "no old task ends without the secret", |b| {
        b.serving(&old) == 2
    })?;
    announce(bench, versions(2, false))?;
    bench.finish(&new)
}

fn changed_secrets_restart_apps_that_ask(bench: &mut Bench) -> Checked {
    let restarts = bench.toss();
    let app = secret_app(bench, 2, restarts);
    announce(bench, versions(1, true))?;
    bench.deploy(&app)?;
    for version in [1, 2, 2, 3] {
        if bench.toss() {
            announce(bench, versions(version, true))?;
        } else {
            // The value changes while no scheduler leads.
            bench.secrets = versions(version, true);
            bench.fail_over()?;
        }
        bench.maybe_fail_over()?;
        bench.finish(&app)?;
        let count = if restarts { 2 * version as usize } else { 2 };
        require(
            bench.launched(&app) == count,
            "each new value restarts an app with the label",
        )?;
        require(last_pin(bench).is_none(), "new tasks get the current value")?;
    }
    Ok(())
}

fn restarts_wait_for_deployments(bench: &mut Bench) -> Checked {
    let old = secret_app(bench, 3, true);
    announce(bench, versions(1, true))?;
    bench.deploy(&old)?;
    if bench.toss() {
        let new = hold(bench, &old, Phase::Paused)?;
        bench.cancel(&new)?;
        announce(bench, versions(2, true))?;
        let rule = "a secret deploys no upgrade that was paused and cancelled";
        return bench.stays(10 * SECOND, rule, |b| !b.is_deploying(&new));
    }
    let new = bench.rebuilt(&old, Program::starts_after(5 * SECOND));
    let first = bench.put(&new)?.deployment.id.clone();
    announce(bench, versions(2, true))?;
    bench.maybe_fail_over()?;
    require(
        bench.deployment(&new)? == first,
        "a restart waits for the running deployment",
    )?;
    bench.finish(&new)?;
    require(
        bench.launched(&new) == 6,
        "the restart follows that deployment",
    )
}

fn failed_values_are_left(bench: &mut Bench) -> Checked {
    let mut app = secret_app(bench, 2, true);
    let keeps = bench.rng.chance(4, 5);
    let reverts = bench.rng.chance(4, 5);
    let deadline = 10 * SECOND;
    (app.rollout.deadline, app.rollout.auto_revert) = (Some(deadline), reverts);
    announce(bench, versions(1, keeps))?;
    bench.deploy(&app)?;
    let good = u64::from(bench.number(1, 2));
    announce(bench, versions(good, keeps))?;
    bench.finish(&app)?;
    let tasks = bench.instances(&app);
    let mut bad = good;
    let pin = if keeps && reverts { Some(good) } else { None };
    for _ in 0..bench.number(1, 2) {
        bad += 1;
        bench.bad_secrets.insert(bad);
        announce(bench, versions(bad, keeps))?;
        bench.maybe_fail_over()?;
        bench.within(2 * deadline, "the restart fails", |b| !b.is_deploying(&app))?;
        let view = bench.view(&app);
        let is_reverted = view
            .failed_deployment
            .is_some_and(|one| matches!(one.outcome, Outcome::Reverted(_)));
        require(
            is_reverted == pin.is_some(),
            "a recovery is claimed only with the old value",
        )?;
        require(
            view.secret_warning.is_some() && bench.why(&app).contains(NAME),
            "a warning stays",
        )?;
    }
    require(
        tasks.iter().all(|task| bench.keeps(&task.id)),
        "the old tasks are kept",
    )?;
    bench.wait_up_to(10 * SECOND)?;
    bench.maybe_fail_over()?;
    require(
        replace_one(bench, &app)? == pin,
        "later tasks get the value that worked",
    )?;
    if pin.is_none() || bench.toss() {
        announce(bench, versions(bad + 1, keeps))?;
        bench.at_once("a corrected secret is tried at once", |b| {
            b.launches
                .last()
                .is_some_and(|last| b.now < last.at + SECOND / 10)
        })?;
    } else {
        // The value works now, for example because the database has been updated too.
        bench.bad_secrets.clear();
        bench.change(Change::Restart(app.id.clone()))?;
    }
    bench.finish(&app)?;
    require(
        last_pin(bench).is_none(),
        "the next restart tries the current value",
    )?;
    require(
        bench.view(&app).secret_warning.is_none(),
        "its success ends the warning",
    )?;
    require(
        replace_one(bench, &app)?.is_none(),
        "later tasks get the current value",
    )
}

fn other_failures_revive_no_value(bench: &mut Bench) -> Checked {
    let restarts = bench.toss();
    let mut old = secret_app(bench, 2, restarts);
    (old.rollout.deadline, old.rollout.auto_revert) = (Some(10 * SECOND), true);
    old.upgrade = strategy(100, 0);
    announce(bench, versions(1, true))?;
    bench.deploy(&old)?;
    announce(bench, versions(2, true))?;
    if restarts {
        // One task starts with the new value, and the next one does not.
        *bench.program(&old) = Program::STUCK;
        bench.within(MINUTE, "the restart fails", |b| b.has_failed(&old))?;
        *bench.program(&old) = Program::GOOD;
        bench.maybe_fail_over()?;
        bench.finish(&old)?;
        let mut left = bench
            .launches
            .iter()
            .skip(2)
            .filter(|one| bench.keeps(&one.task.id));
        return require(
            left.all(|one| one.pin() == Some(1)),
            "no task keeps the failed value",
        );
    }
    let new = bench.rebuilt(&old, Program::CRASHING);
    bench.put(&new)?;
    bench.within(MINUTE, "the upgrade fails", |b| b.has_failed(&old))?;
    bench.finish(&old)?;
    require(
        replace_one(bench, &old)?.is_none(),
        "no other rollback restores a previous value",
    )
}

fn a_changed_secret_ends_the_back_off(bench: &mut Bench) -> Checked {
    let mut app = secret_app(bench, 1, true);
    app.backoff.first = MINUTE;
    announce(bench, versions(1, true))?;
    bench.deploy(&app)?;
    // Start a deployment that is stuck. The restart for the secret must wait for it.
    *bench.program(&app) = Program::STUCK;
    bench.scale(&mut app, 2)?;
    *bench.program(&app) = Program::GOOD;
    let last = bench.launches.last().ok_or("a task is launched")?;
    bench.crash(&last.infos[0].task_id.clone())?;
    bench.wait(5 * SECOND)?;
    announce(bench, versions(2, true))?;
    bench.at_once("a new value is tried at once", |b| b.launched(&app) > 2)
}

fn erased_values_are_not_requested(bench: &mut Bench) -> Checked {
    let mut app = secret_app(bench, 1, true);
    (app.rollout.deadline, app.rollout.auto_revert) = (Some(10 * SECOND), true);
    announce(bench, versions(1, true))?;
    bench.deploy(&app)?;
    bench.bad_secrets.insert(2);
    announce(bench, versions(2, true))?;
    bench.wait(20 * SECOND)?;
    announce(bench, versions(2, false))?;
    require(
        bench.why(&app).contains("not reverted"),
        "the warning claims no recovery",
    )?;
    require(
        replace_one(bench, &app)?.is_none(),
        "a task asks only for a value that exists",
    )
}

fn containers_wait_for_their_own_secrets(bench: &mut Bench) -> Checked {
    let mut app = pod(bench, 1);
    app.secrets.sources.insert("alias".into(), NAME.into());
    let side = &mut app.pod.as_mut().expect("it is a pod").containers[1];
    side.secret_variables
        .insert("PASSWORD".into(), "alias".into());
    bench.put(&app)?;
    require(
        bench.launched(&app) == 0,
        "a pod waits for the secrets of all containers",
    )?;
    announce(bench, versions(1, true))?;
    bench.finish(&app)
}
