//! Claims: asks the master to hold or preempt capacity for work that fits no offer.
//!
//! Held capacity arrives as ordinary offers. A scheduler places its work in order, and calls
//! [`Pool::keep_held`] for work that still waits, so that later work cannot take what has been
//! gathered for it.

use super::claimed::{ClaimRank, ClaimTerms, Claimed, Surroundings};
use super::interest::Interest;
use super::supply::Supply;
use super::{GROUP_BY_TIMEOUT, Needs, Pool};
use crate::Census;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{CLAIMS_MAX, Claim, ClaimState, ClaimStatus, Hold};
use tepui_core::resources::Role;
use tepui_core::time::{Time, doubled};
use tepui_core::timers::Timers;
use tepui_core::words::counted;

/// How long work waits for ordinary offers before its claim is sent. Most work has started by then,
/// and costs the master nothing.
pub const CLAIM_AFTER: Duration = Duration::from_millis(250);

/// How long the master may leave a claim without a status before all claims are sent again. The
/// time doubles up to [`REPEAT_MAX`].
const REPEAT_FIRST: Duration = Duration::from_secs(5);
const REPEAT_MAX: Duration = Duration::from_secs(5 * 60);

/// The most agents that work may run on while its claim counts as cheap to replace.
const CHEAP_AGENTS_MAX: usize = 100;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Claims {
    /// The role of work that names none.
    role: Option<Role>,
    all: BTreeMap<Arc<str>, Claimed>,
    /// The claims that were added in this step.
    added: Vec<Arc<str>>,
    /// When each claim becomes due, and after that, when its groups may become uneven.
    timers: Timers<Arc<str>>,
    due: BTreeSet<(ClaimRank, Arc<str>)>,
    /// Whether `sent` may differ from the claims that are due.
    has_changed: bool,
    sent: Vec<Claim>,
    /// When `sent` is sent again. The scheduler is not told if the master rejects a claim, so a
    /// missing status is the only sign.
    #[serde(default)]
    repeat_at: Option<Time>,
    /// How often `sent` was repeated for that reason.
    #[serde(default)]
    repeats: u32,
}

impl Claims {
    pub(super) fn deadline(&self) -> Option<Time> {
        self.timers.next().into_iter().chain(self.repeat_at).min()
    }

    /// Whether the master has reported on each claim that was sent.
    fn are_answered(&self) -> bool {
        self.sent.iter().all(|claim| {
            let claimed = self.all.get(claim.name.as_str());
            claimed.is_none_or(|claimed| claimed.status.is_some())
        })
    }

    /// Forgets what the previous master has said.
    pub(super) fn forget_statuses(&mut self) {
        self.repeat_at = None;
        for claimed in self.all.values_mut() {
            claimed.status = None;
            // The next master may be in another region.
            claimed.is_stale = true;
            self.has_changed = true;
        }
    }

    fn run_timers(&mut self, now: Time) {
        for name in core::mem::take(&mut self.added) {
            match self.all.get(&name) {
                Some(claimed) if claimed.terms.hold_for.is_some() => self.timers.set(name, now),
                Some(_) => self.timers.set(name, now + CLAIM_AFTER),
                None => {}
            }
        }
        while let Some(name) = self.timers.pop_due(now) {
            let Some(claimed) = self.all.get_mut(&name) else {
                continue;
            };
            self.has_changed = true;
            if claimed.is_due {
                claimed.may_be_uneven = true;
                claimed.is_stale = true;
                continue;
            }
            claimed.is_due = true;
            self.due.insert((claimed.terms.rank, Arc::clone(&name)));
            if claimed.has_groups() {
                self.timers.set(name, now + GROUP_BY_TIMEOUT);
            }
        }
    }

    /// The names of the claims to send, in their order. If there are too many, those that the
    /// master cannot serve give way, so that they cannot keep other work from claiming.
    fn chosen(&self) -> Vec<Arc<str>> {
        let is_possible = |(_, name): &&(ClaimRank, Arc<str>)| {
            !self.all.get(name).is_some_and(Claimed::is_unservable)
        };
        let possible = self.due.iter().filter(is_possible);
        let impossible = self.due.iter().filter(|one| !is_possible(one));
        let chosen: BTreeSet<_> = possible.chain(impossible).take(CLAIMS_MAX).collect();
        chosen.iter().map(|(_, name)| Arc::clone(name)).collect()
    }

    /// Replaces `sent`. The master ends a claim that is left out, and never reports on it again.
    /// Its work may still wait, for example because no suitable agent is left.
    fn set_sent(&mut self, claims: Vec<Claim>, interest: &mut Interest) {
        let previous = core::mem::replace(&mut self.sent, claims);
        let remaining = names(&self.sent);
        for name in names(&previous).difference(&remaining) {
            let Some(claimed) = self.all.get_mut(*name) else {
                continue;
            };
            // An unservable claim holds nothing, and its status keeps it behind the others.
            if !claimed.is_unservable() {
                claimed.status = None;
            }
            if !claimed.kept.is_empty() {
                claimed.kept.clear();
                interest.wake();
            }
        }
    }

