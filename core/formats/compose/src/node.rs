//! The values of Compose files, each with its place.

use crate::files::join;
use crate::load::Variables;
use crate::remark::{Remark, excerpt};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;
use tepui_documents::is_for_others;
use tepui_documents::located::MergeTag;

/// One file, as one project reads it.
#[derive(Debug)]
pub(crate) struct Origin {
    pub name: String,
    /// Where its relative paths start.
    pub directory: String,
    /// The variables that its values see.
    pub variables: Rc<Variables>,
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub value: Value,
    pub tag: Option<MergeTag>,
    pub origin: Rc<Origin>,
    pub line: usize,
    pub key: Rc<str>,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    /// A scalar that YAML may read as a number or a boolean.
    Plain(String),
    Text(String),
    List(Vec<Node>),
    Map(BTreeMap<String, Node>),
}

impl Node {
    pub fn remark(&self, text: impl Display) -> Remark {
        Remark {
            file: self.origin.name.clone(),
            line: self.line,
            key: self.key.to_string(),
            text: text.to_string(),
        }
    }

    /// Another value at the same place.
    pub fn with(&self, value: Value) -> Node {
        Node {
            value,
            tag: None,
            origin: Rc::clone(&self.origin),
            line: self.line,
            key: Rc::clone(&self.key),
        }
    }

    pub fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// Whether the value asks for nothing: it is missing, empty or false.
    pub fn is_unset(&self) -> bool {
        match &self.value {
            Value::Null => true,
            Value::Plain(text) | Value::Text(text) => text.is_empty() || self.flag() == Ok(false),
            Value::List(items) => items.is_empty(),
            Value::Map(keys) => keys.is_empty(),
        }
    }

    /// The value of a key, unless that is null or this is not a map.
    pub fn get(&self, key: &str) -> Option<&Node> {
        let Value::Map(keys) = &self.value else {
            return None;
        };
        keys.get(key).filter(|node| !node.is_null())
    }

    /// The entry `name` of the map under `key`, even if it has no settings.
    pub fn declared(&self, key: &str, name: &str) -> Option<&Node> {
        match &self.get(key)?.value {
            Value::Map(entries) => entries.get(name),
            _ => None,
        }
    }

    /// The values of the map under `key`.
    pub fn values_of_mut(&mut self, key: &str) -> Vec<&mut Node> {
        let Value::Map(keys) = &mut self.value else {
            return Vec::new();
        };
        match keys.get_mut(key).map(|node| &mut node.value) {
            Some(Value::Map(inner)) => inner.values_mut().collect(),
            _ => Vec::new(),
        }
    }

    pub fn remove(&mut self, key: &str) -> Option<Node> {
        let Value::Map(keys) = &mut self.value else {
            return None;
        };
        keys.remove(key).filter(|node| !node.is_null())
    }

    pub fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    pub fn text(&self) -> Result<&str, Remark> {
        match &self.value {
            Value::Plain(text) | Value::Text(text) => Ok(text),
            Value::Null => Err(self.remark("needs a value")),
            _ => Err(self.remark("must be a string. If it contains \": \", put it in quotes")),
        }
    }

    /// The text of a key, unless that is missing or empty.
    pub fn text_of(&self, key: &str) -> Result<Option<&str>, Remark> {
        let text = self.get(key).map(Node::text).transpose()?;
        Ok(text.filter(|text| !text.is_empty()))
    }

    pub fn required(&self, key: &str) -> Result<&str, Remark> {
        self.text_of(key)?
            .ok_or_else(|| self.remark(format!("needs `{key}`")))
    }

