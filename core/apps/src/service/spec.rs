//! Translates an app to the resources, the command and the environment of a task.

use crate::Config;
use crate::api::Task;
use crate::definition::{App, Definition, HealthCheck, HealthProtocol, LABEL_BYTES_MAX};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::access::SECRET_VERSION_LABEL;
use tepui_core::ids::ExecutorId;
use tepui_core::model::{CommandInfo, Label};
use tepui_core::resources::Scalar;
use tepui_workload::{
    self as workload, CheckPort, Discovery, Needs, Network, Port, Probe, TaskSpec, port_variables,
    variable_name,
};

/// Returns the resources that an offer must have for one task of `definition`. Offers are matched
/// against the result at a launch, and predictions use it too.
pub fn needs(definition: &Definition, config: &Config) -> Needs {
    let app = &*definition.app;
    // No `..` here, so that adding a field forces a decision on whether it affects the needs.
    let App {
        cpus,
        mem,
        disk,
        gpus,
        network,
        ports,
        require_ports,
        accepted_roles,
        disk_constraints,
        // Read by `persistent_volumes` and `group_role`.
        container: _,
        role: _,
        has_group_role: _,
        // The amounts and ports above already include those of all containers of a pod.
        pod: _,
        // These decide where and when tasks start. Predictions get them from `crate::placement`.
        constraints: _,
        every_agent: _,
        instances: _,
        autoscale: _,
        dependencies: _,
        upgrade: _,
        rollout: _,
        kill_selection: _,
        unreachable: _,
        secrets: _,
        // These do not affect whether a task fits on an agent.
        id: _,
        cmd: _,
        args: _,
        user: _,
        env: _,
        executor: _,
        fetch: _,
        health_checks: _,
        readiness_checks: _,
        check: _,
        labels: _,
        backoff: _,
        kill_grace: _,
        linux: _,
        tty: _,
        limits: _,
        routing: _,
        naming: _,
        lifecycle: _,
        conventions: _,
        pins: _,
        backup: _,
    } = app;
    Needs {
        cpus: *cpus,
        mem: *mem,
        disk: *disk,
        gpus: *gpus,
        ports: if *network == Network::Host && *require_ports {
            required_ports(definition)
        } else {
            Port::needed(ports)
        },
        volumes: app.persistent_volumes(),
        role: config
            .framework
            .as_ref()
            .map(|_| app.group_role().unwrap_or(&config.role).clone()),
        disk_constraints: disk_constraints.clone(),
        accepts_revocable: false,
        accepted_roles: if accepted_roles.is_empty() {
            config.accepted_roles.clone()
        } else {
            accepted_roles.clone()
        },
    }
}

/// Returns the host ports that a task needs if its app has `requirePorts`: the app's service ports.
/// A service port that the scheduler assigned, and the user did not choose, becomes 0, which means
/// any port.
fn required_ports(definition: &Definition) -> Vec<u16> {
    let required = |port| {
        if definition.assigned_ports.contains(&port) {
            0
        } else {
            port
        }
    };
    definition.app.service_ports().map(required).collect()
}

/// Returns what an offer must have for a *spare*: empty volumes for one instance, which are created
/// ahead of time and need no resources for a task.
pub fn spare_needs(definition: &Definition, config: &Config) -> Needs {
    Needs {
        cpus: Scalar::ZERO,
        mem: Scalar::ZERO,
        disk: Scalar::ZERO,
        gpus: 0,
        ports: Vec::new(),
        ..needs(definition, config)
    }
}

impl App {
    /// The time between the stop signal and SIGKILL for a task. `None` leaves it to the agent. The
    /// containers of a pod have their own.
    #[must_use]
    pub fn grace_period(&self) -> Option<Duration> {
        let has_image = self.image().is_some();
        let default = workload::default_kill_grace(self.is_bound_to_host(), has_image);
        self.kill_grace.or(default)
    }
}

