use super::Writer;
use crate::invariant::{Cost, Invariant};
use crate::message::replicated::PARTS_IN_FLIGHT_MAX;
use alloc::format;

/// The invariants of a leading instance's writes.
pub const INVARIANTS: &[Invariant<Writer>] = &[
    Invariant {
        id: "replicated.window-bounds-parts",
        why: "A leading instance never has more parts in flight than the masters accept.",
        cost: Cost::Constant,
        holds: |writer| match writer.in_flight() {
            0..=PARTS_IN_FLIGHT_MAX => Ok(()),
            parts => Err(format!("{parts} parts are in flight")),
        },
    },
    Invariant {
        id: "replicated.parts-have-no-gaps",
        why: "A leading instance keeps every part that is not confirmed, so that it can send it \
              to the next master.",
        cost: Cost::Linear,
        holds: |writer| {
            let (stored, numbers) = writer.numbers();
            let gap = numbers.zip(stored + 1..).find(|(found, due)| found != due);
            gap.map_or(Ok(()), |(_, due)| Err(format!("part {due} is missing")))
        },
    },
];
