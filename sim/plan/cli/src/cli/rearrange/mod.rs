//! `tepui plan compact --drain` and `--moves`: which machines could be switched off, and which
//! moves of tasks free the most for their cost.

mod drained;
mod json;
mod spares;
mod survive;

use super::compact::{Compact, given_up};
use super::outputs::quoted;
use super::session::{Answer, Done, Session};
use super::source::warnings;
use crate::report::moves::{Moved, room_verdict, spread_verdict, violated};
use crate::report::rearrange::Emptied;
use crate::report::{Baseline, Headline, Step};
use clap::{Args, ValueEnum};
use json::{moves_line, violations_line};
use serde_json::{Value, json};
use tepui_core::placement::Measure;
use tepui_plan::PlanError;
use tepui_plan::cluster::{ModelNames, Snapshot, Task};
use tepui_plan::compact::defragment::{Defragmented, Goal, Group, Limits, defragment};
use tepui_plan::compact::drain::drain_within;
use tepui_plan::compact::moves::{CostBy, Exempt, Move, Terms, carry_out};
use tepui_plan::compact::room::{hosts_without, make_room};
use tepui_plan::compact::spread::{Violation, least_moves, spread, violations};
use tepui_plan::compact::{soften, usual_steps};
use tepui_plan::fit::demands;
use tepui_plan::input::{Given, Wanted};
use tepui_render::{Table, say, say_part};

/// The most tasks for which `--for-shape` frees capacity.
const COUNT_MAX: usize = 100_000;

/// How many moves the text output shows. The JSON output contains all of them.
const SHOWN_MAX: usize = 40;

