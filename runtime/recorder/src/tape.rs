//! The tape: results that a node computes from hidden values during one step. The recorder stores
//! them with the input, and a replay returns them in the same order.
//!
//! The tape is thread-local instead of being passed to the state machine. This works because a step
//! runs on one thread from start to finish.

use crate::pack::{Key, Packer};
use crate::unpack::Unpacker;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::RefCell;

enum Tape {
    Off,
    Recording(Packer),
    Replaying(Unpacker),
}

thread_local!(static TAPE: RefCell<Tape> = const { RefCell::new(Tape::Off) });

/// The panic payload that aborts a replayed step when it diverges from the recording.
#[derive(Clone, Copy, Debug)]
pub struct Departure(pub &'static str);

#[inline]
pub(crate) fn record(key: Key) {
    TAPE.set(Tape::Recording(Packer::new(Some(key))));
}

/// Stops the recording that [`record`] started, and returns the recorded results in packed form.
#[inline]
pub(crate) fn recorded() -> Vec<u8> {
    match TAPE.replace(Tape::Off) {
        Tape::Recording(packer) => packer.bytes,
        _ => Vec::new(),
    }
}

/// Starts a replay on this thread: from now on, [`through`] returns these recorded results instead
/// of computing them.
pub fn replay(results: Vec<u8>) {
    TAPE.set(Tape::Replaying(Unpacker::new(results)));
}

/// Stops the replay that [`replay`] started. Returns whether the replay consumed all recorded
/// results.
pub fn replayed() -> bool {
    matches!(TAPE.replace(Tape::Off), Tape::Replaying(rest) if rest.is_empty())
}

/// Calls `compute` and returns its result, which is also saved while a recording is active. During
/// a replay, returns the saved result instead of calling `compute`.
pub fn through<T: Serialize + DeserializeOwned>(compute: impl FnOnce() -> T) -> T {
    let recorded = TAPE.with_borrow_mut(|tape| match tape {
        Tape::Replaying(results) => Some(results.unpack()),
        _ => None,
    });
    if let Some(result) = recorded {
        return result.unwrap_or_else(|_| depart("it reads a payload that the node did not read"));
    }
    let result = compute();
    TAPE.with_borrow_mut(|tape| {
        if let Tape::Recording(packer) = tape {
            // Ignore a failure: the replay then reports this step as different.
            let _ = packer.pack(&result);
        }
    });
    result
}

/// Records the checksum of a decision that is not an effect. A replay must make the same decision.
pub fn check<T: Serialize>(decision: impl FnOnce() -> T, difference: &'static str) {
    let checksum = |packer: &mut Packer| packer.checksum(|to| to.pack(&decision()));
    let own = TAPE.with_borrow_mut(|tape| match tape {
        Tape::Off => 0,
        Tape::Recording(packer) => checksum(packer),
        Tape::Replaying(_) => checksum(&mut Packer::new(None)),
    });
    if through(|| own) != own {
        depart(difference);
    }
}

fn depart(difference: &'static str) -> ! {
    std::panic::resume_unwind(Box::new(Departure(difference)))
}
