//! Passes results and timeouts to the jobs, and turns their decisions into outputs.

use crate::account::Enrolling;
use crate::queue::Queue;
use crate::renewal::Renewals;
use crate::{CaCall, Call, CallId, Error, Input, Job, Level, Output, Reply};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time, earliest};

/// How often a request is repeated if the CA rejects its nonce (RFC 8555, section 6.5). The driver
/// makes three attempts each time.
const NONCE_RETRIES_MAX: u32 = 5;

/// What a job does next.
#[derive(Debug)]
pub enum Next {
    Call(Call),
    /// The job continues with [`Reply::Done`].
    Sleep(Duration),
    End,
}

/// When this has passed, a job continues with [`Error::Timeout`], whatever it waits for.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    pub since: Time,
    pub length: Duration,
}

/// What a job waits for.
#[derive(Debug)]
struct Wait {
    call: Option<(CallId, Call)>,
    nonce_retries: u32,
    sleeps_until: Option<Time>,
    limit: Option<Limit>,
}

impl Wait {
    fn deadline(&self) -> Option<Time> {
        let end = self.limit.map(|limit| limit.since + limit.length);
        earliest(&[self.sleeps_until, end])
    }
}

/// What all jobs share.
#[derive(Debug)]
pub struct Context {
    pub now: Now,
    pub rng: Rng,
    outputs: Vec<Output>,
    waits: BTreeMap<Job, Wait>,
    calls: u64,
}

impl Context {
    pub fn log(&mut self, level: Level, text: String) {
        self.outputs.push(Output::Log(level, text));
    }

    pub fn proceed(&mut self, job: Job, next: Next, limit: Option<Limit>) {
        let mut wait = Wait {
            call: None,
            nonce_retries: 0,
            sleeps_until: None,
            limit,
        };
        match next {
            Next::Call(call) => wait.call = Some(self.call(&job, call)),
            Next::Sleep(pause) => wait.sleeps_until = Some(self.now.mono + pause),
            Next::End => return self.end(job),
        }
        self.waits.insert(job, wait);
    }

    pub fn end(&mut self, job: Job) {
        if self.waits.remove(&job).is_some() {
            self.outputs.push(Output::End(job));
        }
    }

    fn call(&mut self, job: &Job, call: Call) -> (CallId, Call) {
        self.calls += 1;
        let id = CallId(self.calls);
        self.outputs
            .push(Output::Call(job.clone(), id, call.clone()));
        (id, call)
    }

    /// Repeats the job's call if the CA has rejected only its nonce. Returns whether it has.
    fn repeat(&mut self, job: &Job, result: &Result<Reply, Error>) -> bool {
        let wait = self.waits.get_mut(job).expect("the job waits");
        let Some((_, call)) = &wait.call else {
            return false;
        };
        // An order that exists repeats its requests after the next poll.
        let may_repeat = matches!(
            call,
            Call::Ca(
                CaCall::CreateAccount(_) | CaCall::UpdateAccount(_) | CaCall::CreateOrder { .. }
            )
        );
        let is_bad_nonce = matches!(result, Err(Error::Refused(refusal)) if refusal.is_bad_nonce());
        if !may_repeat || !is_bad_nonce || wait.nonce_retries == NONCE_RETRIES_MAX {
            return false;
        }
        wait.nonce_retries += 1;
        let call = call.clone();
        let call = self.call(job, call);
        self.waits.get_mut(job).expect("the job waits").call = Some(call);
        true
    }
}

/// The ACME client of one instance of the app scheduler.
#[derive(Debug)]
pub struct Client {
    cx: Context,
    is_leading: bool,
    queue: Queue,
    renewals: Renewals,
    enrolling: Option<Enrolling>,
}

impl Client {
    /// Creates the client of an instance that does not lead yet.
    #[must_use]
    pub fn new(rng: Rng) -> Client {
        Client {
            cx: Context {
                now: Now::default(),
                rng,
                outputs: Vec::new(),
                waits: BTreeMap::new(),
                calls: 0,
            },
            is_leading: false,
            queue: Queue::default(),
            renewals: Renewals::default(),
            enrolling: None,
        }
    }

