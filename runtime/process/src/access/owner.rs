//! Decides which callers without an identity may use an insecure cluster: its owner, and those
//! that `--open_to` lists.
//!
//! The kernel reports the user of a client on this host. A task may run as the owner too, so such a
//! client must also be outside all tasks.

use super::tasks;
use crate::net::client_socket::client_socket;
use ipnet::IpNet;
use nix::unistd::{User, geteuid};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::OnceLock;
use tepui_http::secure::Arrival;

/// The prefix of a user in `--open_to`.
const USER: &str = "user:";

/// The maximum number of values of `--open_to`. Each new connection is compared with all of them.
const GRANTS_MAX: usize = 1_024;

const ROOT: u32 = 0;

/// The values of `--open_to`. Like the identity, they are global to the process.
static GRANTS: OnceLock<Vec<Grant>> = OnceLock::new();

/// A value of `--open_to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// All clients with these addresses.
    Range(IpNet),
    /// All processes on this host with this uid, including tasks.
    User(u32),
}

/// Why a text is not a [`Grant`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidGrant {
    /// The text has none of the forms.
    #[error("write an address, a range or a user, as in 10.0.0.7, 10.0.0.0/24 or user:ana")]
    Form,
    /// The name after `user:` is unknown.
    #[error("this host has no user '{0}': correct the name, or write the user's number")]
    User(String),
}

impl FromStr for Grant {
    type Err = InvalidGrant;

    fn from_str(text: &str) -> Result<Grant, InvalidGrant> {
        let text = text.trim();
        if let Some(name) = text.strip_prefix(USER) {
            let by_name = || Some(User::from_name(name).ok()??.uid.as_raw());
            let uid = name.parse().ok().or_else(by_name);
            let unknown = || InvalidGrant::User(name.to_owned());
            return uid.map(Grant::User).ok_or_else(unknown);
        }
        let range = match text.parse::<IpAddr>() {
            Ok(address) => IpNet::from(address.to_canonical()),
            Err(_) => text.parse().map_err(|_| InvalidGrant::Form)?,
        };
        Ok(Grant::Range(range))
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Grant::Range(range) => write!(f, "{range}"),
            Grant::User(uid) => write!(f, "{USER}{uid}"),
        }
    }
}

/// Why a process does not start with its `--open_to`.
#[derive(Debug, thiserror::Error)]
pub enum InvalidGrants {
    /// The list is too long.
    #[error("--open_to has more than {GRANTS_MAX} values: combine addresses into ranges")]
    TooMany,
    /// The process would listen on this address, but admit no other host.
    #[error(
        "cannot listen on {0} without an address in --open_to, because this cluster has no \
         authentication. List the addresses that may control it, including its own hosts, as in \
         --open_to=10.0.0.0/24 or TEPUI_OPEN_TO=10.0.0.0/24. Or create a secure cluster with \
         `tepui init`"
    )]
    NoRange(IpAddr),
}

/// Admits `grants` to the servers of this process, in addition to the owner. `ip` is the address
/// on which the process listens. Call this once.
///
/// # Errors
/// If there are too many grants, or an insecure process would listen beyond loopback without a
/// range.
pub fn open_to(grants: &[Grant], ip: IpAddr, is_secure: bool) -> Result<(), InvalidGrants> {
    if grants.len() > GRANTS_MAX {
        return Err(InvalidGrants::TooMany);
    }
    let has_range = grants.iter().any(|grant| matches!(grant, Grant::Range(_)));
    if !ip.to_canonical().is_loopback() && !has_range && !is_secure {
        return Err(InvalidGrants::NoRange(ip));
    }
    GRANTS.get_or_init(|| grants.to_vec());
    Ok(())
}

/// Checks that the client of a connection may use the cluster without an identity. Only the first
/// call for a connection asks the kernel.
///
/// # Errors
/// If the client is neither the owner nor within `--open_to`.
pub async fn admit(arrival: &Arrival) -> Result<(), NotAdmitted> {
    let grants = GRANTS.get().map_or(&[][..], Vec::as_slice);
    let deciding = || async {
        let decision = decide(grants, arrival.from, arrival.to).await;
        decision.map_err(|stranger| stranger.message(grants))
    };
    let admission = &arrival.findings.admission;
    let admitted = admission.get_or_init(deciding).await;
    admitted.clone().map_err(NotAdmitted)
}

/// The message for a client that is refused, with the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotAdmitted(pub String);

/// Why a client is refused.
#[derive(Debug, PartialEq, Eq)]
enum Stranger {
    Address(IpAddr),
    /// The kernel does not report the socket of a client on loopback.
    Unknown(IpAddr),
    User(u32),
    Task(u32),
}

