//! The allocator's bookkeeping for one agent: which resources are free, allocated and filtered.

use super::AllocatorError;
use super::accepts::{Accepts, Traits};
use super::counted::Counted;
use super::filter::Filters;
use crate::ids::AgentId;
use crate::resources::{Quantities, Resource, Resources, Role};
use alloc::boxed::Box;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A placeholder client that stands for all removed clients that still hold resources of an agent.
pub(super) const NOBODY: u32 = u32::MAX;

/// Resources of this agent that one client holds, offered or in use.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Holder {
    pub(super) client: u32,
    /// The generation of the client's slot. If the slot has a newer generation by now, the client
    /// was removed, and these resources count towards no share.
    pub(super) generation: u32,
    pub(super) held: Quantities,
}

/// An agent. `total + deficit == free + allocated` always holds, not counting shared volumes: one
/// copy of each shared volume is always free.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Agent {
    pub(super) free: Resources,
    /// The amounts of [`Agent::free`], without shared volumes.
    pub(super) free_quantities: Quantities,
    pub(super) holders: Vec<Holder>,
    pub(super) filters: Filters,
    /// Increases with each change of [`Agent::free`].
    pub(super) version: u64,
    /// Whether the agent's resources are offered.
    pub(super) active: bool,
    pub(super) traits: Traits,
    /// Slots, in [`Reservations`](super::client::Reservations), of the roles for which the agent
    /// has reserved resources.
    pub(super) reserved: Box<[u32]>,
    /// Fields that an allocation cycle does not read. They are boxed so that a cycle reads only
    /// three cache lines per agent.
    pub(super) ledger: Box<Ledger>,
}

const _: () = assert!(size_of::<Agent>() <= 184);

/// The part of the allocator's data about an agent that an allocation cycle does not need to read.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Ledger {
    pub(super) id: AgentId,
    pub(super) total: Resources,
    pub(super) total_quantities: Quantities,
    /// The resources allocated beyond the total, because the total shrank or the agent
    /// re-registered with tasks that use more than it has.
    pub(super) deficit: Resources,
    /// What this agent contributes to the cluster-wide sums of free resources in `Quotas`. `None`
    /// while no role has a quota.
    pub(super) counted: Option<Box<Counted>>,
    /// All allocated copies of shared volumes.
    pub(super) shared: Resources,
    /// A total, and resources that were found to lie within it. One framework after another often
    /// declines the same list, and comparing shared lists is much faster than checking them.
    #[serde(skip)]
    checked: (Resources, Resources),
}

impl Agent {
    pub(super) fn new(id: AgentId, total: Resources) -> Agent {
        let quantities = total.quantities();
        Agent {
            free: total.clone(),
            free_quantities: total.exclusive().quantities(),
            holders: Vec::new(),
            filters: Filters::default(),
            version: 0,
            active: true,
            traits: Traits::default().with_total(&total),
            reserved: Box::default(),
            ledger: Box::new(Ledger {
                id,
                total,
                total_quantities: quantities,
                deficit: Resources::EMPTY,
                counted: None,
                shared: Resources::EMPTY,
                checked: (Resources::EMPTY, Resources::EMPTY),
            }),
        }
    }

    /// All allocated resources, without shared volumes.
    pub(super) fn allocated(&self) -> Resources {
        let total = self.ledger.total.exclusive();
        let all = total.checked_add(&self.ledger.deficit);
        let rest = all.and_then(|all| all.checked_sub(&self.free.exclusive()));
        rest.expect("total + deficit == free + allocated, at any moment")
    }

    /// Replaces `total` and the allocated resources. The part of `allocated` that `total` does not
    /// contain becomes the deficit.
    pub(super) fn rebook(&mut self, total: Resources, allocated: &Resources) {
        assert!(
            !allocated.has_shared(),
            "shared volumes are counted separately"
        );
        let covered = total.intersection(allocated);
        let free = total.checked_sub(&covered);
        let deficit = allocated.checked_sub(&covered);
        self.free = free.expect("an intersection lies within both").single();
        self.ledger.deficit = deficit.expect("an intersection lies within both");
        self.free_quantities = self.free.exclusive().quantities();
        self.ledger.total_quantities = total.quantities();
        self.traits = self.traits.with_total(&total);
        self.ledger.total = total;
        self.version += 1;
    }

    /// Removes `resources` from what is free, to allocate them to a client.
    pub(super) fn take(&mut self, resources: &Resources) -> Result<(), AllocatorError> {
        let shared = resources.shared();
        if !self.free.contains_single(&shared) {
            return Err(AllocatorError::NotHeld(self.ledger.id.clone()));
        }
        let copies = self.ledger.shared.checked_add(&shared)?;
        self.free = self.free.checked_sub(&resources.exclusive())?;
        self.ledger.shared = copies;
        self.free_quantities = self.free.exclusive().quantities();
        self.version += 1;
        Ok(())
    }

