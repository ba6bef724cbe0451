//! The command `tepui plan sharing`.

use super::outputs::{Outputs, quoted};
use super::session::{Answer, Done, Session};
use super::source::{Needs, Source, input_warnings};
use crate::report::sharing::{Shared, baseline};
use crate::report::words::counted;
use crate::report::{Headline, Report, Step};
use clap::Args;
use serde_json::json;
use std::ops::RangeInclusive;
use std::time::Duration;
use tepui_core::placement::Policy;
use tepui_plan::sharing::{Options, Work, compare};
use tepui_render::say_part;
use tepui_scenario::units::{parse_duration, parse_seeds};

/// The default budget, after which no further seed is tried.
const STEPS_DEFAULT: u64 = 1_000_000_000;

#[derive(Debug, Args)]
pub(super) struct Sharing {
    #[command(flatten)]
    input: Source,
    /// The roles, applications, frameworks or namespaces that are batch work. By default: Tepui's
    /// jobs and preemptible roles, the role `batch`, and tasks whose column qos is `BE`.
    #[arg(
        long,
        value_name = "NAME,..",
        value_delimiter = ',',
        help_heading = "Work"
    )]
    batch: Vec<String>,
    /// Services without times must be able to grow by this much, as after the loss of hosts or
    /// under load. Batch work may be preempted for that.
    #[arg(
        long,
        value_name = "PERCENT",
        default_value_t = 0,
        help_heading = "Work"
    )]
    #[arg(value_parser = clap::value_parser!(u32).range(..=1000))]
    peak: u32,
    /// The longest mean wait of the services in a trace.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "10s",
        help_heading = "Work"
    )]
    #[arg(value_parser = parse_duration)]
    service_wait: Duration,
    /// The longest mean wait of the batch work in a trace. Work that is repeated after a preemption
    /// counts as waiting.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "10min",
        help_heading = "Work"
    )]
    #[arg(value_parser = parse_duration)]
    batch_wait: Duration,
    /// Assume that a preempted task continues where it was stopped. Otherwise it starts again.
    #[arg(long, help_heading = "Work")]
    checkpoints: bool,
    /// The policy that places tasks.
    #[arg(long, default_value = "BestFit", help_heading = "Search")]
    policy: Policy,
    /// The orders in which machines of different sizes are tried, from A to B, both included.
    #[arg(
        long,
        value_name = "A..B",
        default_value = "1..5",
        help_heading = "Search"
    )]
    #[arg(value_parser = parse_seeds)]
    seeds: RangeInclusive<u64>,
    #[command(flatten)]
    pub(super) outputs: Outputs,
}

impl Sharing {
    fn with_peak(&self) -> Step {
        let mut command = self.input.command("sharing", None);
        for name in &self.batch {
            command += &format!(" --batch {}", quoted(name));
        }
        let what = "See what sharing saves if services keep capacity for a peak";
        Step::new(what, command + " --peak 25")
    }
}

pub(super) fn run(arguments: &Sharing, session: &Session<'_>) -> Done {
    let given = arguments.input.given_for(Needs::Times, session.ask, None)?;
    let application = |name: &String| given.application(name).to_string();
    let batch = Vec::from_iter(arguments.batch.iter().map(application));
    let work = Work::of(&given, &batch, arguments.peak)?;
    let options = Options {
        service_wait: arguments.service_wait,
        batch_wait: arguments.batch_wait,
        keeps_progress: arguments.checkpoints,
        policy: arguments.policy,
        seeds: arguments.seeds.clone(),
    };
    let mut headline = Headline {
        baseline: baseline(&work, &options),
        notes: [input_warnings(&given, &given.snapshot), work.notes.clone()].concat(),
        ..Headline::default()
    };
    if let Some(exported) = &given.export
        && !exported.export.waiting.is_zero()
    {
        let note = "only running tasks count. Add the work that waits or runs later with --tasks.";
        headline.notes.push(note.to_owned());
    }
    if !work.has_times() && arguments.peak == 0 {
        headline.next.push(arguments.with_peak());
    }
    let inputs = || {
        let mut all = given.clone();
        let timed = given.trace.iter().map(|(task, _)| task.clone());
        all.arrivals.extend(timed);
        arguments.input.described(&all.workload(), &given.notes)
    };
    session.budget.by_default(STEPS_DEFAULT);
    let comparison = match compare(&work, &options, &session.budget) {
        Ok(comparison) => comparison,
        Err(never) => {
            headline.verdict = format!(
                "No number of machines is enough: {} still waits on {}. Check its constraints.",
                never.task,
                counted(never.machines, "machine", "machines")
            );
            return session.answer(Answer {
                headline,
                fits: false,
                inputs: &inputs,
                report: &Report::default,
                json: &|| vec![json!({ "apart": null, "shared": null, "saved": null })],
                details: &|| {},
            });
        }
    };
    let shared = Shared {
        work: &work,
        options: &options,
        comparison: &comparison,
    };
    headline.verdict = shared.verdict();
    session.answer(Answer {
        headline,
        fits: true,
        inputs: &inputs,
        report: &|| shared.report(),
        json: &|| vec![shared.json()],
        details: &|| say_part!("{}", shared.table().plain()),
    })
}