impl Stranger {
    /// The cause and the remedy, for a process with these `grants`.
    fn message(&self, grants: &[Grant]) -> String {
        let (cause, grant) = match self {
            Stranger::Address(ip) => (format!("{ip} is not in --open_to"), ip.to_string()),
            Stranger::Unknown(ip) => (
                String::from("the kernel does not report the caller's user (sock_diag)"),
                ip.to_string(),
            ),
            Stranger::User(uid) => (
                format!("the caller is another user, with uid {uid}"),
                Grant::User(*uid).to_string(),
            ),
            Stranger::Task(uid) => (
                String::from("the caller runs in a task"),
                Grant::User(*uid).to_string(),
            ),
        };
        let setting = if grants.is_empty() {
            format!("--open_to={grant}")
        } else {
            // A flag with only this value would replace the list, and lock out the cluster's own
            // hosts. The list itself is not for strangers to read.
            format!("{grant} added to the list in --open_to")
        };
        format!(
            "Only its owner may use this cluster, and {cause}. To give the caller full control, \
             the owner can restart `tepui local`, or each component, with {setting}. To give it \
             only some permissions, create a secure cluster with `tepui init`."
        )
    }
}

async fn decide(grants: &[Grant], from: SocketAddr, to: SocketAddr) -> Result<(), Stranger> {
    let ip = from.ip().to_canonical();
    let has_address = |grant: &Grant| matches!(grant, Grant::Range(range) if range.contains(&ip));
    if grants.iter().any(has_address) {
        return Ok(());
    }
    let look_up = || match client_socket(from, to) {
        Ok(Some(socket)) => Ok(socket),
        _ if ip.is_loopback() => Err(Stranger::Unknown(ip)),
        _ => Err(Stranger::Address(ip)),
    };
    let socket = look_up()?;
    if grants.contains(&Grant::User(socket.uid)) {
        return Ok(());
    }
    if !is_owner(socket.uid) {
        return Err(Stranger::User(socket.uid));
    }
    match tasks::is_of_task(socket).await {
        Some(true) => Err(Stranger::Task(socket.uid)),
        Some(false) => Ok(()),
        // The kernel hides some processes of the owner, such as sshd with a forwarded port. But a
        // task must not pass by closing its socket during the search.
        None => look_up().map(drop),
    }
}

/// Whether `uid` is root, the user of this process, or the user who started it with `sudo`.
fn is_owner(uid: u32) -> bool {
    let is_of_sudo = || std::env::var("SUDO_UID").is_ok_and(|text| text.parse() == Ok(uid));
    uid == ROOT || uid == geteuid().as_raw() || is_of_sudo()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_is_an_address_a_range_or_a_user() {
        for (text, shown) in [
            ("10.0.0.7", "10.0.0.7/32"),
            (" 10.0.0.0/24", "10.0.0.0/24"),
            ("::ffff:10.0.0.7", "10.0.0.7/32"),
            ("fd00::/8", "fd00::/8"),
            ("user:root", "user:0"),
            ("user:4711", "user:4711"),
        ] {
            let grant: Grant = text.parse().unwrap();
            assert_eq!(grant.to_string(), shown);
            assert_eq!(shown.parse(), Ok(grant));
        }
        for text in ["", "all", "10.0.0.0/33", "10.0.0.7:5050"] {
            assert_eq!(text.parse::<Grant>(), Err(InvalidGrant::Form), "{text}");
        }
        for name in ["", "-1", "no such user"] {
            let unknown = InvalidGrant::User(name.to_owned());
            assert_eq!(format!("user:{name}").parse::<Grant>(), Err(unknown));
        }
    }

    #[tokio::test]
    async fn a_client_on_another_host_needs_a_range() {
        let from: SocketAddr = "[::ffff:192.0.2.7]:40000".parse().unwrap();
        let to = "[::ffff:192.0.2.1]:5050".parse().unwrap();
        let decide = async |grant: &str| decide(&[grant.parse().unwrap()], from, to).await;
        assert_eq!(decide("192.0.2.0/29").await, Ok(()));
        for grant in ["192.0.2.0/30", "user:root", "::/0"] {
            let stranger = Stranger::Address(from.ip().to_canonical());
            assert_eq!(decide(grant).await, Err(stranger), "{grant}");
        }
    }

    #[tokio::test]
    async fn a_closed_socket_is_not_taken_for_one_of_root() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let client = std::net::TcpStream::connect(to).unwrap();
        let (_server, from) = listener.accept().unwrap();
        assert_eq!(decide(&[], from, to).await, Ok(()));
        drop(client);
        let stranger = Stranger::Unknown(from.ip());
        assert_eq!(decide(&[], from, to).await, Err(stranger));
    }
}
