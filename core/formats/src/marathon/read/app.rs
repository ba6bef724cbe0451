//! Parses the definition of an app from Marathon's JSON format.

use super::{Field, adaptive, checks, container, either, ignored, lists, network, routing};
use crate::plain;
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_apps::{App, KillSelection, PathId, UnreachableStrategy, UpgradeStrategy};
use tepui_core::resources::Role;
use tepui_workload::{Constraint, Fetch, Limit, ResourceLimits};

/// With the value `true`, the app runs one task on every agent that satisfies its constraints. It
/// is a label because clients keep labels when they read an app and send it back.
pub const EVERY_AGENT_LABEL: &str = "TEPUI_EVERY_AGENT";

/// The other definitions that reading an app depends on.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadContext<'a> {
    /// The definition that the request replaces or changes.
    pub current: Option<&'a App>,
    /// For an app within a group: the ids of all apps and groups of the request.
    pub listed: Option<&'a BTreeSet<PathId>>,
}

/// Overwrites each field of `app` for which the JSON object `json` has a value.
pub fn apply(json: &Field<'_>, app: &mut App, context: ReadContext<'_>) {
    let long = crate::short::expand_onto(json.value(), app);
    // An invalid amount is reported below, with the code that Marathon's clients expect.
    for problem in &long.invalid {
        json.at(&problem.path[1..]).invalid(&problem.message);
    }
    for warning in long.warnings() {
        json.hint(&app.id, &warning);
    }
    apply_long_form(&json.with_value(&long.definition), app, context);
}

fn apply_long_form(json: &Field<'_>, app: &mut App, context: ReadContext<'_>) {
    let was_resident = app.is_resident();
    let had_mounts = app.has_mounts();
    let had_image = app.image().is_some();
    let options = app.container.as_ref().map(|own| own.options.clone());
    let had_identity = app.naming.has_identity;
    json.read_into(plain::APP, app);
    command(json, app);
    resources(json, app);
    files(json, app, context.current);
    if let Some(given) = json.at("container").object() {
        // Marathon's old web UI removes a container by sending an empty one.
        app.container = (!given.is_empty()).then(|| container::read(given));
        app.linux = container::linux(&given.at("linuxInfo").if_set());
        container::secrets(given, &mut app.secrets);
        app.disk_constraints = container::disk_constraints(given, "containerPath");
    }
    secrets(&json.at("secrets"), app);
    if !json.at("tty").is_missing() {
        app.tty = json.at("tty").if_set().flag().unwrap_or(false);
    }
    replace(
        &mut app.health_checks,
        &json.at("healthChecks"),
        checks::health,
    );
    replace(
        &mut app.readiness_checks,
        &json.at("readinessChecks"),
        checks::readiness,
    );
    network::apply(json, app, context.current);
    replace(&mut app.constraints, &json.at("constraints"), constraint);
    let id = app.id.clone();
    replace(&mut app.dependencies, &json.at("dependencies"), |item| {
        dependency(item, &id, context.listed)
    });
    labels(&json.at("labels"), app);
    super::options::apply(json, app, options.unwrap_or_default());
    routing::apply(json, app);
    super::backup::apply(json, app);
    super::naming::apply(json, app);
    super::lifecycle::apply(json, app);
    network::complete_cluster_ports(json, app);
    if (app.is_resident() && !was_resident) || (app.naming.has_identity && !had_identity) {
        app.upgrade = default_upgrade(app);
        app.unreachable = UnreachableStrategy::Disabled;
    }
    // The upgrade strategy stays, because the scheduler stops the only writer first in any case.
    if app.has_mounts() && !had_mounts {
        app.unreachable = UnreachableStrategy::Disabled;
    }
    policies(json, app);
    adaptive::apply(json, app, context.current);
    if !json.at("check").is_missing() {
        let given = json.at("check").if_set();
        app.check = checks::by_agent(&given, false, &checks::numbered_port);
    }
    if !json.at("resourceLimits").is_missing() {
        app.limits = limits(&json.at("resourceLimits").if_set());
    }
    ignored::drop_from(json, app);
    crate::options::conventions(json, app, had_image);
}

/// Replaces `list` if the field is given.
fn replace<T>(list: &mut Vec<T>, field: &Field<'_>, read: impl Fn(&Field<'_>) -> Option<T>) {
    if !field.is_missing() {
        *list = field.items().filter_map(|item| read(&item)).collect();
    }
}

