//! One attempt to get a due certificate, from the self-check to the stored secret.

use crate::client::{Context, Limit, Next};
use crate::interface::Setup;
use crate::order::{Order, Progress};
use crate::queue::Pace;
use crate::self_check::SelfCheck;
use crate::{Call, Certificate, Change, Error, Level, Reply};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use core::mem;
use core::time::Duration;
use tepui_apps::{CertificateOrder, OrderStep};
use tepui_core::time::{Time, Wall};

/// How long load balancers may take to answer the challenges of a new domain. Until then, a failed
/// self-check is not reported.
const GRACE: Duration = Duration::from_secs(5);

const ORDER_TIMEOUT: Duration = Duration::from_secs(180);

/// How long a new certificate waits for the masters. Ordering it again would count against the
/// CA's limit for duplicates.
const STORE_TIMEOUT: Duration = Duration::from_secs(300);
const STORE_RETRY: Duration = Duration::from_secs(1);

/// The time of renewal that the scheduler gives all records when the directory changes.
const OF_PREVIOUS_CA: Option<Wall> = Some(Wall(0));

/// What an attempt waits for.
#[derive(Debug)]
enum Step {
    /// The domain's secret, which may make an order unnecessary.
    Adopting,
    Checking(SelfCheck),
    ReadingAccount,
    /// The certificate that the order replaces.
    ReadingPrevious,
    SelectingCa,
    /// The record of [`OrderStep::Started`].
    Starting,
    Ordering(Order, Time),
    Storing(Certificate, Time),
    /// The end of the pause after a failure to store the certificate.
    Pausing(Certificate, Time),
    RecordingIssued,
    /// The record of a failure.
    Reporting,
}

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The self-check has failed, or the load balancers may not be ready.
    NotReachable,
    /// A certificate is recorded.
    Certified,
    Other,
}

#[derive(Debug)]
pub struct Attempt {
    setup: Arc<Setup>,
    domain: String,
    /// The scheduler's record when the attempt started.
    record: CertificateOrder,
    pace: Pace,
    step: Step,
    /// The id of the certificate that the order replaces.
    replaces: Option<String>,
    pub ending: Ending,
}

impl Attempt {
    pub fn new(setup: Arc<Setup>, domain: String, record: CertificateOrder, pace: Pace) -> Attempt {
        Attempt {
            setup,
            domain,
            record,
            pace,
            step: Step::Adopting,
            replaces: None,
            ending: Ending::Other,
        }
    }

    pub fn start(&mut self, cx: &Context) -> Next {
        if self.pace.has_read_secret {
            return self.check(cx);
        }
        self.call(Step::Adopting, Call::ReadCertificate(self.domain.clone()))
    }

    pub fn limit(&self) -> Option<Limit> {
        let (since, length) = match self.step {
            Step::Checking(_) if self.setup.acme.skips_self_check => (self.pace.due_since, GRACE),
            Step::Ordering(_, since) => (since, ORDER_TIMEOUT),
            _ => return None,
        };
        Some(Limit { since, length })
    }

    pub fn resume(&mut self, result: Result<Reply, Error>, cx: &mut Context) -> Next {
        let now = cx.now.mono;
        let acme = &self.setup.acme;
        match (mem::replace(&mut self.step, Step::Reporting), result) {
            (Step::Adopting, Ok(Reply::StoredCertificate(stored))) => self.adopt(stored, cx),
            (Step::Checking(mut check), result) => match check.resume(result) {
                Ok(Some(call)) => self.call(Step::Checking(check), call),
                Ok(None) => self.call(Step::ReadingAccount, Call::ReadAccount),
                Err(error) => {
                    self.ending = Ending::NotReachable;
                    if acme.skips_self_check {
                        return Next::End;
                    }
                    self.report_obstacle(&error, cx)
                }
            },
            (Step::ReadingAccount, Ok(Reply::StoredAccount(directory))) => {
                if directory.as_ref() != Some(&acme.directory) {
                    return self.report_obstacle(&Error::LostKey, cx);
                }
                self.call(
                    Step::ReadingPrevious,
                    Call::ReadCertificate(self.domain.clone()),
                )
            }
            (Step::ReadingPrevious, Ok(Reply::StoredCertificate(previous))) => {
                self.replaces = previous.and_then(|previous| previous.id);
                self.call(Step::SelectingCa, Call::SelectCa(self.setup.acme.clone()))
            }
            (Step::SelectingCa, Ok(_)) => self.record(Step::Starting, OrderStep::Started),
            (Step::Starting, Ok(_)) => {
                let (order, call) =
                    Order::start(&self.domain, &acme.thumbprint, self.replaces.take());
                self.call(Step::Ordering(order, now), call)
            }
            (Step::Ordering(mut order, since), result) => match order.resume(result, cx) {
                Ok(Progress::Continues(next)) => {
                    self.step = Step::Ordering(order, since);
                    next
                }
                Ok(Progress::Issued(certificate)) => self.store(certificate, now),
                Err(error) => self.fail(&error, cx),
            },
            (Step::Storing(certificate, _), Ok(_)) => self.on_stored(&certificate, cx),
            (Step::Storing(certificate, since), Err(error)) => {
                if !error.is_temporary() || now >= since + STORE_TIMEOUT {
                    return self.fail(&error, cx);
                }
                self.step = Step::Pausing(certificate, since);
                Next::Sleep(STORE_RETRY)
            }
            (Step::Pausing(certificate, since), _) => self.store(certificate, since),
            (Step::RecordingIssued, Ok(_)) => {
                self.ending = Ending::Certified;
                Next::End
            }
            (Step::Reporting, Ok(_)) => Next::End,
            // The term or the settings have changed, or the domain was removed.
            (_, Err(error @ (Error::Unavailable(_) | Error::Rejected(_))))
            | (Step::Reporting, Err(error)) => {
                let text = format!("stops the order of {}: {error}", self.domain);
                cx.log(Level::Debug, text);
                Next::End
            }
            (_, Err(error)) => self.report_obstacle(&error, cx),
            (step, Ok(reply)) => unreachable!("{reply:?} does not answer {step:?}"),
        }
    }

