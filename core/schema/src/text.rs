//! The text format of schemas, and the check that a change is compatible with other builds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The name of the list of all traced types.
pub(super) const ALL: &str = "everything";

/// What separates the names in the text of a type, such as `map<text,list<u8>>`.
const SEPARATORS: [char; 4] = ['<', '>', ',', '*'];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Struct,
    Enum,
}

/// Names and types of fields or variants. The name of a field with a default ends with `?`.
type Entries = Vec<(String, String)>;

/// A schema change that other builds would misread. `place` identifies a field or variant of the
/// old schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum IncompatibleChange {
    #[error("{name} is no longer a {previous}")]
    Kind { name: String, previous: String },
    #[error("{place} was removed")]
    Removed { place: String },
    #[error("{place} was moved, removed or renamed: now {name}")]
    Moved { place: String, name: String },
    #[error("{place} lost its default")]
    DefaultRemoved { place: String },
    #[error("{place} has another type: {previous} before, {current} now")]
    Type {
        place: String,
        previous: String,
        current: String,
    },
    #[error("{field} is new and lacks #[serde(default)]")]
    DefaultMissing { field: String },
    #[error(
        "masters of the previous release would stop at {field}, because the default of \
         {field_type} is not encoded as zeros: make it an option"
    )]
    DefaultNotZero { field: String, field_type: String },
}

/// A description of how a set of structs and enums is encoded in the wire format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schema {
    pub(super) version: Option<u16>,
    pub(super) types: BTreeMap<String, (Kind, Entries)>,
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version {
            Some(version) => writeln!(f, "version {version}")?,
            None => writeln!(f, "version none")?,
        }
        for (name, (kind, entries)) in &self.types {
            let kind = match kind {
                Kind::Struct => "struct",
                Kind::Enum => "enum",
            };
            writeln!(f, "\n{kind} {name}")?;
            for (name, of) in entries {
                writeln!(f, "  {name} {of}")?;
            }
        }
        Ok(())
    }
}

