//! Drives the ACME client of [`tepui_acme`], which decides how certificates are ordered and
//! renewed. This module has its IO and its cryptography.
//!
//! | module | contents |
//! |---|---|
//! | `session` | executes the client's calls |
//! | `ca`, `store`, `self_check` | requests to the CA, to the masters' secrets, and to a domain |
//! | `account`, `certificate`, `error` | their formats |

mod account;
mod ca;
mod certificate;
mod error;
mod self_check;
mod session;
mod store;

use crate::instance::{Instance, Leader, Unavailable, Update};
use error::of_instance;
use futures_util::FutureExt;
use ring::rand::{SecureRandom, SystemRandom};
use session::Session;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::SystemTime;
use tepui_acme::{Call, CallId, Client, Enrollment, Error, Input, Job, Level, Output};
use tepui_apps::{Acme, Services};
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time, Wall};
use tepui_spawn::SpawnBoxed;
use tokio::sync::{Mutex, Notify, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

/// The capacity of the queue of events. Each event only wakes the client.
const EVENTS_MAX: usize = 1_024;

type Answer = oneshot::Sender<Result<Acme, Error>>;

/// How the API's routes reach the client. Clones are cheap.
#[derive(Clone)]
pub struct Handle {
    enrollments: mpsc::Sender<(Enrollment, Answer)>,
    retry_requested: Arc<Notify>,
}

/// Starts the tokio tasks that order and renew certificates whenever `instance` is the leader.
pub fn start(instance: &Instance<Services>) -> Handle {
    let (enrollments, requests) = mpsc::channel(1);
    let retry_requested = Arc::new(Notify::new());
    let routes_changed = Arc::new(Notify::new());
    tepui_spawn::spawn(follow_routes(instance.clone(), Arc::clone(&routes_changed)));
    let driver = Driver {
        instance: instance.clone(),
        client: Client::new(Rng::from_seed(u64::from_le_bytes(random()), "acme")),
        epoch: Instant::now(),
        routes_changed,
        retry_requested: Arc::clone(&retry_requested),
        jobs: BTreeMap::new(),
        calls: JoinSet::new(),
        enabling: None,
    };
    tepui_spawn::spawn(driver.run(requests));
    Handle {
        enrollments,
        retry_requested,
    }
}

impl Handle {
    /// Creates or reuses an account, stores its key, and starts ordering certificates. Returns the
    /// new settings. The work continues if the caller stops waiting.
    pub async fn enable(&self, mut enrollment: Enrollment) -> Result<Acme, Error> {
        account::check(&mut enrollment)?;
        let (answer, answered) = oneshot::channel();
        if self.enrollments.try_send((enrollment, answer)).is_err() {
            return Err(of_instance(Unavailable::Busy));
        }
        answered
            .await
            .map_err(|_| of_instance(Unavailable::Unconfirmed))?
    }

    /// Makes the next self-checks start at once.
    pub fn retry_now(&self) {
        self.retry_requested.notify_one();
    }
}

async fn follow_routes(instance: Instance<Services>, routes_changed: Arc<Notify>) {
    while instance.statuses().has_changed().is_ok() {
        let mut updates = instance.subscribe(EVENTS_MAX, None, tepui_acme::may_need_order);
        // Events may have been missed before the subscription began.
        routes_changed.notify_one();
        while let Some(update) = updates.next().await {
            if matches!(update, Update::Output(_)) {
                routes_changed.notify_one();
            }
        }
    }
}

#[derive(Default)]
struct Running {
    session: Arc<Mutex<Session>>,
    call: Option<AbortHandle>,
}

struct Driver {
    instance: Instance<Services>,
    client: Client,
    /// The start of the client's monotonic clock.
    epoch: Instant,
    routes_changed: Arc<Notify>,
    retry_requested: Arc<Notify>,
    jobs: BTreeMap<Job, Running>,
    calls: JoinSet<Input>,
    /// Who waits for the enrollment. There is one at a time, so that the account's key and its
    /// thumbprint stay a pair.
    enabling: Option<Answer>,
}

impl Driver {
    /// Runs until the instance stops.
    async fn run(mut self, mut enrollments: mpsc::Receiver<(Enrollment, Answer)>) {
        let mut statuses = self.instance.statuses();
        let mut leader = Leader::Unknown;
        loop {
            // A change of the leading master does not end the term.
            let current = statuses.borrow_and_update().leader.clone();
            if current != leader {
                leader = current;
                self.handle(Input::Leading(matches!(leader, Leader::This { .. })));
            }
            let deadline = self.client.deadline();
            let wait = deadline.unwrap_or_default().since(self.now().mono);
            let input = tokio::select! {
                changed = statuses.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
                () = sleep(wait), if deadline.is_some() => Input::Timeout,
                () = self.routes_changed.notified() => Input::RoutesChanged,
                () = self.retry_requested.notified() => Input::Retry,
                Some(ended) = self.calls.join_next() => match ended {
                    Ok(result) => result,
                    Err(_cancelled) => continue,
                },
                Some((enrollment, answer)) = enrollments.recv() => {
                    if self.enabling.is_some() {
                        let _ = answer.send(Err(of_instance(Unavailable::Busy)));
                        continue;
                    }
                    self.enabling = Some(answer);
                    Input::Enable(enrollment)
                }
            };
            self.handle(input);
        }
    }

    fn now(&self) -> Now {
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Now {
            mono: Time::ZERO + self.epoch.elapsed(),
            wall: Wall(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)),
        }
    }

    fn handle(&mut self, input: Input) {
        let now = self.now();
        for output in self.client.handle(now, input) {
            match output {
                Output::Call(job, id, call) => self.call(job, id, call),
                Output::End(job) => {
                    if let Some(call) = self.jobs.remove(&job).and_then(|running| running.call) {
                        call.abort();
                    }
                }
                Output::Enabled(result) => {
                    if let Some(answer) = self.enabling.take() {
                        // The caller may have stopped waiting.
                        let _ = answer.send(result);
                    }
                }
                Output::Log(Level::Debug, text) => tracing::debug!("{text}"),
                Output::Log(Level::Info, text) => tracing::info!("{text}"),
                Output::Log(Level::Warning, text) => tracing::warn!("{text}"),
            }
        }
    }

    fn call(&mut self, job: Job, id: CallId, call: Call) {
        let running = self.jobs.entry(job).or_default();
        let session = Arc::clone(&running.session);
        let instance = self.instance.clone();
        let calling = self.calls.spawn_boxed(async move {
            let mut session = session.lock().await;
            // Without a result, the job would wait forever.
            let executing = AssertUnwindSafe(session.execute(&instance, call)).catch_unwind();
            let why = "the request has caused a panic. Report it with the scheduler's log";
            let result = executing
                .await
                .unwrap_or_else(|_| Err(Error::Invalid(why.into())));
            Input::Result(id, result)
        });
        if let Some(previous) = running.call.replace(calling) {
            previous.abort();
        }
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("the kernel provides random numbers");
    bytes
}

#[cfg(test)]
mod tests;
