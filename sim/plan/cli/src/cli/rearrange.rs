//! `tepui plan compact --drain` and `--moves`: which machines could be switched off, and which
//! moves of tasks free the most for their cost.

use super::answer::{Done, say_first, say_json, say_next};
use super::compact::{given_up, soft_flag};
use super::outputs::Outputs;
use super::source::{Filling, Source, doubts};
use crate::report::rearrange::{Emptied, Moved};
use crate::report::{Headline, Step};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use std::process::ExitCode;
use tepui_core::placement::{Dimension, Measure};
use tepui_plan::PlanError;
use tepui_plan::cluster::{ModelNames, Snapshot, Workload};
use tepui_plan::compact::defragment::{Figures, Goal, Limits, defragment};
use tepui_plan::compact::drain::{Drainable, drain_and_tell};
use tepui_plan::compact::moves::{CostBy, Exempt, Move, Terms};
use tepui_plan::compact::{Soft, soften};
use tepui_plan::input::{Given, Wanted};
use tepui_show::{Table, progress, say, say_part};

/// How many moves people are shown; all of them are in the JSON.
const SHOWN_MAX: usize = 40;

#[derive(Debug, Args)]
#[command(next_help_heading = "Switching off and moving")]
pub(super) struct Rearrange {
    /// Show which agents could be switched off now, because their tasks fit on the others: each by
    /// itself, and as many as possible together.
    #[arg(long)]
    pub(super) drain: bool,
    /// Show the moves of tasks that free the most for their cost, at most this many.
    #[arg(long, value_name = "N", conflicts_with = "drain")]
    pub(super) moves: Option<usize>,
    /// What the moves should free. By default fragments, or machines if no task uses GPUs.
    #[arg(long, value_enum, requires = "moves")]
    goal: Option<GoalName>,
    /// Move tasks to make room for this shape: `cpus=8,mem=65536,gpus=8,model=A100`.
    #[arg(
        long,
        value_name = "SHAPE",
        requires = "moves",
        conflicts_with = "goal"
    )]
    for_shape: Option<Wanted>,
    /// Stop when moves free less than this for each unit of cost, in GPUs, machines or tasks.
    #[arg(long, value_name = "AMOUNT", default_value_t = 0.0, requires = "moves")]
    min_benefit: f64,
    /// The cost of moving a task: the same for all tasks, its memory in MiB, or the value of its
    /// column or label `cost`.
    #[arg(long, value_enum, default_value = "tasks")]
    cost: CostName,
    /// Leave the tasks of this application where they are; may be given more than once.
    #[arg(long, value_name = "NAME")]
    exempt_app: Vec<String>,
    /// Leave the tasks of this role where they are; may be given more than once.
    #[arg(long, value_name = "ROLE")]
    exempt_role: Vec<String>,
    /// Move no tasks from this agent or to it; may be given more than once.
    #[arg(long, value_name = "NAME")]
    exempt_agent: Vec<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum GoalName {
    /// Idle GPUs that are useless for the workload's tasks.
    Fragments,
    /// Machines, by moving all their tasks.
    Machines,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CostName {
    Tasks,
    Memory,
    Given,
}

impl Rearrange {
    /// Whether the user gave `--drain` or `--moves`.
    pub(super) fn is_wanted(&self) -> bool {
        self.drain || self.moves.is_some()
    }

    fn terms(&self, snapshot: &Snapshot) -> Result<Terms, PlanError> {
        let exempt = Exempt {
            applications: self.exempt_app.clone(),
            roles: self.exempt_role.clone(),
            machines: self.exempt_agent.clone(),
        };
        let by = match self.cost {
            CostName::Tasks => CostBy::Tasks,
            CostName::Memory => CostBy::Memory,
            CostName::Given => CostBy::Given,
        };
        Terms::new(snapshot, &exempt, by)
    }

    fn limits(&self) -> Result<Limits, PlanError> {
        if !self.min_benefit.is_finite() || self.min_benefit < 0.0 {
            let text = "--min-benefit must be a number from 0 on";
            return Err(PlanError::Mismatch(text.to_owned()));
        }
        Ok(Limits {
            moves: self.moves.unwrap_or(0),
            min_benefit: self.min_benefit,
        })
    }

    fn goal(&self, measure: &Measure, models: &[String]) -> Result<Goal, PlanError> {
        if let Some(wanted) = &self.for_shape {
            let mut models = ModelNames(models.to_vec());
            let shape = wanted.only_shape(&mut models);
            let shape = shape.map_err(|why| PlanError::Mismatch(format!("--for-shape {why}")))?;
            return Ok(Goal::Headroom(shape));
        }
        Ok(match self.goal {
            Some(GoalName::Fragments) => Goal::Fragments,
            Some(GoalName::Machines) => Goal::Machines,
            None if measure.classes().iter().any(|class| class.gpus > 0) => Goal::Fragments,
            None => Goal::Machines,
        })
    }
}

/// The flags of `compact` that also apply to `--drain` and `--moves`.
pub(super) struct Shared<'a> {
    pub(super) input: &'a Source,
    pub(super) filling: Filling,
    pub(super) json: bool,
    pub(super) outputs: &'a Outputs,
    /// The constraints to ignore.
    pub(super) soft: Option<Soft>,
}

