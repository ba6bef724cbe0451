//! The API for scheduler authors: write a scheduler's logic, and test it against simulated
//! failures. `sim/SCHEDULERS.md` is the tutorial, and `sim/own-scheduler` is its example.
//!
//! | to | use |
//! |---|---|
//! | decide what to run | [`Logic`], which receives an [`Event`] and pushes each [`Action`] |
//! | respond to offers | [`Room`], [`TaskTemplate`], [`answer`], [`Interest`] |
//! | send any other call | [`Call`] |
//! | store the scheduler's state | [`Action::Persist`], [`wire`] |
//! | declare invariants | [`Simulated`], [`Invariant`] |
//! | run scenarios | [`Schedulers`], with [`run_with`] in `main` and [`check()`] in tests |
//! | run as several instances | [`replicated`] |
//!
//! # Compatibility with later releases
//! - Every item of this module keeps its name.
//! - [`Event`] gets no new variant, and its variants get no new field, so a `match` may be
//!   exhaustive. New information arrives through a new provided method of [`Logic`] or of
//!   [`replicated::Replicated`], which a scheduler may ignore.
//! - Every new method of a trait in this module is a provided method.
//! - [`Action`], [`Call`] and [`Notice`], which a scheduler creates, may get new variants. Structs
//!   such as [`Offer`] and [`TaskInfo`] may get new fields, so create tasks with [`TaskTemplate`].

pub use crate::check::check;
#[doc(inline)]
pub use crate::cli::run_with;
#[doc(inline)]
pub use crate::framework::{Finished, Schedulers, Simulated};
#[doc(inline)]
pub use tepui_core::{
    frameworks::{Interest, Room, Script, TaskTemplate, answer},
    ids::{AgentId, ExecutorId, FrameworkId, OfferId, OperationId, TaskId},
    invariant::{Cost, Invariant},
    message::scheduler::Call,
    model::{
        Capabilities, CommandInfo, ExecutorInfo, Filters, FrameworkInfo, InverseOffer, Label,
        MasterInfo, Offer, OfferOperation, OperationState, OperationStatus, Reason,
        ResourceOperation, Source, TaskInfo, TaskState, TaskStatus,
    },
    outbox::Outbox,
    resources::{Attributes, Resource, Resources, Role, Scalar},
    rng::Rng,
    scheduler::{Action, Event, Exit, Logic, Notice},
    time::{Now, Time, Wall},
};

/// Encodes and decodes a scheduler's state. Fields are identified by their order.
pub mod wire {
    #[doc(inline)]
    pub use tepui_core::wire::{DecodeError, decode, encode};
}

/// Schedulers that run as several instances, and keep their state in the masters' log.
///
/// Such a scheduler implements [`Replicated`](replicated::Replicated) instead of [`Logic`]. Its
/// simulated [`Users`](replicated::Users) send requests and check its invariants.
/// [`Schedulers::with_replicated`] registers both under a name that scenarios can use.
pub mod replicated {
    #[doc(inline)]
    pub use crate::replicated::{AnswerOf, Context, OutputOf, Process, RequestOf, Users};
    #[doc(inline)]
    pub use tepui_core::scheduler::replicated::{
        Entries, Failure, KEY_BYTES_MAX, Replicated, STATE_BYTES_MAX, Step, VALUE_BYTES_MAX,
    };
}
