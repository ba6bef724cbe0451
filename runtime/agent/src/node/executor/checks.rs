//! Mesos' checks and health checks of an executor's tasks: by a command, over HTTP or by a TCP
//! connection.

use crate::container::launch::Containers;
use crate::container::own::TaskContainer;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::executor::{CheckKind, CheckPolicy, CommandExecutor, HealthPolicy, Input, Watch};
use tepui_core::ids::TaskId;
use tepui_core::model::CommandInfo;
use tepui_mesos::convert::task::command_to_core;
use tepui_mesos::convert::{ids, time};
use tepui_mesos::protobuf;
use tepui_mesos::v1::{self, check_info, check_status_info, network_info};
use tepui_process::driver::Handle;
use tepui_process::http::client;

/// The maximum number of failed health checks whose causes are written to a task's `stderr`. These
/// lines count towards the task's disk quota.
const CAUSES_MAX: usize = 100;

/// The maximum length of the message that explains why a check failed, in characters. Longer
/// messages are truncated.
const CAUSE_CHARS_MAX: usize = 500;

/// What one check does.
#[derive(Clone, Debug)]
enum CheckMethod {
    Command(Box<CommandInfo>),
    Http {
        address: String,
        path: String,
        statuses: Vec<u32>,
    },
    Tcp {
        address: String,
    },
}

/// The result of running a task's check once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seen {
    Exited(i32),
    Answered(u16),
    Connected(bool),
    Nothing,
}

/// A task with checks.
#[derive(Debug)]
struct Watched {
    task_id: TaskId,
    container: TaskContainer,
    health: Option<(CheckMethod, Duration)>,
    check: Option<(CheckMethod, Duration)>,
    causes: Mutex<Causes>,
}

/// Tracks the messages about failed health checks that were written to a task's `stderr`: the last
/// cause, and a count.
#[derive(Debug, Default)]
struct Causes {
    last: String,
    count: usize,
}

/// Runs the checks of an executor's tasks.
#[derive(Clone, Debug)]
pub struct Checks {
    containers: Containers,
    node: Handle<CommandExecutor>,
    table: Arc<Mutex<BTreeMap<TaskId, Arc<Watched>>>>,
}

impl Checks {
    /// Creates the check runner for the executor `node`. It starts without any tasks to check.
    #[must_use]
    pub fn new(containers: Containers, node: Handle<CommandExecutor>) -> Checks {
        Checks {
            containers,
            node,
            table: Arc::default(),
        }
    }

