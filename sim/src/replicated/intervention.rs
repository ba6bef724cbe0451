//! Actions that simulated users take on the cluster itself, in the role of operators.

use super::{Action, Context};
use crate::scenario;
use std::time::Duration;
use tepui_core::ids::FrameworkId;
use tepui_core::message::operator::Request;
use tepui_core::scheduler::replicated::Replicated;

/// An action on the masters or on a host. Hosts are named as agents are, such as `agent-2`.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum Intervention {
    /// Sends a request to the leading master, and retries until there is a final response.
    Ask(Request),
    /// Schedules maintenance for the host, and starts it.
    BeginMaintenance(String),
    /// Ends the maintenance of the host, and starts its agent.
    EndMaintenance(String),
    /// Cuts the power of the host.
    PowerOff(String),
    /// Starts the host's agent, even if the masters have shut it down.
    PowerOn(String),
    /// Cuts the power of the host, and replaces its disk by an empty one.
    ReplaceDisk(String),
    /// Replaces the disk of the host `to` by a copy of another host's, and starts its agent.
    CloneHost {
        /// The host whose disk is copied.
        of: String,
        /// The host that gets the copy.
        to: String,
    },
    /// Gives the host's agent the identity of a joined host, from its next start on.
    Identify(String, u64),
    /// Injects a crash, a power cut, a pause or a partition that lasts for this long.
    Fault(Box<scenario::Action>, Duration),
    /// Suspends or resumes random faults. Faults that have already started continue.
    SuspendFaults(bool),
    /// Reports that the scheduler of this framework has started from a backup.
    RestoredFromBackup(FrameworkId),
}

impl<L: Replicated> Context<'_, L> {
    /// Queues an action on the simulated cluster, such as one that an operator would take.
    #[doc(hidden)]
    pub fn intervene(&mut self, intervention: Intervention) {
        self.actions.push(Action::Intervene(intervention));
    }
}
