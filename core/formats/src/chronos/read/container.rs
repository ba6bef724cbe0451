//! Reads the container of a job.

use super::Fields;
use crate::chronos::write::{KINDS, MODES};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::{
    Container, ContainerKind, ContainerOptions, NamedNetwork, Network, Volume, VolumeSource,
};

/// Reads the field `container` of `job`.
pub(super) fn read(
    job: Fields,
    has_secret_files: bool,
) -> Result<(Option<Container>, Network), String> {
    let Some(value) = job.get("container") else {
        return Ok((None, Network::Host));
    };
    let fields = Fields::of(value, "it")?;
    let mut volumes = Vec::new();
    let mut mounts = Vec::new();
    let entries = fields.list("volumes", |entry| match crate::mounts::read(entry)? {
        Some(mount) => Ok((None, Some(mount))),
        None => Ok((volume(Fields::of(entry, "it")?)?, None)),
    })?;
    for (volume, mount) in entries {
        volumes.extend(volume);
        mounts.extend(mount);
    }
    let mut container = Container {
        kind: fields.choice("type", &KINDS)?,
        image: fields.optional_text("image")?,
        force_pull: fields.flag("forcePullImage", false)?,
        privileged: fields.flag("privileged", false)?,
        parameters: fields.pairs("parameters", "key")?,
        volumes,
        mounts,
        // The caller reads these, because their keys are beside `container`.
        options: ContainerOptions::default(),
    };
    // Secret files and named volumes need a container. Without an image, Docker cannot provide
    // one, so use the agent's own containerizer.
    if container.image.is_none() && (has_secret_files || !container.mounts.is_empty()) {
        container.kind = ContainerKind::Mesos;
    }
    let kind = container.kind;
    // Chronos ignores a Docker container without an image, and its web forms send one for every
    // job.
    if kind == ContainerKind::Docker && container.image.is_none() {
        return Ok((None, Network::Host));
    }
    Ok((Some(container), network(fields, kind)?))
}

/// Reads a volume. Returns `None` for one without a host path, whose files would be deleted with
/// the container.
fn volume(fields: Fields) -> Result<Option<Volume>, String> {
    fields.unsupported("external", "mount a 'hostPath'")?;
    fields.unsupported("persistent", "mount a 'hostPath'")?;
    let container_path = fields.required_text("containerPath")?;
    let read_only = fields.choice("mode", &MODES)?;
    Ok(fields.optional_text("hostPath")?.map(|path| Volume {
        container_path,
        read_only,
        source: VolumeSource::Host(path),
    }))
}

fn network(fields: Fields, kind: ContainerKind) -> Result<Network, String> {
    const NO_PORTS: &str = "jobs have no ports";
    fields.unsupported("portMappings", NO_PORTS)?;
    let mut named = fields.objects("networkInfos", |info| {
        info.unsupported("portMappings", NO_PORTS)?;
        Ok(NamedNetwork {
            name: info.required_text("name")?,
            labels: info.pairs("labels", "key")?.into_iter().collect(),
        })
    })?;
    if let Some(name) = fields.optional_text("networkName")?
        && !named.iter().any(|network| network.name == name)
    {
        let labels = BTreeMap::new();
        named.insert(0, NamedNetwork { name, labels });
    }
    let is_docker = kind == ContainerKind::Docker;
    let modes = ["HOST", "BRIDGE", "USER", "NONE"].map(|mode| (mode, mode));
    match (fields.choice("network", &modes)?, named.is_empty()) {
        ("HOST", true) => Ok(Network::Host),
        // If both a mode and network names are given, follow Mesos: Docker containers use the mode,
        // and Mesos containers use the names.
        ("BRIDGE", is_unnamed) if is_unnamed || is_docker => Ok(Network::Bridge),
        ("NONE", is_unnamed) if is_unnamed || is_docker => Ok(Network::None),
        (_, true) => Err("the network USER needs a 'networkName'".into()),
        // Chronos shows its default, HOST, even for a container that joins named networks.
        (_, false) => Ok(Network::Named(named)),
    }
}
