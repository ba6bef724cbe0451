//! `tepui drain` against release 0.3.0. In a plain drain, every wait is bounded, and no failure
//! prevents the master's drain.

use super::{Leaving, Schedulers, TASKS_AT_ONCE, refused, survey};
use crate::act::moves::drain::{Begun, DrainRequest};
use crate::act::moves::seconds;
use crate::act::service::{advised, after, done, failed, until};
use crate::act::{Done, change, send};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::{command, counted};
use serde_json::json;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use tepui_api::act::operations::TIMEOUT_DEFAULT;
use tepui_api::act::operations::drain::{agent_ids, merge, of_outlook, of_routed};
use tepui_api::act::{Act, Preview};
use tepui_api::time::Moment;
use tepui_core::ids::AgentId;
use tepui_export::Gap;
use tepui_packing::procedures::{AppKey, Survey, SurveyedApp};

/// How long the replacements of a plain drain may take to become ready.
const MOVES_TIMEOUT: Duration = Duration::from_secs(120);

/// The same for an app whose replacements are predicted not to fit.
const NO_ROOM_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a killed task may take to stop, in addition to its app's `drainSeconds`.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns `None` after a dry run.
pub fn run(
    session: &mut Session<'_, '_>,
    request: &DrainRequest,
) -> Result<Option<Begun>, Failure> {
    let drain = Act::Drain {
        agents: request.agents.clone(),
        grace: request.grace.map(seconds),
        mark_gone: request.mark_gone,
    };
    let ids = agent_ids(&request.agents).map_err(refused)?;
    let used = if request.start_first {
        start_first(session, request, &ids, &drain)?.then_some(Duration::ZERO)
    } else {
        routed_first(session, request, &ids, &drain)?
    };
    Ok(used.map(|used| Begun {
        used,
        catches_interrupts: false,
    }))
}

fn start_first(
    session: &mut Session<'_, '_>,
    request: &DrainRequest,
    ids: &[AgentId],
    drain: &Act,
) -> Result<bool, Failure> {
    let mut preview: Preview = send(session, drain, "", true)?;
    merge(
        &mut preview,
        &of_outlook(&survey(session)?.outlook(ids)),
        true,
    );
    if !request.confirm(session, &preview)? {
        return Ok(false);
    }
    let end = after(session, request.timeout.unwrap_or(TIMEOUT_DEFAULT));
    move_and_stop(session, &request.agents, end)?;
    let drained: Done = send(session, drain, "", false)?;
    done(session, request.consent, &drained.done).map(|()| true)
}

/// Deactivates the agents, moves the tasks of all apps until `end`, and stops the remaining routed
/// ones.
pub(super) fn move_and_stop(
    session: &mut Session<'_, '_>,
    agents: &[String],
    end: Moment,
) -> Result<(), Failure> {
    let mut evacuation = Evacuation::begin(session, agents)?;
    let advice = format!(
        "The other tasks keep running. Repeat the command, drain without --start-first, or \
         reactivate the agents, as in `{}`",
        command(&["reactivate", &agents[0]])
    );
    let moved = evacuation.move_all(session, &|_| true, end);
    moved.map_err(|why| advised(&why, &advice))?;
    // The moves are complete, so the stops are not limited by their timeout.
    evacuation.stop(session, Moment(u64::MAX));
    Ok(())
}