    fn table(&self) -> MutexGuard<'_, BTreeMap<TaskId, Arc<Watched>>> {
        self.table.lock()
    }

    /// Stores the checks of a task whose container was started. Returns how to schedule them, if
    /// there are any.
    #[must_use]
    pub fn enter(
        &self,
        task_id: &TaskId,
        info: &v1::TaskInfo,
        container: &TaskContainer,
    ) -> Option<Watch> {
        let check = info.check.as_deref();
        let of_image = self.containers.check_of_image(info, container);
        let health = of_image.as_ref().or(info.health_check.as_deref());
        let watched = Watched {
            task_id: task_id.clone(),
            container: container.clone(),
            health: health.and_then(|info| Some((of_health(info)?, timeout(info.timeout_seconds)))),
            check: check.and_then(|info| Some((of_check(info)?, timeout(info.timeout_seconds)))),
            causes: Mutex::default(),
        };
        let watch = Watch {
            health: match health {
                Some(used) if watched.health.is_some() => {
                    // An image may check only once a minute, which would delay each start.
                    let own = of_image.as_ref().and(info.health_check.as_deref());
                    Some(health_policy(used, own))
                }
                _ => None,
            },
            check: match check {
                Some(info) if watched.check.is_some() => Some(check_policy(task_id, info)),
                _ => None,
            },
            completion: info
                .max_completion_time
                .as_ref()
                .map(time::duration_to_core),
        };
        if watch == Watch::default() {
            return None;
        }
        self.table().insert(task_id.clone(), Arc::new(watched));
        Some(watch)
    }

    /// Removes a task that has exited.
    pub fn forget(&self, task_id: &TaskId) {
        self.table().remove(task_id);
    }

    /// Runs one check of a task, and sends the result to the executor's state machine.
    pub fn run_check(&self, task_id: &TaskId, kind: CheckKind) {
        let Some(watched) = self.table().get(task_id).cloned() else {
            return;
        };
        let checks = self.clone();
        tepui_spawn::spawn(async move {
            let looking = match kind {
                CheckKind::Health => watched.health.as_ref(),
                CheckKind::Check => watched.check.as_ref(),
            };
            let Some((method, time_limit)) = looking else {
                return;
            };
            let (seen, cause) = checks.see(method, *time_limit, &watched).await;
            tracing::debug!(task_id = %watched.task_id, ?kind, ?seen, cause, "checked a task");
            let passed = passes(method, seen);
            // Record why the health check failed before reporting its result, because that result
            // may cause the task to be killed.
            if !passed && matches!(kind, CheckKind::Health) {
                checks.explain(&watched, &cause).await;
            }
            let checked = Input::Checked {
                task_id: watched.task_id.clone(),
                kind,
                passed,
                seen: status_bytes(&watched.task_id, method.kind(), seen),
                cause: cause.chars().take(CAUSE_CHARS_MAX).collect(),
            };
            checks.node.input(checked).await;
        });
    }

    /// Runs a check. Returns its result, and the description to use if it has failed.
    async fn see(
        &self,
        method: &CheckMethod,
        time_limit: Duration,
        watched: &Watched,
    ) -> (Seen, String) {
        let container = &watched.container;
        match method {
            CheckMethod::Command(command) => {
                let ended = self.containers.run_within(container, command, time_limit);
                match ended.await {
                    Ok(code) => (Seen::Exited(code), format!("it exited with code {code}")),
                    Err(error) => (Seen::Nothing, error),
                }
            }
            CheckMethod::Http { address, path, .. } => {
                let network = self.containers.network_within(container).await;
                match client::status(network.as_deref(), address, path, time_limit).await {
                    Ok(status) => (
                        Seen::Answered(status),
                        format!("{address} returned status {status}"),
                    ),
                    Err(error) => (Seen::Nothing, error.to_string()),
                }
            }
            CheckMethod::Tcp { address } => {
                let network = self.containers.network_within(container).await;
                let connecting = client::connect(network.as_deref(), address);
                let cause = match tokio::time::timeout(time_limit, connecting).await {
                    Ok(Ok(_)) => return (Seen::Connected(true), String::new()),
                    Ok(Err(error)) => format!("cannot connect to {address}: {error}"),
                    Err(_) => format!("no connection to {address} within {time_limit:?}"),
                };
                (Seen::Connected(false), cause)
            }
        }
    }

    /// Writes the cause of a failed health check to the task's `stderr`, if it has changed.
    async fn explain(&self, watched: &Watched, cause: &str) {
        let Some(line) = watched.causes.lock().line(cause) else {
            return;
        };
        let written = self.containers.write_stderr(&watched.container, &line);
        if let Err(error) = written.await {
            tracing::info!(task_id = %watched.task_id, %error, ?line, "cannot write to a sandbox");
        }
    }
}

impl Causes {
    /// The line for a failed health check. `None` if it repeats the previous line, or the limit is
    /// reached.
    fn line(&mut self, cause: &str) -> Option<String> {
        let cause: String = cause.chars().take(CAUSE_CHARS_MAX).collect();
        if self.last == cause || self.count == CAUSES_MAX {
            return None;
        }
        self.last = cause;
        self.count += 1;
        let end = match self.count {
            CAUSES_MAX => " (later failures are not written)",
            _ => "",
        };
        Some(format!("Health check failed: {}{end}", self.last))
    }
}

impl CheckMethod {
    fn kind(&self) -> check_info::Type {
        match self {
            CheckMethod::Command(_) => check_info::Type::Command,
            CheckMethod::Http { .. } => check_info::Type::Http,
            CheckMethod::Tcp { .. } => check_info::Type::Tcp,
        }
    }
}

fn command(info: &v1::CommandInfo) -> CheckMethod {
    CheckMethod::Command(Box::new(command_to_core(info)))
}

fn of_health(info: &v1::HealthCheck) -> Option<CheckMethod> {
    if let Some(http) = &info.http {
        let address = address(http.port, http.protocol);
        let path = http.path.clone().unwrap_or_else(|| String::from("/"));
        return Some(match http.scheme.as_deref() {
            Some("https") => secure(&address, &path),
            _ => CheckMethod::Http {
                address,
                path,
                statuses: http.statuses.clone(),
            },
        });
    }
    if let Some(tcp) = &info.tcp {
        let address = address(tcp.port, tcp.protocol);
        return Some(CheckMethod::Tcp { address });
    }
    Some(command(info.command.as_ref()?))
}

