//! The copy of a cluster: read from its leader, or from a file.
//!
//! A copy is one JSON object. It has the keys of a master's pages, so that the planner reads it
//! too, and also `apps` and `jobs`.

use crate::strip::{self, PROGRAM, items};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use tepui_commands::code;
use tepui_commands::daily::Get;
use tepui_node::cli::Failure;
use tepui_page::encoded;
use tepui_plan::input::files::{PAGE_BYTES_MAX, read_bytes};

/// Increase this if a former release would misread a new copy. All former versions must open.
const VERSION: u64 = 1;
const VERSION_KEY: &str = "tepui_copy";

/// How many definitions one request asks for, and the most requests for one list.
const PAGE: usize = 500;
const PAGES_MAX: usize = 400;

/// The whole definitions of a live cluster's apps, by id. They are never written.
pub type Originals = BTreeMap<String, Value>;

fn unreadable(message: String) -> Failure {
    let code = code::NO_MASTER;
    Failure { message, code }
}

fn page(get: Get<'_>, path: &str) -> Result<Value, Failure> {
    // Exit code 1 is the verdict about a change, so a failed request must not have it.
    let body = get(path).map_err(|failure| match failure.code {
        code::FAILED => unreadable(failure.message),
        _ => failure,
    })?;
    serde_json::from_slice(&body)
        .map_err(|error| unreadable(format!("the leader's {path} is not JSON: {error}")))
}

/// The id of a scheduler's framework and all its definitions; `None` if there is no scheduler.
fn list(
    get: Get<'_>,
    things: &str,
    selector: &str,
) -> Result<Option<(Value, Vec<Value>)>, Failure> {
    let mut all = Vec::new();
    for _ in 0..PAGES_MAX {
        let (framework, offset) = (encoded(selector), all.len());
        let query = format!("definitions=true&limit={PAGE}&offset={offset}&framework={framework}");
        let rows = match page(get, &format!("/tepui/v1/{things}?{query}")) {
            Err(none) if none.code == code::MISSING && selector.is_empty() => return Ok(None),
            rows => rows?,
        };
        let listed = items(&rows["items"]);
        // A former release ignores the parameter.
        if listed.iter().any(|one| !one["definition"].is_object()) {
            let text = format!("the leader does not list definitions of {things}: upgrade it");
            return Err(unreadable(text));
        }
        all.extend_from_slice(listed);
        if rows["next"].is_null() {
            return Ok(Some((rows["scheduler"]["framework_id"].clone(), all)));
        }
    }
    let most = PAGE * PAGES_MAX;
    Err(Failure::usage(format!(
        "a copy has at most {most} {things}"
    )))
}

/// Reads a live cluster. `selectors` name the frameworks of apps and of jobs, or are empty.
pub fn take(get: Get<'_>, selectors: [&str; 2]) -> Result<(Value, Originals), Failure> {
    let pages = [
        page(get, "/state")?,
        page(get, "/slaves")?,
        page(get, "/roles")?,
    ];
    let mut copy = strip::pages(&pages);
    copy[VERSION_KEY] = VERSION.into();
    let mut originals = Originals::new();
    if let Some((framework, apps)) = list(get, "apps", selectors[0])? {
        let strip = strip::apps();
        let kept = apps.iter().map(|app| {
            let (listed, progress) = (&app["definition"], &app["progress"]);
            let whole = progress.get("spec").unwrap_or(listed);
            let id = listed["id"].as_str().unwrap_or_default();
            originals.insert(id.into(), whole.clone());
            let pod = progress.get("spec").and_then(|pod| {
                let app = tepui_definitions::apps(pod).ok()?.pop()?;
                let mut flat = strip::pod_as_app(pod, &app);
                for key in ["instances", "rollout", "autoscale"] {
                    flat[key] = listed[key].clone();
                }
                Some(flat)
            });
            let definition = strip(pod.as_ref().unwrap_or(listed), PROGRAM);
            let mut item = json!({ "definition": definition, "status": progress["status"] });
            if let Some(count) = progress["autoscale"]["instances"].as_u64() {
                item["scaled_to"] = count.into();
            }
            item
        });
        copy["apps"] = json!({ "framework_id": framework, "items": Value::from_iter(kept) });
    }
    match list(get, "jobs", selectors[1]) {
        Ok(None) => {}
        Ok(Some((framework, jobs))) => {
            let strip = strip::jobs();
            let kept = jobs
                .iter()
                .map(|job| json!({ "definition": strip(&job["definition"]) }));
            copy["jobs"] = json!({ "framework_id": framework, "items": Value::from_iter(kept) });
        }
        // A user who deploys apps need not have the right to see jobs.
        Err(failure) if failure.code == code::REFUSED => copy["jobs_hidden"] = true.into(),
        Err(failure) => return Err(failure),
    }
    Ok((copy, originals))
}

/// Reads a file with JSON or YAML of at most `most` bytes. Several documents become a list.
pub fn read_json(path: &Path, most: u64) -> Result<Value, Failure> {
    let bytes = read_bytes(path, most).map_err(|error| Failure::usage(error.to_string()))?;
    let documents = tepui_node::json_file::parse_or(&bytes, tepui_page::schedulers::read_yaml)
        .map_err(|why| Failure::usage(format!("cannot read {}: {why}", path.display())))?;
    Ok(<[Value; 1]>::try_from(documents).map_or_else(Value::Array, |[one]| one))
}

/// Reads a saved copy.
pub fn load(path: &Path) -> Result<Value, Failure> {
    let name = path.display();
    let make = "`tepui rehearse --save FILE` makes one";
    if !path.exists() {
        let live = "a live cluster is named by --master or --context";
        return Err(Failure::usage(format!(
            "there is no copy {name}: {make}; {live}"
        )));
    }
    let copy = read_json(path, PAGE_BYTES_MAX)?;
    match copy[VERSION_KEY].as_u64() {
        Some(1..=VERSION) => Ok(copy),
        Some(later @ 1..) => Err(Failure::usage(format!(
            "{name} is a copy of version {later}, and this tepui reads up to {VERSION}: upgrade it"
        ))),
        _ => Err(Failure::usage(format!(
            "{name} is no copy of a cluster: {make}"
        ))),
    }
}