/// Returns the part of the timeout that is used up, or `None` after a dry run.
fn routed_first(
    session: &mut Session<'_, '_>,
    request: &DrainRequest,
    ids: &[AgentId],
    drain: &Act,
) -> Result<Option<Duration>, Failure> {
    let found = match survey(session) {
        Ok(survey) => is_drainable(session, &survey, ids).then_some(survey),
        Err(failure) if failure.code == code::NO_MASTER => return Err(failure),
        Err(failure) if failure.code == code::MISSING => None,
        Err(failure) => {
            warn(session, "Cannot list the apps", &failure);
            None
        }
    };
    let Some(survey) = found.filter(|survey| !survey.routed_apps(ids).is_empty()) else {
        return Ok(change(session, drain, request.consent)?.then_some(Duration::ZERO));
    };
    let mut preview: Preview = send(session, drain, "", true)?;
    let expect = preview.expect.clone();
    merge(&mut preview, &of_routed(&survey, ids), false);
    if !request.confirm(session, &preview)? {
        return Ok(None);
    }
    // The moves change the preview's fingerprint, so the master cannot check it with the drain.
    if send::<Preview>(session, drain, "", true)?.expect != expect {
        return Err(failed(
            "nothing was changed: the agents' tasks differ from the preview. Repeat the command",
        ));
    }
    let start = session.now();
    if let Err(failure) = evacuate(session, &survey, ids, request.timeout) {
        warn(session, "Cannot move the instances", &failure);
    }
    let advice = command(&["reactivate", &request.agents[0]]);
    let advice = format!("Repeat the command, or reactivate the agents, as in `{advice}`");
    let drained: Done = send(session, drain, "", false).map_err(|why| advised(&why, &advice))?;
    done(session, request.consent, &drained.done)?;
    Ok(Some(Duration::from_millis(session.now().since(start))))
}

/// Whether the master would accept the drain; otherwise no task may be stopped for it. Warns about
/// hidden apps.
fn is_drainable(session: &mut Session<'_, '_>, survey: &Survey, ids: &[AgentId]) -> bool {
    let export = &survey.export;
    for agent in ids.iter().filter_map(|id| export.agents.get(id)) {
        let info = &agent.info;
        let maintenance = export.operator.machine_of(&info.hostname, &info.ip);
        if maintenance.is_some() {
            return false;
        }
        if export.gaps.contains(&Gap::HiddenApps) && !agent.load.is_empty() {
            session.hint(format_args!(
                "Apps on {} that you may not see are stopped at once, and can lose requests.",
                session.shown(&info.hostname)
            ));
        }
    }
    true
}

fn warn(session: &mut Session<'_, '_>, what: &str, failure: &Failure) {
    session.hint(format_args!(
        "{what}: {}. The drain stops the remaining tasks at once, so requests to them can fail.",
        failure.message.trim_end_matches('.')
    ));
}

/// Moves the instances of routed apps, and stops those that did not move. The moves get at most
/// half of `timeout`, to leave time for the stops.
fn evacuate(
    session: &mut Session<'_, '_>,
    survey: &Survey,
    ids: &[AgentId],
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    let timeout = timeout.unwrap_or(Duration::MAX);
    let end = after(session, timeout);
    let moves_end = after(session, MOVES_TIMEOUT.min(timeout / 2));
    let without_room = survey.outlook(ids).without_capacity;
    let serving = ids.iter().filter(|id| survey.is_serving(id));
    let agents = Vec::from_iter(serving.map(AgentId::to_string));
    let mut evacuation = Evacuation::begin(session, &agents)?;
    let mut first_end = moves_end;
    if !without_room.is_empty() {
        first_end = moves_end.min(after(session, NO_ROOM_TIMEOUT));
    }
    let mut moved = evacuation.move_all(session, &SurveyedApp::is_routed, first_end);
    if moved.as_ref().is_err_and(|why| why.code == code::TIMEOUT) && first_end < moves_end {
        let with_room = |app: &SurveyedApp| app.is_routed() && !without_room.contains(&app.key);
        moved = evacuation.move_all(session, &with_room, moves_end);
    }
    match moved {
        Ok(()) => {}
        Err(failure) if failure.code == code::TIMEOUT => {
            session.hint(format_args!("Not all replacements became ready in time."));
        }
        Err(failure) => session.hint(format_args!("The moves failed: {}", failure.message)),
    }
    evacuation.stop(session, end);
    Ok(())
}

/// Takes the tasks of apps off deactivated agents.
struct Evacuation<'a> {
    agents: &'a [String],
    schedulers: Schedulers,
}

