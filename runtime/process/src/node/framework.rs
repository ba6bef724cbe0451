//! Performs the effects of a framework that runs in a single process and does not outlive it.
//! Nothing is stored on disk, since such a framework is never resumed.

use crate::driver::{Ended, Handle, Ports};
use crate::net::dial::{Call, dial};
use crate::net::find::Masters;
use crate::net::{FrameRoom, Kind, Links};
use std::ops::ControlFlow;
use tepui_core::durable::WriteSequence;
use tepui_core::message::scheduler;
use tepui_core::scheduler::{Effect, Exit, FrameworkNode, Input, Logic, Notice};
use tepui_core::time::Now;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Performs a framework's effects.
#[derive(Debug)]
pub struct FrameworkPorts<F: Logic> {
    /// The source in which the framework looks up the masters' addresses.
    pub found: Masters,
    /// Connections to masters.
    pub masters: Links<scheduler::ToMaster>,
    /// The handle through which inputs are sent to the framework's node.
    pub node: Handle<FrameworkNode<F>>,
    /// Where notices go. They are dropped while the queue is full.
    pub notices: mpsc::Sender<Notice>,
    /// The exit status for the process. It is set when the framework exits.
    pub exit: Option<Exit>,
    /// The tokio task of the last connection. The process waits for it before it ends, so that all
    /// messages are sent.
    pub last_link: Option<JoinHandle<()>>,
    /// The last record that the state machine wrote. Nothing is stored, so it counts as durable at
    /// once.
    pub written: WriteSequence,
    /// The sequence number of the last write that was reported to the state machine as durable.
    pub told: WriteSequence,
}

impl<F: Logic> FrameworkPorts<F> {
    /// Creates the ports, with no connection to any master yet.
    #[must_use]
    pub fn new(
        found: Masters,
        node: Handle<FrameworkNode<F>>,
        notices: mpsc::Sender<Notice>,
    ) -> FrameworkPorts<F> {
        FrameworkPorts {
            found,
            masters: Links::default(),
            node,
            notices,
            exit: None,
            last_link: None,
            written: WriteSequence::default(),
            told: WriteSequence::default(),
        }
    }
}

impl<F: Logic> Ports<FrameworkNode<F>> for FrameworkPorts<F>
where
    FrameworkNode<F>: Send,
{
    fn perform(&mut self, _now: Now, effect: Effect) -> ControlFlow<Ended> {
        match effect {
            Effect::Connect { peer, address } => {
                let call = Call {
                    kind: Kind::Scheduler,
                    peer,
                    connected: |peer| Input::Connected { peer },
                    disconnected: |peer| Input::Disconnected { peer },
                    to_input: |peer, message| Input::FromMaster { peer, message },
                    room: FrameRoom::default(),
                };
                let link = dial(
                    self.found.target(address),
                    call,
                    &self.masters,
                    self.node.clone(),
                );
                self.last_link = Some(link);
            }
            Effect::Close { peer } => self.masters.close(peer),
            Effect::ToMaster { peer, message } => self.masters.send(peer, message),
            Effect::Persist { sequence, .. } => self.written = sequence,
            Effect::Notice(notice) => {
                tracing::info!("{notice}");
                // The notice is already logged, so drop it if the channel is full or closed.
                let _ = self.notices.try_send(notice);
            }
            Effect::Exit(exit) => {
                self.exit = Some(exit);
                return ControlFlow::Break(Ended::Done);
            }
        }
        ControlFlow::Continue(())
    }

    fn persisted(&mut self) -> Result<Option<Input>, Ended> {
        if self.written <= self.told {
            return Ok(None);
        }
        self.told = self.written;
        Ok(Some(Input::Persisted { up_to: self.told }))
    }
}
