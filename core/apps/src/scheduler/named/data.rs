//! Finds the data that a change leaves behind, and the volumes that start empty.
//!
//! A change that does both is probably a rename that loses its data. If a named volume is involved,
//! it needs an explicit order. Between the apps' own volumes it only gets a hint, because earlier
//! releases accepted it.

use super::Services;
use crate::api::{
    AppDifference, Change, DataChanges, DataFate, EmptyVolume, Error, LeftVolume, LikelyRename,
    Problem,
};
use crate::catalog::{Layout, Proposal};
use crate::definition::{App, Definition, Owner, PathId};
use crate::service::DataHold;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_workload::{Mount, VolumeSource};

/// The maximum number of hints or problems about data for one change.
const MESSAGES_MAX: usize = 100;

type Paths = BTreeSet<String>;

/// The findings so far, by owner.
#[derive(Default)]
struct Survey {
    left: BTreeMap<PathId, LeftVolume>,
    empty: BTreeMap<PathId, Paths>,
    renames: Vec<LikelyRename>,
}

fn mounts_of(definition: Option<&Arc<Definition>>) -> &[Mount] {
    definition.map_or(&[], |one| one.app.mounts())
}

/// The paths at which an app sees its own volumes, from the index `first` on.
fn own_paths(app: &App, first: usize) -> Paths {
    let mut paths = Paths::new();
    for (name, _) in app.persistent_volumes().into_iter().skip(first) {
        let mut volumes = app.container.iter().flat_map(|own| &own.volumes);
        let alias =
            volumes.find(|one| matches!(&one.source, VolumeSource::Host(of) if *of == name));
        paths.insert(alias.map_or(name, |one| one.container_path.clone()));
    }
    paths
}

impl Survey {
    /// Pairs the volumes that have no partner yet, and for which `keys` returns a common key.
    fn pair_by(&mut self, keys: &dyn Fn(&PathId, &Paths) -> Vec<String>) {
        let renames = self.renames.iter();
        let mut taken: BTreeSet<PathId> = renames.clone().map(|one| one.from.clone()).collect();
        let served: BTreeSet<PathId> = renames.map(|one| one.to.clone()).collect();
        let mut by_key: BTreeMap<String, Vec<&PathId>> = BTreeMap::new();
        for (owner, left) in self.left.iter().rev() {
            for key in keys(owner, &left.paths) {
                by_key.entry(key).or_default().push(owner);
            }
        }
        for (to, paths) in self.empty.iter().filter(|(to, _)| !served.contains(*to)) {
            for key in keys(to, paths) {
                let Some(owners) = by_key.get_mut(&key) else {
                    continue;
                };
                let mut candidates = core::iter::from_fn(|| owners.pop());
                if let Some(from) = candidates.find(|from| taken.insert((*from).clone())) {
                    let (from, to) = (from.clone(), to.clone());
                    self.renames.push(LikelyRename { from, to });
                    break;
                }
            }
        }
    }

    fn finish(mut self, may_start_empty: &BTreeSet<PathId>) -> DataChanges {
        self.pair_by(&|owner, _| Vec::from_iter(owner.parts().next_back().map(String::from)));
        self.pair_by(&|_, paths| paths.iter().cloned().collect());
        if self.left.len() == 1 && self.empty.len() == 1 {
            self.pair_by(&|_, _| vec![String::new()]);
        }
        let leaves_named = self.left.keys().any(PathId::is_named_volume);
        let mut changes = DataChanges {
            renames: self.renames,
            ..DataChanges::default()
        };
        for (owner, paths) in self.empty {
            let needs_order = !self.left.is_empty() && (leaves_named || owner.is_named_volume());
            if needs_order && !may_start_empty.contains(&owner) {
                changes.unconfirmed.insert(owner.clone());
            }
            changes.start_empty.push(EmptyVolume { owner, paths });
        }
        changes.left_behind.extend(self.left.into_values());
        changes
    }
}

impl Services {
    /// Describes what a valid change does to data, before it is applied.
    pub(in crate::scheduler) fn data_changes(
        &self,
        changes: &[Change],
        proposal: &Proposal,
        may_start_empty: &BTreeSet<PathId>,
    ) -> DataChanges {
        let mut survey = Survey::default();
        // The app or the volume is created again for the data that the user has named.
        if matches!(changes, [Change::Attach { .. }]) {
            return DataChanges::default();
        }
        for app in &proposal.apps {
            self.survey_own_volumes(changes, app, &mut survey);
        }
        if proposal.concerns_named_volumes() {
            self.survey_named_volumes(proposal, &mut survey);
        }
        survey.finish(may_start_empty)
    }

