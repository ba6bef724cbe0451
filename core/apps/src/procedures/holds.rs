//! Derives from the records which apps and volumes are held. Nothing else stores that.

use super::record::{Hold, Record};
use super::{Order, Procedures, Turn, View};
use crate::definition::PathId;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::procedure::{Phase, ProcedureId};

/// A whole app or named volume, or the app's instance on the volume with a key.
pub(super) type Held = (PathId, Option<Arc<str>>);

impl Record {
    fn held(&self, view: View<'_>) -> Vec<Held> {
        let mut held = Vec::new();
        if self.is_test() {
            return held;
        }
        if self.hold == Hold::Nothing {
            // A named volume without data must not be created elsewhere meanwhile.
            let new = self.pairs.iter().filter(|pair| pair.source.is_none());
            let named = new.filter(|pair| pair.owner.volume().is_some());
            held.extend(named.map(|pair| (pair.owner.id().clone(), None)));
            return held;
        }
        // An exchange may have emptied the source. That concerns no volume that replaces it.
        let is_undoing = self.common.phase == Phase::Undoing;
        if is_undoing
            && self
                .sources()
                .any(|one| view.current_set(&one.key).is_none())
        {
            return held;
        }
        if self.closed.is_empty() {
            let sources = self.sources();
            held.extend(sources.map(|one| (one.owner.id().clone(), Some(Arc::clone(&one.key)))));
            return held;
        }
        held.extend(self.closed.iter().map(|id| (id.clone(), None)));
        if self.hold == Hold::Stopped && !is_undoing {
            held.extend(self.apps.iter().map(|id| (id.clone(), None)));
        }
        held
    }
}

/// Whether a hold has its effect, or there is nothing to hold.
pub(super) fn is_applied((app, key): &Held, id: &ProcedureId, view: View<'_>) -> bool {
    let Some(service) = view.apps.services.get(app) else {
        return true;
    };
    match key {
        Some(key) => {
            let is_used = service.task_on(key).is_some_and(|one| one.kill.is_none());
            !is_used && service.held_volumes().get(key) == Some(id)
        }
        None => service.held_by() == Some(id),
    }
}

impl Procedures {
    /// The volumes of instances on which no task may start, each with its app and its procedure.
    pub fn holds(&self) -> Vec<(&PathId, &Arc<str>, &ProcedureId)> {
        let mut holds = Vec::new();
        for record in self.before_swap() {
            if record.hold == Hold::Stopped && record.closed.is_empty() {
                let id = &record.common.id;
                holds.extend(record.sources().map(|one| (one.owner.id(), &one.key, id)));
            }
        }
        holds
    }

    pub(super) fn wanted_holds(&self, view: View<'_>) -> BTreeMap<Held, ProcedureId> {
        let mut wanted = BTreeMap::new();
        for record in self.before_swap() {
            for held in record.held(view) {
                wanted.insert(held, record.common.id.clone());
            }
        }
        wanted
    }

    /// Runs before the apps converge, so no task starts between a procedure's step and its holds.
    pub(super) fn apply_holds(&mut self, turn: &mut Turn<'_>) {
        let wanted = self.wanted_holds(turn.view());
        for held in self.held.iter().filter(|held| !wanted.contains_key(held)) {
            turn.order(match held {
                (app, Some(key)) => Order::Release(app, key),
                (app, None) => Order::ReleaseWhole(app),
            });
        }
        for (held, id) in &wanted {
            if !is_applied(held, id, turn.view()) {
                turn.order(match held {
                    (app, Some(key)) => Order::Hold(app, key, id),
                    (app, None) => Order::HoldWhole(app, id),
                });
            }
        }
        self.held = wanted.into_keys().collect();
    }
}
