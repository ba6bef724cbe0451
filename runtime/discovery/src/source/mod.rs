//! Follows an event stream, and publishes a catalog after each change.

mod client;
mod hosts;
mod marathon;
mod masters;
mod scheduler;

pub use marathon::{Confirmation, Problem, ServedCertificate, Status};
pub use scheduler::{Requests, Scheduler, Traffic};

use crate::catalog::{Catalog, Snapshot};
use client::{Client, Server};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tepui_http::secure::Expect;
use tepui_spawn::SpawnBoxed;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The pause before the next server is tried. It is short, because a new leader may continue a
/// rolling update at once.
const RETRY: Duration = Duration::from_millis(50);
/// The pause after [`QUICK_RETRIES`] failures in a row.
const RETRY_SLOW: Duration = Duration::from_millis(500);
const QUICK_RETRIES: u32 = 200;
/// How often the current leader is probed. Probes are needed because an unresponsive host does not
/// close its connections, so its failure would otherwise stay unnoticed.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Where tasks are read from.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "source", required = true, multiple = false)]
pub struct Flags {
    /// Follow the masters, which report the tasks of all frameworks: host:port[,host:port..].
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',')]
    master: Vec<String>,
    /// Follow `tepui service` or Marathon, which also report their own health checks and the
    /// instances that are about to be killed: [http://[user:password@]]host:port[,..].
    #[arg(long, value_name = "URLS", value_delimiter = ',')]
    marathon: Vec<String>,
}

/// Receives the latest snapshot from a source. The value is `None` until the source has responded
/// for the first time.
pub type Snapshots = watch::Receiver<Option<Snapshot>>;
type Publisher = watch::Sender<Option<Arc<Catalog>>>;
type Confirmations = watch::Receiver<Option<Confirmation>>;

/// A connection to the masters or to a scheduler, which delivers snapshots of the catalog. Dropping
/// this value closes the connection.
pub struct Source {
    snapshots: Snapshots,
    /// The error message of the latest failure to read from the source.
    failure: watch::Receiver<String>,
    confirmation: watch::Sender<Option<Confirmation>>,
    /// The scheduler that is followed. `None` with `--master`.
    pub scheduler: Option<Arc<Scheduler>>,
    _tasks: JoinSet<()>,
}

impl Source {
    /// Connects in the background. Fails only if a flag is invalid.
    pub(crate) fn start(flags: &Flags) -> Result<Source, String> {
        Source::start_with_file(flags, None)
    }

    /// Like [`Self::start`]. While `file` contains the address of a scheduler, that address is used
    /// instead of those in the flags.
    pub(crate) fn start_with_file(flags: &Flags, file: Option<PathBuf>) -> Result<Source, String> {
        let parse = |addresses: &[String], port| -> Result<Vec<Server>, String> {
            let flag = if flags.master.is_empty() {
                "marathon"
            } else {
                "master"
            };
            let one = |text| Server::parse(text, port).map_err(|why| format!("--{flag}: {why}"));
            addresses.iter().map(String::as_str).map(one).collect()
        };
        let (confirmation, confirmations) = watch::channel(None);
        let (client, servers, state, scheduler) = if flags.master.is_empty() {
            let client = Arc::new(Client::new(Expect::Scheduler)?);
            let scheduler = Arc::new(Scheduler::new(Arc::clone(&client)));
            let apps = marathon::Apps::default();
            let state = State::Marathon(apps, confirmations, Arc::clone(&scheduler));
            let servers = parse(&flags.marathon, 8080)?;
            (client, servers, state, Some(scheduler))
        } else {
            let client = Arc::new(Client::new(Expect::Master)?);
            let servers = parse(&flags.master, 5050)?;
            let cluster = masters::Cluster::new(servers.iter().map(Server::endpoint).collect());
            (client, servers, State::Masters(cluster), None)
        };
        let (publisher, catalogs) = watch::channel(None);
        let (resolved, snapshots) = watch::channel(None);
        let (failed, failure) = watch::channel(String::from("no answer"));
        let mut tasks = JoinSet::new();
        tasks.spawn_boxed(follow(client, servers, file, state, publisher, failed));
        tasks.spawn_boxed(hosts::resolve(catalogs, resolved));
        Ok(Source {
            snapshots,
            failure,
            confirmation,
            scheduler,
            _tasks: tasks,
        })
    }

