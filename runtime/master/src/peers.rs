//! Who may connect to a master, and for how long.
//!
//! This decides by certificates and tokens. What a peer may then request is decided in the core.

mod guard;

pub use guard::{Admitted, PeerGuard};

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::access::{Access, HostId, Mode};
use tepui_core::ids::{MasterId, Peer};
use tepui_core::message::scheduler;
use tepui_core::model::AgentInfo;
use tepui_core::procedure::ProcedureId;
use tepui_core_master::{Input, Subscriber};
use tepui_http::secure::{self, Name};
use tepui_process::access::Caller;
use tepui_process::net::Kind;
use tokio::sync::Notify;

/// The maximum number of access denials from the master's state machine that may be queued for the
/// audit log. Further denials are written only to the ordinary log.
const DENIALS_MAX: usize = 1_024;

/// Each cause of refusal is audited at most once per peer in this interval. A refused node retries
/// every second, and would otherwise push all other refusals out of the audit log.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(60);

/// How many causes of refusal are remembered per interval. Further causes are audited on every
/// attempt.
const REFUSALS_MAX: usize = 4_096;

const NO_NAME: &str = "The cluster is secure now, and this connection is not authenticated.";

/// Tracks the open connections from other masters, agents and schedulers to this master.
#[derive(Clone, Debug, Default)]
pub struct Connections(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    open: Mutex<BTreeMap<Peer, Entry>>,
    /// Actions that the core has denied, and that have yet to be written to the audit log. Each
    /// entry has the caller, the action, and the reason.
    denials: Mutex<Vec<[String; 3]>>,
    /// The results of operations that have yet to be written to the audit log.
    results: Mutex<Vec<String>>,
    /// Likewise, the hosts that operations have revoked.
    revocations: Mutex<Vec<(ProcedureId, HostId)>>,
    /// Signals a new denial, result or revocation.
    has_denials: Notify,
    /// When the current [`REFUSAL_INTERVAL`] started, and the causes that were audited in it.
    refusals: Mutex<Option<(Instant, BTreeSet<String>)>>,
}

#[derive(Debug)]
struct Entry {
    kind: Kind,
    from: SocketAddr,
    certificate: Option<secure::Peer>,
    caller: Caller,
    cut: Arc<Notify>,
    /// Set once the peer has sent an agent's registration.
    agent: Option<AgentName>,
}

/// Tells agents apart before they have an ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AgentName {
    hostname: String,
    port: u16,
}

impl AgentName {
    pub(crate) fn of(info: &AgentInfo) -> AgentName {
        AgentName {
            hostname: info.hostname.clone(),
            port: info.port,
        }
    }
}

/// The addresses from which the cluster's nodes are connected.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    pub agents: BTreeMap<AgentName, BTreeSet<IpAddr>>,
    /// Those of masters, and of schedulers that have a node's certificate.
    pub servers: BTreeSet<IpAddr>,
}

impl Entry {
    /// Why the connection must be closed, or `None` if it may stay open. Tokens are checked
    /// separately, by [`Admitted::follow`].
    fn disconnect_reason(&self, mode: Mode, access: &Access) -> Option<&'static str> {
        if self.caller.is_open() {
            return (mode == Mode::Secure).then_some(NO_NAME);
        }
        let host = self.caller.host()?;
        let certificate = self.certificate.as_ref()?;
        let master = match self.caller.node() {
            Some(Name::Master { id, .. }) => Some(MasterId(*id)),
            _ => None,
        };
        match access.hosts.get(&host) {
            Some(host) if host.revoked.is_some() => Some("Its host was revoked."),
            // Keep a host whose key is still the registered one, even if its CA was retired. That
            // key lets it renew its certificate anyway, so a CA rotation need not disconnect the
            // whole cluster.
            Some(host) if *host.key.0 == certificate.key && host.master == master => None,
            _ => certificate.is_retired().then_some("Its CA was retired."),
        }
    }
}

