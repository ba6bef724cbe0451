//! Draws the next definition of the site, by editing the current one.

use super::draw::Operator;
use super::rules::take_turns;
use super::{
    AppSpec, MountSpec, OWN_PATH, Order, Overview, STEP, SiteFile, SiteOrder, Storage, Usage,
    VOLUME_NAMES, VolumeSpec,
};

/// The names of the apps that mount named volumes from the start.
const MOUNTING_APPS: [&str; 4] = ["db", "db2", "web", "view"];
/// The names of the apps that start with a volume of their own.
const OWNING_APPS: [&str; 2] = ["ledger", "ledger2"];
const PATHS: [&str; 2] = [OWN_PATH, "more"];

type Edit = fn(&mut Operator, &mut SiteFile, &Overview) -> Option<()>;

const EDITS: [Edit; 14] = [
    Operator::add_volume,
    Operator::add_volume,
    Operator::remove_volume,
    Operator::rename_volume,
    Operator::change_volume,
    Operator::change_volume,
    Operator::add_app,
    Operator::add_app,
    Operator::remove_app,
    Operator::rename_app,
    Operator::change_mounts,
    Operator::change_mounts,
    Operator::change_build,
    Operator::change_instances,
];

fn mount(volume: &str, path: &str, usage: Usage) -> MountSpec {
    MountSpec {
        volume: volume.to_owned(),
        path: path.to_owned(),
        usage,
    }
}

fn mounts_mut(app: &mut AppSpec) -> &mut [MountSpec] {
    match &mut app.storage {
        Storage::Mounts(mounts) => mounts,
        Storage::None | Storage::Own => &mut [],
    }
}

/// Corrects the mistakes that an edit may have made.
fn correct(file: &mut SiteFile) {
    let volumes = &mut file.volumes;
    let mut writers: Vec<(String, String, Usage)> = Vec::new();
    file.apps.retain(|own, app| {
        let Storage::Mounts(mounts) = &mut app.storage else {
            return true;
        };
        mounts.retain(|mount| volumes.contains_key(&mount.volume));
        for mount in mounts.iter_mut() {
            let mut others = writers.iter().filter(|(_, name, _)| *name == mount.volume);
            if others
                .any(|(other, _, usage)| usage.excludes(mount.usage) && !take_turns(own, other))
            {
                mount.usage = Usage::Reads;
            }
            if mount.usage == Usage::WritesAlone {
                app.instances = app.instances.min(1);
            }
        }
        writers.extend(
            mounts
                .iter()
                .map(|one| (own.clone(), one.volume.clone(), one.usage)),
        );
        !mounts.is_empty()
    });
    for (name, spec) in volumes {
        let app = spec.backup_app.as_ref().and_then(|app| file.apps.get(app));
        if app.is_none_or(|app| app.usage(name).is_none()) {
            spec.backup_app = None;
        }
    }
}

impl Operator {
    /// Draws the next definition of the site. If it has few apps, that is a complete new one.
    pub fn deploy_site(&mut self, overview: &Overview) -> Option<Order> {
        let mut file = overview.site.file.clone();
        if file.apps.len() < 3 {
            file = self.first_file(overview);
        } else if let Some(app) = file.apps.values_mut().find(|app| app.is_broken) {
            app.is_broken = false;
        } else {
            for _ in 0..=self.rng.below(2) {
                let edit = self.pick(EDITS)?;
                edit(self, &mut file, overview);
            }
        }
        Some(self.deploy_file(file))
    }

    /// Changes or removes one app.
    pub(super) fn disturb_app(&mut self, name: &str, overview: &Overview) -> Option<Order> {
        let mut file = overview.site.file.clone();
        let app = file.apps.get_mut(name)?;
        match self.rng.below(4) {
            0 => return Some(Order::Site(SiteOrder::DestroyApp(name.to_owned()))),
            1 => app.build = self.next_build(),
            _ => app.instances = u32::from(app.instances == 0),
        }
        Some(self.deploy_file(file))
    }

    /// Defines, removes or mounts one volume.
    pub(super) fn disturb_volume(&mut self, name: &str, overview: &Overview) -> Option<Order> {
        let mut file = overview.site.file.clone();
        if !file.volumes.contains_key(name) {
            file.volumes.insert(name.into(), self.new_volume(overview));
        } else if self.rng.chance(1, 3) {
            file.volumes.remove(name);
        } else {
            let usage = self.usage();
            let app = self.new_app(Storage::Mounts(vec![mount(name, PATHS[0], usage)]));
            file.apps.insert(self.pick(MOUNTING_APPS)?.into(), app);
        }
        Some(self.deploy_file(file))
    }

