//! The protocol of one order, from its creation to the certificate (RFC 8555, section 7.4).

use crate::client::{Context, Next};
use crate::{CaCall, Call, Certificate, Error, Level, OrderState, OrderStatus, Refusal, Reply};
use alloc::format;
use alloc::string::String;
use core::mem;
use core::time::Duration;
use tepui_core::time::Time;

/// The bounds of the pause between two polls of an order.
const POLL_MIN: Duration = Duration::from_millis(200);
const POLL_MAX: Duration = Duration::from_secs(5);

/// The longest `Retry-After` that an order waits for. A longer one on an error ends the order.
const REQUESTED_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The number of temporary failures in a row that end an order.
const FAILURES_MAX: u32 = 8;

/// What an order waits for.
#[derive(Debug)]
enum Step {
    OpeningAccount,
    Creating,
    Polling,
    ReadingAuthorizations,
    /// The response to a challenge's start or to the signing request.
    Advancing,
    Downloading,
    /// The authorizations of an invalid order, which has this error.
    Explaining(Option<Refusal>),
    Pausing,
}

#[derive(Debug)]
pub enum Progress {
    Continues(Next),
    Issued(Certificate),
}

/// The caller sets the time limit.
#[derive(Debug)]
pub struct Order {
    domain: String,
    thumbprint: String,
    replaces: Option<String>,
    step: Step,
    created: Time,
    failures: u32,
}

impl Order {
    pub fn start(domain: &str, thumbprint: &str, replaces: Option<String>) -> (Order, Call) {
        let order = Order {
            domain: domain.into(),
            thumbprint: thumbprint.into(),
            replaces,
            step: Step::OpeningAccount,
            created: Time::ZERO,
            failures: 0,
        };
        (order, Call::Ca(CaCall::OpenAccount))
    }

    pub fn resume(
        &mut self,
        result: Result<Reply, Error>,
        cx: &mut Context,
    ) -> Result<Progress, Error> {
        let now = cx.now.mono;
        let next = match (mem::replace(&mut self.step, Step::Pausing), result) {
            (_, Err(error @ Error::Timeout(_))) | (Step::OpeningAccount, Err(error)) => {
                return Err(error);
            }
            (Step::OpeningAccount, Ok(Reply::Thumbprint(thumbprint))) => {
                if thumbprint != self.thumbprint {
                    return Err(Error::LostKey);
                }
                self.create()
            }
            (Step::Creating, Ok(Reply::Order(state))) => {
                self.created = now;
                self.advance(state, now)
            }
            (Step::Creating, Err(error)) => {
                let is_limit = matches!(&error, Error::Refused(refusal) if refusal.is_rate_limit());
                if is_limit || error.retry_after().is_some() || self.replaces.is_none() {
                    return Err(error);
                }
                // The CA may not support ARI, or the previous certificate may be from another CA or
                // account, or an order that was interrupted may have replaced it already.
                let text = format!("orders {} without `replaces`: {error}", self.domain);
                cx.log(Level::Debug, text);
                self.replaces = None;
                self.create()
            }
            (Step::Pausing, _) => self.call(Step::Polling, CaCall::Poll),
            (Step::Polling, Ok(Reply::Order(state))) => self.advance(state, now),
            (Step::ReadingAuthorizations, Ok(Reply::Order(state))) => {
                self.start_challenge(&state, now)?
            }
            (Step::Advancing, Ok(Reply::Order(state))) => self.await_progress(&state, now),
            (Step::Downloading, Ok(Reply::Issued(issued))) => return Ok(Progress::Issued(issued)),
            (Step::Explaining(of_order), result) => return Err(why_invalid(of_order, result)),
            (_, Err(error)) => {
                self.failures += 1;
                let requested = error.retry_after();
                let is_soon = requested.is_none_or(|wait| wait <= REQUESTED_PAUSE_MAX);
                if !error.is_temporary() || !is_soon || self.failures == FAILURES_MAX {
                    return Err(error);
                }
                self.pause(requested, now)
            }
            (step, Ok(reply)) => unreachable!("{reply:?} does not answer {step:?}"),
        };
        Ok(Progress::Continues(next))
    }

    fn call(&mut self, step: Step, call: CaCall) -> Next {
        self.step = step;
        Next::Call(Call::Ca(call))
    }

    fn create(&mut self) -> Next {
        let domain = self.domain.clone();
        let replaces = self.replaces.clone();
        self.call(Step::Creating, CaCall::CreateOrder { domain, replaces })
    }

    /// Does what the order's state requires. It can be repeated after a failure, once the state was
    /// fetched again.
    fn advance(&mut self, state: OrderState, now: Time) -> Next {
        match state.status {
            OrderStatus::Pending => {
                self.call(Step::ReadingAuthorizations, CaCall::ReadAuthorizations)
            }
            OrderStatus::Ready => self.call(Step::Advancing, CaCall::Finalize),
            OrderStatus::Processing => self.await_progress(&state, now),
            OrderStatus::Valid => self.call(Step::Downloading, CaCall::Download),
            OrderStatus::Invalid => {
                self.call(Step::Explaining(state.error), CaCall::ReadAuthorizations)
            }
        }
    }

    /// The CA may retry a validation that has failed (RFC 8555, section 8.2), so the errors of
    /// challenges do not count until the order is invalid.
    fn start_challenge(&mut self, state: &OrderState, now: Time) -> Result<Next, Error> {
        for (index, authorization) in state.authorizations.iter().enumerate() {
            // The CA may reuse a valid authorization of a previous order.
            if !authorization.is_pending {
                continue;
            }
            let Some(is_started) = authorization.is_started else {
                let why = "the CA offers no HTTP-01 challenge for this domain. Choose another CA, \
                           or set `tls` to a secret with a certificate";
                return Err(Error::Invalid(why.into()));
            };
            if !is_started {
                return Ok(self.call(Step::Advancing, CaCall::StartChallenge(index)));
            }
        }
        Ok(self.await_progress(state, now))
    }

    fn await_progress(&mut self, state: &OrderState, now: Time) -> Next {
        self.failures = 0;
        self.pause(state.retry_after, now)
    }

    fn pause(&mut self, requested: Option<Duration>, now: Time) -> Next {
        self.step = Step::Pausing;
        let own = (now.since(self.created) / 4).clamp(POLL_MIN, POLL_MAX);
        Next::Sleep(
            requested
                .unwrap_or_default()
                .clamp(own, REQUESTED_PAUSE_MAX),
        )
    }
}

/// The error of a challenge is more specific than that of the order, which may have none.
fn why_invalid(of_order: Option<Refusal>, authorizations: Result<Reply, Error>) -> Error {
    let mut retry_after = None;
    let of_challenge = match authorizations {
        Ok(Reply::Order(state)) => state.authorizations.into_iter().find_map(|one| one.error),
        // The next order must wait as long as this response asks.
        Err(error) if error.retry_after().is_some() => {
            if of_order.is_none() {
                return error;
            }
            retry_after = error.retry_after();
            None
        }
        _ => None,
    };
    let Some(refusal) = of_challenge.or(of_order) else {
        let why = "the CA has rejected the order without a reason. Check the CA's log";
        return Error::Invalid(why.into());
    };
    Error::Refused(Refusal {
        is_of_challenge: true,
        retry_after,
        ..refusal
    })
}
