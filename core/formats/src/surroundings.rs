//! Gives a job the surroundings of an app.

use tepui_apps::App;
use tepui_jobs::Job;
use tepui_workload::{Conventions, VolumeSource};

/// Gives `job` the container, variables, secrets, user, network, constraints and reserved
/// resources of `app`. It does not get the app's `cmd`, `args`, limits, GPUs or persistent volumes.
#[must_use]
pub fn job_like_app(mut job: Job, app: App) -> Job {
    let persistent = app.persistent_volumes();
    let group = app.id.ancestors().next().unwrap_or("/");
    job.container = app.container;
    if let Some(container) = &mut job.container {
        container.volumes.retain(|volume| match &volume.source {
            VolumeSource::Persistent(_) => false,
            VolumeSource::Host(source) => persistent.iter().all(|(path, _)| source != path),
        });
        container.options.enforces_volume_size = false;
        for mount in &mut container.mounts {
            // A job always writes beside other tasks.
            mount.is_concurrent = false;
            if !mount.volume.starts_with('/') {
                mount.volume = alloc::format!("{}/{}", group.trim_end_matches('/'), mount.volume);
            }
        }
    }
    if app.network.is_cluster() {
        job.network_group = Some(group.into());
        job.segments = app.naming.segments;
    } else {
        job.network = app.network;
    }
    job.environment = app.env.into_iter().collect();
    job.secrets = app.secrets;
    job.conventions = app.conventions.filter(|own| *own == Conventions::Mesos);
    job.user = app.user;
    job.fetch = app.fetch;
    job.constraints = app.constraints;
    job.cpus = app.cpus;
    job.disk = job.disk.max(app.disk);
    if !app.mem.is_zero() {
        job.mem = app.mem;
    }
    job
}
