//! Checks the cluster's failover capacity when the overview, the risks or the metrics are read.
//!
//! A check runs on an export of the cluster's state, never on the node's thread. Only one check
//! runs at a time, and only if the cluster has changed.

use crate::http::master::MasterHttp;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_api::model::Cluster;
use tepui_api::risks::{self, Reserve};
use tepui_export::Everything;
use tepui_snapshot::Source;
use tepui_spawn::spawn_blocking;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{sleep_until, timeout};

/// The shortest pause between two checks of the cluster's spare capacity.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The pause is this many times as long as the check took, so checks use at most 5 % of one core.
const PAUSE_FACTOR: u32 = 20;

/// How long a request waits for a running check. If the previous check took longer than this,
/// requests do not wait.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// How long a request for the risks waits for a new check, before it gets the previous result.
const RENEWAL_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long app definitions are assumed to be unchanged. They must be read again periodically: a
/// new `upgradeStrategy` changes no task, so the cluster's fingerprint does not reflect it.
const DEFINITIONS_AGE_MAX: Duration = Duration::from_secs(30);

/// The state that is carried over from one check of the cluster's failover capacity to the next.
#[derive(Debug, Default)]
pub struct Watch {
    /// The result of the last failover capacity check. The mutex stays locked while a check runs.
    last: Arc<Mutex<Checked>>,
    is_slow: AtomicBool,
}

#[derive(Debug, Default)]
struct Checked {
    next_at: Option<Instant>,
    read_at: Option<Instant>,
    fingerprint: u64,
}

/// Starts a check of the cluster's failover capacity if one is due, and waits briefly for its
/// result.
pub async fn refresh(master: &MasterHttp) {
    let watch = master.mirror.reserve();
    if let Ok(last) = Arc::clone(&watch.last).try_lock_owned() {
        if last.next_at.is_some_and(|at| Instant::now() < at) {
            return;
        }
        start(master, last);
    }
    if !watch.is_slow.load(Ordering::Relaxed) {
        drop(timeout(WAIT_MAX, watch.last.lock()).await);
    }
}

/// Checks again even if no task has changed, because load balancers and backups may have. The
/// pause between checks still applies.
pub async fn renew(master: &MasterHttp) {
    let watch = master.mirror.reserve();
    let asked_at = Instant::now();
    let renewing = async {
        let mut last = Arc::clone(&watch.last).lock_owned().await;
        let next_at = last.next_at.unwrap_or(asked_at);
        // Another request may have caused a check meanwhile.
        if last.read_at >= Some(asked_at) || next_at > asked_at + RENEWAL_WAIT_MAX {
            return;
        }
        sleep_until(next_at.into()).await;
        last.read_at = None;
        start(master, last);
        drop(watch.last.lock().await);
    };
    drop(timeout(RENEWAL_WAIT_MAX, renewing).await);
}

/// Spawns a check, so that it finishes even if the client disconnects, and the next client gets the
/// result.
fn start(master: &MasterHttp, mut last: OwnedMutexGuard<Checked>) {
    let master = master.clone();
    tepui_spawn::spawn(async move {
        let began = Instant::now();
        check(&master, &mut last).await;
        last.next_at = Some(Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR));
    });
}

/// Checks the cluster's failover capacity, unless the result recorded in `last` is still current.
/// Returns `None` if this master lost its leadership during the check.
async fn check(master: &MasterHttp, last: &mut Checked) -> Option<()> {
    let mirror = &master.mirror;
    let began = Instant::now();
    let own = mirror.clone();
    let tasks = mirror.updates().borrow().tasks;
    let look = move |cluster: &Cluster| {
        let known = risks::is_too_large(cluster).then(Reserve::unchecked);
        (
            fingerprint(cluster, tasks),
            cluster.reserve.is_pending(),
            known,
        )
    };
    let (fingerprint, is_pending, known) = spawn_blocking(move || own.read(look)).await.ok()??;
    let is_same = fingerprint == last.fingerprint && !is_pending;
    if is_same && (last.read_at).is_some_and(|at| at.elapsed() < DEFINITIONS_AGE_MAX) {
        return Some(());
    }
    let reserve = match known {
        Some(reserve) => reserve,
        None => {
            let source = master.node.inspect(Source::of).await??;
            let now = master.clock.now().wall;
            // Check the unfiltered export: all callers share the result, which is later filtered
            // for each of them.
            let trying = spawn_blocking(move || match source.export(now, &Everything) {
                Ok(export) => Reserve::of(&export),
                Err(_) => Reserve::unchecked(),
            });
            trying.await.ok()?
        }
    };
    // Do not cache an uncertain result. It can change while the fingerprint stays the same, for
    // example when a deployment finishes.
    last.read_at = (!reserve.is_incomplete()).then_some(began);
    last.fingerprint = fingerprint;
    let own = mirror.clone();
    let storing = spawn_blocking(move || own.write(|cluster| cluster.reserve = reserve));
    storing.await.ok()??;
    (mirror.reserve().is_slow).store(began.elapsed() > WAIT_MAX, Ordering::Relaxed);
    Some(())
}

/// A hash of everything that a check depends on, except app definitions. Offers and usage
/// measurements are left out too, because they change all the time.
fn fingerprint(cluster: &Cluster, tasks: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    tasks.hash(&mut hasher);
    for agent in cluster.agents().values() {
        let resources = (agent.total, &agent.reserved, &agent.others);
        (&agent.id, agent.state, &agent.attributes, resources).hash(&mut hasher);
        (agent.executors.len(), agent.volumes.len()).hash(&mut hasher);
    }
    for role in cluster.roles().values() {
        let limit = [
            role.limit.cpus,
            role.limit.gpus,
            role.limit.mem,
            role.limit.disk,
        ];
        let limit = limit.map(|most| most.map(f64::to_bits));
        (&role.name, role.guarantee, role.consumed, limit).hash(&mut hasher);
    }
    for one in risks::schedulers(cluster) {
        (&one.id, one.state, &one.webui_url).hash(&mut hasher);
    }
    hasher.finish()
}
