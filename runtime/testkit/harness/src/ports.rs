//! Free ports for processes that listen only some time after they were chosen.

use std::io::{self, Read};
use std::net::{TcpListener, TcpStream};

/// Different ports that are free now, and that the kernel gives to no other process for a minute.
///
/// A port that was only free could go to any other process, before the one that it is meant for
/// listens. So each port serves a short connection first: while the kernel remembers a connection
/// that has ended, it does not hand out its port, but a server that names the port may listen.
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
    // The kernel remembers the connection at the side that closes it first.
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
                return tepui_check::skip(format!("needs root and the program ip: {error}"));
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
