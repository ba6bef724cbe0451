use super::Group::{Abandoned, Kept, Moving, Old};
use super::Reason::{NoQuorum, Replaced, Surplus};
use super::Step::{Kill, Launch, Refill};
use super::*;
use alloc::format;
use tepui_core::rng::SplitMix64;

/// Reads tasks such as `ooO-kx`, one letter for each. `k`, `o`, `m` and `a` are ready tasks of the
/// four groups, and capitals are running but not ready. `-` is an old task that does not run, `x` a
/// task that is being killed, and `v` an idle volume that the new version has used.
fn counts(tasks: &str) -> Counts {
    let count = |letter: char| tasks.matches(letter).count();
    let tally = |letter: char| Tally {
        running: count(letter.to_ascii_uppercase()),
        ..Tally::all_ready(count(letter))
    };
    Counts {
        kept: tally('k'),
        old: Tally {
            not_running: count('-'),
            ..tally('o')
        },
        moving: tally('m'),
        abandoned: tally('a'),
        ending: count('x'),
        upgraded_volumes: count('v'),
        ..Counts::default()
    }
}

fn update(min_healthy: usize, wanted: usize, capacity: usize) -> Limits {
    Limits {
        wanted,
        upgrade: UpgradeLimits {
            min_healthy,
            capacity,
            allows_one_more: min_healthy == capacity,
        },
        is_updating: true,
        may_scale_down: true,
        may_replace: true,
        ..Limits::default()
    }
}

fn with(mut limits: Limits, change: impl FnOnce(&mut Limits)) -> Limits {
    change(&mut limits);
    limits
}

fn on_hold(limits: Limits, change: impl FnOnce(&mut Hold)) -> Limits {
    let mut hold = Hold::for_canaries(1);
    change(&mut hold);
    with(limits, |limits| limits.hold = Some(hold))
}

#[track_caller]
fn check(cases: &[(&str, Limits, Step)]) {
    for (tasks, limits, step) in cases {
        let found = next_step(&counts(tasks), limits);
        assert_eq!(found, *step, "{tasks} with {limits:?}");
    }
}

#[test]
fn a_rolling_update_stays_between_its_limits() {
    let blocked = with(update(2, 3, 3), |limits| limits.may_replace = false);
    check(&[
        ("ooo", update(2, 3, 3), Kill(1, Old, Replaced)),
        ("oox", update(2, 3, 3), Launch(0)),
        ("oo", update(2, 3, 3), Launch(1)),
        ("ooK", update(2, 3, 3), Launch(0)),
        ("ooo", blocked, Launch(0)),
        ("ooo", update(3, 3, 5), Launch(2)),
        ("oookk", update(3, 3, 5), Kill(2, Old, Replaced)),
        ("ooo", update(3, 3, 3), Launch(1)),
        ("oooK", update(3, 3, 3), Launch(0)),
        ("oo-", update(3, 3, 3), Kill(1, Old, Replaced)),
        ("ooO", update(3, 3, 4), Launch(1)),
        ("ooOk", update(3, 3, 4), Kill(1, Old, Replaced)),
    ]);
    let mut without_quorum = counts("OOO");
    without_quorum.old.may_lack_quorum = true;
    let step = next_step(&without_quorum, &update(2, 3, 3));
    assert_eq!(step, Kill(3, Old, NoQuorum));
}

#[test]
fn scaling_and_moves_have_their_own_limits() {
    let steady = with(update(1, 3, 4), |limits| limits.is_updating = false);
    let moving = with(steady, |limits| limits.has_moves = true);
    check(&[
        ("kkkkk", steady, Kill(2, Kept, Surplus)),
        ("kxxx", steady, Launch(2)),
        (
            "kxxx",
            with(steady, |one| one.waits_for_ends = true),
            Launch(0),
        ),
        ("k", with(steady, |one| one.paused_at = Some(2)), Launch(1)),
        ("kko", steady, Kill(1, Old, Replaced)),
        ("kko", moving, Launch(1)),
        ("kkko", moving, Kill(1, Old, Replaced)),
        (
            "kko",
            with(moving, |one| one.upgrade.capacity = 3),
            Kill(1, Old, Replaced),
        ),
    ]);
}

