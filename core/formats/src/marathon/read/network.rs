//! Reads networks and ports.
//!
//! | up to Marathon 1.4 | since 1.5 |
//! |---|---|
//! | `container.docker.network`, `ipAddress` | `networks` |
//! | `container.docker.portMappings` | `container.portMappings` |
//! | `ports` | `portDefinitions` |

use super::{Field, either, lists};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use tepui_apps::{App, HealthCheck, HealthProtocol, TargetPort};
use tepui_workload::{Container, ContainerKind, NamedNetwork, Network, Port, Protocol};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Host,
    Bridge,
    Named,
    None,
}

/// Marathon's name for the port of an app that lists none.
const DEFAULT_PORT_NAME: &str = "default";

/// The label of a port mapping that stands for `internal`, for clients that fail on unknown keys.
pub const INTERNAL_LABEL: &str = "TEPUI_INTERNAL";

/// Updates the network and the ports of `app` from the fields that `json` contains. Call this after
/// the health checks and readiness checks have been read.
pub fn apply(json: &Field<'_>, app: &mut App, current: Option<&App>) {
    read(json, app, current);
    // Marathon always adds a default port mapping and gives the default port a name. Tepui does so
    // only if one of the app's checks needs that port or name.
    let mut readiness = app.readiness_checks.iter();
    let needs_name = readiness.any(|check| check.port_name == DEFAULT_PORT_NAME);
    if app.ports.is_empty()
        && matches!(app.network, Network::Bridge | Network::Named(_))
        && !app.network.is_cluster()
        && (needs_name || app.health_checks.iter().any(needs_port))
    {
        app.ports.push(unnumbered(app));
    }
    if needs_name && let [only] = &mut app.ports[..] {
        only.name.get_or_insert_with(|| DEFAULT_PORT_NAME.into());
    }
}

/// Whether a health check uses one of the ports that the app lists.
fn needs_port(check: &HealthCheck) -> bool {
    check.protocol != HealthProtocol::Command && check.port.is_none()
}

/// Checks the ports of an app on the cluster network, where no port number is chosen at the launch.
/// If the app lists no port but a check needs one, adds the port that the app publishes. Call this
/// after `publish` was read.
pub fn complete_cluster_ports(json: &Field<'_>, app: &mut App) {
    if !app.network.is_cluster() {
        return;
    }
    for (index, port) in app.ports.iter().enumerate() {
        if port.container_port == 0 && port.host_port.is_none() {
            let mappings = json.at("container").at(&format!("portMappings({index})"));
            mappings.invalid("must have a containerPort or a hostPort on the cluster network");
        }
    }
    let readiness = app.readiness_checks.first();
    let health_needs_port = app.health_checks.iter().any(needs_port);
    if !app.ports.is_empty() || (readiness.is_none() && !health_needs_port) {
        return;
    }
    if let Some(container_port) = only_published_port(app) {
        let name = readiness.map(|check| check.port_name.clone());
        app.ports.push(Port {
            container_port,
            name,
            ..Port::default()
        });
        return;
    }
    if health_needs_port {
        json.at("healthChecks").invalid(
            "must say which port to check, because an app on the cluster network has no default \
             port: add `port` to the check, or list the port in container.portMappings",
        );
    }
    if readiness.is_some() {
        json.at("readinessChecks").invalid(
            "must say which port to check, because an app on the cluster network has no default \
             port: list it with a name in container.portMappings, and set portName",
        );
    }
}

/// The port number in `publish`, if its entries name exactly one.
fn only_published_port(app: &App) -> Option<u16> {
    let mut numbers = BTreeSet::new();
    for publication in &app.routing.published {
        if let TargetPort::Number(number) = publication.target {
            numbers.insert(number);
        }
    }
    if numbers.len() == 1 {
        numbers.pop_first()
    } else {
        None
    }
}

/// Removes the labels of the cluster network, with a hint. No plugin receives them.
pub fn drop_cluster_labels(json: &Field<'_>, app: &mut App) {
    if app.network.is_cluster() && app.network != Network::cluster() {
        app.network = Network::cluster();
        let text = "the labels of its network are ignored, because a network without a name is \
                    the cluster network";
        json.hint(&app.id, text);
    }
}

