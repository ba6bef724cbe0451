//! Reads the manifests of the workspace's packages.

use crate::source::{files, read};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct Manifest<'a> {
    pub name: &'a str,
    pub description: &'a str,
    /// Those that are optional too.
    pub dependencies: Vec<&'a str>,
    pub optional_dependencies: Vec<&'a str>,
    pub dev_dependencies: Vec<&'a str>,
}

impl Manifest<'_> {
    pub fn read(text: &str) -> Manifest<'_> {
        let mut manifest = Manifest::default();
        let mut table = "";
        for line in text.lines() {
            if let Some(header) = line.strip_prefix('[') {
                table = header.trim_end_matches(']');
            }
            // A dependency is a key of a table, or the last part of a table's name.
            let key = match line.starts_with('[') {
                true => table.rsplit('.').next(),
                false => line.split(['.', ' ', '=']).next(),
            };
            let key = key.unwrap_or_default();
            if table == "package" && key == "name" {
                manifest.name = line.split('"').nth(1).unwrap();
            } else if table == "package" && key == "description" {
                manifest.description = line.split('"').nth(1).unwrap();
            } else if table.contains("dev-dependencies") {
                manifest.dev_dependencies.push(key);
            } else if table.contains("dependencies") {
                manifest.dependencies.push(key);
                if line.contains("optional = true") {
                    manifest.optional_dependencies.push(key);
                }
            }
        }
        manifest
    }
}

pub fn layer(directory: &str) -> usize {
    match directory.split('/').next() {
        Some("core") => 0,
        Some("sim") => 1,
        _ => 2,
    }
}

/// The directories of the packages that the package in `top` is built from, with all features and
/// without its tests.
pub fn built_from<'a>(texts: &'a BTreeMap<String, String>, top: &str) -> BTreeSet<&'a str> {
    let mut directories = BTreeMap::new();
    for (directory, text) in texts {
        directories.insert(Manifest::read(text).name, directory.as_str());
    }
    let mut found = BTreeSet::new();
    let mut waiting = vec![top];
    while let Some(directory) = waiting.pop() {
        for name in Manifest::read(&texts[directory]).dependencies {
            if let Some(&dependency) = directories.get(name)
                && found.insert(dependency)
            {
                waiting.push(dependency);
            }
        }
    }
    found
}

/// The manifest of each package, by its directory.
pub fn manifests() -> BTreeMap<String, String> {
    let mut texts = BTreeMap::new();
    for path in files(&["core", "sim", "runtime", "benches", "reports"], &["toml"]) {
        if let Some(directory) = path.strip_suffix("/Cargo.toml") {
            texts.insert(directory.to_owned(), read(&path));
        }
    }
    assert!(texts.len() > 30, "the manifests were not found");
    texts
}
