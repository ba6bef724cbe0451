//! Builds the Mesos messages for a task group: its executor, and the settings that each task needs
//! to run in the group.

use super::container::container;
use super::resources::resource;
use super::volumes::add_options;
use super::{text, volume};
use crate::{Placement, SharedDirectory, TaskSpec};
use alloc::string::String;
use tepui_core::ids::ExecutorId;
use tepui_core::resources::Resources;
use tepui_mesos_v1::v1::{self, volume::source};

/// Builds the executor of a task group. `around` contains the network and the ports of the whole
/// group.
pub(crate) fn group_executor(
    id: &ExecutorId,
    around: &TaskSpec,
    resources: &Resources,
    placement: &Placement,
    volume_options: Option<v1::VolumeOptions>,
) -> v1::ExecutorInfo {
    let mut container = container(around, &placement.host_ports);
    add_options(&mut container, volume_options);
    v1::ExecutorInfo {
        r#type: Some(v1::executor_info::Type::Default),
        executor_id: Some(v1::ExecutorId {
            value: text(id.as_str()),
        }),
        framework_id: Some(v1::FrameworkId {
            value: text(placement.framework_id.as_str()),
        }),
        resources: resources.iter().map(resource).collect(),
        container,
        ..Default::default()
    }
}

/// Converts the message of a standalone task into that of a group member.
pub(crate) fn nest(task: &mut v1::TaskInfo, directories: &[SharedDirectory], shares_limits: bool) {
    let container = task.container.get_or_insert_default();
    container.r#type = Some(v1::container_info::Type::Mesos);
    // Clear the member's networks, so that it joins the networks of the executor.
    container.network_infos.clear();
    container.linux_info.get_or_insert_default().share_cgroups = Some(shares_limits);
    let is_in_sandbox = |directory: &SharedDirectory| !directory.container_path.starts_with('/');
    if let Some(options) = &mut container.options
        && directories.iter().any(is_in_sandbox)
    {
        // The command may refer to such a mount by its relative path.
        options.default_working_dir = None;
    }
    let mounted = directories.iter().map(|directory| {
        let path = source::SandboxPath {
            r#type: Some(source::sandbox_path::Type::Parent),
            path: text(&directory.name),
        };
        let source = v1::volume::Source {
            r#type: Some(source::Type::SandboxPath),
            sandbox_path: Some(path),
            ..Default::default()
        };
        v1::Volume {
            source: Some(source.into()),
            ..volume(&directory.container_path, directory.read_only)
        }
    });
    container.volumes.extend(mounted);
    // A volume that lies within another one must be mounted after it.
    let depth = |volume: &v1::Volume| volume.container_path.as_ref().map(String::len);
    container.volumes.sort_by_key(depth);
}
