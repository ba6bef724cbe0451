//! The network that a container names.

use alloc::format;
use alloc::string::String;

/// The parameters that choose a network.
pub const NETWORK_PARAMETERS: [&str; 2] = ["net", "network"];

/// The error for a container with several networks.
pub const ONE_NETWORK: &str = "Only a single network can be defined in Docker run";

/// Checks the name of a container's network.
///
/// # Errors
/// If the name is invalid, or the network cannot map ports.
pub fn check_network(name: &str, maps_ports: bool) -> Result<(), String> {
    // Such as `container:NAME`, which enters the network of another container.
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || !name.chars().all(valid) {
        return Err(format!("Unsupported Network mode: {}", name.escape_debug()));
    }
    if maps_ports && (name == "host" || name == "none") {
        return Err(String::from(
            "Port mappings are only supported for bridge and user-defined networks",
        ));
    }
    Ok(())
}
