//! Tracks the changes to frameworks that the registry is still storing. Each framework has at most
//! one such change at a time, so that its changes cannot overtake each other.

use crate::Subscriber;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::message::operator::RequestId;
use tepui_core::message::scheduler::{CallId, ToMaster};

/// How many subscriptions to one framework may wait for the registry. Further connections are
/// closed; their schedulers retry.
const HELD_MAX: usize = 16;

/// How many requests to remove the same framework may wait for the registry. More are rejected.
const ASKERS_MAX: usize = 1_024;

/// An operation about one framework, with the requests that wait for its result.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Change {
    /// Whether the framework is removed because its failover timeout expired.
    pub timed_out: bool,
    /// The callers that requested the framework's removal. They are answered once it is durable.
    pub askers: Vec<Asker>,
    /// Subscriptions that arrived while the operation is being stored, in order.
    pub held: Vec<(Peer, Held)>,
    /// Whether the framework is new: its id was generated for the first subscription in `held`.
    pub is_new: bool,
}

/// A subscription that waits until an operation about its framework is stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Held {
    pub subscriber: Option<Arc<Subscriber>>,
    pub message: ToMaster,
}

/// A caller that requested a framework's removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Asker {
    Scheduler(Peer, CallId),
    Operator(RequestId),
}

/// The changes to frameworks that the leader is currently storing in the registry, by framework.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    by_framework: BTreeMap<FrameworkId, Change>,
}

impl Changes {
    pub fn contains(&self, id: &FrameworkId) -> bool {
        self.by_framework.contains_key(id)
    }

    pub fn values(&self) -> impl Iterator<Item = &Change> {
        self.by_framework.values()
    }

    pub fn begin(&mut self, id: &FrameworkId, change: Change) {
        let before = self.by_framework.insert(id.clone(), change);
        assert!(
            before.is_none(),
            "one operation at a time for each framework"
        );
    }

    /// Removes and returns the operation about a framework, after it was stored or refused.
    pub fn finish(&mut self, id: &FrameworkId) -> Change {
        let change = self.by_framework.remove(id);
        change.expect("only requested operations are stored or refused")
    }

    /// Queues a request to remove a framework for which a registry operation is pending. Returns
    /// false if too many such requests are queued.
    pub fn ask(&mut self, id: &FrameworkId, asker: Asker) -> bool {
        let askers = self.by_framework.get_mut(id).map(|it| &mut it.askers);
        let askers = askers.filter(|askers| askers.len() < ASKERS_MAX);
        askers.map(|askers| askers.push(asker)).is_some()
    }

    /// Queues a subscription to a framework for which a registry operation is pending. Returns
    /// false if too many subscriptions are queued.
    pub fn hold(&mut self, id: &FrameworkId, peer: Peer, subscription: Held) -> bool {
        let held = self.by_framework.get_mut(id).map(|it| &mut it.held);
        let Some(held) = held.filter(|held| held.len() < HELD_MAX) else {
            return false;
        };
        held.push((peer, subscription));
        true
    }

    /// The framework id that was generated for a queued subscription of this connection, if there
    /// is one.
    pub fn drawn_for(&self, peer: Peer) -> Option<&FrameworkId> {
        let mut new = self.by_framework.iter().filter(|(_, change)| change.is_new);
        let found = new.find(|(_, change)| change.held.first().is_some_and(|held| held.0 == peer));
        found.map(|(id, _)| id)
    }

    /// Replaces the permissions of a connection's pending subscriptions.
    pub fn set_rights(&mut self, peer: Peer, rights: &Arc<Rights>) {
        let all = self.by_framework.values_mut().flat_map(|it| &mut it.held);
        for (_, held) in all.filter(|held| held.0 == peer) {
            if let Some(subscriber) = &mut held.subscriber {
                Arc::make_mut(subscriber).rights = rights.clone();
            }
        }
    }

    /// Handles a broken connection: drops its subscriptions that wait, and its requests to remove a
    /// framework. A connection may wait for several frameworks, so all changes are searched. There
    /// are few of them.
    pub fn forget_peer(&mut self, gone: Peer) {
        for change in self.by_framework.values_mut() {
            change.held.retain(|(peer, _)| *peer != gone);
            let asked = |asker: &Asker| matches!(asker, Asker::Scheduler(peer, _) if *peer == gone);
            change.askers.retain(|asker| !asked(asker));
        }
    }
}
