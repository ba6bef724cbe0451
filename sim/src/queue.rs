//! The event queue. Events are ordered by time, then by insertion order.
//!
//! It is a radix heap, which is fast because time never goes backwards. An event's bucket is given
//! by the highest hexadecimal digit in which its time differs from the time of the last popped
//! event: by the digit's place, then by its value. When no event is due, the events of the first
//! nonempty bucket are redistributed over the lower buckets. So every event moves a few times
//! through contiguous memory, and events with the same time keep their order.

use crate::observe::Tracer;
use crate::time::SimTime;
use std::collections::VecDeque;

/// The bits of one digit of a time.
const DIGIT_BITS: u32 = 4;
const DIGIT_VALUES: usize = 1 << DIGIT_BITS;

/// The number of buckets: one for each value of each digit.
const BUCKETS: usize = (u64::BITS / DIGIT_BITS) as usize * DIGIT_VALUES;

/// The maximum capacity, in events, that an empty bucket keeps allocated.
const KEPT_MAX: usize = 1 << 11;

/// The event queue of one run.
#[derive(Debug)]
pub struct Queue<E> {
    /// The time of the last popped event.
    last: SimTime,
    /// Events that happen at the time `last`. Those that were added since are in the first bucket.
    due: VecDeque<E>,
    buckets: Box<[Bucket<E>; BUCKETS]>,
    /// A bit for each bucket that has events.
    occupied: [u64; BUCKETS / 64],
    count: usize,
    tracer: Tracer,
}

#[derive(Debug)]
struct Bucket<E> {
    events: Vec<(SimTime, E)>,
    /// The time of the earliest event in the bucket.
    first: SimTime,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        let empty = |_| Bucket {
            events: Vec::new(),
            first: SimTime::MAX,
        };
        Queue {
            last: SimTime::ZERO,
            due: VecDeque::new(),
            buckets: Box::new(std::array::from_fn(empty)),
            occupied: [0; BUCKETS / 64],
            count: 0,
            tracer: Tracer::default(),
        }
    }
}

impl<E: Copy> Queue<E> {
    /// Adds an event that happens at `at`, which must not be earlier than the last popped event.
    #[inline]
    pub fn push(&mut self, at: SimTime, event: E) {
        // Only this line is inlined, so the caller builds the event in its place, without a copy.
        self.admit(at).push((at, event));
    }

    /// Counts a new event, and returns the list to which the caller must add it.
    #[inline(never)]
    fn admit(&mut self, at: SimTime) -> &mut Vec<(SimTime, E)> {
        assert!(at >= self.last, "time never goes back");
        self.count += 1;
        self.tracer.with(|trace| trace.story.plan(at.0));
        self.occupy(at)
    }

    /// Reports the times of all queued events to `tracer`, and stores the tracer so that later
    /// changes of the queue are reported too.
    pub(crate) fn trace(&mut self, tracer: &Tracer) {
        let later = self.buckets.iter().flat_map(|bucket| &bucket.events);
        let due = self.due.iter().map(|_| self.last);
        for at in due.chain(later.map(|(at, _)| *at)) {
            tracer.with(|trace| trace.story.plan(at.0));
        }
        self.tracer = tracer.clone();
    }

    /// Returns the events of the bucket for `at`. The caller must add one at that time.
    #[inline]
    fn occupy(&mut self, at: SimTime) -> &mut Vec<(SimTime, E)> {
        // The time `last` itself gets the bucket of its lowest digit, which precedes all others.
        let differs = (at.0 ^ self.last.0) | 1;
        let place = differs.ilog2() / DIGIT_BITS;
        let digit = (at.0 >> (place * DIGIT_BITS)) as usize % DIGIT_VALUES;
        let index = place as usize * DIGIT_VALUES + digit;
        self.occupied[index / 64] |= 1 << (index % 64);
        let bucket = &mut self.buckets[index];
        bucket.first = bucket.first.min(at);
        &mut bucket.events
    }

    /// The bucket with the earliest events.
    fn first_bucket(&self) -> Option<usize> {
        let word = self.occupied.iter().position(|bits| *bits != 0)?;
        Some(word * 64 + self.occupied[word].trailing_zeros() as usize)
    }

