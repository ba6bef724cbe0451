//! Replays work on given machines. Services are tried first, then batch work, each in the order of
//! arrival, and whatever fits starts. Starting and stopping a task take no time.

use super::preemptible::Preemptible;
use super::work::{Kind, Work};
use super::{Arrangement, Options};
use crate::cluster::roles::Roles;
use crate::cluster::{Machine, Rules};
use crate::place::{Placement, Placer};
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::time::Wall;

/// How long the tasks of one kind have waited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// The number of tasks.
    pub tasks: usize,
    /// How many of them have waited, or have lost work.
    pub waited: usize,
    /// The sum of their waits and their lost run time, in seconds.
    pub total_s: i64,
    /// The largest such sum of one task.
    pub longest_s: i64,
}

impl Waits {
    /// The mean over all tasks, in seconds.
    #[must_use]
    pub fn mean_s(&self) -> f64 {
        self.total_s as f64 / self.tasks.max(1) as f64
    }
}

/// The result of a replay in which all tasks have started in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    waits: [Waits; 2],
    /// How often a task was preempted, including for the peak.
    pub preemptions: usize,
    /// The run time that had to be repeated, in seconds.
    pub lost_s: i64,
}

impl Replayed {
    /// The waits of one kind of work.
    #[must_use]
    pub const fn waits(&self, kind: Kind) -> &Waits {
        &self.waits[kind as usize]
    }
}

/// The machines are too few.
pub(super) struct Failure {
    /// The index of a member that waits.
    pub waiting: usize,
}

#[derive(Clone, Copy, Default)]
struct State {
    /// When the task last started, or began to wait.
    since_s: i64,
    /// The run time that it still needs; `None` if it never ends.
    left_s: Option<i64>,
    waited_s: i64,
    placement: Option<Placement>,
}

/// The waiting tasks of one kind.
#[derive(Default)]
struct Queue {
    /// The tasks of each demand, the oldest first.
    by_demand: BTreeMap<usize, BTreeSet<usize>>,
    len: usize,
    /// How many seconds all tasks together may still wait.
    allowed_s: f64,
}

impl Queue {
    fn first(&self) -> Option<usize> {
        self.by_demand
            .values()
            .flat_map(BTreeSet::first)
            .min()
            .copied()
    }
}

struct Replay<'a> {
    work: &'a Work,
    options: &'a Options,
    may_preempt: bool,
    placer: Placer<'a>,
    now_s: i64,
    states: Vec<State>,
    queues: [Queue; 2],
    /// When each running task ends.
    ends: BTreeSet<(i64, usize)>,
    preemptible: Preemptible,
    replayed: Replayed,
    steps: u64,
}

/// Replays the work of an arrangement. Also returns the number of budget steps that this took.
pub(super) fn run(
    work: &Work,
    options: &Options,
    arrangement: Arrangement,
    machines: &[Machine],
) -> (Result<Replayed, Failure>, u64) {
    let rules = Rules::new(machines, &Roles::default(), &work.constraints);
    let free = machines.iter().map(Machine::free).collect();
    let queue = |kind, wait: std::time::Duration| Queue {
        allowed_s: wait.as_secs_f64() * work.count(kind) as f64,
        ..Queue::default()
    };
    let mut replay = Replay {
        work,
        options,
        may_preempt: arrangement == Arrangement::Preempting,
        placer: Placer::ruled(free, rules, &work.demands, &work.measure, options.policy, 1),
        now_s: 0,
        states: vec![State::default(); work.members.len()],
        queues: [
            queue(Kind::Service, options.service_wait),
            queue(Kind::Batch, options.batch_wait),
        ],
        ends: BTreeSet::new(),
        preemptible: Preemptible::default(),
        replayed: Replayed::default(),
        steps: 0,
    };
    let result = replay.play(arrangement);
    (result, replay.steps + replay.placer.steps())
}