    /// Removes and returns all free resources that may be offered to `role` and that the framework
    /// accepts.
    pub(super) fn take_for(&mut self, role: &Role, accepts: Accepts) -> (Resources, Quantities) {
        self.version += 1;
        if self.traits.items {
            let wanted =
                |item: &Resource| item.kind.is_allocatable_to(role) && accepts.includes(&item.kind);
            let taken = self.free.filter(wanted);
            self.free = self.free.filter(|item| item.kind.shared || !wanted(item));
            let copies = self.ledger.shared.checked_add(&taken.shared());
            self.ledger.shared = copies.expect("copies of one volume add up");
            self.free_quantities = self.free.exclusive().quantities();
            let quantities = taken.exclusive().quantities();
            return (taken, quantities);
        }
        if self.reserved.is_empty() {
            let all = core::mem::take(&mut self.free);
            return (all, core::mem::take(&mut self.free_quantities));
        }
        let taken = self.free.split_off_allocatable(role);
        let quantities = taken.quantities();
        self.free_quantities.sub(&quantities);
        (taken, quantities)
    }

    /// Adds `more` to the resources that `client` holds on this agent.
    pub(super) fn hold(&mut self, client: u32, generation: u32, more: &Quantities) {
        if more.is_zero() {
            return;
        }
        match self.holder(client, generation) {
            Some(at) => self.holders[at].held.add(more),
            None => self.holders.push(Holder {
                client,
                generation,
                held: more.clone(),
            }),
        }
    }

    fn holder(&self, client: u32, generation: u32) -> Option<usize> {
        let mut holders = self.holders.iter();
        holders.position(|holder| (holder.client, holder.generation) == (client, generation))
    }

    /// Whether at least the amounts in `less` are allocated to `client` on this agent.
    pub(super) fn holds(&self, client: u32, generation: u32, less: &Quantities) -> bool {
        let at = self.holder(client, generation);
        less.is_zero() || at.is_some_and(|at| self.holders[at].held.contains(less))
    }

    /// Subtracts `less` from the amounts that are allocated to `client` on this agent. At least
    /// that much must be allocated to it.
    pub(super) fn release(&mut self, client: u32, generation: u32, less: &Quantities) {
        if less.is_zero() {
            return;
        }
        let at = self
            .holder(client, generation)
            .expect("checked by the caller");
        self.holders[at].held.sub(less);
        if self.holders[at].held.is_zero() {
            self.holders.swap_remove(at);
        }
    }

    /// Releases allocated `resources`: they reduce the deficit first, and the rest becomes free. A
    /// task may describe a volume differently than the agent does, so freed volumes get the
    /// description from the agent's total again. Changes nothing if the resources cannot have been
    /// allocated.
    pub(super) fn put_back(
        &mut self,
        resources: &Resources,
        quantities: &Quantities,
    ) -> Result<(), AllocatorError> {
        let copies = resources.shared();
        let copies = self.ledger.shared.checked_sub(&copies)?;
        let resources = resources.exclusive().described_as(&self.ledger.total);
        if !self.ledger.deficit.is_empty() {
            let owed = self.ledger.deficit.intersection(&resources);
            let free = self.free.checked_add(&resources.checked_sub(&owed)?)?;
            self.check_total(&free)?;
            self.ledger.deficit = self.ledger.deficit.checked_sub(&owed)?;
            self.free_quantities = free.exclusive().quantities();
            self.free = free;
        } else if self.free.is_empty() {
            let (total, within) = &self.ledger.checked;
            if (total, within) != (&self.ledger.total, &resources) {
                self.check_total(&resources)?;
                self.ledger.checked = (self.ledger.total.clone(), resources.clone());
            }
            self.free = resources;
            self.free_quantities.clone_from(quantities);
        } else {
            let free = self.free.checked_add(&resources)?;
            self.check_total(&free)?;
            self.free = free;
            self.free_quantities.add(quantities);
        }
        self.ledger.shared = copies;
        self.version += 1;
        Ok(())
    }

    fn check_total(&self, free: &Resources) -> Result<(), AllocatorError> {
        if self.ledger.total.contains(free) {
            return Ok(());
        }
        Err(AllocatorError::NotHeld(self.ledger.id.clone()))
    }

    /// Attributes the resources that removed clients still hold to [`NOBODY`], until the tasks that
    /// use them have ended.
    pub(super) fn orphan(&mut self, is_live: impl Fn(u32, u32) -> bool) {
        let mut orphaned = Quantities::ZERO;
        self.holders.retain(|holder| {
            let live = is_live(holder.client, holder.generation);
            if !live {
                orphaned.add(&holder.held);
            }
            live
        });
        self.hold(NOBODY, 0, &orphaned);
    }
}
