//! The simulated users of the ledger scheduler, and the checks of its invariants.

use super::logic::{Ledger, RECEIPTS_KEPT, Request, task_key};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_sim::author::Rng;
use tepui_sim::author::replicated::{Context, Failure, Process, Users};

const ACCOUNTS: u64 = 8;

/// The settings that a scenario can change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The mean time between two bursts of requests.
    every: Duration,
    /// The maximum number of requests in one burst.
    burst: u64,
    /// On average, one in every `large_one_in` transfers has an attachment. Zero means that none
    /// has.
    large_one_in: u64,
    /// The size of a transfer's attachment, in bytes.
    large_bytes: usize,
    /// On average, the leader is asked to step down after one in this many bursts of requests. Zero
    /// means never.
    abdicate_one_in: u64,
    /// The longest allowed time between two answered transfers.
    pause_max: Option<Duration>,
    /// The highest term number that the run may reach.
    term_max: Option<u64>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            every: Duration::from_millis(100),
            burst: 4,
            large_one_in: 0,
            large_bytes: 3 << 20,
            abdicate_one_in: 0,
            pause_max: None,
            term_max: None,
        }
    }
}

/// A request that is not answered yet.
#[derive(Debug)]
enum Open {
    Transfer {
        token: u64,
    },
    /// A read of the transfer count. It must return at least the highest transfer number that had
    /// been acknowledged when the read was sent.
    Count {
        at_least: u64,
    },
    Close,
}

/// Sends transfers and reads without waiting for answers.
#[derive(Debug)]
pub(crate) struct Customers {
    settings: Settings,
    rng: Rng,
    tokens: u64,
    open: BTreeMap<u64, Open>,
    /// Maps the number of each answered transfer to the token of its request.
    answered: BTreeMap<u64, u64>,
    /// The tokens of transfers that failed with an error which guarantees that nothing changed.
    rejected: BTreeSet<u64>,
    last_answer: Option<Duration>,
}

impl Customers {
    fn highest(&self) -> u64 {
        self.answered.keys().next_back().copied().unwrap_or(0)
    }

    fn one_in(&mut self, count: u64) -> bool {
        count > 0 && self.rng.chance(1, count)
    }

    fn send(&mut self, cx: &mut Context<'_, Ledger>) {
        if self.one_in(3) {
            let at_least = self.highest();
            let id = cx.request(Request::Count);
            self.open.insert(id, Open::Count { at_least });
            return;
        }
        self.tokens += 1;
        let is_large = self.one_in(self.settings.large_one_in);
        let token = self.tokens;
        let id = cx.request(Request::Transfer {
            token,
            from: self.rng.below(ACCOUNTS),
            to: self.rng.below(ACCOUNTS),
            attachment: if is_large {
                self.settings.large_bytes
            } else {
                0
            },
        });
        self.open.insert(id, Open::Transfer { token });
    }

    fn on_transferred(&mut self, cx: &mut Context<'_, Ledger>, number: u64, token: u64) {
        if let Some(other) = self.answered.insert(number, token) {
            let found = format!("transfers {other} and {token} both have number {number}");
            cx.violate("ledger.one-writer", found);
        }
        let before = self.last_answer.replace(cx.now());
        let pause = before.map(|before| cx.now().saturating_sub(before));
        if let Some((pause, most)) = pause.zip(self.settings.pause_max)
            && pause > most
        {
            let found = format!("no transfer was answered for {pause:?}");
            cx.violate("ledger.failover-is-fast", found);
        }
    }

