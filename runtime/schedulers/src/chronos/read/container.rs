//! Reads the container of a job.

use super::Fields;
use crate::chronos::write::{KINDS, MODES};
use std::collections::BTreeMap;
use tepui_workload::{Container, NamedNetwork, Network, Volume, VolumeSource};

/// Reads the field `container` of `job`.
pub fn read(job: Fields) -> Result<(Option<Container>, Network), String> {
    let Some(value) = job.get("container") else {
        return Ok((None, Network::Host));
    };
    let fields = Fields::of(value, "it")?;
    let container = Container {
        kind: fields.choice("type", &KINDS)?,
        image: fields.optional_text("image")?,
        force_pull: fields.flag("forcePullImage", false)?,
        privileged: fields.flag("privileged", false)?,
        parameters: fields.pairs("parameters", "key")?,
        volumes: fields.objects("volumes", volume)?,
    };
    Ok((Some(container), network(fields)?))
}

fn volume(fields: Fields) -> Result<Volume, String> {
    fields.unsupported("external", "mount a 'hostPath'")?;
    fields.unsupported("persistent", "mount a 'hostPath'")?;
    Ok(Volume {
        container_path: fields.required_text("containerPath")?,
        read_only: fields.choice("mode", &MODES)?,
        source: VolumeSource::Host(fields.required_text("hostPath")?),
    })
}

fn network(fields: Fields) -> Result<Network, String> {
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
    let modes = ["HOST", "BRIDGE", "USER", "NONE"].map(|mode| (mode, mode));
    match (fields.choice("network", &modes)?, named.is_empty()) {
        ("HOST", true) => Ok(Network::Host),
        ("BRIDGE", true) => Ok(Network::Bridge),
        ("NONE", true) => Ok(Network::None),
        (_, true) => Err("the network USER needs a 'networkName'".into()),
        // Chronos shows its default, HOST, also for a container that joins named networks.
        ("HOST" | "USER", false) => Ok(Network::Named(named)),
        (mode, false) => Err(format!("the network {mode} has no name: use USER")),
    }
}
