//! Reads HAProxy's counters, and reports the requests of all apps, and the load of autoscaled ones.
//!
//! Each reload starts a worker that counts from zero, while previous workers still handle their
//! connections. A worker does not exit while a connection to its stats socket is open. So the meter
//! connects to each worker before the worker is replaced, and disconnects only after it has read
//! the worker's final counts.

use super::model::{Counters, Model};
use crate::source::{Requests, Scheduler, Traffic};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::balancer_labels::is_word;
use tepui_spawn::SpawnBoxed;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(2);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum size of a response, enough for 100,000 backends and servers.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// The maximum length of the socket's path. Linux allows 107 bytes, which must include the suffix
/// `.PID.tmp` that HAProxy appends.
const PATH_BYTES_MAX: usize = 95;

pub struct Meter {
    shared: Arc<Shared>,
    /// Whether `tepui haproxy` runs HAProxy itself. Otherwise HAProxy may be unable to create the
    /// socket, so the configuration has one only if autoscaling requires it.
    runs_haproxy: bool,
    _task: JoinSet<()>,
}

struct Shared {
    socket: PathBuf,
    /// The measured backends, by name.
    backends: parking_lot::Mutex<Arc<BTreeMap<String, Backend>>>,
    workers: Mutex<Workers>,
}

struct Backend {
    app: String,
    is_autoscaled: bool,
    /// The ID of each server's task, by the server's name.
    tasks: BTreeMap<String, String>,
}

#[derive(Default)]
pub(super) struct Workers {
    /// The workers, by process ID.
    all: BTreeMap<String, Worker>,
    /// The time of the last sample. `None` if some traffic since then may not have been counted.
    sampled_at: Option<Instant>,
    /// The time that the last sample covers, in seconds.
    span: f64,
}

struct Worker {
    stream: UnixStream,
    /// The request count of each backend and `BACKEND/SERVER` when the last sample was taken.
    counted: BTreeMap<String, u64>,
}

impl Meter {
    pub fn start(scheduler: Arc<Scheduler>, output: &Path, runs_haproxy: bool) -> Meter {
        let shared = Arc::new(Shared {
            socket: output.with_added_extension("stats"),
            backends: parking_lot::Mutex::default(),
            workers: Mutex::default(),
        });
        let mut task = JoinSet::new();
        task.spawn_boxed(report(Arc::clone(&shared), scheduler));
        Meter {
            shared,
            runs_haproxy,
            _task: task,
        }
    }

    /// Adds the stats socket to `model`, if traffic is measured.
    pub fn add_to(&self, model: &mut Model) {
        let autoscales = (model.services.iter()).any(|service| service.instances_min.is_some());
        if !autoscales && !self.runs_haproxy {
            return;
        }
        let path = self.shared.socket.display().to_string();
        if is_word(&path) && path.len() <= PATH_BYTES_MAX {
            let uid = Some(rustix::process::geteuid().as_raw()).filter(|uid| *uid != 0);
            model.counters = Some(Counters { path, uid });
        } else if autoscales {
            let text = "traffic is not measured: HAProxy needs a short --output without spaces";
            model.warnings.add_general(text);
        }
    }

    /// Measures the services of a model that HAProxy has loaded.
    pub fn watch(&self, model: &Model) {
        let mut backends = BTreeMap::new();
        for service in &model.services {
            let is_autoscaled = service.instances_min.is_some();
            if is_autoscaled || model.counters.is_some() {
                let backend = Backend {
                    app: service.id.clone(),
                    is_autoscaled,
                    tasks: service.tasks(),
                };
                backends.insert(service.name.clone(), backend);
            }
        }
        *self.shared.backends.lock() = Arc::new(backends);
    }

    pub async fn before_reload(&self) {
        if !self.shared.backends.lock().is_empty() {
            let mut workers = self.shared.workers.lock().await;
            workers.connect(&self.shared.socket).await;
        }
    }
}

async fn report(shared: Arc<Shared>, scheduler: Arc<Scheduler>) {
    let mut failures = 0_u32;
    loop {
        sleep(INTERVAL).await;
        let mut workers = shared.workers.lock().await;
        let backends = Arc::clone(&shared.backends.lock());
        if backends.is_empty() {
            *workers = Workers::default();
            continue;
        }
        let Some(sample) = workers.sample(&shared.socket).await else {
            failures = failures.saturating_add(1);
            if failures == 5 {
                let socket = shared.socket.display();
                tracing::warn!(
                    "traffic is not measured: {socket} does not answer. Does the template have \
                     the `stats socket`?"
                );
            }
            continue;
        };
        failures = 0;
        let mut sums: BTreeMap<String, Traffic> = BTreeMap::new();
        for (name, backend) in backends.iter().filter(|(_, one)| one.is_autoscaled) {
            if let Some(traffic) = sample.get(name) {
                let sum = sums.entry(backend.app.clone()).or_default();
                sum.requests_per_second += traffic.requests_per_second;
                sum.open += traffic.open;
            }
        }
        scheduler.count(requests(&backends, &sample, workers.span));
        // Without autoscaling, nothing is urgent: the requests wait for the next regular report.
        if !sums.is_empty() {
            scheduler.report(sums);
        }
    }
}

