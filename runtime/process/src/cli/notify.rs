//! Reports to systemd that a service has started.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Sends `READY=1` to `$NOTIFY_SOCKET`, if that is set. Call this when the process listens, and do
/// not wait for a leader: the other masters may be down, or may start only after this one.
pub fn ready() {
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET")
        && let Err(error) = send(&socket)
    {
        tracing::warn!(%error, "cannot report the start to NOTIFY_SOCKET");
    }
}

fn send(socket: &OsStr) -> io::Result<usize> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_reaches_a_path_and_an_abstract_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify").display().to_string();
        for (address, variable) in [
            (SocketAddr::from_pathname(&path), path.clone()),
            (SocketAddr::from_abstract_name(&path), format!("@{path}")),
        ] {
            let manager = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
            send(variable.as_ref()).unwrap();
            let mut bytes = [0; 16];
            let length = manager.recv(&mut bytes).unwrap();
            assert_eq!(&bytes[..length], b"READY=1");
        }
    }
}
