//! The changes that operators can make to apps and jobs, and their previews. `tepui run`, `scale`,
//! `restart`, `delete` and the web UI's forms all send a [`Change`] to `POST /tepui/v1/change`.

pub mod data;
pub mod differences;
mod fit;
mod ignored;
mod list;
mod permissions;
mod published;
mod responses;
pub mod setup;
mod subject;
#[cfg(test)]
mod tests;
pub mod words;

pub use list::CHANGES_MAX;
pub use responses::{Done, Planned};
pub use subject::Noun;
pub use words::apps::DataEffect;

use crate::answer::Refusal;
use crate::query::start;
use crate::schedulers::Api;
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
    /// Return a project to a kept release. By default, that undoes the release in progress, or else
    /// deploys the last good one before the current one.
    RollbackProject {
        project: String,
        /// The number of the release.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        to: Option<u32>,
    },
    /// Make a release that has only the jobs of the option `release`. `/` is the default project.
    PutRelease { project: String },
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

    /// Refuses a change without a name, and a definition with a key that is invalid or would have
    /// no effect. Returns the change with the long form of its definition.
    pub(crate) fn checked(&self) -> Result<Change, Refusal> {
        let is_root = matches!(self, Change::PutGroup { .. } | Change::PutRelease { .. })
            && self.name() == "/";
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