    /// Checks the leader's state against all responses that the users have received so far.
    fn audit(&self, ledger: &Ledger) -> Result<(), (&'static str, String)> {
        let count = ledger.count();
        let receipts = ledger.receipts();
        if ledger.totals() != (count, count) || receipts.len() as u64 != count.min(RECEIPTS_KEPT) {
            let totals = ledger.totals();
            let receipts = receipts.len();
            let found = format!("{count} transfers, {receipts} receipts, totals {totals:?}");
            return Err(("ledger.steps-are-atomic", found));
        }
        let mut kept = self
            .answered
            .range(count.saturating_sub(RECEIPTS_KEPT) + 1..);
        if let Some((number, token)) = kept.find(|(n, token)| receipts.get(n) != Some(token)) {
            let found = format!("transfer {token} with number {number} is missing");
            return Err(("ledger.acknowledged-survives", found));
        }
        match receipts
            .values()
            .find(|token| self.rejected.contains(token))
        {
            Some(token) => Err((
                "ledger.rejected-changes-nothing",
                format!("transfer {token}"),
            )),
            None => Ok(()),
        }
    }
}

impl Users for Customers {
    type Logic = Ledger;
    type Settings = Settings;

    fn new(settings: &Settings, rng: Rng) -> Customers {
        Customers {
            settings: settings.clone(),
            rng,
            tokens: 0,
            open: BTreeMap::new(),
            answered: BTreeMap::new(),
            rejected: BTreeSet::new(),
            last_answer: None,
        }
    }

    fn config(&self) {}

    fn on_wake(&mut self, cx: &mut Context<'_, Ledger>, _: u64) {
        if cx.is_healed() {
            let id = cx.request(Request::Close);
            self.open.insert(id, Open::Close);
            return;
        }
        for _ in 0..=self.rng.below(self.settings.burst.max(1)) {
            self.send(cx);
        }
        if self.one_in(self.settings.abdicate_one_in) {
            cx.note(|| "ask the leader to abdicate".into());
            cx.abdicate();
        }
        let every = self.settings.every;
        cx.wake_after(self.rng.between(every / 2, every * 3 / 2), 0);
    }

    fn on_answer(&mut self, cx: &mut Context<'_, Ledger>, id: u64, result: Result<u64, Failure>) {
        match (self.open.remove(&id).expect("each request is open"), result) {
            (Open::Transfer { token }, Ok(number)) => self.on_transferred(cx, number, token),
            (Open::Transfer { .. }, Err(Failure::UnknownOutcome)) => {
                cx.probe("ledger.unknown-outcome");
            }
            (Open::Transfer { token }, Err(_)) => drop(self.rejected.insert(token)),
            (Open::Count { at_least }, Ok(count)) if count < at_least => {
                let found = format!("{count} transfers are read after {at_least} were answered");
                cx.violate("ledger.reads-are-current", found);
            }
            (Open::Close, Err(_)) => cx.wake_after(self.settings.every, 0),
            (Open::Count { .. }, _) | (Open::Close, Ok(_)) => {}
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_, Ledger>, term: u64) {
        if let Some(Err((invariant, found))) = cx.leader().map(|ledger| self.audit(ledger)) {
            cx.violate(invariant, format!("in term {term}: {found}"));
        }
        if self.settings.term_max.is_some_and(|most| term > most) {
            cx.violate("ledger.leader-stays", format!("term {term} has begun"));
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_, Ledger>, process: &Process) {
        let id = &process.task.task_id;
        // After a teardown, the next framework may forget tasks whose launch was in flight, so
        // check only the tasks of the current framework.
        let is_current = cx.framework_id() == Some(&process.framework_id);
        let is_missing = |stored: &BTreeMap<_, _>| !stored.contains_key(&task_key(id));
        if is_current && cx.stored().is_some_and(is_missing) {
            cx.violate("ledger.intents-are-stored", format!("{id} starts"));
        }
    }

    fn missing(&self, cx: &Context<'_, Ledger>) -> Option<String> {
        let ledger = cx.leader()?;
        if let Err((invariant, found)) = self.audit(ledger) {
            return Some(format!("{invariant}: {found}"));
        }
        if !self.open.is_empty() || self.answered.is_empty() {
            let open = self.open.len();
            let answered = self.answered.len();
            return Some(format!(
                "{open} requests are open, {answered} were answered"
            ));
        }
        (!ledger.is_idle()).then(|| "tasks are not over".into())
    }
}
