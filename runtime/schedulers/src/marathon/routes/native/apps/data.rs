//! What a plan says about volumes and their data.

use crate::marathon::routes::rights::sees;
use std::collections::BTreeSet;
use tepui_api::change::words::apps::{
    DefinedVolume, EarlierData, EmptyData, LeftData, Part, Remark, VolumeChange,
};
use tepui_api::schedulers::named_volumes::group_of;
use tepui_apps::{
    App, Changed, DataFate, Effect, EmptyVolume, PathId, Plan, Retention, Services, VolumeState,
    VolumeView,
};
use tepui_process::access::Caller;

/// For how many empty volumes a plan looks for earlier data.
const SEARCHED_MAX: usize = 100;

/// The data that earlier changes have left behind, as far as the caller may see it.
#[derive(Default)]
pub struct Earlier {
    /// The named volumes that no group defines.
    unused: Vec<PathId>,
    /// The apps' own volumes that are kept or replaced.
    detached: Vec<VolumeView>,
}

impl Earlier {
    /// Runs in the scheduler's loop. Reads the volumes only if the plan's report needs them.
    pub fn read(services: &Services, plan: &Plan, caller: &Caller) -> Earlier {
        let starts_empty = plan
            .changed
            .iter()
            .any(|one| !one.data.start_empty.is_empty());
        let mut effects = plan.effects.iter();
        if !starts_empty && !effects.any(|effect| matches!(effect, Effect::Remove { .. })) {
            return Earlier::default();
        }
        let mut named = services.named_volumes();
        named.retain(|view| view.definition.is_none() && sees(caller, &view.id));
        let mut detached = services.volumes();
        detached.retain(|view| {
            let id = &view.definition.app.id;
            let is_detached = matches!(view.state, VolumeState::Kept | VolumeState::Replaced);
            is_detached && !id.is_named_volume() && sees(caller, id)
        });
        Earlier {
            unused: named.into_iter().map(|view| view.id).collect(),
            detached,
        }
    }

    /// A volume of the same group that the first half of a rename may have left behind.
    fn find(&self, empty: &EmptyVolume, changed: &Changed) -> Option<EarlierData> {
        let name = empty.owner.shown();
        let is_near = |id: &PathId| group_of(&id.shown()) == group_of(&name);
        // A volume that this change defines again is no candidate.
        let is_defined = |id: &PathId| changed.volumes.iter().any(|one| one.id == *id);
        let mut unused = self.unused.iter();
        if empty.owner.is_named_volume()
            && let Some(id) = unused.find(|id| is_near(id) && !is_defined(id))
        {
            return Some(EarlierData::Unused(id.clone()));
        }
        let similar = self.detached.iter().filter(|view| {
            let app = &view.definition.app;
            let needs_decision = matches!(
                view.retention,
                Retention::Disputed | Retention::Lost | Retention::Returned(_)
            );
            let is_kept = view.state == VolumeState::Kept && !needs_decision;
            is_kept && is_near(&app.id) && has_same_paths(app, empty)
        });
        let found =
            similar.max_by_key(|view| (view.definition.app.id.as_str() == name, view.kept))?;
        Some(EarlierData::Kept {
            app: found.definition.app.id.clone(),
            id: found.key.to_string(),
        })
    }

    /// Adds what becomes of the data of an app that is destroyed.
    pub fn add_fate(
        &self,
        part: &mut Part,
        app: &App,
        changed: &Changed,
        wipe: bool,
        reclaims_early: bool,
    ) {
        let mut left = changed.data.left_behind.iter();
        let own = left.find(|left| *left.owner.id() == app.id);
        part.remarks.extend(match own.map(|left| left.fate) {
            Some(DataFate::KeptFor(time)) => Some(Remark::VolumesKept {
                seconds: time.as_secs(),
                reclaims_early,
            }),
            Some(DataFate::Deleted) if wipe => Some(Remark::VolumesWiped),
            Some(DataFate::Deleted) => Some(Remark::VolumesNotKept),
            _ => None,
        });
        let replaced = self
            .detached
            .iter()
            .filter(|view| view.state == VolumeState::Replaced && view.definition.app.id == app.id);
        match replaced.count() {
            0 => {}
            count => part.remarks.push(Remark::ReplacedVolumesStay(count)),
        }
        part.data.staying = app.mounted_volumes().into_iter().collect();
    }
}

/// Whether the volumes of `kept` have the paths of a new one. The short form names a volume's
/// directory after the end of its path, so only the ends are compared.
fn has_same_paths(kept: &App, empty: &EmptyVolume) -> bool {
    fn end(path: &str) -> Option<&str> {
        path.trim_end_matches('/').rsplit('/').next()
    }
    let volumes = kept.persistent_volumes();
    let old = BTreeSet::from_iter(volumes.iter().map(|(path, _)| end(path)));
    !old.is_empty() && old == empty.paths.iter().map(|path| end(path)).collect()
}

/// Adds each effect on data to the part that `index_of` returns for its owner.
pub fn add(
    parts: &mut [Part],
    changed: &Changed,
    earlier: &Earlier,
    index_of: &dyn Fn(&PathId) -> usize,
) {
    for volume in &changed.volumes {
        let change = match (&volume.before, &volume.after) {
            (_, None) => VolumeChange::Remove,
            (None, Some(after)) => VolumeChange::Add(after.size_mib),
            (Some(before), Some(after)) => VolumeChange::Change {
                from: before.size_mib,
                to: after.size_mib,
            },
        };
        let name = volume.id.shown();
        let data = &mut parts[index_of(&volume.id)].data;
        data.defined.push(DefinedVolume { name, change });
    }
    let data = &changed.data;
    for left in &data.left_behind {
        let hosts = BTreeSet::from_iter(left.copies.iter().map(|(_, host)| host));
        parts[index_of(left.owner.id())].data.left.push(LeftData {
            owner: left.owner.id().clone(),
            paths: left.paths.iter().cloned().collect(),
            hosts: hosts.into_iter().cloned().collect(),
            copies: left.copies.len(),
            fate: left.fate,
        });
    }
    let renamed = BTreeSet::from_iter(data.renames.iter().map(|one| &one.to));
    for (index, empty) in data.start_empty.iter().enumerate() {
        // The scheduler's hints already explain a rename within this change.
        let is_searched = index < SEARCHED_MAX && !renamed.contains(&empty.owner);
        parts[index_of(&empty.owner)].data.empty.push(EmptyData {
            owner: empty.owner.clone(),
            paths: empty.paths.iter().cloned().collect(),
            needs_order: data.unconfirmed.contains(&empty.owner),
            earlier: is_searched.then(|| earlier.find(empty, changed)).flatten(),
        });
    }
}