impl Replay<'_> {
    fn play(&mut self, arrangement: Arrangement) -> Result<Replayed, Failure> {
        let members = &self.work.members;
        let is_included = |index: &usize| arrangement.includes(members[*index].kind);
        let lifetimes = members.iter().filter_map(|member| member.lifetime);
        let begin_s = lifetimes.map(|one| one.arrives_s).min().unwrap_or(0);
        let arrival = |index: usize| members[index].lifetime.map_or(begin_s, |one| one.arrives_s);
        let mut coming = (0..self.work.peak).filter(is_included).peekable();
        self.now_s = begin_s;
        loop {
            let next_arrival = coming.peek().map(|index| arrival(*index));
            let next_end = self.ends.first().map(|(at_s, _)| *at_s);
            let Some(at_s) = next_arrival.into_iter().chain(next_end).min() else {
                break;
            };
            self.wait_until(at_s)?;
            while let Some((_, index)) = self.ends.first().copied().filter(|end| end.0 == at_s) {
                self.stop(index);
            }
            while let Some(index) = coming.next_if(|index| arrival(*index) == at_s) {
                self.states[index].left_s = members[index].lifetime.and_then(|one| one.runs_s);
                self.enqueue(index);
            }
            self.schedule(Kind::Service);
            self.schedule(Kind::Batch);
        }
        self.check_started(&[Kind::Service, Kind::Batch])?;
        for index in (0..self.work.peak).filter(is_included) {
            self.count_wait(index);
        }
        for index in (self.work.peak..members.len()).filter(is_included) {
            self.enqueue(index);
        }
        self.schedule(Kind::Service);
        self.check_started(&[Kind::Service])?;
        Ok(self.replayed)
    }

    fn check_started(&self, kinds: &[Kind]) -> Result<(), Failure> {
        let mut queues = kinds.iter().map(|kind| &self.queues[*kind as usize]);
        match queues.find_map(Queue::first) {
            Some(waiting) => Err(Failure { waiting }),
            None => Ok(()),
        }
    }

    fn count_wait(&mut self, index: usize) {
        let waited_s = self.states[index].waited_s;
        let waits = &mut self.replayed.waits[self.work.members[index].kind as usize];
        waits.tasks += 1;
        if waited_s > 0 {
            waits.waited += 1;
        }
        waits.total_s = waits.total_s.saturating_add(waited_s);
        waits.longest_s = waits.longest_s.max(waited_s);
    }

    /// Advances the clock, and fails as soon as a limit on waits is exceeded.
    fn wait_until(&mut self, at_s: i64) -> Result<(), Failure> {
        for queue in &mut self.queues {
            queue.allowed_s -= queue.len as f64 * (at_s - self.now_s) as f64;
            if queue.allowed_s < 0.0 {
                // Lost run time alone can exceed the limit, while no task waits any more.
                let waiting = queue.first().unwrap_or(0);
                return Err(Failure { waiting });
            }
        }
        self.now_s = at_s;
        Ok(())
    }

    fn enqueue(&mut self, index: usize) {
        let queue = &mut self.queues[self.work.members[index].kind as usize];
        let alike = queue.by_demand.entry(self.work.demand_of[index]);
        alike.or_default().insert(index);
        queue.len += 1;
        self.states[index].since_s = self.now_s;
    }

    /// Starts the waiting tasks of a kind that fit. Once a task does not fit, the later ones with
    /// the same demand are skipped.
    fn schedule(&mut self, kind: Kind) {
        let alike = self.queues[kind as usize].by_demand.values();
        let mut firsts: BTreeSet<usize> = alike.flat_map(BTreeSet::first).copied().collect();
        while let Some(index) = firsts.pop_first() {
            self.steps += 20;
            let demand = self.work.demand_of[index];
            let mut placement = self.placer.place(demand);
            if placement.is_none() && kind == Kind::Service && self.may_preempt {
                placement = self.preempt_for(demand);
            }
            let Some(placement) = placement else {
                continue;
            };
            self.start(index, placement);
            let queue = &mut self.queues[kind as usize];
            queue.len -= 1;
            let alike = queue.by_demand.entry(demand).or_default();
            alike.remove(&index);
            match alike.first() {
                Some(next) => drop(firsts.insert(*next)),
                None => drop(queue.by_demand.remove(&demand)),
            }
        }
    }

    fn start(&mut self, index: usize, placement: Placement) {
        let state = &mut self.states[index];
        state.waited_s += self.now_s - state.since_s;
        state.since_s = self.now_s;
        state.placement = Some(placement);
        if let Some(left_s) = state.left_s {
            self.ends.insert((self.now_s.saturating_add(left_s), index));
        }
        let member = &self.work.members[index];
        let place = placement.place;
        if member.kind == Kind::Batch && !member.is_pinned {
            let at = Wall(self.now_s.saturating_mul(1000));
            self.preemptible.add(index, place, &member.task.shape, at);
        }
        self.preemptible.note_change(place);
    }

    fn stop(&mut self, index: usize) {
        let state = &mut self.states[index];
        let placement = state.placement.take().expect("only a running task stops");
        if let Some(left_s) = state.left_s {
            let end = (state.since_s.saturating_add(left_s), index);
            self.ends.remove(&end);
        }
        self.placer.remove(self.work.demand_of[index], placement);
        self.preemptible.remove(index, placement.place);
        self.preemptible.note_change(placement.place);
    }

    fn preempt(&mut self, index: usize) {
        self.stop(index);
        let state = &mut self.states[index];
        let ran_s = self.now_s - state.since_s;
        match &mut state.left_s {
            Some(left_s) if self.options.keeps_progress => *left_s -= ran_s,
            Some(_) => {
                state.waited_s += ran_s;
                self.replayed.lost_s += ran_s;
                self.queues[Kind::Batch as usize].allowed_s -= ran_s as f64;
            }
            None => {}
        }
        self.replayed.preemptions += 1;
        self.enqueue(index);
    }

    /// Stops the tasks that the master would stop for one task of a service, and places that task.
    fn preempt_for(&mut self, demand: usize) -> Option<Placement> {
        // The charge is that of looking at every task, whatever is cached.
        self.steps += self.preemptible.count() as u64;
        let placer = &self.placer;
        let is_allowed = |place: usize| !placer.is_forbidden(demand, place);
        let shape = placer.shape(demand);
        let victims = self.preemptible.victims(shape, placer.free(), is_allowed)?;
        for task in victims.tasks {
            self.preempt(task);
        }
        let placement = self.placer.place_on(demand, victims.place);
        Some(placement.expect("the victims have freed enough"))
    }
}
