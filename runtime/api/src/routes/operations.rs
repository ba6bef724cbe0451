//! The handlers for operations. They merge those of the leading master, which are in the model of
//! the cluster, with those of each app scheduler.

mod cancel;

pub use cancel::{CancelDone, CancelRequest, Cancellation, cancel, preview};

use crate::answer::{Context, Given, Need, Refusal, ServerCall, ServerKind, Stop};
use crate::model::{Framework, FrameworkState};
use crate::query::start;
use crate::rights::Verb;
use crate::schedulers::operations::{ListOperations, OperationData, ShowOperationData, bounded};
use crate::schedulers::{Api, Call, Calls, Connection, Reply};
use crate::view::{self, List, OperationRow};
use serde::{Deserialize, Serialize};
use tepui_core::procedure::ProcedureId;
use tepui_core::settings::SCHEDULERS_MAX;

/// One page of the operations.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Operations {
    #[serde(flatten)]
    pub list: List<OperationRow>,
    /// The app schedulers whose operations are not in the list.
    pub left_out: Vec<LeftOut>,
}

/// An app scheduler that has not listed its operations.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LeftOut {
    pub framework_id: String,
    /// Always true.
    pub may_have_operations: bool,
    /// A sentence with the reason.
    pub text: String,
}

/// What the app schedulers have answered.
#[derive(Debug, Default)]
pub struct Gathered {
    rows: Vec<OperationRow>,
    pub left_out: Vec<LeftOut>,
    /// How many of the request's replies this has used.
    replies: usize,
}

impl Gathered {
    fn leave_out(&mut self, framework: &Framework, why: &Refusal) {
        let name = start(&framework.name, 100);
        let reason = match why {
            Refusal::Unauthenticated => "requires a password, so its operations are left out",
            Refusal::Forbidden(_) => "denies the request, so its operations are left out",
            _ => "does not answer, so its operations are left out",
        };
        self.left_out.push(LeftOut {
            framework_id: framework.id.to_string(),
            may_have_operations: true,
            text: format!("The scheduler {name} {reason}."),
        });
    }

    /// These operations and, unless the request selects a scheduler, those of the master.
    #[must_use]
    pub fn all<'a>(&'a self, context: &Context<'a>) -> Vec<&'a OperationRow> {
        let own = match context.parameters.get("framework") {
            "" => context.cluster.operations.as_slice(),
            _ => &[],
        };
        own.iter().chain(&self.rows).collect()
    }
}

fn replies<'a>(context: &Context<'a>) -> &'a [Result<Reply, String>] {
    match context.request.given {
        Some(Given::Replies(replies)) => replies,
        _ => &[],
    }
}

/// Asks the app schedulers for the operation `id`, or for all. If `selector` is not empty, asks
/// only that scheduler, and fails if it does not answer.
pub fn gather(
    context: &Context<'_>,
    selector: &str,
    id: Option<&ProcedureId>,
) -> Result<Gathered, Stop> {
    let id = id.map(ProcedureId::to_string);
    let question = ListOperations { id };
    if !selector.is_empty() {
        let mut to = Connection::to(context, Api::Marathon, selector)?;
        let rows = to.query(&question)?;
        return Ok(Gathered {
            rows: bounded(rows, &to.scheduler().framework_id),
            left_out: Vec::new(),
            replies: 1,
        });
    }
    let mut gathered = Gathered::default();
    if !context
        .request
        .policy
        .offers(context.request.caller, Verb::ViewApps)
    {
        return Ok(gathered);
    }
    let silent = Refusal::SchedulerUnreachable(String::new());
    let mut asked = Vec::new();
    let frameworks = context.cluster.frameworks().values();
    let schedulers = frameworks
        .filter(|one| one.api == Some(Api::Marathon) && one.state != FrameworkState::Ended);
    for framework in schedulers.take(SCHEDULERS_MAX) {
        match framework.address() {
            Some(address) if framework.state == FrameworkState::Connected => {
                asked.push((framework, address));
            }
            _ => gathered.leave_out(framework, &silent),
        }
    }
    let Some(replies) = replies(context).get(..asked.len()) else {
        return Err(requests(&asked, &Call::question(&question)));
    };
    gathered.replies = replies.len();
    for ((framework, _), reply) in asked.into_iter().zip(replies) {
        let read = match reply {
            Ok(reply) => reply.read().map(|rows| bounded(rows, &framework.id)),
            Err(_) => Err(silent.clone()),
        };
        match read {
            Ok(rows) => gathered.rows.extend(rows),
            Err(why) => gathered.leave_out(framework, &why),
        }
    }
    Ok(gathered)
}

/// A single scheduler is the default one, and gets the caller's password if it asks for that, as
/// for the list of apps. Several are asked at once, and get none.
fn requests(asked: &[(&Framework, &str)], call: &Call) -> Stop {
    if let [(_, address)] = asked {
        return Stop::Calls(Calls {
            address: (*address).to_owned(),
            calls: vec![call.clone()],
            is_optional: false,
        });
    }
    let calls = asked.iter().map(|(_, address)| ServerCall {
        kind: ServerKind::Scheduler,
        address: (*address).to_owned(),
        call: call.clone(),
        is_optional: true,
    });
    Need::Requests(calls.collect()).into()
}

pub fn list(context: &Context<'_>) -> Result<Operations, Stop> {
    let gathered = gather(context, context.parameters.get("framework"), None)?;
    let all = gathered.all(context);
    let found = view::operations(
        &all,
        context.asked(),
        context.request.now,
        &context.cluster.at,
    );
    Ok(Operations {
        list: found.map_err(Refusal::Filter)?,
        left_out: gathered.left_out,
    })
}

pub fn one(context: &Context<'_>) -> Result<OperationRow, Stop> {
    Ok(find(context, context.parameters.get("framework"))?.0)
}

pub fn data(context: &Context<'_>) -> Result<OperationData, Stop> {
    let id = start(context.name(0), 100).to_string();
    Connection::selected(context, Api::Marathon)?.query(&ShowOperationData { id })
}

/// Returns the operation in the path, and how many replies the search has used.
fn find(context: &Context<'_>, selector: &str) -> Result<(OperationRow, usize), Stop> {
    let name = start(context.name(0), 100);
    let missing = || {
        let next = "Only the latest operations that have ended are kept.";
        Refusal::NotFound(format!("There is no operation {name}."), next.to_string())
    };
    let id = ProcedureId::parse(name).ok_or_else(missing)?;
    let mut own = context.cluster.operations.iter();
    if selector.is_empty()
        && let Some(row) = own.find(|row| row.id == name)
    {
        return Ok((row.clone(), 0));
    }
    let gathered = gather(context, selector, Some(&id))?;
    if let Some(row) = gathered.rows.into_iter().find(|row| row.id == name) {
        return Ok((row, gathered.replies));
    }
    Err(match gathered.left_out.first() {
        Some(one) => {
            let text = format!("The operation {name} was not found. {}", one.text);
            Refusal::SchedulerUnreachable(text).into()
        }
        None => missing().into(),
    })
}
