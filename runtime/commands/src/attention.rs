//! Collects the problems that need an operator from the masters and all schedulers. `tepui status`
//! and `tepui check` share this code, so that they cannot disagree.

use crate::failure::{Failure, code};
use crate::list::{ListRequest, first, term};
use crate::session::{Session, encoded};
use crate::text::{command, counted};
use crate::things::volumes;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tepui_api::faults::notes::{OFFERS_HOARDED, TASKS_FAILED, UNCHECKED};
use tepui_api::faults::sharing::OFFERS_HELD;
use tepui_api::faults::{Fault, operations};
use tepui_api::model::Family;
use tepui_api::query::LIMIT_MAX;
use tepui_api::schedulers::{
    AppsWithAlerts, Job, Rows, Scheduler, TROUBLED_APPS, TROUBLED_JOBS, TROUBLED_MAX, named_volumes,
};
use tepui_api::text::ended;
use tepui_api::view::{AgentRow, ClaimRow, List, OperationRow, Overview, TaskRow};

/// Adds the problems and notes of apps, jobs and failed tasks to an overview. Each scheduler must
/// respond within `timeout`. The master and a scheduler may both report the same app;
/// [`tepui_api::faults::merge`] removes such duplicates.
pub fn complete(
    session: &mut Session<'_, '_>,
    view: &mut Overview,
    timeout: Duration,
) -> Result<(), Failure> {
    if view.masters.leader.is_none() {
        return Ok(());
    }
    let mut unchecked = Vec::new();
    let usual = std::mem::replace(&mut session.timeout, timeout);
    let apps = lists::<AppsWithAlerts>(
        session,
        "apps",
        TROUBLED_APPS,
        |list| &list.rows.scheduler,
        &mut unchecked,
    );
    for list in apps {
        list.report(view, session.now());
        let framework_id = encoded(&list.rows.scheduler.framework_id);
        let path = format!("operations?limit={LIMIT_MAX}&framework={framework_id}");
        // The scheduler has just answered, so a failure means that it has no operations yet.
        if let Ok(found) = session.view::<List<OperationRow>>(&path) {
            view.notes
                .extend(operations::notes(&found.items, session.now()));
        }
        let scheduler = &list.rows.scheduler;
        if let Ok(all) = volumes::matching(session, &scheduler.framework_id, "") {
            view.notes.extend(named_volumes::notes(&all, scheduler));
        }
    }
    let jobs = lists::<Rows<Job>>(
        session,
        "jobs",
        TROUBLED_JOBS,
        |rows| &rows.scheduler,
        &mut unchecked,
    );
    for rows in jobs {
        rows.report(view);
    }
    session.timeout = usual;
    // A disconnected scheduler is already reported as a problem.
    if view.faults.iter().all(|fault| fault.id != "framework_away") {
        view.notes.append(&mut unchecked);
    }
    view.notes.extend(failed(session, view)?);
    Ok(())
}

/// Fetches a list from each scheduler, and adds a note for each scheduler that does not return it.
fn lists<T: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    list: &str,
    status: &str,
    scheduler_of: fn(&T) -> &Scheduler,
    notes: &mut Vec<Fault>,
) -> Vec<T> {
    let mut read = |framework: &str| {
        let query = format!("status={status}&limit={TROUBLED_MAX}");
        let path = format!("{list}?{query}&framework={}", encoded(framework));
        let read = session.view::<T>(&path);
        if let Some(failure) = read.as_ref().err().filter(|why| why.code != code::MISSING) {
            let text = format!("The {list} are left out: {}", failure.message);
            notes.push(Fault::warning(UNCHECKED, &text, &[list]));
        }
        read.ok()
    };
    let Some(first) = read("") else {
        return Vec::new();
    };
    let others = scheduler_of(&first).others.iter();
    let mut all: Vec<_> = others.filter_map(|(id, _)| read(id)).collect();
    all.insert(0, first);
    all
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
    // Masters of release 0.2.0 do not have this list.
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
