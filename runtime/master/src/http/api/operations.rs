//! Reads and cancels the leader's procedures, which users know as operations.

use super::{UiRequest, audit};
use crate::http::master::MasterHttp;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::Refusal;
use tepui_api::model::Cluster;
use tepui_api::text::ended;
use tepui_api::view::OperationRow;
use tepui_core::access::Action;
use tepui_core::message::hosts::HostOrder;
use tepui_core::message::operator::Request;
use tepui_core::procedure::{ProcedureId, Start};
use tepui_core_master::{Input, MasterNode};
use tepui_http::server::prometheus;

/// Whether the response for this path shows operations.
pub(super) fn is_route(path: &str) -> bool {
    path.starts_with("/tepui/v1/operations") || path.starts_with("/ui/operations")
}

/// `None` if this master does not lead.
pub(super) fn read(node: &MasterNode) -> Option<Vec<OperationRow>> {
    let rows = node.procedures()?.into_iter().map(|view| {
        let order = node.procedure_order(&view.procedure.id);
        let agents = order.iter().flat_map(|order| order.agents());
        OperationRow::of_hosts(view, agents.map(|id| Arc::from(id.as_str())).collect())
    });
    Some(rows.collect())
}

/// The Prometheus gauge of the leader's operations.
pub(super) fn metrics(cluster: &Cluster) -> String {
    let help = "The operations about hosts: those that run, and the last 100 that have ended.";
    let mut text = prometheus::head("tepui_operations", "gauge", Some(help));
    for state in OperationRow::STATES {
        let rows = cluster.operations.iter().filter(|row| row.state == state);
        text += &prometheus::sample("tepui_operations", &[("state", state)], &rows.count());
    }
    text
}

/// Cancels a procedure in a spawned task, so that the timeline records it even if the client
/// disconnects.
pub(super) async fn cancel(
    master: &MasterHttp,
    asked: &UiRequest,
    id: &str,
    reactivate: bool,
) -> Result<(), Refusal> {
    let id = ProcedureId::parse(id).ok_or_else(|| has_ended(id))?;
    authorize(master, asked, &id, reactivate).await?;
    let master = master.clone();
    let actor = Arc::clone(&asked.actor);
    let cancelling = tepui_spawn::spawn(async move {
        let request = Request::CancelProcedure { id, reactivate };
        let done = audit::describe(&request);
        ask(&master, request).await?;
        audit::record(&master.mirror, &actor, &done);
        master.mirror.catch_up().await;
        Ok(())
    });
    cancelling.await.unwrap_or_else(|_| Err(busy()))
}

fn has_ended(id: &str) -> Refusal {
    Refusal::Rejected(format!("The operation {id} has ended already."))
}

fn busy() -> Refusal {
    Refusal::Rejected(String::from(
        "This master is busy or shutting down. Try again.",
    ))
}

/// Requires the permissions with which the caller could have started the procedure.
async fn authorize(
    master: &MasterHttp,
    asked: &UiRequest,
    id: &ProcedureId,
    reactivate: bool,
) -> Result<(), Refusal> {
    let own = id.clone();
    let order = master
        .node
        .inspect(move |node| node.procedure_order(&own).cloned());
    let order = order.await.ok_or_else(busy)?;
    let order = order.ok_or_else(|| has_ended(id.as_str()))?;
    let action = match order {
        HostOrder::Drain(_) => Action::DrainAgents,
        HostOrder::Rebalance(_) => Action::KillTasks,
        HostOrder::Remove(_) => Action::Administer,
    };
    let start = Request::StartProcedure {
        order: Box::new(order),
        start: Start {
            id: id.clone(),
            author: None,
            timeout: Duration::ZERO,
        },
    };
    let caller = &asked.caller;
    let decided = master.authorize(caller, &start).await;
    decided.map_err(|why| match action {
        // The reason names an app, which the caller may not be allowed to see.
        Action::KillTasks => Refusal::Forbidden(format!(
            "Cancelling {id} requires the permission to move the tasks of all its apps."
        )),
        _ => Refusal::Forbidden(why),
    })?;
    // The audit log must not show the permissions as a start.
    caller.audit_only_refusals();
    let agents = if reactivate {
        ", and reactivate its agents"
    } else {
        ""
    };
    caller.record_as(action, &format!("operation {id}: cancel{agents}"));
    Ok(())
}

async fn ask(master: &MasterHttp, request: Request) -> Result<(), Refusal> {
    let mut expected = master.requests.expect_answer().ok_or_else(busy)?;
    let id = expected.id;
    if !master.node.input(Input::Operator { id, request }).await {
        return Err(busy());
    }
    match expected.answered().await.ok_or_else(busy)? {
        Ok(_) => Ok(()),
        Err(why) => Err(Refusal::Rejected(ended(&why.to_string()))),
    }
}
