//! Turns a draft into the differences from the catalog, and checks the rules that concern several
//! apps.

use super::draft::Wanted;
use super::{Catalog, Draft, dependencies, named, ports};
use crate::api::{AppDifference, Change, Error, Problem};
use crate::definition::{App, Definition, GroupInfo, PathId, Version};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::wire;

const CHANGE_BYTES_MAX: usize = 32 << 20;
const STORED_BYTES_MAX: usize = 190 << 20;
/// The approximate number of bytes stored for an app or a group, besides its definition.
const ENTRY_BYTES: usize = 600;
/// The approximate number of bytes stored for one instance, which has two tasks during a rolling
/// update.
const INSTANCE_BYTES: usize = 500;

/// A valid change that is not applied yet.
#[derive(Debug)]
pub struct Proposal {
    pub version: Version,
    /// Warnings about things in the request that are valid, but probably unintended. See
    /// [`crate::Changed::hints`].
    pub hints: Vec<crate::Hint>,
    /// The apps that differ, ordered by id.
    pub apps: Vec<AppDifference>,
    /// The named volumes that differ, ordered by id.
    pub volumes: Vec<AppDifference>,
    /// The dependency rank of each entry in `apps`. An app's rank is higher than the ranks of all
    /// apps that it depends on.
    pub ranks: Vec<u32>,
    /// The stage of each entry in `apps`. A deployment finishes each stage before the next one.
    pub stages: Vec<u32>,
    /// For each app that a change defines, the index of that change.
    origins: BTreeMap<PathId, usize>,
    /// Whether each app waits only for its own dependencies, instead of all apps of lower ranks.
    pub follows_edges: bool,
    /// The earlier dependencies of the groups that differ; `None` for new groups.
    pub groups_before: Vec<(PathId, Option<Vec<PathId>>)>,
    /// Whether each of those groups enforced its role before the change. New groups are left out.
    pub enforced_before: Vec<(PathId, bool)>,
    /// The groups that differ, and all groups that get a new version because a member differs.
    pub(super) groups: BTreeMap<PathId, Option<GroupInfo>>,
    /// Whether the proposal changes whether a group enforces its role, or gives an app a role that
    /// its group does not enforce.
    pub chooses_roles: bool,
    /// The apps whose outdated tasks the deployment replaces, even if their definitions stay.
    pub stale: BTreeSet<PathId>,
}

impl Proposal {
    /// Whether the request matches what is already stored.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    fn has_several_stages(&self) -> bool {
        let apps = self.apps.iter().zip(&self.stages);
        let mut stages = apps.filter_map(|(app, stage)| app.after.as_ref().and(Some(stage)));
        let first = stages.next();
        stages.any(|stage| Some(stage) != first)
    }

    pub fn removes_group(&self, id: &PathId) -> bool {
        matches!(self.groups.get(id), Some(None))
    }

    /// The one of `changes` that defines the app, with its index. A single change is the origin of
    /// all apps.
    pub fn origin<'a>(&self, changes: &'a [Change], app: &PathId) -> Option<(usize, &'a Change)> {
        let index = match changes {
            [_] => 0,
            _ => *self.origins.get(app)?,
        };
        Some((index, &changes[index]))
    }

    /// The apps and the named volumes that differ.
    pub fn members(&self) -> impl Iterator<Item = &AppDifference> {
        self.apps.iter().chain(&self.volumes)
    }
}

