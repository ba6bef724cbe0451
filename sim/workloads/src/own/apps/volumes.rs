//! Executes the steps that move and restore volumes. The scheduler runs its real procedures, and
//! only the copies between agents and the uploads are simulated.

use super::{AppUsers, Context, Due, Label, refusal};
use crate::agent_calls::{AgentCalls, AgentIo, agent_reports};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AgentCall, AgentError, AgentErrorKind, AgentRequest, AgentResponse, Answer, GroupVolume,
    PathId, ProcedureOrder, ProcedureRequest, Request, RestoreSource, Services, Version,
    VolumeProcedure, VolumeSet, VolumeState, VolumeWork,
};
use tepui_core::ids::AgentId;
use tepui_core::procedure::{Outcome, Phase, ProcedureId, Start, TIMEOUT_MAX};
use tepui_core::resources::{Resource, Scalar};
use tepui_sim::units::show_duration;
use tepui_workload::reservation_key;

/// How often the running operations and their calls to agents are examined.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What a step does to a volume. Agents have the names of their nodes, such as `agent-2`.
#[derive(Debug)]
pub enum VolumeAction {
    /// Moves it to this agent.
    Move(String),
    /// Replaces it by an upload, on this agent or on one that the scheduler chooses.
    Restore(Option<String>),
}

/// A scenario step that starts an operation on a volume.
#[derive(Debug)]
pub struct VolumeOrder {
    /// What to do.
    pub action: VolumeAction,
    /// The named volume, or the app that has the volume.
    pub owner: PathId,
    /// The agent that has the app's volume.
    pub from: Option<String>,
    /// How long the copy or upload of one volume takes.
    pub copy_takes: Duration,
    /// The time limit for each wait.
    pub timeout: Duration,
    /// Whether the run passes even if the operation does not succeed.
    pub may_fail: bool,
}

/// A step whose operation has not ended.
#[derive(Debug)]
struct Open {
    /// The name of the step, such as `move_volume /shop/data`.
    name: String,
    since: Duration,
    copy_takes: Duration,
    may_fail: bool,
    /// The last phase that was seen.
    phase: Option<Phase>,
    upload_ends: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct Volumes {
    started: u32,
    open: BTreeMap<ProcedureId, Open>,
    calls: Option<AgentCalls>,
    /// The keys of the spares that have received their data.
    filled: BTreeSet<Arc<str>>,
    /// Whether a [`Due::Operations`] wake-up is scheduled.
    is_watching: bool,
    /// The versions of the named volumes that already lacked space in the snapshot.
    excused: BTreeSet<(PathId, Version)>,
}

/// The agents' side of the operations.
struct Hosts<'h, 'a> {
    cx: &'h Context<'a>,
    open: &'h BTreeMap<ProcedureId, Open>,
    filled: &'h mut BTreeSet<Arc<str>>,
    missing: &'h BTreeSet<Arc<str>>,
}

fn failure(kind: AgentErrorKind, why: &str) -> AgentError {
    let why = why.into();
    AgentError { kind, why }
}

impl Hosts<'_, '_> {
    /// The name of the agent's node.
    fn reach(&self, agent_id: &AgentId) -> Result<&str, AgentError> {
        let node = self.cx.usable_agents().get(agent_id).copied();
        node.ok_or_else(AgentError::no_response)
    }

    /// Fails unless the agent responds, and has the volumes with their data.
    fn find(&self, volumes: &VolumeSet) -> Result<(), AgentError> {
        let kept = self.cx.reserved_on(self.reach(&volumes.agent.id)?);
        let is_own = |item: &Resource| {
            item.kind.volume().is_some() && reservation_key(item) == Some(&volumes.key)
        };
        if !kept.is_some_and(|kept| kept.iter().any(is_own)) {
            return Err(failure(AgentErrorKind::NotReady, "it has no such volume"));
        }
        if self.missing.contains(&volumes.key) {
            return Err(failure(AgentErrorKind::Other, "the data is missing"));
        }
        Ok(())
    }

