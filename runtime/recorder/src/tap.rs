//! The recorder's work on the node's thread. It never waits for the disk.
//!
//! A step records the handling of one input. It consists of the packed time and input, the tape,
//! the checksums of the effects, and an [`Ending`]. The tape and the checksums are each preceded by
//! their length in bytes.

use crate::Recording;
use crate::format::Stretch;
use crate::nodes::Recorded;
use crate::pack::Packer;
use crate::tape;
use crate::writer::Writer;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;
use std::ops::ControlFlow;
use std::time::Duration;
use tepui_core::time::{Now, Time};
use tepui_process::driver::{Ended, Ports};

/// The maximum number of lines that are recorded per second. `LINE_CHARS_MAX` is the maximum number
/// of characters recorded for each line.
const LINES_PER_SECOND_MAX: u32 = 200;
const LINE_CHARS_MAX: usize = 500;

/// A buffer that a large step has grown is shrunk to this size.
const BUFFER_BYTES: usize = 1 << 20;

/// How a step has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    Whole,
    /// An effect stopped the node. Later effects are not recorded.
    Halted,
    Panicked,
    /// A scheduler restored its state in this step. See [`Recorded::IS_SCHEDULER`].
    Restored,
}

/// Wraps a node's ports, and records what passes through them if the flight recorder is on.
#[derive(Debug)]
pub struct Tapped<P, Marker = ()> {
    pub ports: P,
    tap: Option<Tap>,
    marker: PhantomData<Marker>,
}

impl<P, Marker> Tapped<P, Marker> {
    /// Starts the recorder's thread. If that fails, the node runs without it.
    pub fn new(ports: P, recording: Option<Recording>) -> Tapped<P, Marker> {
        let tap = recording.and_then(Writer::start).map(|writer| Tap {
            writer,
            packer: None,
            now: Now::default(),
            ending: None,
            checksums: Vec::new(),
            stretch: Stretch::default(),
            second_ends: Time::ZERO,
            lines_left: 0,
            was_active: false,
            is_active: None,
            gauges: Vec::new(),
        });
        Tapped {
            ports,
            tap,
            marker: PhantomData,
        }
    }
}

