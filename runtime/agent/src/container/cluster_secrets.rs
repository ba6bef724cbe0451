//! Fetches the values of secrets from the masters, just before a container starts.
//!
//! The values are inserted only into the decoded task description in memory, which is never stored.

use super::kind::{self, Kind};
use super::launch::Containers;
use super::sealed;
use super::stop::{DESTROYED, Stop};
use axum::http::StatusCode;
use std::time::Duration;
use tepui_core::agent::ContainerLaunch;
use tepui_core::ids::TaskId;
use tepui_core::model::{Reason, TaskInfo, Termination};
use tepui_http::cluster;
use tepui_mesos::secrets::{Secrets, name_of, names};
use tepui_mesos::v1;
use tepui_security::secrets::{FETCH, Fetch, Values};
use tokio::time::Instant;

/// How long a starting container waits for a leading master to provide its secrets.
const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);

/// The longest `NAME=VALUE` that Linux passes to a program.
const VARIABLE_BYTES_MAX: usize = 128 * 1024 - 1;

const NEW_LEADER: &str = "cannot get its secrets: the leader has changed since the launch";

/// If a start failed with `error` because it was interrupted, returns the reason to report its
/// tasks as dropped instead of failed.
pub(crate) fn interruption(error: &str) -> Option<Termination> {
    (error == NEW_LEADER).then(|| Termination::new(Reason::MasterDisconnected, error))
}

impl Containers {
    /// The description of a task that is about to start, with the values of its secrets.
    ///
    /// # Errors
    /// If the description is invalid, or the leader does not send the values.
    pub(crate) async fn with_secrets(
        &self,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        stop: &Stop,
    ) -> Result<v1::TaskInfo, String> {
        let mut described = kind::described(task)?;
        let task_id = Some(&task.task_id);
        let login = pull_secret(&mut described.container).and_then(|own| own.reference.clone());
        if self.resolve(launch, task_id, &mut described, stop).await? {
            check_variables(described.command.as_ref())?;
        }
        name_pull_secret(&mut described.container, login);
        sealed::open(&mut described)?;
        Ok(described)
    }

    /// The description of a task that a previous agent started. Secrets are resolved only for the
    /// task's checks, because the task itself is already running.
    ///
    /// # Errors
    /// If the description is invalid.
    pub(crate) async fn with_secrets_of_checks(
        &self,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        stop: &Stop,
    ) -> Result<v1::TaskInfo, String> {
        let mut described = kind::described(task)?;
        let health = (described.health_check.as_mut()).and_then(|one| one.command.as_mut());
        let check =
            (described.check.as_mut()).and_then(|one| one.command.as_mut()?.command.as_mut());
        for command in [health, check].into_iter().flatten() {
            let task_id = Some(&task.task_id);
            if let Err(why) = self.resolve(launch, task_id, command, stop).await {
                tracing::warn!(task_id = %task.task_id, "a check runs without its secrets: {why}");
            }
            // Drop the variables whose secrets could not be resolved, instead of failing the
            // running task. The check then inherits the task's variables with the same names.
            if let Some(environment) = &mut command.environment {
                (environment.variables).retain_mut(|one| names(&mut one.secret).is_empty());
            }
        }
        Ok(described)
    }

    /// The [`Kind`] of an executor's container, with the values of its secrets filled in.
    pub(super) async fn kind_with_secrets(
        &self,
        launch: &ContainerLaunch,
        stop: &Stop,
    ) -> Result<Kind, String> {
        let Ok(mut executor) = kind::described_executor(launch) else {
            return Ok(Kind::of(launch));
        };
        let login = pull_secret(&mut executor.container).and_then(|own| own.reference.clone());
        if self.resolve(launch, None, &mut executor, stop).await? {
            check_variables(executor.command.as_ref())?;
        }
        name_pull_secret(&mut executor.container, login);
        Ok(Kind::of_executor(launch, Ok(executor)))
    }