    pub fn flag(&self) -> Result<bool, Remark> {
        match self.text()?.to_ascii_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => Ok(true),
            "false" | "no" | "n" | "off" => Ok(false),
            _ => Err(self.remark("must be true or false")),
        }
    }

    pub fn flag_of(&self, key: &str) -> Result<Option<bool>, Remark> {
        self.get(key).map(Node::flag).transpose()
    }

    pub fn count(&self) -> Result<u32, Remark> {
        self.text()?
            .parse()
            .map_err(|_| self.remark("must be a whole number"))
    }

    pub fn items(&self) -> Result<&[Node], Remark> {
        match &self.value {
            Value::List(items) => Ok(items),
            Value::Null => Ok(&[]),
            _ => Err(self.remark("must be a list")),
        }
    }

    pub fn items_of(&self, key: &str) -> Result<&[Node], Remark> {
        self.get(key).map_or(Ok(&[]), Node::items)
    }

    /// The entries of a map, including null ones.
    pub fn entries(&self) -> Result<Vec<(&str, &Node)>, Remark> {
        match &self.value {
            Value::Map(keys) => Ok(keys
                .iter()
                .map(|(key, node)| (key.as_str(), node))
                .collect()),
            Value::Null => Ok(Vec::new()),
            _ => Err(self.remark("must be a map of keys and values")),
        }
    }

    pub fn entries_of(&self, key: &str) -> Result<Vec<(&str, &Node)>, Remark> {
        self.get(key).map_or(Ok(Vec::new()), Node::entries)
    }

    /// The entries that are neither null nor extensions (`x-`).
    pub fn settings(&self) -> Result<Vec<(&str, &Node)>, Remark> {
        let mut entries = self.entries()?;
        entries.retain(|(key, node)| !is_for_others(key) && !node.is_null());
        Ok(entries)
    }

    /// Refuses a key that is not `known`, because a typo could change what is stored or exposed.
    pub fn only_keys(&self, known: &[&str]) -> Result<(), Remark> {
        match self
            .settings()?
            .into_iter()
            .find(|(key, _)| !known.contains(key))
        {
            Some((key, node)) => Err(node.unknown(key, known.iter().copied())),
            None => Ok(()),
        }
    }

    /// The refusal of this value, whose `key` is not among the `known` ones.
    pub fn unknown<'a>(&self, key: &str, known: impl Iterator<Item = &'a str>) -> Remark {
        let key = excerpt(key);
        let nearest = known
            .filter(|name| name.len().abs_diff(key.len()) <= 2)
            .map(|name| (strsim::osa_distance(&key, name), name))
            .min();
        match nearest {
            Some((edits, name)) if edits <= 2 => {
                self.remark(format!("is not a key of Compose. Did you mean {name}?"))
            }
            _ => self.remark("is not a key of Compose here. Remove it, or check its indentation"),
        }
    }

    /// The absolute path that `text` means in this value's file.
    pub fn path(&self, text: &str) -> String {
        join(&self.origin.directory, text)
    }

    /// A duration such as `1m30s`, in seconds.
    pub fn seconds(&self) -> Result<f64, Remark> {
        const UNITS: [(&str, f64); 7] = [
            ("ns", 1e-9),
            ("us", 1e-6),
            ("ms", 1e-3),
            ("s", 1.0),
            ("m", 60.0),
            ("h", 3600.0),
            ("d", 86_400.0),
        ];
        let invalid = || self.remark("must be a duration such as 30s or 1m30s");
        let mut rest = self.text()?;
        let mut seconds = 0.0;
        while !rest.is_empty() && rest != "0" {
            let (number, after) = split_number(rest).ok_or_else(invalid)?;
            let unit = UNITS.iter().find(|(name, _)| after.starts_with(name));
            let (name, factor) = unit.ok_or_else(invalid)?;
            seconds += number * factor;
            rest = &after[name.len()..];
        }
        Ok(seconds)
    }

    /// A size such as `512m` or a number of bytes, rounded up to MiB.
    pub fn mib(&self) -> Result<u64, Remark> {
        let invalid = || self.remark("must be a size such as 512m or 2g");
        let (number, unit) = split_number(self.text()?).ok_or_else(invalid)?;
        let unit = unit.trim().to_ascii_lowercase();
        let power = ["", "k", "m", "g", "t"].iter().position(|name| {
            unit.strip_prefix(name)
                .is_some_and(|rest| matches!(rest, "" | "b" | "i" | "ib"))
        });
        let bytes = number * (1u64 << (10 * power.ok_or_else(invalid)?)) as f64;
        Ok((bytes / f64::from(1 << 20)).ceil() as u64)
    }
}

fn split_number(text: &str) -> Option<(f64, &str)> {
    let end = text
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(text.len());
    Some((text[..end].parse().ok()?, &text[end..]))
}
