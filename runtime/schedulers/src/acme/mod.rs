//! Orders and renews the certificates of published domains by ACME (RFC 8555).
//!
//! The scheduler's state machine decides which certificates are due, and stores backoffs and
//! errors. This module talks to the CA while the instance leads. Load balancers answer the HTTP-01
//! challenges without state, from the thumbprint of the account's key.
//!
//! | module | contents |
//! |---|---|
//! | `queue` | which due domain gets an attempt, and when |
//! | `attempt` | one attempt, from the self-check to the stored certificate |
//! | `self_check` | whether a domain leads to this cluster's load balancers |
//! | `order` | the protocol of one order |
//! | `renewal` | when the CA wants a certificate renewed (ARI, RFC 9773) |
//! | `account` | creating and reusing the account |
//! | `ca`, `store` | requests to the CA, and to the masters' secrets |

mod account;
mod attempt;
mod ca;
mod certificate;
mod error;
mod order;
mod queue;
mod renewal;
mod self_check;
mod store;

pub use account::Enrollment;
pub use error::Error;

use crate::instance::{Instance, Leader, Update};
use ring::rand::{SecureRandom, SystemRandom};
use std::sync::Arc;
use std::time::SystemTime;
use tepui_core::time::Wall;
use tepui_services::{Acme, Event, Output, Problem, Request, RoutingRequest, Services};
use tokio::sync::{Mutex, Notify};

/// The capacity of the queue of events. Each event only wakes the queue of orders.
const EVENTS_MAX: usize = 1_024;

/// What the tasks of this module and the API's routes share. Clones are cheap.
#[derive(Clone)]
pub struct Handle {
    instance: Instance<Services>,
    signals: Arc<Signals>,
}

#[derive(Default)]
struct Signals {
    /// A domain or the account may have changed.
    routes_changed: Notify,
    /// An operator does not want to wait for the next self-check.
    retry_requested: Notify,
    /// A certificate was recorded, so the CA can be asked when to renew it.
    issued: Notify,
    /// Held while the account changes, so that its key and its thumbprint stay a pair.
    account: Mutex<()>,
}

/// Starts the tokio tasks that order and renew certificates whenever `instance` is the leader.
pub fn start(instance: &Instance<Services>) -> Handle {
    let handle = Handle {
        instance: instance.clone(),
        signals: Arc::default(),
    };
    tepui_spawn::spawn(handle.clone().follow_routes());
    tepui_spawn::spawn(handle.clone().follow_leadership());
    handle
}

impl Handle {
    async fn follow_routes(self) {
        while self.instance.statuses().has_changed().is_ok() {
            let mut updates = self.instance.subscribe(EVENTS_MAX, None, may_need_order);
            // Events may have been missed before the subscription began.
            self.signals.routes_changed.notify_one();
            while let Some(update) = updates.next().await {
                if matches!(update, Update::Output(_)) {
                    self.signals.routes_changed.notify_one();
                }
            }
        }
    }

    async fn follow_leadership(self) {
        let mut statuses = self.instance.statuses();
        loop {
            let leader = statuses.borrow_and_update().leader.clone();
            let working = async {
                if matches!(leader, Leader::This { .. }) {
                    tokio::join!(queue::run(&self), renewal::run(&self));
                }
                std::future::pending::<()>().await;
            };
            // The end of the term drops `working`, which cancels all requests to the CA. A change
            // of the leading master does not.
            let term_ends = async {
                let changed = statuses.wait_for(|status| status.leader != leader).await;
                changed.is_ok()
            };
            tokio::select! {
                () = working => {}
                is_running = term_ends => if !is_running { return },
            }
        }
    }

    /// Makes the next self-checks start at once.
    pub fn retry_now(&self) {
        self.signals.retry_requested.notify_one();
    }

    /// Sends a request to the scheduler, unless `is_current` returns false immediately before it.
    async fn ask_if(
        &self,
        request: RoutingRequest,
        is_current: impl FnOnce(&Services) -> bool + Send + 'static,
    ) -> Result<(), Error> {
        let prepare = move |services: &Services, _| {
            if is_current(services) {
                Ok(Request::Routing(request))
            } else {
                let why = "The ACME settings changed during the request. Try again.";
                let problems = vec![Problem::new("/", why)];
                Err(Err(tepui_services::Error::Invalid(problems)))
            }
        };
        self.instance.ask_prepared(prepare).await??;
        Ok(())
    }
}

/// Whether a certificate may have become due. The queue finds other cases by its timer.
fn may_need_order(output: &Output) -> bool {
    match output {
        Output::Event(_, Event::RoutesChanged(None)) => true,
        Output::Event(_, Event::StepStarted(plan, 0)) => {
            let versions = plan.apps.iter().filter_map(|app| app.after.as_ref());
            let mut sites = versions.flat_map(|version| version.app.routing.sites());
            sites.any(|site| site.tls == tepui_services::Tls::Automatic)
        }
        _ => false,
    }
}

/// Whether both settings are for the same account at the same CA.
fn is_same_account(current: Option<&Acme>, other: &Acme) -> bool {
    current.is_some_and(|current| {
        current.directory == other.directory && current.thumbprint == other.thumbprint
    })
}

fn now() -> Wall {
    let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Wall(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.expect("the kernel provides random numbers");
    bytes
}

#[cfg(test)]
mod tests;
