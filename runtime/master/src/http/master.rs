//! The state that all HTTP endpoints of a master share.

use super::api::Mirror;
use super::api::next_change::RegistryVersion;
use super::cluster::Cluster;
use super::leader::{Leader, LeaderView, to_leader};
use super::operator::events::Events;
use super::operator::requests::Requests;
use super::registry_size::RegistrySize;
use crate::counters::Counters;
use axum::response::Response;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use tepui_core::model::OperatorState;
use tepui_core_master::MasterNode;
use tepui_core_master::leading::Snapshot;
use tepui_core_master::log::ChangeState;
use tepui_process::access::Caller;
use tepui_process::driver::{Clock, Handle};
use tepui_process::http::body::Bodies;
use tepui_process::http::ending;
use tepui_process::verbosity::Verbosity;

/// Facts that never change while a master runs.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// The cluster's name.
    pub cluster: String,
    /// The flags as text, by their names in Mesos.
    pub flags: BTreeMap<String, String>,
    /// The log file, if the master logs to one.
    pub log_file: Option<PathBuf>,
    /// The directory of Mesos' web UI, if that is served.
    pub webui_dir: Option<PathBuf>,
    /// Whether there are separate metrics for every framework.
    pub per_framework_metrics: bool,
    /// When the master started, in seconds since the Unix epoch.
    pub started_at: f64,
}

/// The state that all of the master's HTTP handlers share.
#[derive(Clone, Debug)]
pub struct MasterHttp {
    /// The master's state machine.
    pub node: Handle<MasterNode>,
    /// The current leader.
    pub leader: Leader,
    /// Tracks which masters respond while there is no leader.
    pub absence: super::api::absence::Absence,
    /// Information about this master that is fixed at its start, such as its flags.
    pub about: Arc<About>,
    /// Counters for the metrics.
    pub counters: Counters,
    /// Operators' requests that wait for the node's answer.
    pub requests: Requests,
    /// Requests that change the set of masters, and wait for the node's answer.
    pub changes: Requests<ChangeState>,
    /// The subscribers to the cluster's events.
    pub events: Events,
    /// The copy of the leader's state for the web UI.
    pub mirror: Mirror,
    /// The node's clock.
    pub clock: Clock,
    /// The master's logging verbosity.
    pub logging: Verbosity,
    /// The registry's version, for commands that wait for a change.
    pub registry_version: RegistryVersion,
    /// How large the registry is.
    pub registry_size: RegistrySize,
    /// Hosts, principals, tokens and the cluster keys.
    pub security: crate::security::AccessManager,
    /// The connections of masters, agents and schedulers.
    pub connections: crate::peers::Connections,
    /// Reads the bodies of requests.
    pub bodies: Bodies,
}

/// A snapshot of a leader.
#[derive(Debug)]
pub struct Taken {
    /// The leader's state.
    pub snapshot: Snapshot,
    /// The settings that operators have stored in the registry.
    pub settings: OperatorState,
}

impl Taken {
    /// Takes a snapshot if the node leads.
    #[must_use]
    pub fn of(node: &MasterNode) -> Option<Taken> {
        Some(Taken {
            snapshot: node.leading()?.snapshot(),
            settings: node.registry().operator().clone(),
        })
    }

    /// Filters the snapshot to what `caller` may see, and computes its sums. This is slow.
    #[must_use]
    pub fn sums(self, caller: &Caller) -> Cluster {
        let whole = Cluster::new(self.snapshot, self.settings);
        match caller.sees_all() {
            true => whole,
            false => super::visible::filtered(caller.rights(), whole),
        }
    }
}

impl MasterHttp {
    /// The redirect to the leader, or `None` if this master leads.
    #[must_use]
    pub fn elsewhere(&self, path_and_query: &str) -> Option<Response> {
        let leader = match self.leader.view() {
            LeaderView::ThisMaster => return None,
            LeaderView::Other(leader) => Some(leader),
            LeaderView::Unknown => None,
        };
        Some(to_leader(leader.as_ref(), path_and_query))
    }

    /// Takes a snapshot of the cluster's state if this master is the leader.
    ///
    /// # Errors
    /// If this master is not the leader. The error is the HTTP response that redirects the client
    /// to the leader.
    pub async fn snapshot(&self, path_and_query: &str) -> Result<Taken, Response> {
        if let Some(elsewhere) = self.elsewhere(path_and_query) {
            return Err(elsewhere);
        }
        match self.node.inspect(Taken::of).await {
            None => Err(ending()),
            Some(Some(taken)) => Ok(taken),
            // This master lost its leadership after the check above, so respond as if no leader
            // were known.
            Some(None) => Err(to_leader(None, path_and_query)),
        }
    }

    /// Redirects to the leader's start page.
    pub async fn redirect(&self) -> Response {
        let leader = self.node.inspect(|node| node.leader().cloned()).await;
        match leader {
            None => ending(),
            Some(leader) => to_leader(leader.as_ref(), ""),
        }
    }
}
