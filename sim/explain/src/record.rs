//! Records a [`Story`] while a run executes. Nodes are identified by their slots in the caller's
//! list.

use crate::{Band, Event, Input, Node, Role, Series, State, Story, Weight};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// The maximum number of events that are kept. Old routine events are dropped first.
const EVENTS_MAX: usize = 400_000;
/// Limits on the number of bands and of marks, on the notes per event, and on the points per
/// latency series.
const BANDS_MAX: usize = 50_000;
const NOTES_MAX: usize = 24;
const POINTS_MAX: usize = 600;

/// Identifies a band (a period in one state) that has not ended yet: by its state, and by either
/// its node or the number of its network partition.
type Key = (State, usize);

/// Tracks which event causes which.
///
/// The caller reports each entry of its event queue with [`Self::plan`] and [`Self::take`]. Until
/// [`Self::finish`], events refer to each other by serial number and not by index, because dropping
/// old events shifts the indices.
#[derive(Debug, Default)]
pub struct Recorder {
    story: Story,
    /// The serial number of each event in the story.
    serials: Vec<usize>,
    serial: usize,
    /// The time of the failure, if an earlier run found it. When the event limit is reached, events
    /// before this time are never dropped in favour of later events.
    failure_at: Option<u64>,
    slots: Vec<usize>,
    /// A mirror of the caller's queue: the time and order of each entry, and the event that created
    /// it.
    planned: BinaryHeap<Reverse<(u64, u64, Option<usize>)>>,
    order: u64,
    /// The times of queue entries that are not in `planned` yet. Their cause is assigned when the
    /// current event ends, because the caller may report an action after it has queued the action's
    /// effects.
    pending: Vec<u64>,
    origin: Option<usize>,
    /// Whether the last event is still being handled.
    is_open: bool,
    /// The serial number of the last event that [`Self::report`] created.
    last_report: Option<usize>,
    /// The bands (periods during which a state or fault lasts) that have begun and not ended yet.
    lasting: BTreeMap<Key, usize>,
    /// Events that may turn out to be the failure: the time, the text that was passed to
    /// [`Self::mark`], and the serial number.
    marks: Vec<(u64, String, usize)>,
    /// How much time one point of each series covers.
    widths: Vec<u64>,
}

impl Recorder {
    /// Creates a recorder. `failure_at` is the time at which the run is expected to fail, if that
    /// is known.
    #[must_use]
    pub fn new(failure_at: Option<u64>) -> Recorder {
        Recorder {
            failure_at,
            ..Recorder::default()
        }
    }

    /// Puts a new process into a slot. An executor is named `AGENT/CONTAINER`.
    pub fn add_node(&mut self, slot: usize, name: &str, role: Role) {
        let index = self.story.nodes.len();
        let agent = if role == Role::Executor {
            name.split_once('/')
        } else {
            None
        };
        let lane = agent.and_then(|(agent, _)| self.story.names.get(agent).copied());
        let name = match agent {
            Some((agent, _)) => format!("{agent} executor"),
            None => {
                self.story.names.insert(name.to_owned(), index);
                name.to_owned()
            }
        };
        let lane = lane.unwrap_or(index);
        self.story.nodes.push(Node {
            name,
            role,
            lane,
            ids: 0,
        });
        self.slots.resize(self.slots.len().max(slot + 1), 0);
        self.slots[slot] = index;
    }

    /// Records the id by which messages name an agent or a framework.
    pub fn alias(&mut self, slot: usize, id: &str) {
        let node = self.slots[slot];
        let before = self.story.names.insert(id.to_owned(), node);
        if before.is_none() {
            self.story.nodes[node].ids += 1;
        }
    }

    /// Records that the caller added an entry for time `at` to its event queue.
    pub fn plan(&mut self, at: u64) {
        self.pending.push(at);
    }

    /// Records that the simulation has taken the earliest entry from its queue of planned events.
    pub fn take(&mut self) {
        self.end();
        if let Some(Reverse((at, _, origin))) = self.planned.pop() {
            (self.story.end, self.origin) = (at, origin);
        }
    }

    /// The event that created the most recently taken queue entry.
    #[must_use]
    pub fn origin(&self) -> Option<usize> {
        self.origin
    }

