//! The command `tepui drain --start-first`, which starts replacement tasks before it drains an
//! agent.

use super::survey::{App, Survey};
use super::{AppKey, Leaving, carry_out, routed, some_of};
use crate::act::service::{Service, advised, after, consents, done};
use crate::act::{Consent, Done, send};
use crate::failure::Failure;
use crate::session::Session;
use crate::text::{command, counted};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_api::act::{Act, Preview};
use tepui_api::time::Moment;
use tepui_capacity::{Capacity, Outage, Preempted, Verdict};
use tepui_core::ids::AgentId;
use tepui_packing::moves::balance::without_room;

/// What happens to a task of a drained agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Moves,
    LacksRoom,
    KilledFirst,
    HasVolume,
    OnEveryAgent,
    Foreign,
}

impl Outcome {
    fn sentence(self) -> &'static str {
        match self {
            Outcome::Moves => "Replaced first, and then stopped",
            Outcome::LacksRoom => "No other agent has capacity, so the command waits for",
            Outcome::KilledFirst => "May stop first, because maximumOverCapacity is 0",
            Outcome::HasVolume => "Stopped, and bound to a volume here (see `tepui volumes move`)",
            Outcome::OnEveryAgent => "Stopped, because every agent runs its own instance",
            Outcome::Foreign => {
                "Stopped without a replacement, because they do not belong to an app"
            }
        }
    }
}

/// Returns the tasks on these agents, as indices into the snapshot's running tasks.
fn tasks_on(survey: &Survey, agents: &[String]) -> Vec<usize> {
    let running = &survey.snapshot.running;
    let machines = &survey.snapshot.machines;
    let is_there = |task: &usize| agents.contains(&machines[running[*task].machine].name);
    (0..running.len()).filter(is_there).collect()
}

/// Returns the app tasks whose replacements do not fit, or the reason why that cannot be checked.
pub(super) fn stuck(
    survey: &mut Survey,
    services: &[Service],
    agents: &[String],
) -> Result<BTreeSet<usize>, String> {
    let tasks = tasks_on(survey, agents);
    let Some(export) = &survey.export else {
        for machine in &mut survey.snapshot.machines {
            machine.closed |= agents.contains(&machine.name);
        }
        let terms = survey.terms(|_| true);
        return Ok(without_room(&survey.snapshot, &terms, &tasks));
    };
    let capacity = Capacity::of(export).map_err(|why| format!("The export is unusable: {why}."))?;
    let ids = Vec::from_iter(agents.iter().filter_map(|id| AgentId::new(id).ok()));
    let shortfalls = match capacity.outage_of_movable(&ids, Outage::StartFirst) {
        Verdict::Fits | Verdict::FitsByPreempting(_) => Vec::new(),
        Verdict::DoesNotFit(shortfalls) => shortfalls,
        Verdict::CannotTell(reason) => return Err(reason.to_string()),
    };
    let mut stuck = BTreeSet::new();
    for shortfall in shortfalls {
        let is_own = |task: &usize| {
            survey.app(*task).is_some_and(|((service, id), _)| {
                let framework_id = &services[*service].framework_id;
                *id == shortfall.name.id && framework_id == shortfall.framework_id.as_str()
            })
        };
        let count = shortfall.missing.max(shortfall.old);
        stuck.extend(tasks.iter().copied().filter(is_own).take(count));
    }
    Ok(stuck)
}

/// Returns a sentence about the tasks that the master would stop for the replacements.
fn preemptions(survey: &Survey, agents: &[String]) -> Option<String> {
    let export = survey.export.as_ref()?;
    if export.operator.preemptible.is_empty() {
        return None;
    }
    let ids = Vec::from_iter(agents.iter().filter_map(|id| AgentId::new(id).ok()));
    let capacity = Capacity::of(export).ok()?;
    match capacity.outage_of_movable(&ids, Outage::StartFirst) {
        Verdict::FitsByPreempting(victims) => {
            let tasks = Preempted::in_words(&victims);
            Some(format!("The replacements fit by stopping {tasks}."))
        }
        Verdict::Fits | Verdict::DoesNotFit(_) | Verdict::CannotTell(_) => None,
    }
}

