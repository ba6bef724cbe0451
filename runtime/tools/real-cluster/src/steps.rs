//! Executes the steps of a scenario on real processes.

use crate::requests::{Request, operator_call};
use crate::trial::Trial;
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tepui_sim::run::Judged;
use tepui_sim::scenario::{Action, OperatorStep, Partition, Scenario, Step, Target, Trigger};

/// How often a step is tried again while its target selects no node.
const RETRY_EVERY: Duration = Duration::from_millis(20);

/// How long a node stays down after a `wipe` step that has no `for` duration. The simulator uses
/// the same default.
const WIPE_LASTS: Duration = Duration::from_millis(500);

/// An action that the run on the real cluster performs at a planned time.
pub(crate) enum Planned {
    Step(usize),
    /// The next stage of a rolling restart, with the index of its step and the nodes still to
    /// restart. The last node in the list is restarted now, and the others later. Each repetition
    /// of the step has its own list, because repetitions can overlap.
    Roll(usize, Vec<usize>),
    Start(Vec<usize>),
    Resume(Vec<usize>),
    /// Ends the partition with this number.
    Heal(u64),
}

/// All steps of the scenario, each with the name of its list (`faults` or `operations`) and its
/// position in that list, counted from 1.
pub(crate) fn numbered(of: &Scenario) -> impl Iterator<Item = ((&'static str, usize), &Step)> {
    let lists = [("faults", &of.faults), ("operations", &of.operations)].into_iter();
    lists.flat_map(|(list, steps)| (1..).map(move |entry| (list, entry)).zip(steps))
}

/// A step of the scenario, and its state in this run.
pub(crate) struct StepState<'a> {
    pub step: &'a Step,
    /// The name of the step's list, and its position in that list.
    pub place: (&'static str, usize),
    /// How often the step's condition has occurred. `None` if the step is not waiting for one.
    pub occurred: Option<u64>,
    pub done: u32,
    /// When the fault that this step most recently injected ends.
    pub ends_at: Duration,
    /// How many processes its rolling restart has not restarted yet.
    pub left: usize,
}

impl StepState<'_> {
    /// Whether the step has been executed as many times as the scenario specifies, and the fault
    /// that it injected is over.
    pub fn is_over(&self, now: Duration) -> bool {
        let times = self.step.repeat.map_or(Some(1), |repeat| repeat.times);
        times.is_some_and(|times| self.done >= times) && self.left == 0 && self.ends_at <= now
    }

    /// A failed expectation if the step ran less often than the scenario requires.
    pub fn omitted(&self) -> Option<Judged> {
        let wanted = self.step.repeat.and_then(|it| it.times).unwrap_or(1);
        let found = match (self.left, self.done) {
            _ if self.step.optional => return None,
            (0, done) if done >= wanted => return None,
            (0, done) => format!("{done} of {wanted} times before the healing"),
            (left, _) => format!("{left} processes were not restarted before the healing"),
        };
        let ((list, entry), action) = (self.place, self.step.action.name());
        let expectation = format!("{list}, entry {entry} ({action}) happens");
        Some(crate::goals::judged(expectation, false, found))
    }
}

impl<'a> Trial<'a> {
    /// Schedules the steps that were waiting for this event.
    pub fn on_occurrence(&mut self, name: &str, node: Option<usize>) {
        for index in 0..self.steps.len() {
            let StepState { step, occurred, .. } = self.steps[index];
            let (Trigger::When(condition), Some(before)) = (&step.trigger, occurred) else {
                continue;
            };
            let mut is_at = |of| node.is_some_and(|node| self.resolve(of).contains(&node));
            if condition.occurrence != name || !condition.of.as_ref().is_none_or(&mut is_at) {
                continue;
            }
            let count = match condition.running_now {
                true => self.watch.tasks.running_told() as u64,
                false => before + 1,
            };
            self.steps[index].occurred = (count < condition.count).then_some(count);
            if count >= condition.count {
                let delay = self.rng.between(step.after, step.after + step.jitter);
                self.plan(Some(delay), Planned::Step(index));
            }
        }
    }