fn command(json: &Field<'_>, app: &mut App) {
    let cmd = json.at("cmd");
    let args = json.at("args");
    // Elsewhere `null` leaves a field unchanged. Here it clears the field, which is the only way to
    // switch between `cmd` and `args`.
    let is_null = |key| {
        json.value()
            .get(key)
            .is_some_and(serde_json::Value::is_null)
    };
    if is_null("cmd") && !args.is_empty() {
        app.cmd = None;
    }
    if is_null("args") && !cmd.is_empty() {
        app.args.clear();
    }
    app.cmd = cmd.string().or(app.cmd.take());
    if !args.is_missing() {
        app.args = args.strings();
    }
    if let Some(env) = json.at("env").object() {
        (app.env, app.secrets.variables) = variables(env);
    }
}

/// Reads the environment variables. Returns two maps by variable name: the plain values, and the
/// aliases of secrets.
pub fn variables(env: &Field<'_>) -> (BTreeMap<String, String>, BTreeMap<String, String>) {
    let mut plain = BTreeMap::new();
    let mut secret = BTreeMap::new();
    for (name, value) in env.entries() {
        if value.value().get("secret").is_some() {
            let alias = value.at("secret").required().string().unwrap_or_default();
            secret.insert(name.to_owned(), alias);
        } else if let Some(text) = value.required().string() {
            plain.insert(name.to_owned(), text);
        }
    }
    (plain, secret)
}

pub fn secrets(given: &Field<'_>, app: &mut App) {
    // Clients also send an empty list or string to mean no secrets.
    if given.is_missing() {
        return;
    }
    let given = given.clone().if_set();
    let source = |(alias, secret): (&str, Field<'_>)| {
        let source = secret
            .required()
            .object()?
            .at("source")
            .required()
            .string()?;
        Some((alias.to_owned(), source))
    };
    app.secrets.sources = given.entries().filter_map(source).collect();
}

fn resources(json: &Field<'_>, app: &mut App) {
    // Reject a value below the minimum here, because the conversion would silently round it up.
    let cpus = json.at("cpus").number();
    if cpus.is_some_and(|cpus| (0.0..0.001).contains(&cpus)) && !json.is_lenient() {
        json.at("cpus").invalid("must be at least 0.001");
    }
    app.instances = json.at("instances").count().unwrap_or(app.instances);
    app.role = role(&json.at("role")).or(app.role.take());
    replace(
        &mut app.accepted_roles,
        &json.at("acceptedResourceRoles"),
        role,
    );
}

pub fn role(field: &Field<'_>) -> Option<Role> {
    let role = Role::new(field.text()?);
    role.map_err(|error| field.invalid(error.to_string())).ok()
}

pub fn file(item: &Field<'_>) -> Fetch {
    Fetch {
        uri: item.at("uri").required().string().unwrap_or_default(),
        extract: item.at("extract").flag().unwrap_or(true),
        executable: item.at("executable").flag().unwrap_or(false),
        cache: item.at("cache").flag().unwrap_or(false),
        output_file: item.at("destPath").name().or(item.at("outputFile").name()),
    }
}

fn files(json: &Field<'_>, app: &mut App, current: Option<&App>) {
    let uris = json.at("uris");
    let fetch = json.at("fetch");
    let old = |list: &Field<'_>| {
        list.strings()
            .iter()
            .map(|uri| Fetch::of_uri(uri))
            .collect()
    };
    let (old_value, new_value) = lists(&uris, old, &fetch, |list| {
        list.objects().map(|item| file(&item)).collect()
    });
    let agree = |one: &Vec<Fetch>, other: &Vec<Fetch>| {
        one.iter()
            .map(|file| &file.uri)
            .eq(other.iter().map(|file| &file.uri))
    };
    match either(
        old_value,
        new_value,
        current.map(|current| &current.fetch),
        agree,
    ) {
        Ok(Some(files)) => app.fetch = files,
        Ok(None) => {}
        Err(_) => uris.invalid("You cannot specify both uris and fetch fields"),
    }
    // Treat `storeUrls` as more files to fetch. Marathon 1.4 copies these files to its own artifact
    // store, and tasks fetch them from there.
    let stored: Vec<Fetch> = old(&json.at("storeUrls").if_set());
    let known: BTreeSet<String> = app.fetch.iter().map(|file| file.uri.clone()).collect();
    app.fetch
        .extend(stored.into_iter().filter(|file| !known.contains(&file.uri)));
}

pub fn constraint(item: &Field<'_>) -> Option<Constraint> {
    // Do not validate the constraint's value here. The scheduler does that, after it has checked
    // the total cost of compiling all patterns.
    let constraint = Constraint::read(&item.strings());
    constraint
        .map_err(|error| item.invalid(error.to_string()))
        .ok()
}

