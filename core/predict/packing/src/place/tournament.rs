//! Keeps the best machine for each shape of task, instead of searching for it each time.
//!
//! A placement changes only one machine. So each shape has a tournament tree over all machines
//! (Knuth, The Art of Computer Programming 3, 5.4.1). When a task arrives, scores are computed only
//! for the machines that changed since the last task of its shape: a few scores instead of one for
//! every machine. Among equal scores the first machine wins.

use alloc::vec;
use alloc::vec::Vec;

/// The number of children of a node. Their scores fill one cache line, which matters because the
/// trees of a large cluster do not fit into the CPU cache.
const WIDTH: usize = 8;

/// A tournament tree over all machines, which finds the machine with the best score for tasks of
/// one shape.
#[derive(Clone, Debug)]
pub struct Tournament {
    /// The first level has the scores of the machines. Each further level has the best score of
    /// each node of the level before it. The last level has one node.
    levels: Vec<Vec<Node>>,
    best: i64,
    /// How many entries of the list of changed machines this tree has processed; `usize::MAX`
    /// before the first update.
    seen: usize,
}

#[derive(Clone, Copy, Debug)]
#[repr(align(64))]
struct Node([i64; WIDTH]);

/// The best allowed machine that a search has found so far.
struct Found {
    place: Option<usize>,
    score: i64,
}

/// The score of a machine on which the shape does not fit.
pub const NOWHERE: i64 = i64::MIN;

impl Node {
    #[inline]
    fn best(&self) -> i64 {
        let mut best = NOWHERE;
        for score in &self.0 {
            best = best.max(*score);
        }
        best
    }
}

impl Tournament {
    /// Creates a tournament tree for `machines` machines. No machine has a score yet.
    #[must_use]
    pub fn new(machines: usize) -> Tournament {
        let empty = Node([NOWHERE; WIDTH]);
        let mut nodes = machines.div_ceil(WIDTH).max(1);
        let mut levels = vec![vec![empty; nodes]];
        while nodes > 1 {
            nodes = nodes.div_ceil(WIDTH);
            levels.push(vec![empty; nodes]);
        }
        Tournament {
            levels,
            best: NOWHERE,
            seen: usize::MAX,
        }
    }

    /// Calls `score` for all machines that changed, and updates the tree. `changes` is the list of
    /// all changes since the beginning, as machine indices. `marks` has one mark for each machine,
    /// and `mark` must be a new value, so that each machine is scored only once.
    pub fn update(
        &mut self,
        changes: &[u32],
        marks: &mut [u64],
        mark: u64,
        mut score: impl FnMut(usize) -> i64,
    ) {
        // If many machines have changed, scoring all machines again is faster than going through
        // the list of changes.
        let many = 4 * marks.len().next_power_of_two();
        if self.seen == usize::MAX || changes.len() - self.seen > many {
            let leaves = &mut self.levels[0];
            for place in 0..marks.len() {
                leaves[place / WIDTH].0[place % WIDTH] = score(place);
            }
            self.recompute_upper_levels();
        } else {
            for place in &changes[self.seen..] {
                let place = *place as usize;
                if marks[place] != mark {
                    marks[place] = mark;
                    self.set(place, score(place));
                }
            }
        }
        self.seen = changes.len();
    }

    fn recompute_upper_levels(&mut self) {
        let top = self.levels.len() - 1;
        for level in 0..top {
            for index in 0..self.levels[level].len() {
                let best = self.levels[level][index].best();
                self.levels[level + 1][index / WIDTH].0[index % WIDTH] = best;
            }
        }
        self.best = self.levels[top][0].best();
    }

    fn set(&mut self, mut index: usize, mut score: i64) {
        for level in &mut self.levels {
            let node = &mut level[index / WIDTH];
            if node.0[index % WIDTH] == score {
                return;
            }
            node.0[index % WIDTH] = score;
            score = node.best();
            index /= WIDTH;
        }
        self.best = score;
    }

    /// The first machine with the highest score.
    #[must_use]
    pub fn winner(&self) -> Option<usize> {
        if self.best == NOWHERE {
            return None;
        }
        let mut index = 0;
        for level in self.levels.iter().rev() {
            let child = level[index].0.iter().position(|one| *one == self.best);
            index = index * WIDTH + child.expect("a child has the best score");
        }
        Some(index)
    }

    /// The first machine with the highest score among those that `allows` accepts.
    pub fn winner_among(&self, mut allows: impl FnMut(usize) -> bool) -> Option<usize> {
        let mut found = Found {
            place: None,
            score: NOWHERE,
        };
        self.visit(self.levels.len() - 1, 0, &mut found, &mut allows);
        found.place
    }

    /// Visits a node's subtrees from left to right, and skips those without a higher score.
    fn visit(
        &self,
        level: usize,
        index: usize,
        found: &mut Found,
        allows: &mut impl FnMut(usize) -> bool,
    ) {
        for (child, score) in self.levels[level][index].0.iter().enumerate() {
            if *score <= found.score {
                continue;
            }
            let below = index * WIDTH + child;
            if level > 0 {
                self.visit(level - 1, below, found, allows);
            } else if allows(below) {
                found.place = Some(below);
                found.score = *score;
            }
            if found.score == self.best {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::cmp::Reverse;
    use tepui_core::rng::SplitMix64;

    #[test]
    fn trees_of_any_depth_agree_with_a_scan() {
        for machines in [1, 7, 8, 9, 64, 65, 600] {
            let mut random = SplitMix64::new(1);
            let mut scores = vec![NOWHERE; machines];
            let mut marks = vec![0; machines];
            let mut changes = Vec::new();
            let mut tree = Tournament::new(machines);
            for mark in 1..300 {
                for _ in 0..random.below(40) {
                    let place = random.below(machines);
                    scores[place] = match random.below(200) {
                        0..50 => NOWHERE,
                        score => score as i64 - 100,
                    };
                    changes.push(place as u32);
                }
                tree.update(&changes, &mut marks, mark, |place| scores[place]);
                let scan = |step: usize| {
                    let places = (0..machines).step_by(step);
                    let fitting = places.filter(|place| scores[*place] != NOWHERE);
                    fitting.min_by_key(|place| Reverse(scores[*place]))
                };
                assert_eq!(tree.winner(), scan(1));
                assert_eq!(tree.winner_among(|place| place.is_multiple_of(3)), scan(3));
            }
        }
    }

    #[test]
    fn the_first_of_the_best_wins() {
        let mut scores = [1, 5, 5, NOWHERE, 2];
        let mut marks = [0; 5];
        let mut tree = Tournament::new(5);
        tree.update(&[], &mut marks, 1, |place| scores[place]);
        assert_eq!(tree.winner(), Some(1));
        assert_eq!(tree.winner_among(|place| place != 1), Some(2));
        assert_eq!(tree.winner_among(|place| place % 4 == 0), Some(4));
        assert_eq!(tree.winner_among(|place| place == 3), None);
        scores[1] = NOWHERE;
        scores[3] = 5;
        tree.update(&[1, 3, 1], &mut marks, 2, |place| scores[place]);
        assert_eq!(tree.winner(), Some(2));
        scores.fill(NOWHERE);
        tree.update(&[1, 3, 1, 0, 2, 3, 4], &mut marks, 3, |place| scores[place]);
        assert_eq!(tree.winner(), None);
    }
}
