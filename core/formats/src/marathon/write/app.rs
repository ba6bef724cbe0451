//! Writes the definition of an app as JSON in Marathon's format.

use super::{Number, Object, Timestamp, adaptive, container};
use crate::marathon::read::{HEALTH_PROTOCOLS, IMAGE_CHECK, shell_line};
use crate::plain;
use alloc::collections::BTreeMap;
use alloc::string::String;
use serde_json::{Value, json};
use tepui_apps::{
    App, Definition, HealthCheck, HealthProtocol, KillSelection, PathId, ReadinessCheck,
    UnreachableStrategy,
};
use tepui_core::resources::Role;
use tepui_workload::{Constraint, Fetch, Limit, ResourceLimits};

/// Writes the definition of one version of an app to `json`, without the app's status.
pub fn definition(json: &mut Object<'_>, definition: &Definition) {
    shown(json, definition, definition.app.instances, false);
}

/// Like [`definition`], but writes `instances` as the app's number of instances. `with_tepui` adds
/// the keys that `embed=tepui` requests.
pub fn shown(json: &mut Object<'_>, definition: &Definition, instances: u32, with_tepui: bool) {
    keys(json, &definition.app, instances, with_tepui);
    version(json, definition);
    if definition.app.accepted_roles.is_empty() {
        json.null("acceptedResourceRoles");
    }
}

/// Writes an app for the launch queue, where the DC/OS command line fails on
/// `"acceptedResourceRoles": null`.
pub fn queued(json: &mut Object<'_>, definition: &Definition) {
    keys(json, &definition.app, definition.app.instances, false);
    version(json, definition);
}

pub(crate) fn unversioned(json: &mut Object<'_>, app: &App) {
    keys(json, app, app.instances, true);
}

fn keys(json: &mut Object<'_>, app: &App, instances: u32, with_tepui: bool) {
    // The pattern names every field and has no `..`, so that adding a field to `App` causes a
    // compile error until this function handles it.
    let App {
        id,
        cmd,
        args,
        env,
        tty,
        constraints,
        fetch,
        dependencies,
        instances: _,
        // These are plain keys.
        user: _,
        cpus: _,
        mem: _,
        disk: _,
        gpus: _,
        executor: _,
        kill_grace: _,
        // The function `checks` writes the next two fields.
        health_checks: _,
        readiness_checks: _,
        // Written by `container_and_ports`.
        container: _,
        network: _,
        ports: _,
        require_ports: _,
        linux: _,
        disk_constraints: _,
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
        // The function `secrets_and_roles` writes the following fields.
        secrets: _,
        limits: _,
        check: _,
        role: _,
        accepted_roles: _,
        // Written by `policies`.
        backoff: _,
        upgrade: _,
        kill_selection: _,
        unreachable: _,
        // The scheduler derives `has_group_role` from `role`, and a pod has its own writer.
        has_group_role: _,
        pod: _,
    } = app;
    json.put("id", id.as_str());
    json.put("cmd", cmd);
    json.put("args", Some(args).filter(|args| !args.is_empty()));
    variables(json, "env", env, &app.secrets.variables);
    json.put("instances", instances);
    json.put_all(plain::APP, app);
    json.put_some("tty", tty.then_some(true));
    json.values("constraints", constraints.iter().map(Constraint::parts));
    files(json, fetch);
    container::container_and_ports(json, app, with_tepui);
    checks(json, app);
    json.values("dependencies", dependencies.iter().map(PathId::as_str));
    adaptive::labels_and_settings(json, app, instances, with_tepui);
    secrets_and_roles(json, app);
    policies(json, app);
}

fn checks(json: &mut Object<'_>, app: &App) {
    json.objects("healthChecks", &app.health_checks, health_check);
    json.objects("readinessChecks", &app.readiness_checks, readiness_check);
}

fn files(json: &mut Object<'_>, fetch: &[Fetch]) {
    json.values("uris", fetch.iter().map(|file| &file.uri));
    json.objects("fetch", fetch, file);
    json.empty_list("storeUrls");
}

/// Writes the secrets and roles, and also the limits and the check, whose keys come between them.
fn secrets_and_roles(json: &mut Object<'_>, app: &App) {
    secrets(json, app);
    limits(json, app.limits);
    if let Some(check) = &app.check {
        json.object("check", |json| {
            by_agent(json, check, &|json| {
                json.put_some("portIndex", check.port_index);
                json.put_some("port", check.port);
            });
        });
    }
    json.put_some("role", app.role.as_ref().map(Role::as_str));
    if !app.accepted_roles.is_empty() {
        let roles = app.accepted_roles.iter().map(Role::as_str);
        json.values("acceptedResourceRoles", roles);
    }
}

fn version(json: &mut Object<'_>, definition: &Definition) {
    json.put("version", Timestamp::from(definition.version));
    json.object("versionInfo", |json| {
        json.put("lastScalingAt", Timestamp::from(definition.last_scaling_at));
        json.put(
            "lastConfigChangeAt",
            Timestamp::from(definition.last_config_change_at),
        );
    });
}

pub(super) fn file(json: &mut Object<'_>, file: &Fetch) {
    json.put("uri", &file.uri);
    json.put("extract", file.extract);
    json.put("executable", file.executable);
    json.put("cache", file.cache);
    json.put_some("destPath", file.output_file.as_ref());
}

pub(super) fn secrets(json: &mut Object<'_>, app: &App) {
    let sources = app
        .secrets
        .sources
        .iter()
        .map(|(alias, source)| (alias, BTreeMap::from([("source", source)])));
    json.put("secrets", sources.collect::<BTreeMap<_, _>>());
}

