//! The job scheduler's API: the types that users send to it and read from it.

pub(crate) mod config;
pub(crate) mod job;
pub(crate) mod plan;
pub(crate) mod request;
pub(crate) mod run;
pub(crate) mod status;
