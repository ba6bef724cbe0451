//! Statistics for operators and tools. Reading them changes nothing.

use super::Allocator;
use super::quota::recounted;
use crate::resources::{Quantities, Role};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Statistics of the allocator.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Figures {
    /// The number of allocation cycles so far.
    pub runs: u64,
    /// All roles in which a framework is subscribed or holds resources, and their ancestors.
    pub roles: Vec<RoleFigures>,
}

/// Statistics of one role.
#[derive(Clone, Debug, PartialEq)]
pub struct RoleFigures {
    /// The role that these statistics describe.
    pub role: Role,
    /// The role's weighted dominant share.
    pub share: f64,
    /// The number of offer filters in this role, counted once for each pair of a framework and an
    /// agent.
    pub filters: u64,
    /// What the role and its descendants hold, offered or in use.
    pub held: Quantities,
    /// `held`, plus the free resources that are reserved for the role and its descendants.
    pub consumed: Quantities,
}

impl Allocator {
    /// The number of allocation cycles so far.
    #[must_use]
    pub const fn runs(&self) -> u64 {
        self.cycle
    }

    /// All statistics. Visits every client, and also every agent while no role has a quota.
    #[must_use]
    pub fn figures(&self) -> Figures {
        let mut filters: BTreeMap<&Role, u64> = BTreeMap::new();
        for (_, client) in self.clients.iter() {
            *filters.entry(&client.role).or_default() += u64::from(client.filtered.count());
        }
        let counted;
        let reserved = if self.quota.is_on() {
            &self.quota.reserved
        } else {
            let has_any = |agent: &super::agent::Agent| !agent.reserved.is_empty();
            let any = self.agents.iter().any(|(_, agent)| has_any(agent));
            counted = if any {
                recounted(&self.agents).1
            } else {
                Default::default()
            };
            &counted
        };
        let roles = self.tree.roles.keys().map(|role| {
            let held = self.tree.held_by(role).cloned().unwrap_or_default();
            let mut consumed = self.held_without_revocable(role);
            if let Some(reserved) = reserved.get(role) {
                consumed.add(reserved);
            }
            RoleFigures {
                role: role.clone(),
                share: self.tree.role_share(role).unwrap_or_default(),
                filters: filters.get(role).copied().unwrap_or_default(),
                held,
                consumed,
            }
        });
        Figures {
            runs: self.cycle,
            roles: roles.collect(),
        }
    }
}
