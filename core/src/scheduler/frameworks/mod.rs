//! The parts of frameworks that are pure state machines over the scheduler API, and one such
//! framework: [`execute`] runs one command and ends with it.
//!
//! Frameworks share the description of a task ([`TaskTemplate`]), the code that takes its resources
//! from an offer ([`Room`]), answers offers ([`answer`]) and requests them ([`Interest`]), and a
//! small language of commands that both real shells and the simulator's processes understand
//! ([`Script`]).

mod context;
pub mod execute;
mod offers;
mod room;
mod script;
mod template;

pub use context::Context;
pub use offers::{Interest, accept, answer, filters};
pub use room::Room;
pub use script::{Script, ScriptError};
pub use template::TaskTemplate;
