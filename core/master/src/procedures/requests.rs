//! Starts and cancels procedures. The driver has checked the permissions.

use super::context::Context;
use super::record::{HostRecord, HostStage};
use super::store::{self, ProcedureWrite};
use super::{Procedures, RunningProcedure, removal};
use crate::registry::{Registry, SCHEDULERS_MAX};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{
    AGENTS_MAX, AT_ONCE_MAX, DrainOrder, HostOrder, MOVES_MAX, RebalanceOrder, RemovalOrder,
    RemovedHost, SUBJECTS_MAX,
};
use tepui_core::message::operator::{Refusal, Request};
use tepui_core::procedure::{Outcome, Phase, Procedure, ProcedureId, RUNNING_MAX, Start};
use tepui_core::wire;

/// The maximum size of an encoded order. With its record, it fits into the smallest batch.
const ORDER_BYTES_MAX: usize = 384 << 10;

/// The maximum length of a subject or an author, in characters.
const NAME_CHARS_MAX: usize = 255;

/// What a request stores before it is answered. `None` if it has taken effect before.
type Decision = Result<Option<ProcedureWrite>, Refusal>;

/// Why the procedure cannot be cancelled any more.
pub(super) fn why_too_late(running: &RunningProcedure) -> Option<&'static str> {
    match (running.record.stage, &running.order) {
        (HostStage::Marking | HostStage::Waiting, HostOrder::Drain(_)) => {
            Some("the master is stopping the remaining tasks. Afterwards, run `tepui reactivate`")
        }
        (HostStage::RemovingMaster, _) => Some("the host's master is being removed"),
        (HostStage::Revoking, _) => Some("the host is being revoked"),
        _ => None,
    }
}

fn conflict(other: &ProcedureId, subject: &str) -> Refusal {
    Refusal::Conflict(format!(
        "the operation {other} uses {subject}. Wait with `tepui operations watch {other}`, or run \
         `tepui operations cancel {other}`"
    ))
}

