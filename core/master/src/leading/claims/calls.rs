//! How claims begin, change and end.

use super::super::Leading;
use super::super::out::Out;
use super::standing::{Key, Standing};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::message::Reject;
use tepui_core::message::scheduler::ToScheduler;
use tepui_core::model::{CLAIMS_MAX, Claim, ResourceRequest};
use tepui_core::placement::{amounts_of, parts_in};
use tepui_core::resources::{Quantities, Role};
use tepui_core::time::Time;

/// The maximum number of claims of all frameworks together. The schedulers of apps and jobs of a
/// secure cluster may exceed it.
const ALL_CLAIMS_MAX: usize = 16 * CLAIMS_MAX;

/// Claims without the permission are kept only so that people can see them: this many for each
/// framework, and only while the leader has fewer than [`DENIED_BELOW`] claims.
const DENIED_MAX: usize = 16;
const DENIED_BELOW: usize = ALL_CLAIMS_MAX / 4;

impl Leading {
    /// Replaces a framework's claims.
    pub(in super::super) fn on_claims(
        &mut self,
        framework: FrameworkIndex,
        claims: Vec<Claim>,
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        self.check_claims(framework, &claims)?;
        let claims = self.admitted(framework, claims, out);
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
            let only = Vec::from_iter(request.agent_id);
            let shape = (role.unwrap_or_default(), request.amounts, only);
            let count: &mut u32 = counts.entry(shape).or_default();
            *count = count.saturating_add(1);
        }
        // A repeated request keeps its name, and so its holds.
        let mut names = BTreeMap::new();
        let mut taken = BTreeSet::new();
        for key in self.claims.keys_of(framework) {
            let standing = &self.claims[*key];
            names.insert(standing.shape(), standing.claim.name.clone());
            taken.insert(standing.claim.name.clone());
        }
        let numbered = (1..=usize::MAX).map(|number| format!("request {number}"));
        let mut unused = numbered.filter(|name| !taken.contains(name));
        let mut claims = Vec::new();
        for (shape, count) in counts {
            let name = names.remove(&shape).or_else(|| unused.next());
            let (role, amounts, only) = shape;
            claims.push(Claim {
                count,
                only,
                ..Claim::new(name.expect("there are enough numbers"), role, amounts)
            });
        }
        self.check_claims(framework, &claims)?;
        let claims = self.admitted(framework, claims, out);
        self.replace_claims(framework, claims, true, out);
        Ok(())
    }

    fn check_claims(&self, framework: FrameworkIndex, claims: &[Claim]) -> Result<(), Reject> {
        let count = claims.len();
        if count > CLAIMS_MAX {
            let why = format!("{count} claims are too many: send at most {CLAIMS_MAX}");
            return Err(Reject::Invalid(why));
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

    pub(super) fn is_denied(&self, framework: FrameworkIndex, role: &Role) -> bool {
        let subscriber = self.frameworks[framework].restricted();
        subscriber.is_some_and(|it| !it.may_claim(role.as_str()))
    }

    /// Drops the claims that exceed the leader's limits. Rejecting the call instead would leave
    /// the framework's earlier claims standing.
    fn admitted(
        &self,
        framework: FrameworkIndex,
        claims: Vec<Claim>,
        out: &mut Out<'_>,
    ) -> Vec<Claim> {
        let subscriber = self.frameworks[framework].subscriber.as_ref();
        if subscriber.is_some_and(|it| it.is_built_in()) {
            return claims;
        }
        let count = claims.len();
        let others = self.claims.len() - self.claims.keys_of(framework).len();
        let mut admitted = Vec::new();
        let mut denied = 0;
        for claim in claims {
            let all = others + admitted.len();
            let has_room = if self.is_denied(framework, &claim.role) {
                denied += 1;
                denied <= DENIED_MAX && all < DENIED_BELOW
            } else {
                all < ALL_CLAIMS_MAX
            };
            if has_room {
                admitted.push(claim);
            }
        }
        let dropped = count - admitted.len();
        if dropped > 0 {
            let id = &self.frameworks[framework].id;
            out.ignored(format!("{dropped} claims of {id} beyond the limit"));
        }
        admitted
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
                    let standing = self.claims.standing_mut(key);
                    if uses_requests {
                        // The leader counts such launches itself. A lower count is no progress.
                        standing.claim = claim;
                    } else {
                        standing.revise(claim, out.now.mono);
                    }
                    keys.push(key);
                }
                None => {
                    let mut standing = Standing::new(framework, claim, out.now);
                    standing.is_of_app = self.is_long_running(framework);
                    if let Some(ended) = self.claims.backoffs.get_mut(&framework)
                        && let Some(backoff) = ended.remove(&standing.shape())
                    {
                        standing.inherit(backoff);
                    }
                    keys.push(self.claims.insert(standing));
                }
            }
        }
        for key in old.into_iter().filter(|key| !keys.contains(key)) {
            if uses_requests {
                self.end_request(key, out.now.mono);
            } else {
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
    fn end_claim(&mut self, key: Key) {
        self.end_holds(key, |_| true);
        self.claims.remove(key);
    }

    /// Ends a request that has not led to a launch. Repeating it does not reset its rest, or its
    /// count of preemptions.
    pub(super) fn end_request(&mut self, key: Key, now: Time) {
        let standing = self.claims.standing_mut(key);
        if standing.has_preempted {
            standing.on_failure(now);
        }
        if let Some(backoff) = standing.backoff(now) {
            let framework = standing.framework;
            let shape = standing.shape();
            let ended = self.claims.backoffs.entry(framework).or_default();
            if ended.len() >= CLAIMS_MAX {
                ended.pop_first();
            }
            ended.insert(shape, backoff);
        }
        self.end_claim(key);
    }

    /// Ends all claims of a framework whose subscription ends.
    pub(in super::super) fn end_claims(&mut self, framework: FrameworkIndex) {
        self.claims.backoffs.remove(&framework);
        self.end_vacancies(|vacancy| vacancy.framework == framework);
        for key in self.claims.keys_of(framework).to_vec() {
            self.end_claim(key);
        }
    }

    /// Call this when a framework's description has changed. Ends its claims in roles that it left.
    pub(in super::super) fn revise_claims(&mut self, framework: FrameworkIndex) {
        let roles = self.frameworks[framework].info.roles.clone();
        self.end_vacancies(|it| it.framework == framework && !roles.contains(&it.role));
        for key in self.claims.keys_of(framework).to_vec() {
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
