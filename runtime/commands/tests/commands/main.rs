//! Runs the commands against sample clusters, without a network.

mod changes;
mod exits;
mod forms;
mod instances;
mod named_volumes;
mod names;
mod operations;
mod program;
mod rollouts;
mod routing;
mod schedulers;
mod sessions;
mod setup;
mod top;
mod waits;
mod world;
