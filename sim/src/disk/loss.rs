//! Makes individual journal records unreadable. The records are chosen so that no vote is lost, and
//! each lost value is still intact on another disk.

use super::Storage;
use std::ops::RangeInclusive;
use tepui_core::rng::Rng;
use tepui_core_master::log::{Position, Write};

/// How many random records are tried. If none of them is suitable, the disk stays intact.
const DRAWS: usize = 16;

/// The highest learned position and the highest accepted position that one record mentions.
#[derive(Clone, Copy, Debug, Default)]
struct Reach {
    learned: Position,
    accepted: Position,
}

fn reach(write: &Write) -> Reach {
    let last = |first: Position, count: usize| first.after(count as u64).previous();
    match write {
        Write::Accept {
            first,
            learned_through,
            actions,
            ..
        } => Reach {
            learned: *learned_through,
            accepted: last(*first, actions.len()),
        },
        Write::Learn { first, actions } => Reach {
            learned: last(*first, actions.len()),
            accepted: last(*first, actions.len()),
        },
        Write::Learned { through, .. } => Reach {
            learned: *through,
            accepted: *through,
        },
        Write::Checkpoint(checkpoint) => Reach {
            learned: checkpoint.learned_through,
            accepted: last(checkpoint.begin, checkpoint.entries.len()),
        },
        _ => Reach::default(),
    }
}

impl Storage<Write> {
    /// Makes one random record unreadable. Never chooses a record with a vote that is still needed.
    /// Also never chooses a value at one of the positions in `spared`, because other disks have
    /// already lost these values. Returns the positions whose values may be lost, or `None` if no
    /// suitable record was found.
    pub fn rot_value(
        &mut self,
        spared: &[RangeInclusive<Position>],
        rng: &mut Rng,
    ) -> Option<RangeInclusive<Position>> {
        let count = self.durable(0).len();
        if count < 3 || !self.gaps().is_empty() || self.damage().is_some() {
            return None;
        }
        for _ in 0..DRAWS {
            let index = 1 + rng.below(count as u64 - 1) as usize;
            if let Some(lost) = lost(self.durable(0), index)
                && spared.iter().all(|other| !overlap(other, &lost))
            {
                self.lose(index);
                return Some(lost);
            }
        }
        None
    }
}

fn overlap(a: &RangeInclusive<Position>, b: &RangeInclusive<Position>) -> bool {
    a.start() <= b.end() && b.start() <= a.end()
}

/// The positions whose values are lost if the record at `index` is lost. `None` if a vote may be
/// lost, too.
fn lost(writes: &[Write], index: usize) -> Option<RangeInclusive<Position>> {
    let holds_values = matches!(
        writes[index],
        Write::Accept { .. } | Write::Learn { .. } | Write::Learned { .. } | Write::Promise { .. }
    );
    let shows = |write: &Write| matches!(write, Write::Accept { .. } | Write::Learned { .. });
    let next = writes[index + 1..].iter().position(shows)? + index + 1;
    let learned = |writes: &[Write]| writes.iter().map(|w| reach(w).learned).max();
    let accepted = writes[..next].iter().map(|w| reach(w).accepted).max()?;
    let before = learned(&writes[..index])?;
    (holds_values && learned(writes)? >= accepted).then(|| before.next()..=accepted.max(before))
}
