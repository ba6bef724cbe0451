//! Launches waiting runs on the offers of one step.

use super::claims::claim_name;
use super::queue::{Class, ClassKey, Ticket};
use super::{Jobs, Step, edit};
use alloc::vec::Vec;
use tepui_workload::{Agent, Demand, Placement, Reason};

/// The maximum number of waiting runs of the same class that one search for agents places.
const BATCH_MAX: usize = 256;
/// How many batches one step places. This limits the step's duration but not the throughput,
/// because the remaining offers are requested again.
const BATCHES_PER_STEP_MAX: usize = 100_000;
/// How many constraint patterns one step compiles. A large one takes milliseconds, and a leader
/// that is unresponsive for seconds is replaced.
pub(super) const PATTERNS_PER_STEP_MAX: usize = 64;

impl Jobs {
    /// Launches waiting runs on the current offers, in queue order across all classes.
    pub(super) fn place(&mut self, step: &mut Step) {
        let mut heads = self.queue.heads();
        let mut batches = 0;
        let mut patterns = 0;
        while let Some((_, key)) = heads.pop_first() {
            if batches == BATCHES_PER_STEP_MAX {
                return self.pool.wake();
            }
            let Some(class) = self.queue.class_mut(&key) else {
                continue;
            };
            if class.census.is_none() {
                if patterns >= PATTERNS_PER_STEP_MAX {
                    return self.pool.wake();
                }
                patterns += class.compile(&key);
            }
            let other = heads.first_key_value().map(|(ticket, _)| ticket);
            let tickets = class.tickets.iter().take(BATCH_MAX).enumerate();
            let is_ahead = |ticket: &Ticket| other.is_none_or(|other| ticket < other);
            let tickets: Vec<Ticket> = tickets
                .take_while(|(index, ticket)| *index == 0 || is_ahead(ticket))
                .map(|(_, ticket)| ticket.clone())
                .collect();

            let placements = self.find_placements(&key, tickets.len());
            for (ticket, placement) in tickets.iter().zip(&placements) {
                self.launch(ticket, placement, step);
                if self.pool.is_spent() {
                    return;
                }
            }
            if placements.len() < tickets.len() {
                self.keep_held(&key);
                continue;
            }
            batches += 1;
            let class = self.queue.class_mut(&key);
            if let Some(next) = class.and_then(|class| class.tickets.first()) {
                heads.insert(next.clone(), key);
            }
        }
    }

    fn find_placements(&mut self, key: &ClassKey, count: usize) -> Vec<Placement> {
        let Some(Class {
            needs,
            census: Some(census),
            waiting,
            ..
        }) = self.queue.class_mut(key)
        else {
            return Vec::new();
        };
        let owner = key.owner.as_ref().and_then(|name| self.table.get(name));
        let runs = owner.into_iter().flat_map(|status| status.runs());
        let counted: Vec<&Agent> = runs.filter_map(|run| run.counted_agent.as_ref()).collect();
        counted.iter().for_each(|agent| census.add(agent));

        // The master keeps offering a partitioned agent until it notices the partition, and a
        // launch on that agent delays its job. So use agents last if they are slow to start a task.
        let tasks = &self.tasks;
        let is_slow = |agent: &Agent| tasks.is_slow(&agent.id);
        let mut demand = Demand::new(needs, count);
        let exclude = |agent: &Agent| is_slow(agent).then_some(Reason::UnfulfilledConstraint);
        demand.exclude = &exclude;
        // Only the constraints that count a job's own runs depend on its claim.
        let claim = key.owner.as_ref().map(claim_name);
        demand.claim = claim.as_deref();
        let mut placed = self.pool.place(self.now, &demand, census, waiting);
        if placed.len() < count && tasks.has_slow_agents() {
            placed.iter().for_each(|one| census.add(&one.agent));
            let demand = Demand::new(needs, count - placed.len());
            let more = self.pool.place(self.now, &demand, census, waiting);
            placed.iter().for_each(|one| census.remove(&one.agent));
            placed.extend(more);
        }
        counted.iter().for_each(|agent| census.remove(agent));
        placed
    }

    fn launch(&mut self, ticket: &Ticket, placement: &Placement, step: &mut Step) {
        // Collect the task ids that the new task must avoid. Only tasks of the same job can
        // conflict, so this list is short.
        let status = self.table.get(&ticket.name);
        let runs = status.into_iter().flat_map(|status| status.runs());
        let attempts = runs.flat_map(|run| &run.attempts).map(|one| &one.task_id);
        let in_use: Vec<_> = attempts
            .chain(self.leftovers.of(&ticket.name))
            .cloned()
            .collect();
        let task = self.edit(&ticket.name, step, |edit| {
            // Check again: since the run was queued, its deadline may have passed or the clock may
            // have been set back.
            let now = edit.context.now;
            let is_blocked = edit.context.is_blocked;
            edit::ready_runs(edit.status, now, is_blocked).find(|run| run.id == ticket.run)?;
            edit.launch(ticket.run, placement, |id| in_use.contains(id))
        });
        match task.flatten() {
            Some(task) => self.pool.launch(placement, task),
            // The run was not launched, so its resources will be declined. Request offers again for
            // the other runs.
            None => self.pool.wake(),
        }
    }
}
