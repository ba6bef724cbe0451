//! Where our answers differ from a real Mesos', and why.

pub mod agent;
pub mod master;

use std::fmt;

/// The part of an answer that differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The status.
    Status,
    /// The media type.
    ContentType,
    /// The allowed methods, in the header `Allow`.
    Allow,
    /// The text of an error.
    Reason,
    /// A key that our answer lacks.
    Missing,
    /// A key that Mesos' answer lacks.
    More,
    /// A value of another type.
    Type,
}

/// One difference. Patterns may end with `*`.
#[derive(Debug)]
pub struct Difference {
    /// The captures that show it.
    pub captures: &'static [&'static str],
    /// The part of the answer that differs.
    pub kind: Kind,
    /// The places where the response differs, or what our response contains instead.
    pub what: &'static [&'static str],
    /// The reason.
    pub why: &'static str,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference {
            captures,
            kind,
            what,
            why,
        } = self;
        write!(f, "{captures:?}: {kind:?}: {what:?} ({why})")
    }
}
