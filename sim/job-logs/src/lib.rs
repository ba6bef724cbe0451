//! `tepui sim queue` replays a log of batch jobs in the Standard Workload Format (SWF). The real
//! queue, master and agents run in the simulator, and the result is how long each job waited.

mod cli;
mod replay;
mod swf;
#[cfg(test)]
mod tests;
mod users;
mod waits;

pub use cli::{command, run};
pub use replay::{Cluster, ReplayError, replay};
pub use swf::{Job, Log, ReadError, Skipped};
pub use tepui_queue::Order;
pub use waits::Waits;
