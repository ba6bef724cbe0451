//! The stages of a rebalance, which moves tasks in batches.

use super::context::Turn;
use super::drain::why_unanswered;
use super::record::{ChosenTask, HostRecord, HostStage};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::ids::FrameworkId;
use tepui_core::message::directives::{AppMove, EvacuationAction, MoveProgress};
use tepui_core::message::hosts::{PlannedMove, RebalanceOrder};
use tepui_core::procedure::Outcome;
use tepui_core::words::counted;

const ADVICE: &str =
    "No task was stopped without a replacement. Repeat the command to compute a new plan.";

fn is_same_app(one: &PlannedMove, other: &PlannedMove) -> bool {
    one.framework_id == other.framework_id && one.app == other.app
}

/// The next moves that can run concurrently. A later move may have to wait because it needs
/// capacity that an earlier move frees, or because it satisfies its app's constraints only after an
/// earlier move.
fn batch<'a>(order: &'a RebalanceOrder, record: &HostRecord) -> &'a [PlannedMove] {
    let rest = &order.moves[record.moved as usize..];
    let depends = |one: &PlannedMove, earlier: &PlannedMove| {
        one.to == earlier.from
            || one.from == earlier.to
            || (one.is_constrained && is_same_app(one, earlier))
    };
    let is_dependent = |at: &usize| rest[..*at].iter().any(|one| depends(&rest[*at], one));
    let most = usize::from(order.at_once).min(rest.len());
    &rest[..(1..most).find(is_dependent).unwrap_or(most)]
}

/// The action for the scheduler of a framework. `None` if the batch has no move for it.
pub(super) fn directive(
    order: &RebalanceOrder,
    record: &HostRecord,
    framework_id: &FrameworkId,
) -> Option<EvacuationAction> {
    let mut moves = Vec::new();
    for (index, planned) in batch(order, record).iter().enumerate() {
        if planned.framework_id == *framework_id {
            moves.push(AppMove {
                app: planned.app.clone(),
                from: planned.from.clone(),
                to: planned.to.clone(),
                task_id: record.batch.get(index).map(|one| one.task_id.clone()),
            });
        }
    }
    (!moves.is_empty()).then_some(EvacuationAction::Move(moves))
}

/// The reported state of each move of the batch, or what the batch waits for.
fn reported(batch: &[PlannedMove], turn: &Turn<'_, '_>) -> Result<Vec<MoveProgress>, String> {
    let schedulers = turn.cx.schedulers();
    let mut states = Vec::new();
    for (index, planned) in batch.iter().enumerate() {
        let framework_id = &planned.framework_id;
        let mut all = schedulers.iter();
        let Some(scheduler) = all.find(|one| one.framework_id == framework_id) else {
            return Err(why_unanswered(framework_id.as_str()));
        };
        let Some(progress) = scheduler.progress(&turn.record) else {
            return Err(why_unanswered(scheduler.name));
        };
        if progress.left > 0 {
            let unready = || format!("{}: its replacement is not ready yet", planned.app);
            return Err(progress.why.clone().unwrap_or_else(unready));
        }
        let earlier = batch[..index].iter();
        let position = earlier
            .filter(|one| one.framework_id == *framework_id)
            .count();
        states.push(
            progress
                .moves
                .get(position)
                .cloned()
                .unwrap_or(MoveProgress {
                    task_id: None,
                    on_target: 0,
                }),
        );
    }
    Ok(states)
}

pub(super) fn advance(order: &RebalanceOrder, turn: &mut Turn<'_, '_>) {
    let batch = batch(order, &turn.record);
    match reported(batch, turn) {
        Ok(_) if turn.record.stage == HostStage::Choosing && turn.is_overdue() => {
            let left = order.moves.len() - turn.record.moved as usize;
            turn.wait(format!("{} left", counted(&left, "move")), ADVICE);
        }
        Ok(states) if turn.record.stage == HostStage::Choosing => choose(batch, states, turn),
        Ok(states) => complete(order, batch, &states, turn),
        Err(why) if turn.in_stage() >= order.batch_timeout => {
            turn.time_out(order.batch_timeout, &why, ADVICE);
        }
        Err(why) => turn.wait(why, ADVICE),
    }
}

fn choose(batch: &[PlannedMove], states: Vec<MoveProgress>, turn: &mut Turn<'_, '_>) {
    let mut chosen = Vec::new();
    for (planned, state) in batch.iter().zip(states) {
        let to = &planned.to;
        if !turn.cx.is_admitted(to) || turn.cx.mark(to).is_some() {
            let text = format!("{} no longer takes tasks. {ADVICE}", turn.cx.name(to));
            return turn.finish(Outcome::Failed, &text);
        }
        let Some(task_id) = state.task_id else {
            let app = &planned.app;
            let text = format!("{app} has changed since the moves were planned. {ADVICE}");
            return turn.finish(Outcome::Failed, &text);
        };
        let is_alike = |one: &&PlannedMove| is_same_app(one, planned) && one.to == *to;
        let arriving = batch.iter().filter(is_alike).count() as u32;
        let expected = state.on_target.saturating_add(arriving);
        chosen.push(ChosenTask { task_id, expected });
    }
    turn.record.batch = chosen;
    turn.enter(HostStage::Moving);
}

fn complete(
    order: &RebalanceOrder,
    batch: &[PlannedMove],
    states: &[MoveProgress],
    turn: &mut Turn<'_, '_>,
) {
    let chosen = core::mem::take(&mut turn.record.batch);
    for (planned, one) in batch.iter().zip(&chosen) {
        let from = turn.cx.name(&planned.from);
        turn.note(&format!("Replaced {} on {from}.", one.task_id));
    }
    for ((planned, one), state) in batch.iter().zip(&chosen).zip(states) {
        if state.on_target < one.expected {
            let app = &planned.app;
            let to = turn.cx.name(&planned.to);
            let text = format!("A task of {app} has not started on {to}, as planned. {ADVICE}");
            return turn.finish(Outcome::Failed, &text);
        }
    }
    turn.record.moved += batch.len() as u32;
    if (turn.record.moved as usize) < order.moves.len() {
        return turn.enter(HostStage::Choosing);
    }
    let text = format!("Moved {}.", counted(&order.moves.len(), "task"));
    turn.finish(Outcome::Succeeded, &text);
}
