//! What the manual says about a new definition of the site: whether it is refused, and which
//! volumes its preview names.

use super::{
    AppSpec, CopyState, MountSpec, OWN_PATH, Owner, STEP, SiteFile, SiteView, Storage, Usage,
    VolumeSpec,
};
use std::collections::BTreeSet;

/// The expected response to a new definition.
#[derive(Clone, Debug, Default)]
pub struct Expectation {
    /// Why the definition must be refused.
    pub problem: Option<&'static str>,
    /// Whether the manual leaves open if the definition is valid.
    pub may_be_invalid: bool,
    /// The owners that the preview must name as left behind.
    pub left: BTreeSet<Owner>,
    /// The volumes that lose a mount. The preview may name them as left behind too.
    pub unmounted: BTreeSet<Owner>,
    /// The owners that are newly defined or mounted. The preview must name those without data.
    pub added: BTreeSet<Owner>,
}

fn volume(name: &str) -> Owner {
    Owner::Volume(name.to_owned())
}

fn mounts_of<'a>(file: &'a SiteFile, app: &str) -> &'a [MountSpec] {
    file.apps.get(app).map_or(&[], AppSpec::mounts)
}

fn has(all: &[MountSpec], mount: &MountSpec) -> bool {
    let mut all = all.iter();
    all.any(|one| one.volume == mount.volume && one.path == mount.path)
}

/// Whether one app is the step, and the other one awaits it, and so can stop for it.
pub(super) fn take_turns(one: &str, other: &str) -> bool {
    matches!((one, other), (STEP, "web") | ("web", STEP))
}

impl SiteFile {
    /// The first broken rule among those that depend on nothing else.
    #[must_use]
    pub fn problem(&self) -> Option<&'static str> {
        for app in self.apps.values() {
            for mount in app.mounts() {
                if !self.volumes.contains_key(&mount.volume) {
                    return Some("an app mounts a volume that is not defined");
                }
                if mount.usage == Usage::WritesAlone && app.instances > 1 {
                    return Some("several instances would write to a volume");
                }
            }
        }
        for (name, spec) in &self.volumes {
            let users = self.users(name);
            let running = users
                .iter()
                .filter(|(user, app)| app.instances > 0 || *user == STEP);
            let usages = running.filter_map(|(user, app)| Some((&***user, app.usage(name)?)));
            let usages = Vec::from_iter(usages);
            let has_rival = |(user, usage): &(&str, Usage)| {
                let mut others = usages.iter().filter(|(other, _)| other != user);
                others.any(|(other, own)| own.excludes(*usage) && !take_turns(user, other))
            };
            if usages.iter().any(has_rival) {
                return Some("several apps would write to a volume");
            }
            if let Some(app) = &spec.backup_app
                && users.iter().all(|(user, _)| *user != app)
            {
                return Some("the app of a backup command does not mount the volume");
            }
        }
        None
    }

    /// Whether the volume `to` has taken the place that `from` has in `before`.
    #[must_use]
    pub fn is_conversion_of(
        &self,
        before: &SiteFile,
        from: &Owner,
        to: &str,
        is_unsized: bool,
    ) -> bool {
        let name = from.name();
        let Some(new) = self.volumes.get(to) else {
            return false;
        };
        let is_volume_right = match (from, before.volumes.get(name)) {
            (Owner::App(_), _) => new.has_backups && new.size_mib.is_none() == is_unsized,
            (Owner::Volume(_), Some(old)) => {
                let size_mib = old.size_mib.filter(|_| !is_unsized);
                *new == VolumeSpec {
                    size_mib,
                    ..old.clone()
                }
            }
            (Owner::Volume(_), None) => true,
        };
        let is_app_right = |(app, old): (&String, &AppSpec)| {
            let mut mounts = old.mounts().to_vec();
            for mount in mounts.iter_mut().filter(|one| one.volume == name) {
                mount.volume = to.into();
            }
            if app == name {
                mounts.push(MountSpec {
                    volume: to.into(),
                    path: OWN_PATH.into(),
                    usage: Usage::WritesAlone,
                });
            }
            mounts.iter().all(|one| one.volume != to) || mounts_of(self, app) == mounts
        };
        is_volume_right && !self.volumes.contains_key(name) && before.apps.iter().all(is_app_right)
    }
}

impl SiteView {
    /// Predicts the response to `next`.
    #[must_use]
    pub fn expect(&self, next: &SiteFile) -> Expectation {
        let mut expected = Expectation::default();
        for (name, app) in &next.apps {
            let existed = self.file.apps.contains_key(name);
            let is_own = app.storage == Storage::Own;
            expected.may_be_invalid |= existed && is_own && !self.file.has_own_volume(name);
        }
        let mut unused = BTreeSet::new();
        for copy in &self.copies {
            // It is not shown which of two unused copies would return.
            expected.may_be_invalid |= copy.state == CopyState::Unused
                && matches!(copy.owner, Owner::Volume(_))
                && !unused.insert(&copy.owner);
        }
        expected.problem = next.problem();
        if !expected.may_be_invalid {
            let sizes = self.size_problem(next, &mut expected);
            expected.problem = (expected.problem.or(sizes))
                .or_else(|| self.limit_problem(next))
                .or_else(|| self.host_problem(next));
        }
        self.find_added(next, &mut expected);
        self.find_left(next, &mut expected);
        expected
    }

