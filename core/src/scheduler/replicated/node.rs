//! One instance of a replicated scheduler: passes events and requests to the logic while it leads.

mod election;

use super::leader::{Leader, Reach};
use super::session::Session;
use super::{
    Config, Context, Effect, EffectOf, Entries, Failure, INVARIANTS, Input, Replicated, Step,
};
use crate::ids::FrameworkId;
use crate::invariant::{Cost, Violation, check};
use crate::machine::Machine;
use crate::message::replicated::ToMaster;
use crate::model::FrameworkInfo;
use crate::outbox::Outbox;
use crate::rng::Rng;
use crate::scheduler::{self, Event, SchedulerDriver};
use crate::time::{Now, Time};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How many rounds of follow-up events are handled for one input. Any remaining events are handled
/// with the next input.
const SETTLE_ROUNDS_MAX: usize = 8;

/// How long a leader that steps down voluntarily waits for its last writes to be stored.
const LEAVE_WITHIN: Duration = Duration::from_secs(3);

/// The current role of one replica of a replicated scheduler: standing by, loading its state, or
/// leading.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound = "L: super::Recordable")]
enum Role<L: Replicated> {
    Standby,
    /// This instance was elected as the leader, and is fetching the scheduler's stored entries.
    Loading {
        term: u64,
        entries: Entries,
    },
    Leading(Box<Leader<L>>),
}

/// One instance of the replicated scheduler with the logic `L`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound = "L: super::Recordable")]
pub struct ReplicatedNode<L: Replicated> {
    config: Config,
    logic_config: L::Config,
    rng: Rng,
    session: Session,
    role: Role<L>,
    /// The last leadership status that this node reported: the leader's address, and whether this
    /// instance is the leader.
    reported: (Option<String>, bool),
    /// Set while the instance is giving up its leadership: the time at which it stops waiting for
    /// its last writes.
    leave_at: Option<Time>,
    is_stopping: bool,
}

impl<L: Replicated> ReplicatedNode<L> {
    /// The capacity that a caller's outbox needs for the effects of one input.
    pub const EFFECTS_MAX: usize = 1 << 23;

    /// Creates an instance that looks for the leading master at once. `config` must have passed
    /// [`Config::validate`], and `masters` must not be empty. The id in `info` is ignored, because
    /// the masters store it. `rng` must be seeded differently at each start of the process.
    #[must_use]
    pub fn new(
        config: Config,
        logic: L::Config,
        info: FrameworkInfo,
        rng: &Rng,
        masters: Vec<String>,
        now: Now,
    ) -> ReplicatedNode<L> {
        ReplicatedNode {
            session: Session::new(&config, info, rng, masters, now),
            config,
            logic_config: logic,
            rng: rng.fork("logic"),
            role: Role::Standby,
            reported: (None, false),
            leave_at: None,
            is_stopping: false,
        }
    }

    /// The instance's settings.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// The logic, while this instance leads. It may show writes that are not stored yet: confirm a
    /// read with [`Input::Barrier`].
    #[must_use]
    pub fn logic(&self) -> Option<&L> {
        self.leading().map(Leader::logic)
    }

    /// The address of the leading instance, which may be this one; `None` if it is not known.
    #[must_use]
    pub fn leader(&self) -> Option<&str> {
        self.reported.0.as_deref()
    }

    /// The number of the current leadership term, or `None` if this scheduler instance is not the
    /// leader.
    #[must_use]
    pub fn term(&self) -> Option<u64> {
        self.leading().map(|leader| leader.writer().term())
    }