    fn deploy_file(&mut self, mut file: SiteFile) -> Order {
        if self.has_step && !file.apps.contains_key(STEP) {
            let mut mounts = file.apps.get("web").map(|web| web.mounts().to_vec());
            // Such a step stops `web`.
            if self.rng.chance(1, 2) {
                let all = mounts.iter_mut().flatten();
                for mount in all.filter(|one| one.usage == Usage::Shares) {
                    mount.usage = Usage::WritesAlone;
                }
            }
            let storage = mounts
                .filter(|all| !all.is_empty())
                .map_or(Storage::None, Storage::Mounts);
            file.apps.insert(STEP.into(), self.new_app(storage));
        }
        if let Some(step) = file.apps.get_mut(STEP) {
            (step.instances, step.is_routed, step.only_on) = (0, false, None);
        }
        if self.rng.chance(5, 6) {
            correct(&mut file);
        }
        Order::Site(SiteOrder::Deploy {
            file,
            force: self.rng.chance(3, 4),
            start_empty: self.rng.chance(1, 2),
        })
    }

    fn first_file(&mut self, overview: &Overview) -> SiteFile {
        let mut file = overview.site.file.clone();
        for name in &VOLUME_NAMES[..3] {
            let spec = self.new_volume(overview);
            file.volumes.entry(String::from(*name)).or_insert(spec);
        }
        let mut of_db = vec![mount("data", PATHS[0], Usage::WritesAlone)];
        if self.rng.chance(1, 2) {
            of_db.push(mount("cache", PATHS[1], Usage::WritesAlone));
        }
        // Without an app, only jobs keep a volume from being wiped.
        let shared = if self.rng.chance(1, 4) {
            "logs"
        } else {
            "files"
        };
        let spec = self.new_volume(overview);
        file.volumes.entry(shared.into()).or_insert(spec);
        let mut of_web = vec![mount(shared, PATHS[0], Usage::Shares)];
        if self.rng.chance(1, 4) {
            of_web.push(mount("data", PATHS[1], Usage::Reads));
        }
        let apps = [
            ("db", 1, Storage::Mounts(of_db)),
            ("web", 2, Storage::Mounts(of_web)),
            ("ledger", 1, Storage::Own),
            ("front", 3, Storage::None),
            ("worker", 2, Storage::None),
            ("proxy", 1, Storage::None),
        ];
        for (name, instances, storage) in apps {
            let mut app = self.new_app(storage);
            app.instances = instances;
            if app.storage == Storage::None {
                app.is_routed = name != "worker";
            }
            if name != "proxy" || self.rng.chance(1, 4) {
                file.apps.entry(name.into()).or_insert(app);
            }
        }
        file
    }

    fn new_app(&mut self, storage: Storage) -> AppSpec {
        AppSpec {
            build: self.next_build(),
            is_broken: false,
            instances: 1,
            is_routed: self.rng.chance(1, 3),
            only_on: None,
            storage,
        }
    }

    fn new_volume(&mut self, overview: &Overview) -> VolumeSpec {
        let unsized_of_ten = match overview.site.limit_mib {
            Some(_) => 1,
            None => 5,
        };
        let size = 10 + self.rng.below(10);
        VolumeSpec {
            size_mib: (!self.rng.chance(unsized_of_ten, 10)).then_some(size),
            has_backups: self.rng.chance(2, 3),
            backup_app: None,
        }
    }

    fn usage(&mut self) -> Usage {
        [Usage::Reads, Usage::Shares, Usage::WritesAlone][self.rng.below(3) as usize]
    }

    fn free_name(&mut self, file: &SiteFile) -> Option<String> {
        let names = VOLUME_NAMES.into_iter().map(String::from);
        self.pick(names.filter(|name| !file.volumes.contains_key(name)))
    }

    fn add_volume(&mut self, file: &mut SiteFile, overview: &Overview) -> Option<()> {
        let name = self.free_name(file)?;
        file.volumes.insert(name, self.new_volume(overview));
        Some(())
    }

    fn remove_volume(&mut self, file: &mut SiteFile, _: &Overview) -> Option<()> {
        let name = self.pick(file.volumes.keys())?.clone();
        file.volumes.remove(&name).map(drop)
    }

