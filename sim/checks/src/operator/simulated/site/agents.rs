//! Makes the calls of the scheduler's [`AgentJobs`] to simulated agents, which copy real rows.

use super::super::agents::{CallResult, SCHEDULER, failure};
use super::host_work::is_known;
use super::rows::{Content, RowSet};
use super::tracked::Trouble;
use super::view::{key_of, owner_of, owner_of_key};
use super::watched::Call;
use super::{Context, SiteOperator, Wake, enforce, has_volume, services};
use crate::operator::model::{BackupLedger, Owner, Usage, Work};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::time::{Time, Wall};
use tepui_services::{
    AgentCall, AgentError, AgentErrorKind, AgentJobs, AgentRequest, AgentResponse, BackupCommand,
    BackupCopy, BackupJob, BackupLabel, BackupRequest, Export, GroupVolume, JobEffect, Request,
    Services, StoredBackup, Transfer, TransferStep, VolumeSet,
};

const CALLS: &str = "site.agents-get-the-right-calls";
const TRANSFER_TIME_MAX: Duration = Duration::from_millis(1200);
/// The id of a backup that belongs to another scheduler.
pub(super) const FOREIGN_BACKUP: &str = "foreign";

/// A backup on a disk.
#[derive(Debug)]
pub(super) struct File {
    pub host: String,
    pub stored: StoredBackup,
    pub made_at: Duration,
    rows: RowSet,
}

/// An archive that an agent has agreed to send once.
#[derive(Debug)]
struct Ticket {
    /// The key of the volume, or the id of the backup.
    origin: String,
    /// How often the agent had started.
    starts: u64,
    content: Content,
}

#[derive(Debug)]
struct Driver {
    term: u64,
    jobs: AgentJobs,
    poll: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Agents {
    pub files: BTreeMap<Arc<str>, File>,
    pub ledger: BackupLedger,
    /// Whether the driver must read the leader's transfers.
    pub is_outdated: bool,
    driver: Option<Driver>,
    /// The calls in progress, each with its leader's term, by that term and its id.
    calls: BTreeMap<(u64, u64), AgentCall>,
    tickets: BTreeMap<String, Ticket>,
    transfers: Vec<Arc<Transfer>>,
    copies: Vec<Arc<BackupCopy>>,
    /// For each spare: whether its exchange is done, or else forbidden.
    exchanges: BTreeMap<String, bool>,
}

fn not_ready(why: &str) -> AgentError {
    failure(AgentErrorKind::NotReady, why)
}

fn describe(call: &AgentCall, result: &CallResult) -> String {
    let what = match &call.request {
        AgentRequest::ListBackups => String::from("lists backups"),
        AgentRequest::DeleteBackup(id) => format!("deletes the backup {id}"),
        AgentRequest::ExportBackup(id) => format!("exports the backup {id}"),
        AgentRequest::VerifyBackup(id) => format!("reads the backup {id}"),
        AgentRequest::CheckData(volumes, _) => format!("checks {}", volumes.key),
        AgentRequest::InPlace(repository, _) => format!("works on {}", repository.name()),
        AgentRequest::ExportVolumes { volumes, .. } => format!("exports {}", volumes.key),
        AgentRequest::StoreBackup { label, .. } => {
            format!("stores the backup {} of {}", label.id, label.volume)
        }
        AgentRequest::Inspect(volumes) | AgentRequest::InspectAndReach(volumes, _) => {
            format!("inspects {}", volumes.key)
        }
        AgentRequest::Fill(transfer, _) => format!("fills {}", transfer.spare.key),
        AgentRequest::Exchange { transfer, .. } => format!("exchanges {}", transfer.spare.key),
    };
    let outcome = result.as_ref().map_or_else(|error| &*error.why, |_| "done");
    format!("{} {what}: {outcome}", call.agent.hostname)
}

impl SiteOperator {
    /// Passes the leader's work to its driver. `may_poll` is set at regular intervals.
    pub(super) fn drive_agents(&mut self, cx: &mut Context<'_>, may_poll: bool) {
        let Some((leader, term)) = services(cx).zip(cx.term()) else {
            return;
        };
        let agents = &mut self.agents;
        if agents.driver.as_ref().is_none_or(|one| one.term != term) {
            // An exchange that the previous leader has requested may still arrive.
            let is_exchange =
                |call: &AgentCall| matches!(call.request, AgentRequest::Exchange { .. });
            agents.calls.retain(|_, call| is_exchange(call));
            agents.is_outdated = true;
            agents.driver = Some(Driver {
                term,
                jobs: AgentJobs::new(SCHEDULER),
                poll: None,
            });
        }
        let driver = agents.driver.as_mut().expect("it was set");
        if may_poll && driver.jobs.take_poll(Time::ZERO + cx.now()) {
            agents.is_outdated = true;
            if leader.has_backup_work() {
                let poll = Call::of(Request::Backups(BackupRequest::Poll));
                driver.poll = Some(cx.request_in(term, poll));
            }
        }
        if agents.is_outdated && cx.is_stored() {
            agents.is_outdated = false;
            agents.transfers = leader.transfers();
            driver.jobs.set_transfers(agents.transfers.clone());
            self.take_effects(cx);
        }
    }