    fn call(&mut self, step: Step, call: Call) -> Next {
        self.step = step;
        Next::Call(call)
    }

    fn record(&mut self, next: Step, step: OrderStep) -> Next {
        let change = Change::Step {
            acme: Box::new(self.setup.acme.clone()),
            domain: self.domain.clone(),
            record: None,
            step,
        };
        self.call(next, Call::Change(change))
    }

    fn is_in_grace(&self, cx: &Context) -> bool {
        cx.now.mono < self.pace.due_since + GRACE
    }

    /// Records a certificate that is in the secret but not in the scheduler's state, as after a
    /// leader's crash or a restored backup.
    fn adopt(&mut self, stored: Option<Certificate>, cx: &mut Context) -> Next {
        let now = cx.now.wall;
        let Some(stored) = stored else {
            return self.check(cx);
        };
        let validity = stored.validity;
        if self.record.validity == Some(validity) {
            // The domain also counts as due while the scheduler's list of secrets lags behind.
            if self.record.renew_at.is_some_and(|at| now < at) {
                return Next::End;
            }
            return self.check(cx);
        }
        if !stored.is_fresh(now) {
            return self.check(cx);
        }
        let mut renew_at = None;
        if self.record.renew_at == OF_PREVIOUS_CA && self.record.failures == 0 {
            // Nothing was ordered since the directory changed, so the previous CA has issued it.
            renew_at = OF_PREVIOUS_CA;
        }
        let text = format!("uses the stored certificate of {}", self.domain);
        cx.log(Level::Info, text);
        self.record(
            Step::RecordingIssued,
            OrderStep::Issued { validity, renew_at },
        )
    }

    fn check(&mut self, cx: &Context) -> Next {
        let setup = &self.setup;
        let mut check = if !setup.acme.skips_self_check {
            SelfCheck::of_domain(&self.domain, setup)
        } else if self.is_in_grace(cx) {
            // A challenge before the load balancers have reloaded would cost a backoff.
            SelfCheck::of_balancers(&self.domain, setup)
        } else {
            return self.call(Step::ReadingAccount, Call::ReadAccount);
        };
        let Some(call) = check.resolve_next() else {
            // No host is marked as a load balancer, so only the end of the grace period helps.
            self.ending = Ending::NotReachable;
            return Next::End;
        };
        self.call(Step::Checking(check), call)
    }

    fn store(&mut self, certificate: Certificate, since: Time) -> Next {
        let call = Call::StoreCertificate(self.domain.clone());
        self.call(Step::Storing(certificate, since), call)
    }

    fn on_stored(&mut self, certificate: &Certificate, cx: &mut Context) -> Next {
        // As a success, this would be renewed every few seconds. A failure has a backoff.
        if !certificate.is_fresh(cx.now.wall) {
            let why = "the CA's new certificate is already due for renewal. Check the clocks of \
                       the masters' hosts and of the CA";
            return self.fail(&Error::Invalid(why.into()), cx);
        }
        let text = format!("stored a new certificate for {}", self.domain);
        cx.log(Level::Info, text);
        let step = OrderStep::Issued {
            validity: certificate.validity,
            renew_at: None,
        };
        self.record(Step::RecordingIssued, step)
    }

    /// Records why an order has failed.
    fn fail(&mut self, error: &Error, cx: &mut Context) -> Next {
        let text = format!("cannot get a certificate for {}: {error}", self.domain);
        cx.log(Level::Warning, text);
        let step = OrderStep::Failed {
            why: error.to_string(),
            retry_after: error.retry_after(),
        };
        self.record(Step::Reporting, step)
    }

    /// Records why the CA is not asked, which causes no backoff.
    fn report_obstacle(&mut self, error: &Error, cx: &mut Context) -> Next {
        let why = error.to_string();
        if self.is_in_grace(cx) || self.record.error.as_ref() == Some(&why) {
            return Next::End;
        }
        let text = format!("cannot order a certificate for {}: {why}", self.domain);
        cx.log(Level::Warning, text);
        self.record(Step::Reporting, OrderStep::SelfCheckFailed(why))
    }
}