    fn size_problem(&self, next: &SiteFile, expected: &mut Expectation) -> Option<&'static str> {
        for (name, spec) in &next.volumes {
            let before = self.file.volumes.get(name).and_then(|one| one.size_mib);
            if let Some((size, before)) = spec.size_mib.zip(before)
                && size < before
            {
                let home = self.home(&volume(name));
                if home.is_some_and(|home| home.is_confirmed && size < home.size_mib) {
                    return Some("a volume would shrink");
                }
                expected.may_be_invalid = true;
            }
        }
        None
    }

    /// The size that counts against the limit, including that of unused volumes.
    fn total_mib(&self, file: &SiteFile) -> u64 {
        let mut total = 0;
        for name in super::VOLUME_NAMES {
            let wanted = file.volumes.get(name).map(|one| one.size_mib.unwrap_or(1));
            let reserved = self.home(&volume(name)).map(|home| home.size_mib);
            total += wanted.max(reserved).unwrap_or(0);
        }
        total
    }

    fn limit_problem(&self, next: &SiteFile) -> Option<&'static str> {
        let limit = self.limit_mib?;
        if next.volumes.values().any(|spec| spec.size_mib.is_none()) {
            return Some("a volume under a limit has no size");
        }
        let most = limit.max(self.total_mib(&self.file));
        (self.total_mib(next) > most).then_some("the volumes would exceed their limit")
    }

    fn host_problem(&self, next: &SiteFile) -> Option<&'static str> {
        let names = |app: &AppSpec| -> BTreeSet<String> {
            app.mounts().iter().map(|one| one.volume.clone()).collect()
        };
        for (name, app) in &next.apps {
            let before = self.file.apps.get(name);
            let is_same =
                before.is_some_and(|one| names(one) == names(app) && one.only_on == app.only_on);
            if is_same || app.mounts().is_empty() {
                continue;
            }
            let set = next.set_of(&Owner::App(name.clone()));
            let volumes = set.iter().filter(|one| matches!(one, Owner::Volume(_)));
            let homes = Vec::from_iter(volumes.filter_map(|one| self.home(one)));
            let Some(first) = homes.first() else {
                let apps = set.iter().filter(|one| matches!(one, Owner::App(_)));
                let hosts = apps.filter_map(|one| next.apps.get(one.name())?.only_on.as_ref());
                if BTreeSet::from_iter(hosts).len() > 1 {
                    return Some("the constraints of a new set need two hosts");
                }
                continue;
            };
            if homes.iter().any(|home| home.agent_id != first.agent_id) {
                return Some("a set would need two hosts");
            }
            let mut apps = set.iter().filter_map(|one| next.apps.get(one.name()));
            if apps.any(|app| app.only_on.is_some() && app.only_on != first.host) {
                return Some("a constraint rules out the host of a set");
            }
        }
        None
    }

    fn find_added(&self, next: &SiteFile, expected: &mut Expectation) {
        for name in next.volumes.keys() {
            if !self.file.volumes.contains_key(name) {
                expected.added.insert(volume(name));
            }
        }
        for (name, app) in &next.apps {
            if app.storage == Storage::Own && !self.file.has_own_volume(name) {
                expected.added.insert(Owner::App(name.clone()));
            }
            for mount in app.mounts() {
                if !has(mounts_of(&self.file, name), mount) {
                    expected.added.insert(volume(&mount.volume));
                }
            }
        }
    }

    fn find_left(&self, next: &SiteFile, expected: &mut Expectation) {
        let mut left = BTreeSet::new();
        for name in self.file.volumes.keys() {
            if !next.volumes.contains_key(name) {
                left.insert(volume(name));
            }
        }
        let all_mounts = next.apps.values().flat_map(AppSpec::mounts);
        let is_empty = |mount: &&MountSpec| {
            let owner = volume(&mount.volume);
            !self.file.volumes.contains_key(&mount.volume)
                && self.copies.iter().all(|copy| copy.owner != owner)
        };
        let empty_paths = BTreeSet::from_iter(all_mounts.filter(is_empty).map(|one| &one.path));
        for (name, app) in &self.file.apps {
            if app.storage == Storage::Own && !next.has_own_volume(name) {
                left.insert(Owner::App(name.clone()));
            }
            let after = mounts_of(next, name);
            for mount in app.mounts().iter().filter(|mount| !has(after, mount)) {
                expected.unmounted.insert(volume(&mount.volume));
                let is_switched = after.iter().any(|one| one.path == mount.path);
                // A renamed app may see an empty volume where its predecessor had this one.
                let is_replaced =
                    empty_paths.contains(&mount.path) && next.users(&mount.volume).is_empty();
                let goes_without =
                    (next.apps.get(name)).is_some_and(|one| one.usage(&mount.volume).is_none());
                if is_switched || is_replaced || goes_without {
                    left.insert(volume(&mount.volume));
                }
            }
        }
        left.retain(|owner| self.home(owner).is_some());
        expected.left = left;
    }
}
