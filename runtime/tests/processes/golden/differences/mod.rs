//! Lists where Tepui's responses differ from those of a real Mesos cluster, and why.

pub mod agent;
pub mod master;

use std::fmt;

/// The part of an answer that differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The HTTP status code.
    Status,
    /// The media type.
    ContentType,
    /// The allowed methods, in the header `Allow`.
    Allow,
    /// Tepui's response and Mesos' response differ in the text of an error.
    Reason,
    /// A key that Mesos' response has, but Tepui's response lacks.
    Missing,
    /// A key that Mesos' answer lacks.
    More,
    /// A value whose type differs between our answer and Mesos' answer.
    Type,
}

/// One known difference between Tepui's responses and those of Mesos. The patterns in its fields
/// may end with the wildcard `*`.
#[derive(Debug)]
pub struct Difference {
    /// Name patterns for the captured Mesos responses in which this difference appears.
    pub captures: &'static [&'static str],
    /// The part of the answer that differs.
    pub kind: Kind,
    /// The places where the response differs, or what our response contains instead.
    pub what: &'static [&'static str],
    /// Why Tepui's response differs from that of Mesos.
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
