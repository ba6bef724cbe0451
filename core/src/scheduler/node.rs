//! Combines the driver and a framework's logic: passes events, actions and records from one to the
//! other.

use super::driver::SchedulerDriver;
use super::{
    Action, Config, Context, Effect, Event, Exit, INVARIANTS, Input, Logic, RecoverError, Write,
};
use crate::ballot::Ballot;
use crate::invariant::{Cost, Violation, check};
use crate::machine::Machine;
use crate::model::FrameworkInfo;
use crate::outbox::Outbox;
use crate::rng::Rng;
use crate::time::{Now, Time, earliest};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// How many rounds of follow-up events one input may cause. For example, a dropped call is reported
/// to the logic, which may react with another call. More rounds than this mean that the logic
/// triggers itself endlessly.
const SETTLE_ROUNDS_MAX: usize = 8;
/// How many actions the logic may request for one event. Logics stay far below this, because they
/// do large work in several ticks.
const ACTIONS_MAX: usize = 100_000;

/// A framework's process: the driver, and the logic `F` that decides what to run.
#[derive(Clone, Debug)]
pub struct FrameworkNode<F> {
    driver: SchedulerDriver,
    pub(super) logic: F,
    events_scratch: Vec<Event>,
    actions: Outbox<Action>,
    actions_scratch: Vec<Action>,
    writes_since_snapshot: u64,
}

/// What the node must do after it has executed the actions that the scheduler's logic requested.
enum Outcome {
    Done,
    Stop { teardown: bool, exit: Exit },
    Aborted,
}

impl<F: Logic> FrameworkNode<F> {
    /// A scheduler that starts for the first time.
    #[must_use]
    pub fn new(
        config: Config,
        info: FrameworkInfo,
        logic: F,
        rng: &Rng,
        masters: Vec<String>,
        now: Now,
    ) -> FrameworkNode<F> {
        FrameworkNode {
            driver: SchedulerDriver::new(config, info, masters, rng, now),
            logic,
            events_scratch: Vec::new(),
            actions: Outbox::new(ACTIONS_MAX),
            actions_scratch: Vec::new(),
            writes_since_snapshot: 0,
        }
    }

    /// Makes the node try the first master of the list first, instead of a random one. Use this if
    /// the caller has already checked that this master responds.
    #[must_use]
    pub fn beginning_with_first_master(mut self) -> FrameworkNode<F> {
        self.driver.begin_with_first_master();
        self
    }

    /// Rebuilds a scheduler after a restart. `logic` must be in the state of its first start;
    /// `writes` are all durable records, oldest first.
    ///
    /// # Errors
    /// If a record cannot be decoded; the error contains its index.
    pub fn recover(
        config: Config,
        mut info: FrameworkInfo,
        mut logic: F,
        rng: &Rng,
        masters: Vec<String>,
        now: Now,
        writes: Vec<Write>,
    ) -> Result<FrameworkNode<F>, RecoverError> {
        let mut highest = Ballot::NONE;
        for (index, write) in writes.into_iter().enumerate() {
            let read = match write {
                Write::Leader(ballot) => {
                    highest = highest.max(ballot);
                    Ok(())
                }
                Write::Framework(id) => {
                    info.id = Some(id);
                    Ok(())
                }
                Write::Logic(record) => logic.replay(now, &record),
                Write::Snapshot {
                    framework_id,
                    ballot,
                    logic: snapshot,
                } => {
                    info.id = framework_id;
                    highest = highest.max(ballot);
                    logic.restore(now, &snapshot)
                }
            };
            read.map_err(|why| RecoverError { index, why })?;
        }
        let mut node = FrameworkNode::new(config, info, logic, rng, masters, now);
        node.driver.ballot = highest;
        Ok(node)
    }

    /// The driver, for inspection.
    #[must_use]
    pub fn driver(&self) -> &SchedulerDriver {
        &self.driver
    }

    /// The logic, for inspection.
    #[must_use]
    pub fn logic(&self) -> &F {
        &self.logic
    }

    /// The violated invariants of the driver and of the logic.
    #[must_use]
    pub fn violations(&self, cost: Cost) -> Vec<Violation> {
        let mut found = check(INVARIANTS, &self.driver, cost);
        found.extend(check(F::INVARIANTS, &self.logic, cost));
        found
    }

