//! Reads and writes the stored entries of a replicated scheduler.

use alloc::string::String;
use core::ops::Bound;
use serde::Serialize;
use tepui_core::scheduler::replicated::{Entries, Step};
use tepui_core::wire;

/// Stores the encoded `value` under `key`. `None` deletes the entry.
pub fn put_entry<T: Serialize, O>(key: String, value: Option<&T>, step: &mut Step<O>) {
    match value {
        Some(value) => step.put(key, wire::encode(value)),
        None => step.delete(key),
    }
}

/// The entries whose keys start with `prefix`. Each key is returned without that prefix.
pub fn entries_below<'a>(
    entries: &'a Entries,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a [u8])> {
    let from = entries.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, &**value)))
}
