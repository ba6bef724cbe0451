//! Reads a project's files from the disk: Compose files, and what native definitions upload.
//!
//! `tepui run` uses [`Disk`] with `tepui-compose`. Rehearsals, scenarios and the planner call
//! [`for_prediction`], so all of them read a file in the same way.

mod disk;

pub use disk::Disk;

use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use tepui_compose::{Deployed, Options, Remark, Scope, sealing};

/// The definitions in a file, as a simulation runs them.
#[derive(Debug, Default)]
pub struct Predicted {
    /// The documents. Sealed values have stand-ins for their encrypted data.
    pub documents: Vec<Value>,
    /// Whether any app has sealed values, which cannot be compared with a cluster's.
    pub has_sealed: bool,
    /// The notes about a Compose file.
    pub notes: Vec<Remark>,
}

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is neither JSON nor YAML.
    #[error(transparent)]
    Syntax(#[from] tepui_documents::SyntaxError),
    /// The first refusal of a Compose file.
    #[error(transparent)]
    Compose(#[from] Remark),
    /// A sealed value is invalid.
    #[error(transparent)]
    Sealed(#[from] sealing::Invalid),
}

/// `path` as an absolute one without `.` and `..`.
#[must_use]
pub fn absolute(path: &Path) -> String {
    let mut plain = PathBuf::new();
    for part in std::path::absolute(path)
        .unwrap_or_else(|_| path.into())
        .components()
    {
        match part {
            Component::ParentDir => drop(plain.pop()),
            part => plain.push(part),
        }
    }
    plain.to_string_lossy().into_owned()
}

/// The variables of this process that are valid UTF-8.
#[must_use]
pub fn environment() -> BTreeMap<String, String> {
    let texts = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    texts.collect()
}

/// Whether these are the bytes of a Compose file.
#[must_use]
pub fn is_compose(bytes: &[u8]) -> bool {
    /// Larger files are lists of machines or tasks, which take long to parse.
    const BYTES_MAX: usize = 4 << 20;
    bytes.len() <= BYTES_MAX
        && tepui_documents::text(bytes).is_ok_and(|text| tepui_compose::is_compose(&text))
}

/// Reads `bytes`, which are the content of the file at `path`. A Compose file becomes a group,
/// which is followed by its jobs.
///
/// # Errors
/// The first mistake.
pub fn for_prediction(path: &Path, bytes: &[u8]) -> Result<Predicted, Error> {
    let path = absolute(path);
    let mut predicted = Predicted::default();
    let scope = Scope::around(&path, &Disk, &[]);
    if is_compose(bytes) {
        let options = Options {
            environment: environment(),
            is_prediction: true,
            ..Options::default()
        };
        let project = tepui_compose::read(&path, &Disk, &options)?.translate(&Deployed::default());
        if let Some(refusal) = project.refusals.into_iter().next() {
            return Err(refusal.into());
        }
        let mut jobs = project.jobs;
        predicted.has_sealed = seal(&mut jobs.group, &scope)?;
        predicted.documents.push(project.group);
        predicted.documents.extend(jobs.definitions()?);
        predicted.notes = project.notes;
    } else {
        predicted.documents = tepui_documents::read(bytes)?;
    }
    for document in &mut predicted.documents {
        let definitions = match document {
            Value::Array(several) => &mut several[..],
            one => std::slice::from_mut(one),
        };
        for definition in definitions {
            predicted.has_sealed |= seal(definition, &scope)?;
        }
    }
    Ok(predicted)
}

/// Puts stand-ins in place of the values to be sealed. Returns whether there were any.
fn seal(definition: &mut Value, scope: &Scope<'_>) -> Result<bool, sealing::Invalid> {
    let all = sealing::take(definition, scope)?;
    for unsealed in &all {
        unsealed.insert(definition, &unsealed.stand_in());
    }
    Ok(!all.is_empty())
}
