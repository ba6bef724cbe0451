//! Stateless sample responses of `tepui service` and `tepui cron`.

use super::{NOW, refused};
use crate::answer::SandboxSearch;
use crate::model::{AgentState, Cluster, Sandbox};
use crate::schedulers::{Api, Call, Reply};
use crate::time::HOUR;

/// Each part responds to the questions and orders of one noun, and returns `None` for other calls.
const PARTS: &[fn(&Call) -> Option<Reply>] = &[
    super::apps::reply,
    super::changes::reply,
    super::jobs::reply,
    super::setup::reply,
    super::volumes::reply,
];

/// Responds as a scheduler with the apps `/shop/web` and `/shop/search` (which is being deployed),
/// and the jobs `export`, `report` and `poll`. Its lists omit `/shop/db`, which has a volume and a
/// failed deployment, and `/shop/admin`, which is sleeping.
#[must_use]
pub fn reply(call: &Call) -> Reply {
    let reply = PARTS.iter().find_map(|part| part(call));
    reply.unwrap_or_else(|| refused(404, "It does not exist"))
}

/// Simulates a sandbox search. The agents have sandboxes only for the tasks of the sample
/// schedulers.
pub fn recall(cluster: &mut Cluster, search: &SandboxSearch) -> usize {
    let mut frameworks = cluster.frameworks().values();
    let of_jobs = frameworks.find(|one| one.api == Some(Api::Chronos));
    let framework_id = search
        .framework_id
        .as_deref()
        .or(of_jobs.map(|one| &*one.id));
    let mut agents = cluster.agents().values();
    let agent = agents.find(|one| one.state == AgentState::InUse);
    let is_own = ["ct:", "shop_", "cart.25"]
        .iter()
        .any(|start| search.name.starts_with(start));
    if !is_own {
        return 0;
    }
    let Some((framework_id, agent)) = framework_id.zip(agent) else {
        return 0;
    };
    let sandbox = Sandbox {
        found_by: agent.id.clone(),
        agent_id: agent.id.clone(),
        framework_id: framework_id.into(),
        task_id: search.name.as_str().into(),
        ended_millis: NOW.0 - HOUR,
        ..Sandbox::default()
    };
    usize::from(cluster.recall(sandbox))
}
