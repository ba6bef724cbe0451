//! Tracks the connected instances of one replicated scheduler, and the time since each instance
//! last sent a message.

use alloc::collections::BTreeMap;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use tepui_core::ids::Peer;
use tepui_core::wire;

/// How many instances of one scheduler may be connected.
pub(super) const MEMBERS_MAX: usize = 64;

/// An instance of a replicated scheduler that is connected to this master.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Member {
    instance: u64,
    address: String,
    /// The version of the wire format that this scheduler instance uses.
    version: u16,
    /// The number of ping intervals that have passed since this scheduler instance last sent a
    /// message.
    silent: u32,
}

impl Member {
    pub(super) const fn new(instance: u64, address: String, version: u16) -> Member {
        Member {
            instance,
            address,
            version,
            silent: 0,
        }
    }

    pub(super) const fn instance(&self) -> u64 {
        self.instance
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) const fn silent(&self) -> u32 {
        self.silent
    }

    /// Whether the instance runs an earlier release than this master.
    pub(super) const fn is_outdated(&self) -> bool {
        self.version < wire::VERSION
    }
}

/// The connected instances of one replicated scheduler, keyed by their connection.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Members(BTreeMap<Peer, Member>);

impl Members {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn contains(&self, peer: Peer) -> bool {
        self.0.contains_key(&peer)
    }

    pub(super) fn get(&self, peer: Peer) -> Option<&Member> {
        self.0.get(&peer)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Peer, &Member)> {
        self.0.iter().map(|(peer, member)| (*peer, member))
    }

    pub(super) fn oldest_version(&self) -> u16 {
        self.0
            .values()
            .map(|member| member.version)
            .min()
            .unwrap_or(0)
    }

    /// The connection of the instance with this `instance` number, which identifies its process.
    pub(super) fn find(&self, instance: u64) -> Option<Peer> {
        let found = self.iter().find(|(_, member)| member.instance == instance);
        found.map(|(peer, _)| peer)
    }

    /// The instance to elect. Among the most responsive instances, it is one that is not outdated,
    /// and among those the one with the oldest connection. An instance that has stepped down has
    /// the newest connection, so it is elected only if no other is as good.
    pub(super) fn candidate(&self) -> Option<(Peer, &Member)> {
        // Rank an instance that has sent nothing for one interval the same as one that has just
        // sent a message, because a full interval may pass between two pings of a healthy instance.
        self.iter()
            .min_by_key(|(_, member)| (member.silent.saturating_sub(1), member.is_outdated()))
    }

    pub(super) fn insert(&mut self, peer: Peer, member: Member) {
        self.0.insert(peer, member);
    }

    pub(super) fn remove(&mut self, peer: Peer) -> Option<Member> {
        self.0.remove(&peer)
    }

    pub(super) fn on_message(&mut self, peer: Peer) {
        if let Some(member) = self.0.get_mut(&peer) {
            member.silent = 0;
        }
    }

    /// Adds one to each scheduler instance's count of intervals in which it sent no message.
    pub(super) fn count_silence(&mut self) {
        for member in self.0.values_mut() {
            member.silent += 1;
        }
    }
}
