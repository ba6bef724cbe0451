//! Decides which services may write to a volume at the same time, and which of them may run beside
//! their own replacements.
//!
//! The scheduler stops a single instance without extra capacity while a step writes to its volume,
//! unless the step depends on it. So the mounts of steps stay `concurrent`, as release 0.4.0 wrote
//! them. A changed mount would run the step, and stop the database, although the file is unchanged.

use super::super::{Context, Draft};
use crate::remark::Remark;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Parts of the names of images that must never run twice on one directory.
const DATABASES: [&str; 16] = [
    "postgres",
    "postgis",
    "pgvector",
    "timescale",
    "mysql",
    "mariadb",
    "percona",
    "mongo",
    "redis",
    "valkey",
    "elasticsearch",
    "opensearch",
    "clickhouse",
    "cassandra",
    "couchdb",
    "rabbitmq",
];

/// The volumes and host paths to which a service writes.
fn written(draft: &Draft) -> impl Iterator<Item = &str> {
    let mounts = draft.app["volumes"].as_array().into_iter().flatten();
    mounts
        .filter(|mount| mount["readOnly"] != true)
        .filter_map(|mount| mount["volume"].as_str().or(mount["host"].as_str()))
}

/// Whether a service's task stops before its replacement starts.
pub(in crate::translate) fn stops_first(draft: &Draft) -> bool {
    draft.app["upgradeStrategy"]["maximumOverCapacity"] == 0
}

/// What identifies a service's program.
fn program(draft: &Draft) -> Value {
    let build = draft.node.get("build").map(|build| {
        let origin = build.get("context").unwrap_or(build);
        (
            origin.path(origin.text().unwrap_or(".")),
            build.text_of("dockerfile").ok(),
        )
    });
    build.map_or_else(|| draft.app["image"].clone(), |build| json!(build))
}

fn has_replicas(draft: &Draft) -> bool {
    draft.app["instances"].as_u64() > Some(1)
}

pub(super) fn apply(drafts: &mut [Draft], cx: &mut Context<'_>) {
    let mut writers: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (index, draft) in drafts.iter().enumerate() {
        for name in written(draft) {
            let known = writers.entry(name.into()).or_default();
            known.extend((!known.contains(&index)).then_some(index));
        }
    }
    let programs = Vec::from_iter(drafts.iter().map(program));
    for index in 0..drafts.len() {
        let draft = &drafts[index];
        // The file itself shows that the program tolerates a second writer.
        let has_twin = |name: &str| {
            let is_twin = |&other: &usize| {
                other != index && programs[other] == programs[index] && !drafts[other].is_step()
            };
            has_replicas(draft) || writers[name].iter().any(is_twin)
        };
        let image = draft.app["image"].as_str().unwrap_or_default();
        let name = image.rsplit('/').next().unwrap_or_default();
        let is_database =
            draft.node.get("build").is_none() && DATABASES.iter().any(|part| name.contains(part));
        let chosen = cx.check(starts_first(draft)).flatten();
        let has_data = written(draft).next().is_some();
        let overlaps =
            chosen.unwrap_or(!has_data || (!is_database && written(draft).all(has_twin)));
        let is_concurrent = overlaps || has_replicas(draft);
        let draft = &mut drafts[index];
        for mount in draft
            .app
            .get_mut("volumes")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            let is_shared = mount["volume"]
                .as_str()
                .and_then(|name| writers.get(name))
                .map(|all| all.len() > 1);
            if mount["readOnly"] != true
                && is_shared.is_some_and(|is_shared| is_shared || is_concurrent)
            {
                mount["concurrent"] = json!(true);
            }
        }
        if !overlaps && !draft.is_step() {
            let least = if has_replicas(draft) { 0.5 } else { 0.0 };
            draft.app["upgradeStrategy"] =
                json!({ "minimumHealthCapacity": least, "maximumOverCapacity": 0 });
        }
    }
}

/// What `deploy.update_config.order` says, if anything.
fn starts_first(draft: &Draft) -> Result<Option<bool>, Remark> {
    let config = draft
        .node
        .get("deploy")
        .and_then(|deploy| deploy.get("update_config"));
    let Some(order) = config.and_then(|config| config.get("order")) else {
        return Ok(None);
    };
    match order.text()? {
        "start-first" => Ok(Some(true)),
        "stop-first" => Ok(Some(false)),
        _ => Err(order.remark("must be start-first or stop-first")),
    }
}