    /// The event that is being handled.
    #[must_use]
    pub fn current(&self) -> Option<usize> {
        self.is_open.then_some(self.serial)
    }

    fn open(&self) -> Option<&Event> {
        if self.is_open {
            self.story.events.last()
        } else {
            None
        }
    }

    /// Whether the current event is a timer.
    #[must_use]
    pub fn is_timer(&self) -> bool {
        self.open().is_some_and(|event| event.input == Input::Timer)
    }

    /// Marks the current event as notable.
    pub fn stress(&mut self) {
        if self.is_open
            && let Some(event) = self.story.events.last_mut()
        {
            event.weight = Weight::Notable;
        }
    }

    /// Finishes recording the current event, and marks it as the cause of the queue entries that
    /// were added while it was handled.
    pub fn end(&mut self) {
        // Some queue entries, such as connection requests, create no event. The entries that they
        // queue inherit their cause.
        let origin = self.current().or(self.origin);
        for at in self.pending.drain(..) {
            self.order += 1;
            self.planned.push(Reverse((at, self.order, origin)));
        }
        self.is_open = false;
    }

    /// Starts recording an event. In `event`, the fields `node` and `peer` must be the simulator's
    /// slot numbers of the nodes, and `parent` must be the serial number of the parent event.
    pub fn begin(&mut self, mut event: Event) {
        if self.is_open || event.node.is_some() {
            self.end();
        }
        self.story.end = event.at;
        event.node = event.node.map(|slot| self.slots[slot]);
        event.peer = event.peer.map(|slot| self.slots[slot]);
        self.measure_input(&event);
        if self.serials.len() == EVENTS_MAX {
            if self.failure_at.is_some_and(|at| at < event.at) {
                self.story.dropped += 1;
                return;
            }
            self.make_room();
        }
        self.serial += 1;
        self.serials.push(self.serial);
        self.story.events.push(event);
        self.is_open = true;
    }

    fn make_room(&mut self) {
        let all = self.serials.drain(..).zip(self.story.events.drain(..));
        let mut kept: Vec<(usize, Event)> = Vec::new();
        for (place, (serial, event)) in all.enumerate() {
            if place >= EVENTS_MAX / 2 || event.weight > Weight::Routine {
                kept.push((serial, event));
            }
        }
        let mut excess = kept.len().saturating_sub(EVENTS_MAX * 3 / 4);
        // Faults are dropped last, because causal chains start at them.
        for spares_faults in [true, false] {
            kept.retain(|(_, event)| {
                let goes = excess > 0 && !(spares_faults && event.node.is_none());
                excess -= usize::from(goes);
                !goes
            });
        }
        self.story.dropped += (EVENTS_MAX - kept.len()) as u64;
        (self.serials, self.story.events) = kept.into_iter().unzip();
    }

    fn measure_input(&mut self, event: &Event) {
        let name = match event.input {
            Input::Message | Input::Offers => "slowest message",
            Input::Disk => "slowest disk write",
            Input::Timer | Input::Other => return,
        };
        let parent = event.parent.map(|id| self.serials.binary_search(&id));
        let Some(Ok(parent)) = parent else { return };
        let parent = &self.story.events[parent];
        // Record the latency only if the parent event is on the sender. If a fault held the input
        // back, the parent is the fault, and its time is not the time of sending.
        if parent.node == event.peer.or(event.node) {
            self.latency(name, event.at - parent.at);
        }
    }

    /// Records the duration of something that has just finished. Among points that are close in
    /// time, only the highest is kept.
    pub fn latency(&mut self, name: &str, took: u64) {
        let all = &mut self.story.series;
        let place = all
            .iter()
            .position(|series| series.name == name)
            .unwrap_or_else(|| {
                all.push(Series {
                    name: name.to_owned(),
                    is_latency: true,
                    ..Series::default()
                });
                self.widths.push(1_000_000);
                all.len() - 1
            });
        let points = &mut all[place].points;
        let width = &mut self.widths[place];
        let now = self.story.end;
        match points.last_mut() {
            Some(last) if last.0 / *width == now / *width => last.1 = last.1.max(took),
            _ => points.push((now, took)),
        }
        while points.len() > POINTS_MAX {
            *width *= 2;
            points.dedup_by(|next, last| {
                let is_close = next.0 / *width == last.0 / *width;
                last.1 = last.1.max(if is_close { next.1 } else { 0 });
                is_close
            });
        }
    }

