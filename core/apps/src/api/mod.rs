//! The scheduler's public types: the requests and outputs that it exchanges with its driver, and
//! the read-only views of its state.

mod adaptive;
mod backup;
mod copies;
mod denial;
mod deployment;
mod error;
mod hint;
mod image;
mod named;
mod output;
mod place;
mod plan;
mod pod;
mod probe;
mod procedure;
mod push;
mod release;
mod request;
mod routing;
mod setup;
mod step;
mod task;
mod transfer;
mod views;
mod volume;
mod volume_change;

pub use adaptive::{Control, FailedDeployment, LoadView, Outcome, Phase, RolloutView, Traffic};
pub use backup::{
    Availability, Backup, BackupCommand, BackupContents, BackupCopy, BackupJob, BackupLabel,
    BackupListing, BackupOrigin, BackupRequest, BackupStatus, BackupView, CopyFailure,
    StoredBackup, Verification,
};
pub use copies::{
    CopyReport, IMAGE_PLACE_TIMEOUT, ImageCall, ImageCallId, ImageFetch, ImagePlaceWork,
    ImageRequest, ImageWork, KEEP_TIMEOUT, KeepResult, KeptImage,
};
pub use denial::Denial;
pub use deployment::{Action, ActionKind, AppDifference, Deployment, DeploymentId, DeploymentView};
pub use error::{Error, Problem};
pub use hint::{Hint, OtherApp};
pub use image::{Blob, ImageId, ImageQuery, ImageUse, Resolution, ResolvedImage};
pub use named::{
    DataChanges, DataFate, EmptyVolume, LeftVolume, LikelyRename, NamedSet, NamedVolumeView,
    VolumeDifference,
};
pub use output::{Event, Output};
pub use place::{
    PendingRestore, PlaceJob, PlaceRequest, PlaceView, RecoveryRequest, RecoveryView, Repository,
    SavedState, StateFailure, StoredSnapshot,
};
pub use plan::{Command, Effect, Force, Intent, Plan, Receipt, RollingLimits};
pub use pod::ContainerStatus;
pub use probe::{
    CheckId, Probe, ProbeId, ProbeOutcome, ProbeProtocol, ProbeResult, ReadinessResult, Response,
};
pub use procedure::{
    AgentReport, ConvertedVolume, PlanWarning, PlannedCopy, Presence, ProcedureOrder,
    ProcedureRequest, RefusalReason, ReplacedVolume, RestoreSource, UPLOAD_LEASE, UnusedResources,
    VolumePlan, VolumeProcedure, VolumeWork,
};
pub use push::{
    CopiesView, ImageAction, ImageCause, ImageChange, ImageRefusal, ImageView, LocatedBlob,
    LocatedImage, PushedManifest, Reference, UploadTargets,
};
pub use release::{PlannedRelease, Pulls, Release, ReleaseOrder, ReleaseOrigin, ReleaseState};
pub use request::{
    Affected, Answer, AppChange, Change, Changed, GroupUpdate, Mode, Reply, Request, Selection,
};
pub use routing::{
    ACME_SECRET_PREFIX, Acme, BalancerReport, CertificateOrder, NetworkHost, OrderStep, Route,
    RoutingAlert, RoutingAlertKind, RoutingRequest, ServedCertificate, Validity,
};
pub use setup::{NetworkChange, SetupChange, SetupEffect};
pub use step::{StepOutcome, StepRun};
pub use task::{Health, KillCause, Task, Tasks};
pub use transfer::{ExchangedVolume, Transfer, TransferStep, VolumeSet};
pub use views::{
    AppHistory, AppView, Counts, Failure, ForcedStop, Notices, QueueEntry, Statistics,
};
pub use volume::{
    Absence, AbsenceKind, DataWarning, Deletion, DeletionCause, Retention, StrayView, VolumeState,
    VolumeView,
};
pub use volume_change::{
    CHANGED_VOLUMES_MAX, ProcedureControl, Successor, VolumeChange, VolumeCondition, VolumeCopy,
    VolumeEffect,
};
