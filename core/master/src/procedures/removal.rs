//! The stages that remove a host: its drain, the removal of its master, and its revocation.

use super::context::{Context, Turn};
use super::drain;
use super::record::HostStage;
use crate::log::{ChangeState, quorum};
use crate::registry::Operation;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::access::HostId;
use tepui_core::ids::{AgentId, MasterId};
use tepui_core::message::hosts::{RemovalOrder, RemovedHost};
use tepui_core::procedure::Outcome;
use tepui_core::words::counted;

const ADVICE: &str = "Repeat the command to continue.";

/// What a removal requests, besides changes of agents. Each review repeats it until it is done.
pub(super) enum Action {
    RemoveMaster(MasterId),
    Revoke(HostId),
}

/// The master on the host. It may have been removed already.
pub(super) fn master_of(order: &RemovalOrder, cx: &Context<'_>) -> Option<MasterId> {
    let id = match order.host {
        RemovedHost::Joined(id) => id,
        RemovedHost::Anonymous(master) => return master,
    };
    let hosts = &cx.registry.access().hosts;
    let master = hosts.get(&id)?.master?;
    // A host that joins at the address of a revoked master takes over that master's number.
    let has_heir = hosts
        .iter()
        .any(|(other, host)| *other != id && host.master == Some(master) && host.revoked.is_none());
    if has_heir { None } else { Some(master) }
}

/// Why the masters would have no quorum without `master`.
pub(super) fn why_needed(master: MasterId, cx: &Context<'_>) -> Option<String> {
    let membership = cx.log.membership();
    if !membership.contains(master) {
        return None;
    }
    let others = membership.count() - 1;
    if others == 0 {
        return Some(String::from(
            "this host runs the only master. Add another first, with `tepui token create --join \
             master`",
        ));
    }
    let answers = |id: &MasterId| *id == cx.log.me() || cx.log.answers(*id);
    let answering = membership.others(master).filter(answers).count();
    let needed = quorum(others);
    (answering < needed).then(|| {
        format!(
            "only {answering} of the {others} other masters would answer, and {needed} must. \
             Start or remove the others first: see `tepui masters`"
        )
    })
}

/// The host's agents that have registered since the preview.
pub(super) fn unlisted_agents<'a>(order: &RemovalOrder, cx: &Context<'a>) -> Vec<&'a AgentId> {
    let RemovedHost::Joined(HostId(host)) = order.host else {
        return Vec::new();
    };
    let unreachable = cx.registry.unreachable().iter();
    let unreachable = unreachable.map(|(id, one)| (id, &one.admission));
    let mut agents = Vec::new();
    for (id, admission) in cx.registry.admitted().iter().chain(unreachable) {
        if admission.info.host == Some(host)
            && !order.drain.agents.contains(id)
            && !order.lost.contains(id)
        {
            agents.push(id);
        }
    }
    agents
}

/// The host, unless it is revoked or has no identity.
fn unrevoked(order: &RemovalOrder, cx: &Context<'_>) -> Option<HostId> {
    match order.host {
        RemovedHost::Joined(id) if !cx.registry.access().is_revoked(id) => Some(id),
        RemovedHost::Joined(_) | RemovedHost::Anonymous(_) => None,
    }
}

/// Reviews a removal. `changes` has the log's answers to the previous review.
pub(super) fn advance(
    order: &RemovalOrder,
    changes: &BTreeMap<MasterId, ChangeState>,
    turn: &mut Turn<'_, '_>,
) -> Option<Action> {
    let stage = turn.record.stage;
    if stage == HostStage::Revoking {
        return revoke(order, turn);
    }
    if stage != HostStage::Reactivating
        && let Some(id) = unlisted_agents(order, turn.cx).first()
    {
        // That agent may already run tasks, which the preview has not shown.
        let name = &order.name;
        let text = format!("{name} has registered the new agent {id}. {ADVICE}");
        turn.finish(Outcome::Failed, &text);
        return None;
    }
    let has_returned = |id: &AgentId| turn.cx.leading.is_connected_to(id);
    if stage != HostStage::Reactivating && order.lost.iter().any(has_returned) {
        // Its tasks would be killed without a drain.
        let text = format!("{} is reachable again. {ADVICE}", order.name);
        turn.finish(Outcome::Failed, &text);
        return None;
    }
    match stage {
        HostStage::Waiting | HostStage::RemovingMaster
            if drain::ends_if_reactivated(&order.drain, turn) => {}
        HostStage::Waiting => wait(order, turn),
        HostStage::RemovingMaster => return remove_master(order, changes, turn),
        _ => drain::empty_agents(&order.drain, Some(order), turn),
    }
    None
}

