//! Compares the planner's results on Alibaba's openb trace with those of an independent
//! implementation.
//!
//! The data is outside of this repository, in `TEPUI_SHARED` or `../shared`. If it is missing,
//! these tests are skipped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use tepui_core::placement::Policy;
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Snapshot, Workload};
use tepui_plan::compact::Compaction;
use tepui_plan::compact::defragment::{Goal, Limits, defragment};
use tepui_plan::compact::drain::drain;
use tepui_plan::compact::moves::{CostBy, Exempt};
use tepui_plan::fit;
use tepui_plan::input::{Mapping, read, read_order};
use tepui_plan::replay::replay;

fn openb() -> Option<PathBuf> {
    tepui_needs::shared("traces/openb")
}

fn rows(path: &Path) -> Vec<BTreeMap<String, String>> {
    let text = std::fs::read_to_string(path).unwrap();
    let mut lines = text.lines();
    let header: Vec<&str> = lines.next().unwrap().split(',').collect();
    let row = |line: &str| {
        let cells = line.split(',').map(str::to_owned);
        header
            .iter()
            .map(|name| (*name).to_owned())
            .zip(cells)
            .collect()
    };
    lines.map(row).collect()
}

fn workload(directory: &Path, trace: &str, nodes: &str) -> Workload {
    read(
        &directory.join(format!("openb_node_list_{nodes}_node.csv")),
        &directory.join(format!("openb_pod_list_{trace}.csv")),
        &Mapping::default(),
    )
    .unwrap()
}

