//! A seeded, deterministic simulator that runs YAML failure scenarios against the core.
//!
//! - To test your own scheduler against failures, start at [`author`]. That module is the stable
//!   API of this crate, and `sim/SCHEDULERS.md` is its tutorial.
//! - To write scenarios, read `sim/README.md`. They need no Rust.
//!
//! The other modules are public only for Tepui's own packages. They are hidden from this
//! documentation, and may change with any release.

pub mod author;
mod check;
#[doc(hidden)]
pub mod checker;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod disk;
#[doc(hidden)]
pub mod explain;
#[doc(hidden)]
pub mod framework;
#[doc(hidden)]
pub mod hash;
#[doc(hidden)]
pub mod host;
#[doc(hidden)]
pub mod kind;
#[doc(hidden)]
pub mod machine;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod observe;
#[doc(hidden)]
pub mod queue;
#[doc(hidden)]
pub mod record;
#[doc(hidden)]
pub mod replica;
#[doc(hidden)]
pub mod replicated;
#[doc(hidden)]
pub mod run;
#[doc(hidden)]
pub mod slab;
#[doc(hidden)]
pub mod time;
#[doc(hidden)]
pub mod world;

#[doc(hidden)]
pub use check::check;
#[doc(hidden)]
pub use tepui_scenario::{self as scenario, units};