    /// Passes the driver's events to the logic, and the logic's actions to the driver, until
    /// neither has any left.
    fn settle(&mut self, cx: &mut Context<'_>) {
        if let Some(statuses) = self.driver.claims.news.take() {
            self.logic.on_claims(cx.now, &statuses, &mut self.actions);
            let outcome = self.act(cx);
            self.finish(outcome, cx);
        }
        for _ in 0..SETTLE_ROUNDS_MAX {
            if self.driver.events.is_empty() {
                self.snapshot_when_due(cx);
                return;
            }
            let mut events = core::mem::take(&mut self.events_scratch);
            self.driver.events.swap_into(&mut events);
            for event in events.drain(..) {
                // During a shutdown, the logic handles no more events. The next scheduler process
                // receives them again.
                if self.driver.is_ended() || self.driver.is_stopping() {
                    continue;
                }
                self.deliver(&event, cx);
            }
            self.events_scratch = events;
        }
        panic!("driver and logic did not settle");
    }

    fn deliver(&mut self, event: &Event, cx: &mut Context<'_>) {
        self.logic.on_event(cx.now, event, &mut self.actions);
        let outcome = self.act(cx);
        if matches!(outcome, Outcome::Aborted) {
            return;
        }
        match event {
            Event::Update { status } => self.driver.on_handled(status, cx),
            Event::Subscribed { .. } if matches!(outcome, Outcome::Done) => {
                let tasks = self.logic.tasks();
                self.driver.reconcile(tasks, cx);
            }
            Event::Subscribed { .. }
            | Event::Disconnected
            | Event::Offers(_)
            | Event::Rescind { .. }
            | Event::LaunchDropped { .. }
            | Event::Message { .. }
            | Event::Failure { .. }
            | Event::Reconciled
            | Event::InverseOffers(_)
            | Event::RescindInverseOffer { .. }
            | Event::Operation { .. } => {}
        }
        self.finish(outcome, cx);
    }

    /// Executes the logic's actions in order.
    fn act(&mut self, cx: &mut Context<'_>) -> Outcome {
        let mut actions = core::mem::take(&mut self.actions_scratch);
        self.actions.swap_into(&mut actions);
        let mut outcome = Outcome::Done;
        for action in actions.drain(..) {
            match action {
                Action::Call(call) => self.driver.on_logic_call(call, cx),
                Action::Persist(record) => {
                    self.writes_since_snapshot += 1;
                    self.driver.persist(Write::Logic(Arc::from(record)), cx);
                }
                Action::Notice(notice) => cx.notice(notice),
                Action::Stop { teardown, exit } => outcome = Outcome::Stop { teardown, exit },
                Action::Abort { message } => {
                    self.driver.fail(message, cx);
                    outcome = Outcome::Aborted;
                    break;
                }
            }
        }
        self.actions_scratch = actions;
        outcome
    }

    fn finish(&mut self, outcome: Outcome, cx: &mut Context<'_>) {
        if let Outcome::Stop { teardown, exit } = outcome {
            self.driver.stop(teardown, exit, cx);
        }
    }

    fn snapshot_when_due(&mut self, cx: &mut Context<'_>) {
        if self.writes_since_snapshot < self.driver.config.snapshot_after_writes
            || self.driver.is_ended()
        {
            return;
        }
        self.writes_since_snapshot = 0;
        let write = Write::Snapshot {
            framework_id: self.driver.framework_id().cloned(),
            ballot: self.driver.ballot,
            logic: Arc::from(self.logic.snapshot()),
        };
        self.driver.persist(write, cx);
    }
}

impl<F: Logic> Machine for FrameworkNode<F> {
    type Input = Input;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) {
        let cx = &mut Context { now, fx };
        if self.driver.is_ended() {
            return;
        }
        match input {
            Input::Tick => {
                self.driver.on_tick(cx);
                if !self.driver.is_ended() && !self.driver.is_stopping() {
                    self.logic.on_tick(cx.now, &mut self.actions);
                    let outcome = self.act(cx);
                    self.finish(outcome, cx);
                }
            }
            Input::Connected { peer } => self.driver.on_connected(peer, cx),
            Input::Disconnected { peer } => self.driver.on_disconnected(peer, cx),
            Input::FromMaster { peer, message } => {
                self.driver.on_message(peer, message, cx);
            }
            Input::Persisted { up_to } => self.driver.on_persisted(up_to, cx),
            Input::Request { body } if !self.driver.is_stopping() => {
                self.logic.on_request(cx.now, &body, &mut self.actions);
                let outcome = self.act(cx);
                self.finish(outcome, cx);
            }
            Input::Request { .. } => {}
            Input::Stop { teardown } => {
                self.driver.stop(teardown, Exit::SUCCESS, cx);
            }
        }
        self.settle(cx);
        let violations = self.violations(Cost::Constant);
        assert!(violations.is_empty(), "invariants broken: {violations:?}");
    }

    fn deadline(&self) -> Option<Time> {
        if self.driver.is_ended() {
            return None;
        }
        let logic = if self.driver.is_stopping() {
            None
        } else {
            self.logic.deadline()
        };
        earliest(&[self.driver.deadline(), logic])
    }
}