    fn inspect(&self, volumes: &VolumeSet) -> Result<AgentResponse, AgentError> {
        self.find(volumes)?;
        let is_filled = self.filled.contains(&volumes.key);
        Ok(AgentResponse::Inspected { is_filled })
    }
}

impl AgentIo for Hosts<'_, '_> {
    fn duration_of(&mut self, request: &AgentRequest) -> Duration {
        let AgentRequest::Fill(transfer, _) = request else {
            return Duration::ZERO;
        };
        let open = self.open.get(&transfer.procedure);
        open.map_or(Duration::ZERO, |open| open.copy_takes)
    }

    fn answer(&mut self, call: &AgentCall) -> Result<AgentResponse, AgentError> {
        match &call.request {
            AgentRequest::Inspect(volumes) => self.inspect(volumes),
            AgentRequest::InspectAndReach(volumes, source) => {
                let inspected = self.inspect(volumes)?;
                match self.reach(&source.id) {
                    Ok(_) => Ok(inspected),
                    Err(_) => Err(failure(AgentErrorKind::Other, "it cannot reach the source")),
                }
            }
            AgentRequest::ExportVolumes { volumes, .. } => {
                self.find(volumes)?;
                Ok(AgentResponse::Ticket(format!("ticket-{}", call.id)))
            }
            AgentRequest::Fill(transfer, export) => {
                self.find(&transfer.spare)?;
                if self.reach(&export.source.id).is_err() {
                    return Err(failure(AgentErrorKind::OfSource, "the transfer broke off"));
                }
                self.filled.insert(Arc::clone(&transfer.spare.key));
                Ok(AgentResponse::Done)
            }
            AgentRequest::ListBackups
            | AgentRequest::VerifyBackup(_)
            | AgentRequest::InPlace(..)
            | AgentRequest::CheckData(..)
            | AgentRequest::DeleteBackup(_)
            | AgentRequest::ExportBackup(_)
            | AgentRequest::StoreBackup { .. }
            | AgentRequest::Exchange { .. } => {
                unreachable!("these steps use no backup, and convert no volume")
            }
        }
    }
}

fn agent_id(cx: &Context<'_>, name: &str) -> Result<AgentId, String> {
    let id = cx.node(name).and_then(|node| cx.agent_id(node));
    id.cloned().ok_or_else(|| format!("{name} does not run"))
}

/// The key of the one attached volume of an app that a step refers to.
fn own_volume(
    cx: &Context<'_>,
    leader: &Services,
    order: &VolumeOrder,
) -> Result<Arc<str>, String> {
    let app = &order.owner;
    let mut all = leader.volumes();
    all.retain(|one| one.definition.app.id == *app && one.state == VolumeState::Attached);
    if let Some(name) = &order.from {
        // A lost agent has no id any more, but still has its host name.
        let node = cx.node(name);
        let mut infos = cx.agents().zip(1..);
        let info = infos.find(|(_, number)| cx.node(&format!("agent-{number}")) == node);
        all.retain(|one| {
            let both = one.agent.as_ref().zip(info);
            both.is_some_and(|(agent, (info, _))| {
                agent.hostname == info.hostname && agent.port == info.port
            })
        });
    }
    match &all[..] {
        [only] => Ok(Arc::clone(&only.key)),
        [] => Err(format!("{app} has no such volume")),
        _ => Err(format!("{app} has several volumes: choose one with `from`")),
    }
}

fn work_of(cx: &Context<'_>, leader: &Services, order: &VolumeOrder) -> Result<VolumeWork, String> {
    let owner = order.owner.clone();
    Ok(match &order.action {
        VolumeAction::Move(to) if owner.is_named_volume() => VolumeWork::MoveNamed {
            volume: owner,
            to: agent_id(cx, to)?,
        },
        VolumeAction::Move(to) => VolumeWork::Move {
            volume: own_volume(cx, leader, order)?,
            to: agent_id(cx, to)?,
        },
        VolumeAction::Restore(to) => VolumeWork::Restore {
            app: owner,
            from: RestoreSource::Upload,
            agent: to.as_ref().map(|to| agent_id(cx, to)).transpose()?,
            replace: match order.from {
                Some(_) => Some(vec![own_volume(cx, leader, order)?]),
                None => None,
            },
        },
    })
}

/// The named volumes that have no agent yet, or less space than they ask for.
fn without_space(leader: &Services) -> Vec<(PathId, Version)> {
    let views = leader.named_volumes();
    if views.is_empty() {
        return Vec::new();
    }
    let volumes = leader.volumes();
    let sizes: BTreeMap<&Arc<str>, &[Scalar]> =
        volumes.iter().map(|one| (&one.key, &*one.sizes)).collect();
    let mut lacking = Vec::new();
    for view in views {
        let Some(definition) = &view.definition else {
            continue;
        };
        let wanted = GroupVolume::of(&definition.app).size_mib.unwrap_or(0);
        let size = view.key.as_ref().and_then(|key| sizes.get(key)?.first());
        if size.is_none_or(|size| size.milli().unsigned_abs() / 1000 < wanted) {
            lacking.push((view.id, definition.version));
        }
    }
    lacking
}

impl Volumes {
    /// Exempts the volumes that lack space. Call this when a run from a snapshot is ready for its
    /// steps.
    pub fn excuse(&mut self, leader: &Services) {
        self.excused.extend(without_space(leader));
    }

