//! The handlers for jobs and the queue.

use crate::answer::{Context, Refusal, Stop};
use crate::rights::{Object, Verb};
use crate::schedulers::queue::{self, Queue, SubmissionDetail};
use crate::schedulers::{
    self, Api, Calendar, Connection, Graph, Job, JobDetail, ListedDefinition, Rows, Wanted,
};
use crate::time::{DAY, HOUR, MINUTE, Moment};
use serde::Serialize;

/// A list of jobs or, with `definitions=true`, of their definitions.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum JobList {
    Jobs(Rows<Job>),
    Definitions(Rows<ListedDefinition>),
}

fn connect<'a>(context: &Context<'a>) -> Result<Connection<'a>, Refusal> {
    Connection::selected(context, Api::Chronos)
}

pub fn list(context: &Context<'_>) -> Result<JobList, Stop> {
    if context.parameters.get("definitions") == "true" {
        let wanted = Wanted::of(&context.parameters);
        let rows = schedulers::jobs::definitions(&mut connect(context)?, &wanted)?;
        return Ok(JobList::Definitions(rows));
    }
    rows(context).map(JobList::Jobs)
}

/// The jobs that match the request's filter.
pub fn rows(context: &Context<'_>) -> Result<Rows<Job>, Stop> {
    schedulers::jobs(&mut connect(context)?, &Wanted::of(&context.parameters))
}

pub fn one(context: &Context<'_>) -> Result<JobDetail, Stop> {
    schedulers::job(&mut connect(context)?, context.name(0))
}

pub fn calendar(context: &Context<'_>) -> Result<Calendar, Stop> {
    // Put the current time in the second column, so that the latest results are visible.
    let (length, column) = match context.parameters.get("span") {
        "week" => (7 * DAY, DAY),
        "hour" => (HOUR, 10 * MINUTE),
        _ => (DAY, 4 * HOUR),
    };
    let from = match context.parameters.get("from") {
        "" => Moment((context.request.now.0 / column).saturating_sub(1) * column),
        text => Moment::parse(text).ok_or_else(|| {
            Refusal::Invalid(format!("{text} is not a time, such as 2026-12-17T12:00Z."))
        })?,
    };
    schedulers::calendar(&mut connect(context)?, from, Moment(from.0 + length))
}

pub fn graph(context: &Context<'_>) -> Result<Graph, Stop> {
    schedulers::graph(&mut connect(context)?, context.parameters.get("job"))
}

/// The scheduler filters the submissions. A user without permissions on jobs can still have some:
/// the commands of their apps.
fn check_queue_permission(context: &Context<'_>) -> Result<(), Refusal> {
    // The audit log names the permission that was checked last.
    if context.may(Verb::UpdateApps, &Object::All) || context.may(Verb::ViewJobs, &Object::All) {
        Ok(())
    } else {
        Err(Refusal::Denied(Verb::ViewJobs, Object::All))
    }
}

pub fn queue(context: &Context<'_>) -> Result<Queue, Stop> {
    check_queue_permission(context)?;
    let wanted = Wanted::of(&context.parameters);
    let submitter = context.parameters.get("submitter");
    queue::list(&mut connect(context)?, &wanted, submitter)
}

pub fn submission(context: &Context<'_>) -> Result<SubmissionDetail, Stop> {
    check_queue_permission(context)?;
    let is_brief = context.parameters.get("brief") == "true";
    queue::one(&mut connect(context)?, context.name(0), is_brief)
}