    pub(super) fn on_backup_jobs(&mut self, cx: &mut Context<'_>, id: u64, jobs: Vec<BackupJob>) {
        let agents = &mut self.agents;
        let Some(driver) = agents.driver.as_mut().filter(|one| one.poll == Some(id)) else {
            return;
        };
        agents.copies.clear();
        for job in &jobs {
            if let BackupJob::Copy(copy) = job {
                agents.copies.push(Arc::clone(copy));
            }
        }
        driver.jobs.set_backup_jobs(jobs);
        self.take_effects(cx);
    }

    fn take_effects(&mut self, cx: &mut Context<'_>) {
        let Some(driver) = &mut self.agents.driver else {
            return;
        };
        let term = driver.term;
        for effect in driver.jobs.take_effects() {
            match effect {
                JobEffect::Call(call) => {
                    let longest = match call.request {
                        AgentRequest::StoreBackup { .. }
                        | AgentRequest::Fill(..)
                        | AgentRequest::Exchange { .. } => TRANSFER_TIME_MAX,
                        _ => Duration::from_millis(20),
                    };
                    let takes = call.delay + self.rng.between(Duration::ZERO, longest);
                    self.wake_after(cx, takes, Wake::Call(term, call.id));
                    self.agents.calls.insert((term, call.id), *call);
                }
                JobEffect::Abort(id) => {
                    // An exchange that is on its way cannot be stopped.
                    let call = self.agents.calls.get(&(term, id));
                    if !matches!(
                        call.map(|one| &one.request),
                        Some(AgentRequest::Exchange { .. })
                    ) {
                        self.agents.calls.remove(&(term, id));
                    }
                }
                JobEffect::SaveState { .. } => unreachable!("this operator names no place"),
                // Sometimes the work is done, and its result is lost.
                JobEffect::Report(_) if self.rng.chance(1, 10) => {}
                JobEffect::Report(request) => {
                    cx.request_in(term, Call::of(*request));
                }
            }
        }
    }

    pub(super) fn complete_call(&mut self, cx: &mut Context<'_>, term: u64, id: u64) {
        let Some(call) = self.agents.calls.remove(&(term, id)) else {
            return;
        };
        let result = self.answer(cx, &call);
        if !matches!(call.request, AgentRequest::ListBackups) {
            cx.note(|| describe(&call, &result));
        }
        if result.is_err() {
            self.excuse_backup(&call, cx.now());
        }
        if let Some(driver) = self.agents.driver.as_mut().filter(|one| one.term == term) {
            driver.jobs.on_result(id, result, Time::ZERO + cx.now());
            self.take_effects(cx);
        }
    }

    /// Whether the agent on a host runs, and the scheduler's leader can reach it.
    fn responds(cx: &Context<'_>, host: &str) -> bool {
        let pair = cx.node(host).zip(cx.leader_node());
        cx.reserved_on(host).is_some() && pair.is_none_or(|(node, own)| cx.are_linked(node, own))
    }

    fn find(&self, cx: &Context<'_>, host: &str, key: &str) -> Result<(), AgentError> {
        if has_volume(cx, host, key) != Some(true) {
            return Err(not_ready("it has no such volume"));
        }
        if self.weather.hosts[host].is_unmounted {
            return Err(failure(AgentErrorKind::Other, "the data is missing"));
        }
        Ok(())
    }