    /// Describes an operation that has not ended, or a named volume that lacks its space.
    pub fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let (leader, now) = cx.leader().zip(cx.leader_now())?;
        if let Some((id, open)) = self.open.first_key_value() {
            let procedure = leader.procedure(now, id);
            let why = procedure.and_then(|one| one.view.waits_for);
            let why = why.map_or_else(String::new, |why| format!(". {why}"));
            return Some(format!("{} is not done{why}", open.name));
        }
        let mut lacking = without_space(leader).into_iter();
        let (id, _) = lacking.find(|one| !self.excused.contains(one))?;
        let why = leader.why(now, &id);
        let why = why.map_or_else(String::new, |why| format!(". {why}"));
        Some(format!("the volume {} lacks its space{why}", id.shown()))
    }
}

impl AppUsers {
    pub(super) fn begin_operation(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        order: &VolumeOrder,
        since: Duration,
    ) {
        let name = match order.action {
            VolumeAction::Move(_) => format!("move_volume {}", order.owner.shown()),
            VolumeAction::Restore(_) => format!("restore_volume {}", order.owner.shown()),
        };
        cx.note(|| name.clone());
        let masters = cx.leading().ok_or_else(|| "no master leads".to_owned());
        let planned = masters.and_then(|leading| Ok((leading, work_of(cx, leader, order)?)));
        let (leading, work) = match planned {
            Ok(both) => both,
            Err(why) => {
                let found = format!("refused: {why}");
                return self.changes.record(cx, name, found, !order.may_fail);
            }
        };
        self.volumes.started += 1;
        let id = ProcedureId::of(work.kind(), self.volumes.started);
        let open = Open {
            name,
            since,
            copy_takes: order.copy_takes,
            may_fail: order.may_fail,
            phase: None,
            upload_ends: None,
        };
        self.volumes.open.insert(id.clone(), open);
        let start = ProcedureOrder {
            start: Start {
                id: id.clone(),
                author: None,
                timeout: TIMEOUT_MAX,
            },
            work,
            wait: order.timeout,
            force: false,
            dry_run: false,
            keeps_set_id: true,
            agents: agent_reports(leading),
            missing: self.script.defects.missing_volumes.clone(),
        };
        let request = Request::Procedures(ProcedureRequest::Start(Arc::new(start)));
        self.requests.push(cx, Label::Operation(id), request);
    }

