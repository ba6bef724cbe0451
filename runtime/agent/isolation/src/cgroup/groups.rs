//! Detects the host's cgroup support, and manages the cgroups of all containers.

use super::Error;
use super::device::Device;
use super::device_program::DevicePrograms;
use super::directory::{Directory, make, names};
use super::files::{try_write, write};
use super::group::Group;
use super::hierarchy::{Controller, Hierarchy, Version, hierarchies};
use super::idle;
use super::limits::Limits;
use super::root::{CONTROLLERS_2, Intent, check_name, enable, enable_nested, root};
use super::service::tracking;
use rustix::fs::CWD;
use rustix::mount::{FsPickFlags, fsconfig_reconfigure, fsconfig_set_flag, fspick};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The controllers that limit containers.
const WANTED: [Controller; 5] = [
    Controller::Cpu,
    Controller::Memory,
    Controller::Pids,
    Controller::Devices,
    Controller::Io,
];

/// Empty cgroups are removed once they are this old. A newer one may belong to a container that is
/// starting.
const UNUSED_MAX: Duration = Duration::from_secs(3_600);

/// The parent cgroups of all containers, one in each hierarchy.
#[derive(Clone, Debug)]
pub struct Groups {
    /// The directories with the cgroups of all containers. The first one tracks processes.
    directories: Vec<Directory>,
    missing: BTreeMap<Controller, String>,
    programs: Option<Arc<DevicePrograms>>,
    unified: Option<Hierarchy>,
    /// The cgroup that all containers share in systemd's v1 hierarchy. Without it, containers would
    /// stay in the agent's systemd service, and be killed when the service stops.
    outside: Option<Directory>,
}

impl Groups {
    /// Detects the host's controllers, and creates the parent cgroup `name` in every hierarchy
    /// where this process has permission to. Mesos uses the name `mesos`. Agents on the same host
    /// need different names.
    ///
    /// The parent is outside the agent's own cgroup, so that containers survive when the agent's
    /// systemd service stops. Only an unprivileged agent may have to create the parent inside its
    /// own cgroup.
    #[must_use]
    pub fn find(name: &str) -> Groups {
        Groups::with(name, Intent::Prepare)
    }

    /// What [`Groups::missing`] would return after [`Groups::find`]. Changes nothing.
    #[must_use]
    pub fn survey(name: &str) -> BTreeMap<Controller, String> {
        Groups::with(name, Intent::Survey).missing
    }

    fn with(name: &str, intent: Intent) -> Groups {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let mounts = read("/proc/self/mountinfo");
        let found = hierarchies(&mounts, &read("/proc/self/cgroup"));
        let mut groups = Groups {
            directories: Vec::new(),
            missing: BTreeMap::new(),
            programs: None,
            unified: None,
            outside: None,
        };
        if let Err(error) = check_name(name) {
            groups.missing = WANTED.map(|wanted| (wanted, error.to_string())).into();
            return groups;
        }
        let unified = found.iter().find(|found| found.version == Version::Two);
        let legacy = found.iter().filter(|found| found.version == Version::One);
        for hierarchy in unified.into_iter().chain(legacy) {
            groups.add(hierarchy, name, intent);
        }
        groups.add_device_programs(name, &mounts, intent);
        let mut of_systemd = tracking().into_iter();
        let of_systemd = of_systemd.find(|found| found.version == Version::One);
        let outside = of_systemd.and_then(|found| root(&found, name, intent).ok());
        groups.outside = outside.map(|path| Directory {
            path,
            version: Version::One,
            controllers: Vec::new(),
        });
        for wanted in WANTED {
            if !groups
                .directories
                .iter()
                .any(|directory| directory.has(wanted))
            {
                let reason = groups.missing.entry(wanted);
                reason.or_insert_with(|| format!("this host has no controller '{wanted}'"));
            } else {
                groups.missing.remove(&wanted);
            }
        }
        groups
    }

