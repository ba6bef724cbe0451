//! How slow and how full the masters' disks are. Each master tells about its own; the leader asks
//! all of them.

use crate::http::master::MasterHttp;
use axum::extract::State;
use axum::response::Response;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_node::histogram::{JOURNAL_SYNC, Window};
use tepui_node::http::client;
use tepui_node::http::reply::json;
use tepui_page::model;

/// Where a master tells about its disk.
pub const PATH: &str = "/tepui/v1/disk";

/// How often the leader asks.
const INTERVAL: Duration = Duration::from_secs(15);

/// How long a master may take to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The disk of a master.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Disk {
    /// 99 of 100 writes took less, in milliseconds.
    sync_p99_ms: Option<f64>,
    /// The used share, from 0 to 1.
    used: Option<f64>,
}

/// The newest writes of this master.
static WRITES: Window = Window::new(&JOURNAL_SYNC);

/// The disk of this master.
pub async fn own(State(master): State<MasterHttp>) -> Response {
    let directory = master.about.flags.get("work_dir").cloned();
    let sizes = tokio::task::spawn_blocking(move || rustix::fs::statvfs(directory?).ok());
    let sizes = sizes.await.ok().flatten();
    // What only root may use counts as used, as in `df`.
    let used = sizes.map(|sizes| 1.0 - sizes.f_bavail as f64 / sizes.f_blocks.max(1) as f64);
    let sync_p99_ms = WRITES.quantile(0.99).map(|time| time.as_secs_f64() * 1e3);
    json(&Disk { sync_p99_ms, used }, None)
}

/// What the leader knows of all disks.
#[derive(Debug, Default)]
pub struct Disks {
    known: Arc<Mutex<BTreeMap<Arc<str>, Disk>>>,
    asked_at: Option<Instant>,
}

impl Disks {
    /// Adds what is known to the masters, and asks them again if it is old.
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
            tokio::spawn(async move {
                let answer =
                    tokio::time::timeout(REQUEST_TIMEOUT, client::get(&address, PATH)).await;
                let answer = answer.ok().and_then(Result::ok);
                let disk = answer.and_then(|answer| serde_json::from_slice(&answer.body).ok());
                known.lock().insert(id, disk.unwrap_or_default());
            });
        }
    }
}