#[derive(Debug, Args)]
#[command(next_help_heading = "Switching off and moving")]
pub(super) struct Rearrange {
    /// Show which agents could be switched off now, because their tasks fit on the others: each by
    /// itself, and as many as possible together.
    #[arg(long)]
    pub(super) drain: bool,
    /// Like --drain, but keep enough machines on to survive the loss of any one `host`, or of any
    /// one value of an attribute such as `rack`, as `what-if --lose-any` checks it. The exit status
    /// is 2 if the cluster does not survive that now, and 7 if there are too many losses to try.
    #[arg(long, value_name = "FIELD", conflicts_with = "moves")]
    survive: Option<String>,
    /// Has no effect: "cannot tell" always exits with 7.
    #[arg(long, requires = "survive")]
    strict: bool,
    /// Show the moves of tasks that free the most for their cost, at most this many.
    #[arg(long, value_name = "N", conflicts_with = "drain")]
    pub(super) moves: Option<usize>,
    /// The goal of the moves. The default is `spread` if moves can repair a violated constraint.
    /// Otherwise it is `fragments`, or `machines` if no task uses GPUs.
    #[arg(long, value_enum, requires = "moves")]
    goal: Option<GoalName>,
    /// Move tasks so that as many tasks as possible of this shape fit: `cpus=8,mem=65536,gpus=8`.
    /// With `role`, `app`, `constraint` or `--goal capacity`, free capacity for `count` tasks: by
    /// default for one, or with `constraint=hostname:UNIQUE` for one on each host.
    #[arg(long, value_name = "SHAPE", requires = "moves")]
    for_shape: Option<Wanted>,
    /// Stop when further moves would free less than this per unit of cost. The unit is GPUs,
    /// machines or tasks, depending on the goal.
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum GoalName {
    /// Free idle GPUs that the workload's tasks cannot use.
    Fragments,
    /// Empty machines by moving all their tasks.
    Machines,
    /// Rebalance applications that violate GROUP_BY, UNIQUE or MAX_PER.
    Spread,
    /// Free capacity for waiting tasks, or for those of --for-shape. Alias: capacity.
    #[value(alias = "capacity")]
    Room,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CostName {
    Tasks,
    Memory,
    Given,
}

impl Rearrange {
    /// Whether the user gave `--drain`, `--survive` or `--moves`.
    pub(super) fn is_wanted(&self) -> bool {
        self.drain || self.survive.is_some() || self.moves.is_some()
    }

    /// The flags that exempt the same tasks and machines in another command.
    fn flags(&self) -> String {
        let mut flags = String::new();
        for (flag, values) in [
            ("--exempt-app", &self.exempt_app),
            ("--exempt-role", &self.exempt_role),
            ("--exempt-agent", &self.exempt_agent),
        ] {
            flags.extend(values.iter().map(|one| format!(" {flag} {}", quoted(one))));
        }
        flags
    }

    fn terms(&self, given: &Given, snapshot: &Snapshot) -> Result<Terms, PlanError> {
        let application = |name: &String| given.application(name).to_string();
        let exempt = Exempt {
            applications: self.exempt_app.iter().map(application).collect(),
            roles: self.exempt_role.clone(),
            machines: self.exempt_agent.clone(),
        };
        let by = match self.cost {
            CostName::Tasks => CostBy::Tasks,
            CostName::Memory => CostBy::Memory,
            CostName::Given => CostBy::Given,
        };
        exempt.terms(snapshot, by)
    }

    fn limits(&self) -> Result<Limits, PlanError> {
        let is_repair = self.goal == Some(GoalName::Spread) || self.is_for_room();
        let wrong = if !self.min_benefit.is_finite() || self.min_benefit < 0.0 {
            "--min-benefit must be a non-negative number"
        } else if self.min_benefit > 0.0 && is_repair {
            "--min-benefit does not apply to the goals spread and capacity: leave it out"
        } else if self.for_shape.is_some() && self.goal.is_some_and(|one| one != GoalName::Room) {
            "--for-shape can be combined only with --goal capacity: leave one of them out"
        } else {
            let moves = self.moves.unwrap_or(0);
            let min_benefit = self.min_benefit;
            return Ok(Limits { moves, min_benefit });
        };
        Err(PlanError::Mismatch(wrong.to_owned()))
    }

    /// Whether capacity is requested for specific tasks, rather than for as many as possible.
    fn is_for_room(&self) -> bool {
        let has_rules = |wanted: &Wanted| *wanted != wanted.without_rules();
        self.goal == Some(GoalName::Room) || self.for_shape.as_ref().is_some_and(has_rules)
    }
}

/// The user's request to plan moves of tasks, together with the cluster that it applies to.
struct MoveRequest<'a> {
    arguments: &'a Compact,
    session: &'a Session<'a>,
    given: &'a Given,
    snapshot: &'a Snapshot,
    terms: Terms,
    measure: Measure,
    violations: Vec<Violation>,
    /// The headline of the report. Its verdict is not filled in yet.
    about: Headline,
}

/// The moves that were found for a goal, and the parts of the answer that depend on the goal.
struct Reached {
    found: Defragmented,
    goal: Goal,
    /// The goal's name in the JSON output, and the name of the unit in which its benefit is
    /// counted.
    names: (&'static str, &'static str),
    /// The text of the report's conclusion. If `None`, the report uses its default sentence about
    /// benefit and cost.
    verdict: Option<String>,
    /// The fields of the JSON output that are specific to this goal.
    fields: Value,
    is_done: bool,
}

/// Runs `--moves` if it is given, and otherwise `--drain`.
pub(super) fn run(arguments: &Compact, mut given: Given, session: &Session<'_>) -> Done {
    let input = &arguments.input;
    let wanted = &arguments.rearrange;
    let filling = &arguments.filling();
    let limits = wanted.limits()?;
    if let Some(soft) = arguments.soft() {
        let (softer, applications) = soften(&given.workload(), soft, &given.daemons());
        let sentence = given_up(&given.snapshot.constraints, &applications);
        given.warnings.extend(sentence);
        given.snapshot.constraints = softer.constraints;
    }
    let filled = input.filled(&given, filling)?;
    let mut about = Headline {
        baseline: input.baseline(&given, filling, &filled),
        notes: warnings(&given, &filled.snapshot),
        ..Headline::default()
    };
    let mut snapshot = &filled.snapshot;
    if wanted.is_for_room() && wanted.for_shape.is_none() {
        // Use only the tasks that already run: waiting tasks are on no machine, so they cannot be
        // moved.
        snapshot = &given.snapshot;
        let now = Baseline {
            machines: snapshot.machines.len(),
            running: snapshot.running.len(),
            ..Baseline::default()
        };
        about.baseline = now.to_string();
    } else if !filled.pending.is_empty() && !given.snapshot.running.is_empty() {
        let command = arguments.command("compact", "--moves 100 --goal capacity");
        (about.next).push(Step::new("Free capacity for the waiting tasks", command));
    }
    session.budget.by_default(usual_steps(snapshot));
    let asked = MoveRequest {
        terms: wanted.terms(&given, snapshot)?,
        measure: given.workload().measure(),
        violations: violations(snapshot),
        given: &given,
        arguments,
        session,
        snapshot,
        about,
    };
    if wanted.moves.is_some() {
        return asked.show_moved(&asked.search(limits)?);
    }
    let policy = filled.policy;
    let terms = &asked.terms;
    let by = (&asked.measure, policy, filling.seed);
    let drained = &drain_within(snapshot, terms, by, &session.budget);
    if let Some(field) = &wanted.survive {
        return asked.show_surviving(field, drained, &filled);
    }
    asked.show_drained(&Emptied {
        snapshot,
        drained,
        policy,
    })
}

/// A note that names violated constraints, and the command that repairs them.
pub(super) fn uneven(arguments: &Compact, all: &[Violation]) -> (Option<String>, Option<Step>) {
    // Other tasks may have to move too, so the command allows more moves than the minimum.
    let flags = format!("--moves {} --goal spread", 10 * least_moves(all));
    let step = Step::new("Spread them again", arguments.command("compact", &flags));
    let note = format!("constraints are violated now: {}.", violated(all));
    (!all.is_empty()).then_some((note, step)).unzip()
}

impl MoveRequest<'_> {
    fn search(&self, limits: Limits) -> Result<Reached, PlanError> {
        let wanted = &self.arguments.rearrange;
        let budget = &self.session.budget;
        if wanted.is_for_room() {
            return self.make_room(limits.moves);
        }
        let is_open = wanted.goal.is_none() && wanted.for_shape.is_none();
        let may_repair = is_open && limits.min_benefit == 0.0 && !self.violations.is_empty();
        if wanted.goal == Some(GoalName::Spread) || may_repair {
            let reached = self.spread(limits.moves);
            if !is_open || !reached.found.groups.is_empty() {
                // If the user did not ask for this goal, remaining violations must not count as a
                // failure: for compatibility, the exit status is then 0.
                let is_done = reached.is_done || is_open;
                return Ok(Reached { is_done, ..reached });
            }
        }
        let has_gpus = self.measure.classes().iter().any(|class| class.gpus > 0);
        let (goal, names) = match &wanted.for_shape {
            Some(shape) => {
                let mut models = ModelNames(self.snapshot.models.clone());
                let demand = self.given.adapted(shape).demand(&mut models, "");
                (
                    Goal::Headroom(demand.map_err(bad_shape)?.shape),
                    ("headroom", "tasks"),
                )
            }
            None if wanted
                .goal
                .map_or(has_gpus, |one| one == GoalName::Fragments) =>
            {
                (Goal::Fragments, ("fragments", "GPUs"))
            }
            None => (Goal::Machines, ("machines", "machines")),
        };
        Ok(Reached {
            found: defragment(
                self.snapshot,
                &self.terms,
                &self.measure,
                goal,
                limits,
                budget,
            ),
            goal,
            names,
            verdict: None,
            fields: json!({}),
            is_done: true,
        })
    }

