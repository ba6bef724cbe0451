//! Segments, which separate the containers within one zone.

use crate::Zone;
use alloc::collections::BTreeSet;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The names of the segments that a container is in. Without any, it is part of its whole zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Segments(pub BTreeSet<String>);

impl Segments {
    /// The most segments of one container. The firewall has a rule for each.
    pub const COUNT_MAX: usize = 64;
    /// The longest name of a segment.
    pub const NAME_BYTES_MAX: usize = 128;

    /// Whether a segment can have this name. The characters are those of a network in Compose.
    #[must_use]
    pub fn is_name(name: &str) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        (1..=Segments::NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
    }

    /// Whether there are no segments.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether two containers of one zone with these segments cannot reach each other.
    #[must_use]
    pub fn is_separate_from(&self, other: &Segments) -> bool {
        !self.is_empty() && !other.is_empty() && self.0.is_disjoint(&other.0)
    }
}

impl<'a> FromIterator<&'a str> for Segments {
    fn from_iter<I: IntoIterator<Item = &'a str>>(names: I) -> Segments {
        Segments(names.into_iter().map(String::from).collect())
    }
}

/// A container's place on the network, which decides whom it can reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The zone of its top-level group.
    pub zone: Zone,
    /// Its segments within that zone.
    pub segments: Segments,
}

impl Endpoint {
    /// Whether both are in one zone, and their segments keep them apart.
    #[must_use]
    pub fn is_separate_from(&self, other: &Endpoint) -> bool {
        self.zone == other.zone && self.segments.is_separate_from(&other.segments)
    }
}

impl From<Zone> for Endpoint {
    /// An endpoint without segments.
    fn from(zone: Zone) -> Endpoint {
        let segments = Segments::default();
        Endpoint { zone, segments }
    }
}