    /// Waits until there is a snapshot that this method has not returned yet, and returns the
    /// newest one. Older unread snapshots are skipped.
    pub(crate) async fn next(&mut self) -> Result<Snapshot, String> {
        let ended = || String::from("the connection to the source has ended unexpectedly");
        self.snapshots.changed().await.map_err(|_| ended())?;
        self.snapshots.borrow_and_update().clone().ok_or_else(ended)
    }

    /// Returns a separate receiver of the source's snapshots, so that another reader can get them
    /// without waiting for the code that calls [`Self::next`].
    pub fn snapshots(&self) -> Snapshots {
        self.snapshots.clone()
    }

    /// Registers a load balancer with `tepui service`, and confirms which draining tasks it no
    /// longer uses. This has no effect with `--master`.
    pub fn confirm(&self, confirmation: Confirmation) {
        let new = Some(confirmation);
        self.confirmation.send_if_modified(|current| {
            let is_new = *current != new;
            *current = new;
            is_new
        });
    }

    /// Like [`Self::next`], but fails if the source does not answer within `limit`.
    pub(crate) async fn next_within(&mut self, limit: Duration) -> Result<Snapshot, String> {
        match timeout(limit, self.next()).await {
            Ok(result) => result,
            Err(_) => Err(format!("cannot read the tasks: {}", *self.failure.borrow())),
        }
    }
}

/// The state that was read so far. It is kept across connections, because a new leader may not have
/// all of it yet.
enum State {
    Masters(masters::Cluster),
    Marathon(marathon::Apps, Confirmations, Arc<Scheduler>),
}

async fn follow(
    client: Arc<Client>,
    servers: Vec<Server>,
    file: Option<PathBuf>,
    mut state: State,
    publisher: Publisher,
    failed: watch::Sender<String>,
) {
    let mut failures = 0_u32;
    for listed in servers.iter().cycle() {
        let stored = file.as_deref().and_then(read_address);
        let server = stored.as_ref().unwrap_or(listed);
        let mut was_connected = false;
        let mut publish = |catalog: Catalog| {
            if !std::mem::replace(&mut was_connected, true) && failures > 0 {
                tracing::info!("reading tasks from {server}");
            }
            publisher.send_if_modified(|current| {
                let is_new = current.as_deref() != Some(&catalog);
                *current = Some(Arc::new(catalog));
                is_new
            });
        };
        let result = match &mut state {
            State::Masters(cluster) => masters::read(&client, server, cluster, &mut publish).await,
            State::Marathon(apps, confirmations, scheduler) => {
                marathon::read(scheduler, server, apps, confirmations, &mut publish).await
            }
        };
        if was_connected {
            failures = 0;
        }
        let Err(reason) = result else { continue };
        if (failures as usize) < servers.len() {
            tracing::warn!("cannot read tasks from {server}, keeping the last ones: {reason}");
        }
        failed.send_replace(format!("{server}: {reason}"));
        failures = failures.saturating_add(1);
        sleep(if failures < QUICK_RETRIES {
            RETRY
        } else {
            RETRY_SLOW
        })
        .await;
    }
}

fn read_address(file: &Path) -> Option<Server> {
    let text = std::fs::read_to_string(file).ok()?;
    Server::parse(text.split_whitespace().next()?, 8080).ok()
}

/// Calls `probe` periodically to find the current leader. Returns a description of what happened
/// once the call fails or finds a leader other than `leader`.
async fn watch_leader<T: PartialEq, F>(leader: &T, probe: impl Fn() -> F) -> String
where
    F: Future<Output = Result<T, String>>,
{
    loop {
        sleep(PROBE_INTERVAL).await;
        match probe().await {
            Ok(current) if current == *leader => {}
            Ok(_) => return String::from("the leader has changed"),
            Err(reason) => return reason,
        }
    }
}
