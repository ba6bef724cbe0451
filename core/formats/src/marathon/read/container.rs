//! Parses the `container` object of a Marathon definition, except for its network and port
//! settings.

use super::{Field, app, unsupported};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::{
    Constraint, Container, ContainerKind, ContainerOptions, DiskKind, FileAccess, LinuxInfo,
    PersistentVolume, Secrets, Volume, VolumeSource,
};

pub const DISK_KINDS: [(&str, DiskKind); 3] = [
    ("root", DiskKind::Root),
    ("path", DiskKind::Path),
    ("mount", DiskKind::Mount),
];

pub fn read(json: &Field<'_>) -> Container {
    let docker = json.at("docker");
    let image = docker
        .object()
        .and_then(|docker| docker.at("image").required().string());
    let kinds = [
        ("DOCKER", ContainerKind::Docker),
        ("MESOS", ContainerKind::Mesos),
    ];
    let default = match image {
        Some(_) => ContainerKind::Docker,
        None => ContainerKind::Mesos,
    };
    let login = "use pullConfig, or give the agents a login for the registry";
    unsupported(&docker.at("credential"), login);
    unsupported(&json.at("appc"), "use a Docker image");
    let parameter = |item: Field<'_>| {
        let text = |key| item.at(key).required().string();
        text("key").zip(text("value"))
    };
    let mut volumes = Vec::new();
    let mut mounts = Vec::new();
    for item in json.at("volumes").objects() {
        match crate::mounts::read(item.value()) {
            Ok(Some(mount)) => mounts.push(mount),
            Ok(None) if item.at("secret").is_missing() => volumes.extend(volume(&item)),
            Ok(None) => {}
            Err(why) => item.invalid(why),
        }
    }
    Container {
        kind: json.at("type").choice(&kinds).unwrap_or(default),
        image,
        force_pull: docker.at("forcePullImage").flag().unwrap_or(false),
        privileged: docker.at("privileged").flag().unwrap_or(false),
        parameters: docker
            .at("parameters")
            .objects()
            .filter_map(parameter)
            .collect(),
        volumes,
        // These have keys of their own, beside `container`.
        options: ContainerOptions::default(),
        mounts,
    }
}

/// Replaces the secret files and the registry login in `secrets` with those that the container
/// specifies.
pub fn secrets(json: &Field<'_>, secrets: &mut Secrets) {
    let file = |item: Field<'_>| {
        let alias = item.at("secret").string()?;
        if !item.at("hostPath").is_empty() || !item.at("persistent").is_empty() {
            item.invalid("Unknown volume type: give either hostPath, persistent or secret.");
        }
        Some((item.at("containerPath").required().string()?, alias))
    };
    secrets.files = json.at("volumes").objects().filter_map(file).collect();
    let volumes = json.at("volumes");
    secrets.file_access = volumes
        .objects()
        .filter_map(|item| file_access(&item))
        .collect();
    let login = json.at("docker").at("pullConfig").if_set();
    secrets.pull_config = login
        .object()
        .and_then(|one| one.at("secret").required().string());
}

/// Reads the path, the owner and the mode of a secret file, if it has an owner or a mode.
fn file_access(item: &Field<'_>) -> Option<(String, FileAccess)> {
    item.at("secret").text()?;
    let field = item.at("fileMode");
    let mode = field.value().as_str().and_then(FileAccess::parse_mode);
    if mode.is_none() && !field.is_empty() {
        field.invalid(format!("is invalid: {}", crate::FILE_MODE_FORM));
    }
    let owner = item.at("owner").name();
    if owner.is_none() && mode.is_none() {
        return None;
    }
    Some((
        item.at("containerPath").string()?,
        FileAccess { owner, mode },
    ))
}

pub fn linux(json: &Field<'_>) -> LinuxInfo {
    let seccomp = json.at("seccomp");
    let ipc = json.at("ipcInfo");
    for part in [json, &seccomp, &ipc] {
        part.object();
    }
    let modes = [("PRIVATE", false), ("SHARE_PARENT", true)];
    let linux = LinuxInfo {
        seccomp_profile: seccomp.at("profileName").name(),
        unconfined: seccomp.at("unconfined").flag().unwrap_or(false),
        shares_ipc: ipc.at("mode").choice(&modes),
        shm_mib: ipc.at("shmSize").count(),
    };
    if linux.unconfined && linux.seccomp_profile.is_some() {
        seccomp.invalid("must not have a profileName if unconfined is true");
    }
    if linux.shm_mib.is_some() && linux.shares_ipc != Some(false) {
        ipc.at("shmSize").invalid("needs the mode PRIVATE");
    }
    linux
}

fn volume(json: &Field<'_>) -> Option<Volume> {
    let container_path = json.at("containerPath").required().string();
    let read_only = json.at("mode").choice(&[("RO", true), ("RW", false)]);
    let host_path = json.at("hostPath").string();
    let persistent = json.at("persistent");
    let source = match (host_path, persistent.object()) {
        _ if !json.at("external").is_missing() => {
            Err("External volumes are not supported: mount it on the agents, and use hostPath.")
        }
        (Some(path), None) => Ok(VolumeSource::Host(path)),
        (None, Some(space)) => Ok(VolumeSource::Persistent(disk_space(space))),
        _ => Err("Unknown volume type: give either hostPath, persistent or secret."),
    };
    Some(Volume {
        source: source.map_err(|error| json.invalid(error)).ok()?,
        container_path: container_path.unwrap_or_default(),
        read_only: read_only.unwrap_or(false),
    })
}

/// Reads the disk constraints of the persistent volumes in `volumes`. Each constraint is paired
/// with the field `key` of its volume, which identifies the volume.
pub fn disk_constraints(json: &Field<'_>, key: &str) -> Vec<(String, Constraint)> {
    let mut all = Vec::new();
    for volume in json.at("volumes").objects() {
        for item in volume.at("persistent").at("constraints").if_set().items() {
            all.extend(volume.at(key).string().zip(app::constraint(&item)));
        }
    }
    all
}

pub fn disk_space(json: &Field<'_>) -> PersistentVolume {
    unsupported(&json.at("profileName"), "choose the disk by its type");
    PersistentVolume {
        size_mib: json.at("size").required().whole(u32::MAX).unwrap_or(0),
        disk: json.at("type").choice(&DISK_KINDS).unwrap_or_default(),
        size_max_mib: json.at("maxSize").whole(u32::MAX),
    }
}
