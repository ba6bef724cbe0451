//! Reads a pod definition in Marathon's JSON format.

use super::{Field, adaptive, app, checks, container, network, routing, unsupported};
use crate::short;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_apps::{
    App, HealthCheck, PathId, Pod, PodContainer, PodMount, PodVolume, PodVolumeSource,
    UnreachableStrategy,
};
use tepui_workload::{
    Constraint, Container, ContainerKind, Network, Port, Protocol, TaskAmounts, Volume,
    VolumeSource,
};

const NO_NAMED_VOLUMES: &str =
    "a pod cannot mount a named volume: use apps, or a persistent volume of the pod";

pub fn read(json: &Field<'_>, id: PathId) -> App {
    let long = short::expand(short::Kind::Pod, json.value());
    let json = &json.with_value(&long.definition);
    let mut app = App::new(id);
    app.ports.clear();
    app.user = json.at("user").string();
    app.role = app::role(&json.at("role"));
    (app.env, app.secrets.variables) = app::variables(&json.at("environment"));
    app::labels(&json.at("labels"), &mut app);
    routing::apply(json, &mut app);
    super::naming::apply(json, &mut app);
    super::lifecycle::apply(json, &mut app);
    app::secrets(&json.at("secrets"), &mut app);
    app.network = network::new_network(&json.at("networks")).unwrap_or_default();
    network::drop_cluster_labels(json, &mut app);
    app.linux = container::linux(&json.at("linuxInfo").if_set());
    if app.linux.unconfined || app.linux.seccomp_profile.is_some() || app.linux.shm_mib.is_some() {
        let text = "the pod's linuxInfo is for its executor, which has no process here: set it \
                    for each container";
        json.hint(&app.id, text);
    }
    let list = json.at("containers").required();
    let mut pod = Pod::new(list.objects().map(|item| member(&item, &mut app)).collect());
    let list = json.at("volumes");
    pod.volumes = list.objects().map(|item| volume(&item, &mut app)).collect();
    let enforces = json.at("enforceVolumeSize").flag();
    if let Some(container) = &mut app.container {
        container.options.enforces_volume_size = enforces.unwrap_or(false);
    }
    app.disk_constraints = container::disk_constraints(json, "name");
    pod.executor = TaskAmounts {
        gpus: 0,
        ..amounts(&json.at("executorResources"), pod.executor)
    };
    pod.shares_limits = json.at("legacySharedCgroups").flag().unwrap_or(false);
    app.pod = Some(Box::new(pod));
    // Apply the adaptive settings before reading `scaling`, so that the autoscaling bounds clamp
    // only the default number of instances, and not a number that the user gave.
    adaptive::apply(json, &mut app, None);
    if let Some(scaling) = json.at("scaling").object() {
        scaling.at("kind").choice(&[("fixed", ())]);
        app.instances = scaling.at("instances").count().unwrap_or(app.instances);
    }
    scheduling(&json.at("scheduling"), &mut app);
    crate::options::conventions(json, &mut app, false);
    app
}

fn amounts(json: &Field<'_>, default: TaskAmounts) -> TaskAmounts {
    json.object();
    TaskAmounts {
        cpus: json.at("cpus").amount().unwrap_or(default.cpus),
        mem: json.at("mem").amount().unwrap_or(default.mem),
        disk: json.at("disk").amount().unwrap_or(default.disk),
        gpus: json.at("gpus").count().unwrap_or(default.gpus),
    }
}

/// Reads one container of a pod, and adds the container's endpoints and its health check to `app`.
fn member(json: &Field<'_>, app: &mut App) -> PodContainer {
    let mut own = PodContainer::new(json.at("name").required().text().unwrap_or_default());
    if let Some(exec) = json.at("exec").object() {
        (own.cmd, own.args) = checks::exec(exec);
        own.overrides_entry_point = exec.at("overrideEntrypoint").flag().unwrap_or(false);
    }
    if let Some(image) = json.at("image").object() {
        image.at("kind").choice(&[("DOCKER", ())]);
        own.image = image.at("id").required().string();
        own.force_pull = image.at("forcePull").flag().unwrap_or(false);
        let login = image.at("pullConfig").if_set();
        own.pull_config = login
            .object()
            .and_then(|one| one.at("secret").required().string());
    }
    let mut mounts = json.value()["volumes"].as_array().into_iter().flatten();
    if mounts.any(|one| one["volume"].is_string()) {
        json.at("volumes").invalid(NO_NAMED_VOLUMES);
    }
    own.user = json.at("user").string();
    (own.env, own.secret_variables) = app::variables(&json.at("environment"));
    own.labels = json.at("labels").texts_by_name();
    own.amounts = amounts(&json.at("resources"), own.amounts);
    own.limits = app::limits(&json.at("resourceLimits"));
    let first = app.ports.len();
    let endpoints = json.at("endpoints");
    for item in endpoints.objects() {
        app.ports.push(endpoint(&item, &app.network));
    }
    own.port_count = app.ports.len() - first;
    let named_port = |probe: &Field<'_>, check: &mut HealthCheck| {
        let field = probe.at("endpoint").required();
        let is_it = |index: &usize| app.ports[*index].name.as_deref() == field.text();
        check.port_index = (first..app.ports.len())
            .find(is_it)
            .map(|index| index as u32);
        if check.port_index.is_none() {
            field.invalid("must name one of the container's endpoints");
        }
    };
    own.check = checks::by_agent(&json.at("check").if_set(), false, &named_port);
    let health = checks::by_agent(&json.at("healthCheck").if_set(), true, &named_port);
    own.has_health_check = health.is_some();
    app.health_checks.extend(health);
    let mount = |item: Field<'_>| PodMount {
        volume: item.at("name").required().string().unwrap_or_default(),
        path: item.at("mountPath").required().string().unwrap_or_default(),
        read_only: item.at("readOnly").flag().unwrap_or(false),
    };
    own.mounts = json.at("volumeMounts").objects().map(mount).collect();
    own.fetch = json
        .at("artifacts")
        .objects()
        .map(|item| app::file(&item))
        .collect();
    own.kill_grace = json.at("lifecycle").at("killGracePeriodSeconds").seconds();
    own.linux = container::linux(&json.at("linuxInfo").if_set());
    crate::options::apply(json, &mut own.options);
    if core::mem::take(&mut own.options.enforces_volume_size) {
        let message = "belongs to the whole pod: move it beside containers";
        json.at("enforceVolumeSize").invalid(message);
    }
    own.tty = json.at("tty").if_set().flag().unwrap_or(false);
    own
}