pub(super) fn limits(json: &mut Object<'_>, limits: ResourceLimits) {
    if limits == ResourceLimits::default() {
        return;
    }
    json.object("resourceLimits", |json| {
        for (name, limit) in limits.named() {
            match limit {
                Limit::Unlimited => json.put(name, "unlimited"),
                Limit::AtMost(amount) => json.put(name, Number(amount.to_f64())),
            }
        }
    });
}

/// Writes the `command` key of an `exec` object: `line` as a shell command if it is set, and
/// otherwise `arguments` as `argv`.
pub(super) fn command(json: &mut Object<'_>, line: Option<&String>, arguments: &[String]) {
    json.object("command", |json| match line {
        Some(line) => json.put("shell", line),
        None => json.put("argv", arguments),
    });
}

/// Writes a health check as an `http`, `tcp` or `exec` object, depending on its protocol. The
/// callback `port` writes the JSON keys that identify the check's port.
pub(super) fn by_agent(json: &mut Object<'_>, check: &HealthCheck, port: &dyn Fn(&mut Object<'_>)) {
    match (check.protocol, &check.path) {
        (HealthProtocol::Command, _) => json.object("exec", |json| {
            let of_image = check.is_of_image.then(|| String::from(IMAGE_CHECK));
            command(
                json,
                of_image.as_ref().or(check.command.as_ref()),
                &check.arguments,
            );
        }),
        (_, None) => json.object("tcp", port),
        (protocol, Some(path)) => json.object("http", |json| {
            port(json);
            json.put("path", path);
            let is_tls = protocol == HealthProtocol::MesosHttps;
            json.put("scheme", if is_tls { "HTTPS" } else { "HTTP" });
        }),
    }
    json.put_all(plain::AGENT_CHECK, check);
}

/// Writes the environment variables. `secret` maps each variable that comes from a secret to that
/// secret's alias.
pub(super) fn variables(
    json: &mut Object<'_>,
    key: &'static str,
    plain: &BTreeMap<String, String>,
    secret: &BTreeMap<String, String>,
) {
    // Fast path: without secrets, no `Value` tree is needed.
    if secret.is_empty() {
        return json.put(key, plain);
    }
    let mut all = json!(plain);
    for (name, alias) in secret {
        all[name] = Value::from_iter([("secret", alias.as_str())]);
    }
    json.put(key, all);
}

fn policies(json: &mut Object<'_>, app: &App) {
    json.put("backoffSeconds", Number::seconds(app.backoff.first));
    json.put("backoffFactor", Number(app.backoff.factor.to_f64()));
    json.put("maxLaunchDelaySeconds", Number::seconds(app.backoff.max));
    strategies(json, "upgradeStrategy", app);
    if app.is_resident() {
        json.object("residency", |json| {
            json.put("relaunchEscalationTimeoutSeconds", 3600);
            json.put("taskLostBehavior", "WAIT_FOREVER");
        });
    } else {
        json.null("residency");
    }
}

/// Writes the strategies. `upgrade` is the key of the upgrade strategy, which differs between apps
/// and pods.
pub(super) fn strategies(json: &mut Object<'_>, upgrade: &'static str, app: &App) {
    json.object(upgrade, |json| {
        let strategy = app.upgrade;
        json.put(
            "minimumHealthCapacity",
            Number(strategy.minimum_health_capacity.to_f64()),
        );
        json.put(
            "maximumOverCapacity",
            Number(strategy.maximum_over_capacity.to_f64()),
        );
    });
    let selection = match app.kill_selection {
        KillSelection::YoungestFirst => "YOUNGEST_FIRST",
        KillSelection::OldestFirst => "OLDEST_FIRST",
    };
    json.put("killSelection", selection);
    match app.unreachable {
        UnreachableStrategy::Disabled => json.put("unreachableStrategy", "disabled"),
        UnreachableStrategy::Enabled {
            inactive_after,
            expunge_after,
        } => json.object("unreachableStrategy", |json| {
            json.put("inactiveAfterSeconds", Number::seconds(inactive_after));
            json.put("expungeAfterSeconds", Number::seconds(expunge_after));
        }),
    }
}

/// Writes `check` into `json`, as one entry of an app's `healthChecks` list.
pub fn health_check(json: &mut Object<'_>, check: &HealthCheck) {
    let named = HEALTH_PROTOCOLS
        .iter()
        .find(|(_, protocol)| *protocol == check.protocol);
    json.put_some("protocol", named.map(|(name, _)| name));
    json.put_some("path", check.path.as_ref());
    if let Some(command) = &check.command {
        json.object("command", |json| json.put("value", command));
    } else if check.is_of_image {
        json.object("command", |json| json.put("value", IMAGE_CHECK));
    } else if !check.arguments.is_empty() {
        json.object("command", |json| {
            // marathon-python fails without this key.
            json.put("value", shell_line(&check.arguments));
            json.put("argv", &check.arguments);
        });
    }
    json.put_some("portIndex", check.port_index);
    json.put_some("port", check.port);
    json.put_some("ipProtocol", check.ipv6.then_some("IPv6"));
    json.put_all(plain::HEALTH_CHECK, check);
    if check.protocol.is_by_agent() {
        json.put("delaySeconds", Number::seconds(check.delay));
    } else {
        json.put("ignoreHttp1xx", check.ignore_http_1xx);
    }
}

fn readiness_check(json: &mut Object<'_>, check: &ReadinessCheck) {
    json.put_all(plain::READINESS_CHECK, check);
    json.put("protocol", if check.https { "HTTPS" } else { "HTTP" });
    json.put("httpStatusCodesForReady", &check.statuses);
}
