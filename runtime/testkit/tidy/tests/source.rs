//! The workspace's source files.

use std::fs;
use std::path::{Path, PathBuf};

/// Where Rust sources are.
const PACKAGES: [&str; 5] = ["core", "sim", "runtime", "benches", "reports"];

/// One Rust file. Its path is relative to the workspace, and separated by `/`.
pub struct Source {
    pub path: String,
    pub text: String,
}

impl Source {
    /// All Rust files of the workspace, sorted by path.
    pub fn all() -> Vec<Source> {
        let sources: Vec<Source> = files(&PACKAGES, &["rs"])
            .into_iter()
            .map(|path| Source {
                text: fs::read_to_string(workspace().join(&path)).unwrap(),
                path,
            })
            .collect();
        assert!(sources.len() > 40, "the workspace's sources were not found");
        sources
    }
}

/// The workspace's directory.
pub fn workspace() -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(3).unwrap().to_path_buf()
}

/// The contents of a file, by its path in the workspace.
pub fn read(path: &str) -> String {
    fs::read_to_string(workspace().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The files below `roots` with one of these extensions, sorted. Directories that do not exist are
/// skipped.
pub fn files(roots: &[&str], extensions: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    let mut waiting: Vec<PathBuf> = roots.iter().map(|root| workspace().join(root)).collect();
    while let Some(path) = waiting.pop() {
        if path.is_dir() {
            let name = path.file_name().and_then(|name| name.to_str());
            // Skip the output of builds.
            if name.is_some_and(|name| name == "target" || name.starts_with('.')) {
                continue;
            }
            // A frozen release is never changed, so later rules do not apply to it.
            if path.join("state.tar.gz").exists() {
                continue;
            }
            let entries = fs::read_dir(&path).unwrap();
            waiting.extend(entries.map(|entry| entry.unwrap().path()));
        } else if path
            .extension()
            .and_then(|extension| extension.to_str())
            .is_some_and(|extension| extensions.contains(&extension))
        {
            let relative = path.strip_prefix(workspace()).unwrap();
            found.push(relative.to_str().unwrap().replace('\\', "/"));
        }
    }
    found.sort();
    found
}