    /// Records an action that came from outside the cluster. If a node is currently handling an
    /// input, the action is added as a note to that input's event.
    pub fn action(&mut self, at: u64, text: &str) {
        let open = self.open();
        if open.is_some_and(|event| event.node.is_some() && !event.text.is_empty()) {
            return self.add_note(text.to_owned(), Weight::Notable);
        }
        // A two-way partition is reported as two one-way cuts. Shorten that to `A <-/-> B`.
        let sides = text.strip_prefix("partition: ").and_then(|cuts| {
            let (there, back) = cuts.split_once("; ")?;
            let (a, b) = there.split_once(" -/-> ")?;
            (back == format!("{b} -/-> {a}")).then(|| format!("partition: {a} <-/-> {b}"))
        });
        self.begin(Event {
            at,
            weight: Weight::Notable,
            text: sides.unwrap_or_else(|| text.to_owned()),
            ..Event::default()
        });
    }

    /// Records what simulated users do or observe. While a fault is being applied, the report
    /// becomes a note of the fault's event instead of a new event, so that the fault remains the
    /// cause of all its effects.
    pub fn report(&mut self, at: u64, text: &str) {
        let is_action = self.open().is_some_and(|event| event.node.is_none());
        if is_action && self.current() != self.last_report {
            return self.add_note(text.to_owned(), Weight::Notable);
        }
        self.action(at, text);
        self.last_report = self.current();
    }

    /// Records what a node reports.
    pub fn note(&mut self, at: u64, slot: usize, text: &str, weight: Weight) {
        let node = self.slots[slot];
        if !self.is_open {
            self.begin(Event {
                at,
                node: Some(slot),
                ..Event::default()
            });
        }
        let text = match self.story.events.last().and_then(|event| event.node) {
            Some(own) if own == node => text.to_owned(),
            _ => format!("{}: {text}", self.story.nodes[node].name),
        };
        self.add_note(text, weight);
    }

    fn add_note(&mut self, text: String, weight: Weight) {
        if self.is_open
            && let Some(event) = self.story.events.last_mut()
        {
            event.weight = event.weight.max(weight);
            if event.notes.len() < NOTES_MAX {
                event.notes.push(text);
            }
        }
    }

    /// Records the restart of a process. Its cause is the event in which the process died.
    pub fn restart(&mut self, at: u64, slot: usize) {
        let down = self.lasting.get(&(State::Down, self.slots[slot]));
        let parent = down.and_then(|band| self.story.bands[*band].cause);
        self.begin(Event {
            at,
            node: Some(slot),
            parent,
            ..Event::default()
        });
        self.set(State::Down, slot, false);
    }

    /// Marks the current event as a candidate for the failure. [`Self::marked`] finds it later.
    pub fn mark(&mut self, at: u64, text: &str) {
        let may_fail = self.failure_at.is_none_or(|failure| failure == at);
        if self.is_open && may_fail && self.marks.len() < BANDS_MAX {
            self.marks.push((at, text.to_owned(), self.serial));
        }
    }

    /// Sets whether a node is in a state. For `State::Follows`, the leader is the sender of the
    /// current input.
    pub fn set(&mut self, state: State, slot: usize, holds: bool) {
        let key = (state, self.slots[slot]);
        if !holds {
            self.end_band(key);
        } else if !self.lasting.contains_key(&key) {
            let leader = self.open().and_then(|event| event.peer);
            let others = if state == State::Follows {
                Vec::from_iter(leader)
            } else {
                Vec::new()
            };
            self.add_band(key, vec![key.1], others, self.current());
        }
    }

    /// Records the death of a process.
    pub fn die(&mut self, at: u64, slot: usize) {
        if !self.is_open {
            let name = &self.story.nodes[self.slots[slot]].name;
            self.action(at, &format!("{name} goes down"));
        }
        for state in [State::Leads, State::Follows, State::Paused, State::Down] {
            self.set(state, slot, state == State::Down);
        }
    }

