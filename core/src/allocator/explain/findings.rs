//! Turns the surveys of all agents into findings for the framework: causes, amounts and remedies.

use super::survey::{Obstacle, Query, is_removable};
use super::tally::{Close, Tally};
use super::{Cause, Finding, Holder, Near, Remedy, Unmet, Wanted};
use crate::allocator::Allocator;
use crate::allocator::terms::{Terms, Waived, sum};
use crate::resources::{Resources, Scalar};
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Allocator {
    /// Finds those reasons why the framework gets no offers that do not depend on any particular
    /// agent, such as a disconnected scheduler.
    pub(super) fn findings_of_framework(&self, query: &Query<'_>) -> Vec<Finding> {
        let mut causes = Vec::new();
        let role = query.question.role;
        if self.agents.len() == 0 {
            let each = query.need.clone();
            causes.push((Cause::NoAgents, Remedy::AddAgents { each }));
        }
        if let Some(index) = query.framework() {
            let slot = self.framework_slot(index).ok();
            let framework = slot.map(|slot| self.frameworks.at(slot));
            if !framework.is_some_and(|framework| framework.active) {
                let since = None;
                let ends_at = None;
                let cause = Cause::Disconnected { since, ends_at };
                causes.push((cause, Remedy::Subscribe));
            }
            match (framework, query.client) {
                (Some(framework), None) => {
                    let own = framework.clients.iter();
                    let subscribed = |client: u32| self.clients.at(client).subscribed;
                    let own = own.filter(|(_, client)| subscribed(**client));
                    let roles = own.map(|(role, _)| role.clone()).collect();
                    let role = role.clone();
                    let cause = Cause::OtherRoles { role, roles };
                    causes.push((cause, Remedy::SubscribeTo(query.question.role.clone())));
                }
                (_, Some(client)) if self.clients.at(client).suppressed => {
                    let cause = Cause::Suppressed { role: role.clone() };
                    causes.push((cause, Remedy::Revive(role.clone())));
                }
                _ => {}
            }
        }
        let whole = |(cause, remedy)| Finding {
            cause,
            stops_all: true,
            agents: self.agents.len(),
            nearest: Vec::new(),
            remedies: Vec::from([remedy]),
        };
        causes.into_iter().map(whole).collect()
    }

    /// Finds the causes that apply to particular agents.
    pub(super) fn findings_of_agents(&self, query: &Query<'_>, tally: &Tally) -> Vec<Finding> {
        let obstacles = Obstacle::ALL.into_iter();
        let found = obstacles.filter(|obstacle| tally.of(*obstacle).agents > 0);
        let findings = found.map(|obstacle| {
            let count = tally.of(obstacle);
            let (cause, remedies) = self.cause(obstacle, query, tally);
            let nearest = count.nearest.iter().map(|close| {
                let agent = self.agents.at(close.slot);
                Near {
                    agent_id: agent.ledger.id.clone(),
                    only_cause: close.obstacles == 1,
                    free: agent.free_quantities.clone(),
                    missing: close.missing.clone(),
                }
            });
            Finding {
                cause,
                stops_all: tally.stops_all(obstacle),
                agents: count.agents,
                nearest: nearest.collect(),
                remedies,
            }
        });
        findings.collect()
    }

    fn cause(&self, obstacle: Obstacle, query: &Query<'_>, tally: &Tally) -> (Cause, Vec<Remedy>) {
        let nearest = &tally.of(obstacle).nearest;
        let near = &nearest[0];
        let add = || Remedy::AddAgents {
            each: query.need.clone(),
        };
        match obstacle {
            Obstacle::SetAside => {
                let agents = self.agent_ids(nearest.iter().map(|close| close.slot));
                let cause = Cause::SetAside {
                    disconnected: 0,
                    full: 0,
                    down: 0,
                    unlisted: 0,
                };
                (cause, Vec::from([Remedy::Reactivate { agents }]))
            }
            Obstacle::Filter => {
                let ends = tally.first_filter_ends.unwrap_or(query.now.mono);
                let first_ends_at = query.now.wall_at(ends);
                let cause = Cause::Filtered { first_ends_at };
                (cause, Vec::from([Remedy::ForgetFilters]))
            }
            Obstacle::OwnOffers | Obstacle::OthersOffers => {
                self.offers_cause(obstacle, query, tally)
            }
            Obstacle::Limits => self.limits_cause(query),
            Obstacle::Guarantees => self.guarantees_cause(query, add()),
            Obstacle::Reserved => {
                let roles = tally
                    .reserved
                    .iter()
                    .map(|(role, amounts)| (role.clone(), amounts.clone()));
                let agent = self.agents.at(near.slot);
                let free = agent.free.iter().filter(|item| is_removable(item, query));
                let remedy = Remedy::Unreserve {
                    agent_id: agent.ledger.id.clone(),
                    amounts: sum(free),
                };
                let roles = roles.collect();
                (Cause::Reserved { roles }, Vec::from([remedy, add()]))
            }
            Obstacle::InUse | Obstacle::TooSmall | Obstacle::TooLarge | Obstacle::TooLittle => {
                let remedies = [
                    self.shrink(query, near),
                    self.end_tasks(query, near),
                    Some(add()),
                ];
                let remedies = remedies.into_iter().flatten().collect();
                (self.size_cause(obstacle, query, tally), remedies)
            }
            Obstacle::Ports => {
                let wanted = query.question.wanted;
                let exact = wanted.is_some_and(|wanted| !wanted.ports.is_empty());
                let other = exact.then_some(Remedy::OtherPorts);
                (Cause::Ports, other.into_iter().chain([add()]).collect())
            }
            Obstacle::GpuModel => (Cause::GpuModel, Vec::from([Remedy::OtherModels])),
            other => self.description_cause(other, query, tally),
        }
    }

    /// Builds a cause that results from the framework's own settings.
    fn description_cause(
        &self,
        obstacle: Obstacle,
        query: &Query<'_>,
        tally: &Tally,
    ) -> (Cause, Vec<Remedy>) {
        let declare = |capabilities| Vec::from([Remedy::Declare { capabilities }]);
        match obstacle {
            Obstacle::GpuCapability => {
                let remedy = declare(Vec::from(["GPU_RESOURCES"]));
                (Cause::NeedsGpuCapability, remedy)
            }
            Obstacle::RegionCapability => {
                let remedy = declare(Vec::from(["REGION_AWARE"]));
                (Cause::NeedsRegionCapability, remedy)
            }
            Obstacle::Capabilities => {
                let all = [
                    "REVOCABLE_RESOURCES",
                    "SHARED_RESOURCES",
                    "RESERVATION_REFINEMENT",
                ];
                let missing = all.into_iter().zip(tally.kinds);
                let missing = missing.filter(|(_, missing)| *missing);
                let names: Vec<&str> = missing.map(|(name, _)| name).collect();
                let remedy = declare(names.clone());
                (Cause::NeedsCapabilities { names }, remedy)
            }
            Obstacle::Excluded => (Cause::Excluded, Vec::from([Remedy::ChangeConstraints])),
            Obstacle::OwnMinimum => {
                let least = self.least(&self.plain_terms(query));
                let cause = Cause::OwnMinimum { least };
                (cause, Vec::from([Remedy::LowerMinimum]))
            }
            other => unreachable!("{other:?} is not in a framework's description"),
        }
    }

    /// Builds the cause for offers that have not been answered yet.
    fn offers_cause(
        &self,
        obstacle: Obstacle,
        query: &Query<'_>,
        tally: &Tally,
    ) -> (Cause, Vec<Remedy>) {
        let id = |index| self.framework_id(index).cloned();
        if obstacle == Obstacle::OwnOffers {
            let own = |framework| Some(framework) == query.framework();
            let offers = query.question.offers.iter();
            let cause = Cause::OwnOffers {
                amounts: tally.own_offers.clone(),
                since: None,
                offers: offers.filter(|offer| own(offer.framework)).count(),
            };
            let frameworks = query.framework().and_then(id).into_iter().collect();
            return (cause, Vec::from([Remedy::Rescind { frameworks }]));
        }
        let mut holders: Vec<_> = tally.holders.iter().collect();
        holders.sort_by_key(|(_, (agents, _))| core::cmp::Reverse(*agents));
        let holders: Vec<Holder> = holders
            .into_iter()
            .filter_map(|(index, (_, amounts))| {
                Some(Holder {
                    framework_id: id(*index)?,
                    amounts: amounts.clone(),
                    since: None,
                })
            })
            .collect();
        let frameworks = holders
            .iter()
            .map(|holder| holder.framework_id.clone())
            .collect();
        let remedy = Remedy::Rescind { frameworks };
        (Cause::OthersOffers { holders }, Vec::from([remedy]))
    }

    /// Builds the cause for a role that is at its quota limit. The suggested limits allow one more
    /// offer.
    fn limits_cause(&self, query: &Query<'_>) -> (Cause, Vec<Remedy>) {
        let bound = &query.quota.bounds[query.bound as usize];
        let terms = self.plain_terms(query);
        // An offer must reach one of several alternative minimum sizes, and an agent may provide
        // any of them. So the suggested limits must allow each alternative.
        let mut need = query.need.clone();
        if terms.wanted.is_none() {
            for least in self.least(&terms) {
                need.add(&least.saturating_sub(&need));
            }
        }
        let higher = bound.quota.limits.iter().filter_map(|(name, limit)| {
            let enough = bound.consumed.milli(name).saturating_add(need.milli(name));
            let enough = Scalar::from_milli(enough.min(Scalar::MAX.milli())).ok()?;
            (enough > limit).then(|| (Arc::from(name), enough))
        });
        let remedy = Remedy::RaiseLimits {
            role: bound.role.clone(),
            to: higher.collect(),
        };
        let cause = Cause::AtLimit {
            role: bound.role.clone(),
            limits: bound.quota.limits.clone(),
            consumed: bound.consumed.clone(),
        };
        (cause, Vec::from([remedy]))
    }

    fn guarantees_cause(&self, query: &Query<'_>, mut add: Remedy) -> (Cause, Vec<Remedy>) {
        let quota = &query.quota;
        let bounds = quota
            .by_role
            .values()
            .map(|at| (*at, &quota.bounds[*at as usize]));
        let others = bounds.filter(|(at, bound)| {
            let is_own = *at == query.bound;
            !is_own && !bound.unmet.is_zero()
        });
        let roles: Vec<Unmet> = others
            .map(|(_, bound)| Unmet {
                role: bound.role.clone(),
                guarantees: bound.quota.guarantees.clone(),
                consumed: bound.consumed.clone(),
            })
            .collect();
        let lower = roles.iter().map(|unmet| {
            let missing = unmet.guarantees.saturating_sub(&unmet.consumed);
            (
                unmet.role.clone(),
                unmet.guarantees.saturating_sub(&missing),
            )
        });
        let lower = Remedy::LowerGuarantees {
            roles: lower.collect(),
        };
        if let Remedy::AddAgents { each } = &mut add {
            // Unmet guarantees are served from a new agent first, so the agent must also cover
            // them.
            each.add(&quota.required.saturating_sub(&quota.free));
        }
        let free = quota.free.clone();
        (Cause::Guaranteed { free, roles }, Vec::from([lower, add]))
    }

    /// Converts an obstacle about the amount of resources into the cause to report, such as
    /// `InUse`, `TooSmall`, `TooLarge` or `InPieces`.
    fn size_cause(&self, obstacle: Obstacle, query: &Query<'_>, tally: &Tally) -> Cause {
        match obstacle {
            Obstacle::InUse => return Cause::InUse,
            Obstacle::TooSmall => {
                let least = self.least(&self.plain_terms(query));
                return Cause::TooSmall { least };
            }
            Obstacle::TooLarge => {
                let largest = tally.largest.clone();
                return Cause::TooLarge { largest };
            }
            _ => {}
        }
        let free = tally.pieces.clone();
        let most = tally.most.clone();
        let need = query.need.clone();
        let in_pieces =
            |(name, need): (&str, i64)| most.milli(name) < need && free.milli(name) >= need;
        if tally.ready == 0 && free.contains(&need) && need.iter().any(in_pieces) {
            return Cause::InPieces { free, most };
        }
        Cause::TooLittle { most }
    }

    /// Suggests a smaller task size that fits on the agent, if that size is still enough for an
    /// offer.
    fn shrink(&self, query: &Query<'_>, near: &Close) -> Option<Remedy> {
        let wanted = query.question.wanted?;
        let amounts = wanted.amounts.saturating_sub(&near.missing);
        let uses_all = wanted
            .amounts
            .iter()
            .all(|(name, _)| amounts.milli(name) > 0);
        let terms = self.plain_terms(query);
        (uses_all && self.is_enough(&terms, &amounts)).then(|| Remedy::Shrink {
            agent_id: self.agents.at(near.slot).ledger.id.clone(),
            to: Wanted {
                amounts,
                ..wanted.clone()
            },
        })
    }

    /// Suggests killing tasks on the agent. Returns `None` if even the empty agent would be too
    /// small for the framework.
    fn end_tasks(&self, query: &Query<'_>, near: &Close) -> Option<Remedy> {
        let agent = self.agents.at(near.slot);
        let terms = self.plain_terms(query);
        let total = agent.ledger.total.iter();
        let total = sum(total.filter(|item| terms.includes(item)));
        total
            .contains(&query.need.clone())
            .then(|| Remedy::EndTasks {
                agent_id: agent.ledger.id.clone(),
                amounts: near.missing.clone(),
            })
    }

    /// Returns the conditions under which the framework is offered resources, with placeholders for
    /// the fields that describe a specific agent.
    pub(super) fn plain_terms<'a>(&self, query: &'a Query<'_>) -> Terms<'a> {
        const NOTHING: &Resources = &Resources::EMPTY;
        Terms {
            slot: 0,
            client: query.client,
            role: query.question.role,
            accepts: query.accepts,
            free: NOTHING,
            wanted: query.question.wanted,
            waived: Waived::default(),
            next_cycle: None,
        }
    }
}
