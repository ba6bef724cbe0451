//! Connects the simulated users of replicated schedulers to the world: delivers events to these
//! users, and executes the actions that they request.

use super::{Delivery, Event, World};
use crate::clock::Clock;
use crate::node::NodeIndex;
use crate::observe::Occurrence;
use crate::replicated::{Action, ClusterEvent, Cue, Due, Erased, Group, Happening, Process};
use crate::time::SimTime;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::model::TaskInfo;
use tepui_core::scheduler::replicated::Failure;
use tepui_core::time::Wall;

/// The simulated time that a user's request takes to reach an instance of a replicated scheduler.
const REQUEST_TAKES: Duration = Duration::from_micros(200);

/// How long a request takes to fail when no instance leads. It must not be zero, because users may
/// retry immediately.
const FAILURE_TAKES: Duration = Duration::from_millis(20);

impl World {
    /// Adds a replicated scheduler. Its users are woken immediately.
    pub(crate) fn add_group(&mut self, group: Group) {
        self.groups.push(group);
        self.plan_for_users(self.groups.len() - 1, Duration::ZERO, Due::Wake(0));
    }

    /// The time on a correct wall clock.
    pub(crate) fn wall(&self) -> Wall {
        let clock = Clock::new(SimTime::ZERO, 0, self.wall_offset_ms);
        clock.read(self.now).wall
    }

    /// Describes what the simulated users of each replicated scheduler are still waiting for.
    pub fn awaited_by_users(&self) -> impl Iterator<Item = String> {
        let groups = self.groups.iter().enumerate();
        groups.filter_map(|(index, group)| group.users().missing(self, index))
    }

    /// Informs all users that the faults are healed.
    pub(crate) fn heal_groups(&mut self) {
        for group in 0..self.groups.len() {
            self.groups[group].on_healed();
            self.inform_users(group, Happening::Healed);
        }
    }

    /// Sends a notification to the simulated users of all replicated schedulers.
    pub(crate) fn cue(&mut self, cue: Cue<'_>) {
        for group in 0..self.groups.len() {
            self.inform_users(group, Happening::Cue(cue));
        }
    }

    /// Informs the users of all replicated schedulers, except those of the group `own`.
    pub(crate) fn inform_of_cluster(&mut self, event: ClusterEvent<'_>, own: Option<usize>) {
        for group in (0..self.groups.len()).filter(|group| Some(*group) != own) {
            self.inform_users(group, Happening::Cluster(event));
        }
    }

    fn plan_for_users(&mut self, group: usize, wait: Duration, due: Due) {
        let at = self.now + wait;
        self.groups[group].plan(at, due);
        let group = group as u32;
        self.queue.push(at, Event::Users { group });
    }

    pub(super) fn on_users_due(&mut self, group: usize) {
        let due = self.groups[group].pop_due();
        match due.expect("each event has its entry") {
            Due::Wake(token) => self.inform_users(group, Happening::Wake(token)),
            Due::Fail(id, failure) => self.inform_users(group, Happening::Answer(id, Err(failure))),
        }
    }

    pub(super) fn inform_users(&mut self, group: usize, what: Happening<'_>) {
        let mut users = self.groups[group].take_users();
        let actions = users.inform(self, group, what);
        self.groups[group].return_users(users);
        for action in actions {
            self.act_for_users(group, action);
        }
    }

