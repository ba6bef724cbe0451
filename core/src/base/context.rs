//! The context in which a state machine handles one input.

use crate::outbox::Outbox;
use crate::time::Now;

/// The current time and the buffer for effects, which are passed to each handler of a state
/// machine.
pub struct Context<'a, E> {
    /// The time of the input.
    pub now: Now,
    /// The effects so far.
    pub fx: &'a mut Outbox<E>,
}

impl<E> Context<'_, E> {
    /// Adds an effect.
    pub fn push(&mut self, effect: E) {
        self.fx.push(effect);
    }
}