fn read(json: &Field<'_>, app: &mut App, current: Option<&App>) {
    let was_host = app.network == Network::Host;
    let mut old_value = old_network(json);
    let new_value = new_network(&json.at("networks"));
    // In a partial update, `USER` alone must not move the app from its named network to the cluster
    // network.
    if matches!(app.network, Network::Named(_)) && json.at("ipAddress").is_missing() {
        old_value.take_if(|network| network.is_cluster());
    }
    match either(
        old_value,
        new_value,
        current.map(|current| &current.network),
        same_network,
    ) {
        Ok(Some(network)) => app.network = network,
        Ok(None) => {}
        Err(network) => {
            let error = "must agree with container.docker.network and ipAddress: give only one";
            if let Some(network) = json.at("networks").conflict(error, network) {
                app.network = network;
            }
        }
    }
    hint_at_settings_of_named_networks(json, app);
    drop_cluster_labels(json, app);
    app.require_ports = json.at("requirePorts").flag().unwrap_or(app.require_ports);
    let mappings = mappings(json, app, current);
    if app.network == Network::Host {
        // Give no hint if the mappings equal the app's current ports: the client then only copied
        // them from the response that it edited.
        let is_left_over = |ports: &Vec<Port>| current.is_some_and(|own| own.ports == *ports);
        if mappings.is_some_and(|ports| !ports.is_empty() && !is_left_over(&ports)) {
            let text = "portMappings is ignored, because the app is on the host's network: use \
                        the network mode container/bridge, or portDefinitions";
            json.hint(&app.id, text);
        }
        match definitions(json, current) {
            Some(ports) => app.ports = ports,
            None if was_host => {}
            None => app.ports = vec![Port::default()],
        }
        return;
    }
    let discovered = json.at("ipAddress").at("discovery").at("ports");
    match mappings.filter(|ports| !ports.is_empty()) {
        Some(ports) => app.ports = ports,
        None if !discovered.is_empty() => {
            let number = |item: Field<'_>| Port {
                container_port: item.at("number").required().port().unwrap_or(0),
                ..port(&item)
            };
            app.ports = discovered.objects().map(number).collect();
        }
        None if was_host || !json.at("container").is_missing() => app.ports.clear(),
        None => {}
    }
    // The API shows port mappings inside `container`, so the app needs a container.
    app.container.get_or_insert_with(|| Container {
        kind: ContainerKind::Mesos,
        ..Container::default()
    });
    drop_definitions(json, app, current);
}

/// Returns a port mapping whose port numbers are chosen when the task is launched.
fn unnumbered(app: &App) -> Port {
    Port {
        host_port: (app.network == Network::Bridge).then_some(0),
        ..Port::default()
    }
}

fn hint_at_settings_of_named_networks(json: &Field<'_>, app: &App) {
    let address = json.at("ipAddress");
    let has_labels = |network: Field<'_>| !network.at("labels").is_empty();
    if !matches!(app.network, Network::Named(_))
        && (!address.at("networkName").is_empty()
            || has_labels(address)
            || json.at("networks").objects().any(has_labels))
    {
        let text = "the name and the labels of its network are ignored: they need the network \
                    mode container (USER)";
        json.hint(&app.id, text);
    }
}

fn old_network(json: &Field<'_>) -> Option<Network> {
    let modes = [
        ("HOST", Mode::Host),
        ("BRIDGE", Mode::Bridge),
        ("USER", Mode::Named),
        ("NONE", Mode::None),
    ];
    let mode = json
        .at("container")
        .at("docker")
        .at("network")
        .choice(&modes);
    let address = json.at("ipAddress");
    Some(match mode.or(address.object().map(|_| Mode::Named))? {
        Mode::Host => Network::Host,
        Mode::Bridge => Network::Bridge,
        Mode::None => Network::None,
        Mode::Named => Network::Named(vec![NamedNetwork {
            name: address.at("networkName").string().unwrap_or_default(),
            labels: address.at("labels").texts_by_name(),
        }]),
    })
}