    /// The framework's id, while this instance leads.
    #[must_use]
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.leading().and(self.driver().framework_id())
    }

    /// The size of all stored keys and values while this instance leads, otherwise zero.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.leading().map_or(0, Leader::stored_bytes)
    }

    /// Whether this instance leads, and all writes of its logic are stored.
    #[must_use]
    pub fn is_stored(&self) -> bool {
        let leader = self.leading();
        leader.is_some_and(|leader| leader.writer().is_empty())
    }

    /// The driver, for inspection.
    #[must_use]
    pub const fn driver(&self) -> &SchedulerDriver {
        self.session.driver()
    }

    /// The oldest [wire version](crate::wire::VERSION) of the leading master and the connected
    /// instances; `None` until a master has reported it.
    #[must_use]
    pub const fn oldest_version(&self) -> Option<u16> {
        self.session.oldest_version
    }

    /// The violated invariants of the instance and of its logic.
    #[must_use]
    pub fn violations(&self, cost: Cost) -> Vec<Violation> {
        let mut found = check(scheduler::INVARIANTS, self.driver(), cost);
        if let Some(leader) = self.leading() {
            found.extend(check(INVARIANTS, leader.writer(), cost));
            found.extend(check(L::INVARIANTS, leader.logic(), cost));
        }
        found
    }

    fn leading(&self) -> Option<&Leader<L>> {
        match &self.role {
            Role::Leading(leader) => Some(leader),
            Role::Standby | Role::Loading { .. } => None,
        }
    }

    /// The leader's state, if its logic may take steps.
    fn acting(&self) -> Option<&Leader<L>> {
        if self.leave_at.is_some() {
            return None;
        }
        self.leading()
    }

    /// Runs `run` as one step of the scheduler's logic. Returns `None` without running it if this
    /// process is not the leader, or is about to give up the leadership.
    fn step<T>(
        &mut self,
        cx: &mut Context<'_, L>,
        run: impl FnOnce(&mut L, &mut Step<L::Output>) -> T,
    ) -> Option<(T, Reach)> {
        let (Role::Leading(leader), None) = (&mut self.role, self.leave_at) else {
            return None;
        };
        let (driver, mut driver_cx) = self.session.drive(cx.now);
        Some(leader.step(driver, &mut driver_cx, cx, run))
    }

    fn admit(&self, request: Option<&L::Request>) -> Result<(), Failure> {
        match self.acting() {
            Some(leader) => leader.admit(&self.config, request),
            None => {
                let (address, is_self) = &self.reported;
                // An instance never redirects a request to itself.
                let leader = if *is_self { None } else { address.clone() };
                Err(Failure::NotLeading { leader })
            }
        }
    }

    fn on_request(&mut self, id: u64, request: L::Request, cx: &mut Context<'_, L>) {
        if let Err(failure) = self.admit(Some(&request)) {
            let result = Err(failure);
            return cx.push(Effect::Answer { id, result });
        }
        let now = cx.now;
        let stepped = self.step(cx, |logic, step| logic.on_request(now, request, step));
        let (answer, reach) = stepped.expect("only a leader admits requests");
        let result = Ok(answer);
        self.release(Effect::Answer { id, result }, reach, cx);
    }

    fn on_barrier(&mut self, id: u64, cx: &mut Context<'_, L>) {
        match self.admit(None) {
            Ok(()) => self.release(Effect::Barrier { id, result: Ok(()) }, Reach::Nothing, cx),
            result => cx.push(Effect::Barrier { id, result }),
        }
    }

    /// Releases an answer once the master has confirmed that this instance still leads. If the step
    /// has writes, storing them is that confirmation. Otherwise a ping is needed.
    fn release(&mut self, answer: EffectOf<L>, reach: Reach, cx: &mut Context<'_, L>) {
        if let Role::Leading(leader) = &mut self.role {
            if reach == Reach::Writes {
                leader.release_after_writes(answer, cx);
            } else {
                leader.release_after_ping(self.session.request_ping(), reach, answer);
            }
        }
    }

    fn on_tick(&mut self, cx: &mut Context<'_, L>) {
        let now = cx.now;
        if self.session.on_tick(now) {
            self.on_masters_silent(cx);
        }
        if self.acting().is_some() {
            self.session.subscribe(now);
        }
        self.step(cx, |logic, step| logic.on_tick(now, step));
    }

    /// Passes the driver's events to the logic.
    fn settle(&mut self, cx: &mut Context<'_, L>) {
        let now = cx.now;
        if let Some(statuses) = self.session.take_claim_statuses() {
            self.step(cx, |logic, step| logic.on_claims(now, &statuses, step));
        }
        for _ in 0..SETTLE_ROUNDS_MAX {
            let events = self.session.take_events();
            // Directives come after the earlier events, which may launch tasks on old offers.
            if events.is_empty() && !self.deliver_directives(cx) {
                return;
            }
            for event in events {
                self.deliver(&event, cx);
            }
        }
    }

    /// Passes new directives to the logic. Returns whether there were any.
    fn deliver_directives(&mut self, cx: &mut Context<'_, L>) -> bool {
        if self.acting().is_none() {
            return false;
        }
        let Some(directives) = self.session.channel.take_new() else {
            return false;
        };
        let now = cx.now;
        self.step(cx, |logic, step| {
            logic.on_directives(now, &directives, step);
        });
        true
    }

    /// Sends the logic's report, if it is due and has changed.
    fn send_report(&mut self, now: Now) {
        let channel = &self.session.channel;
        if channel.is_report_due(now.mono)
            && self.session.holds_term()
            && let Some(leader) = self.acting()
        {
            let report = leader.logic().report_progress(now, channel.directives());
            if let Some(report) = self.session.channel.on_report(report, now.mono) {
                self.session.send(ToMaster::Report(report), now);
            }
        }
    }

    fn deliver(&mut self, event: &Event, cx: &mut Context<'_, L>) {
        let now = cx.now;
        if matches!(event, Event::Subscribed { .. }) {
            let region = self.session.region.clone();
            self.step(cx, |logic, _| logic.on_region(region.as_deref()));
        }
        let stepped = self.step(cx, |logic, step| logic.on_event(now, event, step));
        // If no logic has handled the update, do not acknowledge it, so that the next leader
        // receives it.
        let (Some(_), Role::Leading(leader)) = (stepped, &self.role) else {
            return;
        };
        let (driver, mut driver_cx) = self.session.drive(now);
        if let Event::Update { status } = event {
            driver.on_handled(status, &mut driver_cx);
        } else if matches!(event, Event::Subscribed { .. }) && driver.is_subscribed() {
            driver.reconcile(leader.logic().tasks(), &mut driver_cx);
        }
    }

    /// Sends pending parts of transactions, up to the limit on parts in flight.
    fn send_parts(&mut self, now: Now) {
        if let Role::Leading(leader) = &mut self.role {
            while self.session.holds_term()
                && let Some(part) = leader.writer_mut().next_part()
            {
                self.session.write(part, now);
            }
        }
    }
}

