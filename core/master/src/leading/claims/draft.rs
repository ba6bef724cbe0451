//! The victims of a review are stopped only after all of its plans.
//!
//! A plan leaves to the firm holds of other claims all that they need. But such a hold may be
//! outdated, and shrink when its own claim is planned later in the review. The victims may then be
//! needless, so the plans from the first victim on are undone and made again.
//!
//! Undoing removes only what the holds have gained. Each repetition thus begins with fewer firm
//! parts than the previous one.

use super::super::Leading;
use super::super::out::Out;
use super::planning::Planned;
use super::standing::Key;
use super::victims::Chosen;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::time::Time;

/// How often one review repeats its plans at most. Once is nearly always enough.
const REPETITIONS_MAX: usize = 8;

/// The decisions of a review that can still be undone.
#[derive(Default)]
pub(super) struct Draft {
    pub victims: Vec<Chosen>,
    /// The first claim with victims and all later ones, in the order of their plans.
    earlier: Vec<Earlier>,
    /// Whether a firm hold has shrunk after victims were chosen for another claim.
    is_outdated: bool,
}

/// The holds of a claim before its plan, and their timeouts.
struct Earlier {
    key: Key,
    holds: BTreeMap<AgentIndex, Planned>,
    firm_until: Option<Time>,
    gather_until: Option<Time>,
}

impl Leading {
    /// Call this before the holds of a claim become `planned`.
    pub(super) fn record_plan(
        &self,
        key: Key,
        planned: &BTreeMap<AgentIndex, Planned>,
        draft: &mut Draft,
    ) {
        if draft.victims.is_empty() {
            return;
        }
        let mut holds = BTreeMap::new();
        for (agent, held) in self.claims.holds_of(key) {
            let (parts, is_firm) = (held.parts, held.is_firm);
            let next = planned.get(&agent);
            let stays = next.is_some_and(|next| next.is_firm && next.parts >= parts);
            draft.is_outdated |= is_firm && !stays && !draft.earlier.is_empty();
            holds.insert(agent, Planned { parts, is_firm });
        }
        let standing = &self.claims[key];
        draft.earlier.push(Earlier {
            key,
            holds,
            firm_until: standing.firm_until,
            gather_until: standing.gather_until,
        });
    }

    /// Repeats the outdated plans of a review, and then stops the victims. Returns how many agents
    /// and tasks it has visited.
    pub(super) fn carry_out(&mut self, mut draft: Draft, changes: u64, out: &mut Out<'_>) -> usize {
        let mut visits = 0;
        for _ in 0..REPETITIONS_MAX {
            if !draft.is_outdated {
                break;
            }
            let outdated = mem::take(&mut draft);
            for chosen in &outdated.victims {
                self.spare_victim(chosen);
            }
            for earlier in &outdated.earlier {
                self.undo_gains(earlier);
            }
            for earlier in &outdated.earlier {
                visits += self.plan_claim(earlier.key, changes, &mut draft, out.now.mono);
            }
        }
        for chosen in &draft.victims {
            self.preempt(chosen, out);
        }
        visits
    }

    /// Removes what a plan has added to the holds. They have taken no resources for it yet.
    fn undo_gains(&mut self, earlier: &Earlier) {
        let key = earlier.key;
        for agent in self.claims[key].agents.clone() {
            let Some(before) = earlier.holds.get(&agent) else {
                self.end_hold(key, agent);
                continue;
            };
            let held = self.claims.hold_mut(key, agent);
            let parts = held.parts.min(before.parts);
            let is_firm = held.is_firm && before.is_firm;
            self.claims.put_hold(key, agent, parts, is_firm);
        }
        let standing = self.claims.standing_mut(key);
        standing.firm_until = earlier.firm_until;
        standing.gather_until = earlier.gather_until;
    }
}
