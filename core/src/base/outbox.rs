//! The buffer for a state machine's effects. The caller owns it, and drains it in order.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A bounded buffer of effects. It is reused for every input, so it stops allocating once it has
/// grown large enough.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outbox<E> {
    items: Vec<E>,
    limit: usize,
}

impl<E> Outbox<E> {
    /// Creates an outbox. `limit` is the maximum number of effects that one input may produce.
    /// Exceeding it indicates a bug rather than overload, and panics.
    #[must_use]
    pub const fn new(limit: usize) -> Outbox<E> {
        Outbox {
            items: Vec::new(),
            limit,
        }
    }

    /// Appends one effect.
    pub fn push(&mut self, effect: E) {
        assert!(
            self.items.len() < self.limit,
            "one input caused more than {} effects",
            self.limit
        );
        self.items.push(effect);
    }

    /// Removes and returns all effects, in order. The capacity is kept.
    pub fn drain(&mut self) -> impl Iterator<Item = E> + '_ {
        self.items.drain(..)
    }

    /// The effects that were not drained yet, in order.
    #[must_use]
    pub fn as_slice(&self) -> &[E] {
        &self.items
    }

    /// Whether all effects were drained.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Swaps contents with a scratch vector, for owners that must drain while they borrow
    /// themselves mutably. `scratch` must be empty.
    pub fn swap_into(&mut self, scratch: &mut Vec<E>) {
        assert!(scratch.is_empty(), "effects would be lost");
        core::mem::swap(&mut self.items, scratch);
    }
}

/// For `#[serde(with)]` on an outbox that is empty between inputs. Only its limit is serialised.
pub mod drained {
    use super::Outbox;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// Writes nothing of the effects.
    pub fn serialize<E, S: Serializer>(outbox: &Outbox<E>, to: S) -> Result<S::Ok, S::Error> {
        assert!(outbox.is_empty(), "effects would be lost");
        outbox.limit.serialize(to)
    }

    /// Returns an empty outbox.
    pub fn deserialize<'de, E, D: Deserializer<'de>>(from: D) -> Result<Outbox<E>, D::Error> {
        usize::deserialize(from).map(Outbox::new)
    }
}