    /// Gives the apps of a volume another one, and may rename an app too.
    fn rename_volume(&mut self, file: &mut SiteFile, overview: &Overview) -> Option<()> {
        let from = self.pick(file.volumes.keys())?.clone();
        let to = self.free_name(file)?;
        file.volumes.insert(to.clone(), file.volumes[&from].clone());
        if self.rng.chance(1, 2) {
            file.volumes.remove(&from);
        }
        for mount in file.apps.values_mut().flat_map(mounts_mut) {
            if mount.volume == from {
                mount.volume.clone_from(&to);
            }
        }
        if self.rng.chance(1, 2) {
            self.rename_app(file, overview)?;
        }
        Some(())
    }

    fn change_volume(&mut self, file: &mut SiteFile, _: &Overview) -> Option<()> {
        let name = self.pick(file.volumes.keys())?.clone();
        let user = self.pick(file.users(&name)).map(|(app, _)| app.clone());
        let spec = file.volumes.get_mut(&name)?;
        match self.rng.below(6) {
            0 => spec.size_mib = None,
            1 => spec.size_mib = spec.size_mib.map(|size| (size - 1).max(2)),
            2 | 3 => spec.size_mib = Some(spec.size_mib.unwrap_or(5) + 1 + self.rng.below(12)),
            _ => {
                spec.has_backups = self.rng.chance(4, 5);
                spec.backup_app = user.filter(|_| spec.has_backups);
            }
        }
        Some(())
    }

    fn add_app(&mut self, file: &mut SiteFile, _: &Overview) -> Option<()> {
        let has_own = OWNING_APPS.iter().any(|name| file.has_own_volume(name));
        let (name, storage) = if !has_own && self.rng.chance(2, 3) {
            (self.pick(OWNING_APPS)?, Storage::Own)
        } else {
            let volume = self.pick(file.volumes.keys())?;
            let mounts = vec![mount(volume, PATHS[0], self.usage())];
            (self.pick(MOUNTING_APPS)?, Storage::Mounts(mounts))
        };
        file.apps.insert(name.into(), self.new_app(storage));
        Some(())
    }

    fn app_with_data(&mut self, file: &SiteFile) -> Option<String> {
        let apps = file.apps.iter();
        let (name, _) = self.pick(apps.filter(|(_, app)| app.storage != Storage::None))?;
        Some(name.clone())
    }

    fn remove_app(&mut self, file: &mut SiteFile, _: &Overview) -> Option<()> {
        let name = self.app_with_data(file)?;
        file.apps.remove(&name).map(drop)
    }

    fn rename_app(&mut self, file: &mut SiteFile, _: &Overview) -> Option<()> {
        let from = self.app_with_data(file)?;
        let names = match file.has_own_volume(&from) {
            true => &OWNING_APPS[..],
            false => &MOUNTING_APPS[..],
        };
        let to = self.pick(names.iter().filter(|name| !file.apps.contains_key(**name)))?;
        let app = file.apps.remove(&from)?;
        file.apps.insert(String::from(*to), app).map(drop)
    }

    fn change_mounts(&mut self, file: &mut SiteFile, overview: &Overview) -> Option<()> {
        let name = self.app_with_data(file)?;
        let volume = self.pick(file.volumes.keys())?.clone();
        let app = file.apps.get_mut(&name)?;
        let mut mounts = app.mounts().to_vec();
        match (self.rng.below(6), &mut mounts[..]) {
            (0, [_, ..]) if app.only_on.is_none() => {
                app.only_on = Some(self.pick(&overview.hosts)?.name.clone());
            }
            (1 | 2, [first, ..]) => first.usage = self.usage(),
            (3, [_, _]) => mounts.truncate(1),
            _ => {
                let path = self.pick(PATHS)?;
                mounts.retain(|one| one.path != path);
                mounts.push(mount(&volume, path, self.usage()));
                app.only_on = None;
            }
        }
        app.storage = Storage::Mounts(mounts);
        Some(())
    }

    fn change_build(&mut self, file: &mut SiteFile, _: &Overview) -> Option<()> {
        let app = self.pick(file.apps.values_mut())?;
        app.build = self.next_build();
        app.is_broken = self.rng.chance(1, 5);
        Some(())
    }

    fn change_instances(&mut self, file: &mut SiteFile, _: &Overview) -> Option<()> {
        let apps = file.apps.iter_mut().filter(|(name, _)| *name != "proxy");
        let (name, app) = self.pick(apps)?;
        app.instances = match self.pick([0, 1, 2, 2, 3])? {
            count if OWNING_APPS.contains(&name.as_str()) => count.min(1),
            count => count,
        };
        Some(())
    }
}
