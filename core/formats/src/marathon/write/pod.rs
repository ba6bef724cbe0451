//! Writes the definition of a pod in Marathon's JSON format.

use super::{Number, Object, Timestamp, adaptive, app, container};
use tepui_apps::{App, Definition, HealthCheck, Pod, PodContainer, PodVolume, PodVolumeSource};
use tepui_core::resources::Role;
use tepui_workload::{LinuxInfo, Port, TaskAmounts};

/// Writes all keys of one version of a pod. For an ordinary app, writes only the id.
pub fn definition(json: &mut Object<'_>, definition: &Definition) {
    shown(json, definition, false);
}

/// Writes one version of a pod like [`definition`]. `with_tepui` says whether the request has
/// `embed=tepui`.
pub fn shown(json: &mut Object<'_>, definition: &Definition, with_tepui: bool) {
    json.put("id", definition.app.id.as_str());
    if definition.app.pod.is_some() {
        json.put("version", Timestamp::from(definition.version));
        keys(
            json,
            &definition.app,
            &definition.assigned_ports,
            with_tepui,
        );
    }
}

pub(crate) fn unversioned(json: &mut Object<'_>, app: &App) {
    json.put("id", app.id.as_str());
    keys(json, app, &[], true);
}

fn keys(json: &mut Object<'_>, app: &App, assigned_ports: &[u16], with_tepui: bool) {
    // Destructure without `..`, so that adding a field to `App` causes a compile error until this
    // function handles it.
    let App {
        pod,
        instances,
        user,
        role,
        env,
        secrets,
        linux: linux_info,
        id: _,
        network: _,
        // Written by `labels_and_settings`.
        labels: _,
        every_agent: _,
        rollout: _,
        autoscale: _,
        routing: _,
        backup: _,
        naming: _,
        lifecycle: _,
        conventions: _,
        pins: _,
        // The function `containers` writes the next two fields.
        ports: _,
        health_checks: _,
        // Written by `volume`.
        container: _,
        disk_constraints: _,
        // Written by `scheduling`.
        constraints: _,
        accepted_roles: _,
        backoff: _,
        upgrade: _,
        kill_selection: _,
        unreachable: _,
        // The scheduler derives this field from `role`.
        has_group_role: _,
        // In a pod, these settings belong to each container.
        cmd: _,
        args: _,
        cpus: _,
        mem: _,
        disk: _,
        gpus: _,
        fetch: _,
        kill_grace: _,
        tty: _,
        check: _,
        limits: _,
        // Marathon's pods have no such settings.
        executor: _,
        require_ports: _,
        readiness_checks: _,
        dependencies: _,
    } = app;
    let Some(pod) = pod else { return };
    adaptive::labels_and_settings(json, app, *instances, with_tepui);
    json.put_some("user", user.as_ref());
    json.put_some("role", role.as_ref().map(Role::as_str));
    app::variables(json, "environment", env, &secrets.variables);
    app::secrets(json, app);
    containers(json, app, pod, assigned_ports);
    json.objects("volumes", &pod.volumes, |json, own| volume(json, own, app));
    container::networks(json, app);
    json.object("scaling", |json| {
        json.put("kind", "fixed");
        json.put("instances", instances);
    });
    json.object("scheduling", |json| scheduling(json, app));
    json.object("executorResources", |json| scalars(json, pod.executor));
    json.put_some("legacySharedCgroups", pod.shares_limits.then_some(true));
    linux(json, linux_info);
}

fn containers(json: &mut Object<'_>, app: &App, pod: &Pod, assigned_ports: &[u16]) {
    let containers = pod.containers.iter().enumerate();
    json.objects("containers", containers, |json, (index, own)| {
        member(json, own);
        let ports = &app.ports[pod.ports_of(index)];
        json.objects("endpoints", ports, |json, port| {
            endpoint(json, port, assigned_ports);
        });
        checks(json, app, pod, index);
    });
}

/// Writes the keys that a pod has under `tepui` when it is listed as an app.
pub fn additions(json: &mut Object<'_>, whole: &Definition) {
    let Some(pod) = &whole.app.pod else { return };
    json.put("pod", true);
    json.objects("containers", &pod.containers, |json, own| {
        json.put("name", &own.name);
        json.put("image", &own.image);
        json.put("cmd", &own.cmd);
        scalars(json, own.amounts);
    });
    json.object("spec", |json| shown(json, whole, true));
}

fn scalars(json: &mut Object<'_>, amounts: TaskAmounts) {
    json.put("cpus", Number(amounts.cpus.to_f64()));
    json.put("mem", Number(amounts.mem.to_f64()));
    json.put("disk", Number(amounts.disk.to_f64()));
}

