//! A small cluster around the queue. Its master repeats a declined offer only after a `REVIVE`, or
//! when the agent has more to offer.

use super::*;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId, TaskId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    Claim, ClaimState, ClaimStatus, MasterInfo, Offer, OfferOperation, Reason, Source, TaskInfo,
    TaskStatus,
};
use tepui_core::resources::{Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Time, Wall};
use tepui_workload::{DefaultUser, Pool};

/// 2026-01-01T00:00:00Z.
const START: i64 = 1_767_225_600_000;
/// Long enough for a few rounds of offers.
const MOMENT: Duration = Duration::from_millis(30);

struct Host {
    cpus: u32,
    free: Resources,
    is_declined: bool,
}

pub(super) struct World {
    pub(super) queue: Queue,
    pub(super) pool: Pool,
    pub(super) now: Now,
    pub(super) entries: Entries,
    /// The tasks that have not ended.
    pub(super) tasks: BTreeMap<TaskId, Arc<TaskInfo>>,
    /// Those of them that the queue has killed.
    pub(super) killed: BTreeSet<TaskId>,
    pub(super) claims: Vec<Claim>,
    pub(super) outputs: Vec<Output>,
    pub(super) written_bytes: usize,
    pub(super) steps: usize,
    pub(super) checks_invariants: bool,
    /// Whether launched tasks are reported as running.
    pub(super) starts_tasks: bool,
    /// Whether the offers of different agents arrive in different messages.
    pub(super) splits_offers: bool,
    /// The id with which the next leader subscribes.
    pub(super) framework: &'static str,
    /// The agents that the master reports as closed.
    pub(super) closed: Vec<AgentId>,
    /// If this is set, it is the master's answer to every claim.
    pub(super) verdict: Option<ClaimState>,
    /// How many milliseconds each status has been on its way.
    pub(super) status_age_ms: i64,
    hosts: BTreeMap<AgentId, Host>,
    used_ids: BTreeSet<TaskId>,
    starting: VecDeque<TaskId>,
    is_suppressed: bool,
    has_new_claims: bool,
}

impl World {
    /// A cluster with one agent for each number of CPUs.
    pub(super) fn new(cpus: &[u32]) -> World {
        World::with(&Config::default(), cpus)
    }

    pub(super) fn with(config: &Config, cpus: &[u32]) -> World {
        let now = Now {
            mono: Time::ZERO,
            wall: Wall(START),
        };
        let entries = Entries::new();
        let mut world = World {
            queue: Queue::restore(config, &DefaultUser::Framework, now, &entries).unwrap(),
            pool: Pool::new(Rng::from_seed(1, "pool")),
            now,
            entries,
            tasks: BTreeMap::new(),
            killed: BTreeSet::new(),
            claims: Vec::new(),
            outputs: Vec::new(),
            written_bytes: 0,
            steps: 0,
            checks_invariants: true,
            starts_tasks: true,
            splits_offers: false,
            framework: "F",
            closed: Vec::new(),
            verdict: None,
            status_age_ms: 0,
            hosts: BTreeMap::new(),
            used_ids: BTreeSet::new(),
            starting: VecDeque::new(),
            is_suppressed: false,
            has_new_claims: false,
        };
        cpus.iter().for_each(|cpus| world.add_agent(*cpus));
        world.fail_over();
        world
    }

    pub(super) fn add_agent(&mut self, cpus: u32) {
        let id = AgentId::new(&format!("S{}", self.hosts.len())).unwrap();
        let resources = format!("cpus:{cpus};mem:100000;ports:[1000-1999]");
        let host = Host {
            cpus,
            free: resources.parse().unwrap(),
            is_declined: false,
        };
        self.hosts.insert(id, host);
    }

    /// Gives CPUs of an agent to another framework, without telling the queue.
    pub(super) fn take_away(&mut self, agent: &str, cpus: u32) {
        let host = self.hosts.get_mut(&AgentId::new(agent).unwrap()).unwrap();
        let taken: Resources = format!("cpus:{cpus}").parse().unwrap();
        host.free = host.free.checked_sub(&taken).unwrap();
    }

    /// Replaces the leader, and asserts that the new one has restored everything.
    pub(super) fn fail_over(&mut self) {
        let config = self.queue.config();
        let new = Queue::restore(config, &DefaultUser::Framework, self.now, &self.entries).unwrap();
        let old = core::mem::replace(&mut self.queue, new);
        assert!(old.table.keys().eq(self.queue.table.keys()));
        for (old, new) in old.table.values().zip(self.queue.table.values()) {
            assert_eq!((old.progress, &old.members), (new.progress, &new.members));
            assert_eq!((old.counts(), old.bytes), (new.counts(), new.bytes));
        }
        let usages = |queue: &Queue| {
            let mut users = queue.users(self.now.wall);
            users.retain(|user| user.usage > 0.0);
            users
        };
        assert_eq!(usages(&old), usages(&self.queue));
        assert!(old.tasks().eq(self.queue.tasks()));

        self.pool = Pool::new(Rng::from_seed(1, "pool"));
        self.pool.set_role(Role::any());
        self.claims.clear();
        self.event(&Event::Subscribed {
            framework_id: FrameworkId::new(self.framework).unwrap(),
            master: MasterInfo {
                id: MasterId(1),
                address: String::new(),
            },
        });
        self.wait(MOMENT);
    }

