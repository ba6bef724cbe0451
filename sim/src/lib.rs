//! Seeded, deterministic simulator: replays YAML failure scenarios against the core.

mod check;
pub mod checker;
pub mod cli;
pub mod clock;
pub mod disk;
pub mod framework;
pub mod hash;
pub mod host;
pub mod kind;
pub mod machine;
pub mod net;
pub mod node;
pub mod observe;
pub mod queue;
pub mod record;
pub mod replica;
pub mod replicated;
pub mod run;
pub mod scenario;
pub mod slab;
pub mod time;
pub mod units;
pub mod world;

pub use check::check;
