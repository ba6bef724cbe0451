//! Provides the member program to the tasks of a gang. That program is the agent's own binary.

use super::mounts::Place;
use super::recipe::SHM_BYTES;
use super::share::Share;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use tepui_core::agent::gang::{ARGUMENT, DIRECTORY, PROGRAM};
use tepui_isolation::spec::{Bind, ContainerSpec, Mount, Namespace};

/// The libraries that the binary can need. Older versions of glibc have more of them.
const LIBRARIES: [&str; 6] = [
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
];

/// What the kernel appends to the path of a file that was replaced, for example by an upgrade.
const DELETED: &str = " (deleted)";

/// If the container's program is [`PROGRAM`], replaces it by the agent's binary. Call this after
/// the sandbox's mount was added.
pub(super) fn add_member(
    spec: &mut ContainerSpec,
    place: &Place<'_>,
    share: Option<&Share>,
) -> Result<(), String> {
    if spec.program.path != PROGRAM {
        return Ok(());
    }
    let mut words = invocation(spec, place)
        .map_err(|why| format!("cannot provide the program for jobs on several hosts: {why}"))?;
    words.push(ARGUMENT.to_owned());
    words.extend(spec.program.arguments.iter().skip(1).cloned());
    spec.program.path.clone_from(&words[0]);
    spec.program.arguments = words;
    // The member program handles SIGTERM only, and is not an init system.
    spec.stop_signal = None;
    spec.is_process_1 = false;
    if let Some(share) = share
        && place.has_root
    {
        // MPI's processes on one host communicate through `/dev/shm`, and an image's default is too
        // small for many of them. What they use of it counts towards the task's memory.
        let bytes = share.limits(false).memory_bytes;
        spec.shm_bytes.get_or_insert(bytes.max(SHM_BYTES));
    }
    Ok(())
}

/// Adds the mounts that the binary needs, and returns the words that start it in the container.
fn invocation(spec: &mut ContainerSpec, place: &Place<'_>) -> Result<Vec<String>, String> {
    let binary = std::env::current_exe().map_err(|error| error.to_string())?;
    let binary = binary.display().to_string();
    let binary = binary.trim_end_matches(DELETED);
    if !place.has_root && spec.namespaces.pid != Namespace::New {
        // This agent may be unable to mount.
        return Ok(vec![binary.to_owned()]);
    }
    // Mount the binary even without an image, because the task's user may not be allowed to enter
    // its directory.
    let mut mount = |source: &Path, name: &str| -> Result<String, String> {
        let target = place.target(&format!("{DIRECTORY}/bin/{name}"), false)?;
        let inside = target.display().to_string();
        spec.mounts.push(Mount::Bind(Bind {
            source: source.to_owned(),
            target,
            read_only: true,
            ..Bind::default()
        }));
        Ok(inside)
    };
    let program = mount(Path::new(binary), "tepui")?;
    if !place.has_root {
        return Ok(vec![program]);
    }
    // An image can have any C library, or none. So the binary runs with the host's.
    let maps = fs::read_to_string("/proc/self/maps").map_err(|error| error.to_string())?;
    let mapped = shared_objects(&maps);
    let is_loader = |path: &&PathBuf| file_name(path).starts_with("ld-");
    let Some(loader) = mapped.iter().find(is_loader) else {
        // The binary is linked statically.
        return Ok(vec![program]);
    };
    for name in LIBRARIES {
        let mut candidates = mapped.iter().map(|path| path.with_file_name(name));
        if let Some(library) = candidates.find(|path| path.is_file()) {
            mount(&library, name)?;
        }
    }
    let loader = mount(loader, "ld.so")?;
    let libraries = place.inside.join(DIRECTORY).join("bin");
    let libraries = libraries.display().to_string();
    Ok(vec![loader, "--library-path".into(), libraries, program])
}

/// The shared objects in a process's memory map.
fn shared_objects(maps: &str) -> BTreeSet<PathBuf> {
    let paths = maps.lines().filter_map(|line| {
        let path = &line[line.find('/')?..];
        Some(PathBuf::from(path.trim_end_matches(DELETED)))
    });
    paths
        .filter(|path| file_name(path).contains(".so"))
        .collect()
}

fn file_name(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str());
    name.unwrap_or_default()
}