fn of_check(info: &v1::CheckInfo) -> Option<CheckMethod> {
    use check_info::Type;
    match info.r#type? {
        Type::Command => {
            let own = info.command.as_ref()?;
            Some(command(own.command.as_ref()?))
        }
        Type::Http => {
            let http = info.http.as_ref()?;
            Some(CheckMethod::Http {
                address: address(http.port, None),
                path: http.path.clone().unwrap_or_else(|| String::from("/")),
                statuses: Vec::new(),
            })
        }
        Type::Tcp => {
            let address = address(info.tcp.as_ref()?.port, None);
            Some(CheckMethod::Tcp { address })
        }
        Type::Unknown => None,
    }
}

fn address(port: Option<u32>, protocol: Option<network_info::Protocol>) -> String {
    let host = match protocol {
        Some(network_info::Protocol::Ipv6) => "[::1]",
        _ => "127.0.0.1",
    };
    format!("{host}:{}", port.unwrap_or(0))
}

/// An HTTPS check. Like Mesos, it uses curl and does not verify the server's certificate.
fn secure(address: &str, path: &str) -> CheckMethod {
    let arguments = [
        "curl",
        "-s",
        "-S",
        "-L",
        "-k",
        "-f",
        "-g",
        "-o",
        "/dev/null",
    ];
    let url = format!("https://{address}{path}");
    let arguments = arguments.iter().map(|part| (*part).to_owned());
    CheckMethod::Command(Box::new(CommandInfo {
        shell: false,
        value: String::from("curl"),
        arguments: arguments.chain([url]).collect(),
        environment: Vec::new(),
        user: None,
    }))
}

/// Converts a check's timeout from seconds. Zero disables the timeout.
fn timeout(seconds: Option<f64>) -> Duration {
    let duration = seconds_or(seconds, 20.0);
    if duration.is_zero() {
        time::DURATION_MAX
    } else {
        duration
    }
}

fn seconds_or(seconds: Option<f64>, otherwise: f64) -> Duration {
    time::seconds_to_core(seconds.unwrap_or(otherwise)).unwrap_or_default()
}

/// `at_start` is the check whose interval applies while the task starts, if that is shorter.
fn health_policy(info: &v1::HealthCheck, at_start: Option<&v1::HealthCheck>) -> HealthPolicy {
    let interval = |info: &v1::HealthCheck| seconds_or(info.interval_seconds, 10.0);
    HealthPolicy {
        delay: seconds_or(info.delay_seconds, 15.0),
        interval: interval(info),
        start_interval: at_start.map(|own| interval(own).min(interval(info))),
        grace: seconds_or(info.grace_period_seconds, 10.0),
        failures_max: info.consecutive_failures.unwrap_or(3),
    }
}

fn check_policy(task_id: &TaskId, info: &v1::CheckInfo) -> CheckPolicy {
    let kind = info.r#type.unwrap_or(check_info::Type::Unknown);
    CheckPolicy {
        delay: seconds_or(info.delay_seconds, 15.0),
        interval: seconds_or(info.interval_seconds, 10.0),
        unknown: status_bytes(task_id, kind, Seen::Nothing),
    }
}

fn passes(method: &CheckMethod, seen: Seen) -> bool {
    match seen {
        Seen::Exited(status) => status == 0,
        Seen::Answered(status) => match method {
            CheckMethod::Http { statuses, .. } if !statuses.is_empty() => {
                statuses.contains(&u32::from(status))
            }
            _ => (200..400).contains(&status),
        },
        Seen::Connected(connected) => connected,
        Seen::Nothing => false,
    }
}

/// Encodes a check's result as it appears in a task's status. If there is no result yet, the field
/// for the check's type is present but empty, as in Mesos.
fn status_bytes(task_id: &TaskId, kind: check_info::Type, seen: Seen) -> Arc<[u8]> {
    let mut status = v1::CheckStatusInfo {
        r#type: Some(kind),
        ..v1::CheckStatusInfo::default()
    };
    match kind {
        check_info::Type::Command => {
            let exit_code = match seen {
                Seen::Exited(code) => Some(code),
                _ => None,
            };
            status.command = Some(check_status_info::Command { exit_code });
        }
        check_info::Type::Http => {
            let status_code = match seen {
                Seen::Answered(code) => Some(u32::from(code)),
                _ => None,
            };
            status.http = Some(check_status_info::Http { status_code });
        }
        check_info::Type::Tcp => {
            let succeeded = match seen {
                Seen::Connected(connected) => Some(connected),
                _ => None,
            };
            status.tcp = Some(check_status_info::Tcp { succeeded });
        }
        check_info::Type::Unknown => {}
    }
    let status = v1::TaskStatus {
        task_id: Some(ids::task_id_to_v1(task_id)),
        state: Some(v1::TaskState::Running),
        check_status: Some(Box::new(status)),
        ..v1::TaskStatus::default()
    };
    protobuf::encode(&status).into()
}
