//! The agents export, fill and exchange volumes, and copy their real rows.

use super::rows::{Content, RowSet};
use super::{CALLS, CallResult, Fact, HANGS, Hosts, failed, failure, not_ready, responds};
use crate::site::Context;
use crate::site::driver::view::{has_group_key, key_of};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_apps::{
    AgentCall, AgentError, AgentErrorKind, AgentRequest, AgentResponse, BackupCommand, Export,
    Transfer, TransferStep, VolumeSet,
};
use tepui_core::procedure::ProcedureId;

/// A problem that the simulated hosts have prepared for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    None,
    /// The target cannot connect to the source.
    NoPath,
    /// The source cannot read its data.
    Unreadable,
    /// A transfer breaks off, or the response to an exchange is lost.
    Truncated,
    /// The client reports an upload that has not arrived.
    EmptyUpload,
    /// The upload takes longer than one lease.
    SlowUpload,
    /// The masters report that no agent has free disk space.
    Cramped,
    /// The same for CPUs or memory.
    Busy,
    /// The tasks that start during the operation exit at once.
    Crashes,
}

/// An archive that an agent has agreed to send once.
#[derive(Debug)]
pub(super) struct Ticket {
    /// The key of the volume, or the id of the backup.
    pub origin: String,
    pub content: Content,
    /// How often the agent had started.
    starts: u64,
    /// Whether it waits for a command that never ends.
    hangs: bool,
}

#[derive(Debug, Default)]
pub(super) struct Transfers {
    tickets: BTreeMap<String, Ticket>,
    /// For each spare: whether its exchange is done, or else forbidden.
    exchanges: BTreeMap<String, bool>,
    troubles: BTreeMap<ProcedureId, Trouble>,
}

impl Transfers {
    pub fn hangs(&self, export: &Export) -> bool {
        self.tickets
            .get(&export.ticket)
            .is_some_and(|one| one.hangs)
    }
}

pub(super) fn truncated() -> AgentError {
    failure(AgentErrorKind::OfSource, "the archive is truncated")
}

impl Hosts {
    /// Lets the agents fail an operation in this way.
    pub fn prepare(&mut self, id: ProcedureId, trouble: Trouble) {
        self.transfers.troubles.insert(id, trouble);
    }

    /// Fails if the operation of `transfer` has this trouble.
    fn meet(&mut self, transfer: &Transfer, trouble: Trouble) -> Result<(), AgentError> {
        if self.transfers.troubles.get(&transfer.procedure) != Some(&trouble) {
            return Ok(());
        }
        self.facts
            .push(Fact::MetTrouble(transfer.procedure.clone()));
        Err(failed("the call has failed"))
    }

    /// Whether a transfer of this volume breaks off. None does once all faults are healed.
    pub(super) fn breaks_off(&mut self, cx: &Context<'_>, key: &str) -> bool {
        self.faults.breaks_transfers
            && !cx.is_healed()
            && !has_group_key(key)
            && self.rng.chance(1, 5)
    }

    /// The listed transfer that fills or reads this volume.
    fn transfer_of(&self, key: &str) -> Option<Arc<Transfer>> {
        let mut all = self.calls.transfers.iter();
        let found = all.find(|one| match &one.step {
            TransferStep::Check(Some(source)) | TransferStep::CopyVolumes(source) => {
                *source.key == *key || *one.spare.key == *key
            }
            _ => *one.spare.key == *key,
        });
        found.cloned()
    }

    /// Fails if a process uses a volume that an operation needs for itself.
    fn claim(&mut self, transfer: &Arc<Transfer>, key: &str) -> Result<(), AgentError> {
        if self.users_of(key).next().is_none() {
            return Ok(());
        }
        (self.facts).push(Fact::InUse(Arc::clone(transfer), key.into()));
        Err(not_ready("a task uses the volume"))
    }