fn shortened(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

impl Procedures {
    pub(super) fn on_request(&self, request: Request, cx: &Context<'_>) -> Decision {
        match request {
            Request::StartProcedure { start, order } => self.start(start, *order, cx),
            Request::CancelProcedure { id, reactivate } => self.cancel(&id, reactivate, cx),
            other => unreachable!("{} is not about a procedure", other.name()),
        }
    }

    /// If the next request is a start beyond [`RUNNING_MAX`], ends the oldest drain that only
    /// waits. So any number of agents can be draining. Returns whether it stores that.
    pub(super) fn make_way(&mut self, cx: &mut Context<'_>) -> bool {
        let Some((_, Request::StartProcedure { start, .. })) = self.queue.front() else {
            return false;
        };
        if self.running.len() < RUNNING_MAX || self.find(&start.id).is_some() {
            return false;
        }
        let waiting = self.running.values().filter(|one| !one.holds_agents());
        let Some(oldest) = waiting.min_by_key(|one| one.record.procedure.started_at) else {
            return false;
        };
        let mut record = oldest.record.clone();
        let text = "Too many operations were running, so this one no longer waits. The drain \
                    continues: see `tepui agents`.";
        let at = cx.now.wall;
        record.procedure.finish(at, Outcome::Cancelled, text);
        self.write(ProcedureWrite::of(record), cx);
        true
    }

    fn find(&self, id: &ProcedureId) -> Option<&Procedure> {
        let running = self.running.get(id).map(|one| &one.record.procedure);
        running.or_else(|| self.ended.iter().find(|one| one.id == *id))
    }

    fn start(&self, mut start: Start, order: HostOrder, cx: &Context<'_>) -> Decision {
        start.author = start.author.as_deref().map(shortened);
        if let Some(known) = self.find(&start.id) {
            let running = self.running.get(&start.id);
            let is_repeated = known.kind == order.kind()
                && known.author == start.author
                && running.is_none_or(|running| running.order == order);
            if is_repeated {
                return Ok(None);
            }
            let why = format!(
                "another operation has the id {}: choose a new one",
                start.id
            );
            return Err(Refusal::Conflict(why));
        }
        check_support(cx.registry)?;
        if self.running.len() >= RUNNING_MAX {
            return Err(Refusal::Busy(format!(
                "{RUNNING_MAX} operations are running: see `tepui operations`, and try again later"
            )));
        }
        if wire::encoded_len(&order) > ORDER_BYTES_MAX {
            let why = format!("an operation can have at most {ORDER_BYTES_MAX} bytes: split it");
            return Err(Refusal::Invalid(why));
        }
        let (subjects, stage) = match &order {
            HostOrder::Drain(drain) => (check_drain(drain, cx)?, HostStage::Checking),
            HostOrder::Remove(removal) => (check_removal(removal, cx)?, HostStage::Checking),
            HostOrder::Rebalance(plan) => (check_rebalance(plan, cx)?, HostStage::Choosing),
        };
        self.check_conflicts(&order, cx)?;
        let subjects = subjects.iter().take(SUBJECTS_MAX);
        let subjects = subjects.map(|name| shortened(name)).collect();
        let phase = Phase::Replacing;
        let procedure = Procedure::new(start, order.kind(), subjects, phase, cx.now.wall);
        Ok(Some(ProcedureWrite {
            order: Some(order),
            ..ProcedureWrite::of(HostRecord::new(procedure, stage))
        }))
    }

    fn check_conflicts(&self, order: &HostOrder, cx: &Context<'_>) -> Result<(), Refusal> {
        let agents = order.agents();
        for (id, running) in self.running.iter().filter(|(_, one)| one.holds_agents()) {
            if let Some(agent_id) = running.order.agents().intersection(&agents).next() {
                return Err(conflict(id, &cx.name(agent_id)));
            }
            if let (HostOrder::Remove(new), HostOrder::Remove(other)) = (order, &running.order)
                && new.host == other.host
                && new.host != RemovedHost::Anonymous(None)
            {
                return Err(conflict(id, &other.name));
            }
        }
        // A rebalance leaves the agents in use, and moves no task with a volume.
        if !matches!(order, HostOrder::Rebalance(_))
            && let Some((agent_id, id)) = cx.busy_agent(&|id| agents.contains(id))
        {
            return Err(conflict(id, &cx.name(agent_id)));
        }
        Ok(())
    }

    fn cancel(&self, id: &ProcedureId, reactivate: bool, cx: &Context<'_>) -> Decision {
        let Some(running) = self.running.get(id) else {
            return match self.find(id).and_then(|known| known.end.as_ref()) {
                Some(end) if end.outcome == Outcome::Cancelled => Ok(None),
                Some(_) => Err(Refusal::Conflict(format!("{id} has ended already"))),
                None => Err(Refusal::NotFound(format!(
                    "there is no operation {id}: see `tepui operations`"
                ))),
            };
        };
        if let Some(why) = why_too_late(running) {
            let why = format!("it is too late to cancel {id}: {why}");
            return Err(Refusal::Conflict(why));
        }
        let mut record = running.record.clone();
        let text = match record.stage {
            HostStage::Reactivating => return Ok(None),
            HostStage::Checking => "Cancelled. Nothing was changed.",
            HostStage::Choosing | HostStage::Moving => {
                "Cancelled. The remaining tasks stay where they are."
            }
            _ if reactivate => {
                record.enter(HostStage::Reactivating, running.age(cx.now));
                return Ok(Some(ProcedureWrite::of(record)));
            }
            HostStage::Marking | HostStage::Waiting => {
                "Cancelled. The host is not removed, but a drain that has begun continues. \
                 Afterwards, repeat the command, or run `tepui reactivate`."
            }
            _ => {
                "Cancelled. The agents stay deactivated: repeat the command, or run `tepui \
                 reactivate`."
            }
        };
        let at = cx.now.wall;
        record.procedure.finish(at, Outcome::Cancelled, text);
        Ok(Some(ProcedureWrite::of(record)))
    }
}

pub(super) fn check_support(registry: &Registry) -> Result<(), Refusal> {
    if store::is_available(registry) {
        return Ok(());
    }
    Err(Refusal::Unsupported(format!(
        "operations need one of the {SCHEDULERS_MAX} records for replicated schedulers: free one \
         with `tepui forget-scheduler`"
    )))
}

fn check_known(id: &AgentId, cx: &Context<'_>) -> Result<(), Refusal> {
    match cx.info(id) {
        Some(_) => Ok(()),
        None => Err(Refusal::NotFound(format!(
            "there is no agent {id}: see `tepui agents`"
        ))),
    }
}

fn check_agents(order: &DrainOrder, cx: &Context<'_>) -> Result<(), Refusal> {
    if order.agents.len() > AGENTS_MAX {
        let why = format!("a drain can have at most {AGENTS_MAX} agents: split it");
        return Err(Refusal::Invalid(why));
    }
    for id in &order.agents {
        check_known(id, cx)?;
        if cx.has_maintenance(id) {
            return Err(Refusal::Invalid(format!(
                "{} has planned maintenance, and cannot be drained. Cancel that first: see `tepui \
                 maintenance`",
                cx.name(id)
            )));
        }
    }
    Ok(())
}

/// Validates the order, and returns its subjects. So do the next two functions.
fn check_drain(order: &DrainOrder, cx: &Context<'_>) -> Result<Vec<String>, Refusal> {
    if order.agents.is_empty() {
        return Err(Refusal::Invalid("a drain needs an agent".into()));
    }
    check_agents(order, cx)?;
    let names: BTreeSet<String> = order.agents.iter().map(|id| cx.name(id)).collect();
    Ok(names.into_iter().collect())
}

fn check_removal(order: &RemovalOrder, cx: &Context<'_>) -> Result<Vec<String>, Refusal> {
    if order.drain.config.mark_gone || order.lost.len() > AGENTS_MAX {
        return Err(Refusal::Invalid(format!(
            "a removal marks at most {AGENTS_MAX} lost agents gone, and its drain marks none"
        )));
    }
    check_agents(&order.drain, cx)?;
    order.lost.iter().try_for_each(|id| check_known(id, cx))?;
    let name = &shortened(&order.name);
    if let RemovedHost::Joined(host) = order.host {
        if !cx.registry.access().hosts.contains_key(&host) {
            let why = format!("there is no host {host}: see `tepui hosts`");
            return Err(Refusal::NotFound(why));
        }
        let is_foreign = |id: &&AgentId| {
            let owner = cx.info(id).and_then(|info| info.host);
            owner.is_some_and(|owner| owner != host.0)
        };
        if let Some(id) = order
            .drain
            .agents
            .iter()
            .chain(&order.lost)
            .find(is_foreign)
        {
            let why = format!("the agent {id} does not belong to {name}");
            return Err(Refusal::Invalid(why));
        }
    }
    if let Some(id) = removal::unlisted_agents(order, cx).first() {
        return Err(Refusal::Conflict(format!(
            "{name} has the agent {id}, which the preview has not shown. Repeat the command"
        )));
    }
    let master = removal::master_of(order, cx);
    match master.and_then(|master| removal::why_needed(master, cx)) {
        Some(why) => Err(Refusal::Conflict(why)),
        None => Ok(vec![name.clone()]),
    }
}

fn check_rebalance(order: &RebalanceOrder, cx: &Context<'_>) -> Result<Vec<String>, Refusal> {
    if !(1..=MOVES_MAX).contains(&order.moves.len()) || !(1..=AT_ONCE_MAX).contains(&order.at_once)
    {
        return Err(Refusal::Invalid(format!(
            "a rebalance needs 1 to {MOVES_MAX} moves, of which 1 to {AT_ONCE_MAX} run at a time"
        )));
    }
    let schedulers = cx.schedulers();
    let mut apps = BTreeSet::new();
    for one in &order.moves {
        check_known(&one.from, cx)?;
        check_known(&one.to, cx)?;
        if one.from == one.to {
            let why = format!("a task cannot move from {} to the same agent", one.from);
            return Err(Refusal::Invalid(why));
        }
        let id = &one.framework_id;
        if !schedulers.iter().any(|known| known.framework_id == id) {
            let why = format!("the framework {id} is not an app scheduler: see `tepui frameworks`");
            return Err(Refusal::NotFound(why));
        }
        apps.insert(one.app.clone());
    }
    Ok(apps.into_iter().collect())
}
