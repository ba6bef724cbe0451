//! The changes that operators can make to apps and jobs, and their previews. `tepui run`, `scale`,
//! `restart`, `delete` and the web UI's forms all send a [`Change`] to `POST /tepui/v1/change`.

pub mod data;
pub mod differences;
mod fit;
mod ignored;
mod list;
mod published;
pub mod setup;
#[cfg(test)]
mod tests;
pub mod words;

pub use list::CHANGES_MAX;
pub use words::apps::DataEffect;

use crate::act::Preview;
use crate::answer::{Context, Refusal};
use crate::query::start;
use crate::rights::{Object, Verb};
use crate::schedulers::named_volumes;
use crate::schedulers::{Api, Scheduler, absolute};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tepui_documents::Kind;
use tepui_formats::short::{self, Expanded};

/// The maximum number of apps or keys listed individually.
const NAMED: usize = 10;

const REPLACES: &str = "It already exists. Its whole definition is replaced, and omitted \
                        settings are reset to their defaults.";

/// A change of apps or jobs. In JSON, `{"do":"scale","app":"/web","instances":3}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Change {
    /// Create an app, or replace its whole definition.
    PutApp {
        #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
        definition: Value,
    },
    /// Create a pod, or replace its whole definition.
    PutPod {
        #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
        definition: Value,
    },
    /// Create a group of apps, or replace it.
    PutGroup {
        #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
        definition: Value,
    },
    /// Set an app's number of instances. Scaling to zero suspends the app.
    Scale { app: String, instances: u32 },
    /// Replace all instances, following the app's `upgradeStrategy`.
    Restart { app: String },
    /// Deploy an earlier version.
    Revert { app: String, version: String },
    /// Stop all instances and remove the app.
    Destroy {
        app: String,
        /// Delete the app's volumes now, even if the scheduler would otherwise retain them.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        wipe: bool,
    },
    /// Stop and remove all apps of a group or a Compose project. Its named volumes stay.
    DestroyGroup { group: String },
    /// Promote the canaries and continue the deployment. As for `pause` and `resume`, `app` can
    /// also be a group or a deployment id.
    Promote {
        app: String,
        /// Promote even if some canaries are not ready.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        early: bool,
    },
    /// Pause a deployment.
    Pause { app: String },
    /// Continue a paused deployment.
    Resume { app: String },
    /// Recover detached volumes and attach them to their app. The volume ids are
    /// separated by commas.
    TakeBack {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        volumes: String,
        /// The attached volumes to replace, if the app has more than are recovered.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replace: Vec<String>,
    },
    /// Detach a volume that no task uses, and keep it until it is deleted.
    SetAside {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        volume: String,
    },
    /// Delete volumes that no task uses: all of them, or none. Their ids are separated by commas.
    DeleteVolumes {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        volumes: String,
    },
    /// Start an operation that stops an instance, copies its volume to another agent, and starts
    /// the instance there. A named volume takes along all volumes that share an app with it.
    MoveVolume {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        /// The id of the app's volume. A named volume needs none.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        volume: String,
        /// The id, host name or address of the agent that gets the volume.
        agent: String,
        /// The id of the new operation: up to 64 lower-case letters, digits and hyphens. A repeated
        /// request with the same id starts nothing new. By default, the master chooses one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
        /// How long to wait for the new volume, and for the instance to stop or start. The default
        /// is 300. Copying has no such limit.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wait_seconds: Option<u64>,
    },
    /// Start an operation that replaces a volume with a backup or a file. The volume is kept.
    RestoreVolume {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        /// The id of the volume to replace, if the app has several.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        volume: Option<String>,
        /// The id of the backup. The default is the newest one of the replaced volume.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        backup: Option<String>,
        /// The name of a file that the client uploads to the agent, instead of a backup.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        file: Option<String>,
        /// The id, host name or address of the agent that gets the new volume. By default, the
        /// scheduler chooses one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        agent: Option<String>,
        /// As for `move-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
        /// As for `move-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wait_seconds: Option<u64>,
    },
    /// Start an operation that replaces a volume with the files of any tar file, which the client
    /// uploads to the agent. The volume is kept.
    ImportVolume {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        /// As for `restore-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        volume: Option<String>,
        /// The file's name.
        file: String,
        /// As for `restore-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        agent: Option<String>,
        /// As for `move-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
        /// As for `move-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wait_seconds: Option<u64>,
    },
    /// Start an operation that gives the data of an app's volumes, or of a named volume, to new
    /// named volumes without a copy. It changes the definitions of the apps.
    ConvertVolume {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        /// One new volume for each existing one.
        to: Vec<data::NewVolume>,
        /// Whether the new volumes have no size.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        without_size: bool,
        /// As for `move-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
        /// As for `move-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wait_seconds: Option<u64>,
    },
    /// Request a backup of each instance of an app, or of a named volume.
    BackUp {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        /// An app that mounts the volume. The web UI shows its page afterwards.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mounted_by: Option<String>,
    },
    /// Read the backups with these full ids, to find damage.
    VerifyBackups { backups: Vec<String> },
    /// Delete the backups with these full ids: all of them, or none.
    DeleteBackups {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        backups: Vec<String>,
    },
    /// Start an operation that restores the newest backup into a spare volume, and checks it.
    TestRestore {
        app: String,
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        named: bool,
        /// As for `move-volume`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
    },
    /// Undo an operation about volumes.
    CancelOperation {
        operation: String,
        /// For a conversion whose agent does not respond: gives up undoing it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        abandon: bool,
    },
    /// Tell an operation that the client is still uploading its file, or has finished.
    ReportUpload { operation: String, finished: bool },
    /// Reset the launch backoff after failures.
    ResetDelay { app: String },
    /// Stop a deployment and redeploy the previous definitions.
    Rollback { deployment: String },
    /// Stop a deployment and keep its definitions.
    Cancel { deployment: String },
    /// Create a job, or replace its whole definition.
    PutJob {
        #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
        definition: Value,
    },
    /// Start a run of a job now.
    RunJob { job: String },
    /// Disable a job, so that no further runs start.
    Disable { job: String },
    /// Enable a disabled job.
    Enable { job: String },
    /// Kill the active runs, without retries.
    Abort { job: String },
    /// Start the runs of a job that are held after a restore of the masters.
    Release { job: String },
    /// Remove a job.
    DeleteJob { job: String },
    /// Add work to the queue.
    Submit {
        #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
        definition: Value,
    },
    /// Kill the running members of a submission, and start no others.
    CancelSubmission { submission: String },
    /// Queue the failed and the cancelled members of a submission again.
    RetrySubmission { submission: String },
    /// Start the members of a submission that are held after a restore of the masters.
    ReleaseSubmission { submission: String },
    /// Enable the cluster network, or change its settings. Omitted settings keep their values.
    EnableNetwork(setup::NetworkSettings),
    /// Disable the cluster network. This is refused while an app uses it.
    DisableNetwork {},
    /// Free the subnet of the host with this name, address or subnet.
    ForgetHost { host: String },
    /// Run a load balancer on a host, or replace all its settings.
    AddBalancer(setup::BalancerSettings),
    /// Stop the load balancer on the host with this name or id.
    RemoveBalancer { host: String },
    /// Create an account at a CA, from which published domains get their certificates.
    EnableAcme(setup::AcmeSettings),
    /// Stop ordering and renewing certificates.
    DisableAcme {},
    /// Order a domain's certificate now, instead of after the backoff.
    RetryCertificate { domain: String },
    /// Send backups to a place outside the cluster, or change its credentials.
    EnableBackups(setup::PlaceSettings),
    /// Send backups to other hosts again, and delete the credentials.
    DisableBackups {},
    /// Request a backup of the cluster's state.
    SaveState {},
    /// After a restore of the cluster, restore the volumes without waiting for further hosts.
    ContinueRestore {},
    /// Deploy up to 1,000 definitions in one step: all of them, or none. They are either apps, pods
    /// and groups, whose instances start in this order, or jobs.
    All { changes: Vec<Change> },
}

