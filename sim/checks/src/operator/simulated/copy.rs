//! Starts the scheduler's procedures for moves and restores, plays the client of an upload, and
//! tracks which spares have really received data.

use super::agents::{CallResult, failure};
use super::apps::path;
use super::checks::has_user;
use super::observe::has_volume;
use super::orders::agent_id;
use super::rescuable::{Input, Rescuable};
use super::{Context, LOOK_EVERY, SimulatedOperator};
use crate::operator::model::{Order, Overview, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::procedure::{ProcedureId, Start};
use tepui_services::{
    AgentError, AgentErrorKind, AgentReport, AgentResponse, ExchangedVolume, Presence,
    ProcedureOrder, ProcedureRequest, Request, RestoreSource, Services, Transfer, TransferStep,
    UnusedResources, VolumeSet, VolumeWork,
};
use tepui_workload::Agent;

/// The time from the start of a procedure to its deadline.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The simulated agents never refuse a volume for lack of resources before their offer does.
const PLENTY: UnusedResources = UnusedResources {
    cpus: 1 << 40,
    mem: 1 << 40,
    disk: 1 << 40,
    gpus: 0,
};

#[derive(Debug, Default)]
pub(super) struct Copies {
    started: u32,
    /// The procedures that the operator is going to cancel, each with the time.
    cancels: Vec<(Duration, ProcedureId)>,
    /// The spares that have received all their data, until their swap is stored.
    filled: BTreeMap<VolumeId, Filled>,
    /// What the agents have recorded about exchanges, by the key of the spare.
    exchanges: BTreeMap<VolumeId, Exchange>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exchange {
    Done,
    /// The exchange was undone or has never happened, and is refused from now on.
    Forbidden,
}

#[derive(Debug)]
struct Filled {
    host: String,
    /// The swap, as the order that has the same effect on the data.
    swap: Order,
    is_seen_attached: bool,
}

impl Copies {
    pub fn is_filled(&self, spare: &str) -> bool {
        self.filled.contains_key(spare)
    }
}

fn input(request: ProcedureRequest) -> Input {
    Input::Request(Request::Procedures(request))
}

impl SimulatedOperator {
    /// Starts the procedure for a move or a restore. Ignores other orders.
    pub(super) fn start_copy(&mut self, cx: &mut Context<'_>, order: &Order, seen: &Overview) {
        let Some(work) = self.work_of(cx, order, seen) else {
            return;
        };
        self.copies.started += 1;
        let id = ProcedureId::of(work.kind(), self.copies.started);
        if let Order::MoveVolume {
            interrupted_after: Some(steps),
            ..
        } = order
        {
            let at = cx.now() + LOOK_EVERY * (2 * *steps as u32 + 1);
            self.copies.cancels.push((at, id.clone()));
        }
        let order = ProcedureOrder {
            start: Start {
                id,
                author: None,
                timeout: TIMEOUT,
            },
            work,
            wait: TIMEOUT,
            force: true,
            dry_run: false,
            keeps_set_id: true,
            agents: self.agent_reports(cx),
            missing: BTreeSet::from_iter(self.unmounted.keys().map(|key| key.as_str().into())),
        };
        self.send(cx, None, input(ProcedureRequest::Start(Arc::new(order))));
    }

    fn work_of(&mut self, cx: &Context<'_>, order: &Order, seen: &Overview) -> Option<VolumeWork> {
        let agent_on = |name: &str| {
            let host = seen.hosts.iter().find(|one| one.name == name)?;
            Some(agent_id(host.agent_id.as_ref()?))
        };
        match order {
            Order::MoveVolume { volume, to, .. } => Some(VolumeWork::Move {
                volume: volume.as_str().into(),
                to: agent_on(to)?,
            }),
            Order::Restore { volume, on } => {
                let statuses = cx.leader()?.services()?.backup_statuses();
                let mut own = statuses.iter().filter(|one| *one.volume == **volume);
                let has_backup = own.any(|status| status.newest.is_some());
                let from = match has_backup && self.rng.chance(2, 3) {
                    true => RestoreSource::NewestBackup,
                    false => RestoreSource::Upload,
                };
                Some(VolumeWork::Restore {
                    app: path(seen.volume(volume)?.workload),
                    from,
                    agent: Some(agent_on(on)?),
                    replace: Some(vec![volume.as_str().into()]),
                })
            }
            _ => None,
        }
    }

    /// The agents that are registered with the leading master.
    fn agent_reports(&self, cx: &Context<'_>) -> Vec<AgentReport> {
        let marks = cx.leading().map(|leading| &leading.operator_state().marks);
        let mut reports = Vec::new();
        for (id, host) in cx.usable_agents() {
            let (presence, state) = match marks.is_some_and(|marks| marks.contains_key(id)) {
                true => (Presence::Inactive, "deactivated"),
                false => (Presence::InUse, "in use"),
            };
            let agent = Agent {
                id: id.clone(),
                hostname: host.into(),
                port: 0,
                attributes: Vec::new(),
                domain: None,
                is_remote: false,
            };
            reports.push(AgentReport {
                agent: Arc::new(agent),
                name: host.into(),
                presence,
                state: state.into(),
                unused: PLENTY,
            });
        }
        reports
    }

    /// Plays the clients of the running procedures: they upload files, and cancel.
    pub(super) fn attend_copies(&mut self, cx: &mut Context<'_>) {
        let leader = cx.leader().and_then(Rescuable::services);
        let Some(((leader, term), now)) = leader.zip(cx.term()).zip(cx.leader_now()) else {
            return;
        };
        let time = cx.now();
        for (_, id) in self.copies.cancels.extract_if(.., |(at, _)| *at <= time) {
            cx.request_in(term, input(ProcedureRequest::Cancel(id)));
        }
        if !cx.is_stored() {
            return;
        }
        for procedure in leader.procedures(now) {
            let Some(spare) = &procedure.upload else {
                continue;
            };
            let id = procedure.view.procedure.id;
            if self.find(cx, spare).is_ok() && self.rng.chance(1, 2) {
                self.record_filled(cx, &id, spare);
                cx.request_in(term, input(ProcedureRequest::Uploaded(id)));
            } else {
                cx.request_in(term, input(ProcedureRequest::Renew(id)));
            }
        }
    }

    /// Ends the transfer of a volume or a backup into a spare.
    pub(super) fn fill(&mut self, cx: &Context<'_>, transfer: &Transfer) -> CallResult {
        self.find(cx, &transfer.spare)?;
        if self.copies.is_filled(&transfer.spare.key) {
            return Err(failure(AgentErrorKind::NotReady, "the volume is not empty"));
        }
        let source = match &transfer.step {
            TransferStep::CopyVolumes(source) => {
                if has_user(cx, &source.agent.hostname, &source.key) {
                    return Err(failure(AgentErrorKind::NotReady, "a task uses the volume"));
                }
                self.find(cx, source)
            }
            TransferStep::CopyBackup(backup) => self.find_backup(&backup.agent, &backup.label.id),
            TransferStep::Check(_)
            | TransferStep::LoadBackup(..)
            | TransferStep::CheckData(_)
            | TransferStep::ConfirmUpload
            | TransferStep::Exchange(_)
            | TransferStep::ExchangeBack(_) => {
                unreachable!("it copies nothing")
            }
        };
        if source.is_err() || self.is_truncated() {
            return Err(failure(
                AgentErrorKind::OfSource,
                "the archive is truncated",
            ));
        }
        self.record_filled(cx, &transfer.procedure, &transfer.spare);
        Ok(AgentResponse::Done)
    }

    /// Exchanges the directories of a volume and a spare, or undoes that. The response may be
    /// lost afterwards.
    pub(super) fn exchange(
        &mut self,
        cx: &Context<'_>,
        transfer: &Transfer,
        from: &ExchangedVolume,
        is_undone: bool,
    ) -> CallResult {
        let spare = &transfer.spare;
        let (key, _) = from.id.rsplit_once('.').expect("it ends with an index");
        let source = VolumeSet {
            key: key.into(),
            ..spare.clone()
        };
        for volumes in [&source, spare] {
            self.find(cx, volumes)?;
            if has_user(cx, &volumes.agent.hostname, &volumes.key) {
                return Err(failure(AgentErrorKind::NotReady, "a task uses the volume"));
            }
        }
        let key = spare.key.to_string();
        if is_undone {
            self.copies.filled.remove(&key);
            self.copies.exchanges.insert(key, Exchange::Forbidden);
        } else {
            match self.copies.exchanges.get(&key) {
                Some(Exchange::Forbidden) => {
                    return Err(failure(AgentErrorKind::Other, "it was undone"));
                }
                Some(Exchange::Done) => {}
                None => {
                    self.record_filled(cx, &transfer.procedure, spare);
                    self.copies.exchanges.insert(key, Exchange::Done);
                }
            }
        }
        if self.is_truncated() {
            return Err(AgentError::no_response());
        }
        let is_in_spare = !is_undone;
        Ok(AgentResponse::Exchanged { is_in_spare })
    }

    fn record_filled(&mut self, cx: &Context<'_>, id: &ProcedureId, spare: &VolumeSet) {
        let leader = cx.leader().and_then(Rescuable::services);
        let procedure = (leader.zip(cx.leader_now())).and_then(|(one, now)| one.procedure(now, id));
        let mut pairs = procedure.iter().flat_map(|procedure| &procedure.volumes);
        let Some((_, replaced)) = pairs.find(|(key, _)| *key == spare.key) else {
            return;
        };
        let filled = Filled {
            host: spare.agent.hostname.clone(),
            swap: Order::TakeBack {
                volume: spare.key.to_string(),
                replace: replaced.as_deref().map(String::from),
            },
            is_seen_attached: false,
        };
        self.copies.filled.insert(spare.key.to_string(), filled);
    }

    /// Lets apps start on the filled spares that the leader has attached. Any other spare counts as
    /// an empty volume. Call this after each step, before its launches are checked.
    pub(super) fn allow_swaps(&mut self, cx: &Context<'_>, leader: &Services) {
        if self.copies.filled.values().all(|one| one.is_seen_attached) {
            return;
        }
        let seen = self.overview(leader);
        for (spare, filled) in &mut self.copies.filled {
            if !filled.is_seen_attached && seen.volume(spare).is_some_and(|one| one.is_attached) {
                filled.is_seen_attached = true;
                self.ledger.allow(&filled.swap, &seen, cx.now());
            }
        }
    }

    /// Requires the data of the spares whose swap is stored. Call this only with stored state.
    pub(super) fn confirm_swaps(&mut self, cx: &mut Context<'_>, seen: &Overview) {
        for (spare, mut filled) in std::mem::take(&mut self.copies.filled) {
            let Some(row) = seen.volume(&spare) else {
                continue;
            };
            if !row.is_attached {
                // A new leader may not know of a swap that its predecessor had made.
                filled.is_seen_attached = false;
                self.copies.filled.insert(spare, filled);
            } else if has_volume(cx, &filled.host, &spare) == Some(true) {
                cx.probe("operator.volume-copied");
                self.ledger.allow(&filled.swap, seen, cx.now());
                super::enforce(cx, self.ledger.write(&spare, &filled.host));
                self.ledger.acknowledge(&filled.swap, seen);
            }
        }
    }
}
