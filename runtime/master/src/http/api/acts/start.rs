//! Plans and starts the operations about hosts.

use super::submit;
use crate::http::api::{UiRequest, audit, room};
use crate::http::export::Reader;
use crate::http::master::MasterHttp;
use crate::http::masters::Masters;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use tepui_api::Refusal;
use tepui_api::act::operations::removal::Member;
use tepui_api::act::operations::{KnownOperation, NewOperation, Plan, PlanFacts, PlanQuestion};
use tepui_api::routes::act::ActDone;
use tepui_api::text::ended;
use tepui_core::access::{Action, Object};
use tepui_core::message::operator::{self, Request};
use tepui_core::procedure::{ProcedureId, Start};
use tepui_core_master::MasterNode;
use tepui_process::access::Caller;
use tepui_snapshot::Source;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Allows one search for a rebalance at a time. It can take a minute, so it does not hold
/// [`room::TURN`], for which drains and other previews wait.
static SEARCH: Semaphore = Semaphore::const_new(1);

/// Lets only one caller who cannot start a rebalance wait for [`SEARCH`]. So such callers delay a
/// real rebalance by one search at most.
static ONLOOKER: Semaphore = Semaphore::const_new(1);

/// Waits for the turn to plan.
async fn turn(is_search: bool, may_move: bool) -> Vec<SemaphorePermit<'static>> {
    let queues: &[&'static Semaphore] = match (is_search, may_move) {
        (false, _) => &[&room::TURN],
        (true, true) => &[&SEARCH],
        (true, false) => &[&ONLOOKER, &SEARCH],
    };
    let mut permits = Vec::new();
    for queue in queues {
        permits.push(queue.acquire().await.expect("nothing closes it"));
    }
    permits
}

fn not_leading() -> Refusal {
    Refusal::Rejected(String::from(
        "This master does not lead any more. Try again.",
    ))
}

fn converted(refusal: &operator::Refusal) -> Refusal {
    let mut text = ended(&refusal.to_string());
    // The name of a host may begin the other messages.
    if let operator::Refusal::Unsupported(_) = refusal {
        text[..1].make_ascii_uppercase();
        return Refusal::Unsupported(text);
    }
    Refusal::Rejected(text)
}

fn author(caller: &Caller) -> Option<String> {
    match caller.is_open() {
        true => None,
        false => caller.name().map(str::to_owned),
    }
}

/// Reads what a plan needs from the node, except for the author and the hosts.
fn read(node: &MasterNode) -> Result<(PlanFacts, Source), Refusal> {
    node.check_procedure_support()
        .map_err(|why| converted(&why))?;
    let views = node.procedures().ok_or_else(not_leading)?;
    let operations = views.into_iter().map(|view| KnownOperation {
        order: node.procedure_order(&view.procedure.id).cloned(),
        id: view.procedure.id,
        kind: view.procedure.kind,
        author: view.procedure.author,
        phase: view.procedure.phase,
    });
    let members = Masters::of(node).masters.into_iter().map(|one| Member {
        id: one.id,
        address: one.address,
        leads: one.leads,
        answers: one.answers,
    });
    let facts = PlanFacts {
        members: members.collect(),
        operations: operations.collect(),
        ..PlanFacts::default()
    };
    Ok((facts, Source::of(node).ok_or_else(not_leading)?))
}

/// Plans a change on the export that the caller may see, so that the preview reveals nothing else.
pub(in crate::http::api) async fn plan(
    master: &MasterHttp,
    caller: &Caller,
    question: Box<PlanQuestion>,
) -> Result<Box<Plan>, Refusal> {
    let may_move = caller.rights().allows_some(Action::KillTasks)
        || caller.may(Action::KillTasks, &Object::CLUSTER);
    let turn = turn(question.is_search(), may_move).await;
    let (mut facts, source) = master.node.inspect(read).await.ok_or_else(not_leading)??;
    facts.author = author(caller);
    facts.hosts = master.security.listed_hosts();
    let now = master.clock.now().wall;
    let caller = caller.clone();
    let planning = tepui_spawn::spawn_blocking(move || {
        // Hold the permit in the blocking task, which continues even if the client disconnects.
        let _turn = turn;
        let export = || {
            let export = source.export(now, &Reader(&caller));
            export.map_err(|_| String::from("This master cannot read a scheduler's state."))
        };
        question.answer(&facts, &export).map(Box::new)
    });
    planning.await.unwrap_or_else(|_| Err(not_leading()))
}

/// Checks the caller's permissions, which nothing checks later, and starts the operation.
pub(in crate::http::api) async fn start(
    master: &MasterHttp,
    asked: &UiRequest,
    new: Box<NewOperation>,
) -> Result<ActDone, Refusal> {
    let new = *new;
    let caller = &asked.caller;
    // The standard library seeds each hasher from the operating system.
    let random = RandomState::new().hash_one(0) as u32;
    let id = new.id.unwrap_or(ProcedureId::of(new.order.kind(), random));
    let request = Request::StartProcedure {
        start: Start {
            id: id.clone(),
            author: author(caller),
            timeout: new.timeout,
        },
        order: Box::new(new.order),
    };
    for app in &new.moved_apps {
        let decided = caller.decide(Action::KillTasks, &Object::app(app));
        decided.map_err(|why| Refusal::Forbidden(why.message))?;
    }
    let decided = master.authorize(caller, &request).await;
    decided.map_err(Refusal::Forbidden)?;
    caller.specify(&format!("operation {id}: {}", new.title));
    let done = ActDone {
        done: format!("Started operation {id}: {}.", new.title),
        operation: Some(id.to_string()),
        success: new.success,
    };
    let master = master.clone();
    let actor = Arc::clone(&asked.actor);
    // Spawn the request, so that the timeline records it even if the client disconnects.
    let starting = tepui_spawn::spawn(async move {
        submit(&master, request)
            .await
            .map_err(|why| converted(&why))?;
        audit::record(&master.mirror, &actor, &done.done);
        master.mirror.catch_up().await;
        Ok(done)
    });
    starting.await.unwrap_or_else(|_| Err(not_leading()))
}

#[cfg(test)]
mod tests {
    use super::turn;
    use std::pin::pin;
    use std::task::{Context, Waker};

    #[test]
    fn onlookers_delay_no_drain_and_a_rebalance_only_once() {
        let cx = &mut Context::from_waker(Waker::noop());
        let first = pin!(turn(true, false)).poll(cx);
        assert!(first.is_ready());
        assert!(pin!(turn(false, true)).poll(cx).is_ready());
        let mut second = pin!(turn(true, false));
        let mut operator = pin!(turn(true, true));
        assert!(second.as_mut().poll(cx).is_pending());
        assert!(operator.as_mut().poll(cx).is_pending());
        drop(first);
        assert!(second.poll(cx).is_pending());
        assert!(operator.poll(cx).is_ready());
    }
}
