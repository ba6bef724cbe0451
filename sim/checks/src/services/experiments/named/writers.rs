//! Experiments on the tasks that write to a named volume. The bench itself checks at every launch
//! that no two of them overlap without consent.

use super::super::super::bench::{Bench, Checked, DAY, MINUTE, Program, SECOND, put, require};
use super::super::Experiment;
use super::{deploy, host_of, key_of, mounting, refuse, runs_on, shop, writer};
use tepui_apps::{Access, AppChange, Change, Control, Mode, UpgradeStrategy};
use tepui_core::model::TaskState;

pub(in super::super) const ALL: &[Experiment] = &[
    writers_overlap_only_by_consent,
    a_canary_keeps_the_data,
    handovers_follow_the_dependencies,
    forgotten_writers_still_count,
];

fn writers_overlap_only_by_consent(bench: &mut Bench) -> Checked {
    let choices = [Access::Exclusive, Access::Concurrent, Access::Concurrent];
    let before = bench.pick(&choices);
    let mut old = mounting(bench, "/shop/db", &["data"], before);
    let has_no_surplus = bench.rng.chance(1, 3);
    if has_no_surplus {
        old.upgrade = UpgradeStrategy::RESIDENT;
    }
    *bench.program(&old) = Program::stops_after(bench.seconds(5, 20));
    let web = mounting(bench, "/shop/web", &["data"], Access::Read);
    deploy(bench, shop(&["data"], &[&old, &web]))?;
    bench.cluster.jobs.insert("/shop/data", Access::Concurrent);
    let key = key_of(bench, "/shop/data")?;
    let id = bench.any_task(&old)?.id.clone();
    let count = bench.launches.len();
    let mut new = old.clone();
    let mut after = before;
    match bench.number(0, 4) {
        0 => bench.kill(&id)?,
        1 => drop(bench.change(Change::Restart(old.id.clone()))?),
        2 | 3 => {
            after = bench.pick(&choices);
            new = mounting(bench, "/shop/db", &["data"], after);
            new.upgrade = old.upgrade;
            bench.put(&new)?;
        }
        _ => {
            after = Access::Exclusive;
            new = mounting(bench, "/shop/renamed", &["cache", "data"], after);
            if bench.toss() {
                bench.change(Change::DeleteApp(old.id.clone()))?;
            }
            bench.change(shop(&["cache", "data"], &[&new, &web]))?;
        }
    }
    let may_overlap = [before, after] == [Access::Concurrent; 2] && !has_no_surplus;
    let has_started = |b: &Bench| b.launches.len() > count;
    if may_overlap {
        bench.at_once("a concurrent writer starts at once", has_started)?;
    }
    bench.maybe_fail_over()?;
    bench.within(MINUTE, "the previous writer stops", |b| {
        !b.cluster.processes.contains_key(&id)
    })?;
    let ended_at = bench.now;
    bench.at_once("the next writer starts", has_started)?;
    let rule = "a writer stops before its replacement starts";
    require(may_overlap || bench.launches[count].at >= ended_at, rule)?;
    bench.finish(&new)?;
    bench.cluster.jobs.clear();
    require(runs_on(bench, &new, &key), "the next writer has the data")?;
    require(bench.launched(&web) == 1, "a reader is not disturbed")
}

fn a_canary_keeps_the_data(bench: &mut Bench) -> Checked {
    let choices = [
        [Access::Exclusive, Access::Exclusive],
        [Access::Exclusive, Access::Concurrent],
        [Access::Concurrent, Access::Exclusive],
    ];
    let [old, mut new] = bench
        .pick(&choices)
        .map(|access| mounting(bench, "/shop/db", &["data"], access));
    *bench.program(&old) = Program::stops_after(5 * SECOND);
    deploy(bench, shop(&["data"], &[&old]))?;
    new.rollout.canaries = 1;
    bench.put(&new)?;
    let has_canary_run = bench.rng.chance(3, 4);
    if has_canary_run {
        bench.within(MINUTE, "the canary starts", |b| b.serving(&new) == 1)?;
    }
    let is_cancelled = bench.toss();
    if is_cancelled {
        bench.cancel(&new)?;
    } else if !has_canary_run || bench.toss() {
        bench.control(&new, Control::Pause)?;
    }
    let (expected, other) = match has_canary_run {
        true => (&new, &old),
        false => (&old, &new),
    };
    let count = bench.launched(other);
    for _ in 0..2 {
        bench.maybe_fail_over()?;
        let id = bench
            .tasks(&old)
            .pop()
            .ok_or("the app has a task")?
            .id
            .clone();
        bench.crash(&id)?;
        bench.maybe_fail_over()?;
        let rule = "a lost task restarts in the version that has written last";
        bench.within(MINUTE, rule, |b| b.serving(expected) == 1)?;
        require(bench.launched(other) == count, rule)?;
    }
    if is_cancelled {
        bench.put(&old)?;
    } else {
        bench.roll_back(&new)?;
    }
    bench.finish(&old)
}