    /// Creates the parent cgroup for containers in a hierarchy, unless the hierarchy offers nothing
    /// that is still needed.
    fn add(&mut self, hierarchy: &Hierarchy, name: &str, intent: Intent) {
        let by_2 = self.is_tracked_by_2();
        // A controller is needed unless an earlier hierarchy provides it. With cgroup v2, CPU
        // accounting and the freezer are never needed: v2 measures CPU time and kills processes
        // without any controller.
        let is_needed = |wanted: &Controller| {
            let tracks = matches!(wanted, Controller::CpuAccounting | Controller::Freezer);
            let has = self
                .directories
                .iter()
                .any(|directory| directory.has(*wanted));
            !(has || by_2 && tracks)
        };
        let mut controllers = hierarchy.controllers.clone();
        if hierarchy.version == Version::One && !controllers.iter().any(is_needed) {
            return;
        }
        let path = match root(hierarchy, name, intent) {
            Ok(path) => path,
            Err(error) => {
                let controls = match hierarchy.version {
                    Version::One => &controllers[..],
                    Version::Two => &CONTROLLERS_2,
                };
                let refused = controls
                    .iter()
                    .map(|controller| (*controller, error.clone()));
                self.missing.extend(refused);
                return;
            }
        };
        if hierarchy.version == Version::Two {
            controllers = enable(&path, intent, &mut self.missing);
            self.unified = Some(hierarchy.clone());
        } else if intent == Intent::Prepare && controllers.contains(&Controller::Memory) {
            // Without this setting, old kernels do not count the memory of nested cgroups towards
            // their parent. New kernels always do.
            let _ = try_write(&path.join("memory.use_hierarchy"), "1");
        }
        let directory = Directory {
            path,
            version: hierarchy.version,
            controllers,
        };
        // Without cgroup v2, the freezer tracks processes, because it can stop and kill them.
        if directory.has(Controller::Freezer) && !by_2 {
            self.directories.insert(0, directory);
        } else {
            self.directories.push(directory);
        }
    }

    /// The parent of all containers in cgroup v2, if the host has that.
    #[must_use]
    pub fn parent_in_2(&self) -> Option<PathBuf> {
        let tracker = self.directories.first().filter(|_| self.is_tracked_by_2());
        tracker.map(|directory| directory.path.clone())
    }

    fn is_tracked_by_2(&self) -> bool {
        let tracker = self.directories.first();
        tracker.is_some_and(|directory| directory.version == Version::Two)
    }

    /// Sets up device restrictions for cgroup v2, which uses BPF programs instead of a controller.
    fn add_device_programs(&mut self, name: &str, mounts: &str, intent: Intent) {
        let has_devices = |directory: &Directory| directory.has(Controller::Devices);
        if self.directories.iter().any(has_devices) || !self.is_tracked_by_2() {
            return;
        }
        let found = match intent {
            Intent::Prepare => DevicePrograms::find(name, mounts).map(Some),
            Intent::Survey => DevicePrograms::try_to_load().map(|()| None),
        };
        match found {
            Ok(programs) => {
                self.programs = programs.map(Arc::new);
                self.directories[0].controllers.push(Controller::Devices);
            }
            Err(error) => {
                self.missing.insert(Controller::Devices, error);
            }
        }
    }

