//! Submissions, requests, settings and read-only views.

pub(crate) mod config;
pub(crate) mod indices;
pub(crate) mod request;
pub(crate) mod status;
pub(crate) mod submission;
