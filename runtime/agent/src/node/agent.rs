//! The ports that connect the agent's state machine to the journal, the network and containers.

mod backlog;
mod host;
mod masters;
mod report;

pub use host::Host;
pub use masters::MasterLinks;

use crate::container::launch::Report;
use crate::host_services::Assignments;
use crate::node::history::SharedHistory;
use std::ops::ControlFlow;
use tepui_core::agent::{AgentNode, Effect, Input, Notice, Write};
use tepui_core::durable::WriteSequence;
use tepui_core::ids::Peer;
use tepui_core::time::Now;
use tepui_process::disk::Wal;
use tepui_process::driver::{Ended, Handle, Ports};
use tokio::sync::mpsc;

/// Performs the effects that the agent's state machine requests.
#[derive(Debug)]
pub struct AgentPorts {
    /// The journal with the agent's state.
    pub journal: Wal,
    /// The agent's containers and their executors.
    pub host: Host,
    /// Connections to masters.
    pub masters: MasterLinks,
    /// The last write that was reported to the state machine as durable.
    pub told: WriteSequence,
    /// The agent's state as the HTTP API shows it.
    pub history: SharedHistory,
    /// Receives what the app scheduler asks this host to run.
    pub assignments: Assignments,
}

impl Ports<AgentNode> for AgentPorts {
    fn perform(&mut self, _now: Now, effect: Effect) -> ControlFlow<Ended> {
        match effect {
            Effect::Connect { peer, address } => self.masters.connect(peer, address),
            Effect::Close {
                peer: peer @ Peer::Outbound(_),
            } => self.masters.close(peer),
            Effect::ToMaster { peer, message } => self.masters.send(peer, message),
            Effect::Close { .. }
            | Effect::ToExecutor { .. }
            | Effect::Launch(_)
            | Effect::Destroy { .. }
            | Effect::WipeVolumes { .. } => self.host.perform(effect),
            Effect::Persist { sequence, write } => {
                self.history.lock().apply(&write);
                self.host.note(&write);
                let starts_over = matches!(write, Write::Snapshot(_));
                self.journal.append(sequence, &write, starts_over);
            }
            Effect::Notice(notice) => tell(&notice),
            Effect::Exit => return ControlFlow::Break(Ended::Done),
            Effect::Halt(fatal) => return ControlFlow::Break(Ended::Failed(fatal.to_string())),
        }
        ControlFlow::Continue(())
    }

    fn flush(&mut self) {
        self.journal.flush();
        self.masters.flush();
    }

    fn on_input(&mut self, _now: Now, input: &Input) {
        let is_from_master = matches!(input, Input::FromMaster { .. });
        self.masters.begin_input(is_from_master);
        if let Input::FromMaster { message, .. } = input {
            self.assignments.note(message);
        }
    }

    fn observe(&mut self, machine: &AgentNode) {
        self.masters.end_input(machine.answers_pings());
    }

    fn persisted(&mut self) -> Result<Option<Input>, Ended> {
        let durable = self.journal.durable();
        let up_to = durable.map_err(|error| Ended::Failed(error.to_string()))?;
        if up_to <= self.told {
            return Ok(None);
        }
        self.told = up_to;
        Ok(Some(Input::Persisted { up_to }))
    }
}

fn tell(notice: &Notice) {
    match notice {
        Notice::Probe(_) => tracing::debug!("{notice}"),
        Notice::Refused { .. }
        | Notice::StaleLeader { .. }
        | Notice::LostMaster(_)
        | Notice::NoMaster { .. }
        | Notice::ManyTasks { .. }
        | Notice::Room { left: false } => {
            tracing::warn!("{notice}");
        }
        _ => tracing::info!("{notice}"),
    }
}

/// Forwards reports about containers to the agent's state machine, until the node stops.
pub async fn forward_reports(mut reports: mpsc::Receiver<Report>, node: Handle<AgentNode>) {
    while let Some(report) = reports.recv().await {
        let input = match report {
            Report::Started { container_id, pid } => Input::ContainerStarted { container_id, pid },
            Report::Exited {
                container_id,
                status,
                message,
                limit,
            } => {
                if let Some(termination) = limit {
                    let container_id = container_id.clone();
                    let limited = Input::ContainerLimited {
                        container_id,
                        termination,
                    };
                    node.input(limited).await;
                }
                Input::ContainerExited {
                    container_id,
                    status,
                    message,
                }
            }
        };
        if !node.input(input).await {
            return;
        }
    }
}
