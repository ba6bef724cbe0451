//! `tepui hosts remove` against release 0.3.0. Each step is skipped if it is already done, so the
//! command can be repeated.

use super::drain::move_and_stop;
use super::{Schedulers, refused, survey};
use crate::act::hosts::Machine;
use crate::act::service::{after, failed, until};
use crate::act::{Done, send};
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use crate::text::counted;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use std::cell::RefCell;
use std::ops::ControlFlow::{Break, Continue};
use tepui_api::act::Act;
use tepui_api::act::operations::removal::{HostAgents, Member, of_act};
use tepui_api::act::operations::stored::Stored;
use tepui_api::act::operations::{Plan, PlanFacts, PlannedAction};
use tepui_api::model::AgentState;
use tepui_api::time::Moment;
use tepui_api::view::AgentDetail;
use tepui_core::message::hosts::{DrainMethod, HostOrder, RemovalOrder};
use tepui_security::api;

fn detail(session: &mut Session<'_, '_>, id: &str) -> Result<AgentDetail, Failure> {
    session.view(&format!("agents/{}", encoded(id)))
}

/// Plans the removal as the leader of a later release would.
pub fn plan(
    session: &mut Session<'_, '_>,
    act: &Act,
    machine: &Machine,
    members: &[Member],
) -> Result<Plan, Failure> {
    let details = machine.agents.iter();
    let details = details.map(|agent| detail(session, &agent.agent_id));
    let mut agents = HostAgents::new(&details.collect::<Result<Vec<_>, _>>()?);
    if let Some(gone) = agents.mark_gone() {
        agents.add_gone(&send(session, &gone, "", true)?);
    }
    for mut service in Schedulers::find(session).map_or(Vec::new(), |all| all.0) {
        agents.add_stored(&Stored {
            scheduler: String::new(),
            volumes: service.get(session, "/v2/volumes").ok(),
            backups: service.get(session, "/v2/backups").unwrap_or_default(),
        });
    }
    let facts = PlanFacts {
        hosts: session.call(api::HOSTS, None::<&()>)?,
        members: members.to_vec(),
        ..PlanFacts::default()
    };
    let session = RefCell::new(session);
    let read = || survey(&mut session.borrow_mut()).map_err(|failure| failure.message);
    of_act(act, &agents, &facts, &read).map_err(refused)
}

pub fn carry_out(
    session: &mut Session<'_, '_>,
    machine: &Machine,
    plan: &Plan,
    force: bool,
) -> Result<(), Failure> {
    let PlannedAction::Start(new) = &plan.action else {
        return Ok(());
    };
    let HostOrder::Remove(order) = &new.order else {
        unreachable!("a removal was planned");
    };
    let end = after(session, new.timeout);
    // Without an app scheduler, only --force stops the tasks.
    let moves_tasks = order.drain.method != DrainMethod::Immediate
        && (!force || Schedulers::find(session).is_ok());
    drain(session, machine, order, moves_tasks, end)?;
    if let Some(member) = &machine.member {
        session.hint(format_args!("Removing master {}.", member.id));
        remove_master(session, member.id, end)?;
    }
    // Revoke the host before its agent is marked gone. Otherwise a running agent would register
    // again under a new id. The steps are retried, because the leader may just have changed.
    if machine.host.revoked.is_none() {
        let id = api::Id {
            id: machine.host.id.clone(),
        };
        until(session, end, |session| {
            let revoked = session.call::<IgnoredAny>(api::REVOKE, Some(&id));
            revoked.map(|_| Break(()))
        })?;
    }
    for agent in &machine.agents {
        let act = Act::MarkGone {
            agents: vec![agent.agent_id.to_string()],
        };
        until(session, end, |session| {
            if detail(session, &agent.agent_id)?.row.state != AgentState::Gone {
                send::<Done>(session, &act, "", false)?;
            }
            Ok(Break(()))
        })?;
    }
    Ok(())
}

fn drain(
    session: &mut Session<'_, '_>,
    machine: &Machine,
    order: &RemovalOrder,
    moves_tasks: bool,
    end: Moment,
) -> Result<(), Failure> {
    use AgentState::{Drained, Draining, Gone, Unreachable};
    let mut agents = Vec::new();
    for id in &order.drain.agents {
        if !matches!(detail(session, id.as_str())?.row.state, Draining | Drained) {
            agents.push(id.to_string());
        }
    }
    if !agents.is_empty() {
        let name = session.shown(machine.name());
        session.hint(format_args!("Draining {name}."));
        if moves_tasks {
            move_and_stop(session, &agents, end)?;
        }
        let act = Act::Drain {
            agents,
            grace: None,
            mark_gone: false,
        };
        send::<Done>(session, &act, "", false)?;
    }
    for id in &order.drain.agents {
        let state = until(session, end, |session| {
            let now = detail(session, id.as_str())?.row;
            // A host that has only just failed counts as running, but its drain never completes.
            if matches!(now.state, Drained | Gone | Unreachable) {
                return Ok(Break(now.state));
            }
            let tasks = counted(now.tasks as usize, "tasks");
            let state = now.state.names()[0];
            Ok(Continue(format!("The agent is {state}, with {tasks}.")))
        })?;
        if state != Unreachable {
            continue;
        }
        if order.leaves_volumes {
            // An instance that has not stopped may restart on an empty volume, which needs another
            // preview.
            return Err(failed("the host has become unreachable during its drain"));
        }
        session.hint(format_args!(
            "The host has become unreachable. Make sure that it is switched off."
        ));
    }
    Ok(())
}

fn remove_master(session: &mut Session<'_, '_>, id: u32, end: Moment) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Reply {
        state: String,
        message: String,
    }
    let request = json!({ "remove": { "id": id } });
    until(session, end, |session| {
        let reply: Reply = session.call("/masters", Some(&request))?;
        match reply.state.as_str() {
            "done" => Ok(Break(())),
            "refused" => {
                let text = format!("cannot remove master {id}: {}", reply.message);
                Err(Failure::new(code::REFUSED, text))
            }
            _ => Ok(Continue(reply.message)),
        }
    })
}
