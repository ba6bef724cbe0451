//! Takes the instances of routed apps off an agent before the master drains it. Here, an app is
//! routed if it is on the cluster network or has `publish`.
//!
//! The master's drain signals tasks at once, while other hosts and load balancers still send them
//! requests. The app scheduler signals a task only after those have removed it. Every wait here is
//! bounded, and no failure here prevents the drain.

use super::drain::{move_all, stuck};
use super::survey::{App, Survey, read_masters_export};
use super::{AppKey, MOVES_AT_ONCE, read_app, some_of};
use crate::act::service::{Service, advised, after, done, failed, until};
use crate::act::{Consent, Done, approve, change, send};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::{command, counted};
use serde_json::json;
use std::collections::BTreeSet;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::act::{Act, Preview};
use tepui_api::model::AgentState;
use tepui_api::time::Moment;
use tepui_api::view::AgentRow;
use tepui_export::Gap;
use tepui_services::PathId;

/// How long the replacements may take to become ready.
const MOVES_TIMEOUT: Duration = Duration::from_secs(120);

/// The same for an app whose replacements are predicted not to fit. They are still tried, because
/// the prediction also makes room for apps that are not routed.
const NO_ROOM_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a killed task may take to stop, in addition to its app's `drainSeconds`. The scheduler
/// waits up to half of this time for an unresponsive host or load balancer.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

fn is_routed(app: &tepui_services::App) -> bool {
    app.network.is_cluster() || !app.routing.published.is_empty()
}

/// Applies `drain` after the user confirms it, and first takes the instances of routed apps off the
/// agents. Returns the part of `timeout` that is used up, or `None` after a dry run.
pub fn drain(
    session: &mut Session<'_, '_>,
    agents: &[AgentRow],
    drain: &Act,
    consent: Consent,
    timeout: Option<Duration>,
) -> Result<Option<Duration>, Failure> {
    let agents = serving(agents);
    let apps = match routed_apps(session, &agents) {
        Ok(apps) => apps,
        Err(failure) if failure.code == code::NO_MASTER => return Err(failure),
        Err(failure) => {
            warn(session, "Cannot list the apps", &failure);
            BTreeSet::new()
        }
    };
    if apps.is_empty() {
        return Ok(change(session, drain, consent)?.then_some(Duration::ZERO));
    }
    let names = some_of(apps.iter().map(String::as_str));
    let mut preview: Preview = send(session, drain, "", true)?;
    let effect = format!(
        "First, the instances of {names} are moved if possible, and otherwise stopped once they \
         receive no more requests."
    );
    preview.effects.insert(0, effect);
    if !approve(session, &preview, consent)? {
        return Ok(None);
    }
    // The moves change the preview's fingerprint, so the master cannot check it with the drain.
    if send::<Preview>(session, drain, "", true)?.expect != preview.expect {
        return Err(failed(
            "nothing was changed: the agents' tasks differ from the preview. Repeat the command",
        ));
    }
    let start = session.now();
    let advice = format!(
        "Repeat the command, or reactivate the agents, as in `{}`",
        command(&["reactivate", &agents[0]])
    );
    session.hint(format_args!(
        "Taking {} off the agents first. If you interrupt this, they stay deactivated.",
        session.shown(&names)
    ));
    if let Err(failure) = evacuate(session, &agents, timeout) {
        warn(session, "Cannot move the instances", &failure);
    }
    let drained: Done = send(session, drain, "", false).map_err(|why| advised(&why, &advice))?;
    done(session, consent, &drained.done)?;
    Ok(Some(Duration::from_millis(session.now().since(start))))
}

/// Returns the ids of the agents on which the scheduler can still stop tasks in an orderly way.
fn serving(agents: &[AgentRow]) -> Vec<String> {
    use AgentState::{Deactivated, DiskFull, InUse, Unlisted};
    let is_serving =
        |agent: &&AgentRow| matches!(agent.state, InUse | DiskFull | Unlisted | Deactivated);
    let agents = agents.iter().filter(is_serving);
    agents.map(|agent| agent.agent_id.to_string()).collect()
}

/// Returns the ids of the routed apps with tasks on these agents. Asks only the masters, so that
/// other drains do not depend on a scheduler.
fn routed_apps(
    session: &mut Session<'_, '_>,
    agents: &[String],
) -> Result<BTreeSet<String>, Failure> {
    let mut routed = BTreeSet::new();
    let Some(exported) = read_masters_export(session)?.and_then(|given| given.export) else {
        return Ok(routed);
    };
    let export = &exported.export;
    let is_drained = |id: &str| agents.iter().any(|agent| agent == id);
    for (_, agent) in (export.agents.iter()).filter(|(id, _)| is_drained(id.as_str())) {
        let info = &agent.info;
        let maintenance = export.operator.machine_of(&info.hostname, &info.ip);
        if maintenance.is_some() {
            // The master refuses this drain, so no task may be stopped for it.
            return Ok(routed);
        }
        if export.gaps.contains(&Gap::HiddenApps) && !agent.load.is_empty() {
            session.hint(format_args!(
                "Apps on {} that you may not see are stopped at once, and can lose requests.",
                session.shown(&info.hostname)
            ));
        }
    }
    for framework in &export.frameworks {
        let id = framework.info.id.as_ref();
        let Some(apps) = id.and_then(|id| exported.apps.get(id.as_str())) else {
            continue;
        };
        let tasks = framework.tasks.iter();
        let tasks = tasks.filter(|task| is_drained(task.agent_id.as_str()));
        for id in tasks.filter_map(|task| PathId::of_task(&task.id)) {
            if apps.get(&id).is_some_and(|rules| is_routed(&rules.app)) {
                routed.insert(id.to_string());
            }
        }
    }
    Ok(routed)
}