    /// Adds the owner to what is left behind, unless it has no reservation.
    fn leave(&self, owner: &PathId, paths: Paths, fate: DataFate, survey: &mut Survey) {
        if let Some(left) = survey.left.get_mut(owner) {
            return left.paths.extend(paths);
        }
        let mut copies = Vec::new();
        for (key, agent) in self
            .services
            .get(owner)
            .iter()
            .flat_map(|one| one.reservations())
        {
            copies.push((Arc::clone(key), agent.hostname.clone()));
        }
        if !copies.is_empty() {
            let left = LeftVolume {
                owner: Owner::from(owner.clone()),
                copies,
                paths,
                fate,
            };
            survey.left.insert(owner.clone(), left);
        }
    }

    /// Whether the owner waits for a user to choose among existing copies of its data.
    fn is_disputed(&self, owner: &PathId) -> bool {
        let hold = self.volumes.hold_of_volumes(owner);
        matches!(hold, Some(DataHold::Disputed { .. }))
    }

    fn survey_own_volumes(&self, changes: &[Change], app: &AppDifference, survey: &mut Survey) {
        let before = app.before.as_ref().map(|one| &*one.app);
        let after = app.after.as_ref().map(|one| &*one.app);
        if let Some(before) = before.filter(|before| before.is_resident()) {
            let time = self.shared.config.keep_volumes;
            let fate = match after {
                None if time.is_zero() => Some(DataFate::Deleted),
                None => Some(DataFate::KeptFor(time)),
                Some(after) if after.has_mounts() => Some(DataFate::KeptIndefinitely),
                Some(_) => None,
            };
            if let Some(fate) = fate {
                self.leave(&app.id, own_paths(before, 0), fate, survey);
            }
        }
        let Some(after) = after.filter(|after| after.is_resident()) else {
            return;
        };
        let undone = self.deployments.undone_by(changes);
        let returns = undone.is_some_and(|plan| self.volumes.has_kept_since(&app.id, plan.version));
        let added = own_paths(
            after,
            before.map_or(0, |app| app.persistent_volumes().len()),
        );
        if !added.is_empty() && !returns && !self.is_disputed(&app.id) {
            survey.empty.insert(app.id.clone(), added);
        }
    }

    fn is_empty_volume(&self, id: &PathId) -> bool {
        let site = self.shared.named.site(&id.shown());
        site.is_none_or(|site| site.is_blank) && !self.is_disputed(id)
    }

    fn survey_named_volumes(&self, proposal: &Proposal, survey: &mut Survey) {
        for volume in &proposal.volumes {
            if volume.after.is_none() {
                self.leave(&volume.id, Paths::new(), DataFate::KeptIndefinitely, survey);
            } else if volume.before.is_none() && self.is_empty_volume(&volume.id) {
                survey.empty.insert(volume.id.clone(), Paths::new());
            }
        }
        // The mounts that the change removes without putting another volume at their path, each
        // with whether its app continues without that volume.
        let mut dropped = Vec::new();
        // The volumes that get a new mount, each with whether any of those can write.
        let mut gained: BTreeMap<&str, bool> = BTreeMap::new();
        for app in &proposal.apps {
            let before = mounts_of(app.before.as_ref());
            let after = mounts_of(app.after.as_ref());
            let has = |all: &[Mount], mount: &Mount| {
                let mut all = all.iter();
                all.any(|one| {
                    one.volume == mount.volume && one.container_path == mount.container_path
                })
            };
            for mount in after.iter().filter(|mount| !has(before, mount)) {
                *gained.entry(&mount.volume).or_default() |= !mount.read_only;
                if let Some(id) = PathId::of_volume_name(&mount.volume)
                    && self.is_empty_volume(&id)
                {
                    let paths = survey.empty.entry(id).or_default();
                    paths.insert(mount.container_path.clone());
                }
            }
            for mount in before.iter().filter(|mount| !has(after, mount)) {
                let successor = after
                    .iter()
                    .find(|one| one.container_path == mount.container_path);
                match successor {
                    Some(successor) => self.survey_switch(mount, successor, survey),
                    None => {
                        let is_mounted = after.iter().any(|one| one.volume == mount.volume);
                        dropped.push((mount, app.after.is_some() && !is_mounted));
                    }
                }
            }
        }
        let layout = Layout::new(&self.catalog, &proposal.apps);
        let empty_paths: Paths = survey.empty.values().flatten().cloned().collect();
        for (mount, continues_without) in dropped {
            let Some(id) = PathId::of_volume_name(&mount.volume) else {
                continue;
            };
            // A removed app may continue under another name, on this volume or on an empty one.
            let has_successor = gained
                .get(&*mount.volume)
                .is_some_and(|writes| *writes || mount.read_only);
            let may_be_replaced = empty_paths.contains(&mount.container_path)
                || (!survey.empty.is_empty() && layout.apps_of(&mount.volume).is_empty());
            let is_replaced = may_be_replaced && !has_successor;
            if continues_without || is_replaced || survey.left.contains_key(&id) {
                let paths = Paths::from([mount.container_path.clone()]);
                self.leave(&id, paths, DataFate::StaysDefined, survey);
            }
        }
    }

