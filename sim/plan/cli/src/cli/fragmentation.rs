//! `tepui plan fragmentation`

use super::outputs::Outputs;
use super::session::{Answer, Done, Session};
use super::source::{Filling, Source, warnings};
use super::steps;
use super::verdict::Verdict;
use crate::report::fragmentation::{Fragmented, OfMachine};
use crate::report::{Headline, Report, Step, words::percent};
use clap::Args;
use serde_json::{Map, Value, json};
use tepui_core::placement::Policy;
use tepui_plan::cluster::shape_in_words;
use tepui_plan::fit::stranded::{self, Kind, RESOURCES};
use tepui_render::{say, say_part};

#[derive(Debug, Args)]
pub(super) struct Fragmentation {
    #[command(flatten)]
    input: Source,
    #[command(flatten)]
    filling: Filling,
    /// How many machines to show, starting with those that have the most stranded resources. If
    /// GPUs are stranded, the JSON output lists the machines with the most GPU fragments instead.
    #[arg(long, default_value_t = 20)]
    top: usize,
    #[command(flatten)]
    pub(super) outputs: Outputs,
}

pub(super) fn run(arguments: &Fragmentation, session: &Session<'_>) -> Done {
    let Fragmentation { input, filling, .. } = arguments;
    let given = input.given(session.ask, filling.policy)?;
    let filled = input.filled(&given, filling)?;
    let snapshot = &filled.snapshot;
    let workload = given.workload();
    let measure = workload.measure();
    let found = stranded::of_cluster(snapshot, &workload);
    let count = measure.count.max(1) as f64;
    let mut f_count = 0;
    let mut machines = Vec::new();
    let all = snapshot
        .machines
        .iter()
        .zip(snapshot.free())
        .zip(&found.machines);
    for ((machine, free), stranded) in all {
        // The idle resources of a machine that accepts no more tasks are not counted.
        if machine.closed {
            continue;
        }
        let fragment = measure.of(&free);
        f_count += fragment;
        let model = workload.models_text(machine.capacity.model);
        let fragment_milli = fragment as f64 / count;
        let found = OfMachine::new(machine, &model, &free, fragment_milli, stranded);
        machines.push(found);
    }
    let fragmented = Fragmented {
        machines: &machines,
        kinds: &found.kinds,
        asked: found.asked(),
        top: arguments.top,
    };
    let headline = Headline {
        verdict: fragmented.verdict(),
        baseline: input.baseline(&given, filling, &filled),
        notes: warnings(&given, snapshot),
        next: next_steps(arguments, workload.gpu_milli() > 0),
    };
    let inputs = || input.described(&workload, &given.notes);
    let json = || answer(filled.policy, filling.load, &fragmented, f_count);
    if given.lacks_shapes && given.arrivals.is_empty() {
        return cannot_tell(session, headline, &inputs, json());
    }
    session.answer(Answer {
        headline,
        fits: true,
        inputs: &inputs,
        report: &|| fragmented.report(),
        json: &|| vec![json()],
        details: &|| {
            say::sentence(&fragmented.concentration());
            fragmented.main_reason().inspect(|why| say::sentence(why));
            say::sentence(&fragmented.of_each());
            say_part!("\n{}", fragmented.table().plain());
        },
    })
}

/// Answers without the figures that depend on the shapes of tasks.
fn cannot_tell(
    session: &Session<'_>,
    mut headline: Headline,
    inputs: &dyn Fn() -> Vec<(String, String)>,
    mut json: Value,
) -> Done {
    headline.verdict = "Cannot tell what is stranded: the input has the total usage of each node, \
                        but not the size of any job. Add the jobs with --tasks."
        .to_owned();
    headline.next.clear();
    json["outcome"] = json!(Verdict::CannotTell);
    for figure in [
        "f_count",
        "frag_gpu_milli",
        "frag_pct",
        "frag_idle_pct",
        "stranded",
    ] {
        json[figure] = Value::Null;
    }
    json["kinds"] = json!([]);
    json["machines"] = json!([]);
    json["groups"] = json!({});
    session.show(Answer {
        headline,
        fits: true,
        inputs,
        report: &|| Report {
            title: "What is stranded".to_owned(),
            ..Report::default()
        },
        json: &|| vec![json.clone()],
        details: &|| (),
    })?;
    Ok(Verdict::CannotTell.status())
}

fn next_steps(arguments: &Fragmentation, has_gpus: bool) -> Vec<Step> {
    let mut next = Vec::new();
    // The suggested moves reduce GPU fragments, so they only apply to clusters with GPUs.
    if has_gpus {
        let compact = arguments.input.command("compact", Some(&arguments.filling));
        let what = "Find the moves that make the most of it useful";
        next.push(Step::new(what, format!("{compact} --moves 20")));
    }
    next.push(steps::replay(&arguments.input));
    next
}

fn answer(policy: Policy, load: Option<u32>, found: &Fragmented<'_>, f_count: i64) -> Value {
    let all = found.sum();
    let has = all.has[stranded::GPUS];
    let idle = all.idle[stranded::GPUS];
    let line = |machine: &&OfMachine| {
        json!({
            "name": machine.name,
            "frag_gpu_milli": machine.fragment_milli,
            "idle_gpu_milli": machine.idle[stranded::GPUS],
            "idle_cpu_milli": machine.idle[0],
            "idle_memory_mib": machine.idle[1],
            "stranded": by_resource(machine.stranded.map(Value::from)),
        })
    };
    let groups = found.groups().into_iter().map(|(attribute, values)| {
        let values = values.into_iter().map(|(value, sum)| {
            let sum = json!({
                "machines": sum.machines,
                "idle": by_resource(sum.idle.map(whole)),
                "stranded": by_resource(sum.stranded.map(whole)),
                "frag_gpu_milli": sum.fragment_milli,
            });
            (value, sum)
        });
        (attribute, Value::from(values.collect::<Map<_, _>>()))
    });
    json!({
        "policy": policy.to_string(),
        "load": load,
        "f_count": f_count,
        "frag_gpu_milli": all.fragment_milli,
        "frag_pct": percent(all.fragment_milli, has),
        "frag_idle_pct": percent(all.fragment_milli, idle),
        "idle_gpu_milli": whole(idle),
        "idle": by_resource(all.idle.map(whole)),
        "stranded": by_resource(all.stranded.map(whole)),
        "kinds": found.kinds.iter().map(kind).collect::<Vec<Value>>(),
        "groups": groups.collect::<Map<_, _>>(),
        "machines": found.worst().iter().map(line).collect::<Vec<_>>(),
    })
}

/// The JSON object for one kind of tasks.
fn kind(kind: &Kind) -> Value {
    json!({
        "applications": kind.applications,
        "shape": shape_in_words(&kind.shape),
        "tasks": kind.tasks,
        "machines_with_room": kind.machines,
    })
}

/// Converts a sum of integers to a JSON integer.
fn whole(sum: f64) -> Value {
    Value::from(sum as i64)
}

/// Amounts by resource name: cpus and GPUs in thousandths, memory and disk in MiB.
fn by_resource(amounts: [Value; stranded::COUNT]) -> Map<String, Value> {
    let names = RESOURCES.iter().map(|name| (*name).to_owned());
    names.zip(amounts).collect()
}
