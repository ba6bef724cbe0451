//! `tepui plan compact`

use super::outputs::Outputs;
use super::rearrange::{self, Rearrange};
use super::session::{Answer, Done, Session};
use super::source::{Filling, Read, Source};
use super::steps;
use crate::report::compact::{Compacted, Needed};
use crate::report::words::{first_of, joined};
use crate::report::{Headline, Step};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tepui_core::placement::Policy;
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Constraint, Workload};
use tepui_plan::compact::spread::violations;
use tepui_plan::compact::{Compaction, Soft, nearest_rank, soften};
use tepui_plan::input::Given;
use tepui_plan::place::usual_policies;
use tepui_render::say_part;
use tepui_scenario::units::parse_seeds;

/// The value of `load` that stands for "use all arrivals". No user passes a percentage this high.
const ALL: u32 = u32::MAX;

/// The seeds to try if the user gives none.
const SEEDS: RangeInclusive<u64> = 1..=11;

/// The default budget for each seed and policy.
const STEPS_EACH: u64 = 130_000_000;

/// The maximum number of applications to name in the sentence about ignored constraints.
const GIVEN_UP_MAX: usize = 8;

#[derive(Debug, Args)]
pub(super) struct Compact {
    #[command(flatten)]
    pub(super) input: Source,
    /// Use only the first arrivals, until they request this much of all GPUs, in percent. By
    /// default, all arrivals are used.
    #[arg(long, value_name = "PERCENT")]
    load: Option<u32>,
    /// The placement policies. By default FirstFit, or another policy if FirstFit cannot place all
    /// tasks.
    #[arg(long, value_delimiter = ',', value_name = "P,..")]
    policy: Vec<Policy>,
    /// The seeds to try, from A to B, both included. Each seed removes machines in another order.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    seeds: Option<RangeInclusive<u64>>,
    /// Try only this seed. With --drain and --moves, it determines the order of arrivals.
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Ignore constraints, so that a few applications do not keep machines on. Choose between the
    /// constraints of large applications (more instances than half of the machines) and all
    /// constraints.
    #[arg(long, value_enum, num_args = 0..=1, default_missing_value = "large")]
    soft_constraints: Option<SoftName>,
    #[command(flatten)]
    pub(super) outputs: Outputs,
    #[command(flatten)]
    pub(super) rearrange: Rearrange,
}

impl Compact {
    fn seeds(&self) -> RangeInclusive<u64> {
        let seeds = self.seeds.clone().unwrap_or(SEEDS);
        self.seed.map_or(seeds, |seed| seed..=seed)
    }

    /// Whether to report which machines of a running cluster could be switched off, as --drain
    /// does. False if a flag requests something that --drain does not support.
    fn is_about_now(&self, given: &Given) -> bool {
        let random = self.seeds.is_some() || self.seed.is_some();
        let other = random || self.load.is_some() || self.policy.len() > 1;
        !given.snapshot.running.is_empty() && !other
    }

    pub(super) fn filling(&self) -> Filling {
        Filling {
            load: self.load,
            policy: self.policy.first().copied(),
            seed: *self.seeds().start(),
        }
    }

    /// The constraints to ignore.
    pub(super) fn soft(&self) -> Option<Soft> {
        self.soft_constraints.map(|name| match name {
            SoftName::Large => Soft::Large,
            SoftName::All => Soft::All,
        })
    }

    /// The command line of the subcommand `name` for the same cluster, with `flags` appended.
    pub(super) fn command(&self, name: &str, flags: &str) -> String {
        format!(
            "{} {flags}",
            self.input.command(name, Some(&self.filling()))
        )
    }
}

