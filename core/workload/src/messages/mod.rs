//! Mesos' v1 messages, for the fields that the core's model does not contain.
//!
//! Agents read containers, files and health checks from `TaskInfo::verbatim`, and custom executors
//! receive it as it is.

mod container;
mod group;
mod options;
mod resources;
mod secrets;
mod task;
mod volumes;

pub(crate) use group::{group_executor, nest};
pub(crate) use options::rlimit_type;
pub(crate) use task::task;
pub(crate) use volumes::{has_volumes, references, volume_options};

use crate::CheckResult;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::model::{FrameworkInfo, TaskStatus};
use tepui_core::resources::Role;
use tepui_mesos_v1::{protobuf, v1};

/// The IP addresses of the task's container. Only some statuses contain them, such as the first
/// `TASK_RUNNING`, so an empty result must not replace an earlier one.
#[must_use]
pub fn ip_addresses(status: &TaskStatus) -> Vec<String> {
    // A status that a master has created has no encoded message, and so has no IP addresses.
    let Ok(message) = protobuf::decode::<v1::TaskStatus>(&status.verbatim) else {
        return Vec::new();
    };
    let container = message.container_status.unwrap_or_default();
    let networks = container.network_infos.into_iter();
    let addresses = networks.flat_map(|network| network.ip_addresses);
    addresses.filter_map(|one| one.ip_address).collect()
}

/// Whether the task has ended by SIGKILL, because it did not exit within its grace period. Agents
/// before release 0.4.0 do not report that.
#[must_use]
pub fn needed_sigkill(status: &TaskStatus) -> bool {
    container_status(status).is_some_and(|container| container.needed_sigkill == Some(true))
}

/// The paths that the task's image declares as `VOLUME`, and at which nothing is mounted. Only
/// `TASK_RUNNING` contains them.
#[must_use]
pub fn uncovered_volumes(status: &TaskStatus) -> Vec<String> {
    container_status(status).map_or_else(Vec::new, |container| container.uncovered_volumes)
}

fn container_status(status: &TaskStatus) -> Option<v1::ContainerStatus> {
    let message = protobuf::decode::<v1::TaskStatus>(&status.verbatim).ok()?;
    message.container_status.map(|container| *container)
}

/// The result of the task's check. The outer `None` stands for a status that is not about the
/// check, and the inner one for a check that has not run yet or has timed out.
#[must_use]
pub fn check_result(status: &TaskStatus) -> Option<Option<CheckResult>> {
    let message = protobuf::decode::<v1::TaskStatus>(&status.verbatim).ok()?;
    let seen = message.check_status?;
    let http = seen
        .http
        .as_ref()
        .and_then(|own| own.status_code.map(CheckResult::Http));
    let tcp = seen
        .tcp
        .as_ref()
        .and_then(|own| own.succeeded.map(CheckResult::Tcp));
    let command = seen
        .command
        .as_ref()
        .and_then(|own| own.exit_code.map(CheckResult::Command));
    Some(http.or(tcp).or(command))
}

/// Returns the framework's description with `roles` added. The framework must not have any of these
/// roles yet.
#[must_use]
pub fn with_roles(info: &FrameworkInfo, roles: &[Role]) -> FrameworkInfo {
    let mut out = info.clone();
    out.roles.extend_from_slice(roles);
    if !info.verbatim.is_empty() {
        // Append a second encoded message with the new roles: when protobuf decodes concatenated
        // messages, it concatenates their repeated fields. This avoids decoding the original
        // message, for which a flight recording contains only a placeholder.
        let more = protobuf::encode(&v1::FrameworkInfo {
            roles: roles.iter().map(|role| role.as_str().into()).collect(),
            ..Default::default()
        });
        out.verbatim = [&info.verbatim[..], &more].concat().into();
    }
    out
}

/// Returns the framework's description with the capability `REGION_AWARE`.
///
/// A scheduler adds it only after a master has named its region. Without that, the scheduler could
/// not keep work out of other regions.
#[must_use]
pub fn with_other_regions(info: &FrameworkInfo) -> FrameworkInfo {
    use v1::framework_info::{Capability, capability};
    let mut out = info.clone();
    out.capabilities.region_aware = true;
    if !info.verbatim.is_empty() {
        let more = protobuf::encode(&v1::FrameworkInfo {
            capabilities: alloc::vec![Capability {
                r#type: Some(capability::Type::RegionAware),
            }],
            ..Default::default()
        });
        out.verbatim = [&info.verbatim[..], &more].concat().into();
    }
    out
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

/// Converts key-value pairs to `Label` messages of the v1 API.
fn pairs<'a, T: AsRef<str> + 'a>(pairs: impl Iterator<Item = (&'a T, &'a T)>) -> Vec<v1::Label> {
    let pair = |(key, value): (&T, &T)| label(key.as_ref(), Some(value.as_ref()));
    pairs.map(pair).collect()
}

/// Wraps labels in their message, or returns `None` for an empty list.
fn labels(labels: Vec<v1::Label>) -> Option<v1::Labels> {
    (!labels.is_empty()).then_some(v1::Labels { labels })
}

fn volume(container_path: &str, read_only: bool) -> v1::Volume {
    v1::Volume {
        mode: Some(if read_only {
            v1::volume::Mode::Ro
        } else {
            v1::volume::Mode::Rw
        }),
        container_path: text(container_path),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests;
