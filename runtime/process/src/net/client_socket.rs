//! Looks up the client's socket of a local TCP connection, using `sock_diag(7)`.

use rustix::net::netlink::SOCK_DIAG;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use rustix::net::{recv, send, socket_with};
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The lengths of the netlink header, the request, and the fixed part of the response.
const HEADER_BYTES: usize = 16;
const QUESTION_BYTES: u32 = 72;
const ANSWER_BYTES: usize = 72;

/// The message type `SOCK_DIAG_BY_FAMILY`, and the flag that marks a request.
const BY_FAMILY: u16 = 20;
const REQUEST: u16 = 1;

const TCP: u8 = 6;
const LISTENING: u8 = 10;

/// The number of the netlink attribute that contains the id of a socket's cgroup.
const CGROUP_ID: u16 = 21;

/// The ID of the root cgroup.
const TOP_GROUP: u64 = 1;

/// A client's socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientSocket {
    /// The user who opened the socket.
    pub uid: u32,
    /// The inode, as shown in `socket:[..]` under `/proc/PID/fd`.
    pub inode: u32,
    /// The cgroup v2 of the process that opened the socket. `None` for the root cgroup, which some
    /// kernels also report when they do not track cgroups.
    pub cgroup_id: Option<u64>,
}

/// The socket that is connected from `from` to `to`, in the network namespace of this thread.
/// `None` if the client is elsewhere, or has closed its socket.
///
/// # Errors
/// When the kernel cannot be asked.
pub fn client_socket(from: SocketAddr, to: SocketAddr) -> io::Result<Option<ClientSocket>> {
    let family = AddressFamily::NETLINK;
    let flags = SocketFlags::CLOEXEC;
    let kernel = socket_with(family, SocketType::RAW, flags, Some(SOCK_DIAG))?;
    send(&kernel, &question(from, to), SendFlags::empty())?;
    let mut answer = [0; 1_024];
    let (length, _) = recv(&kernel, &mut answer, RecvFlags::DONTWAIT)?;
    Ok(parse(&answer[..length.min(answer.len())]))
}

fn question(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    // A server that listens on IPv6 sees IPv4 clients under IPv4-mapped addresses, so convert those
    // back.
    let ips = [from, to].map(|address| address.ip().to_canonical());
    let mut message = Vec::new();
    message.extend(QUESTION_BYTES.to_ne_bytes());
    message.extend(BY_FAMILY.to_ne_bytes());
    message.extend(REQUEST.to_ne_bytes());
    // The sequence number and the port ID, both zero.
    message.extend([0; 8]);
    let family = if ips[0].is_ipv4() { 2 } else { 10 };
    message.extend([family, TCP, 0, 0]);
    // Match sockets in any TCP state.
    message.extend([0xff; 4]);
    message.extend(from.port().to_be_bytes());
    message.extend(to.port().to_be_bytes());
    for ip in ips {
        match ip {
            IpAddr::V4(ip) => message.extend(ip.octets().into_iter().chain([0; 12])),
            IpAddr::V6(ip) => message.extend(ip.octets()),
        }
    }
    // Match a socket on any network interface (index 0), and with any socket cookie (all bits set).
    message.extend([0; 4]);
    message.extend([0xff; 8]);
    message
}

fn parse(answer: &[u8]) -> Option<ClientSocket> {
    fn at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
        bytes.get(offset..)?.first_chunk().copied()
    }
    // Return `None` unless the reply has the type `BY_FAMILY`. Any other message type reports an
    // error, such as "no such socket".
    (u16::from_ne_bytes(at(answer, 4)?) == BY_FAMILY).then_some(())?;
    let found = answer.get(HEADER_BYTES..)?;
    let inode = u32::from_ne_bytes(at(found, 68)?);
    // If the connection does not exist, the kernel returns a socket that listens on the client's
    // port instead. A remote client could choose that port to impersonate the listening process.
    if *found.get(1)? == LISTENING || inode == 0 {
        return None;
    }
    let mut offset = ANSWER_BYTES;
    let mut cgroup_id = None;
    while let Some((length, kind)) = at(found, offset).zip(at(found, offset + 2)) {
        if u16::from_ne_bytes(kind) == CGROUP_ID {
            cgroup_id = at(found, offset + 4).map(u64::from_ne_bytes);
        }
        offset += usize::from(u16::from_ne_bytes(length))
            .max(4)
            .next_multiple_of(4);
    }
    Some(ClientSocket {
        uid: u32::from_ne_bytes(at(found, 64)?),
        inode,
        cgroup_id: cgroup_id.filter(|id| *id != TOP_GROUP),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn only_the_socket_of_this_very_connection_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let client = TcpStream::connect(to).unwrap();
        let from = client.local_addr().unwrap();
        let found = client_socket(from, to).unwrap().unwrap();
        assert_eq!(
            u64::from(found.inode),
            rustix::fs::fstat(&client).unwrap().st_ino
        );
        assert_eq!(found.uid, rustix::process::geteuid().as_raw());
        let mapped = |port: u16| format!("[::ffff:127.0.0.1]:{port}").parse().unwrap();
        let again = client_socket(mapped(from.port()), mapped(to.port()));
        assert_eq!(again.unwrap(), Some(found));
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(
            client_socket(other.local_addr().unwrap(), to).unwrap(),
            None
        );
    }
}
