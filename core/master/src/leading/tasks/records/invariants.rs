//! Invariants that concern tasks alone.

use super::Tasks;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

impl Tasks {
    /// Checks that only live tasks on registered agents count as using resources.
    pub(crate) fn only_live_ones_are_charged(&self) -> Result<(), String> {
        let mut tasks = self.arena.iter();
        match tasks.find(|(_, task)| task.charged && !task.occupies()) {
            Some((_, task)) => {
                let id = &task.info.task_id;
                let state = task.state;
                Err(format!("task {id} is charged in {state}"))
            }
            None => Ok(()),
        }
    }

    /// Checks that every task is listed exactly once, under its framework and id.
    pub(crate) fn ids_are_unique(&self) -> Result<(), String> {
        let mut found = 0;
        for (framework, own) in self.of_framework.iter() {
            for (id, task) in &own.by_id {
                let task = self.arena.get(*task);
                if !task.is_some_and(|t| t.framework == framework && t.info.task_id == *id) {
                    return Err(format!("task {id} of {framework:?} is another"));
                }
            }
            found += own.by_id.len();
        }
        if found == self.arena.len() {
            return Ok(());
        }
        let count = self.arena.len();
        Err(format!("{found} of {count} tasks have a framework"))
    }

    /// Checks that every task is listed either under a registered agent or under an unreachable
    /// one.
    pub(crate) fn each_is_in_one_place(&self) -> Result<(), String> {
        for (index, task) in self.arena.iter() {
            let id = &task.info.agent_id;
            let lost = self.out_of_sight.get(id);
            let placed = match task.agent {
                Some(agent) => self.on_agent[agent].contains(&index),
                None => task.lost_as.is_some() && lost.is_some_and(|lost| lost.contains(&index)),
            };
            if !placed {
                return Err(format!("task {} is not on {id}", task.info.task_id));
            }
        }
        let in_sight: usize = self.on_agent.iter().map(|(_, tasks)| tasks.len()).sum();
        let lost: usize = self.out_of_sight.values().map(BTreeSet::len).sum();
        if in_sight + lost == self.arena.len() {
            return Ok(());
        }
        let count = self.arena.len();
        Err(format!(
            "{count} tasks, {in_sight} on agents and {lost} out of sight"
        ))
    }

    /// Checks that the numbers of ended tasks, and of tasks on unreachable agents, are within the
    /// configured limits.
    pub(crate) fn history_is_bounded(&self) -> Result<(), String> {
        for (framework, own) in self.of_framework.iter() {
            let ended = own.ended.len();
            let lost = own.out_of_sight.len();
            if ended > self.ended_max || lost > self.out_of_sight_max {
                return Err(format!(
                    "{framework:?}: {ended} ended and {lost} lost tasks are kept"
                ));
            }
        }
        Ok(())
    }
}
