//! Collects the problems that need an operator from the masters and all schedulers. `tepui status`
//! and `tepui check` share this code, so that they cannot disagree.

use crate::failure::{Failure, code};
use crate::list::{ListRequest, first, term};
use crate::session::{Session, encoded};
use crate::show::volumes;
use crate::text::{command, counted};
use std::time::Duration;
use tepui_api::error::ErrorCode;
use tepui_api::model::Family;
use tepui_api::problems::notes::{OFFERS_HOARDED, TASKS_FAILED};
use tepui_api::problems::scheduled::{self, Coverage, Unread};
use tepui_api::problems::sharing::OFFERS_HELD;
use tepui_api::problems::{Fault, operations};
use tepui_api::query::LIMIT_MAX;
use tepui_api::schedulers::named_volumes;
use tepui_api::text::ended;
use tepui_api::view::{AgentRow, ClaimRow, List, OperationRow, Overview, TaskRow};

/// Adds the problems and notes of apps, jobs and failed tasks to an overview. Each scheduler must
/// respond within `timeout`.
pub fn complete(
    session: &mut Session<'_, '_>,
    view: &mut Overview,
    timeout: Duration,
) -> Result<Coverage, Failure> {
    if view.masters.leader.is_none() {
        return Ok(Coverage::default());
    }
    let usual = std::mem::replace(&mut session.timeout, timeout);
    let now = session.now();
    let coverage = scheduled::add(view, now, &mut |path| {
        session.get(path).map_err(|failure| match failure.code {
            code::MISSING => Unread::NoScheduler,
            code::REFUSED => Unread::Denied(failure.message),
            // The leader has just answered, so it is waiting for the scheduler.
            code::NO_MASTER if failure.cause.is_none() => {
                Unread::Failed(String::from("their scheduler does not answer"))
            }
            _ if failure.cause == Some(ErrorCode::Unavailable) => {
                Unread::Unavailable(failure.message)
            }
            _ => Unread::Failed(failure.message),
        })
    });
    for scheduler in &coverage.of_apps {
        let framework_id = encoded(&scheduler.framework_id);
        let path = format!("operations?limit={LIMIT_MAX}&framework={framework_id}");
        // The scheduler has just answered, so a failure means that it has no operations yet.
        if let Ok(found) = session.view::<List<OperationRow>>(&path) {
            view.notes.extend(operations::notes(&found.items, now));
        }
        if let Ok(all) = volumes::matching(session, &scheduler.framework_id, "") {
            view.notes.extend(named_volumes::notes(&all, scheduler));
        }
    }
    session.timeout = usual;
    view.notes.extend(failed(session, view)?);
    Ok(coverage)
}

/// Returns a note about the tasks that failed in the last hour, if any. Most such failures need no
/// operator.
fn failed(session: &mut Session<'_, '_>, view: &Overview) -> Result<Option<Fault>, Failure> {
    // Skip the query if the overview, which counts all listed tasks, shows no failures.
    if view.tasks.keys().all(|state| state.family() != Family::Bad) {
        return Ok(None);
    }
    let asked = ListRequest::first("state:bad since:1h", 1);
    let (_, count) = first::<TaskRow>(session, "tasks", &asked)?;
    let text = format!("{} failed in the last hour", counted(count, "tasks"));
    let command = ["tasks", "--state", "bad", "--since", "1h"];
    let note = Fault {
        count,
        page: String::from("/ui/tasks?q=state:bad%20since:1h"),
        ..Fault::warning(TASKS_FAILED, &text, &command)
    };
    Ok((count > 0).then_some(note))
}

/// The cluster's problems, and the notes about hoarded offers. A failure to fetch them is ignored,
/// because the scheduler's own reasons are still useful without them.
fn faults(session: &mut Session<'_, '_>) -> Vec<Fault> {
    let path = format!("faults?also={OFFERS_HOARDED}");
    session.view(&path).unwrap_or_default()
}

/// Names the frameworks that hoard offers, and says what to do.
fn of_hoarders(faults: &[Fault]) -> impl Iterator<Item = String> {
    faults.iter().filter_map(|fault| match &*fault.id {
        OFFERS_HELD => Some(ended(&fault.text)),
        OFFERS_HOARDED => Some(format!("{}: `{}`.", fault.text, command(&fault.command))),
        _ => None,
    })
}

/// Adds what the leader does for the claim `name` to `sentences`, if there is such a claim: what it
/// holds, which tasks it stops, and who hoards offers meanwhile.
pub fn add_claim(session: &mut Session<'_, '_>, name: &str, sentences: &mut Vec<String>) {
    let filter = term("name", '=', name);
    let Ok((claims, _)) = first::<ClaimRow>(session, "claims", &ListRequest::first(&filter, 1))
    else {
        return;
    };
    for claim in claims {
        sentences.push(ended(&claim.text));
        sentences.extend(claim.remedies.into_iter().map(|remedy| remedy.text));
        for sentence in of_hoarders(&faults(session)) {
            if !sentences.contains(&sentence) {
                sentences.push(sentence);
            }
        }
    }
}

/// Explains which agents are out of service and why, and who hoards offers. A scheduler only sees
/// that it gets no offers.
pub fn of_agents(session: &mut Session<'_, '_>) -> Vec<String> {
    let all = faults(session);
    let faults = all
        .iter()
        .filter(|fault| fault.page.starts_with("/ui/agents"));
    let mut sentences: Vec<String> = faults.map(|fault| ended(&fault.text)).collect();
    sentences.extend(of_hoarders(&all));
    // Query the agents that are missing from the whitelist separately, because they are not
    // reported as a problem while other agents are in use.
    let unlisted = first::<AgentRow>(session, "agents", &ListRequest::first("state:unlisted", 1));
    if let Ok((_, count @ 1..)) = unlisted {
        sentences.push(format!(
            "The masters' --whitelist leaves out {}: see `tepui agents --state unlisted`.",
            counted(count, "agent")
        ));
    }
    sentences
}
