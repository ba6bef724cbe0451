//! The network: one port for everything. A connection that begins with our preface carries frames
//! of `wire` envelopes; any other is HTTP. In a secure cluster either of them may be inside TLS.

mod answers;
pub mod client_socket;
pub mod connection;
pub mod dial;
pub mod framing;
pub mod links;
pub mod listener;
pub mod masters;
pub mod reader;
mod refusal;
pub mod socket;

pub use answers::Answers;
pub use connection::{Conversation, converse};
pub use framing::FrameError;
pub use links::{AGENT_QUEUE_MAX, Links, SCHEDULER_QUEUE_MAX};
pub use reader::{FrameReader, FrameRoom};
pub use tepui_core::message::hello::{Hello, Kind};
pub use tepui_http::secure::Wire;
pub use tepui_locator::{address, find};