/// Resolves the path of a dependency. Marathon resolves `../db` relative to the app if the app is
/// posted alone, but relative to its group if the app is posted within a group. Users expect either
/// behaviour, so within a group this picks the interpretation that names an id in `listed`.
fn dependency(item: &Field<'_>, app: &PathId, listed: Option<&BTreeSet<PathId>>) -> Option<PathId> {
    let text = item.text()?;
    let from_group = app.parent().unwrap_or_else(PathId::root).join(text);
    let from_app = app.join(text);
    let is_listed = |id: &Result<PathId, _>| {
        id.as_ref()
            .is_ok_and(|id| listed.is_some_and(|listed| listed.contains(id)))
    };
    // Only a path that starts with `..` can be relative to the app itself. A plain name such as
    // `db` is relative to the app's group, because an app has no children.
    let starts_at_app = text.starts_with("..")
        && (listed.is_none()
            || from_group.is_err()
            || is_listed(&from_app) && !is_listed(&from_group));
    let id = if starts_at_app { from_app } else { from_group };
    id.map_err(|error| item.invalid(error.to_string())).ok()
}

pub fn labels(labels: &Field<'_>, app: &mut App) {
    if labels.is_missing() {
        return;
    }
    app.labels = labels.texts_by_name();
    let choices = [("true", true), ("false", false)];
    app.every_agent = labels
        .at(EVERY_AGENT_LABEL)
        .choice(&choices)
        .unwrap_or(false);
}

fn policies(json: &Field<'_>, app: &mut App) {
    backoff(json, ["backoffSeconds", "maxLaunchDelaySeconds"], app);
    strategies(json, "upgradeStrategy", app);
}

/// Reads the backoff. `first` and `max` are the keys of the delays, which differ between apps and
/// pods.
pub fn backoff(json: &Field<'_>, [first, max]: [&str; 2], app: &mut App) {
    let backoff = &mut app.backoff;
    backoff.first = json.at(first).seconds().unwrap_or(backoff.first);
    backoff.factor = json
        .at("backoffFactor")
        .ratio(1e6)
        .unwrap_or(backoff.factor);
    backoff.max = json.at(max).seconds().unwrap_or(backoff.max);
}

pub fn default_upgrade(app: &App) -> UpgradeStrategy {
    if app.naming.has_identity {
        UpgradeStrategy::ONE_AT_A_TIME
    } else if app.is_resident() {
        UpgradeStrategy::RESIDENT
    } else {
        UpgradeStrategy::DEFAULT
    }
}

/// Reads an app's or pod's strategies, such as its kill selection and its upgrade strategy, from
/// `json` into `app`. `upgrade` is the JSON key of the upgrade strategy, which differs between apps
/// and pods.
pub fn strategies(json: &Field<'_>, upgrade: &str, app: &mut App) {
    let selections = [
        ("YOUNGEST_FIRST", KillSelection::YoungestFirst),
        ("OLDEST_FIRST", KillSelection::OldestFirst),
    ];
    app.kill_selection = json
        .at("killSelection")
        .choice(&selections)
        .unwrap_or(app.kill_selection);
    if let Some(strategy) = json.at(upgrade).object() {
        let default = default_upgrade(app);
        let share = |key, default| strategy.at(key).ratio(1.0).unwrap_or(default);
        app.upgrade = UpgradeStrategy {
            minimum_health_capacity: share(
                "minimumHealthCapacity",
                default.minimum_health_capacity,
            ),
            maximum_over_capacity: share("maximumOverCapacity", default.maximum_over_capacity),
        };
    }
    let strategy = json.at("unreachableStrategy");
    if strategy.value().is_string() {
        let disabled = strategy.choice(&[("disabled", UnreachableStrategy::Disabled)]);
        app.unreachable = disabled.unwrap_or(app.unreachable);
    } else if strategy.object().is_some() {
        // Also accept the older key names, which the first Marathon 1.4 releases used.
        let seconds = |key, old| strategy.at(key).seconds().or(strategy.at(old).seconds());
        let inactive = seconds("inactiveAfterSeconds", "unreachableInactiveAfterSeconds");
        let expunge = seconds("expungeAfterSeconds", "unreachableExpungeAfterSeconds");
        app.unreachable = UnreachableStrategy::Enabled {
            inactive_after: inactive.unwrap_or_default(),
            expunge_after: expunge.or(inactive).unwrap_or_default(),
        };
    }
}

pub fn limits(json: &Field<'_>) -> ResourceLimits {
    json.object();
    let limit = |field: Field<'_>| {
        if field.value().is_string() {
            field.choice(&[("unlimited", Limit::Unlimited)])
        } else {
            field.amount().map(Limit::AtMost)
        }
    };
    ResourceLimits {
        cpus: limit(json.at("cpus")),
        mem: limit(json.at("mem")),
    }
}
