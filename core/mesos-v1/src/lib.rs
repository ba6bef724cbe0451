//! The messages of Mesos' v1 API, and their protobuf codec.
//!
//! - [`v1`]: the messages, each declared once (see `declare.rs`).
//! - [`reflect`]: the interface through which codecs access a message.
//! - [`protobuf`]: the binary codec.
//! - [`limits`]: how deep and how large a message may be.
//!
//! `tepui-mesos` exports these modules too, and adds JSON and the conversions to the core's model.
#![no_std]

extern crate alloc;

#[macro_use]
mod declare;

pub mod limits;
pub mod protobuf;
pub mod reflect;
pub mod v1;
