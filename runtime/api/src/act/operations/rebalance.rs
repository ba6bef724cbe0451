//! Plans and describes a rebalance.

use super::{Plan, PlannedAction, TIMEOUT_DEFAULT, agents_page, without_scheduler};
use crate::act::preview::{fingerprint, roughly};
use crate::act::{Act, Preview};
use crate::answer::Refusal;
use crate::query::start;
use crate::text::{command, counted};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::message::hosts::{AT_ONCE_MAX, HostOrder, PlannedMove, RebalanceOrder};
use tepui_packing::procedures::{Goal, NoRebalance, Survey};

/// How many tasks move at a time, unless the request says otherwise.
const AT_ONCE_DEFAULT: u16 = 3;

/// The maximum number of moves listed in a preview.
const SHOWN: usize = 20;

/// Plans `act`.
///
/// # Errors
/// If the request is invalid, or no rebalance is possible.
///
/// # Panics
/// Unless `act` is [`Act::Rebalance`].
pub fn of_survey(act: &Act, survey: &Survey) -> Result<Plan, Refusal> {
    let Act::Rebalance {
        app,
        at_once,
        timeout,
        id: _,
    } = act
    else {
        unreachable!("the caller has matched the kind");
    };
    let at_once = at_once.unwrap_or(AT_ONCE_DEFAULT);
    if !(1..=AT_ONCE_MAX).contains(&at_once) {
        let text = format!("The field at_once needs 1 to {AT_ONCE_MAX}, not {at_once}.");
        return Err(Refusal::Invalid(text));
    }
    let app = app
        .as_ref()
        .map(|app| format!("/{}", app.trim_matches('/')));
    let id = start(app.as_deref().unwrap_or_default(), 300);
    let found = survey.rebalance(app.as_deref());
    let found = found.map_err(|why| refusal(&why, id))?;
    let goal = match found.goal {
        Goal::Balance => String::from("to balance the load"),
        Goal::Capacity { waiting: 0, .. } => format!("{id}, which has no waiting instances"),
        Goal::Capacity { .. } if found.moves.is_empty() => {
            format!("{id}: see `{}`", command(["why", id]))
        }
        Goal::Capacity { placed, waiting } => {
            let all = counted(waiting, "waiting instance");
            format!("to free capacity for {placed} of {all} of {id}")
        }
    };
    let count = found.moves.len();
    let mut preview = Preview {
        ends: count,
        page: agents_page(),
        expect: fingerprint(&format!("rebalance {}", roughly(count))),
        ..Preview::default()
    };
    if count == 0 {
        preview.title = format!("No move helps {goal}.");
        let action = PlannedAction::Nothing(preview.title.clone());
        return Ok(Plan { preview, action });
    }
    let what = format!("{} {goal}", counted(count, "task"));
    preview.title = format!("Move {what}?");
    preview.button = String::from("Rebalance");
    preview.effects = effects(survey, &found.moves);
    if found.is_cut {
        let more = "The search reached its limit. Running the command again may find more moves.";
        preview.effects.push(more.into());
    }
    let batch_timeout = timeout.map_or(TIMEOUT_DEFAULT, Duration::from_secs);
    let order = HostOrder::Rebalance(RebalanceOrder {
        moves: found.moves,
        at_once,
        batch_timeout,
    });
    // Each move may be a batch of its own, whose two stages each have the timeout.
    let timeout = batch_timeout.saturating_mul(2 * count as u32);
    let mut plan = Plan::start(preview, order, timeout);
    if let PlannedAction::Start(new) = &mut plan.action {
        new.success = Some(format!("Moved {what}."));
    }
    Ok(plan)
}

fn refusal(why: &NoRebalance, id: &str) -> Refusal {
    let see = command(["why", id]);
    match why {
        NoRebalance::AbsentScheduler(name) => without_scheduler(name),
        NoRebalance::UnknownApp => Refusal::NotFound(
            format!("There is no app {id}."),
            String::from("`tepui apps` lists them."),
        ),
        NoRebalance::NotModelled => Refusal::Rejected(format!(
            "{id} is waiting for the agent of a volume, for specific ports or for reserved \
             resources, which moves cannot provide: see `{see}`."
        )),
        NoRebalance::NoCapacity => Refusal::Rejected(format!(
            "No moves free enough capacity for {id}: see `{see}`."
        )),
    }
}

fn effects(survey: &Survey, moves: &[PlannedMove]) -> Vec<String> {
    let mut counts: BTreeMap<[&str; 3], usize> = BTreeMap::new();
    for one in moves {
        let key = [&*one.app, one.from.as_str(), one.to.as_str()];
        *counts.entry(key).or_default() += 1;
    }
    let lines = counts.iter().take(SHOWN).map(|([app, from, to], count)| {
        let from = survey.place(from);
        let to = survey.place(to);
        format!("{} of {app} from {from} to {to}.", counted(count, "task"))
    });
    let mut lines = Vec::from_iter(lines);
    if counts.len() > SHOWN {
        let more: usize = counts.values().skip(SHOWN).sum();
        lines.push(format!("And {}.", counted(more, "more task")));
    }
    lines.push("Each task is stopped only after its replacement is ready.".into());
    lines
}
