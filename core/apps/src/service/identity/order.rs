//! Which numbers an app with an identity has.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// All numbers, in the order in which instances get them: an app with `n` instances has the first
/// `n`. That is 0, 1, 2 and so on, unless a user has removed a particular instance, as the move of
/// a volume does. That number is then the next one to be added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumberOrder {
    /// A permutation of the numbers below its length. The higher ones follow in ascending order.
    start: Vec<u32>,
}

impl NumberOrder {
    pub fn position(&self, number: u32) -> usize {
        let found = self.start.iter().position(|own| *own == number);
        found.unwrap_or(number as usize)
    }

    pub fn first(&self, count: usize) -> impl Iterator<Item = u32> {
        let rest = self.start.len() as u32..u32::MAX;
        self.start.iter().copied().chain(rest).take(count)
    }

    /// Moves `number` to `position`, and keeps the order of the others.
    pub fn move_to(&mut self, number: u32, position: usize) {
        let from = self.position(number);
        let length = from.max(position) + 1;
        self.start.extend(self.start.len() as u32..length as u32);
        self.start.remove(from);
        self.start.insert(position, number);
    }

    /// Sorts the first `count` numbers, so that a scale-down removes the highest of them.
    pub fn sort_first(&mut self, count: usize) {
        let count = count.min(self.start.len());
        self.start[..count].sort_unstable();
        while self
            .start
            .last()
            .is_some_and(|last| *last as usize == self.start.len() - 1)
        {
            self.start.pop();
        }
    }
}