    /// Pops the next event, unless it happens after `until`.
    #[inline]
    pub fn pop_until(&mut self, until: SimTime) -> Option<(SimTime, E)> {
        let event = if self.due.is_empty() {
            let next = self.first_bucket()?;
            if self.buckets[next].first > until {
                return None;
            }
            self.advance(next)
        } else if self.last > until {
            return None;
        } else {
            self.due.pop_front()
        };
        self.count -= 1;
        self.tracer.with(|trace| trace.story.take());
        event.map(|event| (self.last, event))
    }

    /// Advances to the time of the first event in the bucket `next`, and returns that event.
    /// Redistributes the bucket's other events over the lower buckets.
    fn advance(&mut self, next: usize) -> Option<E> {
        self.occupied[next / 64] &= !(1 << (next % 64));
        let bucket = &mut self.buckets[next];
        self.last = std::mem::replace(&mut bucket.first, SimTime::MAX);
        if bucket.events.len() == 1 {
            return bucket.events.pop().map(|(_, event)| event);
        }
        let mut events = std::mem::take(&mut bucket.events);
        for entry in &events {
            if entry.0 == self.last {
                self.due.push_back(entry.1);
            } else {
                self.occupy(entry.0).push(*entry);
            }
        }
        events.clear();
        // Reuse the emptied bucket's memory for later events, unless it is large. A burst of events
        // passes through many buckets, and each of them would otherwise keep a large allocation.
        if events.capacity() <= KEPT_MAX {
            self.buckets[next].events = events;
        }
        self.due.pop_front()
    }

    /// The time of the next event.
    #[must_use]
    pub fn next_at(&self) -> Option<SimTime> {
        if !self.due.is_empty() {
            return Some(self.last);
        }
        Some(self.buckets[self.first_bucket()?].first)
    }

    /// How many events are planned.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether no event is scheduled.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::rng::Rng;

    #[test]
    fn events_come_by_time_then_in_the_order_planned() {
        let mut queue = Queue::default();
        queue.push(SimTime(5), 'b');
        queue.push(SimTime(5), 'c');
        queue.push(SimTime(1), 'a');
        queue.push(SimTime(9), 'z');
        let mut order = Vec::new();
        while let Some((_, event)) = queue.pop_until(SimTime(5)) {
            order.push(event);
        }
        assert_eq!(order, ['a', 'b', 'c']);
        assert_eq!((queue.len(), queue.next_at()), (1, Some(SimTime(9))));
    }

    #[test]
    fn an_event_for_the_current_time_follows_those_planned_earlier() {
        let mut queue = Queue::default();
        let now = SimTime(0x1234);
        let next = SimTime(0x1235);
        queue.push(next, 'z');
        queue.push(now, 'a');
        queue.push(now, 'b');
        assert_eq!(queue.pop_until(next), Some((now, 'a')));
        queue.push(now, 'c');
        queue.push(now, 'd');
        assert_eq!(queue.pop_until(next), Some((now, 'b')));
        assert_eq!(queue.next_at(), Some(now));
        assert_eq!(queue.pop_until(next), Some((now, 'c')));
        queue.push(now, 'e');
        assert_eq!(queue.pop_until(next), Some((now, 'd')));
        assert_eq!(queue.pop_until(next), Some((now, 'e')));
        assert_eq!(queue.pop_until(next), Some((next, 'z')));
    }

    #[test]
    fn it_orders_like_a_sorted_list() {
        let mut rng = Rng::from_seed(1, "queue");
        let mut queue = Queue::default();
        let mut sorted: Vec<(SimTime, u64)> = Vec::new();
        let mut now = SimTime::ZERO;
        for number in 0..20_000 {
            let bits = rng.next_u64() % 40;
            let at = SimTime(now.0 + rng.next_u64() % (1 << bits));
            queue.push(at, number);
            sorted.insert(
                sorted.partition_point(|entry| *entry <= (at, number)),
                (at, number),
            );
            if !rng.next_u64().is_multiple_of(3) {
                now = SimTime(now.0 + rng.next_u64() % (1 << 20));
                while sorted.first().is_some_and(|(at, _)| *at <= now) {
                    assert_eq!(queue.pop_until(now), Some(sorted.remove(0)));
                }
                assert_eq!(queue.pop_until(now), None);
            }
        }
        assert_eq!(queue.len(), sorted.len());
    }
}