pub(super) fn run(arguments: &Compact, session: &Session<'_>) -> Done {
    let policy = arguments.policy.first().copied();
    let given = arguments.input.given(session.ask, policy)?;
    if arguments.rearrange.is_wanted() || arguments.is_about_now(&given) {
        return rearrange::run(arguments, given, session);
    }
    let running = given.snapshot.running.clone();
    let (uneven, repair) = rearrange::uneven(arguments, &violations(&given.snapshot));
    let Read {
        mut workload,
        measure,
        daemons,
        notes,
        mut warnings,
    } = Source::workload(given)?;
    let mut soft = None;
    warnings.extend(uneven);
    if let Some(which) = arguments.soft() {
        let (softer, applications) = soften(&workload, which, &daemons);
        warnings.extend(given_up(&workload.constraints, &applications));
        workload = softer;
        soft = Some(applications.len());
    }
    let seeds: Vec<u64> = arguments.seeds().collect();
    let mut order = arguments.input.arrivals(&workload, seeds[0])?;
    let inputs = arguments.input.described(&workload, &notes);
    workload.leave_out(&daemons, &mut order);
    let load = arguments.load.unwrap_or(ALL);
    let compaction = |policy| {
        let compaction = Compaction::new(&workload, &order, &measure, policy, load);
        match arguments.load {
            None => compaction.from_present(&running),
            Some(_) => compaction,
        }
    };
    let tries = (seeds.len() * arguments.policy.len().max(1)) as u64;
    session.budget.by_default(STEPS_EACH.saturating_mul(tries));
    let found = try_policies(arguments, &workload, &seeds, &session.budget, compaction);
    let compacted = Compacted {
        machines: workload.machines.len(),
        load: arguments.load,
        seeds: &seeds,
        needed: &found.needed,
        is_cut_short: session.budget.has_ended(),
    };
    let fits = !found.needed.is_empty();
    let line = |needed| line(needed, arguments.load, soft, &seeds);
    let (mut headline, lines) = match fits {
        true => (
            headline(arguments, &compacted),
            found.needed.iter().map(line).collect(),
        ),
        false => too_few(arguments, &found, workload.machines.len()),
    };
    headline.notes = found.note().into_iter().chain(warnings).collect();
    headline.next.extend(repair);
    session.answer(Answer {
        headline,
        fits,
        inputs: &|| inputs.clone(),
        report: &|| compacted.report(),
        json: &|| lines.clone(),
        details: &|| {
            if fits {
                say_part!("{}", compacted.table().plain());
            }
        },
    })
}

/// The results of the placement policies that were tried.
struct Tried {
    /// How many machines are needed with each policy that places all tasks.
    needed: Vec<Needed>,
    /// The policies that cannot place all tasks even when all machines are used, each with the
    /// number of unplaced tasks.
    short: Vec<(Policy, usize)>,
    /// The total number of tasks that each policy had to place.
    tasks: usize,
    has_gpus: bool,
}

impl Tried {
    /// A sentence about the policies that cannot place all tasks.
    fn note(&self) -> Option<String> {
        let instead = self.needed.first()?.policy;
        (!self.short.is_empty()).then(|| {
            format!(
                "Not all tasks fit if they are placed by {}. With --policy {instead} they do.",
                joined(self.short.iter().map(|(one, _)| one), " or by ")
            )
        })
    }
}

/// Tries the policies that the user named, or the default. If none of them places all tasks, the
/// standard policies are tried until one does.
fn try_policies<'w>(
    arguments: &Compact,
    workload: &Workload,
    seeds: &[u64],
    budget: &Budget,
    compaction: impl Fn(Policy) -> Compaction<'w>,
) -> Tried {
    let has_gpus = workload.gpu_milli() > 0;
    let others = usual_policies(has_gpus)
        .into_iter()
        .filter(|policy| !arguments.policy.contains(policy));
    let named = arguments.policy.len();
    let policies: Vec<Policy> = arguments.policy.iter().copied().chain(others).collect();
    let mut tried = Tried {
        needed: Vec::new(),
        short: Vec::new(),
        tasks: compaction(policies[0]).tasks(),
        has_gpus,
    };
    for (number, policy) in policies.into_iter().enumerate() {
        if number >= named && !tried.needed.is_empty() {
            break;
        }
        let compaction = compaction(policy);
        match compaction.machines_within(seeds, budget) {
            Err(pending) => tried.short.push((policy, pending)),
            Ok(machines) => tried.needed.push(Needed {
                policy,
                tasks: compaction.tasks(),
                allow_pending: compaction.allowed_pending(),
                median: nearest_rank(&machines, 50),
                p90: nearest_rank(&machines, 90),
                bound: compaction.bound(),
                machines,
            }),
        }
    }
    tried
}

