//! The keys of the stored entries. Each is a prefix and an id.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt::Display;
use core::ops::Bound;
use tepui_core::scheduler::replicated::Entries;

/// An agent with volumes that is not in the cluster.
pub const ABSENT: &str = "absent:";
/// The listed versions of an app; the last one is current.
pub const APP: &str = "app:";
/// The permissions of the callers who last defined or scaled an app.
pub const AUTHORS: &str = "authors:";
/// A registered load balancer. The value is empty.
pub const BALANCER: &str = "balancer:";
/// Whether a deployment is paused or is a rollback, and which of its apps were promoted.
pub const ROLLOUT_STATE: &str = "brakes:";
/// All callback URLs.
pub const CALLBACKS: &str = "callbacks";
/// The agents that have a copy of a volume, because they are clones of its host.
pub const COPIES: &str = "copies:";
/// One version of an app.
pub const DEFINITION: &str = "definition:";
/// A decision to delete the volumes of one instance.
pub const DELETION: &str = "deletion:";
/// The plan of a deployment.
pub const DEPLOYMENT: &str = "deployment:";
/// A group.
pub const GROUP: &str = "group:";
/// The persistent volumes of one instance, while they are not attached to an app.
pub const KEPT: &str = "kept:";
/// The persistent volumes of one instance.
pub const RESERVATION: &str = "reservation:";
/// What one change replaced.
pub const REVISION: &str = "revision:";
/// The roles of groups that the framework needs.
pub const ROLES: &str = "roles";
/// The search for volumes after the last rescue of the masters.
pub const SEARCH: &str = "search";
/// The version from which an app's tasks are launched, and its last failure.
pub const SERVICE: &str = "service:";
/// The keys of the volumes whose data is missing.
pub const MISSING: &str = "missing";
/// A term, and the tasks that its leader moves. Only exports read it.
pub const MOVES: &str = "moves";
/// A term, and the settings of its leader.
pub const SETTINGS: &str = "settings";
/// The current step of a deployment, unless it is the first.
pub const STEP: &str = "step:";
/// Volumes without a stored definition.
pub const STRAY: &str = "stray:";
/// A task. It is written before the task is launched.
pub const TASK: &str = "task:";
/// An agent that has no task of an every-agent app, because a rolling update is replacing it.
pub const VACANCY: &str = "vacancy:";

/// The key of `id`.
pub fn key(prefix: &str, id: impl Display) -> String {
    format!("{prefix}{id}")
}

/// The entries whose keys start with `prefix`, with the rest of their keys.
pub fn with_prefix<'a>(
    entries: &'a Entries,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a Arc<[u8]>)> {
    let from = entries.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
}