/// What a change is about. Each noun has its own plan, and its own module in [`words`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noun {
    /// Apps, pods, groups and deployments.
    Apps,
    /// Jobs and the queue.
    Jobs,
    /// The network, load balancers, certificates and the place for backups.
    Routing,
    /// Volumes, backups and their operations.
    Volumes,
}

/// What a change will do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ChangePreview"))]
pub struct Planned {
    #[serde(flatten)]
    pub preview: Preview,
    /// Whether the change only adds, and modifies nothing that exists.
    pub only_adds: bool,
    /// For a job, its first few scheduled times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub next_runs: Vec<String>,
    /// The scheduler's warnings about settings that are valid, but probably unintended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<String>,
    /// For a change of apps: always `0.4`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<String>,
    /// The volumes that the change leaves behind, and those that start empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<DataEffect>,
    /// Whether the change deletes the data of a volume at once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletes_data: bool,
    /// For definitions that need a load balancer: how many the cluster has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balancers: Option<usize>,
    /// For `all`: the preview of each change. Its capacity check counts the changes before it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Planned>,
}

/// A change that the scheduler has accepted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ChangeDone"))]
pub struct Done {
    /// A sentence that describes what was done.
    pub done: String,
    /// The id of the deployment that applies the change.
    pub deployment: Option<String>,
    /// The version of the apps that the deployment changes.
    pub version: Option<String>,
    /// Some of the apps that the deployment starts, scales or restarts.
    pub apps: Vec<String>,
    /// The id of the run that the change started, or null.
    #[cfg_attr(test, schemars(with = "Option<u64>"))]
    pub run: Value,
    /// The id of the submission, if the change has submitted work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submission: Option<u64>,
    /// The id of the operation, if the change has started one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// Whether an earlier request with the same key or id had already made the change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
    /// The same as in the preview.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<DataEffect>,
    /// For an unchanged app or pod that has not recovered from its last deployment: how that
    /// deployment failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_before: Option<String>,
    /// For `all`: the result of each change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Done>,
}

