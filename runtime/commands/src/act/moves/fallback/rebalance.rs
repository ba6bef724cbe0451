//! `tepui rebalance` against release 0.3.0.

use super::{Leaving, Schedulers, Status, refused, survey};
use crate::act::Consent;
use crate::act::service::{advised, after, consents, done, failed};
use crate::failure::Failure;
use crate::session::Session;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_api::act::Act;
use tepui_api::act::operations::PlannedAction;
use tepui_api::act::operations::rebalance::of_survey;
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{HostOrder, PlannedMove};
use tepui_packing::procedures::{AppKey, Survey};

pub fn run(session: &mut Session<'_, '_>, act: &Act, consent: Consent) -> Result<(), Failure> {
    let mut schedulers = Schedulers::find(session)?;
    let survey = survey(session)?;
    let plan = of_survey(act, &survey).map_err(refused)?;
    let PlannedAction::Start(new) = plan.action else {
        return done(session, consent, &plan.preview.title);
    };
    let HostOrder::Rebalance(order) = &new.order else {
        unreachable!("a rebalance was planned");
    };
    if !consents(session, &plan.preview, consent)? {
        return Ok(());
    }
    let advice = "No task was stopped without a replacement. Repeat the command to compute a new \
                  plan";
    let mut rest = &order.moves[..];
    while !rest.is_empty() {
        let (batch, later) = rest.split_at(independent(rest, order.at_once.into()));
        let moved = make(
            session,
            &mut schedulers,
            &survey,
            batch,
            order.batch_timeout,
        );
        moved.map_err(|why| advised(&why, advice))?;
        rest = later;
    }
    done(session, consent, new.success.as_deref().unwrap_or_default())
}

fn key(one: &PlannedMove) -> AppKey {
    (one.framework_id.clone(), one.app.clone())
}

/// Counts how many moves at the start of `moves` can run concurrently.
fn independent(moves: &[PlannedMove], most: usize) -> usize {
    let depends = |one: &PlannedMove, earlier: &PlannedMove| {
        let is_constrained = one.is_constrained && key(one) == key(earlier);
        one.to == earlier.from || one.from == earlier.to || is_constrained
    };
    let is_dependent = |at: &usize| moves[..*at].iter().any(|one| depends(&moves[*at], one));
    let most = most.min(moves.len());
    (1..most).find(is_dependent).unwrap_or(most)
}

/// Runs a batch of moves concurrently. Fails if the cluster no longer matches the plan.
fn make(
    session: &mut Session<'_, '_>,
    schedulers: &mut Schedulers,
    survey: &Survey,
    batch: &[PlannedMove],
    timeout: Duration,
) -> Result<(), Failure> {
    let count = |app: &Status, agent: &AgentId| {
        let tasks = app.tasks.iter();
        tasks.filter(|task| task.slave_id == agent.as_str()).count()
    };
    let mut moves = Vec::new();
    let mut taken = BTreeSet::new();
    let mut expected: BTreeMap<(AppKey, &AgentId), usize> = BTreeMap::new();
    for one in batch {
        let app = schedulers.read_app(session, &key(one))?;
        let from = one.from.as_str();
        let mut tasks = app.tasks.iter().filter(|task| task.slave_id == from);
        let Some(task) = tasks.find(|task| taken.insert(task.id.clone())) else {
            let text = format!("{} has changed since the moves were planned", one.app);
            return Err(failed(text));
        };
        let present = count(&app, &one.to);
        *expected.entry((key(one), &one.to)).or_insert(present) += 1;
        moves.push(Leaving {
            app: key(one),
            task_id: task.id.clone(),
            to: Some(one.to.to_string()),
            report: format!("Replaced {} on {}.", task.id, survey.place(from)),
        });
    }
    let end = after(session, timeout);
    schedulers.carry_out(session, moves, end)?;
    for ((key, agent), expected) in expected {
        if count(&schedulers.read_app(session, &key)?, agent) < expected {
            let place = survey.place(agent.as_str());
            let text = format!("a task of {} has not started on {place}, as planned", key.1);
            return Err(failed(text));
        }
    }
    Ok(())
}