impl Connections {
    /// The unauthenticated peers. They are disconnected when the cluster becomes secure.
    #[must_use]
    pub fn plain(&self) -> Vec<String> {
        let open = self.0.open.lock();
        let plain = open.values().filter(|entry| entry.caller.is_open());
        plain
            .map(|entry| format!("{} at {}", name(entry.kind), entry.from))
            .collect()
    }

    pub(crate) fn sources(&self) -> Sources {
        let mut sources = Sources::default();
        for entry in self.0.open.lock().values() {
            let addresses = match (entry.kind, &entry.agent) {
                (Kind::Agent, Some(name)) => sources.agents.entry(name.clone()).or_default(),
                (Kind::Master(_), _) => &mut sources.servers,
                (Kind::Scheduler, _) if entry.caller.node().is_some() => &mut sources.servers,
                _ => continue,
            };
            addresses.insert(entry.from.ip().to_canonical());
        }
        sources
    }

    fn is_new_refusal(&self, caller: &Caller, why: &str) -> bool {
        // Remove digits: the message may contain times, which differ between attempts.
        let why = why.replace(|c: char| c.is_ascii_digit(), "");
        let cause = format!("{} {} {why}", caller.address(), caller.identity().name);
        let mut refusals = self.0.refusals.lock();
        refusals.take_if(|(since, _)| since.elapsed() >= REFUSAL_INTERVAL);
        let (_, causes) = refusals.get_or_insert_with(|| (Instant::now(), BTreeSet::new()));
        match causes.len() < REFUSALS_MAX {
            true => causes.insert(cause),
            false => !causes.contains(&cause),
        }
    }

    /// Queues a refusal for the audit log, so that the node's loop does not wait for a disk.
    pub(crate) fn denied(&self, who: &str, action: &str, why: &str) {
        let mut denials = self.0.denials.lock();
        if denials.len() < DENIALS_MAX {
            denials.push([who, action, why].map(String::from));
            self.0.has_denials.notify_one();
        }
    }

    /// Likewise queues the revocation of a host by an operation.
    pub(crate) fn host_revoked(&self, id: ProcedureId, host: HostId) {
        let mut revocations = self.0.revocations.lock();
        if revocations.len() < DENIALS_MAX {
            revocations.push((id, host));
            self.0.has_denials.notify_one();
        }
    }

    /// Likewise queues the result of an operation.
    pub(crate) fn operation_ended(&self, result: String) {
        let mut results = self.0.results.lock();
        if results.len() < DENIALS_MAX {
            results.push(result);
            self.0.has_denials.notify_one();
        }
    }
}

fn name(kind: Kind) -> String {
    match kind {
        Kind::Master(id) => format!("master {}", id.0),
        Kind::Agent => String::from("agent"),
        Kind::Scheduler => String::from("scheduler"),
        Kind::Executor => String::from("executor"),
    }
}

/// The principal that a caller acts for; `None` for masters, and in insecure clusters.
pub(crate) fn principal(caller: &Caller) -> Option<&str> {
    let is_master = matches!(caller.node(), Some(Name::Master { .. }));
    (!is_master && !caller.is_open()).then_some(&caller.identity().name)
}

/// Converts a caller to the core's description of a subscriber: its principal and its permissions.
/// `None` if the caller has no principal.
pub(crate) fn subscriber(caller: &Caller) -> Option<Arc<Subscriber>> {
    Some(Arc::new(Subscriber {
        principal: principal(caller)?.to_owned(),
        rights: Arc::clone(&caller.identity().rights),
        scheduler: match caller.node() {
            Some(Name::Instance { scheduler, .. }) => Some(scheduler.clone()),
            _ => None,
        },
    }))
}

/// A scheduler's message as an input of the core.
pub(crate) fn call(
    peer: Peer,
    subscriber: Option<Arc<Subscriber>>,
    message: scheduler::ToMaster,
) -> Input {
    match subscriber {
        None => Input::FromScheduler { peer, message },
        Some(subscriber) => Input::FromPrincipal {
            peer,
            subscriber,
            message,
        },
    }
}
