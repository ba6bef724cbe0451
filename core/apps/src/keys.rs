//! The keys under which the app scheduler stores its entries. Each key consists of a prefix and an
//! id.
//!
//! The definitions and records of named volumes have a further prefix. Some prefixes begin with
//! `step:` although their entries are no steps. They are stored, so they cannot change.

use crate::definition::PathId;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt::Display;
use core::ops::Bound;
use tepui_core::scheduler::replicated::Entries;

/// The key prefix for records of agents that have volumes but are currently not in the cluster.
pub const ABSENT: &str = "absent:";
/// The key of the entry that stores the account at the ACME CA.
pub const ACME: &str = "acme";
/// The key of the entry that stores which CA has issued the automatic certificates.
pub const ACME_DIRECTORY: &str = "acme-directory";
/// The key prefix of an app's virtual address on the cluster network.
pub const ADDRESS: &str = "address:";
/// The key prefix for the list of an app's versions. The last version in the list is the current
/// one.
pub const APP: &str = "app:";
/// The key prefix of the entry that stores the permissions of the callers who last defined or
/// scaled an app.
pub const AUTHORS: &str = "authors:";
/// The key prefix for the record of a complete backup of one instance's volumes.
pub const BACKUP: &str = "backup:";
/// The key of the entry that stores the place for backups outside the cluster.
pub const BACKUP_PLACE: &str = "backup-place";
/// The key prefix for the state of the backups of an attached volume.
pub const BACKUP_SCHEDULE: &str = "backup-schedule:";
/// The key prefix of the entry for a registered load balancer. The entry's value is empty.
pub const BALANCER: &str = "balancer:";
/// Whether a deployment is paused or is a rollback, and which of its apps were promoted.
pub const ROLLOUT_STATE: &str = "brakes:";
/// The key of the entry that stores all callback URLs.
pub const CALLBACKS: &str = "callbacks";
/// The key prefix for the state of a domain's automatic certificate.
pub const CERTIFICATE: &str = "certificate:";
/// The key prefix of the entries that list the agents with a copy of a volume. These agents are
/// clones of the volume's host.
pub const COPIES: &str = "copies:";
/// The key prefix of the entries that each store one version of an app's definition.
pub const DEFINITION: &str = "definition:";
/// The key prefix for a stored decision to delete the volumes of one instance.
pub const DELETION: &str = "deletion:";
/// The key prefix of the entries that each store the plan of one deployment.
pub const DEPLOYMENT: &str = "deployment:";
/// The key prefix for the owner of a published domain or TCP port.
pub const DOMAIN: &str = "domain:";
/// The key prefix for the jobs of a project that the masters pass on to their job scheduler.
pub const HANDOVER: &str = "handover:";
/// The key prefix for the state of the latest handover of a project's jobs.
pub const HANDOVER_STATE: &str = "handover-state:";
/// The key of the entry that the masters pass on to agents.
pub const HOST_SERVICES: &str = "host-services";
/// The key prefix for the record of an image that the cluster keeps.
pub const IMAGE: &str = "image:";
/// The key prefix for the digest that a tag of a pushed image means.
pub const IMAGE_TAG: &str = "image-tag:";
/// The key prefix for the record of an uploaded blob that no image has yet.
pub const IMAGE_UPLOAD: &str = "image-upload:";
/// The key of the entry that stores the settings of the cluster network, if it is enabled.
pub const NETWORK: &str = "network";
/// The key prefix for the record of the host with a subnet of the cluster network.
pub const NETWORK_HOST: &str = "network-host:";
/// The key prefix of the entry that stores a group.
pub const GROUP: &str = "group:";
/// The key prefix of the entry that stores one instance's persistent volumes while they are not
/// attached to an app.
pub const KEPT: &str = "kept:";
/// The key prefix for the record of a procedure.
pub const PROCEDURE: &str = "step:operation:";
/// The key prefix for the group that has stopped publishing a domain or TCP port.
pub const RELEASED_DOMAIN: &str = "step:domain:";
/// The key of the entry that lists the volumes to restore after the loss of all hosts.
pub const RECOVERY: &str = "recovery";
/// The key prefix for one release of a project.
pub const RELEASE: &str = "release:";
/// The key prefix for what a release needs from its order until it ends.
pub const RELEASE_TERMS: &str = "release-terms:";
/// The key prefix for the result of a request with a key.
pub const REQUEST: &str = "request:";
/// The key prefix for the record of one instance's persistent volumes.
pub const RESERVATION: &str = "reservation:";
/// The key prefix of revisions. Each revision stores what one change replaced.
pub const REVISION: &str = "revision:";
/// The storage key for the list of app groups' roles that the scheduler's framework needs.
pub const ROLES: &str = "roles";
/// The key of the entry that stores the state of the search for volumes after the last rescue of
/// the masters.
pub const SEARCH: &str = "search";
/// The key prefix of each app's runtime entry, which stores the version from which its tasks are
/// launched, and its last failure.
pub const SERVICE: &str = "service:";
/// The key of the entry that lists the volumes whose data is missing.
pub const MISSING: &str = "missing";
/// The key of the entry that holds a term and the tasks that the leader of that term is moving.
/// Only exports read this entry.
pub const MOVES: &str = "moves";
/// The key under which the leading scheduler stores its settings, together with the number of its
/// term.
pub const SETTINGS: &str = "settings";
/// The key prefix of the entry that stores a deployment's current step. The entry is absent during
/// the first step.
pub const STEP: &str = "step:";
/// The key prefix for stray volumes, which are volumes without a stored app definition.
pub const STRAY: &str = "stray:";
/// The key prefix for the record of a task. The record is written before the task is launched.
pub const TASK: &str = "task:";
/// The key prefix for the record of a vacancy: an agent that has no task of an every-agent app,
/// because a rolling update is replacing that task.
pub const VACANCY: &str = "vacancy:";

const NAMED_VOLUME: &str = "step:volume:";

/// Builds the storage key of an entry by appending `id` to `prefix`.
pub fn key(prefix: &str, id: impl Display) -> String {
    let key = format!("{prefix}{id}");
    let can_be_hidden = matches!(prefix, APP | DEFINITION | SERVICE | RESERVATION | KEPT);
    if can_be_hidden && PathId::is_about_named_volume(&key[prefix.len()..]) {
        format!("{NAMED_VOLUME}{key}")
    } else {
        key
    }
}

/// A stored key without the prefix that hides the entries of named volumes.
pub fn unhidden(key: &str) -> &str {
    key.trim_prefix(NAMED_VOLUME)
}

/// Returns the entries whose keys start with `prefix`, with that prefix removed from each key.
pub fn with_prefix<'a>(
    entries: &'a Entries,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a Arc<[u8]>)> {
    let prefixes = [String::from(prefix), format!("{NAMED_VOLUME}{prefix}")];
    prefixes.into_iter().flat_map(|prefix| {
        let from = entries.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        from.map_while(move |(key, value)| Some((key.strip_prefix(prefix.as_str())?, value)))
    })
}
