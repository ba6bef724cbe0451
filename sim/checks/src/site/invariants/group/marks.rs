//! Finds the author of each deactivation, drain and reactivation of an agent. Unlike the results of
//! operations, these are checked whatever the faults.

use super::host_work::is_known;
use super::tracked::Tracked;
use crate::operator::model::Verdict;
use crate::site::Site;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::model::AgentMark;
use tepui_core::procedure::ProcedureId;
use tepui_core_master::MasterNode;

/// What has happened to one agent.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub mark: Option<AgentMark>,
    /// Since when it has certainly been marked.
    since: Duration,
    /// The operation that has deactivated it, if only one can have.
    pub marked_by: Option<ProcedureId>,
    pub drained_by: Option<ProcedureId>,
    /// When it was last unreachable, or the subject of a direct order.
    touched_at: Duration,
    /// Whether the masters have just answered a direct order about it.
    pub is_answered: bool,
}

impl History {
    pub fn is_drained(&self) -> bool {
        self.mark.is_some_and(|mark| mark.drain.is_some())
    }

    /// Records a new mark, and returns whether one of `actors` was entitled to it.
    fn change(&mut self, mark: Option<AgentMark>, actors: &[&Tracked], now: Duration) -> bool {
        let was_drained = self.is_drained();
        let was_marked = std::mem::replace(&mut self.mark, mark).is_some();
        if mark.is_none() {
            self.marked_by = None;
            self.drained_by = None;
            let mut undoing = actors.iter().filter(|one| one.may_reactivate);
            return !was_drained && undoing.any(|one| one.sent_at <= self.since);
        }
        if was_drained {
            return true;
        }
        let only = match actors {
            [one] => Some(one.id.clone()),
            _ => None,
        };
        if !was_marked {
            self.since = now;
            self.marked_by.clone_from(&only);
        }
        if self.is_drained() {
            self.drained_by = only;
        }
        !actors.is_empty()
    }
}

impl Site {
    /// Whether the agent has been reachable, and has had no direct order, since the start of `one`.
    pub(crate) fn is_left_to(&self, one: &Tracked, id: &AgentId) -> bool {
        let history = self.marks.get(id);
        history.is_some_and(|own| own.touched_at < one.sent_at)
            && !self.hosts.weather.asked.contains(id)
    }

    /// Call this before reading the operations, because one write can change a mark and end one.
    pub(crate) fn audit_marks(&mut self, master: &MasterNode, now: Duration) -> Verdict {
        let registry = master.registry();
        self.marks.retain(|id, _| is_known(master, id));
        let admitted = registry.admitted();
        for id in admitted.keys().chain(registry.unreachable().keys()) {
            let mark = registry.operator().marks.get(id).copied();
            let fresh = || History {
                mark,
                since: now,
                touched_at: now,
                ..History::default()
            };
            let history = self.marks.entry(id.clone()).or_insert_with(fresh);
            if history.is_answered || self.hosts.weather.asked.contains(id) {
                *history = fresh();
            }
            if !admitted.contains_key(id) {
                history.touched_at = now;
            }
            let before = history.mark;
            if before == mark {
                continue;
            }
            let actors = Vec::from_iter(self.operations.values().filter(|one| {
                let work = one.host_work.as_ref();
                one.is_unfinished() && work.is_some_and(|work| work.empties(id.as_str()))
            }));
            if !history.change(mark, &actors, now) {
                let found = format!("{id} has gone from {before:?} to {mark:?}");
                return Err(("operations.change-only-their-own-agents", found));
            }
        }
        Ok(())
    }
}
