//! Nodes with version 1 of the wire format that connect to this master. No message can be exchanged
//! with them, but they show that a cluster already exists.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_core::ids::MasterId;
use tepui_core::log::{Message, Status};
use tepui_core::wire::VERSION;
use tepui_process::net::Kind;
use tepui_process::net::dial::CONNECT_TIMEOUT;
use tepui_process::net::framing::opening_of_version_1;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// How often the same warning is repeated. Old nodes connect many times a second.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// Tracks the nodes with version 1 of the wire format that have connected since this master
/// started.
#[derive(Debug)]
pub struct OldCallers {
    me: MasterId,
    /// The addresses in `--masters`.
    masters: BTreeMap<MasterId, String>,
    /// When a warning was last logged about each master in `masters`. The key `None` stands for all
    /// other nodes.
    warned: Mutex<BTreeMap<Option<MasterId>, Instant>>,
    has_blocked: AtomicBool,
}

impl OldCallers {
    /// Creates the tracker of callers that use the old wire format. `me` is this master, and
    /// `masters` is the list that it was started with.
    #[must_use]
    pub fn new(me: MasterId, masters: BTreeMap<MasterId, String>) -> Arc<OldCallers> {
        Arc::new(OldCallers {
            me,
            masters,
            warned: Mutex::default(),
            has_blocked: AtomicBool::new(false),
        })
    }

    /// Logs that a node with the old wire format has connected. If it is a master, also makes that
    /// master log the version mismatch.
    pub async fn refuse(&self, kind: Kind, from: SocketAddr) {
        let (who, listed) = match kind {
            Kind::Master(id) => (format!("master {}", id.0), self.masters.get_key_value(&id)),
            Kind::Agent => (String::from("an agent"), None),
            Kind::Scheduler => (String::from("a scheduler"), None),
            Kind::Executor => (String::from("an executor"), None),
        };
        if !self.is_due(listed.map(|(id, _)| *id)) {
            return;
        }
        tracing::warn!(
            "refused {who} at {}: it runs a release before 0.2.0 with wire version 1, and this \
             master has version {VERSION}. Stop all nodes of that release, and start this one on \
             their own --work_dir, which it converts. An empty --work_dir has none of their data",
            from.ip()
        );
        let Some((_, address)) = listed else {
            return;
        };
        // An old master logs a version mismatch only after it has received a hello that it can
        // read, so send such a hello first.
        let greet = async {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(&opening_of_version_1(self.me)).await
        };
        // Ignore failures: the hello is sent again with the next warning about this master.
        let _ = tokio::time::timeout(CONNECT_TIMEOUT, greet).await;
    }

    fn is_due(&self, about: Option<MasterId>) -> bool {
        let mut warned = self.warned.lock();
        let last = warned.get(&about);
        let is_due = last.is_none_or(|last| last.elapsed() >= WARNING_PAUSE);
        if is_due {
            warned.insert(about, Instant::now());
        }
        is_due
    }

    /// Whether to drop `message`, so that this master does not help to create an empty cluster in
    /// place of the old one. A new cluster is created only when each master has found that the logs
    /// of all others are empty too. This master can still join masters that have a log.
    pub fn blocks(&self, message: &Message) -> bool {
        let Message::StatusReply { status, .. } = message else {
            return false;
        };
        let is_blank = matches!(status, Status::Empty | Status::Starting);
        let blocks = is_blank && !self.warned.lock().is_empty();
        if blocks && !self.has_blocked.swap(true, Ordering::Relaxed) {
            tracing::error!(
                "not creating a new cluster from empty masters, because nodes of a release \
                 before 0.2.0 have connected: start the masters on their previous --work_dir. To \
                 create an empty cluster anyway, stop the old nodes and start this master again"
            );
        }
        blocks
    }
}
