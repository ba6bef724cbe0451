//! The table in which the tracer records how types are encoded, and its conversion to a schema.

use super::text::{ALL, Kind, Schema};
use std::collections::{BTreeMap, BTreeSet};

/// Describes how a value inside a type, such as a field or a generic parameter, is encoded. Each
/// such position is identified by its index in [`TypeTable::shapes`].
#[derive(Clone, Debug)]
enum Shape {
    Unknown,
    /// A primitive type, or a generic one with its parameters.
    Of(&'static str, Vec<usize>),
    /// A named type, identified by its number in the type table.
    Named(usize),
}

/// A field or a variant.
#[derive(Debug)]
pub(super) struct Entry {
    name: &'static str,
    pub(super) shape: usize,
    /// Whether the field has a default, so that data from an older build may end before it. `None`
    /// until the tracer has tested this.
    pub(super) optional: Option<bool>,
}

/// A type that the tracer has discovered: a struct, an enum, or an enum variant with named fields.
#[derive(Debug)]
struct Type {
    path: String,
    kind: Kind,
    entries: Vec<Entry>,
}

/// The types and encodings that the tracer has discovered so far.
#[derive(Debug, Default)]
pub(super) struct TypeTable {
    shapes: Vec<Shape>,
    types: Vec<Type>,
    /// The positions in `shapes` whose types the tracer has discovered completely.
    done: BTreeSet<usize>,
    /// The types that are being read, outermost first.
    open: Vec<usize>,
    /// How many new facts about types were recorded so far. The tracer uses this count to notice
    /// when a pass finds nothing new.
    pub(super) news: usize,
}

impl TypeTable {
    pub(super) fn place(&mut self) -> usize {
        self.shapes.push(Shape::Unknown);
        self.shapes.len() - 1
    }

    /// Records that the type at `place` is the generic type `name`, and returns the places of its
    /// parameters.
    pub(super) fn parts(&mut self, place: usize, name: &'static str, count: usize) -> Vec<usize> {
        if let Shape::Of(_, parts) = &self.shapes[place] {
            return parts.clone();
        }
        let parts: Vec<usize> = (0..count).map(|_| self.place()).collect();
        self.shapes[place] = Shape::Of(name, parts.clone());
        self.news += 1;
        parts
    }

    /// Records that the value at position `place` has the named Rust type `path`, and adds that
    /// type to the table if it is new. Returns the type's number in the table.
    pub(super) fn named(
        &mut self,
        place: usize,
        path: &str,
        kind: Kind,
        names: &[&'static str],
    ) -> usize {
        if let Shape::Named(number) = self.shapes[place] {
            return number;
        }
        self.news += 1;
        let known = self.types.iter().position(|known| known.path == path);
        let number = known.unwrap_or_else(|| {
            let entries = names
                .iter()
                .map(|name| Entry {
                    name,
                    shape: self.place(),
                    optional: (kind == Kind::Enum).then_some(false),
                })
                .collect();
            self.types.push(Type {
                path: path.to_string(),
                kind,
                entries,
            });
            self.types.len() - 1
        });
        self.shapes[place] = Shape::Named(number);
        number
    }

    pub(super) fn is_done(&mut self, place: usize) -> bool {
        if self.done.contains(&place) {
            return true;
        }
        let parts = match &self.shapes[place] {
            Shape::Unknown => return false,
            Shape::Of(_, parts) => parts.clone(),
            Shape::Named(number) => {
                let entries = &self.types[*number].entries;
                if entries.iter().any(|entry| entry.optional.is_none()) {
                    return false;
                }
                entries.iter().map(|entry| entry.shape).collect()
            }
        };
        let done = parts.into_iter().all(|part| self.is_done(part));
        if done {
            self.done.insert(place);
        }
        done
    }

    /// The entry of the type `number` at this index.
    pub(super) fn entry(&self, number: usize, index: usize) -> &Entry {
        &self.types[number].entries[index]
    }

    /// For each entry of the type `number`, the index of that entry's shape.
    pub(super) fn places(&self, number: usize) -> Vec<usize> {
        let entries = self.types[number].entries.iter();
        entries.map(|entry| entry.shape).collect()
    }

    /// Records that the type `number` is being read.
    pub(super) fn open(&mut self, number: usize) {
        assert!(
            !self.open.contains(&number),
            "{} contains itself, so a short message could exhaust the stack of its reader",
            self.types[number].path
        );
        self.open.push(number);
    }

    /// Records that the type `number` was read. If the input was ended early, `ended` contains the
    /// index of the first omitted field, and whether the type could be read without it.
    pub(super) fn close(&mut self, number: usize, ended: Option<(usize, bool)>) {
        self.open.pop();
        if let Some((index, accepted)) = ended {
            self.types[number].entries[index].optional = Some(accepted);
            self.news += 1;
        }
    }

    /// The schema of everything that was found. `roots` are the names of the envelopes' types and
    /// their places.
    pub(super) fn schema(
        mut self,
        version: Option<u16>,
        roots: Vec<(&'static str, usize)>,
    ) -> Schema {
        let entries = roots.into_iter().map(|(name, shape)| Entry {
            name,
            shape,
            optional: Some(false),
        });
        self.types.push(Type {
            path: String::from(ALL),
            kind: Kind::Enum,
            entries: entries.collect(),
        });
        let labels = labels(&self.types);
        let types = self.types.iter().zip(&labels).map(|(found, label)| {
            let entries = found.entries.iter().map(|entry| {
                let optional = if entry.optional == Some(true) {
                    "?"
                } else {
                    ""
                };
                let name = format!("{}{optional}", entry.name);
                (name, self.text(entry.shape, &labels))
            });
            (label.clone(), (found.kind, entries.collect()))
        });
        Schema {
            version,
            types: types.collect(),
        }
    }

    fn text(&self, place: usize, labels: &[String]) -> String {
        match &self.shapes[place] {
            Shape::Unknown => String::from("?"),
            Shape::Named(number) => labels[*number].clone(),
            Shape::Of(name, parts) if parts.is_empty() => name.to_string(),
            Shape::Of(name, parts) => {
                let texts: Vec<String> =
                    parts.iter().map(|part| self.text(*part, labels)).collect();
                match texts.len() {
                    count @ 3.. if texts.iter().all(|text| *text == texts[0]) => {
                        format!("{name}<{}*{count}>", texts[0])
                    }
                    _ => format!("{name}<{}>", texts.join(",")),
                }
            }
        }
    }
}

/// A label for each type: the shortest end of its path that no other type has, such as `Record` or
/// `batch::Record`.
fn labels(types: &[Type]) -> Vec<String> {
    let end = |path: &str, parts: usize| {
        let cut = path.rmatch_indices("::").nth(parts - 1);
        cut.map_or(path, |(at, _)| &path[at + 2..]).to_string()
    };
    let mut parts = vec![1; types.len()];
    loop {
        let labels: Vec<String> = types
            .iter()
            .zip(&parts)
            .map(|(known, parts)| end(&known.path, *parts))
            .collect();
        let mut same: BTreeMap<&String, Vec<usize>> = BTreeMap::new();
        for (number, label) in labels.iter().enumerate() {
            same.entry(label).or_default().push(number);
        }
        let longer: Vec<usize> = same
            .into_values()
            .filter(|same| same.len() > 1)
            .flatten()
            .collect();
        if longer.is_empty() {
            return labels;
        }
        longer.into_iter().for_each(|number| parts[number] += 1);
    }
}
