//! Reads YAML without types, and keeps the line of each value, for the reader of Compose files.

use crate::yaml::{DEPTH_MAX, GROWTH_MAX, Node, Tree, VALUE_BYTES, error};
use crate::{SyntaxError, start};
use std::collections::BTreeMap;

/// A value whose aliases and merges (`<<`) are expanded.
#[derive(Clone, Debug)]
pub struct Located {
    /// The line of the value or, in a map, of its key. It counts from 1.
    pub line: usize,
    /// The value's tag, if it has one.
    pub tag: Option<MergeTag>,
    /// The value itself.
    pub value: Untyped,
}

/// A YAML value.
#[derive(Clone, Debug)]
pub enum Untyped {
    /// A scalar without quotes, as it is written. A missing value is empty.
    Plain(String),
    /// A scalar in quotes, or a block of lines.
    Quoted(String),
    /// A sequence.
    List(Vec<Located>),
    /// A mapping.
    Map(BTreeMap<String, Located>),
}

/// How a value of a Compose file is combined with that of an earlier file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeTag {
    /// `!reset` removes it.
    Reset,
    /// `!override` replaces it.
    Override,
}

impl MergeTag {
    pub(crate) fn named(name: &str) -> Option<MergeTag> {
        match name {
            "!reset" => Some(MergeTag::Reset),
            "!override" => Some(MergeTag::Override),
            _ => None,
        }
    }
}

/// Reads all documents of a file.
///
/// # Errors
/// The line and the column of the first mistake.
pub fn read(text: &str) -> Result<Vec<Located>, SyntaxError> {
    let tree = Tree::parse_as(text, true)?;
    let mut reader = Reader {
        tree: &tree,
        bytes_left: GROWTH_MAX + VALUE_BYTES * text.len(),
    };
    let roots = tree.documents.iter();
    roots.map(|root| reader.value(*root, 0)).collect()
}

struct Reader<'t, 'a> {
    tree: &'t Tree<'a>,
    bytes_left: usize,
}

impl Reader<'_, '_> {
    fn value(&mut self, index: usize, depth: usize) -> Result<Located, SyntaxError> {
        let (node, at) = &self.tree.nodes[index];
        // A value with its place takes far more memory than its text.
        let size = match node {
            Node::Quoted(text) | Node::Plain(text) => 4 * VALUE_BYTES + text.len(),
            _ => 4 * VALUE_BYTES,
        };
        if size > self.bytes_left || depth > DEPTH_MAX {
            return Err(error(
                *at,
                "over a limit: 64 levels, or 8 MiB that aliases repeat",
            ));
        }
        self.bytes_left -= size;
        let value = match node {
            Node::Plain(text) => Untyped::Plain(text.to_string()),
            Node::Quoted(text) => Untyped::Quoted(text.to_string()),
            Node::List(items) => {
                let items = items.iter().map(|item| self.value(*item, depth + 1));
                Untyped::List(items.collect::<Result<_, _>>()?)
            }
            Node::Object(children) => Untyped::Map(self.map(children, depth + 1)?),
        };
        Ok(Located {
            line: at.line(),
            tag: self.tree.tags.get(&index).copied(),
            value,
        })
    }

    fn map(
        &mut self,
        children: &[usize],
        depth: usize,
    ) -> Result<BTreeMap<String, Located>, SyntaxError> {
        let mut own = BTreeMap::new();
        let mut merged = Vec::new();
        for &[key, index] in children.as_chunks().0 {
            let at = self.tree.nodes[key].1;
            let name = self.value(key, depth)?.value;
            let mut value = self.value(index, depth)?;
            value.line = at.line();
            match (name, value) {
                (Untyped::Plain(name), value) if name == "<<" => match value.value {
                    Untyped::List(several) => {
                        merged.extend(several.into_iter().map(|one| (at, one)));
                    }
                    _ => merged.push((at, value)),
                },
                (Untyped::Plain(name) | Untyped::Quoted(name), value) => {
                    if own.contains_key(&name) {
                        let why =
                            format!("the key {} is repeated: write it once", start(&name, 40));
                        return Err(error(at, &why));
                    }
                    own.insert(name, value);
                }
                _ => return Err(error(at, "a key must be a string")),
            }
        }
        for (at, source) in merged {
            let Untyped::Map(keys) = source.value else {
                return Err(error(at, "<< needs keys to merge, as in `<<: *defaults`"));
            };
            for (name, value) in keys {
                own.entry(name).or_insert(value);
            }
        }
        Ok(own)
    }
}
