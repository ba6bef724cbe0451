//! How soon the kernel gives up on a connection whose peer has disappeared without closing it, for
//! example because its host lost power, a switch port died, or a firewall dropped the connection's
//! state.
//!
//! By default Linux retransmits for 15 minutes, at longer and longer intervals. So it may also need
//! up to two minutes to notice that a network works again.

use super::Kind;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// The timeouts of one kind of connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TcpTimeouts {
    /// How long sent data may stay unacknowledged by the other host.
    pub unacknowledged: Duration,
    /// After how long without traffic the other host is probed, and the time between two probes.
    pub idle: Duration,
}

impl TcpTimeouts {
    /// For links between masters. They are short, because reconnecting costs a few milliseconds,
    /// while a dead link costs an election.
    const MASTERS: TcpTimeouts = TcpTimeouts {
        unacknowledged: Duration::from_secs(1),
        idle: Duration::from_secs(1),
    };
    /// The timeouts for all native connections that are not between masters. They are longer, since
    /// losing such a connection costs more: masters do not offer the resources of a disconnected
    /// agent, and agents that return report all their tasks.
    const NODES: TcpTimeouts = TcpTimeouts {
        unacknowledged: Duration::from_secs(20),
        idle: Duration::from_secs(10),
    };
    /// For HTTP. These are long, because clients may read slowly, and data that does not fit into a
    /// client's receive buffer counts as unacknowledged.
    pub const HTTP: TcpTimeouts = TcpTimeouts {
        unacknowledged: Duration::from_secs(120),
        idle: Duration::from_secs(30),
    };

    /// The timeouts of native connections.
    #[must_use]
    pub const fn of(kind: Kind) -> TcpTimeouts {
        match kind {
            Kind::Master(_) => TcpTimeouts::MASTERS,
            Kind::Agent | Kind::Scheduler | Kind::Executor => TcpTimeouts::NODES,
        }
    }

    /// Sets the timeouts on a socket.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn apply(self, stream: &TcpStream) -> io::Result<()> {
        let socket = SockRef::from(stream);
        let keepalive = TcpKeepalive::new()
            .with_time(self.idle)
            .with_interval(self.idle)
            .with_retries(3);
        socket.set_tcp_keepalive(&keepalive)?;
        socket.set_tcp_user_timeout(Some(self.unacknowledged))
    }
}