    /// Fails if the operation of `transfer` has this trouble.
    fn meet(&mut self, transfer: Option<&Transfer>, trouble: Trouble) -> Result<(), AgentError> {
        let one = transfer.and_then(|own| self.operations.get_mut(own.procedure.as_str()));
        match one.filter(|one| one.trouble == trouble) {
            Some(one) => {
                one.has_met_trouble = true;
                Err(failure(AgentErrorKind::Other, "the call has failed"))
            }
            None => Ok(()),
        }
    }

    /// The listed transfer that fills or reads this volume.
    fn transfer_of(&self, key: &str) -> Option<Arc<Transfer>> {
        let mut all = self.agents.transfers.iter();
        let found = all.find(|one| match &one.step {
            TransferStep::Check(Some(source)) | TransferStep::CopyVolumes(source) => {
                *source.key == *key || *one.spare.key == *key
            }
            _ => *one.spare.key == *key,
        });
        found.cloned()
    }

    /// Fails if a process uses a volume that an operation needs for itself. The scheduler must have
    /// waited for that process, unless it cannot know of it.
    fn claim(
        &self,
        cx: &mut Context<'_>,
        transfer: &Transfer,
        key: &str,
    ) -> Result<(), AgentError> {
        let Some(user) = self.users_of(key).next() else {
            return Ok(());
        };
        let is_ordered =
            services(cx).is_some_and(|one| one.transfers().iter().any(|own| **own == *transfer));
        let is_gone = (cx.leading_master()).is_none_or(|one| !is_known(one, &user.agent_id));
        // The scheduler forgets a task that it has given up, and kills it when its agent returns.
        let is_forgotten = !self.is_reachable_since_start(user) && !user.serves(cx.now());
        let is_unknown = is_gone
            || is_forgotten
            || self.rescued_at.is_some()
            || (self.was_torn_down && matches!(owner_of_key(key), Owner::App(_)))
            || self.rows.is_given_up(key);
        if is_ordered && !is_unknown && !matches!(transfer.step, TransferStep::ExchangeBack(_)) {
            let found = format!("{} takes {key} while {user:?} uses it", transfer.procedure);
            cx.violate("operations.copies-wait-for-tasks", found);
        }
        Err(not_ready("a task uses the volume"))
    }

    fn issue(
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
            content,
        };
        self.agents.tickets.insert(ticket.clone(), issued);
        AgentResponse::Ticket(ticket)
    }

    /// Fetches an export to the agent of `call`.
    fn fetch(
        &mut self,
        cx: &mut Context<'_>,
        call: &AgentCall,
        export: &Export,
    ) -> Result<Ticket, AgentError> {
        let truncated = || failure(AgentErrorKind::OfSource, "the archive is truncated");
        let ticket = self.agents.tickets.remove(&export.ticket);
        let Some(ticket) = ticket.filter(|one| one.content.host == export.source.hostname) else {
            cx.violate(
                CALLS,
                format!("{export:?} is used twice, or on another agent"),
            );
            return Err(truncated());
        };
        let source = &ticket.content.host;
        let ends = cx.node(source).zip(cx.node(&call.agent.hostname));
        let is_intact = ends.is_some_and(|(from, to)| {
            cx.are_linked(from, to) && cx.starts_of(from) == ticket.starts
        });
        if !is_intact || cx.reserved_on(source).is_none() {
            return Err(truncated());
        }
        Ok(ticket)
    }