    /// Fails if there is a command, and its task does not run.
    pub(super) fn find_runner(&self, command: Option<&BackupCommand>) -> Result<(), AgentError> {
        match command {
            Some(command) if !self.processes.contains_key(&command.task_id) => {
                Err(failed("the task has ended"))
            }
            _ => Ok(()),
        }
    }

    fn is_filled(&self, key: &str) -> bool {
        self.rows.disks.get(key).is_some_and(|one| one.is_filled)
    }

    pub(super) fn issue(
        &mut self,
        cx: &Context<'_>,
        call: &AgentCall,
        origin: &str,
        content: Content,
    ) -> AgentResponse {
        let ticket = format!("{}-{}", cx.now().as_nanos(), call.id);
        let issued = Ticket {
            origin: origin.into(),
            starts: cx.node(&content.host).map_or(0, |node| cx.starts_of(node)),
            hangs: matches!(&call.request,
                AgentRequest::ExportVolumes { command: Some(own), .. } if own.text == HANGS),
            content,
        };
        self.transfers.tickets.insert(ticket.clone(), issued);
        AgentResponse::Ticket(ticket)
    }

    /// Fetches an export to the agent on `host`.
    pub(super) fn fetch(
        &mut self,
        cx: &mut Context<'_>,
        host: &str,
        export: &Export,
    ) -> Result<Ticket, AgentError> {
        let ticket = self.transfers.tickets.remove(&export.ticket);
        let Some(ticket) = ticket.filter(|one| one.content.host == export.source.hostname) else {
            let found = format!("{export:?} is used twice, or on another agent");
            cx.violate(CALLS, found);
            return Err(truncated());
        };
        let source = &ticket.content.host;
        let ends = cx.node(source).zip(cx.node(host));
        let is_intact = ends.is_some_and(|(from, to)| {
            cx.are_linked(from, to) && cx.starts_of(from) == ticket.starts
        });
        if !is_intact || cx.reserved_on(source).is_none() || ticket.hangs {
            return Err(truncated());
        }
        Ok(ticket)
    }

    pub(super) fn inspect(&mut self, cx: &Context<'_>, call: &AgentCall, key: &str) -> CallResult {
        self.find(cx, &call.agent.hostname, key)?;
        if self.rng.chance(1, 5) {
            return Err(not_ready("the volume is being created"));
        }
        let transfer = self.transfer_of(key);
        if let AgentRequest::InspectAndReach(_, source) = &call.request {
            if let Some(transfer) = &transfer {
                self.meet(transfer, Trouble::NoPath)?;
            }
            if !responds(cx, &source.hostname) {
                return Err(failed("it cannot reach the source"));
            }
        }
        if let Some(transfer) = transfer.filter(|one| *one.spare.key != *key) {
            self.meet(&transfer, Trouble::Unreadable)?;
        }
        let is_filled = self.is_filled(key);
        Ok(AgentResponse::Inspected { is_filled })
    }

    pub(super) fn export(
        &mut self,
        cx: &mut Context<'_>,
        call: &AgentCall,
        key: &str,
        is_live: bool,
        command: Option<&BackupCommand>,
    ) -> CallResult {
        let host = &call.agent.hostname;
        self.find(cx, host, key)?;
        let transfer = self.transfer_of(key);
        match transfer.filter(|one| matches!(one.step, TransferStep::CopyVolumes(_))) {
            Some(transfer) if !self.calls.is_backed_up(key) => {
                if is_live {
                    cx.violate(CALLS, format!("tasks may use {key} while it is moved"));
                }
                self.claim(&transfer, key)?;
                if self.rng.chance(1, 5) {
                    return Err(not_ready("its last container is being removed"));
                }
            }
            _ if !is_live && self.users_of(key).next().is_some() => {
                return Err(not_ready("a task uses the volume"));
            }
            Some(_) => {}
            None => {
                (self.facts).push(Fact::BackingUp(key.into(), command.cloned()));
                self.find_runner(command)?;
            }
        }
        let content = self.rows.content(key, host).clone();
        Ok(self.issue(cx, call, key, content))
    }

