//! The context in which a state machine handles one input.

use crate::outbox::Outbox;
use crate::time::Now;

/// The current time and the buffer for effects, which are passed to each handler of a state
/// machine.
pub(crate) struct Context<'a, E> {
    pub(crate) now: Now,
    pub(crate) fx: &'a mut Outbox<E>,
}

impl<E> Context<'_, E> {
    pub(crate) fn push(&mut self, effect: E) {
        self.fx.push(effect);
    }
}
