//! Finds free ports for processes that start listening only some time later.

use std::io::{self, Read};
use std::net::{TcpListener, TcpStream};

/// Returns distinct free ports that the kernel will not assign to another process for a minute.
///
/// A port that is merely free could be assigned to another process before its intended user listens
/// on it. To prevent that, each port first accepts a short connection, which leaves it in
/// TIME_WAIT. The kernel does not assign such a port automatically, but a server can still bind to
/// it explicitly.
///
/// # Errors
/// When there are not enough free ports.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    (0..count).map(|_| free_port()).collect()
}

fn free_port() -> io::Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let mut client = TcpStream::connect(address)?;
    // Close the listener's side first, because the side that closes first is the one that enters
    // TIME_WAIT.
    drop(listener.accept()?);
    client.read_to_end(&mut Vec::new())?;
    Ok(address.port())
}

#[cfg(test)]
mod tests {
    use super::free_ports;
    use crate::network::Network;
    use std::fs;
    use std::net::TcpListener;

    #[test]
    fn no_other_process_is_given_a_free_port() {
        let network = match Network::new() {
            Ok(network) => network,
            Err(error) => {
                return tepui_needs::skip(format!("needs root and the program ip: {error}"));
            }
        };
        let tried = network.hub().enter(|| {
            fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40003")?;
            let port = free_ports(1)?[0];
            let given: Vec<_> = (0..4)
                .map_while(|_| TcpListener::bind("127.0.0.1:0").ok())
                .collect();
            assert_eq!(given.len(), 3, "all other ports");
            TcpListener::bind(("127.0.0.1", port))?;
            Ok(())
        });
        tried.unwrap();
    }
}
