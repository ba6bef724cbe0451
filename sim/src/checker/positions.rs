//! Stores a value for each log position, within a sliding window of positions.

use std::collections::VecDeque;
use tepui_core_master::log::Position;

/// The size of the sliding window: values are stored for at most this many of the newest log
/// positions.
const KEPT_MAX: usize = 1 << 18;

/// Stores a value for each log position, but only for the most recent `KEPT_MAX` positions.
#[derive(Clone, Debug)]
pub struct Positions<T> {
    first: u64,
    items: VecDeque<Option<T>>,
}

impl<T> Default for Positions<T> {
    fn default() -> Self {
        Positions {
            first: 1,
            items: VecDeque::new(),
        }
    }
}

impl<T> Positions<T> {
    /// The value at a position, if there is one in the window.
    #[must_use]
    pub fn find(&self, position: Position) -> Option<&T> {
        let index = position.0.checked_sub(self.first)?;
        self.items.get(usize::try_from(index).ok()?)?.as_ref()
    }

    /// Sets the value at `position`. Returns `false`, and stores nothing, if `position` is older
    /// than the first position that is still stored.
    pub fn set(&mut self, position: Position, item: T) -> bool {
        let Some(index) = position.0.checked_sub(self.first) else {
            return false;
        };
        let index = index as usize;
        if self.items.is_empty() && index > KEPT_MAX {
            self.first = position.0;
            self.items.push_back(Some(item));
            return true;
        }
        while self.items.len() <= index {
            self.items.push_back(None);
        }
        self.items[index] = Some(item);
        while self.items.len() > KEPT_MAX {
            self.items.pop_front();
            self.first += 1;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_forgets_from_the_front_only() {
        let mut window = Positions::default();
        assert!(window.set(Position(3), 'c') && window.set(Position(1), 'a'));
        assert_eq!(window.find(Position(2)), None);
        let far = Position(KEPT_MAX as u64 + 2);
        assert!(window.set(far, 'z'));
        let front = window.find(Position(1));
        let kept = window.find(Position(3));
        assert_eq!((front, kept), (None, Some(&'c')));
        assert!(!window.set(Position(1), 'b'));
    }
}
