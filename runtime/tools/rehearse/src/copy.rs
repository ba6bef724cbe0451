//! Reads the snapshot of a cluster from its leader, or from a file.

use crate::described::{self, items};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use tepui_api::encoded;
use tepui_apps::export::Program;
use tepui_commands::code;
use tepui_commands::daily::Get;
use tepui_export::Export;
use tepui_export::file::{self, FileError};
use tepui_plan::input::files::{PAGE_BYTES_MAX, read_bytes};
use tepui_process::cli::Failure;

/// The number of definitions to request per page, and the maximum number of pages for one list.
const PAGE: usize = 500;
const PAGES_MAX: usize = 400;

/// The programs of a live cluster's apps, by app ID. They are never saved.
pub type Programs = BTreeMap<String, Program>;

fn unreadable(message: String) -> Failure {
    let code = code::NO_MASTER;
    Failure { message, code }
}

fn page(get: Get<'_>, path: &str) -> Result<Value, Failure> {
    // Exit code 1 means that the rehearsed change fails, so map a failed request to another code.
    let body = get(path).map_err(|failure| match failure.code {
        code::FAILED => unreadable(failure.message),
        _ => failure,
    })?;
    serde_json::from_slice(&body)
        .map_err(|error| unreadable(format!("the leader's {path} is not JSON: {error}")))
}

/// Fetches all apps of a scheduler, with their definitions. Returns none if `selector` is empty and
/// there is no such scheduler.
fn apps(get: Get<'_>, selector: &str) -> Result<Vec<Value>, Failure> {
    let mut all = Vec::new();
    for _ in 0..PAGES_MAX {
        let framework = encoded(selector);
        let offset = all.len();
        let query = format!("definitions=true&limit={PAGE}&offset={offset}&framework={framework}");
        let rows = match page(get, &format!("/tepui/v1/apps?{query}")) {
            Err(none) if none.code == code::MISSING && selector.is_empty() => {
                return Ok(Vec::new());
            }
            rows => rows?,
        };
        all.extend_from_slice(items(&rows["items"]));
        if rows["next"].is_null() {
            return Ok(all);
        }
    }
    let most = PAGE * PAGES_MAX;
    Err(Failure::usage(format!(
        "a snapshot holds at most {most} apps"
    )))
}

/// The names or IDs of the app scheduler's and the job scheduler's frameworks. An empty string
/// selects the default framework.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selectors<'a> {
    pub apps: &'a str,
    pub jobs: &'a str,
}

/// Fetches an export of a running cluster from its leader.
pub fn take(get: Get<'_>) -> Result<Export, Failure> {
    let document = page(get, tepui_export::PATH)?;
    file::read(&document).map_err(|why| unreadable(format!("the leader's export {why}")))
}

/// Takes an app's program, without its encrypted data: only the masters can compare that with a
/// file's values.
pub fn take_program(app: &mut tepui_apps::App) -> Program {
    if let Some(container) = &mut app.container {
        container
            .options
            .sealed
            .iter_mut()
            .for_each(|sealed| sealed.data.clear());
    }
    app.take_program()
}

/// Reads the apps' programs, which an export omits. They are needed to decide whether the
/// definitions in the user's file replace an app's instances.
pub fn programs(get: Get<'_>, selector: &str) -> Result<Programs, Failure> {
    let mut programs = Programs::new();
    for item in apps(get, selector)? {
        let definition = item["progress"].get("spec").unwrap_or(&item["definition"]);
        for mut app in tepui_formats::apps(definition).unwrap_or_default() {
            programs.insert(app.id.to_string(), take_program(&mut app));
        }
    }
    Ok(programs)
}

/// The maximum number of notes about a Compose file.
const NOTES_MAX: usize = 10;

/// Reads a file with JSON or YAML of at most `most` bytes. Several documents become a list.
pub fn read_json(path: &Path, most: u64) -> Result<Value, Failure> {
    let bytes = read_bytes(path, most).map_err(|error| Failure::usage(error.to_string()))?;
    let documents = tepui_documents::read(&bytes)
        .map_err(|why| Failure::usage(format!("cannot read {}: {why}", path.display())))?;
    Ok(as_one(documents))
}

fn as_one(documents: Vec<Value>) -> Value {
    <[Value; 1]>::try_from(documents).map_or_else(Value::Array, |[one]| one)
}

/// Reads the definitions in a file, which may be a Compose file. Also returns the notes about it.
pub fn read_definitions(path: &Path, most: u64) -> Result<(Value, Vec<String>), Failure> {
    let bytes = read_bytes(path, most).map_err(|error| Failure::usage(error.to_string()))?;
    let read = tepui_project::for_prediction(path, &bytes)
        .map_err(|why| Failure::usage(format!("cannot read {}: {why}", path.display())))?;
    let mut notes = Vec::from_iter(
        read.notes
            .iter()
            .take(NOTES_MAX)
            .map(|one| format!("{one}.")),
    );
    if read.has_sealed {
        let text = "Sealed variables and files cannot be compared, so only their names count. \
                    For an edited value, add --restart.";
        notes.push(text.into());
    }
    Ok((as_one(read.documents), notes))
}

/// Reads a saved snapshot.
pub fn load(path: &Path) -> Result<Export, Failure> {
    let name = path.display();
    if !path.exists() {
        return Err(Failure::usage(format!(
            "there is no snapshot {name}: create one with `tepui rehearse --save FILE`, or \
             select a live cluster with --master or --context"
        )));
    }
    let document = read_json(path, PAGE_BYTES_MAX)?;
    let export = match file::read(&document) {
        Err(FileError::Described) => described::export(&document).map_err(|why| format!(": {why}")),
        read => read.map_err(|why| format!(" {why}")),
    };
    export.map_err(|why| Failure::usage(format!("{name}{why}")))
}