    /// Returns the call that replaces the scheduler's claims, if one is needed. With `must_repeat`,
    /// unchanged claims are sent too.
    pub(super) fn call(
        &mut self,
        now: Time,
        around: &Surroundings<'_>,
        must_repeat: bool,
        interest: &mut Interest,
    ) -> Option<Call> {
        self.run_timers(now);
        let is_overdue = self.repeat_at.take_if(|at| *at <= now).is_some();
        let mut is_needed = (must_repeat || is_overdue) && !self.sent.is_empty();
        if core::mem::take(&mut self.has_changed) {
            let mut claims = Vec::new();
            for name in self.chosen() {
                let Some(claimed) = self.all.get_mut(&name) else {
                    continue;
                };
                let had_waited = claimed.may_be_uneven;
                claims.extend(claimed.claim(around).cloned());
                if had_waited && !claimed.may_be_uneven {
                    self.timers.set(name, now + GROUP_BY_TIMEOUT);
                }
            }
            if claims != self.sent {
                is_needed = true;
                self.set_sent(claims, interest);
            }
        }
        if !is_needed {
            return None;
        }
        self.repeats = if is_overdue {
            self.repeats.saturating_add(1)
        } else {
            0
        };
        let wait = doubled(REPEAT_FIRST, self.repeats, REPEAT_MAX);
        self.repeat_at = (!self.are_answered()).then_some(now + wait);
        Some(Call::Claims(self.sent.clone()))
    }
}

fn names(claims: &[Claim]) -> BTreeSet<&str> {
    claims.iter().map(|claim| claim.name.as_str()).collect()
}

/// Whether `after` holds at least as much as `before` on each agent.
fn are_still_held(before: &[Hold], after: &[Hold]) -> bool {
    let held = BTreeMap::from_iter(after.iter().map(|hold| (&hold.agent_id, &hold.held)));
    before.iter().all(|old| {
        let new = held.get(&old.agent_id);
        new.is_some_and(|new| new.contains(&old.held))
    })
}

impl Pool {
    /// Sets the role for the claims of work whose needs name none. Without it, such work makes no
    /// claims.
    pub fn set_role(&mut self, role: Role) {
        self.claims.role = Some(role);
    }

    /// Claims capacity for `count` tasks, or replaces the claim with the same name. This is cheap
    /// if nothing has changed. [`Pool::settle`] sends a new claim after [`CLAIM_AFTER`], or at once
    /// if it has [`ClaimTerms::hold_for`].
    ///
    /// Lower the count in the step that launches a task. Otherwise the master would stop further
    /// tasks for work that has already started.
    pub fn claim(&mut self, terms: ClaimTerms, needs: &Needs, count: usize, census: &Census) {
        if count == 0 {
            return self.withdraw(&terms.name);
        }
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let claims = &mut self.claims;
        let name = Arc::clone(&terms.name);
        let Some(claimed) = claims.all.get_mut(&name) else {
            claims.added.push(Arc::clone(&name));
            let claimed = Claimed::new(terms, needs, count, census);
            claims.all.insert(name, claimed);
            return;
        };
        let is_same_census = claimed.census.is_unchanged_in(census);
        let is_same_work = claimed.needs == *needs && claimed.count == count;
        if is_same_census && is_same_work && claimed.terms == terms {
            return;
        }
        if claimed.is_due {
            claims.due.remove(&(claimed.terms.rank, Arc::clone(&name)));
            claims.due.insert((terms.rank, name));
            claims.has_changed = true;
        }
        if !is_same_census {
            claimed.census.clone_from(census);
        }
        claimed.needs.clone_from(needs);
        claimed.terms = terms;
        claimed.count = count;
        claimed.is_stale = true;
    }

    /// Whether [`Pool::claim`] would copy a large census, for a claim that loses nothing if it is
    /// withdrawn for a moment instead.
    #[must_use]
    pub fn is_costly_to_replace(&self, name: &str, census: &Census) -> bool {
        self.claims.all.get(name).is_some_and(|claimed| {
            census.agent_count() > CHEAP_AGENTS_MAX
                && !claimed.has_gathered
                && !claimed.census.is_unchanged_in(census)
        })
    }

    /// Ends the claim with this name, if there is one.
    pub fn withdraw(&mut self, name: &str) {
        let claims = &mut self.claims;
        let Some((name, claimed)) = claims.all.remove_entry(name) else {
            return;
        };
        claims.timers.cancel(&name);
        claims.has_changed |= claims.due.remove(&(claimed.terms.rank, name));
        if !claimed.kept.is_empty() {
            // The offers that other work was kept from have been declined.
            self.wake();
        }
    }

