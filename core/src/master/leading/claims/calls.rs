//! How claims begin, change and end.

use super::super::Leading;
use super::super::out::Out;
use super::standing::{Key, Standing};
use crate::master::arena::FrameworkIndex;
use crate::message::Reject;
use crate::message::scheduler::ToScheduler;
use crate::model::{CLAIMS_MAX, Claim, ResourceRequest};
use crate::placement::{amounts_of, parts_in};
use crate::resources::{Quantities, Role};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

/// The maximum number of claims of all frameworks together.
const ALL_CLAIMS_MAX: usize = 16 * CLAIMS_MAX;

impl Leading {
    /// Replaces a framework's claims.
    pub(in super::super) fn on_claims(
        &mut self,
        framework: FrameworkIndex,
        claims: Vec<Claim>,
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        self.check_claims(framework, &claims)?;
        if claims.is_empty()
            && self.claims.claimant(framework).is_some()
            && let Some(peer) = self.frameworks[framework].peer
        {
            out.send_to_scheduler(peer, ToScheduler::Claims(Vec::new()));
        }
        self.replace_claims(framework, claims, false, out);
        Ok(())
    }

    /// Handles Mesos' `REQUEST` call. It has no effect unless the framework has opted in.
    pub(in super::super) fn on_resource_requests(
        &mut self,
        framework: FrameworkIndex,
        requests: Vec<ResourceRequest>,
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        let info = &self.frameworks[framework].info;
        if !info.capabilities.requests_are_claims {
            return Ok(());
        }
        let mut counts = BTreeMap::new();
        for request in requests {
            let role = request.role.or_else(|| info.roles.first().cloned());
            let shape = (role.unwrap_or_default(), request.amounts, request.agent_id);
            let count: &mut u32 = counts.entry(shape).or_default();
            *count = count.saturating_add(1);
        }
        let mut claims = Vec::new();
        for ((role, amounts, agent_id), count) in counts {
            let name = format!("request {}", claims.len() + 1);
            claims.push(Claim {
                count,
                only: Vec::from_iter(agent_id),
                ..Claim::new(name, role, amounts)
            });
        }
        self.check_claims(framework, &claims)?;
        self.replace_claims(framework, claims, true, out);
        Ok(())
    }

    fn check_claims(&self, framework: FrameworkIndex, claims: &[Claim]) -> Result<(), Reject> {
        let count = claims.len();
        if count > CLAIMS_MAX {
            let why = format!("{count} claims are too many: send at most {CLAIMS_MAX}");
            return Err(Reject::Invalid(why));
        }
        if self.claims.len() - self.claims.keys_of(framework).len() + count > ALL_CLAIMS_MAX {
            let why = format!("the master keeps at most {ALL_CLAIMS_MAX} claims: try again later");
            return Err(Reject::Busy(why));
        }
        let roles = &self.frameworks[framework].info.roles;
        let mut names = BTreeSet::new();
        for claim in claims {
            let why = if let Err(error) = claim.check() {
                format!("{error}")
            } else if !roles.contains(&claim.role) {
                format!("the framework is not subscribed to role '{}'", claim.role)
            } else if !names.insert(&claim.name) {
                "another claim has the same name".into()
            } else {
                continue;
            };
            let name = claim.name.escape_debug().take(128);
            let name = alloc::string::String::from_iter(name);
            return Err(Reject::Invalid(format!("Invalid claim '{name}': {why}")));
        }
        Ok(())
    }

    fn replace_claims(
        &mut self,
        framework: FrameworkIndex,
        claims: Vec<Claim>,
        uses_requests: bool,
        out: &Out<'_>,
    ) {
        let old = self.claims.keys_of(framework).to_vec();
        let named = old.iter();
        let named = named.map(|key| (self.claims[*key].claim.name.clone(), *key));
        let by_name: BTreeMap<_, Key> = named.collect();
        let mut keys = Vec::with_capacity(claims.len());
        for claim in claims {
            let same = by_name.get(&claim.name).copied().filter(|key| {
                let known = &self.claims[*key].claim;
                known.role == claim.role && known.amounts == claim.amounts
            });
            match same {
                Some(key) if self.claims[key].claim == claim => keys.push(key),
                Some(key) => {
                    self.claims.standing_mut(key).revise(claim, out.now.mono);
                    keys.push(key);
                }
                None => keys.push(self.claims.insert(Standing::new(framework, claim, out.now))),
            }
        }
        for key in old {
            if !keys.contains(&key) {
                self.end_claim(key);
            }
        }
        if let Some(claimant) = self.claims.claimant_mut(framework) {
            claimant.keys = keys;
            claimant.uses_requests = uses_requests;
            claimant.launches = None;
        }
        self.claims.replan(framework);
    }

    /// Releases a claim's holds, and removes the claim.
    pub(super) fn end_claim(&mut self, key: Key) {
        self.end_holds(key, |_| true);
        self.claims.remove(key);
    }

    /// Ends all claims of a framework whose subscription ends.
    pub(in super::super) fn end_claims(&mut self, framework: FrameworkIndex) {
        for key in self.claims.keys_of(framework).to_vec() {
            self.end_claim(key);
        }
    }

    /// Call this when a framework's description has changed. Ends its claims in roles that it left.
    pub(in super::super) fn revise_claims(&mut self, framework: FrameworkIndex) {
        for key in self.claims.keys_of(framework).to_vec() {
            let roles = &self.frameworks[framework].info.roles;
            if !roles.contains(&self.claims[key].claim.role) {
                self.end_claim(key);
            }
        }
        self.claims.replan(framework);
    }

    pub(in super::super) fn revive_claims(&mut self, framework: FrameworkIndex) {
        if let Some(claimant) = self.claims.claimant_mut(framework) {
            claimant.has_revived = true;
            self.claims.is_woken = true;
        }
    }

    /// Call this when a framework with claims has used `amounts` of its offers in `role`.
    pub(in super::super) fn on_claimant_launched(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        mut amounts: Quantities,
    ) {
        let now = self.allocation.now();
        let Some(claimant) = self.claims.claimant_mut(framework) else {
            return;
        };
        if !claimant.uses_requests {
            let first = claimant.launches.map_or(now, |(first, _)| first);
            claimant.launches = Some((first, now));
            return;
        }
        for key in claimant.keys.clone() {
            let standing = self.claims.standing_mut(key);
            let claim = &mut standing.claim;
            let parts = parts_in(&amounts, &claim.amounts).min(claim.count);
            if claim.role != *role || parts == 0 {
                continue;
            }
            amounts.sub(&amounts_of(parts, &claim.amounts));
            if parts == claim.count {
                self.end_claim(key);
            } else {
                claim.count -= parts;
                standing.on_progress(now);
            }
        }
    }
}
