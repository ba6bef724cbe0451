//! A host that polls the scheduler as an agent does, over a slow and lossy connection.

use super::Context;
use super::checks::Snapshot;
use std::time::Duration;
use tepui_core::model::HostRef;
use tepui_core::rng::Rng;
use tepui_network::{HostEntry, POLL_WAIT, Poll, Subnet, Update, Version, View};
use tepui_services::{Request, RoutingRequest};
use tepui_sim_workloads::network::report;

/// The token of the wake-ups at which [`Host::on_wake`] must be called.
pub(super) const HOSTS_TOKEN: u64 = 1;

const RETRY_MAX: Duration = Duration::from_secs(1);
const RESPONSE_TAKES_MAX: Duration = Duration::from_millis(800);
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// A host keeps up if a leader has answered a poll that it sent within this time.
const KEEPS_UP_WITHIN: Duration = Duration::from_secs(8);

#[derive(Debug)]
enum Phase {
    /// The next poll is not due yet.
    Idle,
    /// The leader of `term` has not handled the poll yet.
    Polling { id: u64, term: u64, sent: Duration },
    /// The leader of this term holds the poll until the view changes.
    Held(u64),
    /// The response is on its way. The snapshot is the leader's state when it responded.
    Receiving(Update, Box<Snapshot>),
}

#[derive(Debug)]
pub(super) struct Host {
    pub name: String,
    /// The host's rules. They are in the kernel, so they outlast a restart of the agent.
    pub view: View,
    pub subnet: Option<Subnet>,
    number: u64,
    has_certificate: bool,
    identity: Option<HostRef>,
    applied: Option<Version>,
    phase: Phase,
    /// When the current phase ends.
    due: Duration,
    /// How many times the agent had started at its last poll.
    starts: u64,
    /// When the latest poll that a leader has accepted was sent.
    accepted: Option<Duration>,
    rng: Rng,
}

impl Host {
    pub fn new(number: u64, has_certificate: bool, rng: &Rng) -> Host {
        let name = format!("agent-{number}");
        Host {
            rng: rng.fork(&name),
            name,
            view: View::default(),
            subnet: None,
            number,
            has_certificate,
            identity: None,
            applied: None,
            phase: Phase::Idle,
            due: Duration::ZERO,
            starts: 0,
            accepted: None,
        }
    }

    pub fn keeps_up(&self, now: Duration) -> bool {
        self.accepted.is_some_and(|at| now < at + KEEPS_UP_WITHIN)
    }

    fn enter(&mut self, cx: &mut Context<'_>, phase: Phase, lasts: Duration) {
        self.phase = phase;
        self.due = cx.now() + lasts;
        cx.wake_after(lasts, HOSTS_TOKEN);
    }

    fn retry(&mut self, cx: &mut Context<'_>) {
        let wait = self.rng.between(RETRY_MAX / 10, RETRY_MAX);
        self.enter(cx, Phase::Idle, wait);
    }

    fn is_connected(&self, cx: &Context<'_>) -> bool {
        cx.connected_agents().contains(&self.name.as_str())
    }

    fn starts_now(&self, cx: &Context<'_>) -> u64 {
        cx.node(&self.name).map_or(0, |node| cx.starts_of(node))
    }

    /// Ends the current phase if it is due. If the host has applied an update, returns the state
    /// that its view must match.
    pub fn on_wake(&mut self, cx: &mut Context<'_>) -> Option<Box<Snapshot>> {
        if cx.now() < self.due {
            return None;
        }
        match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Idle | Phase::Polling { .. } => self.poll(cx),
            Phase::Held(term) => {
                if cx.faults() == 0 && cx.is_stored() && self.has_news(cx) {
                    let found = format!("{} has waited for changes that exist", self.name);
                    cx.violate("network.changes-are-announced", found);
                }
                self.respond(cx, term);
            }
            Phase::Receiving(update, snapshot) => {
                let is_received = self.is_connected(cx) && self.starts == self.starts_now(cx);
                if is_received {
                    update.apply_to(&mut self.view);
                    self.applied = Some(update.version);
                    self.subnet = update.subnet.or(self.subnet);
                }
                self.poll(cx);
                return is_received.then_some(snapshot);
            }
        }
        None
    }

    fn poll(&mut self, cx: &mut Context<'_>) {
        let agent_id = cx.node(&self.name).and_then(|node| cx.agent_id(node));
        let leader = cx.leader();
        let is_enabled = leader.is_some_and(|leader| leader.host_services().has_network);
        let Some((agent_id, term)) = agent_id.zip(cx.term()) else {
            return self.retry(cx);
        };
        if !is_enabled || !self.is_connected(cx) {
            return self.retry(cx);
        }
        if self.starts != self.starts_now(cx) {
            self.starts = self.starts_now(cx);
            if self.applied.take().is_some() {
                cx.probe("network.agent-restarted");
            }
        }
        let host = match self.has_certificate {
            true => HostRef::Certificate(self.number),
            false => HostRef::Agent(agent_id.clone()),
        };
        self.identity = Some(host.clone());
        let entry = HostEntry {
            hostname: self.name.clone(),
            address: format!("192.0.2.{}", self.number),
            public_key: String::new(),
        };
        let poll = Poll {
            applied: self.applied,
            report: report(agent_id, entry, self.subnet),
        };
        let id = cx.request_in(term, Request::Routing(RoutingRequest::Poll { host, poll }));
        let sent = cx.now();
        self.enter(cx, Phase::Polling { id, term, sent }, POLL_TIMEOUT);
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, answered: u64, is_accepted: bool) {
        let Phase::Polling { id, term, sent } = self.phase else {
            return;
        };
        if id != answered {
            return;
        }
        if !is_accepted {
            return self.retry(cx);
        }
        self.accepted = Some(sent);
        if self.has_news(cx) {
            self.respond(cx, term);
        } else {
            self.enter(cx, Phase::Held(term), POLL_WAIT);
        }
    }

    /// Ends a held poll, because the view has changed or a new leader has taken over.
    pub fn release(&mut self, cx: &mut Context<'_>) {
        if let Phase::Held(term) = self.phase {
            self.respond(cx, term);
        }
    }

    fn update(&self, cx: &Context<'_>) -> Option<Update> {
        let host = self.identity.as_ref()?;
        Some(cx.leader()?.network_update(host, self.applied))
    }

    fn has_news(&self, cx: &Context<'_>) -> bool {
        let update = self.update(cx);
        update.is_some_and(|update| Some(update.version) != self.applied)
    }

    fn respond(&mut self, cx: &mut Context<'_>, term: u64) {
        let Some((update, leader)) = self.update(cx).zip(cx.leader()) else {
            return self.retry(cx);
        };
        if cx.term() != Some(term) {
            return self.retry(cx);
        }
        if !cx.is_healed() && self.rng.chance(1, 40) {
            cx.probe("network.update-lost");
            return self.enter(cx, Phase::Idle, POLL_TIMEOUT);
        }
        let takes = self.rng.between(Duration::ZERO, RESPONSE_TAKES_MAX);
        let snapshot = Box::new(Snapshot::of(leader));
        self.enter(cx, Phase::Receiving(update, snapshot), takes);
    }
}