impl Draft<'_> {
    /// Validates the draft as a whole, and turns it into a proposal: only the apps and groups that
    /// differ from the catalog, with the order in which to deploy them. Fails if the request has
    /// problems, is too large to store, or creates a dependency cycle. Changes nothing in the
    /// catalog.
    pub fn propose(mut self) -> Result<Proposal, Error> {
        self.add_parents();
        self.check_collisions();
        self.resolve_mounts();
        self.check_backup_apps();
        self.check_awaited();
        if !self.problems.is_empty() {
            return Err(Error::Invalid(self.problems));
        }
        let catalog = self.catalog;
        let version = self.version;
        let requested_stages = self.requested_stages();
        let mut proposal = Proposal {
            version,
            hints: self.take_hints(),
            apps: differences(catalog, core::mem::take(&mut self.apps), version)?,
            volumes: differences(catalog, core::mem::take(&mut self.volumes), version)?,
            ranks: Vec::new(),
            stages: Vec::new(),
            origins: core::mem::take(&mut self.origins),
            follows_edges: false,
            groups_before: Vec::new(),
            enforced_before: Vec::new(),
            groups: BTreeMap::new(),
            chooses_roles: false,
            stale: BTreeSet::new(),
        };
        for (id, after) in core::mem::take(&mut self.groups) {
            let stored = catalog.groups.get(&id);
            let enforce_role = self.enforces_role(&id);
            let before = stored.map(|info| &info.dependencies);
            if before != after.as_ref()
                || stored.is_some_and(|info| info.enforce_role != enforce_role)
            {
                proposal.groups_before.push((id.clone(), before.cloned()));
                let enforced = stored.map(|info| (id.clone(), info.enforce_role));
                proposal.enforced_before.extend(enforced);
                let info = after.map(|dependencies| GroupInfo {
                    dependencies,
                    version,
                    enforce_role,
                });
                proposal.groups.insert(id, info);
            }
        }
        // Every ancestor of a changed app or group gets the new version too.
        let apps = proposal.apps.iter().chain(&proposal.volumes);
        let apps = apps.map(|difference| &difference.id);
        let changed = apps.chain(proposal.groups_before.iter().map(|(id, _)| id));
        for path in changed.flat_map(PathId::ancestors) {
            if let Some((id, info)) = catalog.groups.get_key_value(path) {
                let touched = || {
                    Some(GroupInfo {
                        version,
                        ..info.clone()
                    })
                };
                proposal.groups.entry(id.clone()).or_insert_with(touched);
            }
        }
        check_size(catalog, &proposal)?;
        proposal.chooses_roles = self.chooses_roles(&proposal);
        proposal.ranks = dependencies::ranks(catalog, &proposal)?;
        let mut afters = proposal.apps.iter().filter_map(|app| app.after.as_ref());
        proposal.follows_edges = afters.any(|after| after.app.follows_edges());
        proposal.stages = dependencies::stages(catalog, &proposal, &requested_stages);
        // Only a deployment that follows edges withholds the new versions of later apps if it fails
        // or is taken over.
        proposal.follows_edges |= proposal.has_several_stages();
        named::check_mounts(catalog, &proposal)?;
        Ok(proposal)
    }

    /// The stage of each app that the draft creates or updates, regardless of its dependencies.
    fn requested_stages(&self) -> BTreeMap<PathId, usize> {
        let mut stages = BTreeMap::new();
        for (id, wanted) in &self.apps {
            let Some(wanted) = wanted else { continue };
            let stage = match self.origins.get(id) {
                Some(index) => *index,
                None => self.change_index + wanted.renewal.map_or(0, |one| one.delay as usize),
            };
            stages.insert(id.clone(), stage);
        }
        stages
    }

    pub(super) fn has_group(&self, id: &PathId) -> bool {
        let drafted = self.groups.get(id).map(Option::is_some);
        drafted.unwrap_or_else(|| self.catalog.has_group(id))
    }

    pub(super) fn has_app(&self, id: &PathId) -> bool {
        let drafted = self.apps.get(id).map(Option::is_some);
        drafted.unwrap_or_else(|| self.catalog.app(id).is_some())
    }

    /// Adds the missing ancestor groups of all apps and groups in the draft. This lets a user
    /// create `/a/b/app` without creating the groups `/a` and `/a/b` first.
    fn add_parents(&mut self) {
        let members = drafted_ids(&self.apps).chain(drafted_ids(&self.groups));
        let mut parents: BTreeSet<PathId> = members.filter_map(PathId::parent).collect();
        parents.extend(drafted_ids(&self.volumes).filter_map(PathId::group));
        while let Some(id) = parents.pop_last() {
            if !self.has_group(&id) {
                parents.extend(id.parent());
                // The new group has no dependencies.
                self.groups.insert(id, Some(Vec::new()));
            }
        }
    }

    /// Reports each id that would be both an app and a group. Apps and groups share one tree of
    /// paths, so such an id would be ambiguous. Any reported problem rejects the whole request.
    fn check_collisions(&mut self) {
        let members = drafted_ids(&self.apps).chain(drafted_ids(&self.groups));
        let both = members.filter(|id| !id.is_root() && self.has_app(id) && self.has_group(id));
        for id in both.cloned().collect::<BTreeSet<_>>() {
            let wanted = self.apps.get(&id).and_then(Option::as_ref);
            let place = wanted.map(|wanted| wanted.place.clone());
            let message = format!("Groups and Applications may not have the same identifier: {id}");
            self.report(Problem::new("/id", message), &place.unwrap_or_default());
        }
    }
}

