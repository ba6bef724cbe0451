//! Mesos' v1 API as data, and its two codecs.
//!
//! - [`v1`], [`reflect`], [`protobuf`], [`limits`]: the messages and their binary codec, from the
//!   pure package `tepui-mesos-v1`.
//! - [`json`]: the other codec; [`recordio`] for streams.
//! - [`convert`]: to the core's model and back.
//! - [`media`]: which codecs a request and its answer use.
//! - [`duration`], [`bytes`]: durations and sizes in flags and queries.

pub mod bytes;
pub mod convert;
pub mod json;
pub mod launch;
pub mod media;
pub mod secrets;

pub use tepui_mesos_notation::{duration, recordio};
pub use tepui_mesos_v1::{limits, protobuf, reflect, v1};
