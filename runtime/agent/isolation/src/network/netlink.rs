//! Reads network devices and routes of this thread's network namespace from the kernel.

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use rustix::net::{recv, send, socket_with};
use std::io;
use std::net::IpAddr;

const HEADER_BYTES: usize = 16;

/// The sizes of `ifinfomsg` and `rtmsg`, which precede the attributes.
const LINK_BYTES: usize = 16;
const ROUTE_BYTES: usize = 12;

/// The maximum size of a reply.
const REPLY_BYTES_MAX: usize = 32 << 10;

// The numbers of the kernel's headers `netlink.h`, `rtnetlink.h` and `if_link.h`.
const NLM_F_REQUEST: u16 = 1;
const NLMSG_ERROR: u16 = 2;
const NLA_TYPE_MASK: u16 = 0x3fff;
const RTM_GETLINK: u16 = 18;
const RTM_GETROUTE: u16 = 26;
const AF_INET: u8 = 2;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_METRICS: u16 = 8;
const RTAX_MTU: u16 = 2;
const IFLA_IFNAME: u16 = 3;
const IFLA_MTU: u16 = 4;
const IFLA_LINKINFO: u16 = 18;
const IFLA_INFO_KIND: u16 = 1;
const IFLA_INFO_DATA: u16 = 2;
const IFLA_VXLAN_LOCAL: u16 = 4;
const IFLA_VXLAN_PORT: u16 = 15;
const IFLA_VXLAN_LOCAL6: u16 = 17;

/// An address that is reserved for documentation, so that the default route normally leads to it.
/// No packet is sent to it.
const ELSEWHERE: [u8; 4] = [203, 0, 113, 254];

/// The type of a network device, and the settings that belong to that type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkDetails {
    /// For example `vxlan` or `wireguard`. Empty for a physical device.
    pub kind: String,
    /// The UDP port of a VXLAN device.
    pub port: Option<u16>,
    /// The source address of a VXLAN device's packets, if it has a fixed one.
    pub source: Option<IpAddr>,
}

/// Reads the details of the device with this name.
///
/// # Errors
/// If there is no such device.
pub fn link_details(name: &str) -> io::Result<LinkDetails> {
    let mut request = vec![0; LINK_BYTES];
    push(&mut request, IFLA_IFNAME, format!("{name}\0").as_bytes());
    let link = exchange(RTM_GETLINK, &request, LINK_BYTES)?;
    let info = attribute(&link, IFLA_LINKINFO).unwrap_or_default();
    let kind = String::from_utf8_lossy(attribute(info, IFLA_INFO_KIND).unwrap_or_default());
    let mut details = LinkDetails {
        kind: kind.trim_end_matches('\0').to_owned(),
        ..LinkDetails::default()
    };
    if details.kind == "vxlan" {
        let data = attribute(info, IFLA_INFO_DATA).unwrap_or_default();
        details.port = array(data, IFLA_VXLAN_PORT).map(u16::from_be_bytes);
        let ipv4 = array::<4>(data, IFLA_VXLAN_LOCAL).map(IpAddr::from);
        let ipv6 = array::<16>(data, IFLA_VXLAN_LOCAL6).map(IpAddr::from);
        details.source = ipv4.or(ipv6);
    }
    Ok(details)
}

/// The MTU of the default route for IPv4: the route's own, or else that of its device.
pub(super) fn default_mtu() -> Option<u32> {
    let mut request = vec![0; ROUTE_BYTES];
    // The address family, and the length of the destination's prefix.
    request[..2].copy_from_slice(&[AF_INET, 32]);
    push(&mut request, RTA_DST, &ELSEWHERE);
    let route = exchange(RTM_GETROUTE, &request, ROUTE_BYTES).ok()?;
    let metrics = attribute(&route, RTA_METRICS).unwrap_or_default();
    if let Some(mtu) = array(metrics, RTAX_MTU) {
        return Some(u32::from_ne_bytes(mtu));
    }
    let mut request = [0; LINK_BYTES];
    // The device's index.
    request[4..8].copy_from_slice(&array::<4>(&route, RTA_OIF)?);
    let link = exchange(RTM_GETLINK, &request, LINK_BYTES).ok()?;
    array(&link, IFLA_MTU).map(u32::from_ne_bytes)
}

/// Sends a request, and returns the attributes of the reply, which follow `fixed_bytes` of it.
fn exchange(kind: u16, body: &[u8], fixed_bytes: usize) -> io::Result<Vec<u8>> {
    let mut message = Vec::new();
    message.extend(((HEADER_BYTES + body.len()) as u32).to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend(NLM_F_REQUEST.to_ne_bytes());
    // The sequence number and the port ID.
    message.extend([0; 8]);
    message.extend(body);
    let flags = SocketFlags::CLOEXEC;
    let kernel = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None)?;
    send(&kernel, &message, SendFlags::empty())?;
    let mut reply = vec![0; REPLY_BYTES_MAX];
    let (length, _) = recv(&kernel, &mut reply[..], RecvFlags::empty())?;
    reply.truncate(length);
    let too_short = || io::Error::other("the kernel's reply is too short");
    let (header, rest) = reply.split_at_checked(HEADER_BYTES).ok_or_else(too_short)?;
    if header[4..6] == NLMSG_ERROR.to_ne_bytes() {
        let number = i32::from_ne_bytes(*rest.first_chunk().ok_or_else(too_short)?);
        return Err(io::Error::from_raw_os_error(-number));
    }
    Ok(rest.get(fixed_bytes..).ok_or_else(too_short)?.to_vec())
}

fn push(message: &mut Vec<u8>, kind: u16, value: &[u8]) {
    message.extend((4 + value.len() as u16).to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend(value);
    message.resize(message.len().next_multiple_of(4), 0);
}

/// The value of the first attribute of this kind.
fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let [a, b, c, d] = *attributes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes([c, d]) & NLA_TYPE_MASK == wanted {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

fn array<const N: usize>(attributes: &[u8], wanted: u16) -> Option<[u8; N]> {
    attribute(attributes, wanted)?.try_into().ok()
}