    fn answer(&mut self, cx: &mut Context<'_>, call: &AgentCall) -> CallResult {
        let host = &call.agent.hostname;
        if !SiteOperator::responds(cx, host) {
            return Err(AgentError::no_response());
        }
        match &call.request {
            AgentRequest::ListBackups => Ok(self.listing(cx, host)),
            AgentRequest::DeleteBackup(id) => {
                if self
                    .agents
                    .files
                    .get(id)
                    .is_some_and(|one| one.host == *host)
                {
                    self.check_unneeded(cx, id);
                    self.agents.files.remove(id);
                    // The operator of apps checks the events.
                    self.agents.ledger.report(id);
                    enforce(cx, self.agents.ledger.delete(id));
                }
                Ok(AgentResponse::Done)
            }
            AgentRequest::VerifyBackup(id) => match self.agents.files.get(id) {
                Some(file) if file.host == *host => Ok(AgentResponse::Stored(file.stored.bytes)),
                _ => Err(failure(AgentErrorKind::Other, "it has no such backup")),
            },
            AgentRequest::CheckData(..) => unreachable!("this operator tests no restore"),
            AgentRequest::InPlace(..) => unreachable!("this operator names no place"),
            AgentRequest::ExportBackup(id) => {
                let file = self.agents.files.get(id).filter(|one| one.host == *host);
                let Some(rows) = file.map(|file| file.rows.clone()) else {
                    return Err(failure(AgentErrorKind::Other, "it has no such backup"));
                };
                let content = Content {
                    host: host.clone(),
                    rows,
                    is_chosen: true,
                    ..Content::default()
                };
                Ok(self.issue(cx, call, id, content))
            }
            AgentRequest::ExportVolumes {
                volumes,
                is_live,
                command,
            } => self.export(cx, call, volumes, *is_live, command.as_ref()),
            AgentRequest::StoreBackup { label, export, .. } => self.store(cx, call, label, export),
            AgentRequest::Inspect(volumes) | AgentRequest::InspectAndReach(volumes, _) => {
                self.inspect(cx, call, volumes)
            }
            AgentRequest::Fill(transfer, export) => self.fill(cx, call, transfer, export),
            AgentRequest::Exchange {
                transfer,
                from,
                is_undone,
            } => self.exchange(cx, transfer, key_of(&from.id), *is_undone),
        }
    }

    /// Checks that a backup does not expire while a restore needs it. A wipe spoils the restore.
    fn check_unneeded(&self, cx: &mut Context<'_>, backup_id: &str) {
        for one in self.running().filter(|one| !one.is_spoiled()) {
            if one.volumes.is_before_swap(one) && one.volumes.reads_backup(backup_id) {
                let found = format!("the backup {backup_id} is deleted, but {} needs it", one.id);
                cx.violate(CALLS, found);
            }
        }
    }

    fn listing(&self, cx: &Context<'_>, host: &str) -> AgentResponse {
        let own = self.agents.files.values().filter(|file| file.host == host);
        let mut backups = Vec::from_iter(own.map(|file| (SCHEDULER.into(), file.stored.clone())));
        let label = BackupLabel {
            id: FOREIGN_BACKUP.into(),
            volume: "site_ledger.00000000-0000-0000-0000-000000000000".into(),
            serial: 1,
            taken_at: Wall(0),
        };
        backups.push((String::from("other"), StoredBackup { label, bytes: 1 }));
        let agent_id = cx.node(host).and_then(|node| cx.agent_id(node));
        AgentResponse::Listing {
            agent_id: agent_id.map(ToString::to_string).unwrap_or_default(),
            backups,
            free_bytes: 1 << 30,
        }
    }

    fn inspect(&mut self, cx: &Context<'_>, call: &AgentCall, volumes: &VolumeSet) -> CallResult {
        self.find(cx, &call.agent.hostname, &volumes.key)?;
        if self.rng.chance(1, 5) {
            return Err(not_ready("the volume is being created"));
        }
        let transfer = self.transfer_of(&volumes.key);
        if let AgentRequest::InspectAndReach(_, source) = &call.request {
            self.meet(transfer.as_deref(), Trouble::NoPath)?;
            if !SiteOperator::responds(cx, &source.hostname) {
                return Err(failure(AgentErrorKind::Other, "it cannot reach the source"));
            }
        }
        if transfer
            .as_ref()
            .is_some_and(|one| one.spare.key != volumes.key)
        {
            self.meet(transfer.as_deref(), Trouble::Unreadable)?;
        }
        let is_filled = (self.rows.disks.get(&*volumes.key)).is_some_and(|one| one.is_filled);
        Ok(AgentResponse::Inspected { is_filled })
    }

