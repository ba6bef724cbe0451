//! Tracks how much of a machine's resources is free for each role, when the machine has
//! reservations.

use super::machine::Machine;
use super::roles::covers;
use crate::lists::total;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::placement::Amounts;

/// A machine's reservations, and how much of them is used.
#[derive(Clone, Debug)]
pub(super) struct Room {
    /// The reservations, sorted by role, so that a role comes after the roles above it.
    parts: Vec<Part>,
    /// The unreserved resources of the machine.
    open: Amounts,
    /// The resources used by roles without a reservation on this machine.
    taken: Amounts,
    /// The machine's unreserved resources (`open`) that are still free.
    left: Amounts,
}

#[derive(Clone, Debug)]
struct Part {
    /// The role that the resources are reserved for, as an index into the names given to
    /// `Room::new`.
    role: u32,
    /// The reservation of the nearest ancestor role, as an index into `Room::parts`.
    above: Option<usize>,
    reserved: Amounts,
    /// The resources used by this role, and by its descendant roles that have no reservation of
    /// their own on this machine.
    used: Amounts,
    /// The free part of `reserved`.
    left: Amounts,
}

impl Room {
    /// Creates the record of reserved and unreserved resources for a machine that runs no tasks
    /// yet. `names` is the sorted list of all roles that have a reservation on any machine.
    pub(super) fn new(machine: &Machine, names: &[Arc<str>]) -> Room {
        let mut parts: Vec<Part> = Vec::new();
        let mut open = Amounts::of_capacity(&machine.capacity);
        for (role, reserved) in &machine.reserved {
            open -= *reserved;
            let role = names.binary_search(role).expect("all names are there");
            let is_above = |part: &Part| covers(&names[part.role as usize], &names[role]);
            parts.push(Part {
                role: role as u32,
                above: parts.iter().rposition(is_above),
                reserved: *reserved,
                used: Amounts::default(),
                left: *reserved,
            });
        }
        Room {
            parts,
            open,
            taken: Amounts::default(),
            left: open,
        }
    }

    /// What a task may use in total: unreserved resources, and those reserved for the roles of its
    /// `chain` (the nearest role first).
    pub(super) fn available(&self, chain: &[u32]) -> Amounts {
        let mut sum = self.reserved_left(chain);
        sum += self.left;
        sum
    }

    /// The reserved part of [`Room::available`].
    pub(super) fn reserved_left(&self, chain: &[u32]) -> Amounts {
        let own = self.parts.iter().filter(|part| chain.contains(&part.role));
        total(own.map(|part| part.left))
    }

    /// Adds what a task uses. This counts for the nearest role of its `chain` with a reservation on
    /// this machine.
    pub(super) fn add(&mut self, chain: &[u32], amounts: &Amounts) {
        *self.user(chain) += *amounts;
        self.settle();
    }

    /// Subtracts the resources of a removed task from the resources in use. This reverses
    /// [`Room::add`].
    pub(super) fn remove(&mut self, chain: &[u32], amounts: &Amounts) {
        *self.user(chain) -= *amounts;
        self.settle();
    }

    fn user(&mut self, chain: &[u32]) -> &mut Amounts {
        let place = |role: &u32| self.parts.iter().position(|part| part.role == *role);
        match chain.iter().find_map(place) {
            Some(part) => &mut self.parts[part].used,
            None => &mut self.taken,
        }
    }

    /// Recomputes what is left of each reservation. A role's usage is charged first to its own
    /// reservation, then to those of its ancestor roles, and then to the unreserved resources.
    fn settle(&mut self) {
        let mut inflow = vec![Amounts::default(); self.parts.len()];
        self.left = self.open;
        self.left -= self.taken;
        for index in (0..self.parts.len()).rev() {
            let part = &mut self.parts[index];
            let mut beyond = part.used;
            beyond += inflow[index];
            let held = beyond.min(&part.reserved);
            part.left = part.reserved;
            part.left -= held;
            beyond -= held;
            match part.above {
                Some(above) => inflow[above] += beyond,
                None => self.left -= beyond,
            }
        }
    }
}
