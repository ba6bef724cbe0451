//! Searches the agents for finished tasks of which this leader has no record. Only agents can tell
//! which sandboxes still exist.

use super::mirror::Mirror;
use super::rights::Limits;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_api::model::{AgentState, Sandbox, Visible};
use tepui_api::{SandboxSearch, encoded};
use tepui_process::access::Caller;
use tepui_process::http::client;
use tepui_spawn::SpawnBoxed;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How many agents one search queries concurrently.
const REQUESTS_MAX: usize = 128;

/// How long an agent may take to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a search for sandboxes on the agents may take. This is less than the 30 s that a
/// follower waits after forwarding the request to the leader.
const TIMEOUT: Duration = Duration::from_secs(20);

const ANSWER_BYTES_MAX: usize = 512 << 10;

/// The maximum number of tasks that one search for sandboxes adds.
const FOUND_MAX: usize = 200;

static SEARCHES: Semaphore = Semaphore::const_new(4);

/// The cooldown after a search that found nothing, to be multiplied by the number of agents. It is
/// needed because an open page polls every second, even for a deleted sandbox.
const COOLDOWN_PER_AGENT: Duration = Duration::from_millis(1);

const RESTING_MAX: usize = 256;

/// The searches that found nothing, and when they may be repeated.
static COOLDOWNS: Mutex<Vec<(SandboxSearch, Instant)>> = Mutex::new(Vec::new());

fn is_cooling_down(wanted: &SandboxSearch) -> bool {
    let mut cooldowns = COOLDOWNS.lock();
    let now = Instant::now();
    cooldowns.retain(|(_, until)| now < *until);
    cooldowns.iter().any(|(other, _)| other == wanted)
}

fn start_cooldown(wanted: &SandboxSearch, agents: usize) {
    let mut cooldowns = COOLDOWNS.lock();
    if cooldowns.len() < RESTING_MAX {
        let time = COOLDOWN_PER_AGENT * u32::try_from(agents).unwrap_or(u32::MAX);
        cooldowns.push((wanted.clone(), Instant::now() + time));
    }
}

/// Searches the agents, and adds the tasks that they report to the mirror. Returns how many of the
/// newly added tasks `caller` may see.
pub async fn recall(mirror: &Mirror, caller: &Caller, wanted: &SandboxSearch) -> usize {
    if is_cooling_down(wanted) {
        return 0;
    }
    let mut found = Vec::new();
    // After a timeout, use the results that have arrived.
    let _ = timeout(TIMEOUT, search(mirror, wanted, &mut found)).await;
    if found.is_empty() {
        start_cooldown(wanted, mirror.read(|all| all.agents().len()).unwrap_or(0));
        return 0;
    }
    let mirror = mirror.clone();
    let caller = caller.clone();
    let adding = tepui_spawn::spawn_blocking(move || {
        mirror.write(|cluster| {
            let each = found.into_iter().map(|sandbox| {
                let framework = cluster.framework(&sandbox.framework_id);
                let is_own = |of| Limits(&caller).task(of, &sandbox.task_id, None);
                let is_visible = caller.sees_all() || framework.is_some_and(is_own);
                cluster.recall(sandbox) && is_visible
            });
            each.filter(|is_new| *is_new).count()
        })
    });
    adding.await.ok().flatten().unwrap_or(0)
}

async fn search(mirror: &Mirror, wanted: &SandboxSearch, found: &mut Vec<Sandbox>) {
    let _turn = SEARCHES.acquire().await;
    let agents = mirror.read(|cluster| {
        // Include agents that have not reregistered since the election: they often respond already.
        let agents = cluster
            .agents()
            .values()
            .filter(|one| !matches!(one.state, AgentState::Unreachable | AgentState::Gone));
        Vec::from_iter(agents.map(|one| (Arc::clone(&one.id), Arc::clone(&one.address))))
    });
    let mut agents = agents.unwrap_or_default().into_iter();
    let mut path = format!("/sandboxes?name={}", encoded(&wanted.name));
    if let Some(id) = &wanted.framework_id {
        path += &format!("&framework_id={}", encoded(id));
    }
    let mut requests = JoinSet::new();
    loop {
        for (id, address) in agents.by_ref().take(REQUESTS_MAX - requests.len()) {
            requests.spawn_boxed(ask(id, address, path.clone()));
        }
        let Some(answer) = requests.join_next().await else {
            return;
        };
        found.extend(answer.ok().flatten().into_iter().flatten());
        found.sort_by_key(|one| (*one.task_id != *wanted.name, Reverse(one.ended_millis)));
        found.truncate(FOUND_MAX);
        // With a framework id, only one task can match the query. Once that task is found, do not
        // wait for the remaining agents.
        if wanted.framework_id.is_some() && !found.is_empty() {
            return;
        }
    }
}

/// Asks one agent for matching sandboxes. `None` if the agent does not respond.
async fn ask(id: Arc<str>, address: Arc<str>, path: String) -> Option<Vec<Sandbox>> {
    let answer = timeout(
        REQUEST_TIMEOUT,
        client::Expect::Agent.get_start(&address, &path, ANSWER_BYTES_MAX),
    )
    .await;
    let found: Vec<Sandbox> = serde_json::from_slice(&answer.ok()?.ok()?.body).ok()?;
    // Keep only the sandboxes reported by the agent `id`, because another agent may have taken over
    // its address. That other agent is queried separately, under its own ID.
    let own = found.into_iter().filter(|sandbox| sandbox.found_by == id);
    Some(own.take(FOUND_MAX).collect())
}
