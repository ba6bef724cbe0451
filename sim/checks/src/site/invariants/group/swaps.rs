//! Checks what an operation about volumes holds, and the moment at which it replaces volumes.

use crate::operator::model::{Owner, Verdict, Work};
use crate::site::driver::view::owner_of_key;
use crate::site::{Context, Site, services};
use std::collections::BTreeSet;
use tepui_apps::{Retention, Services, VolumeProcedure, VolumeState};
use tepui_core::procedure::Phase;

/// A moved volume is kept for at least a day.
const KEPT_MILLIS_MIN: i64 = 24 * 3600 * 1000;

impl Site {
    /// Checks an operation that has just entered the phase `Starting`.
    pub(crate) fn check_swap(&self, cx: &Context<'_>, id: &str) -> Verdict {
        let one = &self.operations[id];
        let Some((plan, leader)) = one.volumes.plan.as_ref().zip(services(cx)) else {
            return Ok(());
        };
        if self.rescued_at.is_some() || !self.hosts.weather.is_calm(cx.now()) {
            return Ok(());
        }
        let listed = leader.volumes();
        for old in plan.copies.iter().filter_map(|copy| copy.replaced.as_ref()) {
            let key = &*old.key;
            let must_wait = old.absence.is_none()
                && !self.hosts.rows.is_given_up(key)
                && matches!(owner_of_key(key), Owner::Volume(_));
            let mut users = self.hosts.users_of(key);
            if let Some(user) = users.find(|user| must_wait && self.is_reachable_since_start(user))
            {
                let found = format!("{id} replaces {key} while {user:?} uses it");
                return Err(("operations.copies-wait-for-tasks", found));
            }
            let mut replaced = listed
                .iter()
                .filter(|own| own.state == VolumeState::Replaced);
            let Some(kept) = replaced.find(|own| own.key == old.key) else {
                continue;
            };
            let must_stay = matches!(one.order.work, Work::Restore { .. });
            let is_wrong = match kept.retention {
                _ if must_stay && old.kept_for.is_some() => true,
                Retention::Timed => {
                    must_stay || (kept.kept).is_some_and(|(at, end)| end.0 - at.0 < KEPT_MILLIS_MIN)
                }
                Retention::Indefinite => old.kept_for.is_some() && !one.is_spoiled(),
                _ => false,
            };
            if is_wrong {
                let found = format!("{id} has planned {old:?}, but leaves {kept:?}");
                return Err(("operations.results-are-true", found));
            }
        }
        Ok(())
    }

    /// Checks that exactly the agents on which operations read or write data cannot be drained.
    pub(crate) fn check_busy_agents(&self, leader: &Services, all: &[VolumeProcedure]) -> Verdict {
        let mut needed = BTreeSet::new();
        for own in all.iter().map(|view| &view.view.procedure) {
            if own.is_running() && own.phase != Phase::Starting {
                needed.extend(self.operations[own.id.as_str()].agents_with_data());
            }
        }
        let mut busy = leader.agents_of_procedures();
        // The operations of apps outside the group make further agents busy.
        busy.retain(|agent, id| {
            needed.contains(agent) || self.operations.contains_key(id.as_str())
        });
        if self.rescued_at.is_none() && !busy.keys().eq(needed.iter().copied()) {
            let found = format!("{busy:?} are reported as busy, and not {needed:?}");
            return Err(("operations.never-overlap", found));
        }
        Ok(())
    }
}