fn wait(order: &RemovalOrder, turn: &mut Turn<'_, '_>) {
    let mut has_failed = false;
    for id in &order.drain.agents {
        if !drain::is_draining(id, turn.cx) {
            continue;
        }
        if turn.cx.is_admitted(id) {
            let tasks = counted(&turn.cx.leading.tasks_on(id), "task");
            return turn.wait(format!("The agent is draining, with {tasks}."), ADVICE);
        }
        // The drain of an unreachable agent never completes.
        has_failed = true;
    }
    if has_failed && order.leaves_volumes {
        // An instance that has not stopped may restart on an empty volume, which needs another
        // preview.
        let text = format!("The host has become unreachable during its drain. {ADVICE}");
        return turn.finish(Outcome::Failed, &text);
    }
    if has_failed {
        turn.note("The host has become unreachable. Make sure that it is switched off.");
    }
    if !begins_master_removal(order, turn) {
        turn.enter(HostStage::Revoking);
    }
}

/// Enters [`HostStage::RemovingMaster`] if the host's master is a member. Returns whether it is.
fn begins_master_removal(order: &RemovalOrder, turn: &mut Turn<'_, '_>) -> bool {
    match master_of(order, turn.cx) {
        Some(master) if turn.cx.log.membership().contains(master) => {
            turn.note(&format!("Removing master {}.", master.0));
            turn.enter(HostStage::RemovingMaster);
            true
        }
        _ => false,
    }
}

/// The log proposes the change only while a quorum of the remaining masters answers. If this master
/// is to be removed, the log steps down, and the next leader continues.
fn remove_master(
    order: &RemovalOrder,
    changes: &BTreeMap<MasterId, ChangeState>,
    turn: &mut Turn<'_, '_>,
) -> Option<Action> {
    let Some(master) = master_of(order, turn.cx) else {
        turn.enter(HostStage::Revoking);
        return None;
    };
    let why = match changes.get(&master) {
        Some(ChangeState::Done) => {
            turn.enter(HostStage::Revoking);
            return None;
        }
        Some(ChangeState::Refused(why)) => {
            let text = format!("Cannot remove master {}: {why}.", master.0);
            turn.finish(Outcome::Failed, &text);
            return None;
        }
        Some(ChangeState::Waiting(waiting)) => waiting.to_string(),
        Some(ChangeState::NotLeading { .. }) | None => String::from("the change is being stored"),
    };
    turn.wait(format!("Master {}: {why}", master.0), ADVICE);
    if turn.is_overdue() {
        return None;
    }
    Some(Action::RemoveMaster(master))
}

/// These steps need only the registry, so the deadline does not interrupt them.
fn revoke(order: &RemovalOrder, turn: &mut Turn<'_, '_>) -> Option<Action> {
    let at = turn.cx.now.wall;
    // Revoke the host before its agents are marked gone. Otherwise a running agent would register
    // again under a new id.
    if let Some(id) = unrevoked(order, turn.cx) {
        // The host may have become a master's meanwhile, and a revoked master cannot vote.
        if drain::ends_if_reactivated(&order.drain, turn) || begins_master_removal(order, turn) {
            return None;
        }
        return Some(Action::Revoke(id));
    }
    let listed = order.drain.agents.iter().chain(&order.lost);
    let mut is_complete = true;
    for agent_id in listed.chain(unlisted_agents(order, turn.cx)) {
        if turn.cx.info(agent_id).is_some() {
            is_complete = false;
            let agent_id = agent_id.clone();
            turn.cx.change_agent(Operation::MarkGone { agent_id, at });
        }
    }
    if is_complete {
        let name = &order.name;
        let mut text = format!("Removed the host {name}.");
        if order.is_replaced {
            text += &format!(" `tepui hosts replace {name}` prints the line for its successor.");
        }
        turn.finish(Outcome::Succeeded, &text);
    }
    None
}
