//! All stored definitions, with reference counts. A definition is kept while its app's list of
//! versions, a revision, a deployment or a task refers to it. Tasks therefore store only a version.

use crate::definition::{Definition, PathId, Version};
use crate::keys::{self, DEFINITION};
use crate::{Writes, corrupt};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::Conventions;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Archive {
    apps: BTreeMap<PathId, BTreeMap<Version, Stored>>,
    bytes: usize,
    #[serde(default)]
    has_earlier: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Stored {
    value: Value,
    bytes: usize,
    references: u32,
}

/// An archived definition, either still encoded or decoded. A new leader decodes only the versions
/// in use, because most old versions are never read again.
#[derive(Clone, Debug)]
enum Value {
    /// With [`crate::Config::earlier_conventions`].
    Encoded(Arc<[u8]>, Conventions),
    Decoded(Arc<Definition>),
}

/// Serialises the decoded definition, so that a flight recording can hide individual fields.
impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let definition = match self {
            Value::Encoded(bytes, earlier) => Definition::of_entry(bytes, *earlier).ok(),
            Value::Decoded(definition) => Some(Arc::clone(definition)),
        };
        definition.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Value {
    /// Reads what `serialize` wrote. A definition that could not be decoded then becomes empty
    /// bytes, which cannot be decoded either.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
        let definition = Option::deserialize(deserializer)?;
        let invalid = || Value::Encoded(Arc::default(), Conventions::Docker);
        Ok(definition.map_or_else(invalid, Value::Decoded))
    }
}

impl Archive {
    /// The storage key of the given version of an app's definition.
    pub fn key(id: &PathId, version: Version) -> String {
        keys::key(DEFINITION, format_args!("{id}@{}", version.0.0))
    }

    /// Loads all stored definitions with a reference count of zero. The caller restores the
    /// references. A new leader calls this. The definitions stay encoded until they are used,
    /// because most old versions are never read again.
    pub fn restore(entries: &Entries, earlier: Conventions) -> Result<Archive, DecodeError> {
        let mut apps: BTreeMap<PathId, BTreeMap<Version, Stored>> = BTreeMap::new();
        let mut has_earlier = false;
        for (name, bytes) in keys::with_prefix(entries, DEFINITION) {
            has_earlier |= wire::is_up_to_0_4(bytes);
            let (id, millis) = name.rsplit_once('@').ok_or_else(|| corrupt(name))?;
            let version = Version(Wall(millis.parse().map_err(|_| corrupt(name))?));
            let stored = Stored {
                value: Value::Encoded(Arc::clone(bytes), earlier),
                bytes: bytes.len(),
                references: 0,
            };
            if let Some(versions) = apps.get_mut(id) {
                versions.insert(version, stored);
            } else {
                let id = PathId::parse(id).map_err(|_| corrupt(name))?;
                apps.insert(id, BTreeMap::from([(version, stored)]));
            }
        }
        let all = apps.values().flat_map(BTreeMap::values);
        let bytes = all.map(|stored| stored.bytes).sum();
        Ok(Archive {
            apps,
            bytes,
            has_earlier,
        })
    }

    /// Whether this leader has found definitions of release 0.4.0 or an earlier one.
    pub fn has_earlier(&self) -> bool {
        self.has_earlier
    }

    /// The size of all stored definitions.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Stores a new definition, with one reference. The archive contains every version of an app
    /// that is still needed, so that tasks and deployments can refer to one by its version alone.
    /// The first reference is that of the app's history.
    pub fn insert(&mut self, definition: &Arc<Definition>, writes: &mut Writes) {
        let id = &definition.app.id;
        let version = definition.version;
        let encoded = wire::encode(definition);
        let bytes = encoded.len();
        self.bytes += bytes;
        writes.put(Archive::key(id, version), encoded);
        let stored = Stored {
            value: Value::Decoded(Arc::clone(definition)),
            bytes,
            references: 1,
        };
        let versions = self.apps.entry(id.clone()).or_default();
        versions.insert(version, stored);
    }

    /// Returns this version of an app's definition. If the definition is still stored in encoded
    /// form, it is decoded, but the result is not cached.
    pub fn get(&self, id: &PathId, version: Version) -> Option<Arc<Definition>> {
        match &self.apps.get(id)?.get(&version)?.value {
            Value::Encoded(bytes, earlier) => Definition::of_entry(bytes, *earlier).ok(),
            Value::Decoded(definition) => Some(Arc::clone(definition)),
        }
    }

    fn stored(&mut self, id: &PathId, version: Version) -> Option<&mut Stored> {
        self.apps.get_mut(id)?.get_mut(&version)
    }

    /// Returns a definition, and caches its decoded form so that all users share it. Adds no
    /// reference. A new leader uses this for the versions that its apps, tasks and deployments
    /// refer to. Fails if the version is missing or cannot be decoded, which means that the stored
    /// state is corrupt.
    pub fn load(&mut self, id: &PathId, version: Version) -> Result<Arc<Definition>, DecodeError> {
        let stored = self
            .stored(id, version)
            .ok_or_else(|| corrupt(&Archive::key(id, version)))?;
        let definition = match &stored.value {
            Value::Encoded(bytes, earlier) => Definition::of_entry(bytes, *earlier)?,
            Value::Decoded(definition) => return Ok(Arc::clone(definition)),
        };
        stored.value = Value::Decoded(Arc::clone(&definition));
        Ok(definition)
    }

    /// Increments the reference count of this version of the app `id`, so that its definition stays
    /// in the archive.
    pub fn retain(&mut self, id: &PathId, version: Version) {
        if let Some(stored) = self.stored(id, version) {
            stored.references += 1;
        }
    }

    /// Removes a reference, and deletes the definition if this was the last one. Call this when an
    /// app's history, a revision, a deployment, a task or an unattached volume no longer needs this
    /// version, so that old definitions do not accumulate in storage.
    pub fn release(&mut self, id: &PathId, version: Version, writes: &mut Writes) {
        let Some(versions) = self.apps.get_mut(id) else {
            return;
        };
        let Some(stored) = versions.get_mut(&version) else {
            return;
        };
        stored.references -= 1;
        if stored.references == 0 {
            self.bytes -= stored.bytes;
            versions.remove(&version);
            writes.delete(Archive::key(id, version));
        }
        if versions.is_empty() {
            self.apps.remove(id);
        }
    }

    /// Deletes the definitions of named volumes whose last references release 0.3.0 has dropped.
    pub fn drop_unreferenced_volumes(&mut self, writes: &mut Writes) {
        let mut unreferenced = Vec::new();
        for ((id, version), count) in self.references() {
            if count == 0 && id.is_named_volume() {
                unreferenced.push((id.clone(), version));
            }
        }
        for (id, version) in &unreferenced {
            self.retain(id, *version);
            self.release(id, *version, writes);
        }
    }

    /// The number of references of each definition.
    pub fn references(&self) -> impl Iterator<Item = ((&PathId, Version), u32)> {
        self.apps.iter().flat_map(|(id, versions)| {
            let versions = versions.iter();
            versions.map(move |(version, stored)| ((id, *version), stored.references))
        })
    }
}