    /// Records the master's report on the scheduler's claims.
    pub fn on_claims(&mut self, statuses: &[ClaimStatus]) {
        let claims = &mut self.claims;
        let sent = names(&claims.sent);
        for status in statuses {
            let Some(claimed) = claims.all.get_mut(status.name.as_str()) else {
                continue;
            };
            if !claimed.is_due || !sent.contains(status.name.as_str()) {
                // The status is about an earlier claim with the same name.
                continue;
            }
            if !claimed.kept.is_empty()
                && let Some(before) = &claimed.status
                && !are_still_held(&before.holds, &status.holds)
            {
                claimed.kept.clear();
                self.interest.wake();
            }
            let is_new_state = claimed.state() != Some(status.state);
            let was_unservable = claimed.is_unservable();
            claimed.status = Some(status.clone());
            claimed.has_gathered |=
                matches!(status.state, ClaimState::Holding | ClaimState::Preempting);
            claims.has_changed |= claimed.is_unservable() != was_unservable;
            if is_new_state && claimed.has_no_place() {
                claimed.is_stale |= claimed.may_be_uneven;
                claims.has_changed = true;
            }
        }
        if claims.are_answered() {
            claims.repeat_at = None;
        }
    }

    /// Whether the master cannot serve the claim with this name until agents or quotas change.
    #[must_use]
    pub fn is_unservable(&self, name: &str) -> bool {
        let claimed = self.claims.all.get(name);
        claimed.is_some_and(Claimed::is_unservable)
    }

    /// What the master has last reported about the claim with this name.
    #[must_use]
    pub fn claim_status(&self, name: &str) -> Option<&ClaimStatus> {
        self.claims.all.get(name)?.status.as_ref()
    }

    /// Says in one sentence what the master does for the claim with this name. `None` if there is
    /// nothing to say.
    #[must_use]
    pub fn explain_claim(&self, name: &str) -> Option<String> {
        let status = self.claim_status(name)?;
        let agents = counted(&status.holds.len(), "agent");
        match status.state {
            _ if status.waits_for_guarantees => Some(String::from(
                "The master keeps the free capacity for the guarantee of another role: see `tepui \
                 quota`.",
            )),
            ClaimState::Pending | ClaimState::Waiting | ClaimState::Ready => None,
            ClaimState::Holding => Some(format!(
                "The master holds capacity for it on {agents}, as it becomes free."
            )),
            ClaimState::Preempting => Some(format!(
                "The master is stopping {} for it on {agents}.",
                counted(&status.victims, "preemptible task")
            )),
            state => Some(format!("It {state}.")),
        }
    }

    /// Whether the master has gathered enough for a task of the claim with this name.
    pub(super) fn has_complete_hold(&self, name: &str) -> bool {
        let status = self.claim_status(name);
        status.is_some_and(|status| status.holds.iter().any(|hold| hold.is_complete))
    }

    /// The names of the claims that replace ended tasks, and for which the master has gathered
    /// enough. Their work must be placed first, or earlier work could take that capacity.
    #[must_use]
    pub fn ready_replacements(&self) -> BTreeSet<&str> {
        let replacing = self
            .claims
            .sent
            .iter()
            .filter(|one| !one.replaces.is_empty());
        let names = replacing.map(|claim| claim.name.as_str());
        names.filter(|name| self.has_complete_hold(name)).collect()
    }

    /// Removes the capacity that is held for the claim with this name from the offers of this step,
    /// so that work which is placed later cannot use it.
    pub fn keep_held(&mut self, name: &str) {
        let Some(claimed) = self.claims.all.get_mut(name) else {
            return;
        };
        let role = claimed.needs.role.as_ref().or(self.claims.role.as_ref());
        for hold in claimed.status.iter().flat_map(|status| &status.holds) {
            if let Some(lot) = self.lots.of_agent(&hold.agent_id, role) {
                let supply = self.lots.supply(lot);
                let left = supply.without(&hold.held);
                let kept = supply.left().checked_sub(&left).unwrap_or_default();
                claimed.kept.insert(hold.agent_id.clone(), kept);
                self.lots.set_left(lot, left);
            }
        }
    }

    /// The rest of an agent's last offer as the work with this claim saw it, if [`Pool::keep_held`]
    /// has taken from it.
    pub(super) fn with_kept(&self, name: &str, supply: &Supply) -> Option<Supply> {
        let kept = self.claims.all.get(name)?.kept.get(&supply.agent.id)?;
        let mut whole = supply.clone();
        whole.set_left(supply.left().checked_add(kept).ok()?);
        Some(whole)
    }

    /// Sends the claims if they have changed. Call this after the step's `ACCEPT` calls.
    pub(super) fn settle_claims(&mut self, now: Time, calls: &mut Vec<Call>) {
        // After a launch, the master waits for the claims that remain. After a subscription, it has
        // rejected claims for roles that the scheduler had not added yet.
        let must_repeat = self.launched_bytes > 0 || core::mem::take(&mut self.is_new_master);
        let role = self.claims.role.clone();
        let around = Surroundings {
            role: role.as_ref(),
            region: self.agents.region(),
            agents: &self.agents,
        };
        let interest = &mut self.interest;
        calls.extend(self.claims.call(now, &around, must_repeat, interest));
    }
}
