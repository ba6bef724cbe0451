//! The folder with the groups of all containers: where it is, and what it can control.

use super::files::try_write;
use super::folder::{Folder, make};
use super::hierarchy::{Controller, Hierarchy, Version};
use rustix::fs::Access;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// What version 2 can control. It needs no controller for the rest.
pub const CONTROLLERS_2: [Controller; 4] = [
    Controller::Cpu,
    Controller::Memory,
    Controller::Pids,
    Controller::Io,
];

/// The longest name of a file or folder in Linux.
const NAME_BYTES_MAX: usize = 255;

/// Finds or creates the folder for containers: at the hierarchy's root or, for an ordinary user,
/// in the outermost group that belongs to that user.
///
/// # Errors
/// When this process may create groups nowhere.
pub fn root(hierarchy: &Hierarchy, name: &str) -> Result<PathBuf, String> {
    let own = hierarchy.own.as_deref().unwrap_or(&hierarchy.mount_point);
    let visible = own.ancestors();
    let visible = visible.filter(|folder| folder.starts_with(&hierarchy.mount_point));
    let parents: Vec<&Path> = visible.collect();
    let mut refused = None;
    for parent in parents.into_iter().rev() {
        let path = parent.join(name);
        let usable = make(&path).and_then(|()| {
            let access = Access::WRITE_OK | Access::EXEC_OK;
            Ok(rustix::fs::access(&path, access)?)
        });
        match usable {
            Ok(()) => return Ok(path),
            Err(error) => {
                refused.get_or_insert_with(|| format!("cannot use {}: {error}", path.display()));
            }
        }
    }
    Err(refused.unwrap_or_default())
}

/// Enables the controllers of version 2 for the containers in `root`. Returns those that work, and
/// adds the reasons for others to `missing`.
pub fn enable(root: &Path, missing: &mut BTreeMap<Controller, String>) -> Vec<Controller> {
    let mut enabled = Vec::new();
    for controller in CONTROLLERS_2 {
        let mut folders = root.parent().into_iter().chain([root]);
        match folders.try_for_each(|folder| enable_in(folder, controller)) {
            Ok(()) => enabled.push(controller),
            Err(error) => {
                missing.insert(controller, error);
            }
        }
    }
    enabled
}

/// Lets the containers nested in this one have limits of their own.
///
/// # Errors
/// When the kernel refuses.
pub fn enable_nested(outer: &Folder) -> Result<(), String> {
    if outer.version == Version::One {
        return Ok(());
    }
    let between = outer.between();
    make(&between).map_err(|error| format!("cannot create {}: {error}", between.display()))?;
    let controllers = outer.controllers.iter();
    // Programs that restrict devices need no controller.
    for controller in controllers.filter(|controller| CONTROLLERS_2.contains(controller)) {
        enable_in(&outer.path, *controller)?;
        enable_in(&between, *controller)?;
    }
    Ok(())
}

/// Enables a controller for the groups in a folder of version 2.
fn enable_in(folder: &Path, controller: Controller) -> Result<(), String> {
    let path = folder.display();
    let lists = |file: &str| {
        let names = fs::read_to_string(folder.join(file)).unwrap_or_default();
        let wanted = controller.to_string();
        names.split_whitespace().any(|name| name == wanted)
    };
    if !lists("cgroup.controllers") {
        return Err(format!(
            "the controller '{controller}' is not available in {path}"
        ));
    }
    if lists("cgroup.subtree_control") {
        return Ok(());
    }
    let control = folder.join("cgroup.subtree_control");
    try_write(&control, &format!("+{controller}")).map_err(|error| {
        let advice = match error.kind() {
            io::ErrorKind::ResourceBusy => {
                ": it has processes. With systemd, set Delegate=yes and DelegateSubgroup=agent \
                 for the agent's service"
            }
            _ => "",
        };
        format!("cannot enable the controller '{controller}' in {path}: {error}{advice}")
    })
}

/// Checks that the name is one part of a path, and that the kernel accepts it.
///
/// # Errors
/// When it is not.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_path = matches!(name, "" | "." | "..") || name.contains(['/', '\0', '\n']);
    if is_path || name.len() > NAME_BYTES_MAX {
        return Err(format!("'{name}' is no name for a control group"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_lead_out_of_the_folder() {
        for name in ["", ".", "..", "a/b", "a\nb", &"x".repeat(256)] {
            assert!(check_name(name).is_err(), "{name}");
        }
        assert_eq!(check_name("a..b-7"), Ok(()));
    }
}
