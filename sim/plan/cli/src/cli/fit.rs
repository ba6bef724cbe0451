//! The command `tepui plan fit`, which reports how many more tasks fit into a cluster.

use super::outputs::{Outputs, quoted};
use super::session::{Answer, Done, Session};
use super::source::{Filled, Filling, Needs, Source, warnings};
use super::steps;
use crate::report::fit::Fitted;
use crate::report::{Headline, Step, fit as report};
use crate::yaml::read_release;
use clap::Args;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use tepui_core::placement::{Dimension, Lacks};
use tepui_plan::cluster::{Daemons, Demand, ModelNames, Workload, shape_in_words};
use tepui_plan::fit::{self, Cause, FitResult, Headroom, explain, place_all};
use tepui_plan::grow::{mix_left, usual_steps};
use tepui_plan::input::{Given, Platform, Wanted};
use tepui_render::{say, say_part};

#[derive(Debug, Args)]
#[command(
    after_help = "Exit status: 0 all requested tasks fit, 1 bad flags or input, 2 they do not fit."
)]
pub(super) struct Fit {
    #[command(flatten)]
    input: Source,
    /// The role of the tasks. They cannot use what is reserved for other roles.
    #[arg(long, default_value = "*")]
    role: String,
    #[command(flatten)]
    filling: Filling,
    /// A shape that should fit: `cpus=1.5,mem=2048,disk=100,ports=1,gpus=0.5,count=10`, and
    /// optionally `model=A|B`, `role=web`, `app=shop`, `constraint=hostname:UNIQUE`. May be given
    /// more than once: shapes with a count must fit together. Each shape without a count is then
    /// tried alone in the remaining capacity. By default, each shape of the workload's tasks is
    /// tried alone.
    #[arg(long = "shape", value_name = "SHAPE")]
    shapes: Vec<Wanted>,
    /// A YAML file with applications that should fit together: a list with name, instances, shape,
    /// role and constraints of each.
    #[arg(long, value_name = "FILE", conflicts_with = "shapes")]
    release: Option<PathBuf>,
    #[command(flatten)]
    pub(super) outputs: Outputs,
}

pub(super) fn run(arguments: &Fit, session: &Session<'_>) -> Done {
    // Without a shape, the shapes of the cluster's own tasks are tried.
    let has_shape = arguments.release.is_some() || !arguments.shapes.is_empty();
    let needs = if has_shape { Needs::Room } else { Needs::Tasks };
    let Fit { input, filling, .. } = arguments;
    let mut given = input.given_for(needs, session.ask, filling.policy)?;
    session.budget.by_default(usual_steps(&given.snapshot));
    session.budget.tell("placing tasks");
    let mut filled = input.filled(&given, filling)?;
    let baseline = input.baseline(&given, filling, &filled);
    let wanted = match &arguments.release {
        Some(release) => read_release(release, &mut given)?,
        None => arguments.shapes.clone(),
    };
    if wanted.is_empty() {
        return show_all(arguments, session, &given, &filled, baseline);
    }
    let unknown = arguments.shapes.iter();
    let unknown = Vec::from_iter(unknown.filter_map(|one| unknown_owner(one, &given)));
    given.warnings.splice(0..0, unknown);
    let snapshot = &mut filled.snapshot;
    let machines = snapshot.machines.len();
    let mut models = ModelNames(std::mem::take(&mut snapshot.models));
    let adapted: Vec<Wanted> = wanted.iter().map(|one| given.adapted(one)).collect();
    let mut found = place_all(
        snapshot,
        &adapted,
        &arguments.role,
        &mut models,
        &session.budget,
    )?;
    // Restore each shape as the user wrote it, because the answer and the suggested commands quote
    // it.
    for (found, wanted) in found.iter_mut().zip(wanted) {
        found.wanted = wanted;
    }
    let fits = found.iter().all(FitResult::fits);
    let headline = Headline {
        verdict: explain::verdict(&found),
        baseline,
        notes: warnings(&given, snapshot),
        next: next(arguments, &found),
    };
    let shapes: Vec<Fitted> = found.iter().map(fitted).collect();
    let report = report::Headroom {
        machines,
        shapes: &shapes,
        mix: None,
    };
    session.answer(Answer {
        headline,
        fits,
        inputs: &|| input.described(&given.workload(), &given.notes),
        report: &|| report.report(),
        json: &|| {
            let shapes: Vec<Value> = found.iter().map(line).collect();
            let orders = found.iter().find_map(|one| one.orders);
            vec![json!({ "fits": fits, "orders_tried": orders, "shapes": shapes })]
        },
        details: &|| found.iter().for_each(print),
    })
}

