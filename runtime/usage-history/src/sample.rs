//! One measurement of an app. The units are those of [`crate::AppUsage`].

use crate::report::{Current, Requested, VolumeUsage};
use crate::series::Fold;

/// What an app and its running tasks use at one time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AppSample {
    /// What the app requests for each instance.
    pub requested: Requested,
    /// The running tasks.
    pub instances: Vec<InstanceSample>,
    /// The volumes whose usage is known.
    pub volumes: Vec<VolumeUsage>,
    /// Requests per second, if a load balancer reports them.
    pub requests: Option<f32>,
    /// The number of tasks that have stopped unexpectedly since the previous sample.
    pub restarts: u32,
}

/// What one task uses. A value is `None` if it was not measured.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InstanceSample {
    /// The task's id.
    pub task_id: String,
    /// The host name of its agent.
    pub host: String,
    /// Its mean CPU usage since the previous sample.
    pub cpus: Option<f32>,
    /// All memory that its cgroup counts, including cached files.
    pub mem: Option<f32>,
    /// Its anonymous memory.
    pub rss: Option<f32>,
    /// The used space of all its persistent volumes.
    pub volume_used: Option<f32>,
    /// The requests per second that load balancers sent to it.
    pub requests: Option<f32>,
}

impl VolumeUsage {
    /// The fraction of the size that is used. It exceeds 1 if the volume has outgrown its size.
    #[must_use]
    pub fn fullness(&self) -> f32 {
        self.used / self.size.max(1.0)
    }
}

impl AppSample {
    /// The figures of the app as a whole.
    #[must_use]
    pub fn current(&self) -> Current {
        let cpus = || self.instances.iter().filter_map(|one| one.cpus);
        let mem = || self.instances.iter().filter_map(|one| one.mem);
        Current {
            instances: Some(mem().count() as f32),
            cpus: Fold::Mean.of(cpus()),
            cpus_max: Fold::Max.of(cpus()),
            mem: Fold::Mean.of(mem()),
            mem_max: Fold::Max.of(mem()),
            requests: self.requests,
        }
    }

    /// The volumes, with the one that is closest to its size first.
    #[must_use]
    pub fn fullest_volumes(&self) -> Vec<&VolumeUsage> {
        let mut volumes = Vec::from_iter(&self.volumes);
        volumes.sort_by(|one, other| other.fullness().total_cmp(&one.fullness()));
        volumes
    }
}