/// Returns the sentences of the preview, and whether every instance gets a replacement.
fn effects(
    mut survey: Survey,
    services: &[Service],
    agents: &[String],
) -> (Vec<String>, Option<bool>) {
    let stuck = stuck(&mut survey, services, agents);
    let applications = survey.apps.values().map(|app| &app.rules.application);
    let applications = BTreeSet::from_iter(applications);
    let mut names: BTreeMap<Outcome, Vec<&str>> = BTreeMap::new();
    for task in tasks_on(&survey, agents) {
        let running = &survey.snapshot.running[task];
        let app = survey.app(task).map(|(_, app)| app);
        let outcome = match app {
            // The entry belongs to an app but is not one of its tasks. It is either an idle volume,
            // or a task that has stopped since the masters were queried.
            None if applications.contains(&running.task.application) => continue,
            None => Outcome::Foreign,
            Some(app) if app.has_volumes() => Outcome::HasVolume,
            Some(app) if app.rules.app.every_agent => Outcome::OnEveryAgent,
            Some(_) if stuck.as_ref().is_ok_and(|all| all.contains(&task)) => Outcome::LacksRoom,
            Some(app) if app.kills_first() => Outcome::KilledFirst,
            Some(_) => Outcome::Moves,
        };
        let name = app.map_or(&running.task.name, |app| &app.status.id);
        names.entry(outcome).or_default().push(name);
    }
    let strands_volume = names.contains_key(&Outcome::HasVolume);
    let sentences = names.into_iter().map(|(outcome, names)| {
        let count = counted(names.len(), "tasks");
        format!("{}: {count} ({}).", outcome.sentence(), some_of(names))
    });
    let mut sentences = Vec::from_iter(sentences);
    sentences.extend(preemptions(&survey, agents));
    if let Err(why) = &stuck {
        sentences.push(format!("Cannot tell whether the replacements fit. {why}"));
    }
    (
        sentences,
        stuck.ok().map(|all| all.is_empty() && !strands_volume),
    )
}

/// Deactivates the agents, moves the tasks of apps, and then applies `drain`. Returns whether the
/// user confirmed.
pub fn start_first(
    session: &mut Session<'_, '_>,
    agents: &[String],
    drain: &Act,
    consent: Consent,
    timeout: Duration,
) -> Result<bool, Failure> {
    let plain: Preview = send(session, drain, "", true)?;
    let mut services = Service::all(session)?;
    let survey = Survey::read(session, &mut services)?;
    let (mut effects, fits) = effects(survey, &services, agents);
    effects.extend_from_slice(plain.effects_beyond_tasks());
    let preview = Preview {
        title: plain.title,
        effects,
        typed: plain.typed,
        fits,
        ..Preview::default()
    };
    if !consents(session, &preview, consent)? {
        return Ok(false);
    }
    let end = after(session, timeout);
    let drained = carry_out_drain(session, &mut services, agents, drain, end)?;
    done(session, consent, &drained).map(|()| true)
}

/// What [`move_and_drain`] would do to the tasks of some agents.
#[derive(Debug)]
pub struct Outlook {
    pub effects: Vec<String>,
    /// Whether some replacements are predicted not to fit.
    pub lacks_room: bool,
}

pub fn outlook(session: &mut Session<'_, '_>, agents: &[String]) -> Result<Outlook, Failure> {
    let mut services = Service::all(session)?;
    let mut survey = Survey::read(session, &mut services)?;
    let stuck = stuck(&mut survey, &services, agents);
    Ok(Outlook {
        lacks_room: stuck.is_ok_and(|tasks| !tasks.is_empty()),
        effects: effects(survey, &services, agents).0,
    })
}

/// Like [`start_first`], for a caller that has asked for confirmation itself.
pub fn move_and_drain(
    session: &mut Session<'_, '_>,
    agents: &[String],
    drain: &Act,
    end: Moment,
) -> Result<(), Failure> {
    let mut services = Service::all(session)?;
    carry_out_drain(session, &mut services, agents, drain, end).map(drop)
}

/// Returns the master's description of the drain that has begun.
fn carry_out_drain(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    agents: &[String],
    drain: &Act,
    end: Moment,
) -> Result<String, Failure> {
    let advice = command(&["reactivate", &agents[0]]);
    let advice = format!(
        "The other tasks keep running. Repeat the command, drain without --start-first, or \
         reactivate the agents, as in `{advice}`"
    );
    let deactivate = Act::Deactivate {
        agents: agents.to_vec(),
    };
    send::<Done>(session, &deactivate, "", false)?;
    let moved = move_all(session, services, agents, &|_, _| true, end);
    moved.map_err(|why| advised(&why, &advice))?;
    // The moves are complete, so the stops are not limited by their timeout.
    routed::stop(session, services, agents, Moment(u64::MAX));
    let drained: Done = send(session, drain, "", false)?;
    Ok(drained.done)
}

/// Moves the tasks of the selected apps off the agents, except for apps that cannot move.
pub(super) fn move_all(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    agents: &[String],
    is_selected: &dyn Fn(&AppKey, &App) -> bool,
    end: Moment,
) -> Result<(), Failure> {
    // Repeat until nothing is left to move, because a task may have been launched just before the
    // agents were deactivated.
    loop {
        let survey = Survey::read(session, services)?;
        let mut moves = Vec::new();
        for (key, app) in &survey.apps {
            if !app.can_move() || !is_selected(key, app) {
                continue;
            }
            let tasks = app
                .status
                .tasks
                .iter()
                .filter(|one| agents.contains(&one.slave_id));
            moves.extend(tasks.map(|task| Leaving {
                app: key.clone(),
                task_id: task.id.clone(),
                to: None,
                report: format!("Replaced {}.", task.id),
            }));
        }
        if moves.is_empty() {
            return Ok(());
        }
        session.hint(format_args!("Moving {}.", counted(moves.len(), "tasks")));
        carry_out(session, services, moves, end)?;
    }
}
