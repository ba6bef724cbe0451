//! A poll's way to the scheduler and back, over a slow and lossy connection.

use super::Host;
use crate::site::driver::watched::Call;
use crate::site::{Context, services};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{App, PathId, Request, RoutingRequest, Services};
use tepui_core::model::HostRef;
use tepui_network::host::{PollerInput, RESPONSE_TIMEOUT};
use tepui_network::{HeldPoll, Poll, Subnet, Update, Version, View};

const RESPONSE_TAKES_MAX: Duration = Duration::from_millis(800);

/// The leader's view and definitions when it sent an update.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub view: View,
    pub version: Version,
    /// The subnet of the host that has polled.
    pub subnet: Option<Subnet>,
    pub apps: Vec<Arc<App>>,
}

impl Snapshot {
    fn of(leader: &Services, update: &Update) -> Snapshot {
        let views = leader.apps(&PathId::root()).into_iter();
        Snapshot {
            view: leader.network().clone(),
            version: update.version,
            subnet: update.subnet,
            apps: views.map(|one| Arc::clone(&one.definition.app)).collect(),
        }
    }
}

#[derive(Debug)]
enum Phase {
    /// The leader has not handled the request with this id yet.
    Requesting(u64),
    /// The leader holds the poll until the view changes.
    Held,
    /// The response is on its way. The snapshot is the leader's state when it responded.
    Receiving(Update, Arc<Snapshot>),
    Refused,
    Lost,
}

#[derive(Debug)]
pub(super) struct Connection {
    host: HostRef,
    held: HeldPoll,
    term: u64,
    sent: Duration,
    phase: Phase,
    /// When the current phase ends.
    due: Duration,
}

impl Connection {
    /// Whether the host waits for something other than a change or a response on its way.
    pub fn is_stuck(&self, now: Duration) -> bool {
        match self.phase {
            Phase::Requesting(_) => now > self.sent + RESPONSE_TAKES_MAX,
            Phase::Held | Phase::Receiving(..) => false,
            Phase::Refused | Phase::Lost => true,
        }
    }

    fn enter(&mut self, phase: Phase, until: Duration) {
        self.phase = phase;
        self.due = until;
    }

    /// `None` if the poll's leader no longer leads.
    fn update(&self, cx: &Context<'_>) -> Option<Update> {
        let leader = services(cx).filter(|_| cx.term() == Some(self.term))?;
        Some(leader.network_update(&self.host, self.held.applied))
    }
}

impl Host {
    pub(super) fn identity(&self, poll: &Poll) -> HostRef {
        match self.has_certificate {
            true => HostRef::Certificate(self.number),
            false => HostRef::Agent(poll.report.agent_id.clone()),
        }
    }

    pub(super) fn send(&mut self, cx: &mut Context<'_>, poll: Poll) {
        let host = self.identity(&poll);
        let mut connection = Connection {
            host: host.clone(),
            held: HeldPoll::of(&poll),
            term: self.agent.assignment.expect("it polls").term,
            sent: cx.now(),
            phase: Phase::Refused,
            due: cx.now(),
        };
        if self.is_connected {
            let request = Request::Routing(RoutingRequest::Poll { host, poll });
            let id = cx.request_in(connection.term, Call::of(request));
            connection.enter(Phase::Requesting(id), cx.now() + RESPONSE_TIMEOUT);
        }
        self.agent.connection = Some(connection);
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, answered: u64, is_accepted: bool) {
        let Some(connection) = &mut self.agent.connection else {
            return;
        };
        if !matches!(connection.phase, Phase::Requesting(id) if id == answered) {
            return;
        }
        if !is_accepted {
            return connection.enter(Phase::Refused, cx.now());
        }
        self.watch.accepted = Some(connection.sent);
        connection.phase = Phase::Held;
        self.release(cx);
    }

    /// Reconsiders a held poll, because the view has changed or a new leader has taken over.
    pub fn release(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        let connection = self.agent.connection.as_mut();
        let Some(connection) = connection.filter(|one| matches!(one.phase, Phase::Held)) else {
            return;
        };
        let Some((update, leader)) = connection.update(cx).zip(services(cx)) else {
            return connection.enter(Phase::Refused, now);
        };
        let ends = connection.sent + connection.held.delay(&update).unwrap_or_default();
        if now < ends {
            connection.due = ends;
        } else if self.faults.loses_responses && !cx.is_healed() && self.rng.chance(1, 40) {
            cx.probe("network.update-lost");
            connection.enter(Phase::Lost, connection.sent + RESPONSE_TIMEOUT);
        } else {
            let takes = self.rng.between(Duration::ZERO, RESPONSE_TAKES_MAX);
            let snapshot = Arc::new(Snapshot::of(leader, &update));
            connection.enter(Phase::Receiving(update, snapshot), now + takes);
        }
    }

    /// How the open poll has ended, if it has.
    pub(super) fn take_response(&mut self, cx: &mut Context<'_>) -> Option<PollerInput> {
        let now = cx.now();
        let connection = self.agent.connection.take_if(|one| one.due <= now)?;
        match connection.phase {
            Phase::Held => {
                let update = connection.update(cx);
                let has_news =
                    update.is_some_and(|one| Some(one.version) != connection.held.applied);
                if has_news && cx.faults() == 0 && cx.is_stored() {
                    let found = format!("{} has waited for changes that exist", self.name);
                    cx.violate("network.changes-are-announced", found);
                }
                self.agent.connection = Some(connection);
                self.release(cx);
                None
            }
            Phase::Receiving(update, snapshot) if self.is_connected => {
                self.watch.on_response(now, true);
                self.agent.received = Some(snapshot);
                Some(PollerInput::Answered(update))
            }
            _ => {
                self.watch.on_response(now, false);
                Some(PollerInput::Failed)
            }
        }
    }
}
