//! Keeps the best machine for each shape of task, instead of searching for it each time.
//!
//! A placement changes only one machine. So each shape has a tournament tree over all machines
//! (Knuth, The Art of Computer Programming 3, 5.4.1). When a task arrives, scores are computed only
//! for the machines that changed since the last task of its shape: a few scores instead of one for
//! every machine. Among equal scores the first machine wins.

/// A tournament tree over all machines, which finds the machine with the best score for tasks of
/// one shape.
#[derive(Clone, Debug)]
pub struct Tournament {
    /// The best score below each node, in the layout of a binary heap: the root is 1, and leaves
    /// begin at `leaves`.
    best: Vec<i64>,
    leaves: usize,
    /// How many entries of the list of changed machines this tree has processed; `usize::MAX`
    /// before the first update.
    seen: usize,
}

/// The score of a machine on which the shape does not fit.
pub const NOWHERE: i64 = i64::MIN;

impl Tournament {
    /// Creates a tournament tree for `machines` machines. No machine has a score yet.
    #[must_use]
    pub fn new(machines: usize) -> Tournament {
        let leaves = machines.next_power_of_two();
        Tournament {
            best: vec![NOWHERE; 2 * leaves],
            leaves,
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
        if self.seen == usize::MAX || changes.len() - self.seen > 4 * self.leaves {
            for place in 0..marks.len() {
                self.best[self.leaves + place] = score(place);
            }
            for node in (1..self.leaves).rev() {
                self.best[node] = self.best[2 * node].max(self.best[2 * node + 1]);
            }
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

    fn set(&mut self, place: usize, score: i64) {
        let mut node = self.leaves + place;
        if self.best[node] == score {
            return;
        }
        self.best[node] = score;
        while node > 1 {
            node /= 2;
            let best = self.best[2 * node].max(self.best[2 * node + 1]);
            if self.best[node] == best {
                return;
            }
            self.best[node] = best;
        }
    }

    /// The first machine with the highest score.
    #[must_use]
    pub fn winner(&self) -> Option<usize> {
        if self.best[1] == NOWHERE {
            return None;
        }
        let mut node = 1;
        while node < self.leaves {
            node = 2 * node + usize::from(self.best[2 * node] != self.best[node]);
        }
        Some(node - self.leaves)
    }

    /// The first machine with the highest score among those that `allows` accepts.
    pub fn winner_among(&self, mut allows: impl FnMut(usize) -> bool) -> Option<usize> {
        let mut found = None;
        let mut most = NOWHERE;
        let mut node = 1;
        // Visits the tree from left to right, and skips subtrees without a higher score.
        while most < self.best[1] {
            if self.best[node] > most && node < self.leaves {
                node *= 2;
                continue;
            }
            if self.best[node] > most && allows(node - self.leaves) {
                (found, most) = (Some(node - self.leaves), self.best[node]);
            }
            node >>= node.trailing_ones();
            if node == 0 {
                break;
            }
            node += 1;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