/// Writes the JSON key `resources` for a pod's container or for a pod instance.
pub fn resources(json: &mut Object<'_>, amounts: TaskAmounts) {
    json.object("resources", |json| {
        scalars(json, amounts);
        json.put("gpus", amounts.gpus);
    });
}

fn linux(json: &mut Object<'_>, linux: &LinuxInfo) {
    if *linux != LinuxInfo::default() {
        json.object("linuxInfo", |json| container::linux(json, linux));
    }
}

fn member(json: &mut Object<'_>, own: &PodContainer) {
    json.put("name", &own.name);
    if own.cmd.is_some() || !own.args.is_empty() {
        json.object("exec", |json| {
            app::command(json, own.cmd.as_ref(), &own.args);
            json.put_some(
                "overrideEntrypoint",
                own.overrides_entry_point.then_some(true),
            );
        });
    }
    if let Some(image) = &own.image {
        json.object("image", |json| {
            json.put("kind", "DOCKER");
            json.put("id", image);
            json.put("forcePull", own.force_pull);
            if let Some(alias) = &own.pull_config {
                json.object("pullConfig", |json| json.put("secret", alias));
            }
        });
    }
    resources(json, own.amounts);
    app::limits(json, own.limits);
    app::variables(json, "environment", &own.env, &own.secret_variables);
    json.put_some("user", own.user.as_ref());
    json.put("labels", &own.labels);
    json.objects("volumeMounts", &own.mounts, |json, mount| {
        json.put("name", &mount.volume);
        json.put("mountPath", &mount.path);
        json.put("readOnly", mount.read_only);
    });
    json.objects("artifacts", &own.fetch, app::file);
    if let Some(grace) = own.kill_grace {
        json.object("lifecycle", |json| {
            json.put("killGracePeriodSeconds", Number::seconds(grace));
        });
    }
    json.put_some("tty", own.tty.then_some(true));
    linux(json, &own.linux);
    for (key, value) in crate::options::keys(&own.options) {
        json.put(key, value);
    }
}

fn endpoint(json: &mut Object<'_>, port: &Port, assigned_ports: &[u16]) {
    json.put("name", port.name.as_deref().unwrap_or_default());
    json.put_some(
        "containerPort",
        Some(port.container_port).filter(|number| *number != 0),
    );
    json.put_some("hostPort", port.host_port);
    json.put_some("internal", port.chosen_internal());
    // Marathon's pods have no service ports, so write one only if the request specified it.
    let is_named = !assigned_ports.contains(&port.service_port);
    json.put_some("servicePort", is_named.then_some(port.service_port));
    json.values("protocol", port.protocol.name().split(','));
    json.put("labels", &port.labels);
    json.put_some(
        "networkNames",
        Some(&port.networks).filter(|names| !names.is_empty()),
    );
}

fn checks(json: &mut Object<'_>, app: &App, pod: &Pod, index: usize) {
    let write = |json: &mut Object<'_>, check: &HealthCheck| {
        let port = check
            .port_index
            .and_then(|index| app.ports.get(index as usize));
        app::by_agent(json, check, &|json| {
            json.put_some("endpoint", port.and_then(|port| port.name.as_ref()));
        });
    };
    if let Some(check) = pod
        .health_check_of(index)
        .map(|own| &app.health_checks[own])
    {
        json.object("healthCheck", |json| {
            write(json, check);
            json.put("gracePeriodSeconds", Number::seconds(check.grace_period));
            json.put("maxConsecutiveFailures", check.max_consecutive_failures);
        });
    }
    if let Some(check) = &pod.containers[index].check {
        json.object("check", |json| write(json, check));
    }
}

fn volume(json: &mut Object<'_>, volume: &PodVolume, app: &App) {
    json.put("name", &volume.name);
    match &volume.source {
        PodVolumeSource::Ephemeral => {}
        PodVolumeSource::Host(path) => json.put("host", path),
        PodVolumeSource::Secret(alias) => json.put("secret", alias),
        PodVolumeSource::Persistent => {
            let mut all = app.persistent_volumes().into_iter();
            if let Some((name, space)) = all.find(|(name, _)| *name == volume.name) {
                container::persistent(json, &name, &space, app);
            }
        }
    }
}

fn scheduling(json: &mut Object<'_>, app: &App) {
    json.object("backoff", |json| {
        json.put("backoff", Number::seconds(app.backoff.first));
        json.put("backoffFactor", Number(app.backoff.factor.to_f64()));
        json.put("maxLaunchDelay", Number::seconds(app.backoff.max));
    });
    json.object("placement", |json| {
        json.objects("constraints", &app.constraints, |json, one| {
            json.put("fieldName", &one.field);
            json.put("operator", one.operator.name());
            json.put_some("value", one.value.as_ref());
        });
        json.values(
            "acceptedResourceRoles",
            app.accepted_roles.iter().map(Role::as_str),
        );
    });
    app::strategies(json, "upgrade", app);
}
