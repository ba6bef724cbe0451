//! Checks the cluster's reserve when the overview or the metrics are read.
//!
//! A check works on the [mirror](super::mirror), never on the node's thread. One runs at a time,
//! and only if the cluster has changed.

use super::{Mirror, schedulers};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_core::access::{Rights, Verb};
use tepui_node::access::{Caller, How, Known};
use tepui_page::model::Cluster;
use tepui_page::reserve::{self, Definitions, Trials};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{timeout, timeout_at};

/// The shortest pause between two checks.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The pause is this many times as long as the check, which so uses at most 5 % of one core.
const PAUSE_FACTOR: u32 = 20;

/// How long a request waits for a check, unless the previous one took longer.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long all schedulers together may take to list their apps.
const READING_MAX: Duration = Duration::from_secs(5);

/// How long definitions are assumed to be the same. An `upgradeStrategy` changes no task.
const DEFINITIONS_AGE_MAX: Duration = Duration::from_secs(30);

/// The state between checks.
#[derive(Debug, Default)]
pub struct Watch {
    /// Locked during a check.
    last: Arc<Mutex<Checked>>,
    is_slow: AtomicBool,
}

#[derive(Debug, Default)]
struct Checked {
    next_at: Option<Instant>,
    read_at: Option<Instant>,
    fingerprint: u64,
    definitions: Arc<Definitions>,
}

/// Starts a check if one is due, and waits briefly for it.
pub async fn refresh(mirror: &Mirror) {
    let watch = mirror.reserve();
    if let Ok(mut last) = Arc::clone(&watch.last).try_lock_owned() {
        if last.next_at.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let mirror = mirror.clone();
        // It goes on if the client leaves, so that the next one finds the result.
        tokio::spawn(async move {
            let began = Instant::now();
            check(&mirror, &mut last).await;
            last.next_at = Some(Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR));
        });
    }
    if !watch.is_slow.load(Ordering::Relaxed) {
        drop(timeout(PATIENCE, watch.last.lock()).await);
    }
}

/// `None` if the mirror was dropped meanwhile.
async fn check(mirror: &Mirror, last: &mut Checked) -> Option<()> {
    let (began, own) = (Instant::now(), mirror.clone());
    let tasks = mirror.updates().borrow().tasks;
    let look = move |cluster: &Cluster| {
        let all = reserve::schedulers(cluster);
        let all = all.filter_map(|one| Some((one.id.clone(), one.address()?.to_owned())));
        let is_pending = cluster.reserve.is_pending();
        let is_secure = cluster.about.is_secure;
        (
            fingerprint(cluster, tasks),
            is_pending,
            is_secure,
            Vec::from_iter(all),
        )
    };
    let (fingerprint, is_pending, is_secure, all) =
        spawn_blocking(move || own.read(look)).await.ok()??;
    let is_same = fingerprint == last.fingerprint && !is_pending;
    if is_same && (last.read_at).is_some_and(|at| at.elapsed() < DEFINITIONS_AGE_MAX) {
        return Some(());
    }
    let definitions = Arc::new(read(&all, is_secure).await?);
    last.read_at = Some(began);
    if !is_same || definitions != last.definitions {
        (last.fingerprint, last.definitions) = (fingerprint, Arc::clone(&definitions));
        let own = mirror.clone();
        let trying = spawn_blocking(move || {
            let reserve = own.read(|cluster| Trials::of(cluster, &definitions))?.run();
            own.write(|cluster| cluster.reserve = reserve)
        });
        trying.await.ok()??;
    }
    (mirror.reserve().is_slow).store(began.elapsed() > PATIENCE, Ordering::Relaxed);
    Some(())
}

/// Changes with all that a check depends on, except definitions. Offers and measurements change
/// all the time, and do not count.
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
    for one in reserve::schedulers(cluster) {
        (&one.id, one.state, &one.webui_url).hash(&mut hasher);
    }
    hasher.finish()
}

/// Reads the apps of these frameworks at their addresses, as far as they answer in time.
async fn read(all: &[(Arc<str>, String)], is_secure: bool) -> Option<Definitions> {
    // The result serves all callers, and is filtered for each.
    let caller = Caller::of(Known {
        name: String::from("master"),
        how: if is_secure {
            How::Certificate
        } else {
            How::Open
        },
        rights: Arc::new(Rights {
            may: vec![Verb::View],
            apps: vec![String::from("%")],
            ..Rights::default()
        }),
        token: None,
    });
    let mut definitions = Definitions::default();
    for (id, address) in all {
        // A silent scheduler must not use up the time of the others.
        let end = tokio::time::Instant::now() + READING_MAX / all.len() as u32;
        let mut next = Some(0);
        while let Some(offset) = next {
            let (call, id) = (Definitions::call(offset), Arc::clone(id));
            let reply = timeout_at(end, schedulers::send(address, &caller, &call, None));
            let Ok(Ok(reply)) = reply.await else { break };
            let adding =
                spawn_blocking(move || (definitions.add(&id, offset, &reply), definitions));
            (next, definitions) = adding.await.ok()?;
        }
    }
    Some(definitions)
}
