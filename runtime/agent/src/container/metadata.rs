//! Decides which containers may reach a cloud's metadata service, and so use the host's role.

use super::launch::Containers;
use std::str::FromStr;
use tepui_core::access::{Action, Object, Rights, Verb};
use tepui_core::ids::ContainerId;
use tepui_docker::Running;
use tepui_http::secure;
use tepui_isolation::cgroup::Hierarchies;
use tepui_process::access::objects::Owner;

/// The address that most clouds use, and then: AWS (IPv6, ECS, EKS), Google, Azure, Oracle,
/// OpenStack, Akamai, Alibaba, Tencent and Scaleway.
pub const ADDRESSES: &str = "169.254.169.254,fd00:ec2::254,169.254.170.2,169.254.170.23,\
    fd00:ec2::23,fd20:ce::254,168.63.129.16,fd00:c1::a9fe:a9fe,fe80::a9fe:a9fe,fd00:a9fe:a9fe::1,\
    100.100.100.200,169.254.0.23,169.254.42.42,fd00:42::42";

/// A pattern, as in permissions, for tasks that may reach the metadata service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grant {
    /// Apps and pods, with their one-off commands.
    Apps(String),
    /// Jobs.
    Jobs(String),
    /// The tasks of other frameworks in these roles.
    Roles(String),
}

/// The error for text that is not a [`Grant`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected app:/ID, job:NAME or role:NAME. A name can end with %, as in app:/data/%")]
pub struct InvalidGrant;

impl FromStr for Grant {
    type Err = InvalidGrant;

    fn from_str(text: &str) -> Result<Grant, InvalidGrant> {
        let (kind, pattern) = text.split_once(':').ok_or(InvalidGrant)?;
        if pattern.is_empty() || pattern.trim_suffix('%').contains('%') {
            return Err(InvalidGrant);
        }
        match kind {
            "app" if pattern.starts_with(['/', '%']) => Ok(Grant::Apps(pattern.to_owned())),
            "job" => Ok(Grant::Jobs(pattern.to_owned())),
            "role" => Ok(Grant::Roles(pattern.to_owned())),
            _ => Err(InvalidGrant),
        }
    }
}

fn covers(grants: &[Grant], task: &Object<'_>) -> bool {
    let mut rights = Rights {
        may: vec![Verb::View],
        ..Rights::default()
    };
    for grant in grants {
        match grant.clone() {
            Grant::Apps(pattern) => rights.apps.push(pattern),
            Grant::Jobs(pattern) => rights.jobs.push(pattern),
            Grant::Roles(pattern) => rights.roles.push(pattern),
        }
    }
    rights.allows(Action::ViewTasks, task)
}

impl Containers {
    /// Whether the operator lets the executor in the container `id` reach the metadata service.
    /// That includes its nested containers and its fetches.
    pub(super) fn may_reach_metadata(&self, id: &str) -> bool {
        let grants = self.settings().isolation.metadata_grants();
        if grants.is_empty() {
            return false;
        }
        let history = self.settings().history.lock();
        let id = ContainerId::new(id).ok();
        let Some(executor) = id.and_then(|id| history.executor_in(&id)) else {
            return false;
        };
        let framework = history.frameworks.get(&executor.info.framework_id);
        let Some(info) = framework.and_then(|framework| framework.info.as_deref()) else {
            return false;
        };
        let owner = Owner::stamped(info);
        let principals = if secure::is_on() {
            vec![owner.principal]
        } else {
            // No principal identifies the schedulers of apps and jobs, so the task's ID decides.
            vec![None, Some("service/"), Some("cron/")]
        };
        principals.into_iter().any(|principal| {
            let owner = Owner { principal, ..owner };
            let work = match executor.tasks.values().next() {
                Some(task) => owner.task(&task.info),
                None => owner.executor(&executor.info),
            };
            covers(grants, &work.object())
        })
    }

    /// Blocks the metadata service for a container of Docker Engine. The engine creates the cgroup
    /// when it starts the program, so this can only happen afterwards.
    pub(super) fn block_metadata_in_engine(&self, id: &str, running: &Running) {
        let isolation = &self.settings().isolation;
        let Some(pid) = running.pid() else {
            return;
        };
        if self.may_reach_metadata(id) {
            return;
        }
        let group = Hierarchies::find().group_of(pid, running.id());
        if let Err(error) = isolation.block_metadata(group.as_ref()) {
            tracing::warn!(container_id = id, "{error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_covers_only_its_own_kind() {
        let grants = ["app:/data/%", "job:etl", "role:spark"].map(|text| text.parse().unwrap());
        for task in [
            Object::app("/data/a"),
            Object::job("etl"),
            Object::role("spark"),
        ] {
            assert!(covers(&grants, &task), "{task:?}");
        }
        for task in [
            Object::app("/database"),
            Object::job("spark"),
            Object::CLUSTER,
        ] {
            assert!(!covers(&grants, &task), "{task:?}");
        }
        for text in ["/data", "app:data", "app:/%/db", "role:", "group:/data"] {
            assert_eq!(text.parse::<Grant>(), Err(InvalidGrant), "{text}");
        }
    }
}