/// Answers what moves are wanted for. Without any, that is --drain.
pub(super) fn run(wanted: &Rearrange, shared: &Shared<'_>, mut given: Given) -> Done {
    let Shared { input, filling, .. } = shared;
    if let Some(soft) = shared.soft {
        let (softer, applications) = soften(&given.workload(), soft, &given.daemons());
        let sentence = given_up(&given.snapshot.constraints, &applications);
        given.doubts.extend(sentence);
        given.snapshot.constraints = softer.constraints;
    }
    let filled = input.filled(&given, filling)?;
    let (policy, snapshot) = (filled.policy, &filled.snapshot);
    let about = Headline {
        baseline: input.baseline(&given, filling, &filled),
        notes: doubts(&given, snapshot),
        ..Headline::default()
    };
    let workload = given.workload();
    let measure = workload.measure();
    let terms = wanted.terms(snapshot)?;
    let inputs = input.described(&workload, &given.notes);
    if wanted.moves.is_none() {
        let bar = progress::bar("moving tasks", 0, "tries");
        let by = (&measure, policy, filling.seed);
        let drained = drain_and_tell(snapshot, &terms, by, &|done, all| {
            bar.set_length(all as u64);
            bar.set_position(done as u64);
        });
        bar.finish_and_clear();
        let emptied = Emptied {
            snapshot,
            drained: &drained,
            policy,
        };
        return show_drained(shared, &emptied, &workload, (about, inputs));
    }
    let goal = wanted.goal(&measure, &snapshot.models)?;
    let moved = Moved {
        snapshot,
        found: &defragment(snapshot, &terms, &measure, goal, wanted.limits()?),
        measure: &measure,
        goal,
    };
    let headline = Headline {
        verdict: moved.verdict(),
        next: vec![Step::new(
            "See which machines can be switched off, whatever that moves",
            format!("{} --drain", input.command("compact", Some(filling))),
        )],
        ..about
    };
    shared.outputs.write(inputs, &headline, || moved.report())?;
    if shared.json {
        say_json(&headline, [moves_line(&moved)]);
    } else {
        say_first(&headline);
        let tables = [moved.figures(), moved.moves(SHOWN_MAX)];
        print(&[], &tables, moved.found.moves().count());
        say_next(&headline);
    }
    Ok(ExitCode::SUCCESS)
}

/// The answer to `--drain`.
fn show_drained(
    shared: &Shared<'_>,
    emptied: &Emptied<'_>,
    workload: &Workload,
    (about, inputs): (Headline, Vec<(String, String)>),
) -> Done {
    let next = [
        switch_off(shared, emptied),
        soften_more(shared, workload, emptied),
    ];
    let headline = Headline {
        verdict: emptied.verdict(),
        next: next.concat(),
        ..about
    };
    shared
        .outputs
        .write(inputs, &headline, || emptied.report())?;
    if shared.json {
        say_json(&headline, [drained_line(emptied)]);
    } else {
        say_first(&headline);
        emptied.lists().iter().for_each(|line| say::sentence(line));
        let moves = emptied.moves(SHOWN_MAX);
        print(&emptied.summary(), &[moves], emptied.drained.moves.len());
        say_next(&headline);
    }
    Ok(ExitCode::SUCCESS)
}