/// The requests of each app and task in a sample that covers this many seconds.
fn requests(
    backends: &BTreeMap<String, Backend>,
    sample: &BTreeMap<String, Traffic>,
    seconds: f64,
) -> Requests {
    let mut requests = Requests {
        seconds,
        ..Requests::default()
    };
    for (name, traffic) in sample {
        let count = (traffic.requests_per_second * seconds).round() as u64;
        match name.split_once('/') {
            None => {
                if let Some(backend) = backends.get(name) {
                    *requests.apps.entry(backend.app.clone()).or_default() += count;
                }
            }
            Some((backend, server)) if count > 0 => {
                if let Some(task) = backends.get(backend).and_then(|one| one.tasks.get(server)) {
                    *requests.tasks.entry(task.clone()).or_default() += count;
                }
            }
            Some(_) => {}
        }
    }
    requests
}

impl Workers {
    /// Connects to HAProxy's current worker, unless there already is a connection to that worker.
    pub(super) async fn connect(&mut self, socket: &Path) {
        let connected = async {
            let stream = UnixStream::connect(socket).await.ok()?;
            let counted = BTreeMap::new();
            let mut worker = Worker { stream, counted };
            // HAProxy's `prompt` command keeps the connection open after each further command.
            worker.ask("prompt\n").await?;
            let info = worker.ask("show info\n").await?;
            let pid = info.lines().find_map(|line| line.strip_prefix("Pid: "))?;
            Some((pid.to_owned(), worker))
        };
        match connected.await {
            Some((pid, worker)) => drop(self.all.entry(pid).or_insert(worker)),
            None => self.sampled_at = None,
        }
    }

    /// The traffic of each backend and each `BACKEND/SERVER` since the last call. `None` unless all
    /// of it was counted.
    pub(super) async fn sample(&mut self, socket: &Path) -> Option<BTreeMap<String, Traffic>> {
        let before = self.sampled_at;
        let now = Instant::now();
        self.sampled_at = Some(now);
        self.connect(socket).await;
        let seconds = before.map_or(1.0, |before| (now - before).as_secs_f64());
        self.span = seconds;
        let mut backends = BTreeMap::new();
        for (pid, mut worker) in std::mem::take(&mut self.all) {
            match worker.add_to(&mut backends, seconds).await {
                Some(true) => drop(self.all.insert(pid, worker)),
                Some(false) => {}
                // The worker could not be read. Discard the next sample too: it may reconnect to
                // this worker, and count all of its past traffic as new.
                None => self.sampled_at = None,
            }
        }
        before.and(self.sampled_at).map(|_| backends)
    }
}

impl Worker {
    async fn ask(&mut self, command: &str) -> Option<String> {
        let exchange = async {
            self.stream.write_all(command.as_bytes()).await.ok()?;
            let mut answer = Vec::new();
            while !answer.ends_with(b"\n> ") {
                answer.reserve(16 << 10);
                let count = self.stream.read_buf(&mut answer).await.ok()?;
                (count > 0 && answer.len() <= ANSWER_BYTES_MAX).then_some(())?;
            }
            String::from_utf8(answer).ok()
        };
        timeout(ANSWER_TIMEOUT, exchange).await.ok()?
    }

    /// Adds the worker's traffic of the last `seconds` to `sums`. Returns whether the worker's
    /// counters can still increase, or `None` if they cannot be read.
    async fn add_to(&mut self, sums: &mut BTreeMap<String, Traffic>, seconds: f64) -> Option<bool> {
        // A worker that is stopping accepts no new connections, and passes further HTTP requests
        // on. Its counters can then change only while it has open sessions, which is checked below.
        let mut counts_more = !self.ask("show info\n").await?.contains("\nStopping: 1");
        let rows = self.ask("show stat -1 6 -1\n").await?;
        // Start from scratch, because servers are added and deleted without a reload.
        let counted = std::mem::take(&mut self.counted);
        let is_row = |line: &&str| line.contains(',') && !line.starts_with('#');
        for line in rows.lines().filter(is_row) {
            // Extract HAProxy's columns `pxname` (the backend's name), `svname` (the server's),
            // `scur` (open sessions) and `stot` (total sessions). Their positions are stable,
            // because HAProxy only ever appends columns.
            let columns = Vec::from_iter(line.splitn(9, ','));
            let [backend, server, _, _, open, _, _, total, _] = columns[..] else {
                return None;
            };
            let name = match server {
                "BACKEND" => backend.to_owned(),
                _ => format!("{backend}/{server}"),
            };
            let (open, total): (u64, u64) = (open.parse().ok()?, total.parse().ok()?);
            let before = counted.get(&name).copied().unwrap_or(0);
            self.counted.insert(name.clone(), total);
            // If the counter has decreased, an operator has cleared it, so all of `total` counts as
            // new.
            let new = total.checked_sub(before).unwrap_or(total);
            let sum = sums.entry(name).or_default();
            sum.requests_per_second += new as f64 / seconds;
            sum.open += open;
            counts_more |= open > 0;
        }
        Some(counts_more)
    }
}
