//! Which apps mount which named volumes, now or after a change.

use super::Catalog;
use crate::api::AppDifference;
use crate::definition::{Definition, PathId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

/// The mounts in the latest definitions, with some changes applied.
pub struct Layout<'a> {
    catalog: &'a Catalog,
    changed: BTreeSet<&'a PathId>,
    /// The changed apps that mount each volume afterwards.
    added: BTreeMap<&'a str, Vec<&'a Arc<Definition>>>,
}

/// Volumes that are connected by common apps, and those apps.
#[derive(Default)]
pub struct Connected<'a> {
    /// The full names.
    pub volumes: BTreeSet<String>,
    pub apps: BTreeMap<&'a PathId, &'a Arc<Definition>>,
}

impl<'a> Layout<'a> {
    pub fn new(catalog: &'a Catalog, changes: &'a [AppDifference]) -> Layout<'a> {
        let mut added: BTreeMap<&str, Vec<&Arc<Definition>>> = BTreeMap::new();
        for after in changes.iter().filter_map(|app| app.after.as_ref()) {
            for name in after.app.mounted_names() {
                added.entry(name).or_default().push(after);
            }
        }
        Layout {
            catalog,
            changed: changes.iter().map(|app| &app.id).collect(),
            added,
        }
    }

    /// The apps that mount the volume with this full name.
    pub fn apps_of(&self, name: &str) -> Vec<&'a Arc<Definition>> {
        let catalog = self.catalog;
        let mut apps = self.added.get(name).cloned().unwrap_or_default();
        for id in catalog.mounted_by.get(name).into_iter().flatten() {
            if !self.changed.contains(id) {
                apps.extend(catalog.app(id));
            }
        }
        apps
    }

    /// The set of the volume with this full name.
    pub fn set_of(&self, name: &str) -> Connected<'a> {
        let mut set = Connected::default();
        let mut unvisited = vec![String::from(name)];
        while let Some(name) = unvisited.pop() {
            if set.volumes.contains(&name) {
                continue;
            }
            for definition in self.apps_of(&name) {
                if set.apps.insert(&definition.app.id, definition).is_none() {
                    let others = definition.app.mounted_names();
                    unvisited.extend(others.into_iter().map(String::from));
                }
            }
            set.volumes.insert(name);
        }
        set
    }
}
