//! Names of apps, and the zones that separate top-level groups.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// A top-level group, such as `/shop`. The apps that are in no group share the zone `/`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Zone(Arc<str>);

impl Zone {
    /// The zone of the group with this absolute path.
    #[must_use]
    pub fn of_group(group: &str) -> Zone {
        let top = group.split('/').find(|part| !part.is_empty());
        Zone(Arc::from(format!("/{}", top.unwrap_or_default())))
    }

    /// The zone of the app with this id.
    #[must_use]
    pub fn of_app(id: &str) -> Zone {
        let (group, _) = id.rsplit_once('/').unwrap_or_default();
        Zone::of_group(group)
    }

    /// The path of the top-level group.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The full DNS names that `name` can stand for in a container of `group`, nearest first.
///
/// An app's full name is its id in reverse: `/shop/db` is `db.shop`. In `/shop/eu`, the name `db`
/// stands for `db.eu.shop`, then `db.shop`, and then `db`.
#[must_use]
pub fn candidates(group: &str, name: &str) -> Vec<String> {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let parts: Vec<&str> = group.rsplit('/').filter(|part| !part.is_empty()).collect();
    let mut names = Vec::new();
    for skipped in 0..parts.len() {
        names.push(format!("{name}.{}", parts[skipped..].join(".")));
    }
    names.push(name);
    names
}

/// The full DNS name of the app with this id.
pub(crate) fn full_name(id: &str) -> String {
    let parts: Vec<&str> = id.rsplit('/').filter(|part| !part.is_empty()).collect();
    parts.join(".")
}
