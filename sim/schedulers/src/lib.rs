//! Simulated users of services and jobs, and the checks of their promises.
