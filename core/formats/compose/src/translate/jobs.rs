//! Services with a schedule, and the service that runs once. Both are translated as apps, without
//! the keys that a job cannot have.

use super::keys::ignore;
use super::{Context, Draft};
use crate::jobs::{JobSettings, Jobs};
use crate::node::{Node, Value};
use crate::options::Once;
use crate::remark::{Remark, excerpt};
use serde_json::{Map, json};
use tepui_core::time::Wall;

/// The keys of a job that `x-tepui` can have.
const OF_JOBS: &str = "schedule scheduleTimeZone epsilon catchUp concurrent retries retryDelay \
    maxCompletionTime onLost onPreempted disabled highPriority revocable description owner \
    ownerName";

/// The keys of an app that have the same effect on a job.
const OF_BOTH: &str = "args capAdd capDrop cmd command constraints conventions cpus disk \
    entrypoint env extraHosts fetch files forcePullImage gpus hostname image mem networks \
    pullSecret readOnly resourceLimits sealedEnv sealedFiles secrets segments stopSignal tmpfs \
    ulimits user volumes workdir";

/// Keys of a service, with the reason why they have no effect on a job.
const IGNORED: [(&str, &str); 5] = [
    ("ports container_name", "a job serves nothing"),
    ("healthcheck", "a run succeeds by its exit code"),
    ("restart", "set retries in x-tepui"),
    ("scale", "each run has one container"),
    (
        "shm_size stop_grace_period tty",
        "jobs have no such setting",
    ),
];

/// The same for the keys of `deploy`.
const IGNORED_OF_DEPLOY: [(&str, &str); 3] = [
    ("restart_policy", "set retries in x-tepui"),
    ("mode replicas", "each run has one container"),
    ("update_config", "the next run has the new version"),
];

fn lists(keys: &str, key: &str) -> bool {
    keys.split(' ').any(|one| one == key)
}

/// A team's permissions on jobs are usually `PROJECT-%`.
fn name(id: &str, cx: &Context<'_>) -> String {
    format!("{}-{id}", cx.model.id[1..].replace('/', "-"))
}

/// Records a service whose profile is not active. `flag` would activate it.
pub(super) fn leave_out(id: &str, service: &Node, flag: &str, cx: &mut Context<'_>) {
    if service
        .get("x-tepui")
        .and_then(|keys| keys.get("schedule"))
        .is_some()
    {
        let name = name(id, cx);
        let refusal = service.remark(format!(
            "is deployed, but its profile is not active. To keep it, add `{flag}`. To remove it, \
             run `tepui destroy --job {name}` first"
        ));
        cx.left_out_jobs.insert(name, refusal);
    }
}

/// The draft of the service that runs once, whatever its profiles are.
pub(super) fn only(once: &Once, cx: &Context<'_>) -> Result<Draft, Remark> {
    let services = cx.model.root.entries_of("services")?;
    let Some((name, node)) = services.iter().find(|(name, _)| *name == once.service) else {
        return Err(cx.whole().remark(format!(
            "has no service {}: give --service one of {}",
            excerpt(&once.service),
            tepui_core::words::some_of(services.iter().map(|(name, _)| name))
        )));
    };
    let mut node = Node::clone(node);
    // Nothing else is started.
    for key in ["depends_on", "links", "pre_start"] {
        node.remove(key);
    }
    let image = |node: &Node| {
        let text = node.text_of("image").ok().flatten()?;
        Some(text.trim_suffix(":latest").to_owned())
    };
    // As in a deployment, the image may be one that another service builds.
    let own = image(&node);
    let mut others = services.iter().filter(|(_, other)| image(other) == own);
    if node.get("build").is_none()
        && own.is_some()
        && let Some(build) = others.find_map(|(_, other)| other.get("build"))
        && let Value::Map(keys) = &mut node.value
    {
        keys.insert("build".into(), build.clone());
    }
    Ok(super::draft(name, node))
}

