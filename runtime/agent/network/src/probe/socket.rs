//! Sends ICMP echo requests to the gateway addresses of other hosts. Their kernels reply, so a host
//! also responds while its agent restarts.

use crate::Problem;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};
use tepui_network::host::Size;
use tepui_network::{Settings, Subnet};

const ECHO_REPLY: u8 = 0;
const ECHO_REQUEST: u8 = 8;
const IP_HEADER_BYTES: usize = 20;
const ICMP_HEADER_BYTES: usize = 8;

/// Limits the work if something floods the gateway address with ICMP packets.
const PACKETS_PER_READ_MAX: usize = 10_000;

/// The kernel reduces this to `net.core.rmem_max` and `wmem_max`.
const BUFFER_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub struct EchoSocket {
    socket: OwnedFd,
    /// Distinguishes the replies to this process from those to `ping` or `tepui doctor`.
    identifier: u16,
    mtu: u16,
}

impl EchoSocket {
    /// By default, Linux sets "don't fragment" on all packets that fit the path's known MTU. So a
    /// full-size probe is lost wherever a full-size TCP segment would be.
    pub fn open(gateway: Ipv4Addr, mtu: u16) -> Result<EchoSocket, Problem> {
        let failed = |error: Errno| Problem::Socket(error.to_string());
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let protocol = Some(net::ipproto::ICMP);
        let socket = net::socket_with(AddressFamily::INET, SocketType::RAW, flags, protocol)
            .map_err(failed)?;
        net::bind(&socket, &SocketAddrV4::new(gateway, 0)).map_err(failed)?;
        net::sockopt::set_socket_recv_buffer_size(&socket, BUFFER_BYTES).map_err(failed)?;
        net::sockopt::set_socket_send_buffer_size(&socket, BUFFER_BYTES).map_err(failed)?;
        Ok(EchoSocket {
            socket,
            identifier: std::process::id() as u16,
            mtu,
        })
    }

    /// Sends the probes, and returns the replies that arrive within `duration`.
    pub fn exchange(&self, probes: &[(Subnet, Size)], duration: Duration) -> Vec<(Subnet, Size)> {
        let deadline = Instant::now() + duration;
        let mut replies = Vec::new();
        for (host, size) in probes {
            let address = SocketAddrV4::new(host.gateway(), 0);
            let packet = self.request(*size);
            // A probe that cannot be sent counts as lost, as a connection would be.
            let _ = net::sendto(&self.socket, &packet, SendFlags::empty(), &address);
            // The replies to all probes might not fit into the socket's buffer.
            self.read(&mut replies);
        }
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let timeout = Timespec::try_from(left).unwrap_or_default();
            let mut sockets = [PollFd::new(&self.socket, PollFlags::IN)];
            // An interrupted wait is repeated.
            let _ = poll(&mut sockets, Some(&timeout));
            self.read(&mut replies);
            if left.is_zero() {
                return replies;
            }
        }
    }

    fn request(&self, size: Size) -> Vec<u8> {
        let length = match size {
            Size::Small => ICMP_HEADER_BYTES,
            Size::Full => usize::from(self.mtu).max(576) - IP_HEADER_BYTES,
        };
        let mut packet = vec![0; length];
        packet[0] = ECHO_REQUEST;
        packet[4..6].copy_from_slice(&self.identifier.to_be_bytes());
        // The checksum is the complement of the ones' complement sum of all 16-bit words. Only two
        // of them are not zero.
        let (sum, has_carry) =
            u16::from_be_bytes([ECHO_REQUEST, 0]).overflowing_add(self.identifier);
        let sum = if has_carry { sum + 1 } else { sum };
        packet[2..4].copy_from_slice(&(!sum).to_be_bytes());
        packet
    }

    fn read(&self, replies: &mut Vec<(Subnet, Size)>) {
        // Only the headers are needed. The kernel discards the rest.
        let mut buffer = [0_u8; 128];
        for _ in 0..PACKETS_PER_READ_MAX {
            let Ok((length, _)) = net::recv(&self.socket, &mut buffer[..], RecvFlags::empty())
            else {
                return;
            };
            replies.extend(self.parse(&buffer[..length]));
        }
    }

    fn parse(&self, packet: &[u8]) -> Option<(Subnet, Size)> {
        let header_bytes = usize::from(packet.first()? & 0x0f) * 4;
        let source = Ipv4Addr::from(<[u8; 4]>::try_from(packet.get(12..16)?).ok()?);
        let host = Settings::host_subnet_of(source);
        let message = packet.get(header_bytes..)?;
        let is_reply = *message.first()? == ECHO_REPLY
            && message.get(4..6)? == self.identifier.to_be_bytes()
            && source == host.gateway();
        if !is_reply {
            None
        } else if message.len() > ICMP_HEADER_BYTES {
            Some((host, Size::Full))
        } else {
            Some((host, Size::Small))
        }
    }
}