/// Builds the full spec for launching a task of an ordinary app.
pub(super) fn task(task: &Task, config: &Config) -> TaskSpec {
    let app = &task.definition.app;
    let mut spec = bare(app);
    spec.kill_grace = app.grace_period();
    let variables = environment(app, &task.host_ports, task, config);
    spec.command.environment = variables.into_iter().collect();
    spec.default_variables = default_variables(app, task);
    let executor = app.custom_executor();
    spec.executor = executor.and_then(|_| ExecutorId::new(&format!("marathon-{}", task.id)).ok());
    config.user.apply(&mut spec);
    spec
}

/// Returns the task spec that all tasks of an app have in common, without per-task values such as
/// ports. The permissions of a caller who changes the app are checked against it.
pub(super) fn outline(app: &App, config: &Config) -> TaskSpec {
    let mut spec = bare(app);
    spec.command.environment = app.env.clone().into_iter().collect();
    spec.executor = app
        .custom_executor()
        .and_then(|_| ExecutorId::new("marathon").ok());
    config.user.apply(&mut spec);
    spec
}

/// Builds the part of a task spec that comes from the app's definition alone. The caller adds the
/// environment, the executor's id and the default user.
pub(super) fn bare(app: &App) -> TaskSpec {
    let command = match app.custom_executor() {
        Some(path) => executor_command(path, app),
        None => workload::command(app.cmd.as_deref(), &app.args, app.image().is_some()),
    };
    let label = |(key, value): (&String, &String)| Label {
        key: key.clone(),
        value: Some(value.clone()),
    };
    // Only the scheduler may select a previous value of a secret.
    let labels = app
        .labels
        .iter()
        .filter(|(key, _)| !key.starts_with(SECRET_VERSION_LABEL));
    TaskSpec {
        name: app.id.reversed(),
        command: CommandInfo {
            user: app.user.clone(),
            ..command
        },
        fetch: app.fetch.clone(),
        container: app.pinned_container(),
        linux: app.linux.clone(),
        tty: app.tty,
        secrets: app.secrets.clone(),
        network: app.network.clone(),
        ports: app.ports.clone(),
        health_check: app.health_checks.iter().find_map(agent_check),
        check: app.check.as_ref().and_then(agent_check),
        limits: app.limits,
        discovery: Some(Discovery {
            name: app.id.reversed(),
        }),
        labels: labels.map(label).collect(),
        kill_grace: app.kill_grace,
        conventions: app.conventions(),
        ..TaskSpec::default()
    }
}

/// Builds the command that starts a custom executor. As in Marathon, the app's command becomes its
/// arguments.
fn executor_command(path: &str, app: &App) -> CommandInfo {
    let quoted = |text: &str| format!("'{}'", text.replace('\'', "'\\''"));
    let arguments: Vec<String> = app.args.iter().map(|argument| quoted(argument)).collect();
    let arguments = app.cmd.clone().unwrap_or_else(|| arguments.join(" "));
    let path = quoted(path);
    CommandInfo::shell(&format!(
        "chmod ug+rx {path} 2>/dev/null; exec {path} {arguments}"
    ))
}

/// Whether the `PORT` variables have the ports inside the container, on which many servers listen.
/// Marathon sets them to the host's ports, so its kinds of port mappings keep that meaning.
fn sees_own_ports(app: &App, task: &Task) -> bool {
    let is_pod = task.definition.app.pod.is_some();
    app.network != Network::Host && (is_pod || app.network.is_cluster() || app.has_internal_port())
}

fn follows_docker(task: &Task) -> bool {
    task.definition.app.conventions() == workload::Conventions::Docker
}

/// The variables of [`environment`] that an image overrides with values of its own.
pub(super) fn default_variables(app: &App, task: &Task) -> Vec<String> {
    if !follows_docker(task) || app.image().is_none() {
        return Vec::new();
    }
    let mut names = alloc::vec![String::from("HOST")];
    // Otherwise `PORT` is where the program must listen, whatever its image says.
    if app.network != Network::Host && !sees_own_ports(app, task) {
        names.push(String::from("PORT"));
    }
    names.retain(|name| !app.env.contains_key(name) && !app.secrets.variables.contains_key(name));
    names
}

