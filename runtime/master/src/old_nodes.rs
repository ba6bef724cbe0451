//! Refuses the nodes that are older than the previous release. They also show that a cluster
//! already exists.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_core::wire::PREVIOUS_RELEASE;
use tepui_core_master::log::{Message, Status};
use tepui_process::net::{FrameReader, Kind, Wire};

/// How often the same warning is repeated. Old nodes connect many times a second.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// The maximum number of nodes that are named per [`WARNING_PAUSE`].
const WARNINGS_MAX: usize = 20;

/// The old nodes that have connected since this master started.
#[derive(Debug, Default)]
pub struct OldNodes {
    /// `None` until an old node connects.
    warned: Mutex<Option<Warned>>,
    has_blocked: AtomicBool,
}

/// The nodes that were logged in the current [`WARNING_PAUSE`].
#[derive(Debug)]
struct Warned {
    since: Instant,
    nodes: BTreeSet<(String, IpAddr)>,
}

impl OldNodes {
    /// Closes the connection of an old node. Both sides log which release to install.
    pub async fn refuse(&self, kind: Kind, stream: FrameReader<Wire>) {
        let who = match kind {
            Kind::Master(id) => format!("master {}", id.0),
            Kind::Agent => String::from("an agent"),
            Kind::Scheduler => String::from("a scheduler"),
            Kind::Executor => String::from("an executor"),
        };
        let ip = stream.arrival().from.ip();
        let why = format!(
            "{who} at {ip} runs a release before {PREVIOUS_RELEASE}, which cannot run beside this \
             master. Install Tepui {PREVIOUS_RELEASE} or this master's release there, and keep its \
             --work_dir. Rebuild a scheduler of your own with one of these releases"
        );
        if self.is_due(who, ip) {
            tracing::warn!("refused a connection: {why}");
        }
        stream.refuse(&why).await;
    }

    fn is_due(&self, who: String, ip: IpAddr) -> bool {
        let mut warned = self.warned.lock();
        warned.take_if(|warned| warned.since.elapsed() >= WARNING_PAUSE);
        let warned = warned.get_or_insert_with(|| Warned {
            since: Instant::now(),
            nodes: BTreeSet::new(),
        });
        warned.nodes.len() < WARNINGS_MAX && warned.nodes.insert((who, ip))
    }

    /// Whether to drop `message`, so that this master does not help to create an empty cluster in
    /// place of the old one. A new cluster is created only when each master has found that the logs
    /// of all others are empty too. This master can still join masters that have a log.
    pub fn blocks(&self, message: &Message) -> bool {
        let Message::StatusReply { status, .. } = message else {
            return false;
        };
        let is_blank = matches!(status, Status::Empty | Status::Starting);
        let blocks = is_blank && self.warned.lock().is_some();
        if blocks && !self.has_blocked.swap(true, Ordering::Relaxed) {
            tracing::error!(
                "not creating a new cluster from empty masters, because nodes of a release \
                 before {PREVIOUS_RELEASE} have connected: start the masters on their previous \
                 --work_dir. To create an empty cluster anyway, stop the old nodes and start this \
                 master again"
            );
        }
        blocks
    }
}
