//! Polls the app scheduler, and applies its updates to the host.

use super::client::{Client, PollError};
use super::network::ClusterNetwork;
use super::{address, blocking};
use crate::node::history::SharedHistory;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::model::{BalancerHost, HostAssignment, HostRef};
use tepui_http::secure::Name;
use tepui_network::{HostReport, Poll, Update};
use tepui_process::cli::security;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// How often the host's state is checked, and reported if it has changed.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The pause after a failed poll doubles from the first of these to the second. It starts short,
/// because a new leader refuses polls for a moment, and kills wait for this host.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// The minimum time between two polls if the first one has brought no change.
const IDLE_POLL_GAP: Duration = Duration::from_millis(100);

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

/// How a poll has ended.
enum Outcome {
    Answered(Result<Update, PollError>),
    /// The host's state has changed, and must be reported at once.
    Outdated,
    Reassigned,
}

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
        loop {
            let assignment = assignments.borrow_and_update().clone();
            match assignment {
                Some(assignment) => self.follow(assignment, &mut assignments).await,
                None => changed(&mut assignments).await,
            }
        }
    }

    /// Returns when the assignment has changed. The change never interrupts an update, so the host
    /// always reports the version that it has.
    async fn follow(&mut self, assignment: Arc<HostAssignment>, next: &mut AssignmentReceiver) {
        let mut client = Client::new(assignment.scheduler.clone());
        let session = Session {
            address: self.own_address(&assignment).await,
            assignment,
        };
        let mut retry = RETRY_MIN;
        loop {
            let began = Instant::now();
            let mut resume_at = began;
            match self.check(&session).await {
                None => resume_at += CHECK_INTERVAL,
                Some(poll) => match self.poll(&mut client, &poll, &session, next).await {
                    Outcome::Reassigned => return,
                    Outcome::Outdated => {}
                    Outcome::Answered(Ok(update)) => {
                        if update.changes.is_empty() {
                            resume_at += IDLE_POLL_GAP;
                        }
                        retry = RETRY_MIN;
                        self.note_error(None);
                        let network = self.network.clone();
                        blocking(move || network.apply(&update)).await;
                    }
                    Outcome::Answered(Err(error)) => {
                        resume_at = Instant::now() + retry;
                        retry = RETRY_MAX.min(retry * 2);
                        self.note_error(Some(error));
                    }
                },
            }
            tokio::select! {
                biased;
                () = changed(next) => return,
                () = sleep_until(resume_at) => {}
            }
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
        let state = blocking(move || network.maintain(has_network)).await;
        if !has_network && self.host.balancer(&session.assignment).is_none() {
            return None;
        }
        let mut problem = state.problem;
        if problem.is_none() && session.address.is_loopback() && state.has_remote_hosts {
            problem = Some(format!(
                "other hosts cannot reach the agent's address {}: start the agent with --ip or \
                 --advertise_ip",
                session.address
            ));
        }
        let report = HostReport {
            agent_id: self.host.agent_id()?,
            hostname: self.host.hostname.clone(),
            address: session.address.to_string(),
            public_key: state.public_key,
            subnet: state.kernel.subnet,
            problem,
            unresponsive: state.kernel.unresponsive,
            drop_large_packets: state.kernel.drop_large_packets,
            balancer_problem: self.balancer_problem.borrow().clone(),
        };
        Some(Poll {
            applied: state.applied,
            report,
        })
    }

    async fn poll(
        &self,
        client: &mut Client,
        poll: &Poll,
        session: &Session,
        next: &mut AssignmentReceiver,
    ) -> Outcome {
        let mut response = pin!(client.poll(poll));
        loop {
            tokio::select! {
                result = &mut response => return Outcome::Answered(result),
                () = changed(next) => return Outcome::Reassigned,
                () = sleep(CHECK_INTERVAL) => {}
            }
            if self.check(session).await.as_ref() != Some(poll) {
                return Outcome::Outdated;
            }
        }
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
        std::future::pending::<()>().await;
    }
}
