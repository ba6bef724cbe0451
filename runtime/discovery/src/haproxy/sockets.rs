//! Reads this host's established TCP connections from `/proc`.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

const ESTABLISHED: &str = "01";

#[derive(Debug, PartialEq, Eq)]
pub struct Socket {
    pub peer: SocketAddr,
    /// How often the oldest unacknowledged data has been sent again.
    pub retransmissions: u32,
}

pub async fn established() -> Vec<Socket> {
    let read = || {
        let files = ["/proc/net/tcp", "/proc/net/tcp6"].map(File::open);
        let readers = files.into_iter().flatten().map(BufReader::new);
        let lines = readers.flat_map(|reader| reader.lines().map_while(Result::ok));
        Vec::from_iter(lines.filter_map(|line| parse(&line)))
    };
    // With many connections, the kernel takes long to list them.
    tepui_spawn::spawn_blocking(read).await.unwrap_or_default()
}

fn parse(line: &str) -> Option<Socket> {
    let [_, _, peer, ESTABLISHED, _, _, retransmissions, ..] =
        Vec::from_iter(line.split_whitespace())[..]
    else {
        return None;
    };
    let (ip, port) = peer.split_once(':')?;
    // The kernel prints each 32 bits of an address as a number in the host's byte order.
    let mut bytes = Vec::new();
    for start in (0..ip.len()).step_by(8) {
        let number = u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?;
        bytes.extend(number.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    Some(Socket {
        peer: SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?),
        retransmissions: u32::from_str_radix(retransmissions, 16).ok()?,
    })
}

#[tokio::test]
async fn an_open_connection_is_listed() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let peer = listener.local_addr().unwrap();
    let _stream = std::net::TcpStream::connect(peer).unwrap();
    let expected = Socket {
        peer,
        retransmissions: 0,
    };
    assert!(established().await.contains(&expected));
}
