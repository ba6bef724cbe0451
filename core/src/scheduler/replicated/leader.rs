//! The state of a replicated scheduler's leading instance: the scheduler's logic, and the answers
//! and outputs that are held back until the masters confirm its writes or its leadership.

use super::{Config, Context, Effect, EffectOf, Failure, Replicated, Step, Writer};
use crate::durable::{Parked, WriteSequence};
use crate::scheduler::{self, SchedulerDriver};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Which side effects a step has, apart from changing the logic's in-memory state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reach {
    Nothing,
    /// The step has calls or outputs, and no writes.
    Actions,
    Writes,
}

/// The state of a leading scheduler instance: its logic, and the answers and outputs of the logic
/// that are still held back.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound = "L: super::Recordable")]
pub(super) struct Leader<L: Replicated> {
    logic: L,
    writer: Writer,
    /// Answers and outputs that are held back until earlier writes are stored. The driver holds
    /// back its calls in the same way, with the same write numbers.
    after_writes: Parked<EffectOf<L>>,
    /// Answers to requests that wrote nothing. Each is held back until the master has answered the
    /// ping with the given number, which confirms that this instance still leads.
    after_ping: VecDeque<(u64, Reach, EffectOf<L>)>,
    stored_bytes: u64,
    /// How many bytes the other schedulers have stored, as of the last answer to a ping.
    other_bytes: u64,
}

impl<L: Replicated> Leader<L> {
    pub(super) fn new(logic: L, term: u64, stored_bytes: u64) -> Leader<L> {
        Leader {
            logic,
            writer: Writer::new(term),
            after_writes: Parked::default(),
            after_ping: VecDeque::new(),
            stored_bytes,
            other_bytes: 0,
        }
    }

    pub(super) const fn logic(&self) -> &L {
        &self.logic
    }

    pub(super) const fn writer(&self) -> &Writer {
        &self.writer
    }

    pub(super) const fn writer_mut(&mut self) -> &mut Writer {
        &mut self.writer
    }

    pub(super) const fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    /// The number of answers and outputs that are not released yet.
    pub(super) fn waiting(&self) -> usize {
        self.after_writes.len() + self.after_ping.len()
    }

    /// Fails if the leader is too busy or the store too full to handle a request. `request` is
    /// `None` for a barrier.
    pub(super) fn admit(
        &self,
        config: &Config,
        request: Option<&L::Request>,
    ) -> Result<(), Failure> {
        let unconfirmed = self.writer.bytes();
        let is_congested = request.is_some() && unconfirmed >= config.unconfirmed_bytes_max;
        if is_congested || self.waiting() >= config.waiting_max {
            return Err(Failure::Busy);
        }
        let left = config.total_bytes_max.saturating_sub(self.other_bytes);
        let limit = config.state_bytes_max.min(left);
        let bytes = self.stored_bytes + unconfirmed as u64;
        if bytes >= limit && request.is_some_and(L::grows_state) {
            return Err(Failure::Full { bytes, limit });
        }
        Ok(())
    }

    /// Runs one step of the scheduler's logic, by calling `run` on it. Returns the result of `run`,
    /// and what kinds of effects the step had.
    pub(super) fn step<T>(
        &mut self,
        driver: &mut SchedulerDriver,
        driver_cx: &mut scheduler::Context<'_>,
        cx: &mut Context<'_, L>,
        run: impl FnOnce(&mut L, &mut Step<L::Output>) -> T,
    ) -> (T, Reach) {
        let mut step = Step::default();
        let result = run(&mut self.logic, &mut step);
        let mut reach = Reach::Nothing;
        if !step.calls.is_empty() || !step.outputs.is_empty() {
            reach = Reach::Actions;
        }
        if !step.writes.is_empty() {
            reach = Reach::Writes;
            let sequence = self.after_writes.issue();
            assert_eq!(sequence, driver.issue_write(), "both count the same steps");
            self.writer.add(sequence, step.writes);
        }
        for call in step.calls {
            driver.on_logic_call(call, driver_cx);
        }
        for output in step.outputs {
            self.release_after_writes(Effect::Output(output), cx);
        }
        (result, reach)
    }

    pub(super) fn release_after_writes(&mut self, effect: EffectOf<L>, cx: &mut Context<'_, L>) {
        if let Some(effect) = self.after_writes.park(effect) {
            cx.push(effect);
        }
    }

    /// Holds back an answer until the master has answered the ping `number`, and all writes up to
    /// that point are stored.
    pub(super) fn release_after_ping(&mut self, number: u64, reach: Reach, effect: EffectOf<L>) {
        self.after_ping.push_back((number, reach, effect));
    }

    pub(super) fn on_pong(&mut self, number: u64, other_bytes: u64, cx: &mut Context<'_, L>) {
        self.other_bytes = other_bytes;
        let answered = self
            .after_ping
            .partition_point(|(ping, ..)| *ping <= number);
        for (.., effect) in self.after_ping.drain(..answered).collect::<Vec<_>>() {
            self.release_after_writes(effect, cx);
        }
    }

    /// Call this when the masters have stored all parts up to `through`. `bytes` is the new size of
    /// the stored state, if known. Returns the sequence number of the last step whose writes are
    /// now all stored.
    pub(super) fn on_stored(
        &mut self,
        through: u64,
        bytes: Option<u64>,
        cx: &mut Context<'_, L>,
    ) -> Option<WriteSequence> {
        self.stored_bytes = bytes.unwrap_or(self.stored_bytes);
        let completed = self.writer.on_stored(through)?;
        self.after_writes.persisted(completed);
        while let Some(effect) = self.after_writes.pop() {
            cx.push(effect);
        }
        Some(completed)
    }

    /// Drops the logic and all outputs that were held back, and fails all answers that were held
    /// back.
    pub(super) fn end(mut self, cx: &mut Context<'_, L>) {
        let not_leading = || Failure::NotLeading { leader: None };
        self.after_writes.persisted(self.after_writes.issued());
        let written = core::iter::from_fn(|| self.after_writes.pop())
            .map(|effect| (effect, Failure::UnknownOutcome));
        let unwritten = self
            .after_ping
            .into_iter()
            .map(|(_, reach, effect)| match reach {
                Reach::Nothing => (effect, not_leading()),
                Reach::Actions | Reach::Writes => (effect, Failure::UnknownOutcome),
            });
        for (effect, failure) in written.chain(unwritten) {
            match effect {
                Effect::Answer { id, .. } => {
                    let result = Err(failure);
                    cx.push(Effect::Answer { id, result });
                }
                Effect::Barrier { id, .. } => {
                    let result = Err(not_leading());
                    cx.push(Effect::Barrier { id, result });
                }
                _ => {}
            }
        }
    }
}
