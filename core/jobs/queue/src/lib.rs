//! The queue of submitted work, as a pure state machine.
//!
//! Users send [`Request`]s with [`Submission`]s to the [`Queue`]. The queue has no framework of its
//! own. A replicated scheduler hosts it, and shares its offers and its store with it.
//!
//! # Guarantees
//! 1. Once: a submission that is repeated with its key is stored once.
//! 2. One result: each member ends as succeeded, failed or cancelled. It gets another attempt only
//!    after all tasks of the last one have ended, or their agents have become unreachable.
//! 3. No retry is used if a member is preempted or evicted, or never reaches its agent.
//! 4. Together: the tasks of a gang are launched in one step, and the loss of one ends all. Only
//!    the first submission has a claim, so two gangs never wait for each other.
//! 5. Promised: a member starts ahead of the first submission only if that still fits at its
//!    promised start, or if the member can be evicted.
//!
//! The first three depend on one rule: each launch is stored before it is sent. A restore from a
//! backup undoes that, so the earlier submissions then start nothing until a user releases them.
//!
//! # One step of the hosting scheduler
//!
//! ```text
//! pool.on_event(now, event);
//! // Place more urgent work here.
//! queue.on_event(now, event, &mut pool);      // or `apply`, `set_secrets` or `on_tick`
//! let own = queue.settle(now, &mut pool);     // its writes, calls and outputs
//! pool.settle(now, queue.wants_offers(), &mut step.calls);
//! ```
//!
//! # Map
//! - `api`: submissions, requests, settings and read-only views.
//! - [`member`]: the tasks of a gang.
//! - `scheduler`: the state machine.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod api;
pub mod member;
mod scheduler;

pub use api::config::{Config, Order};
pub use api::indices::{INDEX_MAX, Indices};
pub use api::request::{Change, Done, Effect, Error, Output, Request};
pub use api::status::{
    Counts, End, Ending, First, MemberState, MemberStatus, Metrics, Summary, UserStatus, Wait,
};
pub use api::submission::{Submission, SubmissionId, TaskKey, Template};
pub use scheduler::Queue;
