//! Connects to a host that has several addresses, of which some may not work (RFC 8305).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tepui_spawn::SpawnBoxed;
use tokio::net::{TcpStream, ToSocketAddrs, lookup_host};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The maximum number of a host's addresses that are tried.
const ADDRESSES_MAX: usize = 16;
/// How long a connection attempt runs before the next address is tried in parallel.
const HEAD_START: Duration = Duration::from_millis(250);

/// Connects to the address of `host` that answers first. The caller sets the time limit.
///
/// # Errors
/// When the name has no address, or all of them refuse.
pub async fn dial(host: impl ToSocketAddrs) -> io::Result<TcpStream> {
    race(alternate(lookup_host(host).await?.collect())).await
}

/// Alternates IPv6 and IPv4, because a whole family may be unreachable. The resolver's first
/// address stays first.
fn alternate(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let preferred = addresses.first().map(SocketAddr::is_ipv6);
    let mut counts = [0_usize; 2];
    let mut numbered: Vec<_> = addresses
        .into_iter()
        .map(|address| {
            let family = usize::from(Some(address.is_ipv6()) != preferred);
            counts[family] += 1;
            ((counts[family], family), address)
        })
        .collect();
    numbered.sort_by_key(|(turn, _)| *turn);
    let first = numbered.into_iter().take(ADDRESSES_MAX);
    first.map(|(_, address)| address).collect()
}

async fn race(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    // A single address, the usual case, needs no spawned task.
    if let [only] = addresses[..] {
        return TcpStream::connect(only).await;
    }
    let mut waiting = addresses.into_iter();
    // Dropping the set cancels the slower attempts.
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::other("its name has no address");
    loop {
        if let Some(address) = waiting.next() {
            attempts.spawn_boxed(TcpStream::connect(address));
        }
        let ended = tokio::select! {
            ended = attempts.join_next() => ended,
            () = sleep(HEAD_START), if waiting.len() > 0 => continue,
        };
        let Some(ended) = ended else {
            return Err(failure);
        };
        match ended.map_err(io::Error::other)? {
            Ok(stream) => return Ok(stream),
            Err(error) => failure = error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::timeout;

    #[test]
    fn both_families_are_tried_however_many_addresses_one_has() {
        let six = |port| SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], port));
        let four = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let order = alternate((1..40).map(six).chain([four(1), four(2)]).collect());
        assert_eq!(order.len(), ADDRESSES_MAX);
        let expected = [six(1), four(1), six(2), four(2), six(3), six(4)];
        assert_eq!(order[..6], expected);
    }

    #[tokio::test]
    async fn silent_and_closed_addresses_do_not_hide_one_that_works() {
        let bound = || {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            let address = socket.local_addr().unwrap();
            (socket, address)
        };
        // Simulate an unresponsive address: the kernel drops connection requests to a listener
        // whose queue is full.
        let (socket, silent) = bound();
        let _listener = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();
        let (_socket, closed) = bound();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();

        let addresses = [silent, closed, closed, silent, closed, open];
        let stream = timeout(Duration::from_secs(60), dial(&addresses[..])).await;
        assert_eq!(stream.unwrap().unwrap().peer_addr().unwrap(), open);
        let error = dial(&[closed, closed][..]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert!(race(Vec::new()).await.is_err());
    }
}