    /// Records that all partitions and network delays are healed.
    pub fn heal_network(&mut self) {
        let keys = self.lasting.keys().copied();
        for key in Vec::from_iter(keys.filter(|key| matches!(key.0, State::Cut | State::Slow))) {
            self.end_band(key);
        }
    }

    /// Records that partition `number` starts dropping the messages from the nodes `from` to the
    /// nodes `to`.
    pub fn cut(&mut self, number: usize, from: &[usize], to: &[usize]) {
        let [mut from, mut to] =
            [from, to].map(|slots| Vec::from_iter(slots.iter().map(|slot| self.slots[*slot])));
        from.sort_unstable();
        to.sort_unstable();
        if !from.is_empty() && !to.is_empty() {
            self.add_band((State::Cut, number), from, to, self.current());
        }
    }

    /// Records that partition `number` is healed.
    pub fn heal(&mut self, number: usize) {
        self.end_band((State::Cut, number));
    }

    /// Records that a message rule, created by the event `cause`, dropped or delayed one message.
    pub fn disturb(&mut self, state: State, from: usize, to: usize, cause: Option<usize>) {
        let ends = ([self.slots[from]], [self.slots[to]]);
        let mut recent = self.story.bands.iter_mut().rev().take(64);
        let is_same = |band: &Band| band.cause == cause && band.nodes == ends.0;
        if let Some(band) = recent.find(|band| is_same(band) && band.others == ends.1) {
            band.until = self.story.end;
            return;
        }
        self.add_band((state, usize::MAX), ends.0.into(), ends.1.into(), cause);
        self.end_band((state, usize::MAX));
    }

    fn add_band(&mut self, key: Key, nodes: Vec<usize>, others: Vec<usize>, cause: Option<usize>) {
        if self.story.bands.len() < BANDS_MAX {
            self.lasting.insert(key, self.story.bands.len());
            self.story.bands.push(Band {
                state: key.0,
                nodes,
                others,
                from: self.story.end,
                until: u64::MAX,
                cause,
            });
        }
    }

    fn end_band(&mut self, key: Key) {
        if let Some(band) = self.lasting.remove(&key) {
            self.story.bands[band].until = self.story.end;
        }
    }

    /// The index in the story of the event with this serial number, unless it was dropped.
    #[must_use]
    pub fn index(&self, serial: Option<usize>) -> Option<usize> {
        self.serials.binary_search(&serial?).ok()
    }

    /// Returns the index of an event that was marked at time `at`. If several were marked then,
    /// prefers the first whose mark occurs in `text`, and otherwise takes the last one.
    #[must_use]
    pub fn marked(&self, at: u64, text: &str) -> Option<usize> {
        let mut marks = self.marks.iter().filter(|mark| mark.0 == at);
        let exact = marks.clone().find(|mark| text.contains(&mark.1));
        self.index(exact.or_else(|| marks.next_back()).map(|mark| mark.2))
    }

    /// Returns the recorded story. The caller fills in the title, the answer and the failure.
    #[must_use]
    pub fn finish(mut self) -> Story {
        let mut story = std::mem::take(&mut self.story);
        for event in &mut story.events {
            event.parent = self.index(event.parent);
        }
        for band in &mut story.bands {
            band.cause = self.index(band.cause);
        }
        story
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_keeps_its_faults_and_the_links_to_them() {
        let mut recorder = Recorder::new(None);
        recorder.add_node(0, "master-1", Role::Master);
        let timer = |at, parent| Event {
            at,
            node: Some(0),
            parent,
            ..Event::default()
        };
        recorder.begin(timer(0, None));
        recorder.end();
        recorder.action(1, "fault");
        let fault = recorder.current();
        for at in 1..=EVENTS_MAX as u64 {
            recorder.begin(timer(at, fault));
        }
        let story = recorder.finish();
        assert!(story.dropped > 0 && story.events.len() < EVENTS_MAX);
        let parent = story.events.last().unwrap().parent.unwrap();
        assert_eq!(story.events[parent].text, "fault");
    }
}
