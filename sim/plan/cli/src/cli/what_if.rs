//! `tepui plan what-if`

use super::fix::{Fix, Run};
use super::outputs::Outputs;
use super::own_apps::{Any, combined_verdict};
use super::session::{self, Done, Session};
use super::source::{Filled, Filling, Source, warnings};
use super::verdict::{Evidence, Verdict};
use crate::report::what_if::{Futures, sentences, tables};
use crate::report::{Headline, Step, words::first_of};
use crate::yaml::read_changes;
use clap::Args;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use tepui_core::allocator::AgentOrder;
use tepui_core::placement::Shape;
use tepui_core::words::by_number;
use tepui_plan::PlanError;
use tepui_plan::cluster::{ModelNames, Snapshot};
use tepui_plan::input::files::read_text;
use tepui_plan::input::{Given, Wanted};
use tepui_render::{say, say_part};
use tepui_scenario::units::parse_seeds;
use tepui_what_if::{
    Addition, Answer, AnyLoss, BestCase, Changes, DRAWS_MAX, Growth, Loss, Losses, QuotaChange,
    Settings, Simulator, WeightChange, losing_too, unsure,
};

/// The text output lists at most this many futures. A future is a set of changes that is simulated.
const SHOWN_MAX: usize = 40;

/// If the user gives no seeds, the worst futures are simulated with this many seeds, and the others
/// with one.
const SEEDS: u64 = 5;

/// How many of the worst futures (sets of changes to simulate) are run with [`SEEDS`] seeds, if the
/// user gives no seeds.
const SEEDED_MAX: usize = 8;

/// The default budget of computation steps for each machine (or for every ten tasks). It is
/// multiplied by the number of seeds that the user gives.
const STEPS_EACH: u64 = 250_000;

/// Smaller clusters get the budget of one with this many machines.
const SIZE_MIN: usize = 500;

#[derive(Debug, Args)]
#[command(
    after_help = "The cluster is simulated with the master's own allocator.\n\
    Exit status: 0 it survives, 1 bad flags, or input that allows no verdict, 2 it does not, \
    7 cannot tell, because not all losses were tried or a rule is not modelled."
)]
pub(super) struct WhatIf {
    #[command(flatten)]
    input: Source,
    /// In the simulation, frameworks use the same policy to choose among offers, and the seed also
    /// determines all random choices.
    #[command(flatten)]
    filling: Filling,
    /// Simulate with each seed from A to B, both included. By default, up to five seeds are tried,
    /// starting with --seed.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds, conflicts_with = "seed")]
    seeds: Option<RangeInclusive<u64>>,
    /// Lose these machines, all at once: `rack=r1`, `host=NAME`; may be given more than once.
    #[arg(long, value_name = "FIELD=VALUE")]
    lose: Vec<Loss>,
    /// Lose each `host`, or each value of an attribute such as `rack` or `zone`, one at a time.
    #[arg(long, value_name = "FIELD", conflicts_with = "lose")]
    lose_any: Option<String>,
    /// With --lose-any: how many of them are lost together.
    #[arg(long, value_name = "K", default_value_t = 1, requires = "lose_any")]
    times: usize,
    /// With --lose-any: simulate this many random losses beside the likely worst ones, at most a
    /// million. By default, all losses are tried as long as that takes about ten seconds.
    #[arg(long, value_name = "N", requires = "lose_any")]
    draws: Option<usize>,
    /// Has no effect: "cannot tell" always exits with 7.
    #[arg(long)]
    strict: bool,
    /// Add machines like the one of this name, or like those with this attribute `type`, also with
    /// other attributes (`m1,rack=r9*3`), or with these resources (`cpus=32,mem=65536*3`); may be
    /// given more than once.
    #[arg(long, value_name = "TYPE*COUNT")]
    add: Vec<Addition>,
    /// Grow an application: `web*1.5` or `web+10`; may be given more than once.
    #[arg(long, value_name = "APP*FACTOR|APP+COUNT")]
    grow_app: Vec<Growth>,
    /// Give a role quota: `web:cpus=10,mem=20480,max.cpus=40`; may be given more than once.
    #[arg(long, value_name = "ROLE:GUARANTEES")]
    quota: Vec<QuotaChange>,
    /// Give a role a weight; may be given more than once.
    #[arg(long, value_name = "ROLE=WEIGHT")]
    weight: Vec<WeightChange>,
    /// The order in which the master offers agents, as in the master's flag of the same name.
    #[arg(long = "agent-order", value_name = "ORDER", default_value_t = AgentOrder::USUAL)]
    agent_order: AgentOrder,
    /// Read changes from this YAML file: lists under `lose`, `add`, `grow`, `quota`, `weight`.
    #[arg(long, value_name = "FILE")]
    changes: Option<PathBuf>,
    /// Show how many more tasks of this shape fit before and after the changes: `cpus=1,mem=2048`,
    /// and optionally `model=A|B`; may be given more than once.
    #[arg(long = "shape", value_name = "SHAPE")]
    shapes: Vec<Wanted>,
    #[command(flatten)]
    pub(super) outputs: Outputs,
}