fn warn(session: &mut Session<'_, '_>, what: &str, failure: &Failure) {
    session.hint(format_args!(
        "{what}: {}. The drain stops the remaining tasks at once, so requests to them can fail.",
        failure.message.trim_end_matches('.')
    ));
}

/// Deactivates the agents, moves the instances of routed apps, and stops those that did not move.
/// The moves get at most half of `timeout`, to leave time for the stops.
fn evacuate(
    session: &mut Session<'_, '_>,
    agents: &[String],
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    let timeout = timeout.unwrap_or(Duration::MAX);
    let end = after(session, timeout);
    let moves_end = after(session, MOVES_TIMEOUT.min(timeout / 2));
    let mut services = Service::all(session)?;
    let mut survey = Survey::read(session, &mut services)?;
    // Without a prediction, every app gets the full time.
    let stuck = stuck(&mut survey, &services, agents).unwrap_or_default();
    let without_room = stuck.into_iter().filter_map(|task| survey.app(task));
    let without_room = BTreeSet::from_iter(without_room.map(|(key, _)| key));
    let deactivate = Act::Deactivate {
        agents: agents.to_vec(),
    };
    send::<Done>(session, &deactivate, "", false)?;

    let all = |_: &AppKey, app: &App| is_routed(&app.rules.app);
    let with_room = |key: &AppKey, app: &App| all(key, app) && !without_room.contains(key);
    let first_end = if without_room.is_empty() {
        moves_end
    } else {
        moves_end.min(after(session, NO_ROOM_TIMEOUT))
    };
    let mut moved = move_all(session, &mut services, agents, &all, first_end);
    if moved.as_ref().is_err_and(|why| why.code == code::TIMEOUT) && first_end < moves_end {
        moved = move_all(session, &mut services, agents, &with_room, moves_end);
    }
    match moved {
        Ok(()) => {}
        Err(failure) if failure.code == code::TIMEOUT => {
            session.hint(format_args!("Not all replacements became ready in time."));
        }
        Err(failure) => session.hint(format_args!("The moves failed: {}", failure.message)),
    }
    stop(session, &mut services, agents, end);
    Ok(())
}

/// Has the schedulers kill the tasks of routed apps on these deactivated agents, and waits until
/// those have stopped, or at most until `end`. Failures are only printed.
pub(super) fn stop(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    agents: &[String],
    end: Moment,
) {
    let stopped = kill(session, services, agents).and_then(|killed| {
        let end = end.min(after(session, STOP_TIMEOUT + killed.longest_drain));
        wait(session, services, agents, killed.apps, end)
    });
    match stopped {
        Ok(()) => {}
        Err(failure) if failure.code == code::TIMEOUT => session.hint(format_args!(
            "Not all tasks stopped in time. The drain stops them, so requests to them can fail."
        )),
        Err(failure) => warn(session, "Cannot stop the instances", &failure),
    }
}

/// The apps whose tasks a scheduler has agreed to kill.
#[derive(Debug, Default)]
struct Killed {
    apps: Vec<AppKey>,
    /// The largest `drainSeconds` of these apps.
    longest_drain: Duration,
}

fn kill(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    agents: &[String],
) -> Result<Killed, Failure> {
    let mut killed = Killed::default();
    for (key, app) in Survey::read(session, services)?.apps {
        let tasks = app.status.tasks.iter();
        let tasks = tasks.filter(|task| agents.contains(&task.slave_id));
        let ids = Vec::from_iter(tasks.map(|task| &task.id));
        if ids.is_empty() || !is_routed(&app.rules.app) {
            continue;
        }
        let what = format!("{} of {}", counted(ids.len(), "tasks"), key.1);
        let what = session.shown(&what);
        // Send each app's tasks separately, since the user may have the permission for only some.
        let sent = ids.chunks(MOVES_AT_ONCE).try_for_each(|ids| {
            let body = json!({ "ids": ids });
            let response = services[key.0].call(session, "POST", "/v2/tasks/delete", &body);
            response.map(drop)
        });
        if let Err(failure) = sent {
            warn(session, &format!("Cannot stop {what}"), &failure);
            continue;
        }
        session.hint(format_args!("Stopping {what} without a replacement."));
        let drain = app.rules.app.routing.drain_timeout.unwrap_or_default();
        killed.longest_drain = killed.longest_drain.max(drain);
        killed.apps.push(key);
    }
    Ok(killed)
}

/// Waits until these apps have no tasks on the agents.
fn wait(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    agents: &[String],
    mut apps: Vec<AppKey>,
    end: Moment,
) -> Result<(), Failure> {
    until(session, end, |session| {
        while let Some(key) = apps.last() {
            let tasks = match read_app(session, services, key) {
                Err(failure) if failure.code == code::MISSING => Vec::new(),
                app => app?.tasks,
            };
            if let Some(task) = tasks.iter().find(|task| agents.contains(&task.slave_id)) {
                return Ok(Continue(format!("{} has not stopped yet", task.id)));
            }
            apps.pop();
        }
        Ok(Break(()))
    })
}
