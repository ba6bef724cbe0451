//! A container's own root file system.

use super::super::Explain;
use super::SOURCE;
use super::tree::Tree;
use crate::spec::Root;
use composefs_ioctls::mount::mount_setattr_idmap;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxFlags, fchmod, open as open_file, statx};
use rustix::io::{Errno, read};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MoveMountFlags, OpenTreeFlags,
    UnmountFlags, fsconfig_create, fsconfig_set_string, fsmount, fsopen, mount, move_mount,
    open_tree, unmount,
};
use rustix::process::{chdir, fchdir, pivot_root};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

/// The maximum number of mounts that are unmounted from on top of a container's new root.
const STACK_MAX: usize = 16;

/// The maximum number of kernel messages that are read about one failed mount.
const MESSAGES_MAX: usize = 16;

/// The option of overlayfs that adds one lower layer.
const ADD_LAYER: &str = "lowerdir+";

/// The maximum length, in bytes, of the option string for one mount.
const OPTIONS_BYTES_MAX: usize = 4095;

/// Mounts a directory as the layer of an image, to find out whether the kernel and the directory's
/// file system allow it. Writes nothing. The calling thread must have a private mount namespace.
pub(in super::super) fn try_layer(
    path: &Path,
    user_namespace: Option<&OwnedFd>,
) -> Result<(), String> {
    // Add `/dev` as a dummy second layer, because an overlay without an upper directory needs two
    // layers and `/dev` exists on every host.
    let layers = [layer(path, user_namespace)?, directory(Path::new("/dev"))?];
    overlay(ADD_LAYER, &layers, &[]).map(drop)
}

/// Creates a container's root file system as a detached mount, which is not reachable by any path
/// yet, and returns a file descriptor for it. `owner` is the host id of the container's root user.
pub(super) fn open(
    root: &Root,
    user_namespace: Option<&OwnedFd>,
    owner: u32,
) -> Result<OwnedFd, String> {
    match root {
        Root::Directory { path, .. } => {
            let root = copy(&directory(path)?, OpenTreeFlags::AT_RECURSIVE);
            let root = root.cannot(format_args!("open {}", path.display()))?;
            hide(&root).cannot(format_args!("mount {}", path.display()))?;
            Ok(root)
        }
        Root::Overlay {
            layers,
            upper,
            work,
            ..
        } => {
            let upper = directory(upper)?;
            let work = directory(work)?;
            // The container's `/` takes its owner and permissions from the upper directory.
            super::set_owner(&upper, owner, Some(owner))
                .and_then(|()| fchmod(&upper, Mode::from_raw_mode(0o755)))
                .cannot("prepare the upper layer")?;
            // overlayfs expects the highest layer first.
            let layers = layers
                .iter()
                .rev()
                .map(|path| layer(path, user_namespace))
                .collect::<Result<Vec<_>, _>>()?;
            overlay(
                ADD_LAYER,
                &layers,
                &[("upperdir", upper), ("workdir", work)],
            )
        }
    }
}

/// Attaches a mount on top of the root directory. Path lookups start underneath it, so it is
/// unreachable, but the kernel considers it part of this namespace. It disappears with the old
/// root.
pub(super) fn hide(mount: &OwnedFd) -> Result<(), Errno> {
    move_mount(mount, "", CWD, "/", MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)
}

/// Detaches the mount that the descriptor `mount` refers to, even if other mounts cover it.
pub(super) fn remove(mount: &OwnedFd) -> Result<(), Errno> {
    unmount(
        format!("/proc/self/fd/{}", mount.as_raw_fd()),
        UnmountFlags::DETACH,
    )
}

fn directory(path: &Path) -> Result<OwnedFd, String> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    open_file(path, flags, Mode::empty()).cannot(format_args!("open {}", path.display()))
}

/// Creates a detached bind mount whose root is `directory`.
fn copy(directory: &OwnedFd, flags: OpenTreeFlags) -> Result<OwnedFd, Errno> {
    let flags = flags
        | OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    open_tree(directory, "", flags)
}

/// Opens a layer directory. With a user namespace, returns an ID-mapped mount, in which the layer's
/// files belong to that namespace's ids.
fn layer(path: &Path, user_namespace: Option<&OwnedFd>) -> Result<OwnedFd, String> {
    let original = directory(path)?;
    let Some(namespace) = user_namespace else {
        return Ok(original);
    };
    let layer = copy(&original, OpenTreeFlags::empty());
    let layer = layer.cannot(format_args!("open {}", path.display()))?;
    mount_setattr_idmap(&layer, namespace)
        .cannot(format_args!("map the ids of {}", path.display()))?;
    // Kernels before 6.15 accept only attached mounts as layers. So attach the ID-mapped mount over
    // the original directory. It disappears with the old root.
    let both = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    move_mount(&layer, "", &original, "", both).cannot(format_args!("mount {}", path.display()))?;
    Ok(layer)
}

