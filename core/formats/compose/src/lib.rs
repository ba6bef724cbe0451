//! Reads a Compose project as an ordinary group of apps, and jobs. No scheduler or agent knows
//! Compose.
//!
//! [`read`] has two stages. `load` combines the files as the specification says: variables,
//! overrides, `include`, `extends` and profiles. `translate` then turns each key into native ones,
//! notes it as ignored, or refuses it. All files are read through [`Files`].
//!
//! [`sealing`] prepares `sealedEnv` and `sealedFiles` for encryption, in any definition.

mod budget;
mod files;
mod jobs;
mod load;
mod node;
mod options;
mod project;
mod remark;
pub mod sealing;
mod translate;

pub use files::{FileError, FileKind, Files, Scope};
pub use jobs::Jobs;
pub use options::{DomainChoice, InvalidChoice, MountChoice, MountUse, Once, Options, PortChoice};
pub use project::{BUILD_LABEL, Build, Deployed, Mount, Port, Project, Service, Source};
pub use remark::Remark;

use tepui_documents::located::{self, Untyped};

/// The names under which Compose looks for a directory's file, in order.
pub const FILE_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];

/// Whether the text of a file is meant for Compose, instead of defining apps or jobs.
#[must_use]
pub fn is_compose(text: &str) -> bool {
    // Apps and jobs ignore unknown keys, so one of them may have `services`.
    const OWN_KEYS: [&str; 8] = [
        "id",
        "apps",
        "app",
        "command",
        "cmd",
        "image",
        "schedule",
        "container",
    ];
    if !text.contains("services") && !text.contains("include") {
        return false;
    }
    let Ok(documents) = located::read(text) else {
        let has = |start: &str| text.lines().any(|line| line.starts_with(start));
        return has("services:") && !has("id:");
    };
    let mut maps = documents
        .iter()
        .filter_map(|document| match &document.value {
            Untyped::Map(keys) => Some(keys),
            _ => None,
        });
    maps.next().is_some_and(|keys| {
        (keys.contains_key("services") || keys.contains_key("include"))
            && !OWN_KEYS.iter().any(|key| keys.contains_key(*key))
    })
}

/// The files of a project, combined but not yet translated.
pub struct Loaded<'a> {
    model: load::Model,
    scope: Scope<'a>,
    options: &'a Options,
}

/// Reads the Compose file at the absolute `path`, with all files that it refers to.
///
/// # Errors
/// The first mistake that keeps the files from being combined.
pub fn read<'a>(
    path: &str,
    files: &'a dyn Files,
    options: &'a Options,
) -> Result<Loaded<'a>, Remark> {
    let scope = Scope::around(path, files, &options.allowed_paths);
    let model = load::load(path, &scope, options)?;
    Ok(Loaded {
        model,
        scope,
        options,
    })
}

impl Loaded<'_> {
    /// The id of the project's group.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.model.id
    }

    /// Translates the project, as the successor of what is `deployed` under its id.
    #[must_use]
    pub fn translate(&self, deployed: &Deployed) -> Project {
        translate::translate(&self.model, &self.scope, self.options, deployed)
    }
}

#[cfg(test)]
mod tests;
