//! Stores the tickets with which TLS 1.3 sessions are resumed. Tickets stay in memory, and each is
//! used once.

use parking_lot::Mutex;
use rustls::NamedGroup;
use rustls::client::{ClientSessionStore, Tls12ClientSessionValue, Tls13ClientSessionValue};
use rustls::pki_types::ServerName;
use rustls::server::StoresServerSessions;
use std::borrow::Borrow;
use std::collections::VecDeque;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// The maximum number of tickets that a process keeps as a client, and as a server. A new ticket
/// replaces the oldest.
const TICKETS_MAX: usize = 512;

/// The largest session that a server stores. A session contains the client's certificates, which
/// are not verified yet, so any client could fill the store with long chains.
const SESSION_BYTES_MAX: usize = 8 << 10;

/// Unused tickets, oldest first. A key may occur several times, so that a client can open many
/// connections to one server at once.
pub(super) struct Tickets<K, V>(Mutex<VecDeque<(K, V)>>);

/// A client's sessions, by the address of their server.
pub(super) type ClientTickets = Tickets<SocketAddr, Tls13ClientSessionValue>;

/// A server's encoded sessions, by the random id that their client presents.
pub(super) type ServerTickets = Tickets<Vec<u8>, Vec<u8>>;

impl<K, V> Tickets<K, V> {
    pub(super) const fn new() -> Tickets<K, V> {
        Tickets(Mutex::new(VecDeque::new()))
    }

    fn add(&self, key: K, session: V) {
        let mut tickets = self.0.lock();
        if tickets.len() == TICKETS_MAX {
            tickets.pop_front();
        }
        tickets.push_back((key, session));
    }

    fn remove_newest<Q: PartialEq + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let mut tickets = self.0.lock();
        let index = tickets.iter().rposition(|(own, _)| own.borrow() == key)?;
        tickets.remove(index).map(|(_, session)| session)
    }
}

/// Omits the sessions, which contain secrets.
impl<K, V> fmt::Debug for Tickets<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tickets").finish_non_exhaustive()
    }
}

/// `get` and `can_cache` are for TLS 1.2. Its sessions are not resumed, because they would skip the
/// key exchange, and lose forward secrecy.
impl StoresServerSessions for ServerTickets {
    fn put(&self, id: Vec<u8>, session: Vec<u8>) -> bool {
        if session.len() > SESSION_BYTES_MAX {
            return false;
        }
        self.add(id, session);
        true
    }

    fn take(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.remove_newest(id)
    }

    fn get(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn can_cache(&self) -> bool {
        false
    }
}

/// A client's tickets for one address. rustls identifies a server without its port, but a host
/// runs several servers.
#[derive(Debug)]
pub(super) struct TicketsFor {
    pub(super) server: SocketAddr,
    pub(super) tickets: Arc<ClientTickets>,
}

impl ClientSessionStore for TicketsFor {
    fn insert_tls13_ticket(&self, _: ServerName<'static>, session: Tls13ClientSessionValue) {
        self.tickets.add(self.server, session);
    }

    fn take_tls13_ticket(&self, _: &ServerName<'static>) -> Option<Tls13ClientSessionValue> {
        self.tickets.remove_newest(&self.server)
    }

    fn set_kx_hint(&self, _: ServerName<'static>, _: NamedGroup) {}

    fn kx_hint(&self, _: &ServerName<'_>) -> Option<NamedGroup> {
        None
    }

    fn set_tls12_session(&self, _: ServerName<'static>, _: Tls12ClientSessionValue) {}

    fn tls12_session(&self, _: &ServerName<'_>) -> Option<Tls12ClientSessionValue> {
        None
    }

    fn remove_tls12_session(&self, _: &ServerName<'static>) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_used_once_and_the_oldest_is_dropped_at_the_limit() {
        let tickets = Tickets::new();
        for number in 0..=TICKETS_MAX {
            tickets.add(number, ());
        }
        assert_eq!(tickets.remove_newest(&0), None);
        assert_eq!(tickets.remove_newest(&1), Some(()));
        assert_eq!(tickets.remove_newest(&1), None);
    }

    #[test]
    fn a_server_issues_no_ticket_for_a_large_session() {
        let tickets = ServerTickets::new();
        assert!(tickets.put(vec![1], vec![0; SESSION_BYTES_MAX]));
        assert!(!tickets.put(vec![2], vec![0; SESSION_BYTES_MAX + 1]));
        assert!(tickets.take(&[1]).is_some());
        assert!(tickets.take(&[2]).is_none());
    }
}
