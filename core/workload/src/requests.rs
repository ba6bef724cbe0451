//! What both schedulers need to apply a change as it was planned, and only once.

#[cfg(test)]
mod tests;

use crate::entries::{entries_below, put_entry};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tepui_core::scheduler::replicated::{Entries, Step};
use tepui_core::wire::{self, DecodeError};
use thiserror::Error;

/// The prefix of the stored entries of [`RequestResults`].
const PREFIX: &str = "request:";

/// The 64-bit FNV-1a hash. A caller who forges a collision only deceives their own request.
fn fingerprint(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// A fingerprint of the facts that a plan depends on. Its text has 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basis(u64);

impl Basis {
    /// The basis of a plan that depends on `facts`. Every leader computes the same one.
    ///
    /// Pass ids, versions and counts, but no commands or variables: a basis would let its reader
    /// verify a guess about them, and the replay of a recording has only their placeholders.
    #[must_use]
    pub fn of<T: Serialize + ?Sized>(facts: &T) -> Basis {
        let envelope = wire::encode(facts);
        // The envelope begins with the version of its writer, which is no fact of the plan.
        Basis(fingerprint(&envelope[size_of_val(&wire::VERSION)..]))
    }
}

impl fmt::Display for Basis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The text is not that of a [`Basis`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("A basis has 16 hexadecimal digits. Request a preview, and send its basis unchanged.")]
pub struct InvalidBasis;

impl FromStr for Basis {
    type Err = InvalidBasis;

    fn from_str(text: &str) -> Result<Basis, InvalidBasis> {
        if text.len() != 16 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(InvalidBasis);
        }
        let number = u64::from_str_radix(text, 16).map_err(|_| InvalidBasis)?;
        Ok(Basis(number))
    }
}

/// Identifies a request of one caller, so that a repetition of it has no second effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestKey {
    caller: String,
    text: String,
    /// The fingerprint of the request, which may contain secret values. A recording replaces bytes
    /// by a placeholder of the same length, so its replay stores entries of the same size.
    #[serde(with = "wire::bytes")]
    digest: Vec<u8>,
}

/// Why a [`RequestKey`] cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum KeyError {
    /// The text is empty or too long, or has other characters than visible ASCII.
    #[error(
        "A request key must have 1 to {} visible ASCII characters. Use a random one, such as a \
         UUID.",
        RequestKey::BYTES_MAX
    )]
    Invalid,
    /// The caller has used the key for another request.
    #[error("This request key was already used for a different change. Use a new key.")]
    Reused,
}

impl RequestKey {
    /// The maximum length of a key's text.
    pub const BYTES_MAX: usize = 128;

    /// `caller` is the authenticated name, or empty if there is none. `request` is any encoding of
    /// what the client has sent, which a repetition shares. It is not the scheduler's intent,
    /// because the driver completes that from a state that the first request has changed.
    ///
    /// # Errors
    /// If `text` is not a valid key.
    pub fn new(caller: &str, text: &str, request: &[u8]) -> Result<RequestKey, KeyError> {
        let has_valid_length = (1..=RequestKey::BYTES_MAX).contains(&text.len());
        if !has_valid_length || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(KeyError::Invalid);
        }
        Ok(RequestKey {
            caller: caller.into(),
            text: text.into(),
            digest: fingerprint(request).to_le_bytes().into(),
        })
    }
}

/// The stored result of one request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestResult<R> {
    /// Increases with each request, and names the stored entry.
    number: u64,
    key: RequestKey,
    result: R,
}

/// The results of the latest accepted requests that had a key. `R` must have a small, bounded size.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestResults<R> {
    /// Oldest first.
    results: Vec<RequestResult<R>>,
}

/// How many results a scheduler stores, for all callers together.
pub const REQUEST_RESULTS_MAX: usize = 1_000;

impl<R> Default for RequestResults<R> {
    fn default() -> RequestResults<R> {
        RequestResults {
            results: Vec::new(),
        }
    }
}

impl<R: Serialize + DeserializeOwned> RequestResults<R> {
    /// Reads the results that [`Self::insert`] has stored.
    ///
    /// # Errors
    /// If an entry cannot be decoded.
    pub fn restore(entries: &Entries) -> Result<RequestResults<R>, DecodeError> {
        let mut results: Vec<RequestResult<R>> = Vec::new();
        for (_, bytes) in entries_below(entries, PREFIX) {
            results.push(wire::decode(bytes)?);
        }
        results.sort_by_key(|stored| stored.number);
        Ok(RequestResults { results })
    }

    /// The result of the caller's earlier request with this key.
    ///
    /// # Errors
    /// If that was a different request.
    pub fn get(&self, key: &RequestKey) -> Result<Option<&R>, KeyError> {
        let mut results = self.results.iter();
        let found =
            results.find(|stored| stored.key.text == key.text && stored.key.caller == key.caller);
        match found {
            None => Ok(None),
            Some(stored) if stored.key.digest == key.digest => Ok(Some(&stored.result)),
            Some(_) => Err(KeyError::Reused),
        }
    }

    /// Stores the result of a request. Call it in the step that stores the request's effects.
    ///
    /// # Panics
    /// If the key already has a result.
    pub fn insert<O>(&mut self, key: RequestKey, result: R, step: &mut Step<O>) {
        assert!(matches!(self.get(&key), Ok(None)), "a key has one result");
        let number = self.results.last().map_or(0, |last| last.number + 1);
        let stored = RequestResult {
            number,
            key,
            result,
        };
        put_entry(format!("{PREFIX}{number}"), Some(&stored), step);
        self.results.push(stored);
        if self.results.len() > REQUEST_RESULTS_MAX {
            let dropped = self.results.remove(self.oldest_of_busiest_caller());
            step.delete(format!("{PREFIX}{}", dropped.number));
        }
    }

    /// The index of the result to drop. It is never one of a caller who has fewer than another, so
    /// a flood of requests displaces only the results of its own caller.
    fn oldest_of_busiest_caller(&self) -> usize {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for stored in &self.results {
            *counts.entry(&stored.key.caller).or_default() += 1;
        }
        let most = counts.values().copied().max().unwrap_or(0);
        let mut results = self.results.iter();
        let index = results.position(|stored| counts[stored.key.caller.as_str()] == most);
        index.expect("a full table has a result")
    }
}
