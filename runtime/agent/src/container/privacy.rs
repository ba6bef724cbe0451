//! What a container without an image sees of the agent's directories in a secure cluster: the
//! sandbox and the persistent volumes of its executor, under the same paths as on the host.

use super::launch::Containers;
use super::sandbox::create_passable;
use super::start::Order;
use super::volumes::{directory_of, on_other_disks};
use crate::node::history::ExecutorEntry;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use tepui_core::ids::ContainerId;
use tepui_core::resources::Resources;
use tepui_isolation::launch::uncover;
use tepui_isolation::spec::{Bind, ContainerSpec, Mount};

impl Containers {
    /// Hides the host's private files from a new container. Call this before adding any other
    /// mounts to the spec.
    pub(super) fn hide_files(
        &self,
        spec: &mut ContainerSpec,
        order: &Order<'_>,
    ) -> Result<(), String> {
        let settings = self.settings();
        let hiding = settings.isolation.hiding()?;
        if !settings.isolation.hides_files() && hiding.is_none() {
            return Ok(());
        }
        let info = settings.history.lock().info.clone();
        let mut volume_roots = vec![settings.work_dir.root().join("volumes")];
        volume_roots.extend(info.iter().flat_map(|info| on_other_disks(&info.resources)));
        // A missing disk has no volumes to hide.
        volume_roots.retain(|directory| directory.parent().is_some_and(Path::is_dir));
        for directory in volume_roots.iter().filter(|directory| !directory.is_dir()) {
            // Only an existing directory can be mounted over, or get a rule.
            let created = create_passable(directory);
            created.map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
        }
        // Use the outermost sandbox. Tasks can replace the directories inside a sandbox, so the
        // path of a nested sandbox cannot be trusted.
        let outermost = settings.work_dir.outermost(order.sandbox);
        let mut visible = self.volume_directories(order);
        visible.insert(outermost.ok_or("its sandbox is not in the work directory")?);
        if let Some(mut hiding) = hiding {
            // Landlock's rules cannot change later, when a custom executor gets further volumes.
            if self.is_of_custom_executor(order) {
                visible.extend(volume_roots);
            }
            hiding.visible.extend(visible);
            spec.hiding = Some(hiding);
            return Ok(());
        }
        let bind = |source: PathBuf| {
            Some(Bind {
                target: settings.isolation.mount_point(&source)?,
                source,
                ..Bind::default()
            })
        };
        let binds: Vec<Bind> = visible.into_iter().filter_map(bind).collect();
        let points: Vec<PathBuf> = binds.iter().map(|bind| bind.target.clone()).collect();
        spec.mounts.extend(settings.isolation.covers(&points));
        spec.mounts.extend(binds.into_iter().map(Mount::Bind));
        // Enter the sandbox again by its path. The helper's inherited working directory is in the
        // host's mounts, from which `..` would lead to the hidden files.
        spec.program.working_dir = Some(order.sandbox.to_owned());
        Ok(())
    }

    fn is_of_custom_executor(&self, order: &Order<'_>) -> bool {
        let id = order.name.first().and_then(|id| ContainerId::new(id).ok());
        let history = self.settings().history.lock();
        let executor = id.and_then(|id| history.executor_in(&id));
        executor.is_some_and(ExecutorEntry::is_custom)
    }

    /// The directories of the persistent volumes that a container or its executor has.
    fn volume_directories(&self, order: &Order<'_>) -> BTreeSet<PathBuf> {
        let settings = self.settings();
        let id = order.name.first().and_then(|id| ContainerId::new(id).ok());
        let history = settings.history.lock();
        let executor = id.and_then(|id| history.executor_in(&id));
        let tasks = executor
            .iter()
            .flat_map(|found| found.tasks.values())
            .filter(|task| !task.state().is_terminal());
        let resources = tasks
            .map(|task| &task.info.resources)
            .chain(executor.map(|found| &found.info.resources));
        let items = resources.chain(order.volumes).flatten();
        let root = settings.work_dir.root();
        let mut directories: BTreeSet<_> =
            items.filter_map(|item| directory_of(root, item)).collect();
        drop(history);
        // Skip directories that do not exist yet. The volume of another task in the group is
        // created only when that task starts.
        directories.retain(|directory| directory.is_dir());
        directories
    }

    /// Makes an additional task's volumes visible to a running executor that has no image.
    pub(super) fn show_volumes(
        &self,
        id: &ContainerId,
        resources: &Resources,
    ) -> Result<(), String> {
        let settings = self.settings();
        if !settings.isolation.hides_files() {
            return Ok(());
        }
        // Use `found_tree`, because an executor can subscribe before its launch has returned and
        // its processes are in the table.
        let process = self
            .found_tree(id)
            .and_then(|tree| tree.first_process())
            .ok_or("the container has ended")?;
        let root = settings.work_dir.root();
        for directory in resources.iter().filter_map(|item| directory_of(root, item)) {
            if let Some(target) = settings.isolation.mount_point(&directory) {
                uncover(process, &directory, &target).map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }
}
