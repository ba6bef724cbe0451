//! Adds a container's options to its description.

use super::text;
use crate::{
    ConfigFile, Container, ContainerOptions, ExtraHost, Probe, Sealed, TaskSpec, Tmpfs, Ulimit,
    VolumeSource,
};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_mesos_v1::v1::r_limit_info::{RLimit, r_limit};
use tepui_mesos_v1::v1::{self, container_options};

/// Adds the options of `container`, which the built-in runtime runs, to its description `out`.
pub(super) fn add(spec: &TaskSpec, container: &Container, out: &mut v1::ContainerInfo) {
    let ContainerOptions {
        entrypoint,
        command,
        workdir,
        tmpfs,
        read_only,
        ulimits,
        cap_add,
        cap_drop,
        stop_signal,
        extra_hosts,
        files,
        sealed,
        // The caller sets it, because Docker Engine takes it too.
        hostname: _,
        // This one belongs to `ContainerInfo::volume_options`.
        enforces_volume_size: _,
    } = &container.options;
    out.rlimit_info = rlimits(ulimits);
    let words = |words: &[String]| container_options::Words {
        words: words.to_vec(),
    };
    let follows_docker = spec.follows_docker();
    let checks_as_image = spec
        .health_check
        .as_ref()
        .is_some_and(|check| check.probe == Probe::OfImage);
    let options = v1::ContainerOptions {
        entrypoint: entrypoint.as_deref().map(words),
        command: (!command.is_empty()).then(|| words(command)),
        working_dir: workdir.clone(),
        default_working_dir: default_working_dir(spec, container),
        tmpfs: tmpfs.iter().map(directory).collect(),
        read_only: read_only.then_some(true),
        cap_add: cap_add.iter().cloned().collect(),
        cap_drop: cap_drop.iter().cloned().collect(),
        stop_signal: stop_signal.clone(),
        extra_hosts: extra_hosts.iter().map(extra_host).collect(),
        files: files.iter().map(file).collect(),
        default_variables: spec.default_variables.clone(),
        checks_as_image: checks_as_image.then_some(true),
        follows_docker: follows_docker.then_some(true),
        sealed: sealed.as_ref().map(self::sealed),
    };
    out.options = unless_empty(options);
}

/// The options of a container of type `DOCKER`, which Docker Engine or the built-in runtime runs.
pub(super) fn of_docker(
    spec: &TaskSpec,
    container: &Container,
) -> Option<Box<v1::ContainerOptions>> {
    unless_empty(v1::ContainerOptions {
        default_working_dir: default_working_dir(spec, container),
        default_variables: spec.default_variables.clone(),
        follows_docker: spec.follows_docker().then_some(true),
        ..v1::ContainerOptions::default()
    })
}

fn unless_empty(options: v1::ContainerOptions) -> Option<Box<v1::ContainerOptions>> {
    (options != v1::ContainerOptions::default()).then(|| Box::new(options))
}

fn default_working_dir(spec: &TaskSpec, container: &Container) -> Option<String> {
    let starts_in_root = spec.follows_docker() && !uses_sandbox(spec, container);
    starts_in_root.then(|| String::from("/"))
}

/// Whether the definition puts anything into the sandbox, which its command may then refer to by a
/// relative path.
fn uses_sandbox(spec: &TaskSpec, container: &Container) -> bool {
    let is_relative = |path: &str| !path.starts_with('/');
    let is_mounted_elsewhere = |name: &str| {
        let mut volumes = container.volumes.iter();
        volumes.any(|volume| match &volume.source {
            VolumeSource::Host(from) => from.split('/').find(|part| *part != ".") == Some(name),
            VolumeSource::Persistent(_) => false,
        })
    };
    let has_volume = container.volumes.iter().any(|volume| match volume.source {
        VolumeSource::Host(_) => is_relative(&volume.container_path),
        VolumeSource::Persistent(_) => !is_mounted_elsewhere(&volume.container_path),
    });
    let has_secret = spec.secrets.files.iter().any(|(path, _)| is_relative(path));
    !spec.fetch.is_empty() || has_volume || has_secret
}

/// Mesos' type for the limit that Docker calls `name`, such as `nofile`.
pub(crate) fn rlimit_type(name: &str) -> Option<r_limit::Type> {
    let wanted = format!("RLMT_{}", name.to_ascii_uppercase());
    let (_, number) = r_limit::Type::ALL.iter().find(|(own, _)| *own == wanted)?;
    r_limit::Type::from_number(*number)
}

fn rlimits(ulimits: &BTreeMap<String, Ulimit>) -> Option<Box<v1::RLimitInfo>> {
    // Mesos takes both values or neither. Linux reads the largest number as unlimited.
    let limit = |(name, Ulimit { soft, hard }): (&String, &Ulimit)| RLimit {
        r#type: rlimit_type(name),
        soft: Some(soft.unwrap_or(u64::MAX)),
        hard: Some(hard.unwrap_or(u64::MAX)),
    };
    let rlimits: Vec<RLimit> = ulimits.iter().map(limit).collect();
    (!rlimits.is_empty()).then(|| Box::new(v1::RLimitInfo { rlimits }))
}

fn directory((path, tmpfs): (&String, &Tmpfs)) -> container_options::Tmpfs {
    let Tmpfs {
        size_mib,
        mode,
        allows_exec,
    } = *tmpfs;
    container_options::Tmpfs {
        path: text(path),
        size_bytes: size_mib.map(|mib| mib.saturating_mul(1 << 20)),
        mode,
        exec: allows_exec.then_some(true),
    }
}

fn extra_host(ExtraHost { name, address }: &ExtraHost) -> container_options::ExtraHost {
    container_options::ExtraHost {
        name: text(name),
        address: text(address),
    }
}

fn file((path, file): (&String, &ConfigFile)) -> container_options::File {
    let ConfigFile {
        content,
        owner,
        mode,
    } = file;
    container_options::File {
        path: text(path),
        content: text(content),
        owner: owner.clone(),
        mode: *mode,
    }
}

fn sealed(sealed: &Sealed) -> container_options::Sealed {
    let name = format!("{}{}", tepui_core::access::SEALING_KEY_PREFIX, sealed.app);
    container_options::Sealed {
        key: Some(super::secrets::reference_to(&name)),
        variables: sealed.variables.iter().cloned().collect(),
        paths: sealed.paths.iter().cloned().collect(),
        data: text(&sealed.data),
        opened_files: None,
    }
}
