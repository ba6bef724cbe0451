//! Determines the exit status of a Docker container, by polling the engine.

use crate::engine::Engine;
use crate::error::Error;
use crate::output::parse_time;
use crate::running::{State, is_running};
use crate::witness::{SUBSTITUTES, has_event, is_older, is_timely};
use bollard::models::{ContainerInspectResponse, ContainerStateStatusEnum};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The bounds of the polling interval. The engine usually has the exit status after a few
/// milliseconds.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How a container ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// The exit code, or 128 + signal. `None` if the status is unknown or cannot be trusted; the
    /// task then counts as failed.
    pub status: Option<i32>,
    /// Whether the container failed because it reached its memory limit. Mesos' reason for the
    /// task's status is then `REASON_CONTAINER_LIMITATION_MEMORY`.
    pub out_of_memory: bool,
    /// The message for the task's status.
    pub message: String,
}

impl End {
    /// Requests the exit status of a container whose process is gone. The engine may report it
    /// later than the kernel, and sometimes never does. `seen` is the result of
    /// [`last_seen`](crate::witness::last_seen).
    pub(crate) async fn of(engine: &Engine, state: &State, seen: Option<i64>) -> End {
        let deadline = Instant::now() + engine.timeouts().end;
        let mut pause = PAUSE_MIN;
        loop {
            let reason = match engine.inspect(&state.name).await {
                Ok(inspected) if !is_running(&inspected) => {
                    match End::confirmed(engine, state, &inspected, seen).await {
                        Ok(end) => return end,
                        Err(error) => error.to_string(),
                    }
                }
                Ok(_) => String::from("Docker Engine still reports it as running"),
                Err(error) if error.is_missing() => return End::unknown("it was removed"),
                Err(error) => error.to_string(),
            };
            if Instant::now() >= deadline {
                return End::unknown(&reason);
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Returns how the container exited, as the Docker engine reports it. An exit status in
    /// `SUBSTITUTES` is checked further, because the engine may have reported it in place of a real
    /// status that it did not know.
    async fn confirmed(
        engine: &Engine,
        state: &State,
        inspected: &ContainerInspectResponse,
        seen: Option<i64>,
    ) -> Result<End, Error> {
        let end = End::new(inspected, state.memory_max_bytes);
        let Some(status) = end.status.filter(|status| SUBSTITUTES.contains(status)) else {
            return Ok(end);
        };
        let times = inspected.state.as_ref();
        let started = times.and_then(|times| parse_time(times.started_at.as_deref()?));
        let finished = times.and_then(|times| parse_time(times.finished_at.as_deref()?));
        let is_real = finished.is_some_and(|finished| is_timely(engine, finished, seen))
            || has_event(engine, &state.id, status).await?
            || is_older(engine, started.unwrap_or(i64::MIN)).await;
        Ok(match is_real {
            true => end,
            false => End::unknown("Docker Engine may have lost it in a restart"),
        })
    }

    /// The result for a container whose exit status is unknown. `reason` says why.
    #[must_use]
    pub fn unknown(reason: &str) -> End {
        End {
            status: None,
            out_of_memory: false,
            message: format!("Failed to get exit status of container: {reason}"),
        }
    }

    fn new(inspected: &ContainerInspectResponse, memory_max_bytes: Option<u64>) -> End {
        let state = inspected.state.clone().unwrap_or_default();
        // A container that never started has exit code 0, which would look like success.
        if state.status == Some(ContainerStateStatusEnum::CREATED) {
            return End::unknown("it was never started");
        }
        let Some(status) = state.exit_code.and_then(|code| i32::try_from(code).ok()) else {
            return End::unknown("Docker Engine did not report it");
        };
        let mut message = format!("Container exited with status {status}");
        // The engine also sets `oom_killed` if only a child of the program was killed, so check the
        // exit status too.
        let out_of_memory = state.oom_killed == Some(true) && status != 0;
        if out_of_memory {
            let limit = memory_max_bytes.map_or_else(String::new, |bytes| {
                format!(": Requested: {}MB", bytes >> 20)
            });
            message = format!("Memory limit exceeded{limit}\n{message}");
        }
        if let Some(error) = state.error.filter(|error| !error.is_empty()) {
            message = format!("{message}: {error}");
        }
        End {
            status: Some(status),
            out_of_memory,
            message,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bollard::models::ContainerState;

    #[test]
    fn memory_is_the_reason_only_of_a_failure() {
        let end = |exit_code, oom_killed| {
            let state = ContainerState {
                exit_code: Some(exit_code),
                oom_killed: Some(oom_killed),
                ..ContainerState::default()
            };
            let inspected = ContainerInspectResponse {
                state: Some(state),
                ..ContainerInspectResponse::default()
            };
            End::new(&inspected, Some(64 << 20))
        };
        assert!(!end(0, true).out_of_memory && !end(137, false).out_of_memory);
        let killed = end(137, true);
        assert_eq!(
            killed.message,
            "Memory limit exceeded: Requested: 64MB\nContainer exited with status 137"
        );
        assert_eq!((killed.status, killed.out_of_memory), (Some(137), true));
    }

    #[test]
    fn a_container_that_was_never_started_has_not_succeeded() {
        let text = r#"{"State": {"Status": "created", "Running": false, "ExitCode": 0}}"#;
        let inspected = serde_json::from_str(text).unwrap();
        assert_eq!(End::new(&inspected, None).status, None);
    }
}