#[test]
fn a_held_update_starts_only_its_canaries() {
    let canary = on_hold(update(2, 3, 4), |_| {});
    let paused = on_hold(update(2, 3, 4), |hold| hold.is_paused = true);
    let orphan = on_hold(update(2, 3, 4), |hold| hold.has_deployment = false);
    let backoff = on_hold(update(2, 3, 4), |hold| hold.prefers_canaries = true);
    check(&[
        ("ooo", canary, Launch(1)),
        ("oooK", canary, Launch(0)),
        ("oook", canary, Launch(0)),
        (
            "ooo",
            on_hold(update(2, 3, 3), |_| {}),
            Kill(1, Old, Replaced),
        ),
        ("ooo", on_hold(update(3, 3, 3), |_| {}), Launch(1)),
        ("oo", canary, Refill(1)),
        ("oo", backoff, Launch(1)),
        ("ok", canary, Refill(1)),
        ("oxxv", canary, Launch(1)),
        ("oom", canary, Kill(1, Moving, Replaced)),
        ("oom", with(canary, |one| one.has_moves = true), Refill(1)),
        ("oooa", canary, Kill(1, Abandoned, Replaced)),
        (
            "aaO",
            with(canary, |one| one.may_replace = false),
            Launch(1),
        ),
        ("ooo", paused, Launch(0)),
        ("ooooo", paused, Kill(2, Old, Surplus)),
        ("oookk", paused, Kill(1, Kept, Surplus)),
        ("oook", orphan, Kill(1, Kept, Surplus)),
        ("ooOk", orphan, Launch(0)),
    ]);
}

fn random_case(seed: u64) -> (Counts, Limits) {
    let mut random = SplitMix64::new(seed);
    let mut below = |end: usize| (random.draw() % end as u64) as usize;
    let wanted = below(6);
    let mut limits = update(below(wanted + 1), wanted, wanted + below(3));
    limits.is_updating = below(2) == 0;
    limits.has_moves = below(2) == 0;
    limits.waits_for_ends = below(2) == 0;
    limits.may_scale_down = below(8) > 0;
    limits.may_replace = below(8) > 0;
    let mut letters = "kkKooO-x";
    if below(2) == 0 {
        letters = "kkKooO-xmMaAv";
        limits.hold = Some(Hold {
            canaries: below(wanted + 1),
            is_paused: below(3) == 0,
            has_deployment: below(3) > 0,
            has_fallback: below(3) > 0,
            prefers_canaries: below(3) == 0,
        });
    }
    let mut tasks = alloc::string::String::new();
    for _ in 0..below(9) {
        tasks.push(letters.as_bytes()[below(letters.len())].into());
    }
    (counts(&tasks), limits)
}

fn kill_least_useful(counts: &mut Counts, group: Group) {
    let tally = match group {
        Kept => &mut counts.kept,
        Old => &mut counts.old,
        Moving => &mut counts.moving,
        Abandoned => &mut counts.abandoned,
    };
    let all = [&mut tally.not_running, &mut tally.running, &mut tally.ready];
    let least_useful = all.into_iter().find(|count| **count > 0);
    *least_useful.expect("a step kills only tasks that exist") -= 1;
    counts.ending += 1;
}

#[test]
fn no_step_breaks_the_bounds() {
    for seed in 0..20_000 {
        let (mut counts, limits) = random_case(seed);
        let case = || format!("seed {seed}: {:?}", random_case(seed));
        let upgrade = limits.upgrade;
        while let Kill(count, group, reason) = next_step(&counts, &limits) {
            let ready = counts.ready();
            assert!(count > 0, "{}", case());
            (0..count).for_each(|_| kill_least_useful(&mut counts, group));
            let (is_allowed, min_ready) = match reason {
                Surplus => (limits.may_scale_down, limits.wanted),
                Replaced | NoQuorum => (limits.may_replace, upgrade.min_healthy),
            };
            assert!(is_allowed, "{}", case());
            assert!(counts.ready() >= min_ready.min(ready), "{}", case());
        }
        let (launched, tasks, most) = match (next_step(&counts, &limits), limits.hold) {
            (Launch(count), None) => (count, counts.kept.instances(), limits.wanted),
            (Launch(count), Some(hold)) => {
                let upgraded = counts.kept.instances() + counts.upgraded_volumes;
                (count, counts.kept.instances(), hold.canaries.max(upgraded))
            }
            (Refill(count), Some(_)) => (count, counts.old.instances(), limits.wanted),
            (step, _) => panic!("{step:?} for {}", case()),
        };
        if launched == 0 {
            continue;
        }
        assert!(tasks + launched <= most.min(limits.wanted), "{}", case());
        if limits.is_updating || limits.waits_for_ends || limits.hold.is_some() {
            let capacity = upgrade.capacity.max(upgrade.min_healthy + 1);
            assert!(counts.existing() + launched <= capacity, "{}", case());
        }
    }
}