    /// Puts all its data into the spare of an operation. If `is_chosen`, the operator wants these
    /// rows in place of the current ones.
    pub(super) fn deliver(
        &mut self,
        id: &ProcedureId,
        spare: &VolumeSet,
        rows: RowSet,
        is_chosen: bool,
    ) {
        let host = &spare.agent.hostname;
        *self.rows.content(&spare.key, host) = Content {
            host: host.clone(),
            rows,
            is_chosen,
            is_filled: true,
            ..Content::default()
        };
        self.facts.push(Fact::Delivered(id.clone(), spare.clone()));
    }

    /// Completes a client's upload.
    pub fn upload(&mut self, id: &ProcedureId, spare: &VolumeSet) {
        let rows = RowSet::from([self.rows.new_row()]);
        self.deliver(id, spare, rows, true);
    }

    pub(super) fn fill(
        &mut self,
        cx: &mut Context<'_>,
        transfer: &Arc<Transfer>,
        export: &Export,
    ) -> CallResult {
        let host = &transfer.spare.agent.hostname;
        let key = &*transfer.spare.key;
        let ticket = self.fetch(cx, host, export)?;
        self.find(cx, host, key)?;
        if self.is_filled(key) || self.transfer_of(key).is_none() {
            let found = format!("{key} is filled twice, or is no longer to be filled");
            cx.violate(CALLS, found);
        }
        (self.facts).push(Fact::Reading(Arc::clone(transfer), ticket.origin.clone()));
        if matches!(transfer.step, TransferStep::CopyVolumes(_)) {
            self.claim(transfer, &ticket.origin)?;
        }
        self.meet(transfer, Trouble::Truncated)?;
        if self.breaks_off(cx, key) {
            return Err(truncated());
        }
        if let Some(source) = self.rows.disks.get_mut(&ticket.origin) {
            source.is_copied = true;
        }
        let Content {
            rows, is_chosen, ..
        } = ticket.content;
        self.deliver(&transfer.procedure, &transfer.spare, rows, is_chosen);
        Ok(AgentResponse::Done)
    }

    /// Exchanges the directories of a spare and of the volume with the persistence id `from`, or
    /// undoes that.
    pub(super) fn exchange(
        &mut self,
        cx: &mut Context<'_>,
        transfer: &Arc<Transfer>,
        from: &str,
        is_undone: bool,
    ) -> CallResult {
        let from = key_of(from);
        let host = &transfer.spare.agent.hostname;
        let spare = &*transfer.spare.key;
        (self.facts).push(Fact::Reading(Arc::clone(transfer), from.into()));
        for key in [from, spare] {
            self.find(cx, host, key)?;
        }
        let state = self.transfers.exchanges.get(spare).copied();
        if is_undone {
            if self.rng.chance(1, 3) {
                return Err(AgentError::no_response());
            }
            if state == Some(true) {
                for key in [from, spare] {
                    self.claim(transfer, key)?;
                }
                if !self.rows.rows_of(from).is_empty() {
                    return Err(failed("both volumes have data"));
                }
                cx.probe("site.exchange-undone");
                self.rows.hand_over(spare, from, host);
            }
            self.transfers.exchanges.insert(spare.into(), false);
            return Ok(AgentResponse::Exchanged { is_in_spare: false });
        }
        match state {
            Some(false) => return Err(failed("it is forbidden")),
            Some(true) => {}
            None => {
                self.claim(transfer, from)?;
                // A backup that is reading the volume would end up without its files.
                for id in self.calls.tickets_of_backups() {
                    if let Some(ticket) = self.transfers.tickets.get_mut(id) {
                        ticket.content.is_emptied |= ticket.origin == from;
                    }
                }
                self.rows.hand_over(from, spare, host);
                self.transfers.exchanges.insert(spare.into(), true);
                let id = transfer.procedure.clone();
                self.facts.push(Fact::Delivered(id, transfer.spare.clone()));
            }
        }
        self.meet(transfer, Trouble::Truncated)?;
        Ok(AgentResponse::Exchanged { is_in_spare: true })
    }
}
