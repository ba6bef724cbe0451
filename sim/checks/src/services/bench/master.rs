//! How the simulated master and agents of the test bench handle the scheduler's calls, and what
//! they report to it.

use super::cluster::Process;
use super::{Bench, Checked, Input, Launch, MOMENT, Program, READY, Signal, require, response};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{CheckId, Probe, ProbeOutcome, ProbeProtocol, ProbeResult, Task};
use tepui_core::access::SECRET_VERSION_LABEL;
use tepui_core::ids::{AgentId, OfferId, TaskId, UpdateId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    InverseOffer, OfferOperation, OperationState, OperationStatus, Reason, Source, TaskInfo,
    TaskState, TaskStatus,
};
use tepui_core::resources::{Resources, Role};
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, RESCUED, Replicated, Step};
use tepui_core::wire;

fn parse_offer(id: &OfferId) -> (Role, usize) {
    let (index, role) = id.as_str().split_once('-').expect("the bench made it");
    (
        Role::new(role).expect("it is a role"),
        index.parse().expect("it is a number"),
    )
}

impl Launch {
    /// The version of a secret to which the task is pinned, if the task requests a previous
    /// version.
    pub fn pin(&self) -> Option<u64> {
        let mut labels = self.infos.last()?.labels.iter();
        let label = labels.find(|one| one.key.starts_with(SECRET_VERSION_LABEL))?;
        label.value.as_ref()?.parse().ok()
    }
}

impl Bench {
    /// Builds a task status as an agent would send it.
    pub fn status(&self, task_id: &TaskId, state: TaskState) -> TaskStatus {
        let mut infos = self.launches.iter().flat_map(|launch| &launch.infos);
        let info = infos.find(|info| info.task_id == *task_id);
        TaskStatus {
            task_id: task_id.clone(),
            state,
            source: Source::Executor,
            reason: None,
            message: "the message".into(),
            agent_id: info.map(|info| info.agent_id.clone()),
            executor_id: None,
            timestamp: self.clock().wall,
            update_id: Some(UpdateId([0; 16])),
            healthy: None,
            data: Arc::default(),
            unreachable_at: None,
            verbatim: Arc::default(),
            end_cause: None,
        }
    }

    fn queue(&mut self, status: TaskStatus) {
        if self.is_connected {
            let status = Arc::new(status);
            self.inbox
                .push_back(Input::Event(Box::new(Event::Update { status })));
        }
    }

    /// Sends a status update. A terminal state also removes the process.
    pub fn report(&mut self, status: TaskStatus) -> Checked {
        if status.state.is_over() {
            self.cluster.processes.remove(&status.task_id);
        }
        self.queue(status);
        self.wait(MOMENT)
    }

    pub fn crash(&mut self, task_id: &TaskId) -> Checked {
        self.exit(task_id, TaskState::Failed)
    }

    pub fn exit(&mut self, task_id: &TaskId, state: TaskState) -> Checked {
        self.set_state(task_id, state);
        self.wait(MOMENT)
    }

    fn set_state(&mut self, task_id: &TaskId, state: TaskState) {
        self.queue(self.status(task_id, state));
        if !state.is_over() {
            self.process(task_id).state = state;
            return;
        }
        self.cluster.processes.remove(task_id);
        if state == TaskState::Failed {
            // The agent kills the other containers of a pod.
            for (id, process) in &mut self.cluster.processes {
                if Task::instance_of(id) == Task::instance_of(task_id) {
                    process.signalled_at.get_or_insert(self.now);
                }
            }
        }
    }

    /// Applies the state changes of processes that are due. Returns whether there were any.
    pub(super) fn advance_processes(&mut self) -> bool {
        let cluster = &self.cluster;
        let is_due = |process: &&Process| {
            process.next().0 <= self.now && cluster.absence(&process.info.agent_id).is_none()
        };
        let Some(process) = cluster.processes.values().find(is_due) else {
            return false;
        };
        let task_id = process.info.task_id.clone();
        let state = process.next().1;
        self.set_state(&task_id, state);
        true
    }

    /// Sends the available offers. Returns whether there were any.
    pub(super) fn send_offers(&mut self) -> bool {
        let offers = self.cluster.offers(self.now);
        if offers.is_empty() || !self.is_connected {
            return false;
        }
        self.inbox
            .push_back(Input::Event(Box::new(Event::Offers(offers))));
        true
    }

    pub(super) fn answer_probe(&mut self, probe: Probe) {
        self.probes.push((self.now, probe.clone()));
        let mut outcome = Some(ProbeOutcome::Failed("The connection was refused.".into()));
        if let Some(process) = self.cluster.processes.get(&probe.id.task_id) {
            let age = self.now - process.launched_at;
            let program = process.program;
            outcome = match (process.answers.get(&probe.id.check), probe.id.check) {
                (Some(answer), _) => answer.clone(),
                (None, CheckId::Readiness) if age < program.ready_after => Some(response(200)),
                (None, CheckId::Readiness) => Some(response(READY)),
                _ if age < program.healthy_after => outcome,
                _ if probe.protocol == ProbeProtocol::Tcp => Some(ProbeOutcome::Connected),
                _ => Some(response(200)),
            };
        }
        if let Some(outcome) = outcome {
            let result = ProbeResult {
                id: probe.id,
                outcome,
            };
            self.inbox.push_back(Input::Probed(result));
        }
    }