impl Schema {
    /// Reads the text form.
    ///
    /// # Panics
    /// When `text` is not a schema.
    #[must_use]
    pub fn parse(text: &str) -> Schema {
        let mut schema = Schema {
            version: None,
            types: BTreeMap::new(),
        };
        let mut last = String::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            let (word, rest) = line.trim_start().split_once(' ').expect("two words");
            let kind = match word {
                _ if line.starts_with(' ') => {
                    let (_, entries) = schema.types.get_mut(&last).expect("a type comes first");
                    entries.push((word.to_string(), rest.to_string()));
                    continue;
                }
                "version" => {
                    schema.version = rest.parse().ok();
                    continue;
                }
                "struct" => Kind::Struct,
                _ => Kind::Enum,
            };
            last = rest.to_string();
            schema.types.insert(last.clone(), (kind, Vec::new()));
        }
        schema
    }

    /// Checks that builds with this schema and builds with the `old` one read each other's data.
    /// Names of types do not matter.
    ///
    /// # Errors
    /// The first entry that they would misread.
    pub fn extends(&self, old: &Schema) -> Result<(), IncompatibleChange> {
        let mut seen = BTreeSet::new();
        let mut waiting = vec![(ALL, ALL)];
        while let Some((was, is)) = waiting.pop() {
            if !seen.insert((was, is)) {
                continue;
            }
            let ((old_kind, before), (kind, after)) = (&old.types[was], &self.types[is]);
            if kind != old_kind {
                return Err(IncompatibleChange::Kind {
                    name: was.to_string(),
                    previous: format!("{old_kind:?}"),
                });
            }
            for (index, (old_name, old_type)) in before.iter().enumerate() {
                let place = format!("{was}, entry {index} ({old_name})");
                let Some((name, of)) = after.get(index) else {
                    return Err(IncompatibleChange::Removed { place });
                };
                if name.trim_end_matches('?') != old_name.trim_end_matches('?') {
                    return Err(IncompatibleChange::Moved {
                        place,
                        name: name.clone(),
                    });
                }
                if old_name.ends_with('?') && !name.ends_with('?') {
                    return Err(IncompatibleChange::DefaultRemoved { place });
                }
                let pairs = self.same_type(of, old, old_type);
                waiting.extend(pairs.ok_or_else(|| IncompatibleChange::Type {
                    place,
                    previous: old_type.clone(),
                    current: of.clone(),
                })?);
            }
            let mut added = after.iter().skip(before.len());
            if *kind == Kind::Struct
                && let Some((name, _)) = added.find(|(name, _)| !name.ends_with('?'))
            {
                return Err(IncompatibleChange::DefaultMissing {
                    field: format!("{is}.{name}"),
                });
            }
        }
        Ok(())
    }

    /// Checks the new fields of the types listed in `agreed`, and of all types nested in them.
    /// Builds with the `old` schema may drop such a field only if it is zero, so its default must
    /// be encoded as zeros.
    ///
    /// # Errors
    /// The first field with another default.
    pub fn adds_only_zeros(&self, old: &Schema, agreed: &[&str]) -> Result<(), IncompatibleChange> {
        let mut waiting = Vec::new();
        for name in agreed {
            let is_named = |(root, _): &&(String, String)| root == name;
            let root = old.types[ALL].1.iter().find(is_named);
            let old_type = root.map_or(*name, |(_, of)| of.as_str());
            let root = self.types[ALL].1.iter().find(is_named);
            let of = root.map_or(*name, |(_, of)| of.as_str());
            waiting.extend(self.same_type(of, old, old_type).unwrap_or_default());
        }
        let mut seen = BTreeSet::new();
        while let Some((was, is)) = waiting.pop() {
            if !seen.insert((was, is)) {
                continue;
            }
            let (before, (kind, after)) = (&old.types[was].1, &self.types[is]);
            for ((_, old_type), (_, of)) in before.iter().zip(after) {
                waiting.extend(self.same_type(of, old, old_type).unwrap_or_default());
            }
            let mut added = after.iter().skip(before.len());
            if *kind == Kind::Struct
                && let Some((name, of)) = added.find(|(_, of)| !self.is_zero_by_default(of))
            {
                let name = name.trim_end_matches('?');
                return Err(IncompatibleChange::DefaultNotZero {
                    field: format!("{is}.{name}"),
                    field_type: of.clone(),
                });
            }
        }
        Ok(())
    }

    /// A checksum of the encoded format that this schema describes. It ignores the names of types
    /// and the defaults of fields.
    pub(super) fn checksum(&self) -> u32 {
        let mut sum = crc32fast::Hasher::new();
        self.expand(ALL, &mut sum);
        sum.finalize()
    }

    fn expand(&self, of: &str, sum: &mut crc32fast::Hasher) {
        for word in of.split_inclusive(SEPARATORS) {
            let name = word.trim_end_matches(SEPARATORS);
            let Some((kind, entries)) = self.types.get(name) else {
                sum.update(word.as_bytes());
                continue;
            };
            sum.update(format!("{kind:?} {}", entries.len()).as_bytes());
            for (entry, of) in entries {
                sum.update(format!(" {} ", entry.trim_end_matches('?')).as_bytes());
                self.expand(of, sum);
            }
            sum.update(&word.as_bytes()[name.len()..]);
        }
    }

    /// Whether the usual default of a type is encoded as zeros. Structs are not, since their
    /// encoding begins with their length.
    fn is_zero_by_default(&self, of: &str) -> bool {
        let mut words = of.split(SEPARATORS);
        match words.next() {
            Some("option" | "list" | "map") => true,
            Some("result") => false,
            first => first
                .into_iter()
                .chain(words)
                .all(|word| !self.types.contains_key(word)),
        }
    }

    /// Compares `of`, a type in this schema, with `old_type` in the `old` schema. Returns the pairs
    /// of named types within them, which must be compared next. Returns `None` if the two types
    /// already differ in their structure.
    fn same_type<'a>(
        &self,
        of: &'a str,
        old: &Schema,
        old_type: &'a str,
    ) -> Option<Vec<(&'a str, &'a str)>> {
        let mut pairs = Vec::new();
        let mut old_words = old_type.split_inclusive(SEPARATORS);
        let mut words = of.split_inclusive(SEPARATORS);
        loop {
            let (was, is) = match (old_words.next(), words.next()) {
                (Some(was), Some(is)) => (was, is),
                (None, None) => return Some(pairs),
                _ => return None,
            };
            let old_name = was.trim_end_matches(SEPARATORS);
            let name = is.trim_end_matches(SEPARATORS);
            let named = old.types.contains_key(old_name) && self.types.contains_key(name);
            if named && was[old_name.len()..] == is[name.len()..] {
                pairs.push((old_name, name));
            } else if was != is {
                return None;
            }
        }
    }
}
