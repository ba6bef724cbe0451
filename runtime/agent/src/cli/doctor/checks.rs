//! The checks of `tepui doctor`. They use the same probes as the agent does at startup.

use super::Flags;
use crate::cli::container_flags::Containerizer;
use crate::container::isolation::probe;
use rustix::fs::{StatVfsMountFlags, statfs, statvfs};
use rustix::process::geteuid;
use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tepui_docker::Engine;
use tepui_host_network::{CNI_PLUGINS, check_firewall, check_peers, check_support};
use tepui_isolation::cgroup::{Controller, Groups};
use tepui_isolation::launch::{Part, Support, nearest_directory};
use tepui_isolation::network::{OwnChildren, host_name_servers, open_ports};
use tepui_isolation::spec::kernel;
use tepui_network::Tunnel;

const KERNEL_MIN: (u32, u32) = (5, 14);

/// The kernel's numbers for tmpfs and ramfs.
const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];

/// The CNI plugins that the network named `bridge` needs.
const PLUGINS: [&str; 4] = ["bridge", "host-local", "portmap", "firewall"];

/// Where Debian, Red Hat, SUSE and Alpine keep the certificate authorities.
const CA_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Probe results that are slow to obtain or that several checks share.
pub(super) struct Survey<'a> {
    flags: &'a Flags,
    pub support: Support,
    missing_controllers: BTreeMap<Controller, String>,
    pub docker: Result<(), String>,
    pub wireguard: Result<(), String>,
}

impl Survey<'_> {
    pub async fn take(flags: &Flags) -> Survey<'_> {
        Survey {
            flags,
            support: probe(flags.containers.image_places(&flags.work_dir)),
            missing_controllers: Groups::survey(&flags.isolation.cgroups_root),
            docker: docker(flags).await,
            wireguard: supports(Tunnel::WireGuard),
        }
    }

    pub(crate) fn controller(&self, controller: Controller) -> Result<(), String> {
        let why = self.missing_controllers.get(&controller);
        why.cloned().map_or(Ok(()), Err)
    }

    pub(crate) fn all_of(&self, parts: &[Part]) -> Result<(), String> {
        parts
            .iter()
            .try_for_each(|part| self.support.of(*part))
            .map_err(|error| error.to_string())
    }
}

fn require(holds: bool, otherwise: impl Into<String>) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

async fn docker(flags: &Flags) -> Result<(), String> {
    let containers = &flags.containers;
    let is_used = containers.containerizers.contains(&Containerizer::Docker);
    require(is_used, "--containerizers does not include it")?;
    let socket = &containers.docker_socket;
    require(socket.exists(), format!("no {}", socket.display()))?;
    // The owner label is irrelevant here, because no containers are created.
    let info = Engine::connect(socket, "doctor").info().await;
    let warnings = info.map_err(|error| error.to_string())?.warnings;
    require(warnings.is_empty(), warnings.join(". "))
}

pub(super) fn kernel() -> Result<(), String> {
    let found @ (major, minor) = kernel::version();
    require(found >= KERNEL_MIN, format!("Linux {major}.{minor}"))
}

pub(super) fn work_dir(survey: &Survey<'_>) -> Result<(), String> {
    let directory = nearest_directory(&survey.flags.work_dir);
    let path = directory.display();
    let failed = |error| format!("cannot examine {path}: {error}");
    let options = statvfs(&directory).map_err(failed)?.f_flag;
    let lacks = |option| !options.contains(option);
    let read_only = StatVfsMountFlags::RDONLY;
    let noexec = StatVfsMountFlags::NOEXEC;
    require(lacks(read_only), format!("{path} is read-only"))?;
    require(lacks(noexec), format!("{path} is mounted with noexec"))?;
    let kind = u32::try_from(statfs(&directory).map_err(failed)?.f_type);
    let is_in_memory = kind.is_ok_and(|kind| IN_MEMORY.contains(&kind));
    require(!is_in_memory, format!("{path} is in memory"))?;
    // Check that other users can traverse the path to the work directory. The work directory itself
    // needs no check, because the agent sets its permissions. The check applies only if the agent
    // is root: otherwise tasks run as the agent's user, and other users need no access.
    let mut around = directory.ancestors();
    if survey.flags.work_dir.is_dir() {
        // Check only the parents: `directory` is the work directory itself.
        around.next();
    }
    let is_closed = |path: &&Path| fs::metadata(path).is_ok_and(|found| found.mode() & 1 == 0);
    match around.find(is_closed) {
        Some(closed) if geteuid().is_root() => {
            Err(format!("other users cannot enter {}", closed.display()))
        }
        _ => Ok(()),
    }
}

