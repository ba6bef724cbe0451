//! A leader's counters for each framework, with Mesos' names.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::message::scheduler::{Call, Event};
use tepui_core::model::{OfferOperation, TaskState};

/// The names of calls, in the order of their counters.
const CALLS: [&str; 17] = [
    "subscribe",
    "teardown",
    "accept",
    "decline",
    "revive",
    "suppress",
    "kill",
    "shutdown",
    "acknowledge",
    "reconcile",
    "message",
    "update_framework",
    "accept_inverse_offers",
    "decline_inverse_offers",
    "acknowledge_operation_status",
    "reconcile_operations",
    "request",
];

/// The call's index in [`CALLS`]. `None` for a call that Mesos does not have.
const fn call_index(call: &Call) -> Option<usize> {
    Some(match call {
        Call::Subscribe { .. } => 0,
        Call::Teardown => 1,
        Call::Accept { .. } => 2,
        Call::Decline { .. } => 3,
        Call::Revive { .. } => 4,
        Call::Suppress { .. } => 5,
        Call::Kill { .. } => 6,
        Call::Shutdown { .. } => 7,
        Call::Acknowledge { .. } => 8,
        Call::Reconcile { .. } => 9,
        Call::Message { .. } => 10,
        Call::UpdateFramework { .. } => 11,
        Call::AcceptInverseOffers { .. } => 12,
        Call::DeclineInverseOffers { .. } => 13,
        Call::AcknowledgeOperationStatus { .. } => 14,
        Call::ReconcileOperations { .. } => 15,
        Call::Request | Call::RequestResources(_) => 16,
        Call::Replicated(_) | Call::Claims(_) => return None,
    })
}

/// The names of events, in the order of their counters.
const EVENTS: [&str; 11] = [
    "subscribed",
    "offers",
    "rescind",
    "update",
    "message",
    "failure",
    "error",
    "heartbeat",
    "inverse_offers",
    "rescind_inverse_offer",
    "update_operation_status",
];

const HEARTBEAT: usize = 7;

const fn place_of_event(event: &Event) -> usize {
    match event {
        Event::Subscribed { .. } => 0,
        Event::Offers(_) => 1,
        Event::Rescind { .. } => 2,
        Event::Update { .. } | Event::Malformed { .. } => 3,
        Event::Message { .. } => 4,
        Event::Failure { .. } => 5,
        Event::Error { .. } => 6,
        Event::Heartbeat => HEARTBEAT,
        Event::InverseOffers(_) => 8,
        Event::RescindInverseOffer { .. } => 9,
        Event::UpdateOperationStatus { .. } => 10,
    }
}

/// The operations that an accept may contain.
pub const OPERATIONS: [&str; 10] = [
    "launch",
    "launch_group",
    "reserve",
    "unreserve",
    "create",
    "destroy",
    "grow_volume",
    "shrink_volume",
    "create_disk",
    "destroy_disk",
];

/// The operation's index in [`OPERATIONS`]; `None` if the operation could not be decoded.
fn operation_index(operation: &OfferOperation) -> Option<usize> {
    let name = match operation {
        OfferOperation::Launch(_) | OfferOperation::Malformed { group: false, .. } => "launch",
        OfferOperation::LaunchGroup { .. } | OfferOperation::Malformed { group: true, .. } => {
            "launch_group"
        }
        OfferOperation::Resources { operation, .. } => &operation.name().to_ascii_lowercase(),
        OfferOperation::MalformedResources { .. } => return None,
    };
    OPERATIONS.iter().position(|known| *known == name)
}

/// One framework's counts.
#[derive(Clone, Debug, Default)]
pub struct Framework {
    calls: [u64; CALLS.len()],
    events: [u64; EVENTS.len()],
    operations: [u64; OPERATIONS.len()],
    offers_sent: u64,
    offers_accepted: u64,
    offers_declined: u64,
    offers_rescinded: u64,
    /// One count per state, in the order of [`TaskState::ALL`]: the number of tasks currently in
    /// the state or, for a terminal state, the number that have ever reached it.
    tasks: [u64; TaskState::ALL.len()],
}

