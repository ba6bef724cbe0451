//! Polls the app scheduler, and applies its updates to the host.

use super::client::{Client, PollError};
use super::network::ClusterNetwork;
use super::{address, blocking};
use crate::node::history::SharedHistory;
use std::future::pending;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use tepui_core::ids::AgentId;
use tepui_core::model::{BalancerHost, HostAssignment, HostRef};
use tepui_host_network::monotonic_now;
use tepui_http::secure::Name;
use tepui_network::host::{Identity, Poller, PollerInput, PollerOutput};
use tepui_network::{Poll, Update};
use tepui_process::cli::security;
use tokio::sync::watch;
use tokio::time::sleep;

pub(super) use tepui_network::host::CHECK_INTERVAL;

pub(super) type AssignmentReceiver = watch::Receiver<Option<Arc<HostAssignment>>>;

/// Describes this host to the app scheduler.
#[derive(Clone, Debug)]
pub struct Host {
    /// The agent's host name.
    pub hostname: String,
    /// The address that the agent advertises. `None` if it listens on all addresses.
    pub ip: Option<IpAddr>,
    /// The `host:port` of the masters.
    pub masters: Vec<String>,
    /// Provides the agent's ID.
    pub history: SharedHistory,
}

/// The ID in this host's certificate, if it has one.
pub(super) fn certified_id() -> Option<u64> {
    match security::identity()?.name().ok()? {
        Name::Master { host, .. } | Name::Agent { host } => Some(host),
        Name::Instance { .. } => None,
    }
}

impl Host {
    /// `None` until the agent has registered for the first time.
    pub(super) fn agent_id(&self) -> Option<AgentId> {
        self.history.lock().agent_id.clone()
    }

    /// The settings of this host's load balancer, if the host is marked.
    pub(super) fn balancer<'a>(&self, assignment: &'a HostAssignment) -> Option<&'a BalancerHost> {
        let balancers = &assignment.services.balancers;
        if let Some(id) = certified_id()
            && let Some(settings) = balancers.get(&HostRef::Certificate(id))
        {
            return Some(settings);
        }
        // A mark from before the cluster was secured still counts, so that HAProxy keeps serving.
        balancers.get(&HostRef::Agent(self.agent_id()?))
    }
}

pub(super) struct Follower {
    host: Host,
    network: ClusterNetwork,
    balancer_problem: watch::Receiver<Option<String>>,
    /// The error of the latest poll, which was logged.
    error: Option<PollError>,
}

/// What stays the same for all polls under one assignment.
struct Session {
    assignment: Arc<HostAssignment>,
    address: IpAddr,
}

/// An open poll. It returns the client, whose connection the next poll uses.
type Response = Pin<Box<dyn Future<Output = (Client, Result<Update, PollError>)> + Send>>;

impl Follower {
    pub(super) fn new(
        host: Host,
        network: ClusterNetwork,
        balancer_problem: watch::Receiver<Option<String>>,
    ) -> Follower {
        Follower {
            host,
            network,
            balancer_problem,
            error: None,
        }
    }

    /// Follows the assignments until the future is dropped.
    pub(super) async fn run(mut self, mut assignments: AssignmentReceiver) {
        let mut poller = Poller::default();
        loop {
            let assignment = assignments.borrow_and_update().clone();
            match assignment {
                Some(assignment) => self.follow(&mut poller, assignment, &mut assignments).await,
                None => changed(&mut assignments).await,
            }
        }
    }

    /// Returns when the assignment has changed.
    async fn follow(
        &mut self,
        poller: &mut Poller,
        assignment: Arc<HostAssignment>,
        next: &mut AssignmentReceiver,
    ) {
        let session = Session {
            address: self.own_address(&assignment).await,
            assignment,
        };
        let mut idle: Option<Client> = None;
        let mut response: Response = Box::pin(pending());
        let mut input = PollerInput::Assigned;
        loop {
            match poller.handle(monotonic_now(), input) {
                Some(PollerOutput::Check) => {
                    input = PollerInput::Checked(self.check(&session).await.map(Box::new));
                    continue;
                }
                Some(PollerOutput::Apply(update)) => {
                    let network = self.network.clone();
                    blocking(move || network.apply(&update)).await;
                    input = PollerInput::Applied;
                    continue;
                }
                Some(PollerOutput::Send(poll)) => {
                    let connect = || Client::new(session.assignment.scheduler.clone());
                    let mut client = idle.take().unwrap_or_else(connect);
                    response = Box::pin(async move {
                        let result = client.poll(&poll).await;
                        (client, result)
                    });
                }
                Some(PollerOutput::Abandon) => response = Box::pin(pending()),
                None => {}
            }
            let deadline = poller.deadline().expect("the poller has an assignment");
            input = tokio::select! {
                biased;
                () = changed(next) => return,
                (client, result) = &mut response => {
                    idle = Some(client);
                    response = Box::pin(pending());
                    self.note_error(result.as_ref().err().cloned());
                    result.map_or(PollerInput::Failed, PollerInput::Answered)
                }
                () = sleep(deadline.since(monotonic_now())) => PollerInput::Due,
            };
        }
    }

    async fn own_address(&self, assignment: &HostAssignment) -> IpAddr {
        if let Some(ip) = self.host.ip {
            return ip;
        }
        // The masters come first, so that the address stays the same when the leader changes.
        let mut peers = self.host.masters.clone();
        peers.push(assignment.scheduler.clone());
        let hostname = self.host.hostname.clone();
        blocking(move || address::detect(&peers, &hostname)).await
    }

    /// Maintains the host's network, and returns the next poll. `None` if the host has no reason to
    /// poll.
    async fn check(&self, session: &Session) -> Option<Poll> {
        let has_network = session.assignment.services.has_network;
        let network = self.network.clone();
        let report = blocking(move || network.maintain(has_network)).await;
        report.into_poll(Identity {
            agent_id: self.host.agent_id()?,
            hostname: self.host.hostname.clone(),
            address: session.address,
            has_balancer: self.host.balancer(&session.assignment).is_some(),
            balancer_problem: self.balancer_problem.borrow().clone(),
        })
    }

    fn note_error(&mut self, error: Option<PollError>) {
        if error == self.error {
            return;
        }
        match &error {
            Some(error) => tracing::warn!("{error}"),
            None => tracing::info!("the app scheduler answers this host's polls again"),
        }
        self.network
            .set_poll_error(error.as_ref().map(ToString::to_string));
        self.error = error;
    }
}

/// Waits for a new assignment. There is none after the agent's node has stopped.
pub(super) async fn changed(assignments: &mut AssignmentReceiver) {
    if assignments.changed().await.is_err() {
        pending::<()>().await;
    }
}
