//! The flight recorder: a bounded recording of a node's inputs, without secrets.
//!
//! A recording is a directory of segments. Each begins with the state of the node, and continues
//! with steps: an input, and a checksum of each of its effects. So each segment replays on its own.
//!
//! | module | contents |
//! |---|---|
//! | [`format`] | the frames of a file, and all else that later releases must read |
//! | [`pack`], [`unpack`] | the encoding of states and steps, which may change in each release |
//! | `hidden` | which values become placeholders |
//! | [`tape`] | results that a node computes from hidden values |
//! | `nodes` | what differs between the kinds of nodes |
//! | `tap` | the work on the node's thread |
//! | `writer`, `directory` | the work on the recorder's thread |
//! | [`http`] | the routes from which an incident is gathered |

#![allow(
    missing_docs,
    reason = "fields and variants are explained by their names"
)]

mod directory;
mod flags;
pub mod format;
mod hidden;
pub mod http;
mod nodes;
pub mod pack;
mod tap;
pub mod tape;
pub mod unpack;
mod writer;

pub use directory::{Listed, list};
pub use flags::{Recording, RecordingFlags};
pub use nodes::Recorded;
pub use tap::{Ending, Tapped};

#[cfg(test)]
mod tests;