    fn export(
        &mut self,
        cx: &mut Context<'_>,
        call: &AgentCall,
        volumes: &VolumeSet,
        is_live: bool,
        command: Option<&BackupCommand>,
    ) -> CallResult {
        let host = &call.agent.hostname;
        let key = &*volumes.key;
        self.find(cx, host, key)?;
        let transfer = self.transfer_of(key);
        let moving = transfer.filter(|one| matches!(one.step, TransferStep::CopyVolumes(_)));
        let is_backup = self
            .agents
            .copies
            .iter()
            .any(|one| *one.label.volume == *key);
        match moving {
            Some(transfer) if !is_backup => {
                if is_live {
                    cx.violate(CALLS, format!("tasks may use {key} while it is moved"));
                }
                self.claim(cx, &transfer, key)?;
                if self.rng.chance(1, 5) {
                    return Err(not_ready("its last container is being removed"));
                }
            }
            _ if !is_live && self.users_of(key).next().is_some() => {
                return Err(not_ready("a task uses the volume"));
            }
            Some(_) => {}
            None => self.check_command(cx, key, command)?,
        }
        let content = self.rows.content(key, host).clone();
        Ok(self.issue(cx, call, key, content))
    }

    /// Checks that the backup of a named volume runs its command, if a task writes meanwhile.
    fn check_command(
        &self,
        cx: &mut Context<'_>,
        key: &str,
        command: Option<&BackupCommand>,
    ) -> Result<(), AgentError> {
        let now = cx.now();
        let owner = owner_of_key(key);
        let mut volumes = services(cx).into_iter().flat_map(Services::named_volumes);
        let view = volumes.find(|one| one.key.as_deref() == Some(key));
        let backup = view.and_then(|one| GroupVolume::of(&one.definition?.app).backup);
        let app = backup.and_then(|one| one.app).map(|id| owner_of(&id));
        let is_settled = self.weather.is_calm(now) && !self.is_changing(&owner, now);
        let runner = command.and_then(|one| self.processes.get(&one.task_id));
        if let Some(app) = app.filter(|_| is_settled) {
            let mut users = self.users_of(key);
            let has_writer = users.any(|one| {
                one.usage_of(key) > Some(Usage::Reads)
                    && one.started + Duration::from_secs(3) < now
                    && self.weather.is_steady(&one.host, now)
            });
            let is_elsewhere = runner.is_some_and(|one| one.app.as_deref() != Some(app.name()));
            if is_elsewhere || (has_writer && command.is_none()) {
                cx.violate(CALLS, format!("the backup of {key} runs {command:?}"));
            }
        }
        match command.is_some() && runner.is_none() {
            true => Err(failure(AgentErrorKind::Other, "the task has ended")),
            false => Ok(()),
        }
    }

    fn store(
        &mut self,
        cx: &mut Context<'_>,
        call: &AgentCall,
        label: &BackupLabel,
        export: &Export,
    ) -> CallResult {
        let ticket = self.fetch(cx, call, export)?;
        let mut copies = self.agents.copies.iter();
        let Some(copy) = copies.find(|copy| copy.label == *label) else {
            cx.violate(
                CALLS,
                format!("the backup {} is no longer ordered", label.id),
            );
            return Err(AgentError::no_response());
        };
        let key = &*label.volume;
        let is_empty = ticket.content.is_emptied && !self.rows.is_given_up(key);
        if ticket.origin != key || ticket.content.host == call.agent.hostname || is_empty {
            let found = format!("{} stores {ticket:?} for {key}", call.agent.hostname);
            cx.violate("site.backups-have-the-data", found);
        }
        cx.probe("site.backup-made");
        self.agents.ledger.complete(&label.id, key, !copy.is_manual);
        let file = File {
            host: call.agent.hostname.clone(),
            stored: StoredBackup {
                label: label.clone(),
                bytes: 4096,
            },
            made_at: cx.now(),
            rows: ticket.content.rows,
        };
        self.agents.files.insert(Arc::clone(&label.id), file);
        Ok(AgentResponse::Stored(4096))
    }

    /// Compares a transfer with the order and the plan of its operation.
    fn check_transfer(&self, cx: &mut Context<'_>, transfer: &Transfer, origin: &str) {
        let one = &self.operations[transfer.procedure.as_str()];
        let owner = owner_of_key(&transfer.spare.key);
        let mut copies = one.volumes.plan.iter().flat_map(|plan| &plan.copies);
        let planned = copies.find(|copy| owner_of(&copy.app) == owner);
        let planned = planned.and_then(|copy| match one.order.work {
            Work::Restore { .. } => Some(&*copy.backup.as_ref()?.label.id),
            _ => Some(&*copy.replaced.as_ref()?.key),
        });
        let mut volumes = services(cx).into_iter().flat_map(Services::volumes);
        // An exchange may arrive after its operation has ended, and the name was defined again.
        let spare = volumes.find(|view| view.key == transfer.spare.key && one.is_running());
        let is_unsized = spare.map(|view| view.definition.app.is_unsized_volume());
        if planned != Some(origin)
            || transfer.keeps_set_id != one.volumes.keeps_set_id
            || transfer.author.as_deref() != Some(super::orders::AUTHOR)
            || is_unsized.is_some_and(|own| own != transfer.is_unsized)
        {
            cx.violate(
                CALLS,
                format!("{transfer:?} from {origin} differs from its order"),
            );
        }
    }