/// Mounts an overlay of `layers`, given highest first. `option` is the mount option that adds a
/// layer, always [`ADD_LAYER`] except in tests. `writable` holds the options `upperdir` and
/// `workdir`.
fn overlay(
    option: &str,
    layers: &[OwnedFd],
    writable: &[(&str, OwnedFd)],
) -> Result<OwnedFd, String> {
    // Refer to each directory by a short `/proc` path, because the kernel limits an option's value
    // to 255 bytes.
    let name = |file: &OwnedFd| format!("/proc/self/fd/{}", file.as_raw_fd());
    let fs = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC).cannot("use overlayfs")?;
    let make = || -> Result<OwnedFd, Errno> {
        fsconfig_set_string(&fs, "source", SOURCE)?;
        for layer in layers {
            fsconfig_set_string(&fs, option, name(layer))?;
        }
        for (option, directory) in writable {
            fsconfig_set_string(&fs, *option, name(directory))?;
        }
        fsconfig_create(&fs)?;
        // Disable device files in the image's layers. The container's devices are in its separate
        // `/dev` mount.
        let attributes = MountAttrFlags::MOUNT_ATTR_NODEV;
        let root = fsmount(&fs, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?;
        hide(&root)?;
        Ok(root)
    };
    let made = match make() {
        // Older kernels cannot add layers one by one, so fall back to a single option string. The
        // kernel version cannot be used to detect this, because distributions backport the option.
        Err(Errno::INVAL) => {
            let layers: Vec<_> = layers.iter().map(name).collect();
            let mut options = format!("lowerdir={}", layers.join(":"));
            for (option, directory) in writable {
                options.push_str(&format!(",{option}={}", name(directory)));
            }
            overlay_at_once(&options)
        }
        made => made.cannot(format_args!("mount {} layers", layers.len())),
    };
    made.map_err(|error| error + &messages(&fs))
}

/// Mounts an overlay with all options in one string, as older kernels require. The string must fit
/// in one memory page, which is enough for about 200 layers.
fn overlay_at_once(options: &str) -> Result<OwnedFd, String> {
    if options.len() > OPTIONS_BYTES_MAX {
        // The kernel would cut the text off, and mount only a part of the image.
        return Err(String::from(
            "cannot mount the layers: more than about 200 need Linux 6.8",
        ));
    }
    let options = std::ffi::CString::new(options).map_err(|error| error.to_string())?;
    mount(
        SOURCE,
        "/",
        "overlay",
        MountFlags::NODEV,
        Some(options.as_c_str()),
    )
    .cannot("mount the layers")?;
    // An ordinary lookup of `/` does not enter a mount on top of the root directory. Only this path
    // does.
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    open_file("/..", flags, Mode::empty()).cannot("open the mounted layers")
}

/// What the kernel says about a failed mount.
fn messages(fs: &OwnedFd) -> String {
    let mut text = String::new();
    for _ in 0..MESSAGES_MAX {
        let mut message = [0; 256];
        let Ok(count) = read(fs, &mut message) else {
            break;
        };
        text.push_str("; ");
        text.push_str(String::from_utf8_lossy(&message[..count]).trim_end());
    }
    text
}

/// Makes the tree the root of all processes in this mount namespace, and removes the old one.
pub(super) fn enter(tree: &Tree) -> Result<(), String> {
    let change = || -> Result<bool, Errno> {
        fchdir(tree.root())?;
        pivot_root(".", ".")?;
        // The old root is now mounted on top of the new one, and other mounts may be stacked on the
        // old root. Unmount them all, or programs could reach the host through `/..`.
        for _ in 0..STACK_MAX {
            unmount(".", UnmountFlags::DETACH)?;
            if mount_id("/..")? == mount_id("/")? {
                chdir("/")?;
                return Ok(true);
            }
        }
        Ok(false)
    };
    match change().cannot("change the root file system")? {
        true => Ok(()),
        false => Err(String::from("cannot remove the host's root file system")),
    }
}

fn mount_id(path: &str) -> Result<u64, Errno> {
    let found = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID)?;
    Ok(found.stx_mnt_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::launch::mounts::filesystem;
    use nix::sched::{CloneFlags, unshare};
    use rustix::fs::openat;
    use rustix::mount::{MountPropagationFlags, mount_change};
    use std::fs;

    /// Runs `test` in its own mount namespace. Skips it unless this process runs as root.
    fn apart(test: impl FnOnce() + Send + 'static) {
        if !rustix::process::geteuid().is_root() {
            tepui_needs::skip("needs root");
            return;
        }
        let thread = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNS).unwrap();
            let flags = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
            mount_change("/", flags).unwrap();
            test();
        });
        thread.join().unwrap();
    }

    #[test]
    fn older_kernels_get_all_layers_at_once() {
        apart(|| {
            let directory = tempfile::tempdir().unwrap();
            let path = |name: &str| directory.path().join(name);
            for name in ["low", "high", "upper", "work"] {
                fs::create_dir(path(name)).unwrap();
                fs::write(path(name).join("name"), name).unwrap_or_default();
            }
            fs::remove_file(path("upper/name")).unwrap();
            let [low, high, upper, work] =
                ["low", "high", "upper", "work"].map(|name| super::directory(&path(name)).unwrap());
            // Simulate an older kernel with an unknown option, which this kernel rejects just as
            // older ones reject `lowerdir+`.
            let writable = [("upperdir", upper), ("workdir", work)];
            let root = overlay("unknown+", &[high, low], &writable).unwrap();
            let too_many = overlay_at_once(&"x".repeat(4096)).unwrap_err();
            assert!(too_many.contains("Linux 6.8"), "{too_many}");
            let file = openat(&root, "name", OFlags::RDONLY, Mode::empty()).unwrap();
            let text = std::io::read_to_string(fs::File::from(file)).unwrap();
            assert_eq!(text, "high");
            remove(&root).unwrap();
            assert_eq!(mount_id("/..").unwrap(), mount_id("/").unwrap());
        });
    }

    #[test]
    fn hidden_mounts_can_be_removed_again() {
        apart(|| {
            let memory = filesystem("tmpfs", &[], MountAttrFlags::empty()).unwrap();
            hide(&memory).unwrap();
            assert!(fs::exists("/etc").unwrap());
            assert_ne!(mount_id("/..").unwrap(), mount_id("/").unwrap());
            remove(&memory).unwrap();
            assert_eq!(mount_id("/..").unwrap(), mount_id("/").unwrap());
        });
    }
}
