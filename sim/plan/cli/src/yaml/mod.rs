//! Reads YAML files that users write: clusters, releases, machine types, growth and changes.

mod attribute;
mod changes;
mod cloud;
mod cluster;
mod types;

pub use changes::read_changes;
pub use cluster::parse as parse_cluster;
pub use types::{read_growth, read_types};

use serde::de::DeserializeOwned;
use std::path::Path;
use tepui_plan::PlanError;
use tepui_plan::input::{Given, Wanted};
use tepui_plan_readers::Document;

/// The maximum total of keys, values, lists and mappings in a file.
const VALUES_MAX: usize = 250_000;

/// Reads a release file, which lists additional applications to run: YAML with `applications`, or
/// Marathon app definitions. Rules in it that the planner does not model are recorded in `given`.
///
/// # Errors
/// If the file is invalid. The error names the line or the app.
pub fn read_release(path: &Path, given: &mut Given) -> Result<Vec<Wanted>, PlanError> {
    let document = Document::read(path)?;
    match tepui_plan_readers::read_release(&document, given)? {
        Some(apps) => Ok(apps),
        None => cluster::parse_release(&document.name, document.text()),
    }
}

/// Parses the YAML in `text`. `path` is used in error messages.
fn parse_file<T: DeserializeOwned>(path: &str, text: &str) -> Result<T, PlanError> {
    tepui_scenario::read_yaml(text, VALUES_MAX).map_err(|error| PlanError::Line {
        path: path.to_owned(),
        line: error.line.unwrap_or(1) as usize,
        problem: error.message,
    })
}
