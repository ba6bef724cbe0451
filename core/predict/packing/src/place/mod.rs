//! The data structures with which searches find places for tasks.

mod crowd;
mod failed_first;
mod tournament;

pub use crowd::{Candidates, Crowd, Step};
pub use failed_first::failed_first;
pub use tournament::{NOWHERE, Tournament};

use tepui_core::placement::Devices;

/// Where a task is placed: its machine, and the GPUs that it uses on that machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The index of the machine in the search's order.
    pub place: usize,
    /// The GPUs that the task uses on this machine.
    pub devices: Devices,
}