fn endpoint(json: &Field<'_>, network: &Network) -> Port {
    // Do not reject unknown protocol names: Marathon accepts any name, and published pod
    // definitions use `http`.
    let names = json.at("protocol").strings();
    let count = names
        .iter()
        .filter(|name| name.eq_ignore_ascii_case("udp"))
        .count();
    let mut port = Port {
        container_port: json.at("containerPort").port().unwrap_or(0),
        host_port: json.at("hostPort").port(),
        service_port: json.at("servicePort").port().unwrap_or(0),
        protocol: match count {
            0 => Protocol::Tcp,
            _ if count == names.len() => Protocol::Udp,
            _ => Protocol::Both,
        },
        name: json.at("name").required().name(),
        labels: json.at("labels").texts_by_name(),
        networks: network::network_names(json, network),
        ..Port::default()
    };
    network::exposure(json, &mut port);
    if matches!(network, Network::Named(_)) && port.host_port.is_none() && port.container_port == 0
    {
        json.invalid("must have a containerPort or a hostPort");
    }
    port
}

/// Reads a volume of a pod. If it is a persistent volume, also adds it to `app`.
fn volume(json: &Field<'_>, app: &mut App) -> PodVolume {
    let given = json.value();
    if !matches!(crate::mounts::read(given), Ok(None)) || given["volume"].is_string() {
        json.invalid(NO_NAMED_VOLUMES);
        return PodVolume {
            name: String::new(),
            source: PodVolumeSource::Ephemeral,
        };
    }
    let name = json.at("name").required().string().unwrap_or_default();
    unsupported(&json.at("external"), "mount it on the agents, and use host");
    let host = json.at("host").string();
    let secret = json.at("secret").string();
    let source = match (host, secret, json.at("persistent").object()) {
        (None, None, None) => PodVolumeSource::Ephemeral,
        (Some(path), None, None) => PodVolumeSource::Host(path),
        (None, Some(alias), None) => PodVolumeSource::Secret(alias),
        (None, None, Some(space)) => {
            let context = app.container.get_or_insert_with(|| Container {
                kind: ContainerKind::Mesos,
                ..Container::default()
            });
            context.volumes.push(Volume {
                container_path: name.clone(),
                read_only: false,
                source: VolumeSource::Persistent(container::disk_space(space)),
            });
            PodVolumeSource::Persistent
        }
        _ => {
            json.invalid("must have at most one of host, secret and persistent");
            PodVolumeSource::Ephemeral
        }
    };
    PodVolume { name, source }
}

fn scheduling(json: &Field<'_>, app: &mut App) {
    let backoff = json.at("backoff");
    let placement = json.at("placement");
    for part in [json, &backoff, &placement] {
        part.object();
    }
    if app.is_resident() || app.naming.has_identity {
        app.upgrade = app::default_upgrade(app);
        app.unreachable = UnreachableStrategy::Disabled;
    }
    app::backoff(&backoff, ["backoff", "maxLaunchDelay"], app);
    app::strategies(json, "upgrade", app);
    let constraint = |item: Field<'_>| {
        let named = ["fieldName", "operator"].map(|key| item.at(key).required().string());
        let parts = named
            .into_iter()
            .chain([item.at("value").string()])
            .flatten();
        let constraint = Constraint::read(&parts.collect::<Vec<_>>());
        constraint
            .map_err(|error| item.invalid(error.to_string()))
            .ok()
    };
    app.constraints = placement
        .at("constraints")
        .objects()
        .filter_map(constraint)
        .collect();
    let roles = placement.at("acceptedResourceRoles");
    app.accepted_roles = roles.items().filter_map(|item| app::role(&item)).collect();
}
