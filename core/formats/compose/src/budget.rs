//! Bounds the memory and the time that a project takes. Aliases, variables and shared files let a
//! small project expand to gigabytes, so each copy is paid for.

use crate::node::{Node, Value};
use crate::remark::Remark;

const BYTES_MAX: usize = 32 << 20;

/// The longest name of a project, a service or a network. Names are copied without paying.
pub(crate) const NAME_BYTES_MAX: usize = 255;

/// What a value or a variable costs besides its text.
pub(crate) const VALUE_BYTES: usize = 64;

/// What a map costs besides its entries.
pub(crate) const MAP_BYTES: usize = 256;

#[derive(Default)]
pub(crate) struct Budget {
    spent: usize,
    /// The refusal of the value that exceeded the limit. It answers all later requests, so that
    /// the user sees it once.
    excess: Option<Remark>,
}

impl Budget {
    /// Fails if the limit has been exceeded.
    pub fn check(&self) -> Result<(), Remark> {
        self.excess.clone().map_or(Ok(()), Err)
    }

    pub fn spend(&mut self, bytes: usize, place: &Node) -> Result<(), Remark> {
        self.spent = self.spent.saturating_add(bytes);
        if self.spent > BYTES_MAX && self.excess.is_none() {
            self.excess = Some(place.remark(
                "makes the project larger than 32 MiB, because an alias, a variable or a file \
                 counts each time that it is used. Use less of them, or split the project",
            ));
        }
        self.check()
    }

    /// Refuses all further work, after a `mistake` that may have been expensive to find.
    pub fn stop(&mut self, mistake: &Remark) {
        self.excess.get_or_insert_with(|| mistake.clone());
    }

    /// Pays for copying or visiting all of `node`.
    pub fn spend_on(&mut self, node: &Node) -> Result<(), Remark> {
        self.check()?;
        self.spend(size(node), node)
    }
}

/// What `node` costs without its content. Messages repeat its key, and paths its directory.
pub(crate) fn overhead(node: &Node) -> usize {
    VALUE_BYTES + node.key.len() + node.origin.directory.len()
}

pub(crate) fn size(node: &Node) -> usize {
    let content = match &node.value {
        Value::Null => 0,
        Value::Plain(text) | Value::Text(text) => text.len(),
        Value::List(items) => items.iter().map(size).sum(),
        Value::Map(keys) => {
            let entries = keys.iter().map(|(key, node)| key.len() + size(node));
            MAP_BYTES + entries.sum::<usize>()
        }
    };
    overhead(node) + content
}

/// What looking up the variables in `text` costs, which are all recorded.
pub(crate) fn lookups(text: &str) -> usize {
    MAP_BYTES * text.matches('$').count()
}
