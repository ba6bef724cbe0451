//! Prepares the stored entries for export: only those of selected apps, and without secrets. They
//! remain valid entries, so another program can restore them as a new leader would.

mod program;

pub use crate::images::locate as locate_image;
pub use program::Program;

use crate::definition::{Definition, PathId};
use crate::keys::{self, key};
use crate::{Config, Services, corrupt, deployments, service};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{HostServices, VolumeDirectory};
use tepui_core::resources::Role;
use tepui_core::scheduler::replicated::{Entries, RESCUED};
use tepui_core::wire::{self, DecodeError};

/// What a stored entry belongs to.
enum Owner {
    App(PathId),
    Group(PathId),
    /// The deployment with this id.
    Deployment(String),
    /// The stored entry belongs to the scheduler as a whole, and affects all apps.
    Scheduler,
    /// The entry does not affect tasks, and is never exported.
    NotExported,
}

/// Determines from a stored entry's key and value which app, group or deployment it belongs to, so
/// that an export can select the entries of some apps.
///
/// # Errors
/// For an unknown key, as from a later release, because an export without that entry could be
/// wrong.
fn owner(name: &str, value: &[u8]) -> Result<Owner, DecodeError> {
    let name = keys::unhidden(name);
    let end = name.find(':').map_or(name.len(), |colon| colon + 1);
    let (prefix, rest) = name.split_at(end);
    let owner = match prefix {
        keys::APP | keys::SERVICE | keys::AUTHORS | keys::ADDRESS => {
            PathId::parse(rest).ok().map(Owner::App)
        }
        keys::DEFINITION => {
            let (id, _) = rest.rsplit_once('@').ok_or_else(|| corrupt(name))?;
            PathId::parse(id).ok().map(Owner::App)
        }
        keys::TASK => {
            let task_id = TaskId::new(rest).map_err(|_| corrupt(name))?;
            PathId::of_task(&task_id).map(Owner::App)
        }
        keys::RESERVATION | keys::KEPT | keys::STRAY | keys::COPIES | keys::DELETION => {
            Some(PathId::of_volume(rest).map_or(Owner::NotExported, Owner::App))
        }
        keys::VACANCY => Some(Owner::App(wire::decode::<(PathId, AgentId)>(value)?.0)),
        keys::GROUP => PathId::parse(rest).ok().map(Owner::Group),
        _ if name == VolumeDirectory::KEY || name == EARLIER_CONVENTIONS => {
            Some(Owner::NotExported)
        }
        _ if name.starts_with(keys::PROCEDURE) => Some(Owner::NotExported),
        _ if name.starts_with(keys::RELEASED_DOMAIN) => Some(Owner::NotExported),
        keys::DEPLOYMENT | keys::STEP | keys::ROLLOUT_STATE => Some(Owner::Deployment(rest.into())),
        keys::ABSENT | keys::MISSING | keys::ROLES | keys::SEARCH => Some(Owner::Scheduler),
        keys::NETWORK | keys::NETWORK_HOST => Some(Owner::Scheduler),
        keys::DOMAIN => {
            let zone: tepui_network::Zone = wire::decode(value)?;
            PathId::parse(zone.as_str()).ok().map(Owner::Group)
        }
        keys::MOVES
        | keys::HANDOVER
        | keys::HANDOVER_STATE
        | keys::ACME
        | keys::ACME_DIRECTORY
        | keys::BACKUP
        | keys::BACKUP_PLACE
        | keys::BACKUP_SCHEDULE
        | keys::RECOVERY
        | keys::CERTIFICATE
        | keys::HOST_SERVICES => Some(Owner::NotExported),
        keys::RELEASE | keys::RELEASE_TERMS => Some(Owner::NotExported),
        keys::IMAGE | keys::IMAGE_TAG | keys::IMAGE_UPLOAD => Some(Owner::NotExported),
        _ if name == RESCUED => Some(Owner::Scheduler),
        keys::BALANCER | keys::CALLBACKS | keys::REQUEST | keys::REVISION | keys::SETTINGS => {
            Some(Owner::NotExported)
        }
        _ => None,
    };
    owner.ok_or_else(|| corrupt(name))
}

/// The stored entries that [`select`] chose for an export, and what it left out.
#[derive(Debug, Default)]
pub struct Selected {
    /// The stored entries that were selected for the export.
    pub entries: Entries,
    /// Whether any app was left out.
    pub has_hidden_apps: bool,
    /// The apps whose deployment was left out, because it also contains apps that were left out.
    pub cut_off: BTreeSet<PathId>,
}