    /// Handles the answer to the start of an operation.
    pub(super) fn on_operation_started(
        &mut self,
        cx: &mut Context<'_>,
        id: &ProcedureId,
        answer: Result<Answer, String>,
    ) {
        let why = match answer {
            Ok(Ok(_)) => {
                cx.occur("operation-started");
                return self.plan_operations(cx);
            }
            Ok(Err(error)) => refusal(&error),
            Err(why) => why,
        };
        if let Some(open) = self.volumes.open.remove(id) {
            let found = format!("refused: {why}");
            self.changes.record(cx, open.name, found, !open.may_fail);
        }
    }

    fn plan_operations(&mut self, cx: &mut Context<'_>) {
        if !self.volumes.open.is_empty() && !self.volumes.is_watching {
            self.volumes.is_watching = true;
            self.plan(cx, LOOK_EVERY, Due::Operations);
        }
    }

    /// Plays the scheduler's driver, the agents and the clients of the running operations.
    pub(super) fn attend_operations(&mut self, cx: &mut Context<'_>) {
        self.volumes.is_watching = false;
        if let Some(((leader, term), now)) = cx.leader().zip(cx.term()).zip(cx.leader_now())
            && cx.is_stored()
        {
            self.call_agents(cx, leader, term);
            for id in Vec::from_iter(self.volumes.open.keys().cloned()) {
                if let Some(procedure) = leader.procedure(now, &id) {
                    self.follow(cx, &procedure, term);
                }
            }
        }
        self.plan_operations(cx);
    }

    fn call_agents(&mut self, cx: &mut Context<'_>, leader: &Services, term: u64) {
        let volumes = &mut self.volumes;
        volumes.calls.take_if(|calls| calls.term != term);
        let calls = volumes
            .calls
            .get_or_insert_with(|| AgentCalls::new(term, "marathon"));
        calls.jobs.set_transfers(leader.transfers());
        let mut hosts = Hosts {
            cx,
            open: &volumes.open,
            filled: &mut volumes.filled,
            missing: &self.script.defects.missing_volumes,
        };
        for request in calls.advance(hosts.cx.now(), &mut hosts) {
            cx.request_in(term, request);
        }
    }

    fn follow(&mut self, cx: &mut Context<'_>, procedure: &VolumeProcedure, term: u64) {
        let record = &procedure.view.procedure;
        let Some(open) = self.volumes.open.get_mut(&record.id) else {
            return;
        };
        if let Some(end) = &record.end {
            let took = show_duration(cx.now() - open.since);
            let found = match end.outcome {
                Outcome::Succeeded => format!("done after {took}"),
                other => format!("{} after {took}: {}", other.name(), end.text),
            };
            let is_broken = end.outcome != Outcome::Succeeded && !open.may_fail;
            let name = std::mem::take(&mut open.name);
            self.volumes.open.remove(&record.id);
            self.changes.record(cx, name, found, is_broken);
            return cx.occur("operation-ended");
        }
        if open.phase.replace(record.phase) != Some(record.phase) {
            match record.phase {
                Phase::Stopping => cx.occur("operation-stopping"),
                Phase::Copying | Phase::Uploading => cx.occur("operation-copying"),
                _ => {}
            }
        }
        let Some(spare) = &procedure.upload else {
            return;
        };
        // An upload that breaks off starts again, unless its lease has expired by then.
        if !cx.usable_agents().contains_key(&spare.agent.id) {
            open.upload_ends = None;
            return;
        }
        let id = record.id.clone();
        let request = if cx.now() < *open.upload_ends.get_or_insert(cx.now() + open.copy_takes) {
            ProcedureRequest::Renew(id)
        } else {
            self.volumes.filled.insert(Arc::clone(&spare.key));
            ProcedureRequest::Uploaded(id)
        };
        cx.request_in(term, Request::Procedures(request));
    }
}