    pub(super) fn handle_call(&mut self, call: Call) -> Checked {
        match call {
            Call::Accept {
                offer_ids,
                operations,
                filters,
            } => {
                let (role, host) = parse_offer(&offer_ids[0]);
                for operation in operations {
                    self.apply(operation, &role, host)?;
                }
                // Filter only the unreserved resources, because the master offers changed
                // reservations again immediately.
                let left = self.cluster.free(host)?.unreserved();
                self.cluster
                    .filters
                    .insert((role, host), (left, self.now + filters.refuse));
            }
            Call::Decline { offer_ids, filters } => {
                for (role, host) in offer_ids.iter().map(parse_offer) {
                    let filter = (self.cluster.free(host)?, self.now + filters.refuse);
                    self.cluster.filters.insert((role, host), filter);
                }
            }
            Call::Revive { roles } => self.set_interest(&roles, true),
            Call::Suppress { roles } => self.set_interest(&roles, false),
            Call::UpdateFramework {
                framework,
                suppressed_roles,
            } => {
                let wants = |role: &Role| (role.clone(), !suppressed_roles.contains(role));
                self.cluster.roles = framework.roles.iter().map(wants).collect();
            }
            Call::Kill { task_id, grace, .. } => {
                match self.cluster.processes.get_mut(&task_id) {
                    Some(process) => drop(process.signalled_at.get_or_insert(self.now)),
                    None => self.answer(&task_id, self.status(&task_id, TaskState::Gone).agent_id),
                }
                self.signals.push(Signal { task_id, grace });
            }
            Call::Reconcile { tasks } => {
                for (task_id, agent_id) in tasks {
                    self.answer(&task_id, agent_id);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn set_interest(&mut self, roles: &[Role], wants: bool) {
        let is_named = |role: &Role| roles.is_empty() || roles.contains(role);
        for (_, own) in self
            .cluster
            .roles
            .iter_mut()
            .filter(|(role, _)| is_named(role))
        {
            *own = wants;
        }
        self.cluster.filters.retain(|(role, _), _| !is_named(role));
    }

    fn apply(&mut self, operation: OfferOperation, role: &Role, host: usize) -> Checked {
        match operation {
            OfferOperation::Launch(infos) => {
                for info in infos {
                    self.launch(vec![info], &Resources::EMPTY)?;
                }
            }
            OfferOperation::LaunchGroup { executor, tasks } => {
                self.launch(tasks, &executor.resources.unallocated())?;
            }
            OfferOperation::Resources { id, operation } if !self.cluster.loses_accepts => {
                let host = &mut self.cluster.hosts[host];
                let plain = operation.unmarked(Some(role)).ok();
                let steps = plain.and_then(|plain| plain.conversions().ok());
                let total = steps.and_then(|steps| host.total.apply(&steps).ok());
                host.total = total.ok_or_else(|| format!("{operation:?} is impossible"))?;
                if id.is_some() {
                    let status = Arc::new(OperationStatus {
                        operation_id: id,
                        state: OperationState::Finished,
                        message: String::new(),
                        converted: Resources::EMPTY,
                        update_id: Some(UpdateId([0; 16])),
                        agent_id: Some(host.agent_id.clone()),
                    });
                    self.inbox
                        .push_back(Input::Event(Box::new(Event::Operation { status })));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn launch(&mut self, infos: Vec<Arc<TaskInfo>>, shared: &Resources) -> Checked {
        let id = Task::instance_of(&infos[0].task_id);
        let is_stored = self.entries.contains_key(&format!("task:{id}"));
        require(is_stored, "a task is stored before its launch")?;
        let task = Arc::clone(
            self.services
                .task(&id)
                .ok_or("a task is launched unlisted")?,
        );
        let launch = Launch {
            at: self.now,
            task,
            infos,
        };
        self.check_mounts(&launch)?;
        let app = &launch.task.definition.app;
        let mut program = *self.program(app);
        for name in app.secret_names() {
            let version = launch.pin().or(self.secrets.get(name));
            if self
                .bad_secrets
                .contains(&version.ok_or("a task is launched without its secret")?)
            {
                program = Program::CRASHING;
            }
        }
        for info in &launch.infos {
            let process = Process {
                info: Arc::clone(info),
                shared: shared.clone(),
                program,
                state: TaskState::Staging,
                launched_at: self.now,
                signalled_at: None,
                answers: BTreeMap::new(),
            };
            if self.cluster.loses_accepts {
                self.answer(&info.task_id, Some(info.agent_id.clone()));
            } else {
                self.cluster.processes.insert(info.task_id.clone(), process);
            }
        }
        self.launches.push(launch);
        Ok(())
    }

    /// Reports the state of a task as the master sees it.
    fn answer(&mut self, task_id: &TaskId, agent_id: Option<AgentId>) {
        let absence = agent_id.as_ref().and_then(|id| self.cluster.absence(id));
        let own = self
            .cluster
            .processes
            .get(task_id)
            .map(|process| process.state);
        let state = absence.or(own).unwrap_or(TaskState::Gone);
        self.queue(TaskStatus {
            source: Source::Master,
            reason: Some(Reason::Reconciliation),
            agent_id,
            update_id: None,
            ..self.status(task_id, state)
        });
    }

    /// Reconciles: reports the state of every task that the scheduler or an agent has a record of.
    pub fn reconcile(&mut self) -> Checked {
        let mut tasks = BTreeMap::from_iter(self.services.tasks());
        for (id, process) in &self.cluster.processes {
            tasks.insert(id.clone(), Some(process.info.agent_id.clone()));
        }
        for (task_id, agent_id) in tasks {
            self.answer(&task_id, agent_id);
        }
        self.inbox
            .push_back(Input::Event(Box::new(Event::Reconciled)));
        self.is_reconciled = true;
        self.wait(MOMENT)
    }

    fn report_host(&mut self, host: usize) -> Checked {
        let agent_id = self.cluster.hosts[host].agent_id.clone();
        let infos = self
            .cluster
            .processes
            .values()
            .map(|one| Arc::clone(&one.info));
        for info in infos
            .filter(|info| info.agent_id == agent_id)
            .collect::<Vec<_>>()
        {
            self.answer(&info.task_id, Some(agent_id.clone()));
        }
        if self.cluster.hosts[host]
            .away
            .is_some_and(TaskState::is_over)
        {
            self.cluster
                .processes
                .retain(|_, one| one.info.agent_id != agent_id);
        }
        self.wait(MOMENT)
    }

    /// Disconnects an agent. The master reports its tasks in the given state.
    pub fn lose_host(&mut self, host: usize, state: TaskState) -> Checked {
        self.note(&format!("host-{host} is lost: {state}"));
        self.cluster.hosts[host].away = Some(state);
        self.report_host(host)
    }

    /// Reconnects an unreachable agent, with its processes.
    pub fn return_host(&mut self, host: usize) -> Checked {
        self.note(&format!("host-{host} returns"));
        self.cluster.hosts[host].away = None;
        self.cluster.filters.retain(|(_, index), _| *index != host);
        self.report_host(host)
    }

    /// Brings a lost host back under a new agent id, with its volumes and without processes.
    pub fn reboot_host(&mut self, index: usize) -> Checked {
        let host = &mut self.cluster.hosts[index];
        let new = AgentId::new(&format!("{}-again", host.agent_id)).expect("it is an id");
        let old = std::mem::replace(&mut host.agent_id, new);
        self.cluster
            .processes
            .retain(|_, one| one.info.agent_id != old);
        self.cluster
            .retired
            .insert(old, host.away.expect("it was lost"));
        self.return_host(index)
    }

    /// Sends an inverse offer for the host's maintenance. Returns whether it is accepted.
    pub fn ask_to_leave(&mut self, host: usize) -> Checked<bool> {
        let host = &self.cluster.hosts[host];
        let event = Event::InverseOffers(vec![Arc::new(InverseOffer {
            id: OfferId::new("inverse").expect("it is an id"),
            framework_id: self.cluster.framework_id.clone(),
            agent_id: host.agent_id.clone(),
            hostname: host.name.clone(),
            port: 5051,
            resources: Resources::EMPTY,
            unavailability: host.unavailability.expect("a maintenance is planned"),
        })]);
        let accepts = |call: &Call| matches!(call, Call::AcceptInverseOffers { .. });
        let is_accepted = self.step(|services, now, step: &mut Step<_>| {
            services.on_event(now, &event, step);
            step.calls.iter().any(accepts)
        })?;
        self.wait(MOMENT)?;
        Ok(is_accepted)
    }

    /// Restores the masters from a backup.
    pub fn rescue(&mut self, backup: &Entries) -> Checked {
        self.note("the masters are rescued");
        self.subscriber = None;
        self.entries.clone_from(backup);
        self.entries
            .insert(RESCUED.into(), wire::encode(&self.clock().wall).into());
        self.fail_over()
    }

    /// Heals all faults, so that every process exits when it is signalled.
    pub fn heal(&mut self) -> Checked {
        self.cluster.loses_accepts = false;
        self.cluster.activate_all();
        for process in self.cluster.processes.values_mut() {
            process.program.stops_after = Duration::ZERO;
        }
        for host in 0..self.cluster.hosts.len() {
            if self.cluster.hosts[host].away == Some(TaskState::Unreachable) {
                self.return_host(host)?;
            }
        }
        Ok(())
    }
}