/// Selects the stored entries for an export: those of the apps and groups that `keeps` accepts, and
/// of their enclosing groups. A deployment is selected only if all its apps are.
///
/// # Errors
/// If an entry is invalid or unknown.
pub fn select(entries: &Entries, keeps: &dyn Fn(&PathId) -> bool) -> Result<Selected, DecodeError> {
    let mut selected = Selected::default();
    let mut whole_deployments = BTreeSet::new();
    for (id, bytes) in keys::with_prefix(entries, keys::DEPLOYMENT) {
        let apps = deployments::apps_of_record(bytes)?;
        if apps.iter().all(keeps) {
            whole_deployments.insert(id);
        } else {
            selected.cut_off.extend(apps.into_iter().filter(keeps));
        }
    }
    let mut groups = BTreeSet::from([String::from("/")]);
    for (name, value) in entries {
        let is_kept = match owner(name, value)? {
            Owner::App(id) | Owner::Group(id) if keeps(&id) => {
                groups.extend(id.ancestors().map(String::from));
                true
            }
            Owner::App(_) => {
                selected.has_hidden_apps = true;
                false
            }
            Owner::Deployment(id) => whole_deployments.contains(id.as_str()),
            Owner::Scheduler => true,
            Owner::Group(_) | Owner::NotExported => false,
        };
        if is_kept {
            selected.entries.insert(name.clone(), Arc::clone(value));
        }
    }
    for group in &groups {
        let name = key(keys::GROUP, group);
        if let Some(value) = entries.get(&name) {
            selected.entries.insert(name, Arc::clone(value));
        }
    }
    // The entries `ROLES` and `MISSING` cover all apps, so remove from them the data of the apps
    // that were not selected.
    if let Some(value) = selected.entries.get_mut(keys::ROLES) {
        let mut roles: BTreeMap<Role, bool> = wire::decode(value)?;
        roles.retain(|role, _| {
            let group = PathId::parse(role.as_str());
            group.is_ok_and(|id| keeps(&id) || groups.contains(id.as_str()))
        });
        *value = wire::encode(&roles).into();
    }
    if let Some(value) = selected.entries.get_mut(keys::MISSING) {
        let mut volumes: BTreeSet<Arc<str>> = wire::decode(value)?;
        volumes.retain(|key| PathId::of_volume(key).is_some_and(|id| keeps(&id)));
        *value = wire::encode(&volumes).into();
    }
    Ok(selected)
}

/// Removes everything that may contain secrets from the entries of an export. Drops unused
/// definitions, replaces the program of each other one by a command such as `program 2`, and
/// removes the messages of tasks, which can quote it. Versions of an app with equal programs get
/// equal commands, so that changes which replace tasks stay visible.
///
/// # Errors
/// If the entries are invalid.
pub fn redact(entries: &mut Entries, config: &Config) -> Result<(), DecodeError> {
    for name in Services::unused_definitions(config, entries)? {
        entries.remove(&name);
    }
    let mut programs: BTreeMap<PathId, Vec<Program>> = BTreeMap::new();
    for (name, value) in entries {
        let name = keys::unhidden(name);
        let redacted = if name.starts_with(keys::DEFINITION) {
            let stored = Definition::of_entry(value, config.earlier_conventions)?;
            let mut definition = Arc::unwrap_or_clone(stored);
            let app = Arc::make_mut(&mut definition.app);
            let program = app.take_program();
            let known = programs.entry(app.id.clone()).or_default();
            let index = known.iter().position(|other| *other == program);
            app.set_program(&format!("program {}", index.unwrap_or(known.len()) + 1));
            if index.is_none() {
                known.push(program);
            }
            wire::encode(&definition)
        } else if name.starts_with(keys::TASK) {
            service::task_without_messages(value)?
        } else if name.starts_with(keys::SERVICE) {
            service::service_without_messages(value)?
        } else {
            continue;
        };
        *value = redacted.into();
    }
    Ok(())
}

/// Completes entries that were generated from a description of a cluster, so that a simulation
/// starts in a steady state: marks all tasks as ready, and gives autoscaled apps their numbers of
/// instances from `scaled`.
///
/// # Errors
/// If an entry is invalid.
pub fn assume_healthy(
    entries: &mut Entries,
    scaled: &BTreeMap<PathId, u32>,
) -> Result<(), DecodeError> {
    for (name, value) in entries {
        if name.starts_with(keys::TASK) {
            *value = service::healthy_task(value)?.into();
        } else if let Some(id) = name.strip_prefix(keys::SERVICE) {
            *value = service::settled_service(value, scaled.get(id).copied())?.into();
        }
    }
    Ok(())
}

/// The settings that the leader of `term` has stored with [`crate::Request::StoreSettings`]. An
/// export includes them, so that prediction tools use the same settings as the real scheduler.
/// Returns `None` if they are absent, invalid or from another term.
#[must_use]
pub fn stored_settings(entries: &Entries, term: u64) -> Option<Config> {
    let (stored_in, config): (u64, Config) = wire::decode(entries.get(keys::SETTINGS)?).ok()?;
    // Check the term, because a leader of the previous release stores no settings and leaves older
    // ones in place.
    if stored_in == term {
        Some(config)
    } else {
        None
    }
}

