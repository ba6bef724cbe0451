//! Chronos' REST API for the scheduler of jobs.