/// Builds the environment variables of a task, as Marathon does. For a pod, `app` and `host_ports`
/// describe one container.
pub(super) fn environment(
    app: &App,
    host_ports: &[u16],
    task: &Task,
    config: &Config,
) -> BTreeMap<String, String> {
    let prefix = &config.env_prefix;
    let mut variables = BTreeMap::new();
    // On the host's network, each assigned host port N is also available as `PORT_N`.
    let is_host = app.network == Network::Host;
    let own_ports: &[u16] = if is_host { host_ports } else { &[] };
    let own = own_ports
        .iter()
        .map(|port| (format!("PORT_{port}"), port.to_string()));
    // Many servers listen on `$HOST`, which they cannot do on an address of the agent's host. An
    // app needs that address only to announce a port that clients reach there.
    let has_no_use_for_host =
        app.has_internal_port() || (app.network.is_cluster() && follows_docker(task));
    let host = (!has_no_use_for_host).then(|| ("HOST".into(), task.agent.hostname.clone()));
    let ports = if sees_own_ports(app, task) {
        port_variables(&Port::seen_from_inside(&app.ports, host_ports), &[])
    } else {
        port_variables(&app.ports, host_ports)
    };
    for (name, value) in own.chain(ports).chain(host) {
        variables.insert(format!("{prefix}{name}"), value);
    }
    variables.insert("MESOS_TASK_ID".into(), task.id.to_string());
    // Mesos agents pass their own variables on to tasks, and published app definitions rely on this
    // one.
    variables.insert("MESOS_HOSTNAME".into(), task.agent.hostname.clone());
    let mut set =
        |name: &str, value: String| variables.insert(format!("MARATHON_APP_{name}"), value);
    let amount = |amount: Scalar| format!("{:?}", amount.to_f64());
    set("ID", app.id.to_string());
    set("VERSION", task.definition.version.to_string());
    set("RESOURCE_CPUS", amount(app.cpus));
    set("RESOURCE_MEM", amount(app.mem));
    set("RESOURCE_DISK", amount(app.disk));
    set("RESOURCE_GPUS", app.gpus.to_string());
    if let Some(image) = app.image() {
        set("DOCKER_IMAGE", image.into());
    }
    let mut names = Vec::new();
    for (key, value) in &app.labels {
        if key.len().max(value.len()) < LABEL_BYTES_MAX && !value.contains('\0') {
            let name = variable_name(key);
            set(&format!("LABEL_{name}"), value.clone());
            names.push(name);
        }
    }
    set("LABELS", names.join(" "));
    // The app's own variables override all of the above.
    variables.extend(app.env.clone());
    variables
}

/// Converts a check to the form that agents run. Returns `None` for a check that the leader runs.
/// The result is sent to the agent as part of the task's launch. The leading scheduler probes plain
/// HTTP, HTTPS and TCP checks itself, over the network.
fn agent_check(check: &HealthCheck) -> Option<workload::HealthCheck> {
    let index = CheckPort::Index(check.port_index.unwrap_or(0));
    let port = check.port.map_or(index, CheckPort::Number);
    let path = check.path.as_deref().unwrap_or_default();
    let probe = match check.protocol {
        HealthProtocol::Http | HealthProtocol::Https | HealthProtocol::Tcp => return None,
        HealthProtocol::Command if check.is_of_image => Probe::OfImage,
        HealthProtocol::Command => match &check.command {
            Some(line) => Probe::Command(line.clone()),
            None => Probe::Program(check.arguments.clone()),
        },
        HealthProtocol::MesosTcp => Probe::Tcp(port),
        HealthProtocol::MesosHttp | HealthProtocol::MesosHttps => Probe::Http {
            https: check.protocol == HealthProtocol::MesosHttps,
            port,
            path: format!("/{}", path.trim_prefix('/')),
        },
    };
    Some(workload::HealthCheck {
        probe,
        delay: check.delay,
        grace_period: check.grace_period,
        interval: check.interval,
        timeout: check.timeout,
        consecutive_failures: check.max_consecutive_failures,
        ipv6: check.ipv6,
    })
}
