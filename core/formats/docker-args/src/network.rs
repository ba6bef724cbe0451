//! Validates the network that a Docker container asks to join.

use crate::Error;

/// The parameters of `docker run` that select the container's network.
pub const NETWORK_PARAMETERS: [&str; 2] = ["net", "network"];

/// The error for a container with several networks.
pub const ONE_NETWORK: &str = "Only a single network can be defined in Docker run";

/// Checks the name of a container's network.
///
/// # Errors
/// If the name is invalid, or the network cannot map ports.
pub fn check_network(name: &str, maps_ports: bool) -> Result<(), Error> {
    // Reject modes such as `container:NAME`, which joins the network of another container.
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || !name.chars().all(valid) {
        return Err(Error::UnsupportedNetwork { name: name.into() });
    }
    if maps_ports && (name == "host" || name == "none") {
        return Err(Error::PortMappingsUnsupported);
    }
    Ok(())
}
