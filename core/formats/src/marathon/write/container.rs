//! Writes an app's container, networks and ports as Marathon JSON, each in both Marathon's older
//! and its newer format.

use super::Object;
use crate::marathon::read::{DISK_KINDS, INTERNAL_LABEL};
use alloc::format;
use alloc::string::String;
use tepui_apps::App;
use tepui_workload::{
    Container, ContainerKind, LinuxInfo, Mount, Network, PersistentVolume, Port, Volume,
    VolumeSource,
};

pub fn container_and_ports(json: &mut Object<'_>, app: &App, with_tepui: bool) {
    match &app.container {
        Some(own) => json.object("container", |json| container(json, own, app, with_tepui)),
        None => json.null("container"),
    }
    networks(json, app);
    ports(json, app);
}

pub fn networks(json: &mut Object<'_>, app: &App) {
    match &app.network {
        Network::Host => json.objects("networks", ["host"], mode),
        Network::Bridge => json.objects("networks", ["container/bridge"], mode),
        Network::None => json.empty_list("networks"),
        Network::Named(_) if app.network.is_cluster() => {
            json.objects("networks", ["container"], mode);
        }
        Network::Named(networks) => json.objects("networks", networks, |json, network| {
            mode(json, "container");
            json.put("name", &network.name);
            json.put("labels", &network.labels);
        }),
    }
}

fn ports(json: &mut Object<'_>, app: &App) {
    match &app.network {
        Network::Named(networks) if networks.len() == 1 => json.object("ipAddress", |json| {
            json.empty_list("groups");
            json.put("labels", &networks[0].labels);
            json.object("discovery", |json| json.empty_list("ports"));
            if !app.network.is_cluster() {
                json.put("networkName", &networks[0].name);
            }
        }),
        _ => json.null("ipAddress"),
    }
    // Write `ports` for every network mode, because the load balancer Bamboo always reads it.
    json.values("ports", app.service_ports());
    json.objects("portDefinitions", &app.ports, |json, port| {
        json.put("port", port.service_port);
        shared(json, port);
    });
    json.put("requirePorts", app.require_ports);
}

fn mode(json: &mut Object<'_>, mode: &str) {
    json.put("mode", mode);
}

/// An entry of `volumes`.
enum Mounted<'a> {
    Volume(&'a Volume),
    Named(&'a Mount),
    Secret(&'a (String, String)),
}

fn container(json: &mut Object<'_>, container: &Container, app: &App, with_tepui: bool) {
    // No `..` here, so that a new field does not compile until it is written.
    let Container {
        kind,
        image,
        force_pull,
        privileged,
        parameters,
        volumes,
        mounts,
        // Written by `labels_and_settings`.
        options: _,
    } = container;
    let mapping = |json: &mut Object<'_>, port: &Port| mapping(json, port, with_tepui);
    let is_docker = *kind == ContainerKind::Docker;
    let has_mappings = app.network != Network::Host;
    json.put("type", if is_docker { "DOCKER" } else { "MESOS" });
    let files = app.secrets.files.iter().map(Mounted::Secret);
    let named = mounts.iter().map(Mounted::Named);
    let volumes = volumes
        .iter()
        .map(Mounted::Volume)
        .chain(named)
        .chain(files);
    json.objects("volumes", volumes, |json, mounted| match mounted {
        Mounted::Volume(own) => volume(json, own, app),
        Mounted::Named(mount) => {
            let entry = crate::mounts::write(mount);
            json.put("containerPath", &entry["containerPath"]);
            json.put("mode", &entry["mode"]);
            json.put("external", &entry["external"]);
        }
        Mounted::Secret((path, alias)) => {
            json.put("containerPath", path);
            json.put("secret", alias);
            if let Some(access) = app.secrets.file_access.get(path) {
                json.put_some("owner", access.owner.as_ref());
                json.put_some("fileMode", access.mode.map(|mode| format!("{mode:04o}")));
            }
        }
    });
    if has_mappings {
        json.objects("portMappings", &app.ports, mapping);
    }
    if app.linux != LinuxInfo::default() {
        json.object("linuxInfo", |json| linux(json, &app.linux));
    }
    let Some(image) = image else {
        return;
    };
    json.object("docker", |json| {
        json.put("image", image);
        let network = match app.network {
            Network::Host => "HOST",
            Network::Bridge => "BRIDGE",
            Network::Named(_) => "USER",
            Network::None => "NONE",
        };
        json.put_some("network", is_docker.then_some(network));
        if is_docker && has_mappings {
            json.objects("portMappings", &app.ports, mapping);
        }
        json.put("privileged", privileged);
        json.objects("parameters", parameters, |json, (key, value)| {
            json.put("key", key);
            json.put("value", value);
        });
        json.put("forcePullImage", force_pull);
        if let Some(alias) = &app.secrets.pull_config {
            json.object("pullConfig", |json| json.put("secret", alias));
        }
    });
}

pub fn linux(json: &mut Object<'_>, linux: &LinuxInfo) {
    if linux.unconfined || linux.seccomp_profile.is_some() {
        json.object("seccomp", |json| {
            json.put_some("profileName", linux.seccomp_profile.as_ref());
            json.put("unconfined", linux.unconfined);
        });
    }
    if let Some(shares) = linux.shares_ipc {
        json.object("ipcInfo", |json| {
            json.put("mode", if shares { "SHARE_PARENT" } else { "PRIVATE" });
            json.put_some("shmSize", linux.shm_mib);
        });
    }
}

fn mapping(json: &mut Object<'_>, port: &Port, with_tepui: bool) {
    json.put("containerPort", port.container_port);
    json.put_some("hostPort", port.host_port);
    json.put("servicePort", port.service_port);
    json.put_some(
        "networkNames",
        Some(&port.networks).filter(|names| !names.is_empty()),
    );
    let is_internal = port.chosen_internal();
    if !with_tepui && let Some(is_internal) = is_internal {
        let mut labelled = port.clone();
        labelled
            .labels
            .insert(INTERNAL_LABEL.into(), alloc::format!("{is_internal}"));
        shared(json, &labelled);
    } else {
        json.put_some("internal", is_internal);
        shared(json, port);
    }
}

fn shared(json: &mut Object<'_>, port: &Port) {
    json.put("protocol", port.protocol.name());
    json.put_some("name", port.name.as_ref());
    json.put("labels", &port.labels);
}

fn volume(json: &mut Object<'_>, volume: &Volume, app: &App) {
    json.put("containerPath", &volume.container_path);
    json.put("mode", if volume.read_only { "RO" } else { "RW" });
    match &volume.source {
        VolumeSource::Host(path) => json.put("hostPath", path),
        VolumeSource::Persistent(space) => persistent(json, &volume.container_path, space, app),
    }
}

pub fn persistent(json: &mut Object<'_>, path: &str, space: &PersistentVolume, app: &App) {
    json.object("persistent", |json| {
        let named = DISK_KINDS.iter().find(|(_, kind)| *kind == space.disk);
        json.put_some("type", named.map(|(name, _)| name));
        json.put("size", space.size_mib);
        json.put_some("maxSize", space.size_max_mib);
        let own = app.disk_constraints.iter().filter(|(of, _)| of == path);
        json.values("constraints", own.map(|(_, one)| one.parts()));
    });
}
