//! Names of apps, and the zones that separate top-level groups.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The domain under which every name also exists, and whose names never go to outside DNS.
pub const SUFFIX: &str = "tepui.internal";

/// Before an app's name, this label stands for all of its instances. No app can have this name.
pub(crate) const ALL_INSTANCES: &str = "tasks";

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

    /// The full DNS name of an alias in this zone: in `/shop`, `my_db` is `my_db.shop`.
    #[must_use]
    pub fn full_name(&self, alias: &str) -> String {
        match self.0.trim_start_matches('/') {
            "" => alias.into(),
            group => format!("{alias}.{group}"),
        }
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

/// Splits the name of an instance, such as `db-2.shop`, into the name of its app and its number.
#[must_use]
pub fn split_instance_name(name: &str) -> Option<(String, u32)> {
    let (label, groups) = name.split_at(name.find('.').unwrap_or(name.len()));
    let (app, digits) = label.rsplit_once('-')?;
    let number: u32 = digits.parse().ok()?;
    // `db-02` and `db-+2` are other names than `db-2`.
    if format!("{number}") != digits {
        return None;
    }
    Some((format!("{app}{groups}"), number))
}