impl WhatIf {
    fn any(&self) -> Any<'_> {
        Any {
            field: self.lose_any.as_deref(),
            times: self.times,
        }
    }

    fn changes(&self, given: &Given) -> Result<Changes, PlanError> {
        let mut changes = Changes {
            lose: self.lose.clone(),
            add: self.add.clone(),
            grow: self.grow_app.clone(),
            quotas: self.quota.clone(),
            weights: self.weight.clone(),
        };
        if let Some(path) = &self.changes {
            let text = read_text(path)?;
            changes.extend(read_changes(&path.display().to_string(), &text)?);
        }
        for growth in &mut changes.grow {
            growth.application = given.application(&growth.application);
        }
        Ok(changes)
    }

    /// Returns the sets of changes to simulate. With `--lose-any`, there is one set for each chosen
    /// loss, and the second value describes these losses.
    fn futures(
        &self,
        given: &Given,
        simulator: &Simulator<'_>,
        settings: &Settings,
    ) -> Result<(Vec<Changes>, Option<Losses>), PlanError> {
        let changes = self.changes(given)?;
        let Some(field) = &self.lose_any else {
            return Ok((vec![changes], None));
        };
        let any = AnyLoss {
            field: field.clone(),
            times: self.times,
            draws: self.draws,
            seeds: self.seeds.clone().unwrap_or(settings.seed..=settings.seed),
        };
        let losses = simulator.losses(&any, &changes, settings)?;
        Ok((futures(&changes, &losses), Some(losses)))
    }

    fn settings(&self, given: &Given, filled: &Filled) -> Result<Settings, PlanError> {
        let mut models = ModelNames(filled.snapshot.models.clone());
        let shapes = self.shapes.iter().map(|wanted| {
            let shape = wanted.only_shape(&mut models);
            let ports = given.adapted(wanted).shape.ports;
            let shape = shape.map(|shape| Shape { ports, ..shape });
            shape.map_err(|why| PlanError::Mismatch(format!("--shape {why}")))
        });
        Ok(Settings {
            policy: filled.policy,
            agent_order: self.agent_order,
            seed: self.filling.seed,
            shapes: shapes.collect::<Result<_, PlanError>>()?,
        })
    }
}

pub(super) fn run(arguments: &WhatIf, session: &Session<'_>) -> Done {
    let WhatIf { input, filling, .. } = arguments;
    let given = input.given(session.ask, filling.policy)?;
    let filled = input.filled(&given, filling)?;
    let snapshot = &filled.snapshot;
    let budget = &session.budget;
    let settings = arguments.settings(&given, &filled)?;
    let seeds = arguments.seeds.as_ref();
    budget.by_default(usual_steps(snapshot, seeds));
    let simulator = Simulator::new((snapshot, &filled.pending), given.platform, budget)?;
    let (futures, losses) = arguments.futures(&given, &simulator, &settings)?;
    let mut how = losses.as_ref().map_or(String::new(), |one| one.how.clone());
    let (changes, answers) = simulate(&simulator, &futures, seeds, &settings)?;
    let survives = answers.iter().all(|answer| answer.survives);
    let unsure = with_unsure(snapshot, &futures, arguments.lose_any.as_deref());
    let mut uncertainty = check_unsure(&unsure, &simulator, survives, seeds, &settings)?;
    let left_out = futures.len().saturating_sub(answers.len());
    note_left_out(left_out, &mut uncertainty, &mut how);
    let mut runs: Vec<Run<'_>> = changes.into_iter().zip(&answers).collect();
    let best_cases = best_cases(&simulator, &runs)?;
    let futures = Futures {
        answers: &answers,
        how: &how,
        losses: losses.as_ref(),
        best_cases: &best_cases,
        may_preempt: (given.export.iter()).any(|one| !one.export.operator.preemptible.is_empty()),
    };
    let evidence = Evidence {
        survived: survives,
        losses: losses.as_ref(),
        unmodelled: &given.unmodelled,
    };
    let mut headline = Headline {
        verdict: evidence.headline(&futures.verdict()) + &uncertainty,
        baseline: input.baseline(&given, filling, &filled),
        notes: warnings(&given, snapshot),
        next: Vec::new(),
    };
    match futures.worst().filter(|_| !survives) {
        Some(worst) => {
            runs.sort_by_key(|(_, one)| (!std::ptr::eq(*one, worst), one.survives));
            let fix = Fix::find(&simulator, &given, &runs, &best_cases, &settings)?;
            headline.notes.extend(fix.notes());
            headline.next = fix.steps(input, filling, &session.outputs);
        }
        None => headline.next = vec![lose_more(arguments, losses.as_ref(), session)],
    }
    let changes = arguments.changes(&given)?;
    let simulated = evidence.verdict();
    let verdict = combined_verdict(&given, &changes, arguments.any(), simulated, &mut headline)?;
    let survives = verdict != Verdict::DoesNotSurvive;
    let json = || {
        vec![json!({
            "outcome": verdict,
            "survives": survives,
            "losses": losses.as_ref().map(coverage),
            "policy": filled.policy.to_string(),
            "agent_order": arguments.agent_order.to_string(),
            "how": how,
            "futures": answers,
            "best_cases": best_cases,
        })]
    };
    session.show(session::Answer {
        headline,
        fits: survives,
        inputs: &|| input.described(&given.workload(), &given.notes),
        report: &|| futures.report(),
        json: &json,
        details: &|| show(&futures),
    })?;
    Ok(verdict.status())
}