impl Change {
    /// Replaces the change's definition by its long form, and returns the outcome of that
    /// expansion. `None` if the change has no definition.
    pub fn expand(&mut self) -> Option<Expanded> {
        let (kind, definition) = match self {
            Change::PutApp { definition } => (short::Kind::App, definition),
            Change::PutPod { definition } => (short::Kind::Pod, definition),
            Change::PutGroup { definition } => (short::Kind::Group, definition),
            Change::PutJob { definition } => (short::Kind::Job, definition),
            _ => return None,
        };
        let expanded = short::expand(kind, definition);
        definition.clone_from(&expanded.definition);
        Some(expanded)
    }

    /// Chooses the change for a definition. It defines a group if it has `apps` or `groups`, a pod
    /// if it has `containers`, and otherwise an app.
    #[must_use]
    pub fn put_app_or_group(definition: Value) -> Change {
        match Kind::in_marathon(&definition) {
            Kind::Group => Change::PutGroup { definition },
            Kind::Pod => Change::PutPod { definition },
            _ => Change::PutApp { definition },
        }
    }

    /// Returns the change that deploys a definition from a file, or `None` if the definition has
    /// neither an id nor a job name.
    #[must_use]
    pub fn of_definition(definition: Value) -> Option<Change> {
        match (definition.get("id"), definition.get("name")) {
            (Some(_), _) => Some(Change::put_app_or_group(definition)),
            (None, Some(_)) => Some(Change::PutJob { definition }),
            (None, None) => None,
        }
    }

    #[must_use]
    pub fn api(&self) -> Api {
        match self.verb() {
            Verb::UpdateApps | Verb::ManageData | Verb::Administer => Api::Marathon,
            _ => Api::Chronos,
        }
    }

    #[must_use]
    pub fn noun(&self) -> Noun {
        match self {
            // A list has only definitions. Any other list is refused as a change of apps.
            Change::All { changes } => match changes.first() {
                Some(Change::PutJob { .. }) => Noun::Jobs,
                _ => Noun::Apps,
            },
            Change::PutApp { .. }
            | Change::PutPod { .. }
            | Change::PutGroup { .. }
            | Change::Scale { .. }
            | Change::Restart { .. }
            | Change::Revert { .. }
            | Change::Destroy { .. }
            | Change::DestroyGroup { .. }
            | Change::Promote { .. }
            | Change::Pause { .. }
            | Change::Resume { .. }
            | Change::ResetDelay { .. }
            | Change::Rollback { .. }
            | Change::Cancel { .. } => Noun::Apps,
            Change::PutJob { .. }
            | Change::RunJob { .. }
            | Change::Disable { .. }
            | Change::Enable { .. }
            | Change::Abort { .. }
            | Change::Release { .. }
            | Change::DeleteJob { .. }
            | Change::Submit { .. }
            | Change::CancelSubmission { .. }
            | Change::RetrySubmission { .. }
            | Change::ReleaseSubmission { .. } => Noun::Jobs,
            Change::EnableNetwork(_)
            | Change::DisableNetwork {}
            | Change::ForgetHost { .. }
            | Change::AddBalancer(_)
            | Change::RemoveBalancer { .. }
            | Change::EnableAcme(_)
            | Change::DisableAcme {}
            | Change::RetryCertificate { .. }
            | Change::EnableBackups(_)
            | Change::DisableBackups {}
            | Change::SaveState {}
            | Change::ContinueRestore {} => Noun::Routing,
            Change::TakeBack { .. }
            | Change::SetAside { .. }
            | Change::DeleteVolumes { .. }
            | Change::MoveVolume { .. }
            | Change::RestoreVolume { .. }
            | Change::ImportVolume { .. }
            | Change::ConvertVolume { .. }
            | Change::BackUp { .. }
            | Change::VerifyBackups { .. }
            | Change::DeleteBackups { .. }
            | Change::TestRestore { .. }
            | Change::CancelOperation { .. }
            | Change::ReportUpload { .. } => Noun::Volumes,
        }
    }

