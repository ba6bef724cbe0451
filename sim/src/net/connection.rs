//! Simulates connections that behave like TCP. Messages arrive in order or not at all. During a
//! partition they wait, until the connection times out. One side may treat a connection as open
//! long after the other side has closed it.

use crate::node::NodeIndex;
use crate::time::SimTime;
use std::collections::{BTreeSet, VecDeque};
use tepui_core::ids::Peer;

/// Identifies a connection. A slot is reused after its connection was closed, and the generation
/// distinguishes the connections that used the slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionKey {
    slot: u32,
    generation: u32,
}

impl ConnectionKey {
    /// The `Peer` id by which the accepting node refers to the connection. Within a run, these ids
    /// are never reused, and later connections have greater ids, like the numbers that a real
    /// driver assigns.
    #[must_use]
    pub fn inbound(self) -> Peer {
        Peer::Inbound((u64::from(self.generation) << 32) | u64::from(self.slot))
    }

    /// Converts an id from [`Self::inbound`] back to the connection's key.
    #[must_use]
    pub fn of_inbound(name: u64) -> ConnectionKey {
        ConnectionKey {
            slot: name as u32,
            generation: (name >> 32) as u32,
        }
    }
}

/// One of the two sides of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The side that opened the connection.
    Opener,
    /// The side that accepted the connection.
    Acceptor,
}

impl Side {
    /// The other side.
    #[must_use]
    pub const fn other(self) -> Side {
        match self {
            Side::Opener => Side::Acceptor,
            Side::Acceptor => Side::Opener,
        }
    }
}

/// The state of one end of a simulated connection.
#[derive(Clone, Copy, Debug)]
pub struct End {
    /// The node on this side.
    pub node: NodeIndex,
    /// The id by which this node refers to the connection.
    pub peer: Peer,
    /// Whether this node still treats the connection as open.
    pub open: bool,
}

/// The messages in flight in one direction.
#[derive(Debug, Default)]
pub struct Lane {
    /// When the last message arrives. Later messages arrive after it, to keep the order.
    pub last_arrival: SimTime,
    /// Keys of the messages that a partition holds back until it heals, in order.
    pub held: VecDeque<u32>,
    /// A counter of the stalls, which are the periods in which messages were held back. Each
    /// timeout carries the counter's value, so that it cannot break the connection during a later
    /// stall.
    pub stall: u16,
}

/// A simulated network connection: its two ends, and the messages in transit in each direction.
#[derive(Debug)]
pub struct Connection {
    /// The opener's side and the acceptor's side.
    pub ends: [End; 2],
    /// The messages from the opener, and those from the acceptor.
    pub lanes: [Lane; 2],
    /// Whether both sides are on the same host. Then no partition cuts the connection, and no
    /// message is lost or slow.
    pub local: bool,
}

impl Connection {
    /// The state of one side of the connection.
    #[must_use]
    pub fn end(&self, side: Side) -> &End {
        &self.ends[side as usize]
    }

    /// The messages in flight from the side `from`.
    pub fn lane(&mut self, from: Side) -> &mut Lane {
        &mut self.lanes[from as usize]
    }
}

#[derive(Debug)]
struct Slot {
    generation: u32,
    connection: Option<Connection>,
}

/// All connections of a run.
#[derive(Debug, Default)]
pub struct Connections {
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// How many connections were opened during the run. This is the generation of the last one.
    opened: u32,
    /// Connections that hold messages back. They are retried when a partition heals. This is a set
    /// because each retry can add its connection again: with duplicates, the number of retries
    /// would double each time.
    stalled: BTreeSet<ConnectionKey>,
}

impl Connections {
    /// Opens a connection from `opener` to `acceptor`. `peer` is the name that the opener uses for
    /// it.
    pub fn open(
        &mut self,
        opener: NodeIndex,
        peer: Peer,
        acceptor: NodeIndex,
        local: bool,
    ) -> ConnectionKey {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot {
                generation: 0,
                connection: None,
            });
            (self.slots.len() - 1) as u32
        });
        let entry = &mut self.slots[slot as usize];
        self.opened += 1;
        entry.generation = self.opened;
        let key = ConnectionKey {
            slot,
            generation: entry.generation,
        };
        let end = |node, peer| End {
            node,
            peer,
            open: true,
        };
        entry.connection = Some(Connection {
            ends: [end(opener, peer), end(acceptor, key.inbound())],
            lanes: [Lane::default(), Lane::default()],
            local,
        });
        key
    }

    /// The connection, unless both sides have closed it.
    #[inline]
    pub fn find(&mut self, key: ConnectionKey) -> Option<&mut Connection> {
        let slot = self.slots.get_mut(key.slot as usize)?;
        if slot.generation != key.generation {
            return None;
        }
        slot.connection.as_mut()
    }

    /// Closes one side of a connection. When both sides are closed, removes the connection and
    /// returns the keys of the messages that were not delivered.
    pub fn close(&mut self, key: ConnectionKey, side: Side) -> Option<Vec<u32>> {
        let connection = self.find(key)?;
        connection.ends[side as usize].open = false;
        if connection.ends[side.other() as usize].open {
            return None;
        }
        let slot = &mut self.slots[key.slot as usize];
        let connection = slot.connection.take().expect("found above");
        self.free.push(key.slot);
        let [a, b] = connection.lanes;
        Some(a.held.into_iter().chain(b.held).collect())
    }

    /// Remembers a connection that holds messages back, to retry it later.
    pub fn mark_stalled(&mut self, key: ConnectionKey) {
        self.stalled.insert(key);
    }

    /// Returns and clears the set of connections that have undelivered messages. The caller then
    /// tries again to deliver those messages.
    pub fn take_stalled(&mut self) -> BTreeSet<ConnectionKey> {
        std::mem::take(&mut self.stalled)
    }

    /// All connections that a node treats as open, and which side of each the node is.
    pub fn of_node(&self, node: NodeIndex) -> Vec<(ConnectionKey, Side)> {
        let mut found = Vec::new();
        for (slot, entry) in self.slots.iter().enumerate() {
            let Some(connection) = &entry.connection else {
                continue;
            };
            let key = ConnectionKey {
                slot: slot as u32,
                generation: entry.generation,
            };
            for side in [Side::Opener, Side::Acceptor] {
                let end = connection.end(side);
                if end.node == node && end.open {
                    found.push((key, side));
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_stalls_again_is_listed_once() {
        let mut all = Connections::default();
        let key = all.open(NodeIndex(1), Peer::Outbound(0), NodeIndex(0), false);
        all.mark_stalled(key);
        all.mark_stalled(key);
        assert_eq!(all.take_stalled().len(), 1);
        assert!(all.take_stalled().is_empty());
    }

    #[test]
    fn a_reused_slot_has_a_new_name() {
        let mut all = Connections::default();
        let one = all.open(NodeIndex(1), Peer::Outbound(0), NodeIndex(0), false);
        assert!(all.close(one, Side::Opener).is_none());
        assert!(all.find(one).is_some(), "the acceptor has not closed it");
        all.find(one)
            .unwrap()
            .lane(Side::Acceptor)
            .held
            .push_back(7);
        assert_eq!(all.close(one, Side::Acceptor), Some(vec![7]));
        let two = all.open(NodeIndex(1), Peer::Outbound(1), NodeIndex(0), false);
        assert!(all.find(one).is_none());
        assert!(
            one.inbound() < two.inbound(),
            "later ones have greater names"
        );
        let Peer::Inbound(name) = two.inbound() else {
            panic!("inbound")
        };
        assert_eq!(ConnectionKey::of_inbound(name), two);
    }
}
