//! The schedulers of a secure cluster: their names and rights.

use crate::access::{Action, Launch, Object, Rights};
use crate::model::{ExecutorInfo, TaskInfo};
use crate::registry::Registry;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// Finds what a task needs, from the task, its executor and its framework's user. The driver
/// provides this, because the core does not read Mesos' messages.
pub type LaunchReader = fn(&TaskInfo, Option<&ExecutorInfo>, &str) -> Result<Launch, String>;

/// The principals of the frameworks of replicated schedulers begin with one of these. Agents have
/// no registry, and recognise the tasks of apps and jobs by the first two.
const INSTANCE_PREFIXES: [&str; 3] = ["service/", "cron/", "scheduler/"];

/// Longer parts of a name are cut in DNS.
const DNS_LABEL_BYTES_MAX: usize = 63;

/// A scheduler whose name the driver has verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscriber {
    /// Its name.
    pub principal: String,
    /// What it may do.
    pub rights: Arc<Rights>,
    /// The only replicated scheduler that it may join, if its certificate names one.
    pub scheduler: Option<String>,
}

impl Subscriber {
    /// The elected instance of the replicated scheduler `name`. The framework belongs to that name,
    /// because the instances may have different credentials.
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

    /// Whether the principal is one that only [`Subscriber::elected`] gives.
    pub(super) fn is_instance(&self) -> bool {
        INSTANCE_PREFIXES
            .iter()
            .any(|prefix| self.principal.starts_with(prefix))
    }

    /// The scheduler of apps or jobs whose name a framework `name` would take without the right.
    /// DNS has the names of frameworks, and ignores their case and punctuation.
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

    /// Whether it may run an instance of the replicated scheduler `name`.
    pub(super) fn may_join(&self, name: &str) -> bool {
        self.scheduler.as_ref().is_none_or(|own| own == name)
            && self
                .rights
                .allows(Action::LeadSchedulers, &Object::scheduler(name))
    }
}
