//! Sends the users' requests, repeats those whose answers are lost, and records what is open.
//!
//! | module | contents |
//! |---|---|
//! | [`orders`], [`operations`] | what the driver does for each order |
//! | [`requests`], [`routing`] | the requests that orders become |
//! | [`watched`] | the scheduler, and what it has decided |
//! | [`overview`], [`view`] | what it shows |

mod operations;
mod orders;
pub(crate) mod overview;
pub(crate) mod requests;
mod routing;
pub(crate) mod view;
pub(crate) mod watched;

use super::{Context, Site, services};
use crate::operator::model::Order;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Answer, Plan, ProcedureRequest, Reply, Request};
use tepui_core::procedure::ProcedureId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire;
use tepui_workload::RequestKey;
use watched::Call;

/// The author of the operations that the driver tracks.
pub(crate) const AUTHOR: &str = "ann";

const REPEAT_AFTER: Duration = Duration::from_secs(1);
/// How often a client sends an intent before it gives up.
const ATTEMPTS_MAX: u32 = 4;

/// A request of a user.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    /// The id of its first attempt.
    pub id: u64,
    /// The orders that it executes, unless it is about the group. The call has that order.
    pub orders: Vec<Order>,
    /// The plan whose basis it has.
    pub confirmed: Option<Box<Plan>>,
    call: Call,
    attempts: u32,
}

impl Sent {
    pub fn key(&self) -> Option<&RequestKey> {
        match &self.call {
            Call::Request(Request::Apply { key, .. }, _) => key.as_ref(),
            _ => None,
        }
    }

    fn judged_order(&self) -> Option<&Order> {
        match &self.call {
            Call::Request(_, order) => order.as_deref(),
            Call::Rescue(_) => None,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Driver {
    /// The orders that the checks have not seen yet.
    pub given: Vec<Order>,
    /// The same for the attempts of requests, each with its id.
    pub attempts: Vec<(u64, Request)>,
    /// Whether a first attempt may go to a deposed leader that has not noticed yet.
    asks_any_leader: bool,
    /// By the id of the current attempt.
    sent: BTreeMap<u64, Sent>,
    /// The requests whose answers are lost, each with the time of its next attempt.
    lost: Vec<(Duration, Sent)>,
    last_key: u64,
    /// An order whose plan the operator has seen, and that the operator confirms later.
    form: Option<(Order, Plan)>,
    /// The last backup of the masters.
    backup: Option<Arc<Entries>>,
    /// How many moves and restores of the apps' own volumes have started.
    copies: u32,
    /// Those that the operator is going to cancel, each with the time.
    cancels: Vec<(Duration, ProcedureId)>,
}

/// Sends the request of an operation's client, which does not wait for the answer.
fn tell(cx: &mut Context<'_>, request: ProcedureRequest) {
    if let Some(term) = cx.term() {
        cx.request_in(term, Call::of(Request::Procedures(request)));
    }
}

impl Driver {
    pub fn new(asks_any_leader: bool) -> Driver {
        Driver {
            asks_any_leader,
            ..Driver::default()
        }
    }

    /// The open requests that the operator waits for. Only orders about the group overlap.
    pub fn pending(&self) -> impl Iterator<Item = &Sent> {
        let all = (self.sent.values()).chain(self.lost.iter().map(|(_, sent)| sent));
        all.filter(|sent| sent.judged_order().is_none())
    }

    pub fn has_old_form(&self) -> bool {
        self.form.is_some()
    }

    /// Sends a request that belongs to no order. Returns its [`Sent::id`].
    pub fn send(&mut self, cx: &mut Context<'_>, request: Request) -> u64 {
        self.submit(cx, Call::of(request), Vec::new(), None)
    }

    /// Sends the request of an order about the group.
    fn send_judged(&mut self, cx: &mut Context<'_>, order: Order, request: Request) {
        let call = Call::Request(request, Some(Arc::new(order)));
        self.submit(cx, call, Vec::new(), None);
    }

    /// Gives an intent a key, and the basis of the `confirmed` plan. Returns its [`Sent::id`].
    fn submit(
        &mut self,
        cx: &mut Context<'_>,
        mut call: Call,
        orders: Vec<Order>,
        confirmed: Option<Plan>,
    ) -> u64 {
        if let Call::Request(
            Request::Apply {
                intent, basis, key, ..
            },
            _,
        ) = &mut call
        {
            self.last_key += 1;
            let own = RequestKey::new("", &self.last_key.to_string(), &wire::encode(&*intent));
            *key = Some(own.expect("a number is a key"));
            *basis = confirmed.as_ref().map(|plan| plan.basis);
        }
        let id = self.attempt(cx, &call, self.asks_any_leader);
        let sent = Sent {
            id,
            orders,
            confirmed: confirmed.map(Box::new),
            call,
            attempts: 1,
        };
        self.sent.insert(id, sent);
        id
    }

    fn repeat(&mut self, cx: &mut Context<'_>, mut sent: Sent) {
        sent.attempts += 1;
        let id = self.attempt(cx, &sent.call, false);
        self.sent.insert(id, sent);
    }

    fn attempt(&mut self, cx: &mut Context<'_>, call: &Call, is_for_any_leader: bool) -> u64 {
        let id = match is_for_any_leader {
            true => cx.request(call.clone()),
            // The latest leader has all acknowledged changes.
            false => cx.request_in(cx.term().unwrap_or(0), call.clone()),
        };
        if let Call::Request(request, _) = call {
            self.attempts.push((id, request.clone()));
        }
        id
    }

    pub fn repeat_lost(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        for (_, sent) in Vec::from_iter(self.lost.extract_if(.., |(at, _)| *at <= now)) {
            self.repeat(cx, sent);
        }
    }
}

impl Site {
    /// Records the answer to the attempt `id`, which is `None` if it is lost. Returns its request,
    /// unless the driver has not sent that, or repeats it.
    pub(crate) fn on_answer(
        &mut self,
        cx: &mut Context<'_>,
        id: u64,
        answer: Option<&Answer>,
    ) -> Option<Sent> {
        let sent = self.driver.sent.remove(&id)?;
        let repeats = match sent.judged_order() {
            Some(Order::Start(order)) => self.on_start_answered(&order.id, answer, cx.now()),
            _ => answer.is_none() && sent.key().is_some() && sent.attempts < ATTEMPTS_MAX,
        };
        if repeats {
            self.driver.lost.push((cx.now() + REPEAT_AFTER, sent));
            return None;
        }
        if let Some(vault) = &mut self.generator.vault {
            vault.on_answer(&sent, answer);
        }
        for order in sent.orders.iter().filter(|_| matches!(answer, Some(Ok(_)))) {
            self.generator.ending.on_accepted(order);
        }
        // A rescue that is on its way would forget the key.
        let is_quiet = services(cx).is_some() && self.driver.pending().next().is_none();
        if matches!(answer, Some(Ok(Reply::Applied(_)))) && is_quiet && self.rng.chance(1, 10) {
            self.click_again(cx, &sent);
        }
        Some(sent)
    }

    /// Sends an accepted intent again. No order allows the second request to have an effect.
    fn click_again(&mut self, cx: &mut Context<'_>, first: &Sent) {
        let Call::Request(request, _) = &first.call else {
            unreachable!("a rescue is no intent");
        };
        let second = Sent {
            id: first.id,
            orders: Vec::new(),
            confirmed: None,
            call: Call::of(request.clone()),
            attempts: 0,
        };
        self.driver.repeat(cx, second);
    }
}