fn handovers_follow_the_dependencies(bench: &mut Bench) -> Checked {
    let db = writer(bench, "/shop/db", "a");
    let access = bench.pick(&[Access::Exclusive, Access::Concurrent]);
    let mut next = mounting(bench, "/shop/next", &["a"], access);
    next.instances = 0;
    deploy(bench, shop(&["a", "b"], &[&db, &next]))?;
    let resume = Change::Apps {
        apps: vec![(next.id.clone(), AppChange::Scale(1))],
        mode: Mode::Update,
    };
    refuse(bench, resume, "a second writer needs the consent of both")?;
    next.instances = 1;
    let mut reader = mounting(bench, "/shop/db", &["a"], Access::Read);
    reader.dependencies = vec![next.id.clone()];
    let rule = "a writer cannot be deployed before its predecessor has stopped";
    refuse(bench, put(&[&reader, &next]), rule)?;
    reader.dependencies.clear();
    if bench.toss() {
        next.dependencies = vec![reader.id.clone()];
    }
    deploy(bench, put(&[&reader, &next]))?;
    let key = key_of(bench, "/shop/a")?;
    require(runs_on(bench, &next, &key), "the next writer takes over")?;
    // Two writers that exchange their volumes must not wait for each other.
    for [one, other] in [["a", "b"], ["b", "a"]] {
        let next = mounting(bench, "/shop/next", &[one], access);
        let last = writer(bench, "/shop/last", other);
        deploy(bench, put(&[&next, &last]))?;
    }
    Ok(())
}

/// The scheduler or the master lacks the record of a writer, or the writer is unreachable.
fn forgotten_writers_still_count(bench: &mut Bench) -> Checked {
    let old = writer(bench, "/shop/db", "data");
    *bench.program(&old) = Program::stops_after(3 * MINUTE);
    let new = writer(bench, "/shop/renamed", "data");
    deploy(bench, shop(&["data"], &[]))?;
    bench.wait(2 * SECOND)?;
    let backup = bench.entries.clone();
    bench.deploy(&old)?;
    let key = key_of(bench, "/shop/data")?;
    let host = host_of(bench, "/shop/data").ok_or("the volume has a host")?;
    if bench.rng.chance(1, 4) {
        bench.rescue(&backup)?;
        bench.put(&new)?;
    } else if bench.rng.chance(1, 3) {
        bench.cluster.lists_all_mounts = false;
        bench.change(shop(&["data"], &[&new]))?;
        bench.stays(4 * MINUTE, "a writer waits for the list of mounts", |b| {
            b.launched(&new) == 0
        })?;
        bench.cluster.lists_all_mounts = true;
        return bench.at_once("the list ends the wait", |b| runs_on(b, &new, &key));
    } else {
        bench.lose_host(host, TaskState::Unreachable)?;
        bench.change(shop(&["data"], &[&new]))?;
        bench.wait_up_to(2 * DAY)?;
        bench.maybe_fail_over()?;
        // The agent's offers arrive before the state of its task.
        bench.cluster.hosts[host].away = None;
        bench.wait(SECOND)?;
        bench.return_host(host)?;
    }
    let rule = "the next writer starts when its predecessor has ended";
    bench.within(6 * MINUTE, rule, |b| runs_on(b, &new, &key))
}