    pub fn on_planned(&mut self, planned: Planned) -> io::Result<()> {
        match planned {
            Planned::Step(index) => return self.on_step(index),
            Planned::Roll(index, left) => return self.roll(index, left),
            Planned::Start(nodes) => {
                for node in nodes {
                    if self.hosts.start(node)? {
                        let name = &self.hosts.all[node].name;
                        self.watch.show(self.watch.now(), name, "started again");
                    }
                }
            }
            Planned::Resume(nodes) => {
                for node in nodes {
                    self.hosts.signal(node, Signal::SIGCONT);
                }
            }
            Planned::Heal(number) => {
                if let Some(pairs) = self.partitions.remove(&number) {
                    self.watch.announce("the partition heals");
                    self.hosts.network.heal(&pairs)?;
                }
            }
        }
        Ok(())
    }

    fn on_step(&mut self, index: usize) -> io::Result<()> {
        let step = self.steps[index].step;
        let began = self.watch.now();
        if !self.act(index, step)? {
            self.plan(Some(RETRY_EVERY), Planned::Step(index));
            return Ok(());
        }
        let state = &mut self.steps[index];
        state.done += 1;
        state.ends_at = began + step.lasts.unwrap_or_default();
        let done = state.done;
        let is_fault = state.place.0 == "faults";
        self.watch.count("faults", is_fault.into());
        let repeat = step
            .repeat
            .filter(|it| it.times.is_none_or(|all| done < all));
        // Subtract the duration of the step, so that its repetitions do not drift.
        let took = self.watch.now() - began;
        let next = repeat.map(|repeat| repeat.every.saturating_sub(took));
        self.plan(next, Planned::Step(index));
        Ok(())
    }

    /// Executes a step. Returns `false` if its target currently selects no node.
    fn act(&mut self, index: usize, step: &'a Step) -> io::Result<bool> {
        let (target, words) = match &step.action {
            Action::Crash(target) => (target, "kill -9:"),
            Action::PowerCut(target) => (target, "power cut:"),
            Action::Wipe(target) => (target, "disk lost:"),
            Action::Start(target) => (target, "started:"),
            Action::Pause(target) => (target, "stopped (SIGSTOP):"),
            Action::Resume(target) => (target, "resumed (SIGCONT):"),
            Action::Teardown(target) => (target, "torn down:"),
            Action::Stop(target) => (target, "told to stop:"),
            Action::Shutdown(target) => (target, "shut down for good:"),
            Action::Scale(scale) => (&scale.service, &*format!("scale to {}:", scale.instances)),
            Action::RollingRestart(restart) => {
                let mut left = self.resolve(&restart.of);
                let leader = self.watch.leader;
                left.sort_by_key(|node| std::cmp::Reverse((Some(*node) == leader, *node)));
                let found = !left.is_empty();
                return self.roll(index, left).map(|()| found);
            }
            Action::Partition(partition) => return self.part(partition, step.lasts),
            Action::Heal => return self.heal_network().map(|()| true),
            Action::Operator(request) => return self.ask(request),
            Action::Apps(step) => {
                self.apps.due.push_back((step, self.watch.now()));
                return Ok(true);
            }
            _ => unreachable!("other steps are refused"),
        };
        self.hit(step, target, words)
    }

    fn hit(&mut self, step: &Step, target: &Target, words: &str) -> io::Result<bool> {
        let mut nodes = self.resolve(target);
        let action = &step.action;
        match action {
            Action::Teardown(_) | Action::Stop(_) => {
                nodes.retain(|node| self.hosts.send(*node, action.name()));
            }
            Action::Scale(to) => nodes.retain(|at| self.hosts.send(*at, &to.instances.to_string())),
            Action::Shutdown(_) => nodes.retain(|node| self.hosts.signal(*node, Signal::SIGUSR1)),
            _ => {}
        }
        if nodes.is_empty() {
            return Ok(false);
        }
        self.watch
            .announce(&format!("{words} {}", self.hosts.names(&nodes)));
        match action {
            Action::Start(_) => self.on_planned(Planned::Start(nodes))?,
            Action::Resume(_) => self.on_planned(Planned::Resume(nodes))?,
            Action::Pause(_) => {
                for node in &nodes {
                    self.silence(*node);
                    self.hosts.signal(*node, Signal::SIGSTOP);
                }
                self.plan(step.lasts, Planned::Resume(nodes));
            }
            Action::Crash(_) | Action::PowerCut(_) | Action::Wipe(_) => {
                self.end(&nodes, action)?;
                let wiped = matches!(action, Action::Wipe(_)).then_some(WIPE_LASTS);
                self.plan(step.lasts.or(wiped), Planned::Start(nodes));
            }
            _ => {}
        }
        Ok(true)
    }