#[test]
fn every_policy_replays_to_the_expected_figures() {
    let Some(directory) = openb() else { return };
    let workload = workload(&directory, "default", "gpu");
    let measure = workload.measure();
    let mut wrong = Vec::new();
    for row in rows(&directory.join("expected/inflation_default.csv")) {
        let Ok(policy) = Policy::from_str(&row["policy"]) else {
            wrong.push(format!("no policy {}", row["policy"]));
            continue;
        };
        let order = directory.join(format!("orders/default_seed{}.json", row["seed"]));
        let order = read_order(&order, &workload).unwrap();
        let found = replay(&workload, &order, &measure, policy, 1);
        let integers = [
            (found.failed.to_string(), "failed"),
            (found.allocated_gpu_milli.to_string(), "final_alloc_milli"),
            (found.f_count.to_string(), "final_F_count"),
        ];
        let mut line = format!("{} {}:", row["policy"], row["seed"]);
        for (ours, name) in integers {
            // The FGD policy breaks ties by the last bits of a sigmoid, and these bits depend on
            // how the sigmoid is computed. So our fragmentation may differ from the reference
            // result by up to 0.02 % of all GPU capacity.
            let off = |ours: &str, theirs: &str| {
                let [ours, theirs] = [ours, theirs].map(|text| text.parse::<f64>().unwrap());
                (ours - theirs).abs() / (measure.count as f64 * workload.gpu_milli() as f64)
            };
            let near = policy == Policy::Fgd && name == "final_F_count";
            if ours != row[name] && !(near && off(&ours, &row[name]) <= 0.0002) {
                line += &format!(" {name} {ours} not {}", row[name]);
            }
        }
        for (load, at) in &found.loads {
            for (name, ours) in [
                (format!("alloc{load}"), at.alloc_pct),
                (format!("frag{load}"), at.frag_pct),
                (format!("ratio{load}"), at.frag_idle_pct),
            ] {
                let Some(theirs) = row.get(&name) else {
                    continue;
                };
                let theirs: f64 = theirs.parse().unwrap();
                if (ours - theirs).abs() > 0.0051 {
                    line += &format!(" {name} {ours:.4} not {theirs}");
                }
            }
        }
        if !line.ends_with(':') {
            wrong.push(line);
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn as_much_fits_as_expected() {
    let Some(directory) = openb() else { return };
    let workload = workload(&directory, "default", "gpu");
    let measure = workload.measure();
    let order = read_order(&directory.join("orders/default_seed42.json"), &workload).unwrap();
    let mut wrong = Vec::new();
    let mut filled = BTreeMap::new();
    for row in rows(&directory.join("expected/headroom.csv")) {
        let policy = Policy::from_str(&row["policy"]).unwrap();
        let number = |name: &str| row[name].parse::<i64>().unwrap();
        let load = number("load") as u32;
        let all = filled.entry((policy, load)).or_insert_with(|| {
            let (filled, _) = workload.filled(&order, &measure, policy, (load, 1));
            fit::headroom(&filled, &workload)
        });
        let found = all
            .iter()
            .find(|headroom| {
                let shape = &headroom.demand.shape;
                shape.cpu_milli == number("class_cpu")
                    && shape.memory_mib == number("class_mem")
                    && i64::from(shape.gpus) == number("class_num")
                    && i64::from(shape.gpu_milli) == number("class_milli")
                    && headroom.count as i64 == number("class_count")
            })
            .map(|headroom| (headroom.fit_more, headroom.by_totals));
        let theirs = (number("fit_more"), number("by_totals"));
        if found != Some(theirs) {
            wrong.push(format!("{row:?}: {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn as_many_machines_are_needed_as_expected() {
    check_compaction(|seed| seed == "1");
}

#[test]
#[ignore = "repeats a slow test with the other seeds"]
fn as_many_machines_are_needed_with_more_seeds() {
    check_compaction(|seed| seed != "1");
}

fn check_compaction(is_selected: fn(&str) -> bool) {
    let Some(directory) = openb() else { return };
    let mut wrong = Vec::new();
    let mut rows = rows(&directory.join("expected/compaction.csv"));
    rows.retain(|row| is_selected(&row["seed"]));
    assert!(!rows.is_empty());
    let workload = workload(&directory, "default", "gpu");
    let measure = workload.measure();
    let order = read_order(&directory.join("orders/default_seed42.json"), &workload).unwrap();
    for row in &rows {
        let policy = Policy::from_str(&row["policy"]).unwrap();
        let compaction = Compaction::new(
            &workload,
            &order,
            &measure,
            policy,
            row["load"].parse().unwrap(),
        );
        let found = compaction.machines(row["seed"].parse().unwrap());
        let tasks = compaction.tasks();
        if (found, tasks) != (row["machines"].parse().ok(), row["tasks"].parse().unwrap()) {
            wrong.push(format!("{row:?}: {found:?} {tasks}"));
        }
    }
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn other_traces_replay_to_the_expected_figures() {
    let Some(directory) = openb() else { return };
    let mut wrong = Vec::new();
    let mut done = BTreeMap::new();
    for row in rows(&directory.join("expected/other_traces.csv")) {
        let policy = Policy::from_str(&row["policy"]).unwrap();
        let trace = row["trace"].clone();
        let seed = row["seed"].clone();
        let replayed = done
            .entry((trace, seed, policy))
            .or_insert_with_key(|(trace, seed, _)| {
                let workload = workload(&directory, trace, "gpu");
                let order = directory.join(format!("orders/{trace}_seed{seed}.json"));
                let order = read_order(&order, &workload).unwrap();
                replay(&workload, &order, &workload.measure(), policy, 1)
            });
        let at = replayed.loads[&row["load"].parse().unwrap()];
        for (name, ours) in [
            ("alloc_pct", at.alloc_pct),
            ("frag_total_pct", at.frag_pct),
            ("frag_idle_pct", at.frag_idle_pct),
        ] {
            let theirs: f64 = row[name].parse().unwrap();
            let most = if policy == Policy::Fgd { 0.02 } else { 0.0051 };
            if (ours - theirs).abs() > most {
                wrong.push(format!("{row:?}: {name} is {ours:.4}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

/// The published results for random placement, as means over ten seeds. Each pair is a load, and
/// the percentage of all GPUs that is allocated at that load.
const PUBLISHED_RANDOM: [(u32, f64); 5] = [
    (80, 78.66),
    (90, 85.02),
    (95, 85.72),
    (100, 86.30),
    (130, 87.47),
];

#[test]
fn random_placement_is_as_bad_as_published_and_the_order_of_policies_is_the_same() {
    let Some(directory) = openb() else { return };
    let workload = workload(&directory, "default", "gpu");
    let measure = workload.measure();
    let order = read_order(&directory.join("orders/default_seed42.json"), &workload).unwrap();
    let runs: Vec<_> = (1..11)
        .map(|seed| replay(&workload, &order, &measure, Policy::Random, seed))
        .collect();
    let mean = |load: u32| {
        runs.iter()
            .map(|run| run.loads[&load].alloc_pct)
            .sum::<f64>()
            / 10.0
    };
    for (load, published) in PUBLISHED_RANDOM {
        let ours = mean(load);
        assert!((ours - published).abs() < 0.5, "{ours} at {load}");
    }
    let at_100 = |policy| replay(&workload, &order, &measure, policy, 1).loads[&100].alloc_pct;
    let ranking = [
        Policy::Fgd,
        Policy::FirstFit,
        Policy::BestFit,
        Policy::GpuPacking,
        Policy::GpuClustering,
        Policy::DotProd,
        Policy::WorstFit,
    ];
    let mut allocated: Vec<f64> = ranking.map(at_100).to_vec();
    allocated.push(mean(100));
    assert!(
        allocated.is_sorted_by(|more, less| more > less),
        "{allocated:?}"
    );
    // The main result of the paper: how many fewer GPUs are idle with FGD than with DotProd.
    let idle = |policy: usize| (100.0 - allocated[policy]) / 100.0 * 6212.0;
    let saved = idle(5) - idle(0);
    assert!((280.0..310.0).contains(&saved), "{saved} GPUs");
}

#[test]
fn what_is_given_up_and_moved_is_no_less_than_it_was() {
    let Some(directory) = openb() else { return };
    let workload = workload(&directory, "default", "gpu");
    let measure = workload.measure();
    let order = read_order(&directory.join("orders/default_seed42.json"), &workload).unwrap();
    let filled = |policy, load| workload.filled(&order, &measure, policy, (load, 1)).0;
    let terms = |snapshot: &Snapshot| Exempt::default().terms(snapshot, CostBy::Tasks).unwrap();
    let snapshot = filled(Policy::FirstFit, 60);
    let drained = drain(&snapshot, &terms(&snapshot), &measure, Policy::FirstFit, 1);
    let stay = workload.machines.len() - drained.freed.machines;
    assert!(stay <= 771, "{stay} machines stay");
    let compaction = Compaction::new(&workload, &order, &measure, Policy::FirstFit, 60);
    let bound = compaction.bound().map_or(0, |bound| bound.machines);
    assert!((486..=stay).contains(&bound), "{bound} of {stay}");
    // `least` is the smallest accepted benefit of twenty moves, in GPUs.
    for (policy, load, least) in [(Policy::FirstFit, 60, 23.4), (Policy::DotProd, 80, 40.0)] {
        let snapshot = filled(policy, load);
        let limits = Limits {
            moves: 20,
            min_benefit: 0.0,
        };
        let goal = Goal::Fragments;
        let found = defragment(
            &snapshot,
            &terms(&snapshot),
            &measure,
            goal,
            limits,
            &Budget::default(),
        );
        let less = found.before.f_count - found.after.f_count;
        assert_eq!(less, found.benefit());
        let gpus = less as f64 / goal.unit(&measure) as f64;
        assert!(gpus >= least, "{policy} at {load} %: {gpus} GPUs");
    }
}
