//! Marathon's REST API for the scheduler of services.