    pub(super) fn step<T>(&mut self, run: impl FnOnce(&mut Queue, Now, &mut Pool) -> T) -> T {
        let value = run(&mut self.queue, self.now, &mut self.pool);
        let mut step = self.queue.settle(self.now, &mut self.pool);
        self.pool
            .settle(self.now, self.queue.wants_offers(), &mut step.calls);
        self.steps += 1;
        if self.checks_invariants {
            assert_eq!(self.queue.member_violation(), None);
            assert_eq!(self.queue.task_violation(), None);
            assert_eq!(self.queue.index_violation(), None);
        }
        for (key, value) in step.writes {
            self.written_bytes += key.len() + value.as_ref().map_or(0, |value| value.len());
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        self.outputs.append(&mut step.outputs);
        step.calls.into_iter().for_each(|call| self.on_call(call));
        value
    }

    fn on_call(&mut self, call: Call) {
        match call {
            Call::Accept { operations, .. } => {
                for task in operations.iter().flat_map(OfferOperation::tasks) {
                    let id = &task.task_id;
                    assert!(self.entries.contains_key(&format!("queue/task/{id}")));
                    assert!(self.used_ids.insert(id.clone()), "{id} is used twice");
                    let host = self.hosts.get_mut(&task.agent_id).unwrap();
                    host.free = host.free.checked_sub(&task.resources).unwrap();
                    self.tasks.insert(id.clone(), Arc::clone(task));
                    if self.starts_tasks {
                        self.starting.push_back(id.clone());
                    }
                }
            }
            Call::Kill { task_id, .. } => {
                assert!(self.tasks.contains_key(&task_id), "{task_id} has ended");
                self.killed.insert(task_id);
            }
            Call::Revive { .. } => {
                self.is_suppressed = false;
                for host in self.hosts.values_mut() {
                    host.is_declined = false;
                }
            }
            Call::Suppress { .. } => self.is_suppressed = true,
            Call::Claims(claims) => {
                assert!(claims.len() <= 1, "only the first submission claims");
                self.has_new_claims |= claims != self.claims;
                self.claims = claims;
            }
            _ => {}
        }
    }

    fn event(&mut self, event: &Event) -> bool {
        self.step(|queue, now, pool| {
            pool.on_event(now, event);
            queue.on_event(now, event, pool)
        })
    }

    fn take_offers(&mut self) -> Vec<Arc<Offer>> {
        let mut offers = Vec::new();
        for (id, host) in &mut self.hosts {
            if self.is_suppressed || host.is_declined || host.free.scalar("cpus").is_zero() {
                continue;
            }
            host.is_declined = true;
            offers.push(Arc::new(Offer {
                id: OfferId::new(id.as_str()).unwrap(),
                framework_id: FrameworkId::new(self.framework).unwrap(),
                agent_id: id.clone(),
                hostname: id.to_string(),
                port: 5051,
                role: Role::any(),
                resources: host.free.clone(),
                attributes: "rack:r1".parse().unwrap(),
                domain: None,
                executor_ids: vec![],
                unavailability: None,
            }));
            if self.splits_offers {
                break;
            }
        }
        offers
    }

    pub(super) fn answer_claims(&mut self) {
        let status = |claim: &Claim| {
            let is_large =
                |host: &&Host| i64::from(host.cpus) * 1000 >= claim.amounts.milli("cpus");
            let can_fit = self.hosts.values().filter(is_large).count() >= claim.count as usize;
            ClaimStatus {
                name: claim.name.clone(),
                state: match self.verdict {
                    Some(state) => state,
                    None if can_fit => ClaimState::Waiting,
                    None => ClaimState::Impossible,
                },
                holds: Vec::new(),
                victims: 0,
                until: None,
                closed: self.closed.clone(),
                waits_for_guarantees: false,
            }
        };
        let statuses: Vec<_> = self.claims.iter().map(status).collect();
        self.step(|_, _, pool| pool.on_claims(&statuses));
    }

    /// Lets time pass. Tasks start at once, but end only when the test says so.
    pub(super) fn wait(&mut self, duration: Duration) {
        let end = self.now.mono + duration;
        for _ in 0..100_000 {
            if let Some(task_id) = self.starting.pop_front() {
                self.report(&task_id, TaskState::Running, None);
                continue;
            }
            if core::mem::take(&mut self.has_new_claims) {
                self.answer_claims();
                continue;
            }
            let offers = self.take_offers();
            if !offers.is_empty() {
                self.event(&Event::Offers(offers));
                continue;
            }
            let deadlines = self.queue.deadline().into_iter();
            let next = deadlines.chain(self.pool.deadline()).min();
            let Some(at) = next.filter(|at| *at <= end) else {
                return self.move_clock(end);
            };
            self.move_clock(at.max(self.now.mono));
            self.step(Queue::on_tick);
        }
        panic!("the queue spins");
    }

    fn move_clock(&mut self, mono: Time) {
        let wall = Wall(START + mono.since(Time::ZERO).as_millis() as i64);
        self.now = Now { mono, wall };
    }

    /// Ends a task and frees its resources, without telling the queue.
    pub(super) fn release(&mut self, id: &TaskId) {
        if let Some(task) = self.tasks.remove(id) {
            self.killed.remove(id);
            let host = self.hosts.get_mut(&task.agent_id).unwrap();
            host.free = host.free.checked_add(&task.resources).unwrap();
            host.is_declined = false;
        }
    }

    /// Sends a status update. Returns whether the queue has handled it completely.
    pub(super) fn report(&mut self, id: &TaskId, state: TaskState, reason: Option<Reason>) -> bool {
        let agent_id = self.tasks.get(id).map(|task| task.agent_id.clone());
        if state != TaskState::Running {
            self.release(id);
        }
        let message = match state {
            TaskState::Failed => "Command exited with status 3",
            TaskState::Gone => "Reconciliation: Task is unknown to the agent",
            TaskState::Error => "Task has duplicate ID",
            _ => "",
        };
        let status = Arc::new(TaskStatus {
            task_id: id.clone(),
            state,
            source: Source::Executor,
            reason,
            message: message.to_string(),
            agent_id,
            executor_id: None,
            timestamp: Wall(self.now.wall.0 - self.status_age_ms),
            update_id: None,
            healthy: None,
            data: Arc::default(),
            unreachable_at: None,
            verbatim: Arc::default(),
            end_cause: None,
        });
        self.event(&Event::Update { status })
    }

    pub(super) fn end(&mut self, task_id: &TaskId, state: TaskState) {
        let reason = (state == TaskState::Gone).then_some(Reason::Reconciliation);
        self.report(task_id, state, reason);
        self.wait(MOMENT);
    }

    /// Lets all running tasks of a submission finish, one at a time, with offers in between.
    pub(super) fn finish(&mut self, id: SubmissionId) {
        for task_id in self.tasks_of(id).iter().rev() {
            self.report(task_id, TaskState::Finished, None);
            self.wait(Duration::from_millis(1));
        }
        self.wait(MOMENT);
    }

    /// Stops the tasks that the queue has killed.
    pub(super) fn obey_kills(&mut self) {
        while let Some(task_id) = self.killed.first().cloned() {
            self.end(&task_id, TaskState::Killed);
        }
    }

    pub(super) fn request(&mut self, request: Request) -> Result<Done, Error> {
        self.queue.check(&request)?;
        let done = self.step(|queue, now, _| queue.apply(now, request));
        self.wait(MOMENT);
        Ok(done)
    }

    pub(super) fn try_submit(&mut self, submission: Submission) -> Result<Done, Error> {
        self.request(Request::Submit(Arc::new(submission)))
    }

    #[track_caller]
    pub(super) fn submit(&mut self, submission: Submission) -> SubmissionId {
        match self.try_submit(submission) {
            Ok(Done::Submitted { id, .. }) => id,
            other => panic!("{other:?}"),
        }
    }

    /// The tasks of a submission that have not ended, by member and rank.
    pub(super) fn tasks_of(&self, id: SubmissionId) -> Vec<TaskId> {
        let own = self.tasks.keys();
        let own = own.filter(|task_id| TaskKey::of(task_id).unwrap().id == id);
        let mut task_ids: Vec<TaskId> = own.cloned().collect();
        task_ids.sort_by_key(TaskKey::of);
        task_ids
    }

    /// The submissions that have tasks.
    pub(super) fn running(&self) -> Vec<SubmissionId> {
        let keys = self.tasks.keys().filter_map(TaskKey::of);
        let ids: BTreeSet<_> = keys.map(|key| key.id).collect();
        ids.into_iter().collect()
    }

    pub(super) fn counts(&self, id: SubmissionId) -> Counts {
        self.queue.summary(id).unwrap().counts
    }

    pub(super) fn indices(&self, id: SubmissionId, state: MemberState) -> String {
        self.queue.indices(id, state).to_string()
    }

    pub(super) fn why(&self, id: SubmissionId) -> Option<Wait> {
        self.queue.why(id, &self.pool)
    }
}
