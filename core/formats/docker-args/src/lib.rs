//! Checks what a task requests of Docker Engine: its image, its network and its `parameters`.
//!
//! Agents apply these rules when they start a container. Schedulers and the simulator apply the
//! same rules when they read a definition.
#![no_std]

extern crate alloc;

mod error;
mod image;
mod network;
mod parameter;

pub use error::Error;
pub use image::full_image_name;
pub use network::{NETWORK_PARAMETERS, ONE_NETWORK, check_network};
pub use parameter::Parameter;

use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// Returns the reasons why every agent would reject a container with this image and these
/// parameters, regardless of its flags.
#[must_use]
pub fn obstacles(image: &str, parameters: &[(String, String)], maps_ports: bool) -> Vec<String> {
    let mut obstacles = Vec::new();
    if let Err(error) = full_image_name(image) {
        obstacles.push(error.to_string());
    }
    let is_network = |key: &str| NETWORK_PARAMETERS.contains(&key);
    if parameters.iter().filter(|(key, _)| is_network(key)).count() > 1 {
        obstacles.push(String::from(ONE_NETWORK));
    }
    for (key, value) in parameters {
        if is_network(key)
            && let Err(why) = check_network(value, maps_ports)
        {
            obstacles.push(parameter::not_allowed(key, value, why.to_string()).to_string());
        } else if let Err(why) = Parameter::parse(key, value, None) {
            obstacles.push(why.to_string());
        }
    }
    obstacles
}