/// A warning if a shape names a pod owner that does not exist, so that no owner's rules apply to
/// it.
fn unknown_owner(wanted: &Wanted, given: &Given) -> Option<String> {
    let name = &*wanted.application;
    let running = given.snapshot.running.iter().map(|one| &one.task);
    let all = running.chain(&given.arrivals).map(|one| &*one.application);
    let all = BTreeSet::from_iter(all);
    if given.platform != Platform::Kubernetes || name.is_empty() || all.contains(name) {
        return None;
    }
    let like = all.iter().find(|one| one.contains(name)).or(all.first())?;
    Some(format!(
        "no pod belongs to '{name}', so no owner's rules count. Name one like app={like}."
    ))
}

/// Suggests commands: how to free capacity if something does not fit, otherwise a follow-up
/// question.
fn next(arguments: &Fit, found: &[FitResult]) -> Vec<Step> {
    let Fit { input, filling, .. } = arguments;
    let Some(short) = found.iter().find(|found| !found.fits()) else {
        return vec![steps::lose_any("the cluster", input, filling)];
    };
    let mut next = Vec::new();
    // Suggest `compact --moves` only for shapes without rules (reservations, limits or
    // constraints), because the suggested command only frees amounts of resources.
    if !short.has_rules {
        let shape = quoted(&short.wanted.without_rules().flag());
        let compact = input.command("compact", Some(filling));
        let moves = format!("{compact} --moves 20 --for-shape {shape}");
        next.push(Step::new("Free capacity by moving tasks", moves));
    }
    let all = found.iter().map(|found| Wanted {
        role: Arc::clone(&found.role),
        ..found.wanted.clone()
    });
    let buy = steps::buy(input, filling, &Vec::from_iter(all));
    next.push(Step::new("Find the cheapest machines to buy", buy));
    next
}

fn class(workload: &Workload, headroom: &Headroom) -> Value {
    let shape = &headroom.demand.shape;
    let mut class = json!({
        "cpu_milli": shape.cpu_milli,
        "memory_mib": shape.memory_mib,
        "disk_mib": shape.disk_mib,
        "ports": shape.ports,
        "num_gpu": shape.gpus,
        "gpu_milli": shape.gpu_milli,
        "gpu_spec": workload.models_text(shape.models),
        "count": headroom.count,
        "fit_more": headroom.fit_more,
        "by_totals": headroom.by_totals,
    });
    for (key, text) in [
        ("role", &headroom.demand.role),
        ("application", &headroom.demand.application),
    ] {
        if !text.is_empty() {
            class[key] = json!(text);
        }
    }
    class
}

/// Reports how many more tasks of each shape in the workload fit, considering each shape
/// separately.
fn show_all(
    arguments: &Fit,
    session: &Session<'_>,
    given: &Given,
    filled: &Filled,
    baseline: String,
) -> Done {
    let (Fit { input, filling, .. }, workload) = (arguments, &given.workload());
    let all = fit::headroom(&filled.snapshot, workload);
    let owners = owners(workload);
    let snapshot = &filled.snapshot;
    let daemons = Daemons::of(&filled.snapshot, &[]);
    let policies = filling.policies(snapshot.has_gpus());
    let seeded = (&workload.measure(), filling.seed);
    let mix = match filled.pending.is_empty() {
        true => mix_left(snapshot, &policies, seeded, &session.budget),
        false => None,
    };
    // Skip daemons: they run once on each host, so more instances are never needed.
    let usual = all
        .iter()
        .filter(|one| !daemons.contains(&one.demand.application));
    let shapes: Vec<Fitted> = usual
        .map(|one| Fitted {
            shape: described(workload, &one.demand, owners.get(&one.demand)),
            in_workload: Some(one.count),
            wanted: None,
            fit_more: one.fit_more,
            by_totals: one.by_totals,
            runs_out: by_name(&one.causes),
        })
        .collect();
    let report = report::Headroom {
        machines: workload.machines.len(),
        shapes: &shapes,
        mix,
    };
    session.answer(Answer {
        headline: Headline {
            verdict: report.verdict(),
            baseline,
            notes: warnings(given, snapshot),
            next: vec![steps::fragmentation(input, Some(filling))],
        },
        fits: true,
        inputs: &|| input.described(workload, &given.notes),
        report: &|| report.report(),
        json: &|| {
            vec![json!({
                "policy": filled.policy.to_string(),
                "load": filling.load,
                "mix_more_pct": mix.map(|mix| mix.percent),
                "mix_more_tasks": mix.map(|mix| mix.tasks),
                "mix_bound_pct": mix.and_then(|mix| mix.bound),
                "classes": all.iter().map(|one| class(workload, one)).collect::<Value>(),
            })]
        },
        details: &|| say_part!("{}", report.table().plain()),
    })
}

