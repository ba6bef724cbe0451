//! The scheduler that runs jobs on time, as a pure state machine.
//!
//! [`Jobs`] implements [`tepui_core::scheduler::replicated::Replicated`]. Users get the [`Plan`] of
//! an [`Intent`], send the intent in an [`Apply`], and read a [`JobStatus`] for each [`Job`]. It
//! also hosts the [queue](tepui_queue) of submitted work, which gets the offers that the jobs
//! leave.
//!
//! # Guarantees
//! The *window* of a scheduled time lasts from that time until the job's epsilon and 5 s have
//! passed. A scheduled time is *spent* once it has been run, missed or skipped.
//!
//! 1. Never early: no run starts before its scheduled time, by the leader's clock.
//! 2. Never missed: a scheduled time starts within its window, if for 10 s of it the scheduler has
//!    a master, an agent has capacity, and no earlier run of the job is in progress.
//! 3. Never doubled: a run gets another attempt only after the last one has definitely ended.
//! 4. Never overlapping: unless a job is `concurrent`, one of its tasks runs at a time.
//! 5. Never silent: each scheduled time ends in exactly one stored [`Outcome`].
//! 6. Never lost: an accepted job is stored, and only scheduled times count against `Rn`.
//! 7. Never forgotten: the parents' successes are stored, and each round starts a child once.
//! 8. Zones: scheduled times follow the bundled zone rules, not the host's.
//!
//! They depend on one rule: a scheduled time is spent, its run is opened, and each launch is
//! recorded in the job's stored state before the launch is sent. [`OnLost::Retry`] gives up 3
//! and 4. A teardown of the framework gives up 4 for tasks on agents that are cut off at that time.
//! A restore of the masters from a backup undoes that rule. So runs that were due before it give up
//! 2, and wait for a [`Intent::Release`].
//!
//! # Map
//! - `api`: definitions, requests, plans, and read-only views.
//! - `schedule`: ISO 8601 repeats, cron lines and zones.
//! - `scheduler`: the state machine.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod api;
mod schedule;
mod scheduler;

pub use api::config::{Config, DefaultSize};
pub use api::job::{After, CatchUp, Job, JobName, OnLost, OnPreempted, Trigger};
pub use api::plan::{Definition, Effect, Plan, Prerequisites};
pub use api::request::{
    Answer, Apply, Denied, Done, Error, Intent, Orphans, Output, Post, Request, Requester,
};
pub use api::run::{
    Attempt, AttemptEnd, Cause, Ending, Missed, Outcome, Phase, Record, Run, Skipped,
};
pub use api::status::{Activity, Counters, JobStatus, LastResult, Statistics, Totals, Waiting};
pub use schedule::{
    Calendar, Schedule, ScheduleError, format_utc, parse_duration, parse_time, zone_rules_version,
};
pub use scheduler::{Jobs, Metrics, stored_default_size};
pub use tepui_queue::Change as QueueChange;
