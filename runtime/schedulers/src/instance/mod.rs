//! One instance of a replicated scheduler, as its HTTP API sees it.
//!
//! A single loop owns the scheduler's state machine. Request handlers send it requests and read its
//! state through an [`Instance`] handle, and [`Owner`] is the loop's end of that handle. Only the
//! leader has state, so [`Instance::forwarding`] forwards requests from followers to the leader.

mod activity;
mod alone;
mod attempt;
mod credentials;
mod forward;
mod handle;
mod outputs;
mod owner;
mod proxy;

pub use activity::Activity;
pub use alone::{alone, alone_with_version};
pub use credentials::Credentials;
pub use forward::{BODY_BYTES_MAX, Refuse};
pub use handle::{Hosted, Instance, Leader, Status, Unavailable};
pub use outputs::{Subscription, Update};
pub use owner::{Command, Owner, Preparation, Reading, Release};
pub use proxy::proxy;
pub use tepui_http::server::body::aside;
pub use tepui_http::server::hangup::Hangup;
pub use tepui_http::server::{Parameters, unescaped};

#[cfg(test)]
mod tests;
