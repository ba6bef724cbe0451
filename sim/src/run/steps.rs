//! Decides when the steps of a scenario are executed.

use super::{Planned, Run, Undo};
use crate::net::RuleKey;
use crate::node::{NodeIndex, Process, Role};
use crate::observe::Occurrence;
use crate::scenario::{Condition, Repeat, Scenario, Step, Trigger};
use crate::time::SimTime;
use std::time::Duration;

/// How often a step is tried again while its target selects no node. There is no leader during an
/// election, for example.
const RETRY_EVERY: Duration = Duration::from_millis(20);

/// With `heal: false`, how long the run waits for the masters to notice an unresponsive agent.
const NOTICE_MAX: Duration = Duration::from_secs(15 * 60);

/// The name of the list whose steps count as faults.
const FAULTS: &str = "faults";

/// A step of the scenario, and its state in this run.
#[derive(Debug)]
pub(super) struct StepState<'a> {
    pub step: &'a Step,
    /// The name of the scenario list that contains this step, and the step's number in that list.
    pub list: &'static str,
    pub entry: usize,
    /// Whether the step is still waiting for its condition. `occurred` counts how many times the
    /// awaited event has happened.
    pub waits: bool,
    pub occurred: u64,
    /// How many times this step of the scenario has been executed so far.
    pub done: u32,
    /// When the duration (`for`) of the step's last execution ends.
    pub ends_at: SimTime,
    /// The time since which the step has been unable to find a node that matches its target.
    pub no_target_since: Option<SimTime>,
    /// The first message rule that the step created.
    pub rule: Option<RuleKey>,
    /// How many processes the step's rolling restart has not restarted yet. A rolling restart stops
    /// early when all faults are healed.
    pub left_to_restart: usize,
}

impl<'a> StepState<'a> {
    /// The steps of a scenario at the beginning of a run.
    pub(super) fn all(scenario: &'a Scenario) -> Vec<StepState<'a>> {
        let lists = [
            (FAULTS, &scenario.faults),
            ("operations", &scenario.operations),
        ];
        let all = lists.into_iter().flat_map(|(list, steps)| {
            let numbered = (1..).zip(steps);
            numbered.map(move |(entry, step)| StepState {
                step,
                list,
                entry,
                waits: matches!(step.trigger, Trigger::When(_)),
                occurred: 0,
                done: 0,
                ends_at: SimTime::ZERO,
                no_target_since: None,
                rule: None,
                left_to_restart: 0,
            })
        });
        all.collect()
    }
}

impl Run<'_> {
    pub(super) fn plan_steps(&mut self) {
        for index in 0..self.steps.len() {
            let step = self.steps[index].step;
            if let Trigger::At(at) = step.trigger {
                let at = SimTime::ZERO + at + self.delay_of(step);
                self.plan(at, Planned::Step(index));
            }
        }
        self.world.observer.watched = self.steps.iter().any(|state| state.waits);
    }

    fn delay_of(&mut self, step: &Step) -> Duration {
        let faults = &mut self.world.streams.faults;
        faults.between(step.after, step.after + step.jitter)
    }

