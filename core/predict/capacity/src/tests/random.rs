//! Random changes in small, tight clusters.

use super::*;
use alloc::format;
use tepui_apps::Ratio;
use tepui_core::rng::Rng;

const CASES: u64 = 1_500;

fn pick<T: Copy>(rng: &mut Rng, from: &[T]) -> T {
    from[rng.below(from.len() as u64) as usize]
}

/// Generates a random version of the app numbered `number`. All versions of one app have the same
/// kind of volume and port.
fn version(rng: &mut Rng, number: usize, kind: u64) -> App {
    let instances = 1 + rng.below(4) as u32;
    let cpus = pick(rng, &[0.25, 0.5, 1.0, 1.5, 2.0]);
    let mut app = app(&format!("/app{number}"), instances, cpus);
    app.mem = Scalar::from_units(pick(rng, &[64, 128, 700]));
    app.env.insert("V".into(), format!("{}", rng.next_u64()));
    app.upgrade = UpgradeStrategy {
        minimum_health_capacity: Ratio::percent(pick(rng, &[0, 50, 100])),
        maximum_over_capacity: Ratio::percent(pick(rng, &[0, 50, 100])),
    };
    if rng.chance(1, 2) {
        let all = [
            "hostname:UNIQUE",
            "hostname:MAX_PER:2",
            "rack:GROUP_BY",
            "rack:CLUSTER",
        ];
        let more = ["rack:MAX_PER:2", "rack:LIKE:r0"];
        app = constrained(app, pick(rng, &[&all[..], &more[..]].concat()));
    }
    match kind {
        0 => with_volume(app, pick(rng, &[100, 400])),
        1 => with_port(app, 31_080 + number as u16),
        _ => app,
    }
}

/// Runs one random case. Returns the prediction and whether the change really completed, or `None`
/// if the scheduler rejects the change.
fn case(seed: u64) -> Option<(Verdict, bool)> {
    let rng = &mut Rng::from_seed(seed, "case");
    let cpus: Vec<u32> = (0..2 + rng.below(4))
        .map(|_| pick(rng, &[2, 2, 3, 4]))
        .collect();
    let mut cluster = Cluster::new(&cpus);
    let kinds: Vec<u64> = (0..4).map(|_| rng.below(5)).collect();
    for (number, kind) in kinds.iter().enumerate().take(1 + rng.below(3) as usize) {
        cluster.carry_out(&put(&[version(rng, number, *kind)]));
    }
    let export = cluster.export();
    let change = match rng.below(7) {
        0 => scale("/app0", rng.below(7) as u32),
        1 => Change::Restart(path("/app0")),
        2 => put(&[version(rng, 0, kinds[0])]),
        3 => put(&[version(rng, 3, kinds[3])]),
        4 => put(&[version(rng, 0, kinds[0]), version(rng, 1, kinds[1])]),
        _ => {
            let agent = rng.below(cpus.len() as u64) as usize;
            let verdict = predict_outage(&export, agent, Outage::Loss);
            return Some((verdict, cluster.lose(agent)));
        }
    };
    let before = cluster.services.deployments();
    let mut capacity = Capacity::of(&export).expect("whole");
    let verdict = capacity.predict(&framework_id(), &change, false);
    let outcome = cluster.carry_out(&change);
    assert_eq!(verdict.is_ok(), outcome.is_some(), "seed {seed}");
    let mut open = cluster.services.deployments().into_iter();
    let has_ended = open.all(|one| before.iter().any(|old| old.deployment == one.deployment));
    Some((verdict.ok()?.verdict, has_ended))
}

#[test]
fn predictions_come_true() {
    let mut tried = 0;
    let mut failed = 0;
    let mut wrong = Vec::new();
    let mut false_alarms = Vec::new();
    let mut open = Vec::new();
    for seed in 0..CASES {
        let Some((verdict, went_well)) = case(seed) else {
            continue;
        };
        tried += 1;
        failed += usize::from(!went_well);
        match verdict {
            Verdict::Fits if !went_well => wrong.push(seed),
            Verdict::DoesNotFit(_) if went_well => false_alarms.push(seed),
            Verdict::CannotTell(_) => open.push(seed),
            Verdict::FitsByPreempting(_) => unreachable!("no role is preemptible"),
            Verdict::Fits | Verdict::DoesNotFit(_) => {}
        }
    }
    let counts = format!("{tried} tried, {failed} failed: {wrong:?} {false_alarms:?} {open:?}");
    std::println!("{counts}");
    assert!(failed * 10 >= tried * 3, "{counts}");
    assert!(wrong.is_empty(), "{counts}");
    assert!(false_alarms.len() * 100 <= tried, "{counts}");
    assert!(open.len() * 50 <= tried, "{counts}");
}