fn note_left_out(left_out: usize, uncertainty: &mut String, how: &mut String) {
    if left_out > 0 {
        let losses = by_number(&left_out, "loss was", "losses were");
        *uncertainty += &format!(" The budget ended before {left_out} more {losses} simulated.");
        let were = by_number(&left_out, "was", "were");
        *how += &format!("; {left_out} of them {were} not simulated");
    }
}

fn usual_steps(snapshot: &Snapshot, seeds: Option<&RangeInclusive<u64>>) -> u64 {
    let size = (snapshot.machines.len().max(SIZE_MIN)).max(snapshot.running.len() / 10);
    let times = seeds
        .map_or(0, |seeds| seeds.end() - seeds.start())
        .saturating_add(1);
    (STEPS_EACH * size as u64).saturating_mul(times)
}

fn coverage(losses: &Losses) -> serde_json::Value {
    json!({ "tried": losses.tried(), "possible": losses.possible })
}

/// Returns one copy of `changes` for each entry of `losses`, with that loss added.
pub(super) fn futures(changes: &Changes, losses: &Losses) -> Vec<Changes> {
    let future = |lose: &Vec<Loss>| {
        let mut future = changes.clone();
        future.lose.extend_from_slice(lose);
        future
    };
    losses.sets.iter().map(future).collect()
}

/// Worse variants of the simulated changes. They also lose the machines for which the input leaves
/// open whether a loss includes them, such as machines without a rack.
pub(super) struct Unsure<'a> {
    pub(super) futures: Vec<Changes>,
    hosts: BTreeSet<&'a str>,
    /// The attributes whose values are missing on `hosts`, or are spelt differently there.
    fields: BTreeSet<&'a str>,
}

/// Finds the machines that may or may not belong to the losses in `futures`, and builds variants
/// that lose them too. `any` is the value of `--lose-any`.
pub(super) fn with_unsure<'a>(
    snapshot: &'a Snapshot,
    futures: &'a [Changes],
    any: Option<&str>,
) -> Unsure<'a> {
    let mut worse = Vec::new();
    let mut hosts = BTreeSet::new();
    let mut fields = BTreeSet::new();
    for future in futures {
        let mut more = Vec::new();
        for loss in &future.lose {
            let found = unsure(&snapshot.machines, loss, any == Some(&loss.field));
            fields.extend(found.first().map(|_| loss.field.as_str()));
            more.extend(found);
        }
        hosts.extend(more.iter().map(|machine| machine.host()));
        worse.extend(more.first().map(|_| losing_too(future, &more)));
    }
    Unsure {
        futures: worse,
        hosts,
        fields,
    }
}