    /// Builds a result in which all `moves` form one group, and the benefit is counted in tasks.
    fn reached(&self, name: &'static str, moves: Vec<Move>, tasks: usize) -> Reached {
        let group = Group {
            cost: self.terms.cost_of(&moves),
            benefit: tasks as i64,
            moves,
        };
        let groups = Vec::from_iter((!group.moves.is_empty()).then_some(group));
        let goal = Goal::Machines;
        Reached {
            found: Defragmented::of(self.snapshot, &self.terms, (&self.measure, goal), groups),
            goal,
            names: (name, "tasks"),
            verdict: None,
            fields: json!({}),
            is_done: true,
        }
    }

    fn spread(&self, most: usize) -> Reached {
        let moves = spread(self.snapshot, &self.terms, most, &self.session.budget);
        let after = carry_out(self.snapshot, &moves).expect("the moves were tried in this order");
        let left = violations(&after);
        let least = least_moves(&self.violations);
        Reached {
            verdict: Some(spread_verdict(&self.violations, moves.len(), &left)),
            fields: json!({ "violations_after": violations_line(&left), "moves_at_least": least }),
            is_done: left.is_empty(),
            ..self.reached("spread", moves, least.saturating_sub(least_moves(&left)))
        }
    }

    fn make_room(&self, most: usize) -> Result<Reached, PlanError> {
        let arguments = self.arguments;
        let mut snapshot = self.snapshot.clone();
        let waiting = match &arguments.rearrange.for_shape {
            Some(wanted) => {
                tasks_of(&mut snapshot, self.given.adapted(wanted)).map_err(bad_shape)?
            }
            None => {
                let coming = arguments.input.coming(self.given, &arguments.filling())?;
                self.given.daemons().without_surplus(&coming)
            }
        };
        let made = make_room(&snapshot, &self.terms, &waiting, most, &self.session.budget);
        let places = waiting.iter().zip(&made.places).map(|(task, at)| {
            json!({ "task": task.name, "to": at.map(|at| &snapshot.machines[at.place].name) })
        });
        let places = Value::from_iter(places);
        let placed = made.places.iter().flatten().count();
        Ok(Reached {
            verdict: Some(room_verdict(&made)),
            fields: json!({ "places": places, "moves_at_least": made.least }),
            is_done: placed == waiting.len(),
            ..self.reached("room", made.moves, placed - made.at_once)
        })
    }