impl<L: Replicated> Machine for ReplicatedNode<L> {
    type Input = Input<L::Request>;
    type Effect = EffectOf<L>;

    fn handle(&mut self, now: Now, input: Self::Input, fx: &mut Outbox<Self::Effect>) {
        let cx = &mut Context::<L> { now, fx };
        if self.driver().is_ended() {
            return;
        }
        match input {
            Input::Tick => self.on_tick(cx),
            Input::Connected { peer } => self.session.on_connected(peer, now),
            Input::Disconnected { peer } => self.session.on_disconnected(peer, now),
            Input::FromMaster { peer, message } => {
                if let Some(message) = self.session.on_message(peer, message, now) {
                    self.on_message(message, cx);
                }
            }
            Input::Request { id, request } => self.on_request(id, request, cx),
            Input::Barrier { id } => self.on_barrier(id, cx),
            Input::Abdicate | Input::Stop => {
                self.is_stopping |= matches!(input, Input::Stop);
                if !matches!(self.role, Role::Standby) {
                    self.leave_at.get_or_insert(now.mono + LEAVE_WITHIN);
                }
            }
        }
        self.settle(cx);
        self.send_parts(now);
        self.send_report(now);
        self.review(cx);
        self.session.flush(&self.config, self.term(), cx);
        let violations = self.violations(Cost::Constant);
        assert!(violations.is_empty(), "invariants broken: {violations:?}");
    }

    fn deadline(&self) -> Option<Time> {
        let session = self.session.deadline()?;
        let logic = self.acting().and_then(|leader| {
            // Subscribe in a separate tick, so that the subscription timeout starts from an
            // up-to-date time. Restoring the logic may have taken longer than that timeout.
            let subscribes = self.session.may_subscribe().then_some(Time::ZERO);
            subscribes.or_else(|| leader.logic().deadline())
        });
        let mut report = self.session.channel.deadline();
        if report.is_some() && (self.acting().is_none() || !self.session.holds_term()) {
            report = None;
        }
        [logic, report, self.leave_at, Some(session)]
            .into_iter()
            .flatten()
            .min()
    }
}
