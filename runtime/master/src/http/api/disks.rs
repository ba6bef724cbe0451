//! The latency and usage of the masters' disks. Each master reports its own disk, and the leader
//! polls all of them.

use crate::http::master::MasterHttp;
use axum::extract::State;
use axum::response::Response;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_api::model;
use tepui_process::histogram::{JOURNAL_SYNC, Window};
use tepui_process::http::client;
use tepui_process::http::reply::json;

/// The path at which a master reports on its disk.
pub const PATH: &str = "/tepui/v1/disk";

/// How often the leader asks all masters for the latency and usage of their disks.
const INTERVAL: Duration = Duration::from_secs(15);

/// How long the leader waits for a master's report on its disk.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The write latency and the used space of a master's disk.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Disk {
    /// The 99th percentile of the write latency, in milliseconds.
    sync_p99_ms: Option<f64>,
    /// The fraction of the disk's space that is in use, from 0 to 1.
    used: Option<f64>,
}

/// The latencies of this master's recent writes.
static WRITES: Window = Window::new(&JOURNAL_SYNC);

/// Responds with the write latency and the usage of this master's disk, as JSON.
pub async fn own(State(master): State<MasterHttp>) -> Response {
    let directory = master.about.flags.get("work_dir").cloned();
    let sizes = tepui_spawn::spawn_blocking(move || rustix::fs::statvfs(directory?).ok());
    let sizes = sizes.await.ok().flatten();
    // Blocks that are reserved for root count as used, as in `df`.
    let used = sizes.map(|sizes| 1.0 - sizes.f_bavail as f64 / sizes.f_blocks.max(1) as f64);
    let sync_p99_ms = WRITES.quantile(0.99).map(|time| time.as_secs_f64() * 1e3);
    json(&Disk { sync_p99_ms, used }, None)
}

/// The leader's cache of all masters' disk reports.
#[derive(Debug, Default)]
pub struct Disks {
    known: Arc<Mutex<BTreeMap<Arc<str>, Disk>>>,
    asked_at: Option<Instant>,
}

impl Disks {
    /// Adds the cached reports to `masters`, and polls the masters again if the cache is stale.
    pub fn describe(&mut self, masters: &mut [model::Master]) {
        {
            let known = self.known.lock();
            for master in masters.iter_mut().filter(|master| master.answers) {
                let disk = known.get(&master.id).copied().unwrap_or_default();
                (master.fsync_p99_ms, master.disk_used) = (disk.sync_p99_ms, disk.used);
            }
        }
        if self.asked_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return;
        }
        self.asked_at = Some(Instant::now());
        let masters = masters.iter().filter(|master| master.answers);
        for model::Master { id, address, .. } in masters.cloned() {
            let known = Arc::clone(&self.known);
            tepui_spawn::spawn(async move {
                let answer =
                    tokio::time::timeout(REQUEST_TIMEOUT, client::get(&address, PATH)).await;
                let answer = answer.ok().and_then(Result::ok);
                let disk = answer.and_then(|answer| serde_json::from_slice(&answer.body).ok());
                known.lock().insert(id, disk.unwrap_or_default());
            });
        }
    }
}
