//! The resources of the offers in one accept call, and how operations change them.

use super::super::Leading;
use super::super::operations::{Author, Requester};
use super::super::out::Out;
use super::making::{capped, declined};
use super::memory::OfferOutcome;
use super::validation::Place;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::OperationId;
use tepui_core::model::{Filters, ResourceOperation};
use tepui_core::resources::{Resources, Role};

/// The combined resources of the offers in one accept call.
pub struct Pool {
    pub framework: FrameworkIndex,
    pub agent: AgentIndex,
    pub role: Role,
    /// The resources that the accepted offers contained, before any of the call's operations was
    /// applied.
    pub offered: Resources,
    pub left: Resources,
    /// Volumes that this call has resized, and the disk space that the resizing released.
    pub resized: Resources,
    /// The sequence numbers that identify the offers from which these resources come.
    pub numbers: Vec<u64>,
    /// The number of tasks that this accept call has launched.
    pub tasks: u32,
}

impl Pool {
    pub fn place(&self) -> Place<'_> {
        Place {
            framework: self.framework,
            agent: self.agent,
            role: &self.role,
        }
    }

    /// Removes what a task or an executor uses. The caller has checked that it fits.
    ///
    /// Shared volumes stay, because each task that uses one holds its own copy.
    pub fn take(&mut self, used: &Resources) {
        for item in used.iter().filter(|item| !item.kind.shared) {
            let taken = self.left.exclude(item);
            taken.expect("checked to be within what is left");
        }
    }
}

impl Leading {
    /// Frees the resources that the accept call did not use. Resources that no operation changed
    /// count as declined, and get an offer filter. Resources that an operation converted can be
    /// offered again at once.
    pub(super) fn give_back_rest(&mut self, pool: &Pool, filters: Filters) {
        let used = pool.tasks > 0 || pool.left != pool.offered;
        let outcome = match used {
            true => OfferOutcome::Used { tasks: pool.tasks },
            false => declined(capped(filters)),
        };
        for number in &pool.numbers {
            self.offers.remember(pool.framework, *number, outcome);
            self.unlink_offer(pool.framework, pool.agent, *number, outcome);
        }
        if used && self.claims.claimant(pool.framework).is_some() {
            let offered = pool.offered.quantities();
            let amounts = offered.saturating_sub(&pool.left.quantities());
            self.on_claimant_launched(pool.framework, &pool.role, amounts);
        }
        let mut all = pool.left.clone();
        if !pool.resized.is_empty() {
            let sum = all.checked_add(&pool.resized);
            all = sum.expect("both are parts of one agent");
        }
        let refused = if !all.has_volumes() && pool.offered.contains(&all) {
            all.clone()
        } else {
            all.intersection(&pool.offered)
        };
        let converted = all
            .checked_sub(&refused)
            .expect("an intersection lies within both");
        let framework = pool.framework;
        let agent = pool.agent;
        let role = &pool.role;
        if !refused.is_empty() {
            let filters = Some(capped(filters));
            self.allocation
                .recover(framework, agent, role, refused, filters);
        }
        if !converted.is_empty() {
            self.allocation
                .recover(framework, agent, role, converted, None);
        }
    }

    /// Applies an operation on reservations or volumes to the pool. Later operations of the same
    /// call use its result, except for resized volumes: as in Mesos, these must be offered again
    /// first.
    pub(super) fn convert(
        &mut self,
        pool: &mut Pool,
        id: Option<&OperationId>,
        operation: &ResourceOperation,
        out: &mut Out<'_>,
    ) {
        let framework = pool.framework;
        if let Err(why) = self.try_convert(pool, id, operation, out) {
            let why = alloc::format!("Invalid {} operation: {why}", operation.name());
            self.refuse_operation(framework, id, &why, out);
        }
    }

    fn try_convert(
        &mut self,
        pool: &mut Pool,
        id: Option<&OperationId>,
        operation: &ResourceOperation,
        out: &mut Out<'_>,
    ) -> Result<(), String> {
        let info = self.frameworks[pool.framework].info.clone();
        let requester = Requester {
            principal: self.signer(pool.framework),
            framework: Some((&*info, &pool.role)),
        };
        let (operation, steps) = self.check_operation(pool.agent, operation, &requester)?;
        self.authorize_operation(pool.framework, &operation, out)?;
        let left = pool.left.apply(&steps).map_err(|e| e.to_string())?;
        self.rescind_shared(pool.agent, &steps, out);
        let resizes = matches!(
            operation,
            ResourceOperation::Grow { .. } | ResourceOperation::Shrink { .. }
        );
        let author = Author {
            framework: Some(pool.framework),
            id: id.cloned(),
        };
        let role = Some(&pool.role);
        self.start_operation(pool.agent, author, role, operation, &steps, out)?;
        pool.left = left;
        if resizes {
            for step in &steps {
                let rest = pool.left.checked_sub(&step.converted);
                pool.left = rest.expect("just converted");
                let sum = pool.resized.checked_add(&step.converted);
                pool.resized = sum.expect("both are parts of one agent");
            }
        }
        Ok(())
    }
}
