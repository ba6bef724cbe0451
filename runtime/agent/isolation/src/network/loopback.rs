//! Brings up the loopback interface of a new network namespace.

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use rustix::net::{recv, send, socket_with};
use std::io;

/// The lengths of the netlink header and of the whole message.
const HEADER_BYTES: u32 = 16;
const MESSAGE_BYTES: u32 = 32;

/// `NEW_LINK` is the netlink message type `RTM_NEWLINK`, which changes an interface.
/// `REQUEST_WITH_ANSWER` contains the netlink flags for a request that the kernel must acknowledge.
const NEW_LINK: u16 = 16;
const REQUEST_WITH_ANSWER: u16 = 0x1 | 0x4;

/// The kernel always gives the loopback interface this number.
const LOOPBACK: u32 = 1;

/// `IFF_UP`: the interface is up.
const UP: u32 = 1;

/// Brings up the loopback interface in this thread's network namespace.
///
/// # Errors
/// If the kernel rejects the request.
pub fn up() -> io::Result<()> {
    let flags = SocketFlags::CLOEXEC;
    // The default netlink protocol, `NETLINK_ROUTE`, manages interfaces and routes.
    let kernel = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None)?;
    send(&kernel, &request(), SendFlags::empty())?;
    let mut answer = [0; 1_024];
    let (length, _) = recv(&kernel, &mut answer, RecvFlags::empty())?;
    result(&answer[..length.min(answer.len())])
}

fn request() -> Vec<u8> {
    let mut message = Vec::new();
    message.extend(MESSAGE_BYTES.to_ne_bytes());
    message.extend(NEW_LINK.to_ne_bytes());
    message.extend(REQUEST_WITH_ANSWER.to_ne_bytes());
    // The netlink header's sequence number and port ID, both of which are zero.
    message.extend([0; 8]);
    // Leave the address family and the device type unspecified (zero).
    message.extend([0; 4]);
    message.extend(LOOPBACK.to_ne_bytes());
    // Set the interface's `UP` flag. The first value contains the new flags, and the second is the
    // mask of the flags to change.
    message.extend(UP.to_ne_bytes());
    message.extend(UP.to_ne_bytes());
    message
}

/// Parses the kernel's reply: a header, followed by a negative errno or 0.
fn result(answer: &[u8]) -> io::Result<()> {
    let number = answer
        .get(HEADER_BYTES as usize..)
        .and_then(|rest| rest.first_chunk());
    match number.map(|number| i32::from_ne_bytes(*number)) {
        Some(0) => Ok(()),
        Some(error) => Err(io::Error::from_raw_os_error(-error)),
        None => Err(io::Error::other("the kernel's answer is too short")),
    }
}
