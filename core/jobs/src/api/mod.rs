//! What users give to the scheduler, and what they read from it.

pub(crate) mod config;
pub(crate) mod job;
pub(crate) mod request;
pub(crate) mod run;
pub(crate) mod status;