pub fn new_network(list: &Field<'_>) -> Option<Network> {
    let modes = [
        ("host", Mode::Host),
        ("container/bridge", Mode::Bridge),
        ("container", Mode::Named),
    ];
    let read = |item: Field<'_>| {
        let network = NamedNetwork {
            name: item.at("name").string().unwrap_or_default(),
            labels: item.at("labels").texts_by_name(),
        };
        (
            item.at("mode").choice(&modes).unwrap_or(Mode::Named),
            network,
        )
    };
    let (modes, networks): (Vec<Mode>, Vec<NamedNetwork>) = list.objects().map(read).unzip();
    let error = match modes[..] {
        [] => return None,
        _ if modes.iter().all(|mode| *mode == Mode::Named) => {
            return Some(Network::Named(networks));
        }
        [Mode::Host] if networks[0] == NamedNetwork::default() => return Some(Network::Host),
        [Mode::Host] => "a network of mode 'host' may not have a name or labels",
        [_] if networks[0].name.is_empty() => return Some(Network::Bridge),
        [_] => "a network of mode 'container/bridge' may not have a name",
        _ => {
            "May specify a single host network, single bridge network, or 1-to-n container networks"
        }
    };
    list.invalid(error);
    None
}

/// Whether the old and the new spelling mean the same network. `USER` without `ipAddress` names no
/// network, so it matches any named network.
fn same_network(old: &Network, new: &Network) -> bool {
    match (old, new) {
        (Network::Named(old), Network::Named(_)) if *old == [NamedNetwork::default()] => true,
        _ => old == new,
    }
}

/// Reads the fields that all of Marathon's forms of a port definition share: protocol, name and
/// labels.
fn port(json: &Field<'_>) -> Port {
    let protocols = [
        ("tcp", Protocol::Tcp),
        ("udp", Protocol::Udp),
        ("udp,tcp", Protocol::Both),
        ("tcp,udp", Protocol::Both),
    ];
    Port {
        protocol: json.at("protocol").choice(&protocols).unwrap_or_default(),
        name: json.at("name").name(),
        labels: json.at("labels").texts_by_name(),
        ..Port::default()
    }
}

/// Reads a port's `networkNames`. With only one network there is no choice, so they are not stored.
pub fn network_names(port: &Field<'_>, network: &Network) -> Vec<String> {
    match network {
        Network::Named(all) if all.len() > 1 => port.at("networkNames").if_set().strings(),
        _ => Vec::new(),
    }
}

/// Reads `internal`, from its key or from its label. Call this after the rest of `port` was read.
pub fn exposure(json: &Field<'_>, port: &mut Port) {
    let label = port.labels.remove(INTERNAL_LABEL);
    let given = json.at("internal").flag();
    let is_internal = given.or(label.map(|value| value != "false"));
    port.is_internal = is_internal == Some(true);
    // A fixed port is open in any case, and storing a difference would restart the app.
    port.is_public = is_internal == Some(false) && port.host_port == Some(0);
}

fn mapping(json: &Field<'_>, default_host_port: Option<u16>) -> Port {
    let shared = port(json);
    let mut mapping = Port {
        container_port: json.at("containerPort").port().unwrap_or(0),
        host_port: json.at("hostPort").port().or(default_host_port),
        service_port: json.at("servicePort").port().unwrap_or(0),
        ..shared
    };
    exposure(json, &mut mapping);
    mapping
}

/// Reads the ports from an API response. The scheduler has already applied its defaults, so none
/// are added.
pub fn shown_ports(json: &Field<'_>) -> Vec<Port> {
    let container = json.at("container");
    for list in [
        container.at("portMappings"),
        container.at("docker").at("portMappings"),
    ] {
        if !list.is_empty() {
            return list.objects().map(|item| mapping(&item, None)).collect();
        }
    }
    let mut ports = port_definitions(&json.at("portDefinitions"));
    for port in &mut ports {
        port.host_port = Some(0);
    }
    ports
}