    /// Whether the host lets this process create cgroups at all.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        !self.directories.is_empty()
    }

    /// Why containers cannot be limited by this controller; `None` if they can.
    #[must_use]
    pub fn missing(&self, controller: Controller) -> Option<&str> {
        self.missing.get(&controller).map(String::as_str)
    }

    /// Creates the cgroup of a container, and applies those of its limits for which the host has
    /// controllers.
    ///
    /// # Errors
    /// If a system call fails, a container with this id is running, or the devices cannot be
    /// restricted. Nothing is left behind in these cases.
    pub fn create(&self, id: &str, limits: &Limits) -> Result<Group, Error> {
        check_name(id)?;
        if !self.is_usable() {
            let reason = self
                .missing
                .values()
                .next()
                .map_or("the host has none", String::as_str);
            return Err(Error::Unavailable(reason.to_owned()));
        }
        let mut group = self.named(id);
        // If the id is in use, keep that cgroup, so that `fill` refuses it.
        if !group.is_populated() {
            let is_idle = |parent: &Directory| {
                // The agent may lack permission to create the idle parent. The container then still
                // yields to the other containers.
                limits.revocable && idle::prepare(parent).is_ok()
            };
            let previous = std::mem::replace(&mut group, self.placed(id, is_idle));
            if previous != group {
                previous.remove()?;
            }
        }
        // Recreate the shared cgroup if necessary. systemd removes empty cgroups, so it may have
        // disappeared since the last container exited.
        let outside = self
            .outside
            .iter()
            .filter(|directory| make(&directory.path).is_ok());
        group.shared.extend(outside.map(Directory::entry));
        self.fill(group, Some(limits))
    }

    /// Creates the cgroup of a nested container inside its parent's. Without `limits`, the
    /// container shares its parent's limits.
    ///
    /// # Errors
    /// As for [`Groups::create`]. Also fails if `limits` are given but the parent has no limits of
    /// its own.
    pub fn create_nested(
        &self,
        outer: &Group,
        id: &str,
        limits: Option<&Limits>,
    ) -> Result<Group, Error> {
        check_name(id)?;
        let mut controllers = self
            .directories
            .iter()
            .flat_map(|directory| &directory.controllers);
        let shares = controllers.any(|controller| outer.with(*controller).is_none());
        if shares && limits.is_some() {
            return Err(Error::ParentWithoutLimits(id.to_owned()));
        }
        let mut nested = Group {
            directories: Vec::new(),
            shared: outer.shared.clone(),
            device_program: None,
        };
        for (index, directory) in outer.directories.iter().enumerate() {
            let mut own = directory.nested(id);
            if limits.is_some() {
                enable_nested(directory).map_err(Error::Create)?;
            } else if index == 0 {
                own.controllers.clear();
            } else {
                nested.shared.push(directory.entry());
                continue;
            }
            nested.directories.push(own);
        }
        self.fill(nested, limits)
    }

    /// Creates the directories of a cgroup and sets its limits.
    fn fill(&self, mut group: Group, limits: Option<&Limits>) -> Result<Group, Error> {
        if group.is_populated() {
            let path = group
                .directories
                .first()
                .map(|directory| directory.path.display());
            let path = path.map(|path| path.to_string()).unwrap_or_default();
            return Err(Error::InUse(path));
        }
        let created = group.directories.iter().try_for_each(|directory| {
            directory.create()?;
            limits.map_or(Ok(()), |limits| limits.apply(directory, true))
        });
        let devices = limits.and_then(|limits| limits.devices.as_ref());
        let restricted = created.and_then(|()| match devices {
            Some(devices) => self.restrict(&group, devices),
            None => Ok(None),
        });
        match restricted {
            Ok(program) => {
                group.device_program = program;
                Ok(group)
            }
            Err(error) => {
                // Report the original error rather than one from the cleanup.
                let _ = group.remove();
                Err(Error::Create(error))
            }
        }
    }

    /// Restricts the devices of a cgroup with a BPF program, and returns the program's pin. Returns
    /// `None` on cgroup v1, where applying the limits has already restricted the devices.
    fn restrict(&self, group: &Group, devices: &[Device]) -> Result<Option<PathBuf>, String> {
        match (group.with(Controller::Devices), &self.programs) {
            (Some(directory), Some(programs)) => {
                programs.attach(&directory.path, devices).map(Some)
            }
            (Some(_), None) => Ok(None),
            (None, _) => {
                let reason = self.missing(Controller::Devices).unwrap_or_default();
                Err(format!(
                    "cannot restrict the devices of a container: {reason}"
                ))
            }
        }
    }

    /// Changes the devices of a running container from `previous` to `devices`. The container loses
    /// access to each previous device that is not in the new list, but files that it has already
    /// opened stay open.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn change_devices(
        &self,
        group: &Group,
        previous: &[Device],
        devices: &[Device],
    ) -> Result<(), Error> {
        let Some(directory) = group.with(Controller::Devices) else {
            return Ok(());
        };
        if let Some(programs) = &self.programs {
            return programs
                .attach(&directory.path, devices)
                .map(drop)
                .map_err(Error::Update);
        }
        let denied = previous.iter().filter(|device| !devices.contains(device));
        for device in denied {
            write(&directory.path.join("devices.deny"), &device.to_string())
                .map_err(Error::Update)?;
        }
        // The kernel propagates only denials to child cgroups. New nested containers inherit the
        // devices of their parent directory.
        let directories = [directory.path.clone(), directory.between()];
        for path in directories.iter().filter(|path| path.exists()) {
            for device in devices {
                write(&path.join("devices.allow"), &device.to_string()).map_err(Error::Update)?;
            }
        }
        Ok(())
    }

    /// The cgroup of this container, whether it exists or not.
    fn named(&self, id: &str) -> Group {
        self.placed(id, |parent| parent.path.join(id).is_dir())
    }

    /// The cgroup of a container. `is_idle` is called with the idle parent, and decides whether the
    /// cgroup is in that parent or in the usual one.
    fn placed(&self, id: &str, is_idle: impl Fn(&Directory) -> bool) -> Group {
        let child = |usual: &Directory| match idle::beside(usual) {
            Some(parent) if is_idle(&parent) => parent.child(id),
            _ => usual.child(id),
        };
        Group {
            directories: self.directories.iter().map(child).collect(),
            shared: Vec::new(),
            device_program: None,
        }
    }

    /// The parent of the containers with revocable CPUs. It is created with the first of them.
    fn idle_parent(&self) -> Option<Directory> {
        self.directories.iter().find_map(idle::beside)
    }

    /// The cgroups of all containers that are not nested, by their ids. A restarted agent stops
    /// those that it has no record of.
    #[must_use]
    pub fn all(&self) -> BTreeMap<String, Group> {
        let idle = self.idle_parent();
        let ids: BTreeSet<String> = self
            .directories
            .iter()
            .chain(&idle)
            .flat_map(|directory| names(&directory.path))
            .filter(|id| check_name(id).is_ok())
            .collect();
        let with_program = |id: String| {
            let mut group = self.named(&id);
            if let (Some(programs), Some(directory)) = (&self.programs, group.directories.first()) {
                group.device_program = programs.attached_to(&directory.path);
            }
            (id, group)
        };
        ids.into_iter().map(with_program).collect()
    }

    /// Removes old cgroups that contain no process. They are left over from agents whose work
    /// directories were deleted.
    pub fn sweep(&self) {
        for group in self.all().values() {
            if is_old(group) && !group.is_populated() {
                // Ignore errors: the removal fails if a process has entered the cgroup since the
                // check.
                let _ = group.remove();
            }
        }
        if let Some(programs) = &self.programs {
            programs.sweep();
        }
    }

    /// Removes the parent cgroups of all containers.
    ///
    /// # Errors
    /// If a container is still running.
    pub fn remove(&self) -> Result<(), Error> {
        if let Some((id, _)) = self.all().iter().find(|(_, group)| group.is_populated()) {
            return Err(Error::StillRunning(id.clone()));
        }
        let idle = self.idle_parent();
        let others = self.outside.iter().chain(&idle);
        others
            .chain(self.directories.iter().rev())
            .try_for_each(Directory::remove)
            .map_err(Error::Remove)?;
        self.programs
            .as_ref()
            .map_or(Ok(()), |programs| programs.remove())
            .map_err(Error::Remove)
    }

    /// Enables the host-wide cgroup v2 option `favordynmods`, which starts containers a few ms
    /// faster: processes can then enter a cgroup without waiting for all CPUs. Forks become
    /// slightly slower. The option lasts until the next boot. Returns whether it was off before.
    ///
    /// # Errors
    /// If the kernel is older than 6.0, or this process may not change the option.
    pub fn speed_up_entry(&self) -> Result<bool, Error> {
        let is_off = |found: &&Hierarchy| !found.options.iter().any(|one| one == "favordynmods");
        let Some(unified) = self.unified.as_ref().filter(is_off) else {
            return Ok(false);
        };
        let flags = FsPickFlags::FSPICK_CLOEXEC;
        let changed = fspick(CWD, &unified.mount_point, flags).and_then(|hierarchy| {
            // Pass the current mount options too, because the kernel disables any option that is
            // left out.
            let kept = unified
                .options
                .iter()
                .map(String::as_str)
                .filter(|option| !["rw", "ro", "seclabel"].contains(option));
            for option in kept.chain(["favordynmods"]) {
                fsconfig_set_flag(&hierarchy, option)?;
            }
            fsconfig_reconfigure(&hierarchy)
        });
        let path = unified.mount_point.display();
        changed.map_err(|error| {
            Error::Update(format!("cannot set 'favordynmods' for {path}: {error}"))
        })?;
        // Check whether the change took effect. Inside a cgroup namespace, as in a container, the
        // kernel silently ignores the options.
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        Ok(mounts.contains("favordynmods"))
    }
}

/// Whether the cgroup is older than `UNUSED_MAX`, judging by the modification time of its
/// directory.
fn is_old(group: &Group) -> bool {
    let directory = group
        .tracker()
        .map(|directory| fs::metadata(&directory.path));
    let created = directory.and_then(|found| found.ok()?.modified().ok());
    let age = created.and_then(|created| created.elapsed().ok());
    age.is_some_and(|age| age > UNUSED_MAX)
}