/// Marks the drafts that are jobs, and removes the keys that the translation of apps must not see.
pub(super) fn prepare(drafts: &mut [Draft], cx: &mut Context<'_>) {
    let is_once = cx.options.once.is_some();
    for draft in drafts {
        if !is_once && draft.native("schedule").is_none() {
            continue;
        }
        let mut ignored = take_ignored(&mut draft.node, &IGNORED);
        if let Some(deploy) = child(&mut draft.node, "deploy") {
            ignored.extend(take_ignored(deploy, &IGNORED_OF_DEPLOY));
        }
        let natives = take_natives(&mut draft.node);
        let mut keys = Map::from_iter([("name".into(), json!(name(&draft.id, cx)))]);
        if is_once {
            // As with `docker compose run`, the keys of a server or a schedule do not apply.
            keys.insert("manual".into(), json!(true));
        } else {
            for (node, why) in ignored {
                if node.text() != Ok("no") {
                    ignore(&node, why, cx);
                }
            }
            for (key, node) in natives {
                let value = setting(&key, &node);
                keys.extend(cx.check(value).map(|value| (key, value)));
            }
            if let Some(node) = draft.node.remove("pre_start") {
                let why = "cannot be combined with a schedule: run those commands in `command`";
                cx.refusals.push(node.remark(why));
            }
        }
        let place = draft.node.remark("");
        draft.job = Some(JobSettings { keys, place });
    }
}

fn child<'a>(node: &'a mut Node, key: &str) -> Option<&'a mut Node> {
    match &mut node.value {
        Value::Map(keys) => keys.get_mut(key),
        _ => None,
    }
}

fn take_ignored(node: &mut Node, table: &[(&str, &'static str)]) -> Vec<(Node, &'static str)> {
    let mut ignored = Vec::new();
    for (keys, why) in table {
        let nodes = keys.split(' ').filter_map(|key| node.remove(key));
        ignored.extend(nodes.map(|node| (node, *why)));
    }
    ignored
}

/// Removes the keys of `x-tepui` that are not in [`OF_BOTH`].
fn take_natives(service: &mut Node) -> Vec<(String, Node)> {
    let Some(Value::Map(keys)) = child(service, "x-tepui").map(|node| &mut node.value) else {
        return Vec::new();
    };
    let taken = Vec::from_iter(keys.extract_if(.., |key, _| !lists(OF_BOTH, key)));
    if keys.is_empty() {
        service.remove("x-tepui");
    }
    taken
}

/// Reads one key alone, so that a mistake has its line. Jobs accept each of them as a string.
fn setting(key: &str, node: &Node) -> Result<serde_json::Value, Remark> {
    if !lists(OF_JOBS, key) {
        return Err(node.remark(format!(
            "is not a key of a service with a schedule. Remove it, or use one of {}",
            OF_JOBS.replace(' ', ", ")
        )));
    }
    let value = json!(node.text()?);
    // A job without a schedule would run at each release.
    if key == "schedule" && node.text()?.trim().is_empty() {
        return Err(node.remark("is empty: write a cron line, such as \"0 3 * * *\""));
    }
    let mut job = json!({ "name": "job", "command": "true" });
    job[key] = value.clone();
    match tepui_formats::job(&job, Wall(0)) {
        Ok(_) => Ok(value),
        Err(tepui_formats::chronos::Error::Invalid { why, .. }) => Err(node.remark(why)),
        Err(other) => Err(node.remark(other)),
    }
}

/// Turns the translated drafts into jobs.
pub(super) fn finish(drafts: &mut [Draft], cx: &mut Context<'_>) -> Jobs {
    let mut apps = Vec::new();
    let mut settings = Vec::new();
    for draft in drafts {
        if !draft.app["publish"].is_null() {
            let why = "has a schedule, so it cannot serve a domain: correct --domain";
            cx.refusals.push(draft.node.remark(why));
        }
        let mut app = draft.app.take();
        let keys = app.as_object_mut().expect("it has an id");
        // The jobs change after all apps of the release, so they need no order.
        keys.remove("dependsOn");
        if let Some(once) = &cx.options.once
            && !once.command.is_empty()
        {
            keys.retain(|key, _| key != "cmd" && key != "args");
            keys.insert("command".into(), json!(once.command));
        }
        apps.push(app);
        settings.extend(draft.job.take());
    }
    let group = json!({ "id": cx.model.id, "apps": apps });
    let jobs = Jobs {
        group,
        left_out: std::mem::take(&mut cx.left_out_jobs),
        settings,
    };
    if cx.refusals.is_empty() {
        cx.check(jobs.definitions());
    }
    jobs
}
