//! `tepui rebalance`: carries out the planner's moves.

use super::survey::{App, Status, Survey};
use super::{AppKey, Leaving, carry_out, read_app};
use crate::act::Consent;
use crate::act::service::{Service, absolute, advised, after, consents, done, failed};
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::nothing;
use crate::list::span;
use crate::session::{Session, encoded};
use crate::text::{command, counted};
use clap::Args;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_api::act::Preview;
use tepui_api::view::FrameworkDetail;
use tepui_packing::budget::Budget;
use tepui_packing::moves::balance::balance;
use tepui_packing::moves::room::make_room;
use tepui_packing::moves::usual_steps;
use tepui_packing::moves::{Move, Terms};

/// The maximum number of moves in one run. It also limits the number of waiting instances for which
/// capacity is freed.
const MOVES_MAX: usize = 1000;

/// The maximum number of moves listed in a preview.
const SHOWN: usize = 20;

/// Flags of `tepui rebalance`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    /// Only free capacity for the waiting instances of this app.
    #[arg(long = "for", value_name = "APP")]
    waiting: Option<String>,
    /// How many tasks to move at a time.
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=100))]
    #[arg(visible_alias = "parallel")]
    at_once: u16,
    /// Exit with code 124 if a replacement is not ready within this time. The original task keeps
    /// running.
    #[arg(long, value_name = "TIME", value_parser = span, default_value = "10m")]
    timeout: Duration,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub to: To,
}

/// Whether an app's tasks may move: not during a deployment, nor while instances are missing.
fn may_move(app: &App) -> bool {
    let is_running = app.status.tepui.status == "running";
    is_running && !app.kills_first() && app.is_modelled() && !app.rules.is_pinned
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let mut services = Service::all(session)?;
    let mut survey = Survey::read(session, &mut services)?;
    survey.add_idle_volumes(session, &mut services)?;
    let terms = survey.terms(may_move);
    let budget = Budget::of(usual_steps(&survey.snapshot));
    let (moves, goal) = match &flags.waiting {
        None => {
            let moves = balance(&survey.snapshot, &terms, MOVES_MAX, &budget);
            (moves, "to balance the load".to_owned())
        }
        Some(app) => room_for(session, &mut services, &survey, &terms, &budget, app)?,
    };
    if moves.is_empty() {
        return done(session, flags.consent, &format!("No move helps {goal}."));
    }
    let count = counted(moves.len(), "tasks");
    let mut preview = Preview {
        title: format!("Move {count} {goal}?"),
        effects: effects(&survey, &moves),
        ends: moves.len(),
        ..Preview::default()
    };
    if moves.len() == MOVES_MAX || budget.has_ended() {
        let more = "The search reached its limit. Running the command again may find more moves.";
        preview.effects.push(more.into());
    }
    if !consents(session, &preview, flags.consent)? {
        return Ok(());
    }
    let mut rest = &moves[..];
    while !rest.is_empty() {
        let (batch, later) = rest.split_at(independent(&survey, rest, flags.at_once.into()));
        let moved = make(session, &mut services, &survey, batch, flags.timeout);
        let advice = "No task was stopped without a replacement. Repeat the command to compute a \
                      new plan";
        moved.map_err(|why| advised(&why, advice))?;
        rest = later;
    }
    done(session, flags.consent, &format!("Moved {count} {goal}."))
}

/// Returns the moves that free capacity for an app's waiting instances, and a description of that
/// goal.
fn room_for(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    survey: &Survey,
    terms: &Terms,
    budget: &Budget,
    name: &str,
) -> Result<(Vec<Move>, String), Failure> {
    let id = absolute(name);
    let found = survey.apps.iter().find(|(key, _)| key.1 == id);
    let (key, app) = found.ok_or_else(|| nothing("app", "apps", name))?;
    let service = &mut services[key.0];
    let queue: Value = service.get(session, "/v2/queue")?;
    let mut queue = queue["queue"].as_array().into_iter().flatten();
    let entry = queue.find(|entry| entry["app"]["id"] == id);
    let count = entry.and_then(|entry| entry["count"].as_u64()).unwrap_or(0);
    if count == 0 {
        return Ok((Vec::new(), format!("{id}, which has no waiting instances")));
    }
    let why = command(&["why", &id]);
    let task = app.rules.instance(&role_of(session, service)?);
    // Fail if moves cannot help the app. For example, an instance whose volume already exists must
    // wait for that volume's agent, and the planner does not model this.
    let is_own = |one: &&tepui_packing::cluster::Running| one.task.application == task.application;
    let placed = survey.snapshot.running.iter().filter(is_own).count();
    if app.has_volumes() && placed >= app.status.instances || !app.is_modelled() {
        return Err(failed(format!(
            "{id} is waiting for the agent of a volume, for specific ports or for reserved \
             resources, which moves cannot provide: see `{why}`"
        )));
    }
    let waiting = vec![task; MOVES_MAX.min(count as usize)];
    let made = make_room(&survey.snapshot, terms, &waiting, MOVES_MAX, budget);
    match made.places.iter().flatten().count() {
        0 => Err(failed(format!(
            "no moves free enough capacity for {id}: see `{why}`"
        ))),
        _ if made.moves.is_empty() => Ok((Vec::new(), format!("{id}: see `{why}`"))),
        room => {
            let all = counted(waiting.len(), "waiting instances");
            Ok((
                made.moves,
                format!("to free capacity for {room} of {all} of {id}"),
            ))
        }
    }
}

