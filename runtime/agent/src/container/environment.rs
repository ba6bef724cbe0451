//! Builds the environment variables of executors and tasks, as Mesos sets them.

use super::settings::Settings;
use super::token::Claims;
use std::collections::BTreeMap;
use std::path::Path;
use tepui_core::agent::ContainerLaunch;
use tepui_mesos::duration;

/// The environment variable that marks every process of a container with the container's id.
pub(super) const MARK: &str = "TEPUI_CONTAINER_ID";

/// The marker of a container: a `NAME=value` entry in the environment of all its processes.
#[must_use]
pub(super) fn mark(id: &str) -> String {
    format!("{MARK}={id}")
}

/// The default search path for programs, as in Mesos.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The base environment of every executor and task. It contains `PATH`, the bind address if the
/// agent's own environment sets one, and the operator's variables in `given`, which take
/// precedence.
#[must_use]
pub fn of_all(given: &BTreeMap<String, String>) -> Vec<(String, String)> {
    let mut variables = BTreeMap::from([(String::from("PATH"), String::from(PATH))]);
    if let Ok(ip) = std::env::var("LIBPROCESS_IP") {
        variables.insert(String::from("LIBPROCESS_IP"), ip);
    }
    variables.extend(given.clone());
    variables.into_iter().collect()
}

/// The variables of one executor.
pub(super) fn of_executor(
    launch: &ContainerLaunch,
    settings: &Settings,
    sandbox: &Path,
) -> Vec<(&'static str, String)> {
    let sandbox = sandbox.display().to_string();
    let grace = launch
        .executor
        .shutdown_grace
        .unwrap_or(settings.shutdown_grace);
    let mut variables = vec![
        ("LIBPROCESS_PORT", String::from("0")),
        ("MESOS_FRAMEWORK_ID", launch.framework_id.to_string()),
        ("MESOS_EXECUTOR_ID", launch.executor_id.to_string()),
        ("MESOS_SLAVE_ID", launch.agent_id.to_string()),
        ("MESOS_AGENT_ID", launch.agent_id.to_string()),
        ("MESOS_SLAVE_PID", format!("slave(1)@{}", settings.endpoint)),
        ("MESOS_AGENT_ENDPOINT", settings.endpoint.clone()),
        ("MESOS_DIRECTORY", sandbox.clone()),
        ("MESOS_SANDBOX", sandbox),
        ("MESOS_CHECKPOINT", u8::from(launch.checkpoint).to_string()),
        ("MESOS_HTTP_COMMAND_EXECUTOR", String::from("0")),
        (
            "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD",
            duration::format(grace),
        ),
    ];
    if launch.checkpoint {
        let recovery = duration::format(settings.recovery_timeout);
        let backoff = duration::format(settings.reregistration_timeout);
        variables.push(("MESOS_RECOVERY_TIMEOUT", recovery));
        variables.push(("MESOS_SUBSCRIPTION_BACKOFF_MAX", backoff));
    }
    let allocated = launch
        .resources
        .iter()
        .chain(launch.executor.resources.iter());
    let task = launch.task.iter().flat_map(|task| task.resources.iter());
    let role = allocated
        .chain(task)
        .find_map(|item| item.kind.allocation.as_ref());
    if let Some(role) = role {
        variables.push(("MESOS_ALLOCATION_ROLE", role.to_string()));
    }
    variables
}

/// The environment variable that holds a custom executor's authentication token. `None` in an
/// insecure cluster.
pub(super) fn token_of(
    launch: &ContainerLaunch,
    settings: &Settings,
) -> Option<(&'static str, String)> {
    tepui_http::secure::is_on().then_some(())?;
    let token = settings.executor_key.sign(&Claims {
        cid: launch.container_id.to_string(),
        eid: launch.executor_id.to_string(),
        fid: launch.framework_id.to_string(),
    });
    Some(("MESOS_EXECUTOR_AUTHENTICATION_TOKEN", token))
}
