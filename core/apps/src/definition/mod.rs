//! What users define: apps and groups.

mod adaptive;
mod app;
mod backup;
mod checks;
mod conventions;
mod lifecycle;
mod migration;
mod named;
mod naming;
mod owner;
mod path;
mod pod;
mod policies;
mod ratio;
mod routing;
mod validate;
mod version;

pub use adaptive::{Autoscale, Rollout};
pub(crate) use app::LABEL_BYTES_MAX;
pub use app::{App, SECRET_RESTART_LABEL, SINGLE_INSTANCE_LABEL};
pub use backup::{BackupPolicy, CalendarRetention, RestoreTest};
pub use checks::{HealthCheck, HealthProtocol, ReadinessCheck};
pub use lifecycle::{Awaited, Lifecycle, Restart};
pub(crate) use named::RESOURCE_PATH;
pub use named::{Access, GroupVolume, UNSIZED_MIB, VolumeBackup};
pub use naming::Naming;
pub use owner::{Owner, VolumeName};
pub use path::{PATH_BYTES_MAX, PathError, PathId};
pub use pod::{Pod, PodContainer, PodMount, PodVolume, PodVolumeSource};
pub use policies::{Backoff, KillSelection, UnreachableStrategy, UpgradeStrategy};
pub use ratio::Ratio;
pub use routing::{DRAIN_TIMEOUT_MAX, Listener, Publication, Routing, Site, TargetPort, Tls};
pub(crate) use validate::DEPENDENCIES_MAX;
pub(crate) use version::GroupInfo;
pub use version::{Definition, Group, Version};