/// Rejects a proposal that would exceed the masters' limit on the size of one step or of the whole
/// state. Such a write would end this leader's term.
fn check_size(catalog: &Catalog, proposal: &Proposal) -> Result<(), Error> {
    let apps = proposal.members().filter_map(|app| app.after.as_ref());
    let definitions: usize = apps.map(|app| wire::encoded_len(app) + ENTRY_BYTES).sum();
    let groups: usize = proposal
        .groups
        .values()
        .flatten()
        .map(|group| wire::encoded_len(group) + ENTRY_BYTES)
        .sum();
    if definitions + groups > CHANGE_BYTES_MAX {
        let message = "The change is too large to be stored at once. Send it in several parts.";
        return Err(Error::invalid("/", message));
    }
    // A change that only removes things is always allowed.
    let adds = definitions > 0 || proposal.groups_before.iter().any(|(_, old)| old.is_none());
    let entries = (catalog.apps.len() + catalog.groups.len()) * ENTRY_BYTES;
    let instances =
        |app: Option<&Arc<Definition>>| app.map_or(0, |app| app.app.most_instances() as usize);
    let mut total = catalog.instances;
    for app in &proposal.apps {
        total = total - instances(app.before.as_ref()) + instances(app.after.as_ref());
    }
    let stored = catalog.archive.bytes() + entries + total.saturating_mul(INSTANCE_BYTES);
    if adds && stored + definitions + groups > STORED_BYTES_MAX {
        let message = format!(
            "These apps, with {total} instances in all, exceed the size limit of the scheduler's \
             state. Remove apps or instances, or keep fewer versions (--max_versions)."
        );
        return Err(Error::invalid("/", message));
    }
    Ok(())
}

/// Returns the ids that a draft creates or updates, as opposed to those that it removes.
fn drafted_ids<V>(map: &BTreeMap<PathId, Option<V>>) -> impl Iterator<Item = &PathId> {
    let drafted_ids = map.iter().filter(|(_, value)| value.is_some());
    drafted_ids.map(|(id, _)| id)
}

/// Builds the next definition of each app in a draft, and returns the apps that change. New service
/// ports are assigned here. In `apps`, the value `None` removes the app. Unchanged apps are left
/// out, so that they get no new version and no deployment.
fn differences(
    catalog: &Catalog,
    apps: BTreeMap<PathId, Option<Wanted>>,
    version: Version,
) -> Result<Vec<AppDifference>, Error> {
    // Never assign a port that an app in this request names explicitly.
    let all = apps.values().flatten();
    let named: BTreeSet<u16> = all.flat_map(|wanted| wanted.app.service_ports()).collect();
    let mut free = catalog.ports.free().filter(|port| !named.contains(port));
    let mut differences = Vec::new();
    for (id, wanted) in apps {
        let before = catalog.app(&id);
        let after = match wanted {
            Some(wanted) => Some(define(wanted, before, version, &mut free)?),
            None => None,
        };
        if before.map(|before| before.version) != after.as_ref().map(|after| after.version) {
            let before = before.cloned();
            differences.push(AppDifference { id, before, after });
        }
    }
    Ok(differences)
}

/// Builds the definition that an app gets with the change `version`, and assigns its service ports
/// from `free`. Its timestamps record whether the change replaces tasks, only scales, or does
/// neither. Returns `before` itself if nothing differs.
fn define(
    wanted: Wanted,
    before: Option<&Arc<Definition>>,
    version: Version,
    free: &mut impl Iterator<Item = u16>,
) -> Result<Arc<Definition>, Error> {
    let mut app = wanted.app;
    // `reclaimed` has the assigned ports of the earlier version, if the change reverts to one.
    let assigned = ports::assign(&mut app, before.map(|b| &**b), &wanted.reclaimed, free);
    let Some(assigned_ports) = assigned else {
        let message = "All service ports are in use. Name a port, or widen the range with \
                       --local_port_min and --local_port_max.";
        let problem = Problem::new("/ports", message).under(&wanted.place);
        return Err(Error::Invalid(alloc::vec![problem]));
    };
    let restarted_at = wanted.restarted_at.or(before.map(|b| b.restarted_at));
    let mut definition = Definition {
        app: Arc::new(app),
        version,
        last_scaling_at: version,
        last_config_change_at: version,
        restarted_at: restarted_at.unwrap_or(version),
        assigned_ports,
        run_order: wanted.renewal.and_then(|renewal| renewal.run_order),
    };
    // If the change replaces no tasks, it does not count as a configuration change, so the
    // definition keeps its `last_config_change_at`.
    let with_pins = |app: &App| App {
        pins: definition.app.pins.clone(),
        ..app.clone()
    };
    if let Some(before) = before
        && before.restarted_at == definition.restarted_at
        && (before.app.same_tasks(&definition.app)
            || (wanted.runs_pins && with_pins(&before.app).same_tasks(&definition.app)))
    {
        if before.app == definition.app && wanted.renewal.is_none() {
            return Ok(Arc::clone(before));
        }
        definition.last_config_change_at = before.last_config_change_at;
        if before.app.instances == definition.app.instances {
            definition.last_scaling_at = before.last_scaling_at;
        }
    }
    Ok(Arc::new(definition))
}
