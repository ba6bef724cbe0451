//! Measures Docker containers. As for other containers, the values come from the kernel, because
//! the engine may hang and takes a second per container.

use super::Subject;
use crate::container::nested::Name;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use tepui_docker::Running;
use tepui_isolation::cgroup::Hierarchies;
use tepui_mesos::v1;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long the engine may take to measure containers.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(3);

/// Finds the cgroups and the network namespaces that the engine has created for these containers.
pub(super) fn find_groups<'a>(subjects: impl Iterator<Item = &'a mut Subject>) {
    let mut hierarchies = None;
    for subject in subjects {
        let pid = subject.docker.as_ref().and_then(Running::pid);
        let Some((running, pid)) = subject.docker.as_ref().zip(pid) else {
            continue;
        };
        let hierarchies = hierarchies.get_or_insert_with(Hierarchies::find);
        // Look up the container's cgroup through `pid`. There is no result if Docker Engine runs in
        // a different PID namespace, because `pid` then belongs to an unrelated process here.
        let group = hierarchies.group_of(pid, running.id());
        if group.is_some() && !running.addresses().is_empty() {
            subject.network = Some(PathBuf::from(format!("/proc/{pid}/ns/net")));
        }
        subject.group = group;
    }
}

/// Requests statistics from the engine for the Docker containers whose processes this agent cannot
/// see. Blocks.
pub(super) fn ask_engine(
    subjects: &BTreeMap<&Name, Subject>,
) -> BTreeMap<Name, v1::ResourceStatistics> {
    let hidden: Vec<(Name, Running)> = subjects
        .iter()
        .filter(|(_, subject)| subject.group.is_none())
        .filter_map(|(name, subject)| {
            let running = subject.docker.clone()?;
            Some(((*name).clone(), running))
        })
        .collect();
    if hidden.is_empty() {
        return BTreeMap::new();
    }
    Handle::current().block_on(async {
        let asking = hidden.into_iter().map(|(name, running)| async move {
            let answer = timeout(ENGINE_TIMEOUT, running.statistics()).await;
            // Skip the container on an error or timeout. The engine's health check reports an
            // engine that hangs.
            Some((name, answer.ok()?.ok()?))
        });
        let answers = asking.collect::<JoinSet<_>>().join_all().await;
        answers.into_iter().flatten().collect()
    })
}
