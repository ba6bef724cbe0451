//! The answers of `--drain` and `--moves` as JSON.

use super::{Emptied, Move, Moved, Reached, Snapshot, Violation};
use crate::cli::grow::sums;
use serde_json::{Value, json};
use tepui_plan::compact::{defragment::Figures, drain::Drainable};

pub(super) fn violations_line(all: &[Violation]) -> Value {
    Value::from_iter(all.iter().map(|one| {
        let constraint = one.constraint.to_string();
        json!({ "application": *one.application, "constraint": constraint, "counts": one.counts })
    }))
}

fn step(snapshot: &Snapshot, step: &Move) -> Value {
    let gpus = (0..u32::BITS).filter(|bit| step.devices.0 >> bit & 1 == 1);
    json!({
        "task": snapshot.running[step.task].task.name,
        "from": snapshot.machines[step.from].name,
        "to": snapshot.machines[step.to].name,
        "gpus": gpus.collect::<Vec<u32>>(),
    })
}

pub(super) fn drained_line(emptied: &Emptied<'_>, violations: &[Violation]) -> Value {
    let Emptied {
        snapshot, drained, ..
    } = emptied;
    let names = |which: fn(&Drainable) -> bool| {
        let all = drained.machines.iter().zip(&snapshot.machines);
        let found = all.filter(|(drainable, _)| which(drainable));
        found
            .map(|(_, machine)| machine.name.as_str())
            .collect::<Vec<&str>>()
    };
    let mut freed = sums(&drained.freed);
    freed["machines"] = json!(drained.freed.machines);
    let moves = drained.moves.iter().map(|one| step(snapshot, one));
    json!({
        "policy": emptied.policy.to_string(),
        "machines": snapshot.machines.len(),
        "tasks": snapshot.running.len(),
        "drainable": names(|one| one.together),
        "drainable_at_most": drained.most,
        "drainable_alone": names(|one| one.alone),
        "idle": names(|one| one.together && one.tasks == 0),
        "spare": drained.spare.start(),
        "spare_at_most": drained.spare.end(),
        "moves": moves.collect::<Vec<Value>>(),
        "cost": drained.cost,
        "violations": violations_line(violations),
        "freed": freed,
    })
}

fn figures(moved: &Moved<'_>, figures: &Figures) -> Value {
    let machines = moved.snapshot.machines.iter();
    let all: i64 = machines.map(|machine| machine.capacity.gpu_milli()).sum();
    let fragment = figures.f_count as f64 / moved.measure.count.max(1) as f64;
    json!({
        "f_count": figures.f_count,
        "frag_gpu_milli": fragment,
        "frag_pct": 100.0 * fragment / (all as f64).max(1.0),
        "idle_gpu_milli": figures.idle_gpu_milli,
        "empty_machines": figures.empty_machines,
        "headroom": figures.headroom,
    })
}

pub(super) fn moves_line(moved: &Moved<'_>, reached: &Reached, violations: &[Violation]) -> Value {
    let found = moved.found;
    let groups = found.groups.iter().map(|group| {
        let moves = group.moves.iter().map(|one| step(moved.snapshot, one));
        json!({
            "moves": moves.collect::<Vec<Value>>(),
            "benefit": moved.in_units(group.benefit),
            "cost": group.cost,
        })
    });
    let mut line = json!({
        "goal": reached.names.0,
        "unit": moved.unit,
        "violations": violations_line(violations),
        "groups": groups.collect::<Vec<Value>>(),
        "moved": found.moves().count(),
        "cost": found.cost(),
        "benefit": moved.in_units(found.benefit()),
        "before": figures(moved, &found.before),
        "after": figures(moved, &found.after),
    });
    for (name, value) in reached.fields.as_object().into_iter().flatten() {
        line[name] = value.clone();
    }
    line
}