    /// The headline, which also names violated constraints unless the verdict is about them.
    fn headline(&self, verdict: String, next: Vec<Step>, is_about_them: bool) -> Headline {
        let mut headline = self.about.clone();
        let all = &self.violations;
        let (note, step) = uneven(self.arguments, if is_about_them { &[] } else { all });
        headline.notes.extend(note);
        headline.next.extend(step.into_iter().chain(next));
        Headline {
            verdict,
            ..headline
        }
    }

    fn inputs(&self) -> Vec<(String, String)> {
        (self.arguments.input).described(&self.given.workload(), &self.given.notes)
    }

    fn show_moved(&self, reached: &Reached) -> Done {
        let moved = Moved {
            snapshot: self.snapshot,
            found: &reached.found,
            measure: &self.measure,
            goal: reached.goal,
            unit: reached.names.1,
        };
        let verdict = reached.verdict.clone().unwrap_or_else(|| moved.verdict());
        let what = "See which machines can be switched off, whatever that moves";
        let next = Step::new(what, self.arguments.command("compact", "--drain"));
        let is_repair = reached.verdict.is_some();
        self.session.answer(Answer {
            headline: self.headline(verdict, vec![next], reached.names.0 == "spread"),
            fits: reached.is_done,
            inputs: &|| self.inputs(),
            report: &|| moved.report(),
            json: &|| vec![moves_line(&moved, reached, &self.violations)],
            details: &|| {
                // The table of figures is about fragmentation, which is irrelevant when the moves
                // repair constraints.
                let tables = [moved.figures(), moved.moves(SHOWN_MAX)];
                print(
                    &tables[usize::from(is_repair)..],
                    moved.found.moves().count(),
                );
            },
        })
    }
}

fn bad_shape(why: impl std::fmt::Display) -> PlanError {
    PlanError::Mismatch(format!("--for-shape {why}"))
}

/// Builds the tasks that `--for-shape` describes, and adds their constraints to the snapshot.
fn tasks_of(snapshot: &mut Snapshot, wanted: Wanted) -> Result<Vec<Task>, String> {
    let count = wanted.count;
    let mut models = ModelNames(snapshot.models.clone());
    let demand = demands(snapshot, &[wanted], "", &mut models)
        .map_err(|error| error.to_string())?
        .remove(0);
    let count = count.map(|count| count as usize);
    // If no host could run the daemon, use one task, so that the result shows it as waiting.
    let count = count.unwrap_or_else(|| hosts_without(snapshot, &demand).unwrap_or(1).max(1));
    if count > COUNT_MAX {
        return Err(format!("asks for {count} tasks: the most is {COUNT_MAX}"));
    }
    let tasks = (1..=count).map(|number| Task {
        name: format!("new-{number}"),
        application: demand.application.clone(),
        role: demand.role.clone(),
        shape: demand.shape,
        cost: 0,
    });
    Ok(tasks.collect())
}

/// Prints the tables as text. If there are more moves than the tables show, adds a line that refers
/// to `--json` for the full list.
fn print(tables: &[Table], moves: usize) {
    for table in tables.iter().filter(|table| !table.is_empty()) {
        say_part!("\n{}", table.plain());
    }
    if moves > SHOWN_MAX {
        say!("and {} more: --json has all", moves - SHOWN_MAX);
    }
}
