//! Catching up: a replica fetches learned values from any peer, in pieces of limited size. If the
//! peers have truncated them, it fetches a snapshot.

use super::Position;
use super::config::Config;
use super::effect::Notice;
use super::membership::Membership;
use super::message::{Message, SnapshotChunk};
use super::out::Out;
use super::write::Snapshot;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// A snapshot that this replica is downloading from another master, with the bytes received so far.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Transfer {
    through: Position,
    total_bytes: u64,
    membership: Membership,
    digest: u64,
    #[serde(with = "tepui_core::wire::bytes")]
    bytes: Vec<u8>,
}

/// A fetch request that was sent to a peer and has not been answered yet.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename = "Asked")]
struct PendingFetch {
    peer: MasterId,
    until: Time,
}

/// A replica's state while it fetches missing log entries: the position that it must reach, and how
/// far each peer has learned the log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Fetch {
    known: BTreeMap<MasterId, Position>,
    target: Position,
    asked: Option<PendingFetch>,
    /// The last peer that did not answer in time, or whose snapshot was too large. Another peer is
    /// preferred.
    silent: Option<MasterId>,
    transfer: Option<Transfer>,
    /// Whether the replica is catching up: true from its first request until nothing is missing.
    active: bool,
}

impl Fetch {
    /// Records that `peer` has learned everything up to `through`, and that this replica must catch
    /// up to that position.
    pub fn want(&mut self, peer: MasterId, through: Position) {
        self.know(peer, through);
        self.target = self.target.max(through);
    }

    /// Records that `peer` has learned everything up to `through`, without requiring this replica
    /// to catch up.
    pub fn know(&mut self, peer: MasterId, through: Position) {
        let known = self.known.entry(peer).or_default();
        *known = (*known).max(through);
    }

    /// The last position that `peer` is known to have learned.
    pub fn has(&self, peer: MasterId) -> Position {
        self.known.get(&peer).copied().unwrap_or_default()
    }

    /// Whether this replica is currently fetching missing log data from a peer.
    pub fn is_active(&self) -> bool {
        self.active
    }

    /// The time at which the pending request times out and another peer is asked. `None` if no
    /// request is pending.
    pub fn retry_at(&self) -> Option<Time> {
        self.asked.map(|asked| asked.until)
    }

    /// Asks a peer for the next missing part of the log or of a snapshot. Sends no request if this
    /// master has caught up, or still expects the answer to an earlier request.
    pub fn drive(&mut self, learned_through: Position, config: &Config, out: &mut Out<'_>) {
        if learned_through >= self.target {
            self.asked = None;
            self.transfer = None;
            if self.active {
                self.active = false;
                out.notice(Notice::CaughtUp {
                    through: learned_through,
                });
            }
            return;
        }
        if let Some(asked) = self.asked {
            if out.now < asked.until {
                return;
            }
            self.silent = Some(asked.peer);
            self.transfer = None;
        }
        let Some(peer) = self.choose(learned_through) else {
            self.asked = None;
            return;
        };
        self.active = true;
        let first = learned_through.next();
        self.ask(peer, Message::Fetch { first }, config, out);
    }

    fn ask(&mut self, peer: MasterId, message: Message, config: &Config, out: &mut Out<'_>) {
        assert_ne!(peer, out.me, "a replica never fetches from itself");
        let until = out.now + config.fetch_timeout;
        self.asked = Some(PendingFetch { peer, until });
        out.send(peer, message);
    }

    /// Chooses the peer to fetch from: the one that has learned the most log positions. A peer that
    /// did not answer last time is chosen only if there is no other.
    fn choose(&self, learned_through: Position) -> Option<MasterId> {
        let able = self.known.iter().filter(|(_, has)| **has > learned_through);
        able.max_by_key(|(peer, has)| (self.silent != Some(**peer), **has, **peer))
            .map(|(peer, _)| *peer)
    }

    /// Records that the peer `from` has answered a request, and has learned the log up to position
    /// `has`. Returns false if no answer from that peer was expected.
    pub fn on_answer(&mut self, from: MasterId, has: Position) -> bool {
        // Overwrite the peer's position even if it is lower than before, because the peer may have
        // lost its disk.
        self.known.insert(from, has);
        let most = self.known.values().copied().max();
        self.target = self.target.min(most.unwrap_or(Position::ZERO));
        if self.asked.is_none_or(|asked| asked.peer != from) {
            return false;
        }
        self.asked = None;
        if self.silent == Some(from) {
            self.silent = None;
        }
        true
    }

    /// Call this when the peer `from` has truncated the requested log entries. Requests the peer's
    /// snapshot instead.
    pub fn on_truncated(
        &mut self,
        from: MasterId,
        through: Position,
        config: &Config,
        out: &mut Out<'_>,
    ) {
        let offset = 0;
        self.transfer = None;
        self.ask(
            from,
            Message::FetchSnapshot { through, offset },
            config,
            out,
        );
    }

    /// Stores a piece of a snapshot. Returns the whole snapshot after the last piece.
    pub fn on_chunk(
        &mut self,
        from: MasterId,
        chunk: &SnapshotChunk,
        config: &Config,
        out: &mut Out<'_>,
    ) -> Option<Snapshot> {
        if self.asked.is_none_or(|asked| asked.peer != from) {
            return None;
        }
        if chunk.total_bytes > config.snapshot_bytes_max {
            self.silent = Some(from);
            return None;
        }
        if chunk.offset == 0 {
            self.transfer = Some(Transfer {
                through: chunk.through,
                total_bytes: chunk.total_bytes,
                membership: chunk.membership.clone(),
                digest: chunk.digest,
                bytes: Vec::new(),
            });
        }
        let transfer = self.transfer.as_mut()?;
        let through = transfer.through;
        let have = transfer.bytes.len() as u64;
        let fits = chunk.through == through
            && chunk.offset == have
            && chunk.total_bytes == transfer.total_bytes
            && have + chunk.bytes.len() as u64 <= transfer.total_bytes
            && (!chunk.bytes.is_empty() || chunk.total_bytes == 0);
        if !fits {
            return None;
        }
        transfer.bytes.extend_from_slice(&chunk.bytes);
        let offset = transfer.bytes.len() as u64;
        if offset < transfer.total_bytes {
            self.ask(
                from,
                Message::FetchSnapshot { through, offset },
                config,
                out,
            );
            return None;
        }
        self.asked = None;
        let transfer = self.transfer.take()?;
        Some(Snapshot {
            through: transfer.through,
            membership: transfer.membership,
            digest: transfer.digest,
            state: Arc::from(transfer.bytes),
        })
    }
}