    /// When the driver must send [`Input::Timeout`].
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let jobs = self.cx.waits.values().filter_map(Wait::deadline).min();
        if !self.is_leading {
            return jobs;
        }
        earliest(&[jobs, self.queue.deadline(), self.renewals.deadline()])
    }

    /// Handles an input. The driver must execute the outputs in their order.
    pub fn handle(&mut self, now: Now, input: Input) -> Vec<Output> {
        self.cx.now = now;
        match input {
            Input::Timeout => {}
            Input::Leading(is_leading) => {
                self.is_leading = is_leading;
                self.queue.cancel_attempts(&mut self.cx);
                self.queue = Queue::default();
                self.renewals = Renewals::default();
                self.cx.end(Job::Queue);
                self.cx.end(Job::Renewals);
            }
            Input::RoutesChanged => self.queue.wake(),
            Input::Retry => self.queue.end_pauses(now.mono),
            Input::Enable(enrollment) => {
                assert!(self.enrolling.is_none(), "one enrollment runs at a time");
                let (enrolling, call) = Enrolling::start(enrollment);
                self.enrolling = Some(enrolling);
                self.cx.proceed(Job::Enrollment, Next::Call(call), None);
            }
            Input::Result(id, result) => self.on_result(id, result),
        }
        self.run_timers();
        core::mem::take(&mut self.cx.outputs)
    }

    fn on_result(&mut self, id: CallId, result: Result<Reply, Error>) {
        let is_caller = |wait: &Wait| wait.call.as_ref().is_some_and(|call| call.0 == id);
        let Some((job, _)) = self.cx.waits.iter().find(|(_, wait)| is_caller(wait)) else {
            return;
        };
        let job = job.clone();
        if !self.cx.repeat(&job, &result) {
            self.resume(job, result);
        }
    }

    fn run_timers(&mut self) {
        let now = self.cx.now.mono;
        let is_due = |deadline: Option<Time>| deadline.is_some_and(|at| at <= now);
        while let Some((job, wait)) = self
            .cx
            .waits
            .iter()
            .find(|(_, wait)| is_due(wait.deadline()))
        {
            let result = match wait.limit {
                Some(limit) if limit.since + limit.length <= now => {
                    Err(Error::Timeout(limit.length.as_secs()))
                }
                _ => Ok(Reply::Done),
            };
            self.resume(job.clone(), result);
        }
        if self.is_leading && is_due(self.queue.deadline()) {
            self.queue.start_reading(&mut self.cx);
        }
        if self.is_leading && is_due(self.renewals.deadline()) {
            let next = self.renewals.start_round();
            self.cx.proceed(Job::Renewals, next, None);
        }
    }

    fn resume(&mut self, job: Job, result: Result<Reply, Error>) {
        let cx = &mut self.cx;
        match job {
            Job::Queue => self.queue.on_read(result, cx),
            Job::Attempt(domain) => {
                let has_certificate = self.queue.resume_attempt(domain, result, cx);
                if has_certificate {
                    self.renewals.wake();
                }
            }
            Job::Renewals => {
                let next = self.renewals.resume(result, cx);
                cx.proceed(Job::Renewals, next, None);
            }
            Job::Enrollment => {
                let enrolling = self.enrolling.as_mut().expect("the job waits");
                let answer = match enrolling.resume(result, cx) {
                    Ok(Some(call)) => {
                        return cx.proceed(Job::Enrollment, Next::Call(call), enrolling.limit);
                    }
                    Ok(None) => Ok(enrolling.acme.clone()),
                    Err(error) => Err(error),
                };
                self.enrolling = None;
                cx.end(Job::Enrollment);
                cx.outputs.push(Output::Enabled(answer));
            }
        }
    }
}