    fn act_for_users(&mut self, group: usize, action: Action) {
        let scheduler = &self.groups[group];
        let latest = scheduler.latest().map(|(_, node)| node);
        let node = latest.unwrap_or(scheduler.nodes()[0]);
        match action {
            Action::Request { id, term, request } => self.submit(group, id, term, request),
            Action::Abdicate => self.plan_local(self.now, node, Delivery::Abdicate),
            Action::Wake(wait, token) => self.plan_for_users(group, wait, Due::Wake(token)),
            Action::EndProcess(task_id, status) => {
                if let Some(process) = scheduler.processes().get(&task_id) {
                    let executor = process.executor;
                    let serial = process.serial;
                    // The executor must receive the start of the process before its exit.
                    let started = SimTime::ZERO + process.started + self.hosts.spawn;
                    let end = Delivery::ProcessExited {
                        task_id,
                        serial,
                        status,
                    };
                    self.plan_local(self.now.max(started) + self.hosts.die, executor, end);
                }
            }
            Action::Violate(invariant, found) => {
                self.observer.violate(self.now, node, invariant, found);
            }
            Action::Note(text) => self.observer.timeline.push(self.now, "users".into(), text),
            Action::Probe(name) => self.observer.probe(name),
            Action::Program(task_id, program) => {
                if let Some(process) = self.groups[group].process_mut(&task_id) {
                    process.program = Some(Arc::new(program));
                }
            }
            Action::StatusDetails(executor, details) => {
                self.executor_mut(executor).status_details = Some(details);
            }
            Action::Intervene(intervention) => self.interventions.push(intervention),
            Action::Gauge(name, value) => self.observer.gauge(self.now, &name, value),
            Action::BeginOutage(subject, cause) => {
                self.observer.begin_outage(self.now, subject, cause);
            }
            Action::EndOutage(subject) => self.observer.end_outage(self.now, &subject),
            Action::Occur(name) => self.observer.occur(Occurrence::Cluster { name, node }),
        }
    }

    fn submit(&mut self, group: usize, id: u64, term: Option<u64>, request: Erased) {
        let instances = self.groups[group].instances(self);
        let mut leaders: Vec<NodeIndex> = instances
            .filter(|(_, instance)| {
                let own = instance.term();
                own.is_some() && (term.is_none() || own == term)
            })
            .map(|(node, _)| node)
            .collect();
        self.streams.workload.shuffle(&mut leaders);
        let to = leaders.first().copied();
        self.groups[group].add_request(id, to, request);
        match to {
            Some(node) => self.plan_local(self.now + REQUEST_TAKES, node, Delivery::Submit { id }),
            None => {
                let failure = Failure::NotLeading { leader: None };
                self.plan_for_users(group, FAILURE_TAKES, Due::Fail(id, failure));
            }
        }
    }

    /// If the dead node is an instance of a replicated scheduler, fails its open requests.
    pub(super) fn fail_requests_of(&mut self, node: NodeIndex) {
        let Some(group) = self.group_of(node) else {
            return;
        };
        for id in self.groups[group].close_requests_of(node) {
            self.plan_for_users(group, FAILURE_TAKES, Due::Fail(id, Failure::UnknownOutcome));
        }
    }

    pub(super) fn group_with(&self, framework_id: &FrameworkId) -> Option<usize> {
        let mut groups = self.groups.iter();
        groups.position(|group| group.has_framework(framework_id))
    }

    /// Tells the simulated users that a task's process has started.
    pub(super) fn report_process_start(
        &mut self,
        executor: NodeIndex,
        host: NodeIndex,
        framework_id: FrameworkId,
        task: &Arc<TaskInfo>,
        serial: u64,
        delay: Duration,
    ) {
        let Some(group) = self.group_with(&framework_id) else {
            return;
        };
        let process = Process {
            task: Arc::clone(task),
            framework_id,
            hostname: self.node(host).name.clone(),
            started: self.now.since(SimTime::ZERO),
            delay,
            host,
            program: None,
            executor,
            serial,
        };
        self.groups[group].add_process(process.clone());
        self.inform_users(group, Happening::ProcessStart(&process));
        self.inform_of_cluster(ClusterEvent::OtherStarted(&process), Some(group));
    }

    /// Tells the simulated users that a task's process has exited.
    pub(super) fn report_process_end(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        status: Option<i32>,
    ) {
        if let Some(group) = self.group_with(framework_id)
            && let Some(process) = self.groups[group].remove_process(task_id)
        {
            self.inform_users(group, Happening::ProcessEnd(&process, status));
            self.inform_of_cluster(ClusterEvent::OtherEnded(&process), Some(group));
        }
    }
}