/// Simulates the variants that also lose the machines whose rack or zone is unclear. Returns a
/// sentence to add to the verdict; it is empty if there are no such machines.
///
/// # Errors
/// If the verdict depends on whether these machines are lost.
fn check_unsure(
    unsure: &Unsure<'_>,
    simulator: &Simulator<'_>,
    survives: bool,
    seeds: Option<&RangeInclusive<u64>>,
    settings: &Settings,
) -> Result<String, PlanError> {
    if unsure.hosts.is_empty() {
        return Ok(String::new());
    }
    let which = first_of(&unsure.hosts, 1, |more| format!(" and {more} more"));
    let field = Vec::from_iter(unsure.fields.iter().copied()).join(" or ");
    let uncertainty = format!("{field} of {which} is missing, or spelt in another way");
    if !survives {
        return Ok(format!(" It may be worse: the {uncertainty}."));
    }
    let (_, answers) = simulate(simulator, &unsure.futures, seeds, settings)?;
    if answers.iter().all(|answer| answer.survives) {
        return Ok(format!(
            " The {uncertainty}; it also survives if they are lost too."
        ));
    }
    Err(PlanError::Mismatch(format!(
        "no verdict: the {uncertainty}. The cluster survives only if they are not lost too. \
         Give every machine its {field}; a spreadsheet saves a merged cell only in its first line"
    )))
}

/// Simulates each future (a set of changes) with each of the seeds. If no seeds are given, each
/// future is simulated with one seed, and the worst futures are then repeated with more seeds if
/// the seed can affect the result. Returns each future with its answer.
pub(super) fn simulate<'a>(
    simulator: &Simulator<'_>,
    futures: &'a [Changes],
    seeds: Option<&RangeInclusive<u64>>,
    settings: &Settings,
) -> Result<(Vec<&'a Changes>, Vec<Answer>), PlanError> {
    let mut chosen = Vec::from_iter(futures);
    let mut runs = Vec::<(_, Answer)>::new();
    let first = settings.seed;
    let mut failed = 0;
    let usual = first..=first.saturating_add(SEEDS - 1);
    for seed in seeds.cloned().unwrap_or(usual) {
        for future in &chosen {
            // Stop for the budget only once a run has failed, because further runs could then only
            // find worse cases. To prove survival, all runs are needed.
            if failed > 0 && simulator.budget.has_ended() {
                return Ok(runs.into_iter().unzip());
            }
            let progress = format!("{} simulations, {failed} not survived", runs.len());
            simulator.budget.tell(progress);
            let answer = simulator.what_if(future, &settings.with_seed(seed))?;
            failed += usize::from(!answer.survives);
            runs.push((*future, answer));
        }
        if seeds.is_none() && seed == first {
            let mut open = Vec::from_iter(runs.iter().filter(|(_, one)| one.depends_on_seed()));
            open.sort_by_key(|(_, one)| Reverse((!one.survives, one.more_waiting(), one.hit)));
            chosen = open.iter().take(SEEDED_MAX).map(|run| run.0).collect();
        }
    }
    Ok(runs.into_iter().unzip())
}

/// For each loss that the cluster does not survive, finds the minimum number of tasks that must
/// wait. If the budget is exhausted, the milder losses are skipped.
fn best_cases(simulator: &Simulator<'_>, runs: &[Run<'_>]) -> Result<Vec<BestCase>, PlanError> {
    let mut seen = BTreeSet::new();
    let mut found = BTreeMap::new();
    let failed = runs.iter().filter(|(_, one)| !one.survives);
    let mut failed = Vec::from_iter(failed.filter(|(_, one)| seen.insert(&one.lost)).enumerate());
    failed.sort_by_key(|(_, (_, one))| Reverse(one.more_waiting()));
    for (place, (changes, answer)) in &failed {
        let progress = format!(
            "it does not survive; placing, {} of {}",
            found.len(),
            failed.len()
        );
        simulator.budget.tell(progress);
        found.insert(place, simulator.best_case(changes, answer)?);
        if simulator.budget.has_ended() {
            break;
        }
    }
    Ok(found.into_values().flatten().collect())
}

fn lose_more(arguments: &WhatIf, losses: Option<&Losses>, session: &Session<'_>) -> Step {
    if let Some(losses) = losses
        && losses.is_sample()
        && arguments.draws.is_none()
    {
        let draws = losses.possible.min(DRAWS_MAX as u64);
        let command = format!("{} --draws {draws}", session.outputs.command);
        return Step::new("Try more losses, however long it takes", command);
    }
    let any = arguments.lose_any.as_deref().unwrap_or("host");
    let times = match arguments.lose_any {
        Some(_) => arguments.times + 1,
        None => 1,
    };
    let command = arguments.input.command("what-if", Some(&arguments.filling));
    let more = format!("{command} --lose-any {any} --times {times}");
    Step::new("See whether it survives more", more)
}

fn show(futures: &Futures<'_>) {
    for text in futures.summary() {
        say::sentence(&text);
    }
    if futures.are_many() {
        say_part!("\n{}", futures.table(SHOWN_MAX).plain());
    }
    let Some(worst) = futures.worst() else { return };
    for table in tables(worst) {
        say_part!("\n{}", table.plain());
    }
    for text in sentences(worst) {
        say::sentence(&text);
    }
}