    /// Advances until every step has happened and is over, but at most up to `until`.
    pub(super) fn await_steps(&mut self, until: SimTime) {
        let is_over = |state: &StepState<'_>, now: SimTime| {
            let times = state.step.repeat.map_or(Some(1), |repeat| repeat.times);
            let has_happened = times.is_some_and(|times| state.done >= times);
            has_happened && state.left_to_restart == 0 && state.ends_at <= now
        };
        while self.world.now < until && self.world.observer.violations().is_empty() {
            let now = self.world.now;
            let is_random = self.plan.scenario.random.is_some();
            if !is_random && self.steps.iter().all(|state| is_over(state, now)) {
                return;
            }
            self.advance((now + super::LOOK_EVERY).min(until));
        }
    }

    /// Advances until the masters have marked the unresponsive agents with running tasks as
    /// unreachable. Until then the cluster looks converged only because the fault has had no effect
    /// yet.
    pub(super) fn await_notice(&mut self) {
        let until = self.world.now + NOTICE_MAX;
        let mut is_open = self.has_unnoticed_agent();
        while is_open && self.world.now < until && self.world.observer.violations().is_empty() {
            is_open = self.has_unnoticed_agent();
            // The last iteration gives the schedulers time to receive the status updates.
            self.advance(self.world.now + Duration::from_secs(1));
        }
    }

    /// The agents that have containers, and that are either not running or cut off from the leader.
    pub(super) fn unresponsive_agents(&self) -> Vec<NodeIndex> {
        let world = &self.world;
        let leader = self.leader();
        let masters = leader.map_or_else(|| self.members(), |leader| vec![leader]);
        let is_cut = |a, b| world.net.partitions.blocks(a, b) || world.net.partitions.blocks(b, a);
        let is_silent = |index: &NodeIndex| {
            let node = world.node(*index);
            !node.host.containers.is_empty()
                && (!node.is_up() || masters.iter().any(|master| is_cut(*master, *index)))
        };
        world.indices().filter(is_silent).collect()
    }

    fn has_unnoticed_agent(&self) -> bool {
        let silent = self.unresponsive_agents();
        let Some(registry) = self.leader().and_then(|leader| self.world.registry(leader)) else {
            return !silent.is_empty();
        };
        let ids = self.agent_ids(&silent);
        ids.iter().any(|id| registry.admitted().contains_key(id))
    }

    /// Handles an event of the simulation that may trigger a scenario step: checks it against the
    /// `when` condition of each waiting step.
    pub(super) fn on_occurrence(&mut self, occurrence: &Occurrence) {
        self.on_client_occurrence(occurrence);
        if self.healing {
            return;
        }
        for index in 0..self.steps.len() {
            let StepState { step, waits, .. } = self.steps[index];
            if let Trigger::When(condition) = &step.trigger
                && waits
                && self.is_met(index, condition, occurrence)
            {
                self.steps[index].waits = false;
                let at = self.world.now + self.delay_of(step);
                self.plan(at, Planned::Step(index));
            }
        }
    }

    /// Counts `occurrence` if it matches `condition`. Returns whether enough matching occurrences
    /// have happened to meet the condition.
    fn is_met(&mut self, index: usize, condition: &Condition, occurrence: &Occurrence) -> bool {
        if condition.occurrence != occurrence.name() {
            return false;
        }
        if let Some(of) = &condition.of
            && !self.resolve(of).contains(&occurrence.node())
        {
            return false;
        }
        let running = self.world.observer.tasks.running_told() as u64;
        let occurred = &mut self.steps[index].occurred;
        if condition.running_now {
            *occurred = running.max(*occurred);
            return running >= condition.count;
        }
        *occurred += 1;
        *occurred >= condition.count
    }

    pub(super) fn on_step(&mut self, index: usize) {
        if self.healing {
            return;
        }
        let leader = self.world.observer.leading;
        let step = self.steps[index].step;
        let found = self.act(index, step);
        let now = self.world.now;
        let state = &mut self.steps[index];
        if !found {
            state.no_target_since.get_or_insert(now);
            self.plan(now + RETRY_EVERY, Planned::Step(index));
            return;
        }
        state.done += 1;
        state.ends_at = now + step.lasts.unwrap_or_default();
        let done = state.done;
        if state.list == FAULTS {
            self.world.counts.faults += 1;
        } else {
            self.world.observer.timeline.on_operation(now);
        }
        *self.kinds.entry(step.action.name()).or_default() += 1;
        if let Some((node, ballot)) = leader
            && self.is_silent(node)
        {
            self.world.observer.on_leader_lost(now, ballot);
        }
        if let Some(Repeat { every, times }) = step.repeat
            && times.is_none_or(|times| done < times)
        {
            self.plan(now + every, Planned::Step(index));
        }
    }

    /// Whether `node` currently cannot reach any other node.
    fn is_silent(&self, node: NodeIndex) -> bool {
        let process = self.world.node(node).process;
        let is_elsewhere =
            |other: &NodeIndex| *other != node && self.world.node(*other).role != Role::Executor;
        let mut others = self.world.indices().filter(is_elsewhere);
        process != Process::Up || others.all(|to| self.world.net.partitions.blocks(node, to))
    }

    /// Schedules `undo` after the duration `lasts`. Does nothing if `lasts` is `None`.
    pub(super) fn later(&mut self, lasts: Option<Duration>, undo: Undo) {
        if let Some(lasts) = lasts {
            let at = self.world.now + lasts;
            self.plan(at, Planned::Undo(undo));
        }
    }

    pub(super) fn undo(&mut self, undo: Undo) {
        if self.healing {
            // All faults were already healed, so there is nothing left to undo.
            return;
        }
        match undo {
            Undo::Heal(cuts) => {
                for cut in cuts {
                    self.world.net.partitions.heal(cut);
                }
                self.announce("the partition heals");
                self.world.resume_stalled();
            }
            Undo::Unclog(nodes) => {
                for node in nodes {
                    self.world.net.clog(node, Duration::ZERO);
                }
            }
            Undo::Start(nodes) => {
                for node in nodes {
                    self.world.start(node);
                }
            }
            Undo::Resume(nodes) => {
                for node in nodes {
                    self.world.resume(node);
                }
            }
            Undo::EndRule(key) => {
                let held = self.world.net.rules.remove(key);
                self.world.send_held(held);
            }
            Undo::RepairDisk(nodes) => {
                for node in nodes {
                    if let Some(faults) = self.world.disk_faults(node) {
                        faults.full = false;
                        faults.slow = Duration::ZERO;
                    }
                    self.world.start(node);
                }
            }
            Undo::Behave(nodes) => self.behave(nodes),
            Undo::Renew(node) => self.renew(node),
            Undo::Drift(node) => self.end_drift(node),
            Undo::Quiet => {
                self.world.net.config.loss = self.plan.network.loss;
            }
        }
    }

    /// Adds a line about a fault or another action to the timeline.
    pub(super) fn announce(&mut self, text: &str) {
        let now = self.world.now;
        self.world.observer.announce(now, text);
    }
}