impl<'a> Evacuation<'a> {
    fn begin(
        session: &mut Session<'_, '_>,
        agents: &'a [String],
    ) -> Result<Evacuation<'a>, Failure> {
        let mut schedulers = Schedulers::find(session)?;
        // Nothing is deactivated unless the schedulers answer.
        schedulers.tasks_on(session, agents)?;
        let deactivate = Act::Deactivate {
            agents: agents.to_vec(),
        };
        send::<Done>(session, &deactivate, "", false)?;
        Ok(Evacuation { agents, schedulers })
    }

    /// The apps that have tasks on the agents, with the ids of those tasks.
    fn apps(
        &mut self,
        session: &mut Session<'_, '_>,
    ) -> Result<Vec<(SurveyedApp, Vec<String>)>, Failure> {
        let mut tasks = self.schedulers.tasks_on(session, self.agents)?;
        let mut apps = Vec::new();
        for app in survey(session)?.apps {
            let key = (app.key.0.to_string(), app.key.1.clone());
            let ids = tasks.remove(&key).unwrap_or_default();
            if !ids.is_empty() {
                apps.push((app, ids));
            }
        }
        Ok(apps)
    }

    /// Moves the tasks of the selected apps, except for apps that cannot move.
    fn move_all(
        &mut self,
        session: &mut Session<'_, '_>,
        is_selected: &dyn Fn(&SurveyedApp) -> bool,
        end: Moment,
    ) -> Result<(), Failure> {
        // Repeat until nothing is left to move, because a task may have been launched just before
        // the agents were deactivated.
        loop {
            let mut moves = Vec::new();
            for (app, ids) in self.apps(session)? {
                if app.can_move() && is_selected(&app) {
                    moves.extend(ids.into_iter().map(|task_id| Leaving {
                        app: app.key.clone(),
                        report: format!("Replaced {task_id}."),
                        task_id,
                        to: None,
                    }));
                }
            }
            if moves.is_empty() {
                return Ok(());
            }
            session.hint(format_args!("Moving {}.", counted(moves.len(), "tasks")));
            self.schedulers.carry_out(session, moves, end)?;
        }
    }

    /// Has the schedulers kill the tasks of routed apps, and waits until those have stopped, or at
    /// most until `end`. Failures are only printed.
    fn stop(&mut self, session: &mut Session<'_, '_>, end: Moment) {
        match self.try_stop(session, end) {
            Ok(()) => {}
            Err(failure) if failure.code == code::TIMEOUT => session.hint(format_args!(
                "Not all tasks stopped in time. The drain stops them, so requests to them can fail."
            )),
            Err(failure) => warn(session, "Cannot stop the instances", &failure),
        }
    }

    fn try_stop(&mut self, session: &mut Session<'_, '_>, end: Moment) -> Result<(), Failure> {
        let mut killed: Vec<AppKey> = Vec::new();
        let mut longest_drain = Duration::ZERO;
        for (app, ids) in self.apps(session)? {
            if !app.is_routed() {
                continue;
            }
            let what = format!("{} of {}", counted(ids.len(), "tasks"), app.key.1);
            let what = session.shown(&what);
            // Send each app's tasks separately, since the user may have the permission for only
            // some.
            let service = self.schedulers.of(&app.key)?;
            let sent = ids.chunks(TASKS_AT_ONCE).try_for_each(|ids| {
                let body = json!({ "ids": ids });
                let response = service.call(session, "POST", "/v2/tasks/delete", &body);
                response.map(drop)
            });
            if let Err(failure) = sent {
                warn(session, &format!("Cannot stop {what}"), &failure);
                continue;
            }
            session.hint(format_args!("Stopping {what} without a replacement."));
            let drain = app.rules.app.routing.drain_timeout.unwrap_or_default();
            longest_drain = longest_drain.max(drain);
            killed.push(app.key);
        }
        let end = end.min(after(session, STOP_TIMEOUT + longest_drain));
        until(session, end, |session| {
            while let Some(key) = killed.last() {
                let tasks = match self.schedulers.read_app(session, key) {
                    Err(failure) if failure.code == code::MISSING => Vec::new(),
                    app => app?.tasks,
                };
                if let Some(task) = tasks.iter().find(|it| self.agents.contains(&it.slave_id)) {
                    return Ok(Continue(format!("{} has not stopped yet", task.id)));
                }
                killed.pop();
            }
            Ok(Break(()))
        })
    }
}