#[derive(Debug)]
struct Tap {
    writer: Writer,
    /// The packer of the open segment. `None` while recording is interrupted.
    packer: Option<Packer>,
    now: Now,
    /// How the current step ends, as far as is known so far; this value is recorded with the step.
    /// `Some` only while a step is being recorded.
    ending: Option<Ending>,
    checksums: Vec<u8>,
    stretch: Stretch,
    second_ends: Time,
    lines_left: u32,
    was_active: bool,
    /// Whether the node was active, as last recorded in the current segment. `gauges` likewise
    /// holds the gauge values that were last recorded there.
    is_active: Option<bool>,
    gauges: Vec<(&'static str, usize)>,
}

/// How many tasks and agents a node with these gauges has.
fn things(gauges: &[(&'static str, usize)]) -> usize {
    gauges.iter().map(|(_, count)| *count).sum()
}

impl Tap {
    fn add_line(&mut self, line: &dyn ToString) {
        let Some(left) = self.lines_left.checked_sub(1) else {
            self.stretch.lines_dropped += 1;
            return;
        };
        self.lines_left = left;
        let text: String = line.to_string().chars().take(LINE_CHARS_MAX).collect();
        let text = crate::hidden::without_quotes(&text).into_owned();
        self.stretch.lines.push((self.now.wall.0, text));
    }

    fn add_gauge(&mut self, name: &str, value: usize) {
        let point = (self.now.wall.0, name.to_owned(), value as u64);
        self.stretch.gauges.push(point);
    }

    fn begin_second(&mut self, gauges: Vec<(&'static str, usize)>) {
        self.second_ends = self.now.mono + Duration::from_secs(1);
        self.lines_left = LINES_PER_SECOND_MAX;
        self.writer.note_size(things(&gauges));
        for (name, value) in &gauges {
            if !self.gauges.contains(&(name, *value)) {
                self.add_gauge(name, *value);
            }
        }
        self.gauges = gauges;
    }

    #[inline]
    fn measure<K, M: Recorded<K>>(&mut self, machine: &M) {
        let is_active = machine.is_active();
        let has_changed = self.is_active.replace(is_active) != Some(is_active);
        if has_changed {
            self.add_gauge(M::ACTIVE, is_active.into());
            // Forget the last recorded gauge values, so that all are recorded again: a new leader's
            // counts must replace the previous leader's, even if they are zero.
            self.gauges.clear();
        }
        if has_changed || self.second_ends <= self.now.mono {
            self.begin_second(machine.gauges());
        }
    }

    /// Passes the current step, if any, to the writer. Returns whether the writer needs a copy of
    /// the state to begin a new segment.
    #[inline]
    fn end_step(&mut self) -> bool {
        let (Some(ending), Some(packer)) = (self.ending.take(), &mut self.packer) else {
            return self.writer.needs_state();
        };
        for part in [&tape::recorded(), &self.checksums] {
            packer.number(part.len() as u64);
            packer.bytes.extend_from_slice(part);
        }
        packer.bytes.push(ending as u8);
        self.stretch.until = self.now.wall.0;
        let (is_taken, needs_state) = self.writer.add(&packer.bytes, &mut self.stretch);
        for buffer in [&mut packer.bytes, &mut self.checksums] {
            buffer.clear();
            buffer.shrink_to(BUFFER_BYTES);
        }
        if !is_taken {
            self.packer = None;
        }
        needs_state
    }

    /// Begins a segment with a copy of the node's state. The copy shares the descriptions of tasks
    /// and other objects with the original, and exists only until the writer has packed it.
    fn begin_segment<K, M: Recorded<K>>(&mut self, machine: &M) {
        if !self.writer.may_fit(things(&machine.gauges())) {
            self.packer = None;
            return;
        }
        let copy = machine.clone();
        let key = self.writer.begin(Box::new(move |to| {
            to.is_scheduler = M::IS_SCHEDULER;
            copy.pack(to)
        }));
        self.packer.insert(Packer::for_many(key)).is_scheduler = M::IS_SCHEDULER;
        (self.stretch, self.is_active) = (Stretch::default(), None);
        self.lines_left = LINES_PER_SECOND_MAX;
    }
}

/// The work for each step. These functions are not inlined, so that a profile shows their cost.
impl Tap {
    #[inline(never)]
    fn record_input<K, M: Recorded<K>>(&mut self, now: Now, input: &M::Input) {
        self.now = now;
        let Some(packer) = &mut self.packer else {
            return;
        };
        match (packer.pack(&(now, input)), packer.key) {
            (Ok(()), Some(key)) => {
                self.ending = Some(Ending::Whole);
                tape::record(key);
            }
            _ => {
                self.packer = None;
                self.writer.interrupt("an input could not be recorded");
            }
        }
    }

    #[inline(never)]
    fn record_effect<K, M: Recorded<K>>(&mut self, effect: &M::Effect) {
        if let Some(packer) = &mut self.packer {
            let checksum = packer.checksum(|to| M::pack_effect(effect, to));
            self.checksums.extend_from_slice(&checksum.to_le_bytes());
        }
        if let Some(line) = M::line(effect) {
            self.add_line(line);
        }
    }

    #[inline(never)]
    fn record_end<K, M: Recorded<K>>(&mut self, machine: &M) {
        if self.ending.is_some() {
            self.measure(machine);
        }
        let has_restored = M::IS_SCHEDULER && !self.was_active && machine.is_active();
        self.was_active = M::IS_SCHEDULER && machine.is_active();
        let is_cut = has_restored && self.ending.is_some();
        if is_cut {
            self.ending = Some(Ending::Restored);
        }
        if self.end_step() || is_cut {
            self.begin_segment(machine);
        }
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        // A step is still open only if the node panicked in it. Record that step, because it is the
        // most useful one for debugging.
        if let Some(ending) = &mut self.ending {
            *ending = Ending::Panicked;
            self.add_line(&"panicked");
            self.end_step();
        }
    }
}

impl<K, M: Recorded<K>, P: Ports<M>> Ports<M> for Tapped<P, K> {
    fn on_input(&mut self, now: Now, input: &M::Input) {
        self.ports.on_input(now, input);
        if let Some(tap) = &mut self.tap {
            tap.record_input::<K, M>(now, input);
        }
    }

    fn perform(&mut self, now: Now, effect: M::Effect) -> ControlFlow<Ended> {
        let Some(tap) = self.tap.as_mut().filter(|tap| tap.ending.is_some()) else {
            return self.ports.perform(now, effect);
        };
        tap.record_effect::<K, M>(&effect);
        let flow = self.ports.perform(now, effect);
        if flow.is_break() {
            tap.ending = Some(Ending::Halted);
        }
        flow
    }

    fn flush(&mut self) {
        self.ports.flush();
    }

    fn persisted(&mut self) -> Result<Option<M::Input>, Ended> {
        self.ports.persisted()
    }

    fn observe(&mut self, machine: &M) {
        if let Some(tap) = &mut self.tap {
            tap.record_end(machine);
        }
        self.ports.observe(machine);
    }
}