/// Suggests a command that ignores constraints, if large applications keep machines on.
fn soften_more(shared: &Shared<'_>, workload: &Workload, emptied: &Emptied<'_>) -> Vec<Step> {
    let (_, large) = soften(workload, Soft::Large, &emptied.snapshot.daemons());
    if shared.soft.is_some() || large.is_empty() || !emptied.is_blocked_by_constraints() {
        return Vec::new();
    }
    let command = shared.input.command("compact", Some(&shared.filling));
    vec![Step::new(
        "See how many without the constraints of applications that run on most machines",
        format!("{command} --drain{}", soft_flag(Soft::Large)),
    )]
}

/// Suggests a command that drains each group of machines, if the input is a live cluster. Otherwise
/// suggests a command that simulates the loss of machines.
fn switch_off(shared: &Shared<'_>, emptied: &Emptied<'_>) -> Vec<Step> {
    let Some(masters) = shared.input.masters() else {
        let command = shared.input.command("what-if", Some(&shared.filling));
        return vec![Step::new(
            "See whether the cluster as it is survives the loss of any machine",
            format!("{command} --lose-any host"),
        )];
    };
    let leader = masters.split(',').next().unwrap_or(masters);
    let leader = leader.trim_start_matches("http://");
    let groups = emptied.groups().into_iter();
    let commands = groups.map(|(group, machines)| {
        let names: Vec<&str> = machines
            .iter()
            .map(|(_, machine)| machine.name.as_str())
            .collect();
        let body =
            r#"{\"type\":\"DRAIN_AGENT\",\"drain_agent\":{\"agent_id\":{\"value\":\"$id\"}}}"#;
        let command = format!(
            "for id in {}; do curl -L -H 'Content-Type: application/json' -d \
             \"{body}\" http://{leader}/api/v1; done",
            names.join(" ")
        );
        Step::new(
            format!("Drain {group}, and switch them off once they are drained"),
            command,
        )
    });
    commands.collect()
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

/// Prints the text output. The JSON output contains all moves.
fn print(summary: &[String], tables: &[Table], moves: usize) {
    summary.iter().for_each(|text| say::sentence(text));
    for table in tables.iter().filter(|table| !table.is_empty()) {
        say_part!("\n{}", table.plain());
    }
    if moves > SHOWN_MAX {
        say!("and {} more: --json has all", moves - SHOWN_MAX);
    }
}

fn drained_line(emptied: &Emptied<'_>) -> Value {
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
    let freed = &drained.freed;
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
        "freed": {
            "machines": freed.machines,
            "cpus": freed.amounts.cpu_milli as f64 / 1000.0,
            "mem": freed.amounts.memory_mib,
            "disk": freed.amounts.disk_mib,
            "ports": freed.amounts.ports,
            "gpus": Dimension::Gpu.shown(freed.amounts.gpu_milli),
        },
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

fn moves_line(moved: &Moved<'_>) -> Value {
    let found = moved.found;
    let groups = found.groups.iter().map(|group| {
        let moves = group.moves.iter().map(|one| step(moved.snapshot, one));
        json!({
            "moves": moves.collect::<Vec<Value>>(),
            "benefit": moved.in_units(group.benefit),
            "cost": group.cost,
        })
    });
    let goal = match moved.goal {
        Goal::Fragments => "fragments",
        Goal::Machines => "machines",
        Goal::Headroom(_) => "headroom",
    };
    json!({
        "goal": goal,
        "unit": moved.unit(),
        "groups": groups.collect::<Vec<Value>>(),
        "moved": found.moves().count(),
        "cost": found.cost(),
        "benefit": moved.in_units(found.benefit()),
        "before": figures(moved, &found.before),
        "after": figures(moved, &found.after),
    })
}