    fn deliver(&mut self, transfer: &Transfer) {
        let key = transfer.spare.key.to_string();
        let rows = self.rows.rows_of(&key);
        if let Some(one) = self.operations.get_mut(transfer.procedure.as_str()) {
            one.volumes.delivered.insert(key, rows);
        }
    }

    fn fill(
        &mut self,
        cx: &mut Context<'_>,
        call: &AgentCall,
        transfer: &Transfer,
        export: &Export,
    ) -> CallResult {
        let host = &call.agent.hostname;
        let key = &*transfer.spare.key;
        let ticket = self.fetch(cx, call, export)?;
        self.find(cx, host, key)?;
        let is_filled = self.rows.disks.get(key).is_some_and(|one| one.is_filled);
        if is_filled || self.transfer_of(key).is_none() {
            cx.violate(
                CALLS,
                format!("{key} is filled twice, or is no longer to be filled"),
            );
        }
        self.check_transfer(cx, transfer, &ticket.origin);
        if matches!(transfer.step, TransferStep::CopyVolumes(_)) {
            self.claim(cx, transfer, &ticket.origin)?;
        }
        self.meet(Some(transfer), Trouble::Truncated)?;
        if let Some(source) = self.rows.disks.get_mut(&ticket.origin) {
            source.is_copied = true;
        }
        *self.rows.content(key, host) = Content {
            host: host.clone(),
            rows: ticket.content.rows,
            is_chosen: ticket.content.is_chosen,
            is_filled: true,
            ..Content::default()
        };
        self.deliver(transfer);
        Ok(AgentResponse::Done)
    }

    fn exchange(
        &mut self,
        cx: &mut Context<'_>,
        transfer: &Transfer,
        from: &str,
        is_undone: bool,
    ) -> CallResult {
        let host = &transfer.spare.agent.hostname;
        let spare = &*transfer.spare.key;
        self.check_transfer(cx, transfer, from);
        for key in [from, spare] {
            self.find(cx, host, key)?;
        }
        let state = self.agents.exchanges.get(spare).copied();
        if is_undone {
            if self.rng.chance(1, 3) {
                return Err(AgentError::no_response());
            }
            if state == Some(true) {
                for key in [from, spare] {
                    self.claim(cx, transfer, key)?;
                }
                if !self.rows.rows_of(from).is_empty() {
                    return Err(failure(AgentErrorKind::Other, "both volumes have data"));
                }
                cx.probe("site.exchange-undone");
                self.rows.hand_over(spare, from, host);
            }
            self.agents.exchanges.insert(spare.into(), false);
            return Ok(AgentResponse::Exchanged { is_in_spare: false });
        }
        match state {
            Some(false) => return Err(failure(AgentErrorKind::Other, "it is forbidden")),
            Some(true) => {}
            None => {
                self.claim(cx, transfer, from)?;
                // A backup that is reading the volume would end up without its files.
                let mut tickets =
                    self.agents
                        .calls
                        .values()
                        .filter_map(|call| match &call.request {
                            AgentRequest::StoreBackup { export, .. } => Some(&export.ticket),
                            _ => None,
                        });
                let all = &mut self.agents.tickets;
                let reading = tickets.find(|id| all.get(*id).is_some_and(|one| one.origin == from));
                if let Some(ticket) = reading.and_then(|id| all.get_mut(id)) {
                    ticket.content.is_emptied = true;
                }
                self.rows.hand_over(from, spare, host);
                self.agents.exchanges.insert(spare.into(), true);
                self.deliver(transfer);
            }
        }
        self.meet(Some(transfer), Trouble::Truncated)?;
        Ok(AgentResponse::Exchanged { is_in_spare: true })
    }
}
