//! The plain keys of definitions. Each stands for one field, whose type says how it is read and
//! written. A missing key leaves its field as it is.
//!
//! A key with a quirk of Marathon or Chronos is written by hand in their readers and writers.

use crate::chronos::read::Loose;
use crate::marathon::Plain;
use tepui_apps::{App, HealthCheck, ReadinessCheck};
use tepui_jobs::Job;

/// A key of `T`, whose value is a `V`.
pub(crate) struct Key<T, V: ?Sized> {
    pub name: &'static str,
    pub get: fn(&T) -> &V,
    pub get_mut: fn(&mut T) -> &mut V,
}

macro_rules! keys {
    ($($name:literal => $field:ident,)+) => {
        &[$(Key {
            name: $name,
            get: |all| &all.$field,
            get_mut: |all| &mut all.$field,
        },)+]
    };
}

pub(crate) const APP: &[Key<App, dyn Plain>] = keys! {
    "user" => user,
    "cpus" => cpus,
    "mem" => mem,
    "disk" => disk,
    "gpus" => gpus,
    "executor" => executor,
    "taskKillGracePeriodSeconds" => kill_grace,
};

pub(crate) const HEALTH_CHECK: &[Key<HealthCheck, dyn Plain>] = keys! {
    "gracePeriodSeconds" => grace_period,
    "intervalSeconds" => interval,
    "timeoutSeconds" => timeout,
    "maxConsecutiveFailures" => max_consecutive_failures,
};

/// The times of a check that the agent runs.
pub(crate) const AGENT_CHECK: &[Key<HealthCheck, dyn Plain>] = keys! {
    "intervalSeconds" => interval,
    "timeoutSeconds" => timeout,
    "delaySeconds" => delay,
};

pub(crate) const READINESS_CHECK: &[Key<ReadinessCheck, dyn Plain>] = keys! {
    "name" => name,
    "path" => path,
    "portName" => port_name,
    "intervalSeconds" => interval,
    "timeoutSeconds" => timeout,
    "preserveLastResponse" => preserve_last_response,
};

pub(crate) const JOB: &[Key<Job, dyn Loose>] = keys! {
    "command" => command,
    "shell" => shell,
    "arguments" => arguments,
    "uris" => uris,
    "executor" => executor,
    "executorFlags" => executor_flags,
    "taskInfoData" => task_data,
    "retries" => retries,
    "disabled" => disabled,
    "concurrent" => concurrent,
    "async" => is_async,
    "softError" => soft_error,
    "highPriority" => high_priority,
    "dataProcessingJobType" => data_processing,
    "owner" => owner,
    "ownerName" => owner_name,
    "description" => description,
};