impl Framework {
    /// Passes all counts to `add`, with names that begin with `prefix`.
    pub fn collect(&self, prefix: &str, add: &mut impl FnMut(&str, f64)) {
        let mut kind = |kind: &str, names: &[&str], counts: &[u64]| {
            add(
                &format!("{prefix}{kind}"),
                counts.iter().sum::<u64>() as f64,
            );
            for (name, count) in names.iter().zip(counts) {
                add(&format!("{prefix}{kind}/{name}"), *count as f64);
            }
        };
        kind("calls", &CALLS, &self.calls);
        kind("events", &EVENTS, &self.events);
        kind("operations", &OPERATIONS, &self.operations);
        for (name, count) in [
            ("sent", self.offers_sent),
            ("accepted", self.offers_accepted),
            ("declined", self.offers_declined),
            ("rescinded", self.offers_rescinded),
        ] {
            add(&format!("{prefix}offers/{name}"), count as f64);
        }
        for (state, count) in TaskState::ALL.iter().zip(self.tasks) {
            let kind = if state.is_terminal() {
                "terminal"
            } else {
                "active"
            };
            let name = state.name().to_ascii_lowercase();
            add(&format!("{prefix}tasks/{kind}/{name}"), count as f64);
        }
    }
}

/// The counts of active frameworks, and of a bounded number of completed ones.
#[derive(Clone, Debug, Default)]
pub struct Frameworks {
    by_id: BTreeMap<FrameworkId, Framework>,
    peers: BTreeMap<Peer, FrameworkId>,
    /// Connections that are subscribing and whose framework is not in `by_id` yet.
    nameless: BTreeSet<Peer>,
    /// Completed frameworks, oldest first.
    ended: VecDeque<FrameworkId>,
}

impl Frameworks {
    /// Counts a scheduler's call.
    pub fn on_call(&mut self, peer: Peer, id: Option<&FrameworkId>, call: &Call) {
        let Some(id) = id else {
            if matches!(call, Call::Subscribe { .. }) {
                self.nameless.insert(peer);
            }
            return;
        };
        // The framework subscribed with an earlier leader, and has no counters here yet. They are
        // created when its subscription succeeds.
        if matches!(call, Call::Subscribe { .. }) && !self.by_id.contains_key(id) {
            self.nameless.insert(peer);
            return;
        }
        if let (Some(framework), Some(place)) = (self.by_id.get_mut(id), call_index(call)) {
            framework.calls[place] += 1;
            if let Call::Decline { offer_ids, .. } = call {
                framework.offers_declined += offer_ids.len() as u64;
            }
        }
    }

    /// Updates a framework's counters of accepted offers and of operations for a valid `ACCEPT`
    /// call.
    pub fn accepted(&mut self, id: &FrameworkId, offers: u64, operations: &[usize]) {
        if let Some(framework) = self.by_id.get_mut(id) {
            framework.offers_accepted += offers;
            for place in operations {
                framework.operations[*place] += 1;
            }
        }
    }

    /// The indices in [`OPERATIONS`] of an accept's operations.
    pub fn operation_indices(operations: &[OfferOperation]) -> Vec<usize> {
        operations.iter().filter_map(operation_index).collect()
    }

    /// Counts an event that is sent to a scheduler.
    pub fn sent(&mut self, peer: Peer, event: &Event) {
        if let Event::Subscribed { framework_id, .. } = event {
            self.peers.insert(peer, framework_id.clone());
            let framework = self.by_id.entry(framework_id.clone()).or_default();
            if self.nameless.remove(&peer) {
                framework.calls[0] += 1;
            }
        }
        let known = self.peers.get(&peer).and_then(|id| self.by_id.get_mut(id));
        let Some(framework) = known else { return };
        framework.events[place_of_event(event)] += 1;
        match event {
            Event::Offers(offers) => framework.offers_sent += offers.len() as u64,
            Event::Rescind { .. } => framework.offers_rescinded += 1,
            _ => {}
        }
    }

    /// Counts the first heartbeat on a scheduler's stream. That heartbeat does not come from the
    /// core, so it is not counted with the core's events.
    pub fn greeted(&mut self, id: &FrameworkId) {
        if let Some(framework) = self.by_id.get_mut(id) {
            framework.events[HEARTBEAT] += 1;
        }
    }