/// Builds the command's result for the case that no policy can place all tasks, even if it uses all
/// machines.
fn too_few(arguments: &Compact, tried: &Tried, machines: usize) -> (Headline, Vec<Value>) {
    let least = tried.short.iter().min_by_key(|(_, pending)| *pending);
    let (policy, pending) = least.copied().expect("a policy was tried");
    let filling = |policy| Filling {
        policy,
        ..arguments.filling()
    };
    let fit = arguments.input.command("fit", Some(&filling(Some(policy))));
    let mut next = vec![
        Step::new("See what is missing", fit),
        Step::new(
            "Find the cheapest machines to buy, of those that you list in types.yaml",
            steps::buy(&arguments.input, &filling(None), &[]),
        ),
    ];
    if tried.has_gpus && arguments.load.is_none() {
        let compact = arguments.input.command("compact", None);
        next.push(Step::new(
            "Take only the first tasks, which ask for 80 % of all GPUs",
            format!("{compact} --load 80"),
        ));
    }
    let headline = Headline {
        verdict: format!(
            "No machine can be switched off: {pending} of {} {} no place even on all {machines} \
             machines.",
            tepui_core::words::counted(&tried.tasks, "task"),
            tepui_core::words::by_number(&pending, "has", "have")
        ),
        baseline: format!(
            "Tasks were placed by {}; {policy} leaves the fewest without a place.",
            joined(tried.short.iter().map(|(one, _)| one), ", ")
        ),
        notes: Vec::new(),
        next,
    };
    let answer = json!({
        "policy": policy.to_string(),
        "load": arguments.load,
        "tasks": tried.tasks,
        "without_place": pending,
        "machines": null,
    });
    (headline, vec![answer])
}

fn headline(arguments: &Compact, compacted: &Compacted<'_>) -> Headline {
    let filling = Filling {
        policy: compacted.best().map(|best| best.policy),
        ..arguments.filling()
    };
    let drain = arguments.input.command("compact", Some(&filling));
    let soft = arguments.soft().map(soft_flag);
    Headline {
        verdict: compacted.verdict(),
        baseline: compacted.baseline(),
        next: vec![Step::new(
            "Choose the machines one by one, which often saves more",
            format!("{drain} --drain{}", soft.unwrap_or_default()),
        )],
        ..Headline::default()
    }
}

/// A sentence for the user that lists `applications` with their constraints, and says that the
/// planner ignored these constraints. `None` if `applications` is empty.
pub(super) fn given_up(
    constraints: &BTreeMap<Arc<str>, Vec<Constraint>>,
    applications: &[Arc<str>],
) -> Option<String> {
    let named = applications.iter().map(|application| {
        let all = constraints.get(application).into_iter().flatten();
        format!("{application} ({})", joined(all, ", "))
    });
    (!applications.is_empty()).then(|| {
        let rest = |more| format!(", and of {more} more applications");
        let named = first_of(named, GIVEN_UP_MAX, rest);
        format!("These constraints were given up, and the result may violate them: {named}.")
    })
}

/// Returns the command-line flag, with a leading space, that makes the planner ignore the
/// constraints that `soft` selects.
pub(super) fn soft_flag(soft: Soft) -> &'static str {
    match soft {
        Soft::Large => " --soft-constraints",
        Soft::All => " --soft-constraints=all",
    }
}

/// Which constraints to ignore.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum SoftName {
    /// The constraints of applications with more instances than half of the machines.
    Large,
    /// The constraints of all applications.
    All,
}

fn line(needed: &Needed, load: Option<u32>, soft: Option<usize>, seeds: &[u64]) -> Value {
    let by = needed.bound.and_then(|bound| bound.by);
    json!({
        "policy": needed.policy.to_string(),
        "load": load,
        "tasks": needed.tasks,
        "allow_pending": needed.allow_pending,
        "seeds": seeds,
        "machines": needed.machines,
        "median": needed.median,
        "p90": needed.p90,
        "soft_applications": soft,
        "bound": needed.bound.map(|bound| bound.machines),
        "bound_by": by.map(|scale| scale.to_string()),
    })
}
