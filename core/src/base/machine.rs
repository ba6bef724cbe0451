//! The whole interface between drivers and state machines.
//!
//! The contract, kept by the simulator and by the runtime alike:
//!
//! - **(a)** [`Machine::handle`] never blocks and reads neither clock, entropy nor environment.
//! - **(b)** `now.mono` never goes backwards; an early or repeated tick does nothing.
//! - **(c)** Effects for one file or one peer run in order. Effects for different files and peers
//!   run in any order. A crash may lose the last effects of each.
//! - **(d)** A `Persisted` input means durable on disk. A failed write is never reported as
//!   written: the driver ends the node instead.
//! - **(e)** After a restart a state machine is rebuilt from every write that was reported as
//!   durable, and possibly from some later ones.
//! - **(f)** The same seed and the same inputs give byte-identical effects.

use crate::outbox::Outbox;
use crate::time::{Now, Time};

/// A pure state machine: inputs in, effects out, one deadline.
pub trait Machine {
    /// What the driver passes in. Serialisable, so that every run can be recorded.
    type Input;
    /// An action that the state machine asks its driver to perform. It must be plain data that can
    /// be compared, never a closure or a channel.
    type Effect;

    /// Handles one input, and pushes the effects in the order in which they must run.
    fn handle(&mut self, now: Now, input: Self::Input, fx: &mut Outbox<Self::Effect>);

    /// When the driver must next pass a tick; `None` if there is no deadline. The driver keeps one
    /// timer for each node, and calls this again after every input.
    fn deadline(&self) -> Option<Time>;
}

/// A state machine that a node's loop can drive.
pub trait Driven: Machine {
    /// The maximum number of effects that one input may cause. Exceeding it is a bug, and causes a
    /// panic.
    const EFFECTS_MAX: usize;

    /// The input that signals an expired deadline.
    fn tick() -> Self::Input;
}