fn role_of(session: &mut Session<'_, '_>, service: &Service) -> Result<String, Failure> {
    let path = format!("frameworks/{}", encoded(&service.framework_id));
    let roles = session.view::<FrameworkDetail>(&path)?.row.roles;
    Ok(roles.first().map_or("*", |role| role).to_owned())
}

fn app_of<'s>(survey: &'s Survey, one: &Move) -> (&'s AppKey, &'s App) {
    survey.app(one.task).expect("only tasks of apps move")
}

fn effects(survey: &Survey, moves: &[Move]) -> Vec<String> {
    let mut counts: BTreeMap<(&str, usize, usize), usize> = BTreeMap::new();
    for one in moves {
        let app = app_of(survey, one).1.status.id.as_str();
        *counts.entry((app, one.from, one.to)).or_default() += 1;
    }
    let lines = counts.iter().take(SHOWN).map(|((app, from, to), count)| {
        let from = survey.place(*from);
        let to = survey.place(*to);
        format!("{} of {app} from {from} to {to}.", counted(*count, "tasks"))
    });
    let mut lines = Vec::from_iter(lines);
    if counts.len() > SHOWN {
        let more = counts.values().skip(SHOWN).sum();
        lines.push(format!("And {}.", counted(more, "more tasks")));
    }
    lines.push("Each task is stopped only after its replacement is ready.".into());
    lines
}

/// Counts how many moves at the start of `moves` can run concurrently. A later move may have to
/// wait because it needs capacity that an earlier move frees, or because it satisfies its app's
/// constraints only after an earlier move.
fn independent(survey: &Survey, moves: &[Move], most: usize) -> usize {
    let depends = |one: &Move, earlier: &Move| {
        let (key, app) = app_of(survey, one);
        let is_constrained =
            !app.rules.app.constraints.is_empty() && app_of(survey, earlier).0 == key;
        one.to == earlier.from || one.from == earlier.to || is_constrained
    };
    let is_dependent = |at: &usize| moves[..*at].iter().any(|one| depends(&moves[*at], one));
    let most = most.min(moves.len());
    (1..most).find(is_dependent).unwrap_or(most)
}

/// Runs a batch of moves concurrently. Fails if the cluster no longer matches the plan.
fn make(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    survey: &Survey,
    batch: &[Move],
    timeout: Duration,
) -> Result<(), Failure> {
    let agent = |machine: usize| &survey.snapshot.machines[machine].name;
    let count = |app: &Status, machine| {
        let tasks = app.tasks.iter();
        tasks
            .filter(|task| task.slave_id == *agent(machine))
            .count()
    };
    let mut moves = Vec::new();
    let mut taken = BTreeSet::new();
    let mut expected: BTreeMap<(&AppKey, usize), usize> = BTreeMap::new();
    for one in batch {
        // Choose any instance of the app on the source agent, instead of looking up the planned
        // task id. A plan may move a task twice, and the first move changes its id.
        let key = app_of(survey, one).0;
        let app = read_app(session, services, key)?;
        let mut tasks = app
            .tasks
            .iter()
            .filter(|task| task.slave_id == *agent(one.from));
        let task = tasks
            .find(|task| taken.insert(task.id.clone()))
            .ok_or_else(|| {
                failed(format!(
                    "{} has changed since the moves were planned",
                    app.id
                ))
            })?;
        *expected.entry((key, one.to)).or_insert(count(&app, one.to)) += 1;
        moves.push(Leaving {
            app: key.clone(),
            task_id: task.id.clone(),
            to: Some(agent(one.to).clone()),
            report: format!("Replaced {} on {}.", task.id, survey.place(one.from)),
        });
    }
    let end = after(session, timeout);
    carry_out(session, services, moves, end)?;
    for ((key, machine), expected) in expected {
        if count(&read_app(session, services, key)?, machine) < expected {
            let app = &key.1;
            let place = survey.place(machine);
            return Err(failed(format!(
                "a task of {app} has not started on {place}, as planned"
            )));
        }
    }
    Ok(())
}