    /// Fills in the values of secrets, and returns whether the cluster had any of them. A missing
    /// secret stays a reference, and is reported later by the code that needs its value.
    async fn resolve(
        &self,
        launch: &ContainerLaunch,
        task_id: Option<&TaskId>,
        info: &mut impl Secrets,
        stop: &Stop,
    ) -> Result<bool, String> {
        let names = names(info);
        if names.is_empty() {
            return Ok(false);
        }
        let wanted = Fetch {
            agent_id: launch.agent_id.clone(),
            framework_id: launch.framework_id.clone(),
            executor_id: launch.executor_id.clone(),
            task_id: task_id.cloned(),
            names,
        };
        let values = tokio::select! {
            values = self.fetch_secrets(&wanted) => values,
            () = stop.requested() => return Err(String::from(DESTROYED)),
        };
        let values = values.map_err(|why| match why == NEW_LEADER {
            true => why,
            false => format!("cannot get its secrets: {why}"),
        })?;
        info.each(&mut |secret| {
            let name = secret.reference.as_ref().map(name_of);
            if let Some(value) = name.and_then(|name| values.get(&name)) {
                *secret = sealed::secret_with(value.0.clone());
            }
        });
        Ok(!values.is_empty())
    }

    async fn fetch_secrets(&self, wanted: &Fetch) -> Result<Values, String> {
        let body = serde_json::to_vec(wanted).expect("the request serializes to JSON");
        let end = Instant::now() + TIMEOUT;
        loop {
            // Ask the master that the agent currently uses. If the leader changes, the agent's own
            // detection finds the new one.
            let answer = match self.settings().masters.called() {
                Some(master) => cluster::post(&master, FETCH, &body)
                    .await
                    .map_err(|error| error.to_string()),
                None => Err(String::from("no master was found")),
            };
            let why = match answer {
                Ok(answer) if answer.status.is_success() => {
                    // Do not include the parser's error, which could quote a secret.
                    let values = serde_json::from_slice(&answer.body);
                    return values.map_err(|_| String::from("the leader's answer is invalid"));
                }
                Ok(answer) if answer.status == StatusCode::GONE => {
                    return Err(NEW_LEADER.into());
                }
                Ok(answer) => {
                    let why = answer.excerpt();
                    if answer.status.is_client_error() {
                        return Err(why);
                    }
                    why
                }
                Err(why) => why,
            };
            if Instant::now() >= end {
                return Err(why);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn pull_secret(container: &mut Option<Box<v1::ContainerInfo>>) -> Option<&mut v1::Secret> {
    let image = container.as_mut()?.mesos.as_mut()?.image.as_mut()?;
    image.docker.as_mut()?.config.as_mut()
}

/// Gives the pull secret its name back, beside its value. The cluster keeps its copies of a private
/// image under that name.
fn name_pull_secret(
    container: &mut Option<Box<v1::ContainerInfo>>,
    name: Option<v1::secret::Reference>,
) {
    if let Some(secret) = pull_secret(container) {
        secret.reference = name;
    }
}

/// Rejects secrets that cannot be environment variables. Otherwise a binary value would reach the
/// task corrupted, or appear in a launch error.
fn check_variables(command: Option<&v1::CommandInfo>) -> Result<(), String> {
    let environment = command.and_then(|command| command.environment.as_ref());
    for variable in environment.iter().flat_map(|all| &all.variables) {
        let value = variable.secret.as_ref().and_then(|one| one.value.as_ref());
        let data = value.and_then(|value| value.data.as_deref());
        let name = variable.name.as_deref().unwrap_or_default();
        let is_usable = |data: &[u8]| {
            let fits = name.len() + 1 + data.len() <= VARIABLE_BYTES_MAX;
            fits && !data.contains(&0) && str::from_utf8(data).is_ok()
        };
        if !data.is_none_or(is_usable) {
            return Err(format!(
                "the secret in the variable {name} must be UTF-8 without NUL, and shorter than \
                 128 KiB: use it as a file"
            ));
        }
    }
    Ok(())
}