    /// Whether [`Self::name`] is that of a named volume.
    #[must_use]
    pub const fn is_of_named_volume(&self) -> bool {
        match self {
            Change::TakeBack { named, .. }
            | Change::BackUp { named, .. }
            | Change::SetAside { named, .. }
            | Change::DeleteBackups { named, .. }
            | Change::TestRestore { named, .. }
            | Change::DeleteVolumes { named, .. }
            | Change::MoveVolume { named, .. }
            | Change::RestoreVolume { named, .. }
            | Change::ImportVolume { named, .. }
            | Change::ConvertVolume { named, .. } => *named,
            _ => false,
        }
    }

    /// The permission that the change requires.
    #[must_use]
    pub fn verb(&self) -> Verb {
        match self {
            Change::All { changes } => changes.first().map_or(Verb::UpdateApps, Change::verb),
            Change::RunJob { .. }
            | Change::Abort { .. }
            | Change::Release { .. }
            | Change::ReleaseSubmission { .. }
            | Change::CancelSubmission { .. }
            | Change::RetrySubmission { .. } => Verb::RunJobs,
            // A requested backup replaces no other, so the permission to deploy suffices.
            Change::BackUp { .. } => Verb::UpdateApps,
            _ => match self.noun() {
                Noun::Apps => Verb::UpdateApps,
                Noun::Jobs => Verb::UpdateJobs,
                Noun::Routing => Verb::Administer,
                Noun::Volumes => Verb::ManageData,
            },
        }
    }

    /// The object on which the permission is checked. A change to a group or deployment can affect
    /// any app.
    #[must_use]
    pub fn object(&self) -> Object {
        match self {
            Change::All { .. }
            | Change::PutGroup { .. }
            | Change::DestroyGroup { .. }
            | Change::Rollback { .. }
            | Change::Cancel { .. } => Object::All,
            // The scheduler checks the submission's name and its submitter.
            Change::CancelSubmission { .. }
            | Change::RetrySubmission { .. }
            | Change::ReleaseSubmission { .. } => Object::All,
            _ if self.noun() == Noun::Routing => Object::All,
            // The scheduler checks the apps of the backups, or of the operation.
            Change::VerifyBackups { .. }
            | Change::CancelOperation { .. }
            | Change::ReportUpload { .. } => Object::All,
            _ if self.is_of_named_volume() => named_volumes::object(self.name()),
            _ if self.api() == Api::Marathon => Object::App(absolute(self.name())),
            _ => Object::Job(self.name().to_string()),
        }
    }

