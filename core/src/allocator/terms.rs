//! Decides whether an agent's free resources may be offered to a client.
//!
//! Allocation runs these checks on the current [`Terms`]. An explanation runs the same checks on
//! hypothetical terms, for instance as if the framework had no filters, to find the obstacles and
//! their remedies.

use super::Allocator;
use super::accepts::Accepts;
use super::client::Client;
use super::counted::add_item;
use super::explain::Wanted;
use crate::resources::{Quantities, Resource, Resources, Role};
use crate::time::Time;

/// The conditions for an offer that the allocator ignores while it explains why a framework gets no
/// offer. A real allocation ignores none of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent conditions")]
pub(super) struct Waived {
    /// Ignore the framework's excluded agents.
    pub(super) exclusion: bool,
    /// Ignore the framework's own minimum for the resources in an offer, and apply the general
    /// minimum instead.
    pub(super) minimum: bool,
    /// Ignore the ports in [`Terms::wanted`].
    pub(super) ports: bool,
    /// Ignore the framework's filters.
    pub(super) filters: bool,
    /// Ignore the limits of the role's quota.
    pub(super) limits: bool,
    /// Ignore the unmet guarantees of other roles.
    pub(super) guarantees: bool,
}

/// The conditions under which a client is offered an agent's resources.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms<'a> {
    pub(super) slot: u32,
    /// The index of the client, that is, of the framework in this role. `None` if the allocator has
    /// no record of the framework in this role.
    pub(super) client: Option<u32>,
    pub(super) role: &'a Role,
    pub(super) accepts: Accepts,
    /// What the agent has free.
    pub(super) free: &'a Resources,
    /// What an offer must contain besides the minimum.
    pub(super) wanted: Option<&'a Wanted>,
    pub(super) waived: Waived,
    /// The time of the next cycle, for explanations: filters that this cycle will remove are
    /// ignored. `None` during a cycle, which has already removed such filters.
    pub(super) next_cycle: Option<Time>,
}

/// Why an agent's resources cannot be offered to a framework: the first check that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failed {
    /// The agent has GPUs, and the framework does not accept such agents.
    Gpus,
    /// The agent is in another region, and the framework does not accept such agents.
    Region,
    /// The framework excludes the agent.
    Excluded,
    /// The resources that may be offered are not enough.
    Amounts,
    /// A filter of the framework blocks the offer.
    Filter,
}

impl Terms<'_> {
    /// Whether the client may have, and accepts, this resource.
    pub(super) fn includes(&self, item: &Resource) -> bool {
        item.kind.is_allocatable_to(self.role) && self.accepts.includes(&item.kind)
    }
}

impl Allocator {
    /// Returns the conditions under which the free resources of the agent in `slot` can currently
    /// be offered to `client`, with none of them waived.
    pub(super) fn terms(&self, slot: u32, client: u32) -> Terms<'_> {
        let entry = self.clients.at(client);
        Terms {
            slot,
            client: Some(client),
            role: &entry.role,
            accepts: self.frameworks.at(entry.framework.slot()).accepts,
            free: &self.agents.at(slot).free,
            wanted: None,
            waived: Waived::default(),
            next_cycle: None,
        }
    }

    /// Whether an active client may have, and accepts, some of an agent's free resources. This is
    /// the full rule; `collect_eligible` is the fast path.
    pub(super) fn is_eligible(&self, slot: u32, client: u32) -> bool {
        self.check(&self.terms(slot, client)).is_ok()
    }

    /// Checks every condition for offering the agent to the client of `terms`, except quotas. The
    /// error names the first condition that fails.
    pub(super) fn check(&self, terms: &Terms<'_>) -> Result<(), Failed> {
        let accepts = terms.accepts;
        let traits = self.agents.at(terms.slot).traits;
        if traits.gpus && !accepts.gpus {
            return Err(Failed::Gpus);
        }
        if traits.remote && !accepts.remote {
            return Err(Failed::Region);
        }
        let excludes = |entry: &Client| entry.wants_nothing_of(terms.slot);
        if !terms.waived.exclusion && self.client_of(terms).is_some_and(excludes) {
            return Err(Failed::Excluded);
        }
        self.check_content(terms, terms.free, |item| terms.includes(item))
    }

    /// Checks that the part of `resources` which `offered` selects is large enough to be offered,
    /// and that none of the framework's offer filters blocks it.
    pub(super) fn check_content(
        &self,
        terms: &Terms<'_>,
        resources: &Resources,
        offered: impl Fn(&Resource) -> bool,
    ) -> Result<(), Failed> {
        let exclusive = |item: &&Resource| offered(item) && !item.kind.shared;
        let quantities = sum(resources.iter().filter(exclusive));
        let fits = |wanted: &Wanted| {
            let items = resources.iter().filter(|item| offered(item));
            quantities.contains(&wanted.amounts)
                && (terms.waived.ports || wanted.has_ports_in(items))
        };
        if !self.is_enough(terms, &quantities) || !terms.wanted.is_none_or(fits) {
            return Err(Failed::Amounts);
        }
        if terms.waived.filters {
            return Ok(());
        }
        let Some(client) = terms.client else {
            return Ok(());
        };
        let filters = &self.agents.at(terms.slot).filters;
        let next = terms.next_cycle.map(|at| (at, self.cycle));
        let mut blocking = filters.blocking(client, resources, offered, next);
        if blocking.next().is_some() {
            return Err(Failed::Filter);
        }
        Ok(())
    }

    /// Whether an offer of this size reaches the client's own minimum or, if the client has set
    /// none, the cluster-wide minimum.
    pub(super) fn is_enough(&self, terms: &Terms<'_>, quantities: &Quantities) -> bool {
        let client = if terms.waived.minimum {
            None
        } else {
            self.client_of(terms)
        };
        match client.and_then(|client| client.conditions.least.as_deref()) {
            None => self.is_allocatable(quantities),
            Some([]) => !quantities.is_zero(),
            Some(least) => least.iter().any(|least| quantities.contains(least)),
        }
    }

    fn client_of(&self, terms: &Terms<'_>) -> Option<&Client> {
        terms.client.map(|client| self.clients.at(client))
    }
}

/// The amounts of the scalars among `items`.
pub(super) fn sum<'a>(items: impl Iterator<Item = &'a Resource>) -> Quantities {
    let mut sum = Quantities::ZERO;
    for item in items {
        add_item(&mut sum, item);
    }
    sum
}
