//! A UDP socket that replies from the address to which the query was sent (RFC 2181, 4.1).
//!
//! On a socket for all addresses, the kernel would choose the source by its routes, and the client
//! would ignore a reply from another address.

use nix::libc::{self, c_int, cmsghdr, iovec, msghdr, sockaddr_storage, socklen_t};
use std::io;
use std::mem::zeroed;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::AsRawFd;
use tokio::io::Interest;
use tokio::net::UdpSocket;

pub struct Datagrams(UdpSocket);

/// The two addresses needed to answer a query: the client's address, and the local address at which
/// the query arrived.
pub struct ReturnPath {
    /// A `sockaddr_in` or a `sockaddr_in6`.
    client: [u8; size_of::<sockaddr_storage>()],
    client_bytes: socklen_t,
    local: Control,
}

/// One control message. `data` is an `in_pktinfo` (interface, local address, destination) or an
/// `in6_pktinfo` (destination, interface).
#[repr(C)]
struct Control {
    header: cmsghdr,
    data: [u8; 20],
}

// The kernel aligns a control message's data to a word. If the header's size is a multiple of a
// word, the data follows it without padding, as `Control` assumes.
const _: () = assert!(size_of::<cmsghdr>().is_multiple_of(size_of::<usize>()));

impl ReturnPath {
    /// The address from which the query was sent.
    pub fn client_address(&self) -> IpAddr {
        let family = u16::from_ne_bytes([self.client[0], self.client[1]]);
        if c_int::from(family) == libc::AF_INET6 {
            let octets: [u8; 16] = std::array::from_fn(|index| self.client[8 + index]);
            Ipv6Addr::from(octets).to_canonical()
        } else {
            let octets: [u8; 4] = std::array::from_fn(|index| self.client[4 + index]);
            IpAddr::from(octets)
        }
    }

    /// The address of this host that has received the query.
    pub fn local_address(&self) -> IpAddr {
        let [address @ .., _, _, _, _] = self.local.data;
        match self.local.header.cmsg_level {
            libc::IPPROTO_IPV6 => Ipv6Addr::from(address).to_canonical(),
            _ => IpAddr::from([address[4], address[5], address[6], address[7]]),
        }
    }

    /// Clears the interface, so that the routing table selects one for the reply. The reply may
    /// need another interface than the query arrived on.
    fn forget_interface(&mut self) {
        match (self.local.header.cmsg_level, self.local_address()) {
            // Keep the interface for a link-local address, which is valid only on that interface.
            (_, IpAddr::V6(address)) if address.is_unicast_link_local() => {}
            (libc::IPPROTO_IPV6, _) => self.local.data[16..].fill(0),
            _ => self.local.data[..4].fill(0),
        }
    }

    /// A header for `recvmsg` and `sendmsg`. It points to this value and to `bytes`.
    #[allow(unsafe_code)]
    fn header(&mut self, bytes: &mut iovec) -> msghdr {
        // SAFETY: the type consists of numbers and raw pointers.
        let mut header: msghdr = unsafe { zeroed() };
        header.msg_name = (&raw mut self.client).cast();
        header.msg_namelen = self.client_bytes;
        header.msg_iov = bytes;
        header.msg_iovlen = 1;
        header.msg_control = (&raw mut self.local).cast();
        header.msg_controllen = size_of::<Control>() as _;
        header
    }
}

#[allow(unsafe_code)]
impl Datagrams {
    pub fn new(socket: UdpSocket) -> io::Result<Datagrams> {
        // A socket for IPv6 also reports the addresses of IPv4 datagrams, in their mapped form.
        let (level, option) = match socket.local_addr()?.is_ipv4() {
            true => (libc::IPPROTO_IP, libc::IP_PKTINFO),
            false => (libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO),
        };
        let on: c_int = 1;
        let value = (&raw const on).cast();
        let bytes = size_of::<c_int>() as socklen_t;
        // SAFETY: `value` points to `bytes` readable bytes.
        match unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, value, bytes) } {
            0 => Ok(Datagrams(socket)),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Receives the next datagram into `buffer`. Returns its length, and the path on which to reply
    /// to it.
    pub async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, ReturnPath)> {
        let receive = || {
            // SAFETY: the type consists of numbers.
            let mut path: ReturnPath = unsafe { zeroed() };
            path.client_bytes = size_of::<sockaddr_storage>() as socklen_t;
            let mut bytes = iovec {
                iov_base: buffer.as_mut_ptr().cast(),
                iov_len: buffer.len(),
            };
            let mut header = path.header(&mut bytes);
            // SAFETY: each pointer of the header leads to as many writable bytes as it states.
            let length = unsafe { libc::recvmsg(self.0.as_raw_fd(), &raw mut header, 0) };
            let length = usize::try_from(length).map_err(|_| io::Error::last_os_error())?;
            path.client_bytes = header.msg_namelen;
            path.forget_interface();
            Ok((length, path))
        };
        self.0.async_io(Interest::READABLE, receive).await
    }

    pub async fn send(&self, reply: &[u8], mut path: ReturnPath) -> io::Result<()> {
        let send = || {
            let mut bytes = iovec {
                iov_base: reply.as_ptr().cast_mut().cast(),
                iov_len: reply.len(),
            };
            let control_bytes = path.local.header.cmsg_len;
            let mut header = path.header(&mut bytes);
            header.msg_controllen = control_bytes;
            // SAFETY: each pointer of the header leads to as many readable bytes as it states. The
            // kernel has written `cmsg_len`, which is at most the size of `Control`.
            match unsafe { libc::sendmsg(self.0.as_raw_fd(), &raw const header, 0) } {
                ..0 => Err(io::Error::last_os_error()),
                _ => Ok(()),
            }
        };
        self.0.async_io(Interest::WRITABLE, send).await
    }
}