    /// Records that an app's path gets another volume.
    fn survey_switch(&self, before: &Mount, after: &Mount, survey: &mut Survey) {
        let from = PathId::of_volume_name(&before.volume);
        let Some((from, to)) = from.zip(PathId::of_volume_name(&after.volume)) else {
            return;
        };
        let paths = Paths::from([before.container_path.clone()]);
        self.leave(&from, paths, DataFate::StaysDefined, survey);
        let rename = LikelyRename { from, to };
        if survey.left.contains_key(&rename.from) && !survey.renames.contains(&rename) {
            survey.renames.push(rename);
        }
    }
}

fn describe(owner: &PathId) -> String {
    if owner.is_named_volume() {
        format!("the volume {}", owner.shown())
    } else {
        format!("the volume of {owner}")
    }
}

impl DataChanges {
    /// Says that the volume of `owner` starts empty while data is left behind, and how to keep it.
    fn explain(&self, owner: &PathId) -> Option<String> {
        let rename = self.renames.iter().find(|one| one.to == *owner);
        let mut all = self.left_behind.iter();
        let left = all.find(|left| rename.is_none_or(|one| one.from == *left.owner.id()))?;
        let fate = match left.fate {
            DataFate::StaysDefined | DataFate::KeptIndefinitely => "which stays until it is wiped",
            DataFate::KeptFor(_) => "which is deleted when its keep time ends",
            DataFate::Deleted => "which is deleted",
        };
        let from = left.owner.to_string();
        let to = owner.shown();
        let remedy = if owner.is_named_volume() && left.owner.volume().is_some() {
            format!("first run `tepui volumes rename {from} {to}`")
        } else if owner.is_named_volume() {
            format!("first run `tepui volumes convert {from} --name {to}`")
        } else if left.owner.volume().is_some() {
            format!("mount {from} instead")
        } else {
            let group = left.owner.id().ancestors().find(|group| {
                let rest = to.strip_prefix(*group);
                rest.is_some_and(|rest| rest.starts_with('/'))
            });
            let group = group.unwrap_or_default().trim_end_matches('/');
            let app = left.owner.id().parts().next_back().unwrap_or_default();
            format!(
                "keep the id {from}, or first run `tepui volumes convert {from} --name \
                 {group}/{app}-data` and mount that volume in {to}"
            )
        };
        Some(format!(
            "{} starts empty, and the change leaves {} behind, {fate}. To keep using that data, \
             {remedy}.",
            describe(owner),
            describe(left.owner.id())
        ))
    }

    /// The warnings for clients that do not show these lists.
    pub(in crate::scheduler) fn hints(&self) -> Vec<String> {
        let mut hints = Vec::new();
        for empty in self.start_empty.iter().take(MESSAGES_MAX) {
            let owner = &empty.owner;
            let is_own = |left: &LeftVolume| left.owner.app().is_some();
            let needs_no_order = !owner.is_named_volume() && self.left_behind.iter().all(is_own);
            if (needs_no_order || self.unconfirmed.contains(owner))
                && let Some(text) = self.explain(owner)
            {
                hints.push(format!("{}: {text}", owner.shown()));
            }
        }
        hints
    }

    /// Refuses a change that needs a further order.
    pub(in crate::scheduler) fn check(&self) -> Result<(), Error> {
        let mut problems = Vec::new();
        for owner in self.unconfirmed.iter().take(MESSAGES_MAX) {
            let text = self.explain(owner).unwrap_or_default();
            let message = format!(
                "Nothing was changed, because {text} To start empty, add `--start-empty {}`.",
                owner.shown()
            );
            problems.push(Problem::new("/volumes", message));
        }
        if problems.is_empty() {
            Ok(())
        } else {
            Err(Error::Invalid(problems))
        }
    }
}