    /// The name of the app, group, deployment, job or submission that is changed.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Change::PutApp { definition }
            | Change::PutPod { definition }
            | Change::PutGroup { definition } => definition["id"].as_str().unwrap_or_default(),
            Change::PutJob { definition } | Change::Submit { definition } => {
                definition["name"].as_str().unwrap_or_default()
            }
            Change::CancelSubmission { submission }
            | Change::RetrySubmission { submission }
            | Change::ReleaseSubmission { submission } => submission,
            Change::Scale { app, .. }
            | Change::Restart { app }
            | Change::Revert { app, .. }
            | Change::Destroy { app, .. }
            | Change::Promote { app, .. }
            | Change::Pause { app }
            | Change::Resume { app }
            | Change::TakeBack { app, .. }
            | Change::BackUp { app, .. }
            | Change::SetAside { app, .. }
            | Change::DeleteBackups { app, .. }
            | Change::TestRestore { app, .. }
            | Change::DeleteVolumes { app, .. }
            | Change::MoveVolume { app, .. }
            | Change::RestoreVolume { app, .. }
            | Change::ImportVolume { app, .. }
            | Change::ConvertVolume { app, .. }
            | Change::ResetDelay { app } => app,
            Change::DestroyGroup { group } => group,
            Change::VerifyBackups { backups } => backups.first().map_or("", String::as_str),
            Change::CancelOperation { operation, .. } | Change::ReportUpload { operation, .. } => {
                operation
            }
            Change::Rollback { deployment } | Change::Cancel { deployment } => deployment,
            Change::RunJob { job }
            | Change::Disable { job }
            | Change::Enable { job }
            | Change::Abort { job }
            | Change::Release { job }
            | Change::DeleteJob { job } => job,
            Change::All { changes } => changes.first().map_or("", Change::name),
            Change::EnableNetwork(_)
            | Change::DisableNetwork {}
            | Change::ForgetHost { .. }
            | Change::AddBalancer(_)
            | Change::RemoveBalancer { .. }
            | Change::EnableAcme(_)
            | Change::DisableAcme {}
            | Change::RetryCertificate { .. }
            | Change::EnableBackups(_)
            | Change::DisableBackups {}
            | Change::SaveState {}
            | Change::ContinueRestore {} => "the cluster",
        }
    }

    /// The web UI's page of the changed app or job. If that may not exist (`may_be_absent`), the
    /// page that lists the apps or jobs.
    #[must_use]
    pub fn page(&self, of: &Scheduler, may_be_absent: bool) -> String {
        let list = self.api().things();
        let name = self.name();
        match (self, self.api()) {
            _ if self.noun() == Noun::Routing => of.link(&[list], &[]),
            (Change::All { .. } | Change::VerifyBackups { .. }, _) => of.link(&[list], &[]),
            (Change::CancelOperation { .. } | Change::ReportUpload { .. }, _) => {
                of.link(&["operations", name], &[])
            }
            (Change::Rollback { .. } | Change::Cancel { .. }, _) => of.link(&["deployments"], &[]),
            (
                Change::BackUp {
                    mounted_by: Some(app),
                    ..
                },
                _,
            ) => of.link(&[list, app.trim_start_matches('/')], &[]),
            _ if self.is_of_named_volume() => named_volumes::page(of, name),
            // Link to the list, because volumes can belong to an app that was already destroyed.
            (Change::TakeBack { .. } | Change::DeleteVolumes { .. }, _) => of.link(&[list], &[]),
            (Change::Submit { .. }, _) => of.link(&["queue"], &[]),
            (
                Change::CancelSubmission { .. }
                | Change::RetrySubmission { .. }
                | Change::ReleaseSubmission { .. },
                _,
            ) => of.link(&["queue", name], &[]),
            (Change::PutGroup { .. } | Change::DestroyGroup { .. }, _) => {
                of.link(&[list], &[("q", name)])
            }
            (Change::RunJob { .. }, _) => of.link(&[list, name], &[]),
            _ if may_be_absent => of.link(&[list], &[]),
            (_, Api::Marathon) => of.link(&[list, name.trim_start_matches('/')], &[]),
            (_, Api::Chronos) => of.link(&[list, name], &[]),
        }
    }

    /// Fails if the caller lacks the permission that this change requires.
    pub(crate) fn allowed(&self, context: &Context<'_>) -> Result<(), Refusal> {
        for one in self.each() {
            if !context.may(one.verb(), &one.object()) {
                return Err(Refusal::Denied(one.verb(), one.object()));
            }
        }
        Ok(())
    }

    /// Refuses a change without a name, and a definition with a key that is invalid or would have
    /// no effect. Returns the change with the long form of its definition.
    pub(crate) fn checked(&self) -> Result<Change, Refusal> {
        let is_root = matches!(self, Change::PutGroup { .. }) && self.name() == "/";
        if self.name().trim_matches(['/', ' ']).is_empty() && !is_root {
            let key = match self.api() {
                Api::Marathon => "id",
                Api::Chronos => "name",
            };
            return Err(Refusal::Invalid(format!("The {key} is missing.")));
        }
        let ignored = self.ignored_keys();
        if !ignored.is_empty() {
            let sentences = ignored
                .iter()
                .take(NAMED)
                .map(|one| start(&one.message, 500));
            return Err(Refusal::Invalid(Vec::from_iter(sentences).join(" ")));
        }
        let mut long = self.clone();
        let expanded = long.expand();
        if let Some(error) = expanded.iter().flat_map(Expanded::errors).next() {
            let text = format!("{}.", start(&short::describe(error), 1000));
            return Err(Refusal::Invalid(text));
        }
        Ok(long)
    }
}
