//! The schedulers of a secure cluster: their principals and permissions.

use crate::registry::Registry;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::access::{Action, Launch, Object, Rights};
use tepui_core::model::{ExecutorInfo, TaskInfo};

/// Finds what a task needs, from the task, its executor and its framework's user. The driver
/// provides this, because the core does not read Mesos' messages.
pub type LaunchReader = fn(&TaskInfo, Option<&ExecutorInfo>, &str) -> Result<Launch, String>;

/// The prefixes of the principals that replicated schedulers use for their frameworks. Agents have
/// no registry, so they recognise the tasks of apps and jobs by the first two prefixes.
const INSTANCE_PREFIXES: [&str; 3] = ["service/", "cron/", "scheduler/"];

/// The maximum length of one label of a DNS name. Longer labels are truncated.
const DNS_LABEL_BYTES_MAX: usize = 63;

/// A scheduler that the driver has authenticated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscriber {
    /// The name of the scheduler's principal.
    pub principal: String,
    /// The principal's permissions.
    pub rights: Arc<Rights>,
    /// The name of the replicated scheduler that the subscriber's certificate was issued for, if
    /// any. The subscriber may then not act as an instance of any other replicated scheduler.
    pub scheduler: Option<String>,
}

impl Subscriber {
    /// Creates the subscriber for the elected instance of the replicated scheduler `name`. Its
    /// principal, which owns the framework, is derived from `name`, because the instances may have
    /// different credentials.
    pub(super) fn elected(name: &str, rights: Arc<Rights>) -> Subscriber {
        let has_prefix = INSTANCE_PREFIXES[..2]
            .iter()
            .any(|prefix| name.starts_with(prefix));
        let principal = if has_prefix {
            String::from(name)
        } else {
            format!("{}{name}", INSTANCE_PREFIXES[2])
        };
        Subscriber {
            principal,
            rights,
            scheduler: None,
        }
    }

    /// Whether this is an elected instance of a replicated scheduler: its principal has a prefix
    /// that only [`Subscriber::elected`] assigns.
    pub(super) fn is_instance(&self) -> bool {
        INSTANCE_PREFIXES
            .iter()
            .any(|prefix| self.principal.starts_with(prefix))
    }

    /// Whether this is the elected instance of a scheduler of apps or jobs.
    pub(super) fn is_built_in(&self) -> bool {
        let mut built_in = INSTANCE_PREFIXES[..2].iter();
        built_in.any(|prefix| self.principal.starts_with(prefix))
    }

    /// Whether a framework of this subscriber may claim resources in `role`. The schedulers of apps
    /// and jobs always may.
    pub(super) fn may_claim(&self, role: &str) -> bool {
        let action = Action::ClaimResources;
        self.is_built_in() || self.rights.allows(action, &Object::role(role))
    }

    /// Returns the app or job scheduler that a framework called `name` would impersonate without
    /// permission. Framework names appear in DNS, which ignores their case and punctuation.
    pub(super) fn imitated<'a>(&self, name: &str, registry: &'a Registry) -> Option<&'a String> {
        let letters = |text: &str| {
            let kept = text.chars().filter(char::is_ascii_alphanumeric);
            kept.map(|c| c.to_ascii_lowercase()).collect::<String>()
        };
        let is_like = |part: &str, own: &str| match part.len() > DNS_LABEL_BYTES_MAX {
            true => letters(part).starts_with(own),
            false => letters(part) == own,
        };
        let parts = || name.split('.').chain([name]);
        registry.schedulers().keys().find(|stored| {
            if self.may_join(stored) {
                return false;
            }
            let own = INSTANCE_PREFIXES[..2]
                .iter()
                .find_map(|prefix| stored.strip_prefix(prefix))
                .map(letters);
            own.is_some_and(|own| parts().any(|part| is_like(part, &own)))
        })
    }

    /// Whether this subscriber may run an instance of the replicated scheduler `name`.
    pub(super) fn may_join(&self, name: &str) -> bool {
        self.scheduler.as_ref().is_none_or(|own| own == name)
            && self
                .rights
                .allows(Action::LeadSchedulers, &Object::scheduler(name))
    }
}
