//! What the reader of an export may see.

use tepui_core::access::{Action, Object};
use tepui_core::model::{FrameworkInfo, TaskInfo};
use tepui_jobs::Job;
use tepui_workload::{Container, ContainerKind};

/// The prefix of the name under which `tepui service` stores its entries.
pub const APPS_PREFIX: &str = "service/";
/// The prefix of the name under which `tepui cron` stores its entries.
pub const JOBS_PREFIX: &str = "cron/";

/// What the reader of an export may see.
pub trait Viewer {
    /// Whether the reader has a permission.
    fn may(&self, action: Action, object: &Object<'_>) -> bool;
    /// Whether the reader may see a framework.
    fn sees_framework(&self, framework: &FrameworkInfo) -> bool;
    /// Whether the reader may see a task of a visible framework. Not called for the tasks of apps.
    fn sees_task(&self, framework: &FrameworkInfo, task: &TaskInfo) -> bool;
}

/// A reader with all permissions.
#[derive(Clone, Copy, Debug)]
pub struct Everything;

impl Viewer for Everything {
    fn may(&self, _: Action, _: &Object<'_>) -> bool {
        true
    }

    fn sees_framework(&self, _: &FrameworkInfo) -> bool {
        true
    }

    fn sees_task(&self, _: &FrameworkInfo, _: &TaskInfo) -> bool {
        true
    }
}

/// Returns a copy of the job with only the fields that decide where and when it runs. Its command
/// is replaced by the placeholder `program`.
#[must_use]
pub fn without_program(job: &Job) -> Job {
    // No `..` here, so that adding a field forces a decision on whether to export it.
    let Job {
        name,
        trigger,
        after: _,
        command: _,
        shell: _,
        arguments: _,
        environment: _,
        user: _,
        uris: _,
        fetch: _,
        // Its mounts are copied below.
        container: _,
        network: _,
        network_group: _,
        segments: _,
        constraints,
        cpus,
        mem,
        disk,
        gpus,
        revocable,
        executor: _,
        executor_flags: _,
        task_data: _,
        epsilon,
        retries,
        retry_delay: _,
        time_limit: _,
        catch_up: _,
        on_lost: _,
        on_preempted: _,
        limits: _,
        conventions: _,
        disabled,
        concurrent: _,
        is_async: _,
        soft_error: _,
        high_priority,
        data_processing: _,
        owner: _,
        owner_name: _,
        description: _,
        epsilon_text: _,
        retry_delay_text: _,
        secrets,
    } = job;
    let mut bare = Job::new(name.clone(), trigger.clone(), "program");
    bare.constraints.clone_from(constraints);
    bare.cpus = *cpus;
    bare.mem = *mem;
    bare.disk = *disk;
    bare.gpus = *gpus;
    bare.revocable = *revocable;
    bare.epsilon = *epsilon;
    bare.retries = *retries;
    bare.disabled = *disabled;
    bare.high_priority = *high_priority;
    if !job.mounts().is_empty() {
        bare.container = Some(Container {
            kind: ContainerKind::Mesos,
            mounts: job.mounts().to_vec(),
            ..Container::default()
        });
    }
    for (index, name) in secrets.names().into_iter().enumerate() {
        let alias = alloc::format!("SECRET_{index}");
        bare.secrets.sources.insert(alias.clone(), name.into());
        bare.secrets.variables.insert(alias.clone(), alias);
    }
    bare
}
