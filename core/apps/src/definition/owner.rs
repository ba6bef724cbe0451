//! Whose data a volume or a backup is.
//!
//! An app's volumes go with the app, while a named volume outlives every app and its group. So the
//! records of data name an [`Owner`], and code that deletes data must say what it does for each.

use super::PathId;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The owner of data. It is stored as its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "PathId", into = "PathId")]
pub enum Owner {
    /// An app. Each of its instances has volumes of its own.
    App(PathId),
    /// A named volume.
    Volume(VolumeName),
}

/// A named volume. It is displayed as users write it, such as `/shop/data`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeName(PathId);

impl Owner {
    /// The owner of the volumes with this key.
    #[must_use]
    pub fn of_key(key: &str) -> Option<Owner> {
        PathId::of_volume(key).map(Owner::from)
    }

    /// The id under which the catalog has the owner's definition, whichever kind it is.
    #[must_use]
    pub const fn id(&self) -> &PathId {
        match self {
            Owner::App(id) | Owner::Volume(VolumeName(id)) => id,
        }
    }

    /// The app, unless the owner is a named volume.
    #[must_use]
    pub const fn app(&self) -> Option<&PathId> {
        match self {
            Owner::App(id) => Some(id),
            Owner::Volume(_) => None,
        }
    }

    /// The named volume, unless the owner is an app.
    #[must_use]
    pub const fn volume(&self) -> Option<&VolumeName> {
        match self {
            Owner::App(_) => None,
            Owner::Volume(name) => Some(name),
        }
    }
}

impl From<PathId> for Owner {
    fn from(id: PathId) -> Owner {
        match id.is_named_volume() {
            true => Owner::Volume(VolumeName(id)),
            false => Owner::App(id),
        }
    }
}

impl From<Owner> for PathId {
    fn from(owner: Owner) -> PathId {
        match owner {
            Owner::App(id) | Owner::Volume(VolumeName(id)) => id,
        }
    }
}

impl fmt::Display for VolumeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.shown())
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Owner::App(id) => id.fmt(f),
            Owner::Volume(name) => name.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use tepui_core::wire;

    #[test]
    fn an_owner_is_stored_as_its_id_and_shown_as_users_write_it() {
        let shop = PathId::parse("/shop").unwrap();
        let volume = shop.named_volume("data").unwrap();
        for (id, is_app) in [(shop.join("data").unwrap(), true), (volume, false)] {
            let owner: Owner = wire::decode(&wire::encode(&id)).unwrap();
            assert_eq!(owner.app().is_some(), is_app);
            assert_eq!(owner.to_string(), "/shop/data");
            assert_eq!(wire::encode(&owner), wire::encode(&id));
        }
    }
}