fn mappings(json: &Field<'_>, app: &App, current: Option<&App>) -> Option<Vec<Port>> {
    let with_defaults = |item: Field<'_>| {
        let default = (app.network == Network::Bridge).then_some(0);
        let given = mapping(&item, default);
        Port {
            networks: network_names(&item, &app.network),
            ..given
        }
    };
    let read = |list: &Field<'_>| list.objects().map(with_defaults).collect();
    let container = json.at("container");
    let old = container.at("docker").at("portMappings");
    let new = container.at("portMappings");
    let (old_value, new_value) = lists(&old, read, &new, read);
    either(old_value, new_value, current.map(|own| &own.ports), Vec::eq).unwrap_or_else(|ports| {
        new.conflict(
            "must agree with container.docker.portMappings: give only one",
            ports,
        )
    })
}

fn numbers(list: &Field<'_>) -> Vec<Port> {
    let number = |item: Field<'_>| Port {
        service_port: item.port().unwrap_or(0),
        ..Port::default()
    };
    list.items().map(number).collect()
}

fn port_definitions(list: &Field<'_>) -> Vec<Port> {
    let definition = |item: Field<'_>| Port {
        service_port: item.at("port").port().unwrap_or(0),
        ..port(&item)
    };
    list.objects().map(definition).collect()
}

fn same_numbers(one: &[Port], other: &[Port]) -> bool {
    let number = |port: &Port| port.service_port;
    one.iter().map(number).eq(other.iter().map(number))
}

/// The ports of an app on the host's network.
fn definitions(json: &Field<'_>, current: Option<&App>) -> Option<Vec<Port>> {
    let old = json.at("ports");
    let new = json.at("portDefinitions");
    let (old_value, new_value) = lists(&old, numbers, &new, port_definitions);
    if let (Some(ports), None) = (&old_value, &new_value) {
        let mut fixed: Vec<u16> = ports.iter().map(|port| port.service_port).collect();
        fixed.sort_unstable();
        // Report duplicates here: the scheduler would report them under `portDefinitions`, which
        // the client did not send.
        if fixed
            .windows(2)
            .any(|pair| pair[0] != 0 && pair[0] == pair[1])
        {
            old.invalid("Ports must be unique.");
        }
    }
    let agree = |one: &Vec<Port>, other: &Vec<Port>| same_numbers(one, other);
    either(old_value, new_value, current.map(|own| &own.ports), agree).unwrap_or_else(|ports| {
        old.conflict("You cannot specify both ports and port definitions", ports)
    })
}

/// Handles `ports` and `portDefinitions` outside the host's network. Like Marathon, keeps only
/// their count: the app gets at least that many mappings.
fn drop_definitions(json: &Field<'_>, app: &mut App, current: Option<&App>) {
    let old = json.at("ports");
    let new = json.at("portDefinitions");
    let (old, new) = lists(&old, numbers, &new, port_definitions);
    // As in Marathon 1.4, responses repeat the service ports of the mappings in `ports` and
    // `portDefinitions`. So ignore a list that only repeats the app's known ports.
    let are_news = |ports: &Vec<Port>| {
        let mut known = current.into_iter().chain([&*app]);
        !ports.is_empty() && !known.any(|known| same_numbers(ports, &known.ports))
    };
    let Some(ports) = new.filter(are_news).or(old.filter(are_news)) else {
        return;
    };
    if app.network.is_cluster() {
        let text = "ports and portDefinitions are ignored: on the cluster network, all ports of \
                    the container are reachable";
        return json.hint(&app.id, text);
    }
    let count = app.ports.len();
    // Give no hint if all ports are zero, because Marathon 0.13 shows `[0]` until it has assigned
    // the ports.
    if ports.iter().any(|port| *port != Port::default()) {
        let text = "the values in ports and portDefinitions are ignored, because the app is not \
                    on the host's network: use container.portMappings";
        json.hint(&app.id, text);
    } else if current.is_some_and(|own| own.network == app.network && own.ports.len() == count) {
        // Earlier releases created no mappings for ports that are all zero. Adding mappings now
        // would restart the app when an unchanged file is posted again.
        return;
    }
    if app.network != Network::None && count < ports.len() {
        app.ports.resize(ports.len(), unnumbered(app));
    }
}