/// The key of the [`Config::earlier_conventions`] that the first upgraded leader has found. A
/// leader of release 0.4.0 overwrites the settings, but takes this for a step of no deployment.
pub(crate) const EARLIER_CONVENTIONS: &str = "step:earlier-conventions";

/// The stored value of [`Config::earlier_conventions`].
pub(crate) fn stored_conventions(entries: &Entries) -> Option<tepui_workload::Conventions> {
    if let Some(first) = entries.get(EARLIER_CONVENTIONS) {
        return wire::decode(first).ok();
    }
    let (_, config): (u64, Config) = wire::decode(entries.get(keys::SETTINGS)?).ok()?;
    Some(config.earlier_conventions)
}

/// The term of the last leader that has stored its settings.
pub(crate) fn term_of_settings(entries: &Entries) -> Option<u64> {
    let (term, _): (u64, Config) = wire::decode(entries.get(keys::SETTINGS)?).ok()?;
    Some(term)
}

/// Returns the moving tasks that the leader of `term` stored with [`crate::Request::StoreMoves`].
/// `entry` looks up the value of a key.
#[must_use]
pub fn stored_moves<'a>(entry: impl Fn(&str) -> Option<&'a [u8]>, term: u64) -> BTreeSet<TaskId> {
    match entry(keys::MOVES).map(wire::decode::<(u64, BTreeSet<TaskId>)>) {
        Some(Ok((stored_in, tasks))) if stored_in == term => tasks,
        _ => BTreeSet::new(),
    }
}

/// Returns the keys of the volumes whose data is missing, as stored by
/// [`crate::Request::StoreMissingVolumes`].
///
/// # Errors
/// If the entry is invalid.
pub fn missing_volumes(entries: &Entries) -> Result<BTreeSet<Arc<str>>, DecodeError> {
    match entries.get(keys::MISSING) {
        Some(value) => wire::decode(value),
        None => Ok(BTreeSet::new()),
    }
}

/// Removes the list of missing volumes. Call this if [`stored_settings`] returns `None`, because
/// such a leader does not update that list either.
pub fn forget_missing_volumes(entries: &mut Entries) {
    entries.remove(keys::MISSING);
}

/// The id of the app, if `key` is that of an app's main entry.
#[must_use]
pub fn app_of_entry(key: &str) -> Option<PathId> {
    PathId::parse(key.strip_prefix(keys::APP)?).ok()
}

/// The current repository of each app and named volume that has data.
///
/// # Errors
/// If the record of the place for backups cannot be decoded.
pub fn repositories(entries: &Entries) -> Result<Vec<crate::Repository>, DecodeError> {
    crate::volumes::Volumes::stored_repositories(entries)
}

/// For each volume, its newest backup on each host, and its newest one outside the cluster. Damaged
/// backups and those that are being deleted are left out.
///
/// # Errors
/// If the record of a backup cannot be decoded.
pub fn backups(entries: &Entries) -> Result<Vec<Arc<crate::Backup>>, DecodeError> {
    crate::volumes::Volumes::stored_backups(entries)
}

/// The hosts that are marked as load balancers.
///
/// # Errors
/// If their record cannot be decoded.
pub fn host_services(entries: &Entries) -> Result<HostServices, DecodeError> {
    match entries.get(keys::HOST_SERVICES) {
        Some(value) => wire::decode(value),
        None => Ok(HostServices::default()),
    }
}

/// A load balancer whose registration has not expired.
#[derive(Clone, Copy, Debug)]
pub struct RegisteredBalancer<'a> {
    /// The name of its host.
    pub host: &'a str,
    /// The address on which it listens.
    pub ip: Option<IpAddr>,
    /// Whether an agent has started it, and so stops it once its host is no longer marked.
    pub is_of_agent: bool,
}

/// The registered load balancers. The name of a registration has the form `HOST/IP:PORT/PATH`.
pub fn registered_balancers(entries: &Entries) -> impl Iterator<Item = RegisteredBalancer<'_>> {
    keys::with_prefix(entries, keys::BALANCER).filter_map(|(name, _)| {
        let mut parts = name.split('/');
        let host = parts.next().filter(|host| !host.is_empty())?;
        let address = parts
            .next()
            .and_then(|text| text.parse::<SocketAddr>().ok());
        Some(RegisteredBalancer {
            host,
            ip: address.map(|address| address.ip()),
            is_of_agent: name.ends_with("-balancer/haproxy.cfg"),
        })
    })
}

/// Whether the entries have the record of any procedure, running or ended.
#[must_use]
pub fn has_procedures(entries: &Entries) -> bool {
    keys::with_prefix(entries, keys::PROCEDURE).next().is_some()
}