    /// Called before a fault cuts a node off from all others. If it is the leader, this records
    /// when the leader was lost.
    fn silence(&mut self, node: usize) {
        if self.watch.leader == Some(node) {
            self.watch.lost = Some((self.watch.now(), false));
        }
    }

    fn end(&mut self, nodes: &[usize], how: &Action) -> io::Result<()> {
        for node in nodes {
            self.silence(*node);
            match how {
                Action::PowerCut(_) => self.hosts.cut_power(*node)?,
                Action::Wipe(_) => self.hosts.wipe(*node)?,
                _ => self.hosts.all[*node].node.kill(),
            }
        }
        // Read the last log lines of the killed processes now. Later they would be mistaken for
        // lines of running processes.
        self.watch.look(&mut self.hosts)?;
        self.watch.check_processes(|_| true);
        for node in nodes {
            self.watch.on_end(*node);
            if let Action::Wipe(_) = how {
                self.watch.agent_ids.remove(node);
                self.watch.frameworks.remove(node);
            }
        }
        Ok(())
    }

    fn roll(&mut self, index: usize, mut left: Vec<usize>) -> io::Result<()> {
        let action = &self.steps[index].step.action;
        let (Action::RollingRestart(restart), Some(node)) = (action, left.pop()) else {
            return Ok(());
        };
        self.steps[index].left = left.len();
        self.watch
            .announce(&format!("restarted: {}", self.hosts.all[node].name));
        self.end(&[node], action)?;
        self.plan(Some(restart.down.0), Planned::Start(vec![node]));
        let next = restart.down.0 + restart.pause.0;
        self.plan(Some(next), Planned::Roll(index, left));
        Ok(())
    }

    fn part(&mut self, partition: &Partition, lasts: Option<Duration>) -> io::Result<bool> {
        let pairs = self.pairs(partition);
        if pairs.is_empty() {
            return Ok(false);
        }
        // In the announcement, group the senders that are cut off from the same receivers.
        let mut senders: BTreeMap<Vec<usize>, Vec<usize>> = BTreeMap::new();
        for own in pairs.chunk_by(|a, b| a.0 == b.0) {
            let receivers = own.iter().map(|(_, to)| *to).collect();
            senders.entry(receivers).or_default().push(own[0].0);
            if own.len() + 1 == self.hosts.all.len() {
                self.silence(own[0].0);
            }
        }
        let names = |nodes| self.hosts.names(nodes);
        let cuts = senders
            .iter()
            .map(|(to, from)| format!("{} -/-> {}", names(from), names(to)))
            .collect::<Vec<_>>()
            .join("; ");
        self.watch.announce(&format!("partition: {cuts}"));
        // Cutting off each sender takes several milliseconds. Cut off the leader first, because the
        // failover timings are measured from now.
        let is_leader = |(from, _): &(usize, usize)| self.watch.leader == Some(*from);
        let (first, others): (Vec<_>, Vec<_>) = pairs.iter().copied().partition(is_leader);
        self.hosts.network.cut(&first)?;
        self.hosts.network.cut(&others)?;
        self.serial += 1;
        self.partitions.insert(self.serial, pairs);
        self.plan(lasts, Planned::Heal(self.serial));
        Ok(true)
    }

    pub fn heal_network(&mut self) -> io::Result<()> {
        let numbers: Vec<u64> = self.partitions.keys().copied().collect();
        let mut heals = numbers.into_iter().map(Planned::Heal);
        heals.try_for_each(|heal| self.on_planned(heal))
    }

    fn ask(&mut self, step: &OperatorStep) -> io::Result<bool> {
        let agents = match step.targets().first().map(|target| self.resolve(target)) {
            None => Some(vec![String::new()]),
            Some(nodes) => (nodes.iter().map(|at| self.watch.agent_ids.get(at).cloned())).collect(),
        };
        let agents = agents.unwrap_or_default();
        for agent in &agents {
            let body = operator_call(step, agent);
            if let OperatorStep::Drain(..) = step {
                self.watch.draining.insert(agent.clone());
            }
            let call = body["type"].as_str().unwrap_or_default();
            (self.watch).announce(&format!("an operator calls {call} {agent}"));
            self.requests.send(Request {
                to: self.hosts.masters.clone(),
                method: "POST",
                path: String::from("/api/v1"),
                body,
            })?;
        }
        Ok(!agents.is_empty())
    }
}
