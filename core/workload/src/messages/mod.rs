//! Mesos' v1 messages, for the fields that the core's model does not contain.
//!
//! Agents read containers, files and health checks from `TaskInfo::verbatim`, and custom executors
//! receive it as it is.

mod container;
mod resources;
mod secrets;
mod task;

pub(crate) use task::task;

use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::model::TaskStatus;
use tepui_mesos_v1::{protobuf, v1};

/// The IP addresses of the task's container. Only some statuses contain them, such as the first
/// `TASK_RUNNING`, so an empty result must not replace an earlier one.
#[must_use]
pub fn ip_addresses(status: &TaskStatus) -> Vec<String> {
    // Statuses that a master creates have no encoded message.
    let Ok(message) = protobuf::decode::<v1::TaskStatus>(&status.verbatim) else {
        return Vec::new();
    };
    let container = message.container_status.unwrap_or_default();
    let networks = container.network_infos.into_iter();
    let addresses = networks.flat_map(|network| network.ip_addresses);
    addresses.filter_map(|one| one.ip_address).collect()
}

fn text(value: &str) -> Option<String> {
    Some(String::from(value))
}

fn label(key: &str, value: Option<&str>) -> v1::Label {
    v1::Label {
        key: text(key),
        value: value.map(String::from),
    }
}

/// The labels of these keys and values.
fn pairs<'a, T: AsRef<str> + 'a>(pairs: impl Iterator<Item = (&'a T, &'a T)>) -> Vec<v1::Label> {
    let pair = |(key, value): (&T, &T)| label(key.as_ref(), Some(value.as_ref()));
    pairs.map(pair).collect()
}

/// An empty list is left out.
fn labels(labels: Vec<v1::Label>) -> Option<v1::Labels> {
    (!labels.is_empty()).then_some(v1::Labels { labels })
}

fn volume(container_path: &str, read_only: bool) -> v1::Volume {
    v1::Volume {
        mode: Some(match read_only {
            true => v1::volume::Mode::Ro,
            false => v1::volume::Mode::Rw,
        }),
        container_path: text(container_path),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests;