    /// Removes a closed connection.
    pub fn disconnected(&mut self, peer: Peer) {
        self.peers.remove(&peer);
        self.nameless.remove(&peer);
    }

    /// Adds a framework that was recovered from its tasks on agents.
    pub fn recovered(&mut self, id: &FrameworkId) {
        self.by_id.entry(id.clone()).or_default();
    }

    /// Counts a task's change of state.
    pub fn task(&mut self, id: &FrameworkId, from: Option<TaskState>, to: TaskState) {
        let framework = self.by_id.entry(id.clone()).or_default();
        let place = |state| TaskState::ALL.iter().position(|known| *known == state);
        if let Some(from) = from.filter(|from| !from.is_terminal()).and_then(place) {
            framework.tasks[from] = framework.tasks[from].saturating_sub(1);
        }
        if let Some(to) = place(to) {
            framework.tasks[to] += 1;
        }
    }

    /// Marks a framework as completed. Only the last `kept_max` completed ones are kept.
    pub fn ended(&mut self, id: &FrameworkId, kept_max: usize) {
        self.ended.push_back(id.clone());
        while self.ended.len() > kept_max {
            if let Some(oldest) = self.ended.pop_front() {
                self.by_id.remove(&oldest);
            }
        }
    }

    /// The metrics counters of the framework `id`, if it is still tracked.
    #[must_use]
    pub fn get(&self, id: &FrameworkId) -> Option<&Framework> {
        self.by_id.get(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::model::Filters;

    fn collected(framework: &Framework) -> BTreeMap<String, f64> {
        let mut all = BTreeMap::new();
        framework.collect("", &mut |name: &str, value| {
            all.insert(name.to_owned(), value);
        });
        all
    }

    #[test]
    fn a_framework_is_counted_from_its_first_call() {
        let id = FrameworkId::new("f").unwrap();
        let peer = Peer::Inbound(3);
        let mut frameworks = Frameworks::default();
        let subscribed = Event::Subscribed {
            framework_id: id.clone(),
            heartbeat_interval: std::time::Duration::from_secs(15),
            master: tepui_core::model::MasterInfo {
                id: tepui_core::ids::MasterId(1),
                address: String::new(),
            },
            ballot: tepui_core::ballot::Ballot::NONE,
        };
        frameworks.nameless.insert(peer);
        frameworks.sent(peer, &subscribed);
        frameworks.greeted(&id);
        let decline = Call::Decline {
            offer_ids: Vec::new(),
            filters: Filters::DEFAULT,
        };
        frameworks.on_call(peer, Some(&id), &decline);
        frameworks.accepted(&id, 2, &[0, 0]);
        let all = collected(frameworks.get(&id).unwrap());
        assert_eq!((all["calls"], all["calls/subscribe"]), (2.0, 1.0));
        assert_eq!((all["events"], all["events/heartbeat"]), (2.0, 1.0));
        assert_eq!(
            (all["offers/accepted"], all["operations/launch"]),
            (2.0, 2.0)
        );
    }

    #[test]
    fn tasks_are_counted_where_they_are_and_ends_once() {
        let id = FrameworkId::new("f").unwrap();
        let mut frameworks = Frameworks::default();
        frameworks.task(&id, None, TaskState::Staging);
        frameworks.task(&id, Some(TaskState::Staging), TaskState::Running);
        frameworks.task(&id, None, TaskState::Running);
        frameworks.task(&id, Some(TaskState::Running), TaskState::Failed);
        let all = collected(frameworks.get(&id).unwrap());
        assert_eq!(all["tasks/active/task_running"], 1.0);
        assert_eq!(all["tasks/active/task_staging"], 0.0);
        assert_eq!(all["tasks/terminal/task_failed"], 1.0);
    }

    #[test]
    fn few_that_ended_are_kept() {
        let mut frameworks = Frameworks::default();
        for number in 0..5 {
            let id = FrameworkId::new(&format!("f{number}")).unwrap();
            frameworks.recovered(&id);
            frameworks.ended(&id, 2);
        }
        assert_eq!(frameworks.by_id.len(), 2);
    }
}