pub(super) fn private_files(survey: &Survey<'_>) -> Result<(), String> {
    if tepui_isolation::fence::is_available() {
        return Ok(());
    }
    survey.all_of(&[Part::Pids, Part::Mounts])
}

/// Checks that each of the files is in one of the directories.
fn find_all(names: &[&str], directories: &[PathBuf]) -> Result<(), String> {
    let is_missing = |name: &&str| {
        !directories
            .iter()
            .any(|directory| directory.join(name).is_file())
    };
    let missing: Vec<&str> = names.iter().copied().filter(is_missing).collect();
    require(missing.is_empty(), format!("no {}", missing.join(", ")))
}

pub(super) fn programs(names: &[&str]) -> Result<(), String> {
    let path = env::var_os("PATH").unwrap_or_default();
    // A systemd service has these directories in its PATH, even if the current user does not.
    let of_services = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    let directories: Vec<PathBuf> = env::split_paths(&path).chain(of_services).collect();
    find_all(names, &directories)
}

pub(super) fn networks(survey: &Survey<'_>) -> Result<(), String> {
    survey.all_of(&[Part::Networks, Part::HostNames])?;
    let directories = &survey.flags.containers.plugins_dirs();
    find_all(&PLUGINS, directories).map_err(|why| why + " in --network_cni_plugins_dir")?;
    programs(&["iptables"])
}

fn supports(tunnel: Tunnel) -> Result<(), String> {
    check_support(tunnel, &OwnChildren).map_err(|problem| problem.to_string())
}

pub(super) fn cluster_network(survey: &Survey<'_>) -> Result<(), String> {
    if survey.wireguard.is_err() {
        supports(Tunnel::Vxlan)?;
    }
    let directories = &survey.flags.containers.plugins_dirs();
    find_all(&CNI_PLUGINS, directories).map_err(|why| why + " in --network_cni_plugins_dir")
}

pub(super) fn firewall() -> Result<(), String> {
    check_firewall(&OwnChildren).map_err(|problem| problem.to_string())
}

pub(super) fn mapped_ports() -> Result<(), String> {
    let open = open_ports(&OwnChildren).map_err(|error| error.to_string())?;
    let ports = Vec::from_iter(open.iter().map(ToString::to_string));
    let found = format!("open to everyone: {}", ports.join(", "));
    require(ports.is_empty(), found)
}

pub(super) fn tunnel() -> Result<(), String> {
    check_peers(&OwnChildren).map_err(|problem| problem.to_string())
}

pub(super) fn name_server(survey: &Survey<'_>) -> Result<(), String> {
    let is_given = survey.flags.containers.default_container_dns.is_some();
    let has_one = is_given || !host_name_servers().is_empty();
    require(has_one, "the host has none")
}

pub(super) fn certificates() -> Result<(), String> {
    let given = ["SSL_CERT_FILE", "SSL_CERT_DIR"].map(env::var_os);
    let mut places: Vec<PathBuf> = given.iter().flatten().flat_map(env::split_paths).collect();
    if places.is_empty() {
        places.extend(CA_BUNDLES.map(PathBuf::from));
    }
    let why = format!("no {}", places[0].display());
    require(places.iter().any(|place| place.exists()), why)
}

pub(super) fn pressure() -> Result<(), String> {
    const FILE: &str = "/proc/pressure/memory";
    // Read the file instead of checking that it exists. Some kernels have the file, but fail reads
    // while the feature is disabled.
    let text = fs::read(FILE).map_err(|error| format!("cannot read {FILE}: {error}"));
    text.map(drop)
}

pub(super) fn gpus() -> Result<(), String> {
    let is_loaded = Path::new("/proc/driver/nvidia/gpus").exists();
    require(is_loaded, "the kernel module nvidia is not loaded")?;
    // A missing device file is acceptable if `nvidia-modprobe` is installed, because the agent
    // creates the file with that program.
    match Path::new("/dev/nvidia-uvm").exists() {
        true => Ok(()),
        false => programs(&["nvidia-modprobe"]),
    }
}