/// For each demand, the names of the applications that have tasks with that demand.
fn owners(workload: &Workload) -> BTreeMap<&Demand, BTreeSet<&str>> {
    let mut owners: BTreeMap<&Demand, BTreeSet<&str>> = BTreeMap::new();
    for (task, shape) in workload.tasks.iter().zip(&workload.shape_of) {
        if !task.application.is_empty() {
            let owners = owners.entry(&workload.demands[*shape]).or_default();
            owners.insert(&task.application);
        }
    }
    owners
}

/// Describes a shape in words, including its GPU models. Adds the role and the application if they
/// restrict where such tasks may run. Otherwise it names the applications that use the shape, if
/// there are at most two.
fn described(workload: &Workload, demand: &Demand, owners: Option<&BTreeSet<&str>>) -> String {
    const NAMED_MAX: usize = 2;
    let few = owners
        .filter(|owners| owners.len() <= NAMED_MAX && demand.application.is_empty())
        .into_iter()
        .flatten()
        .copied();
    let whose = [&*demand.application, &*demand.role].into_iter().chain(few);
    let whose: Vec<&str> = whose.filter(|text| !text.is_empty()).collect();
    let mut text = match whose.is_empty() {
        true => String::new(),
        false => format!("{}: ", whose.join(", ")),
    };
    text += &shape_in_words(&demand.shape);
    match workload.models_text(demand.shape.models) {
        models if models.is_empty() => text,
        models => format!("{text} ({models})"),
    }
}

fn by_name(causes: &BTreeMap<Cause, usize>) -> BTreeMap<String, usize> {
    let named = causes
        .iter()
        .map(|(cause, n)| (name(*cause).to_owned(), *n));
    named.collect()
}

fn fitted(found: &FitResult) -> Fitted {
    let shape = &found.wanted.shape;
    Fitted {
        shape: match &*found.wanted.application {
            "" => shape_in_words(shape),
            application => format!("{application} ({})", shape_in_words(shape)),
        },
        in_workload: None,
        wanted: found.wanted.count,
        fit_more: found.fit,
        // `fit_more` never exceeds the requested count. Cap this figure in the same way, so that
        // the two can be compared.
        by_totals: found.by_totals.min(found.wanted.count.unwrap_or(i64::MAX)),
        runs_out: by_name(&found.causes),
    }
}

fn name(cause: Cause) -> &'static str {
    let lacks = match cause {
        Cause::Forbidden => return "constraints or limits",
        Cause::Lacks(lacks) => lacks,
    };
    match lacks {
        Lacks::Cpu => "cpus",
        Lacks::Memory => "mem",
        Lacks::Disk => "disk",
        Lacks::Ports => "ports",
        Lacks::Gpu => "gpus",
        Lacks::Model => "gpu_model",
    }
}

fn line(found: &FitResult) -> Value {
    let Wanted { shape, count, .. } = &found.wanted;
    let why = &found.why;
    let obstacles: Map<String, Value> = why
        .obstacles
        .iter()
        .map(|(o, n)| (o.to_string(), json!(n)))
        .collect();
    let missing = why.shortfalls.iter().map(|(resource, short)| {
        let figures = json!({
            "machines": short.machines,
            "alone": short.alone,
            "least": resource.shown(short.least),
            "median": resource.shown(short.median),
        });
        (resource.to_string(), figures)
    });
    json!({
        "application": &*found.wanted.application,
        "role": &*found.role,
        "cpus": shape.cpu_milli as f64 / 1000.0,
        "mem": shape.memory_mib,
        "disk": shape.disk_mib,
        "ports": shape.ports,
        "gpus": Dimension::Gpu.shown(shape.gpu_milli_total()),
        "count": count,
        "fit_more": found.fit,
        "by_totals": found.by_totals,
        "runs_out": by_name(&found.causes),
        "machines": why.machines,
        "would_take_one_more": why.would_take,
        "obstacles": obstacles,
        "missing": missing.collect::<Map<String, Value>>(),
    })
}

fn print(found: &FitResult) {
    say::sentence(&explain::headline(found));
    for line in explain::obstacles(found) {
        say::sentence(&format!("  {line}"));
    }
}
