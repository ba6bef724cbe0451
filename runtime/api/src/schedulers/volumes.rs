//! The persistent volumes of apps, including destroyed apps.

use super::named_volumes::{COPIES_MAX, NamedVolume};
use super::report::report;
use super::{App, RoutingAlert, Rows, storage};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The maximum number of volumes on one page.
const LISTED_MAX: usize = 100;

/// The ids of the faults that the web UI reports for problems with volumes and their data.
pub const VOLUME_MISSING: &str = "volume_missing";
pub const VOLUME_FULL: &str = "volume_full";
pub const DATA_UNAVAILABLE: &str = "data_unavailable";
pub const DATA_CONFLICT: &str = "data_conflict";
pub const BACKUP_PROBLEM: &str = "backup_problem";

/// The volumes of a scheduler.
#[derive(Clone, Debug, Default)]
pub struct Volumes {
    pub volumes: Vec<Volume>,
    /// All copies of the named volumes.
    pub named: Vec<NamedVolume>,
}

impl From<storage::Listed> for Volumes {
    fn from(listed: storage::Listed) -> Volumes {
        let path = |path: storage::Mounted| VolumePath {
            container_path: path.container_path,
            size_mib: path.size_mib.into(),
            used_mib: path.used_mib.map(|used| used as f64),
            missing: path.missing,
        };
        let volume = |one: storage::Volume| Volume {
            id: one.id,
            app: one.app_id,
            state: one.state,
            agent_id: one.agent_id,
            host: one.host,
            kept_since: one.kept_since,
            kept_until: one.kept_until,
            paths: one.paths.into_iter().map(path).collect(),
        };
        let named = listed.named_volumes.iter().take(COPIES_MAX);
        Volumes {
            named: named.map(NamedVolume::from).collect(),
            volumes: listed.volumes.into_iter().map(volume).collect(),
        }
    }
}

/// All persistent volumes of one app instance, as `/tepui/v1` shows them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Volume {
    pub id: String,
    pub app: String,
    /// `used`, `idle`, `kept`, `replaced`, `lost`, `unknown`, `creating` or `spare`.
    pub state: String,
    pub agent_id: String,
    pub host: Option<String>,
    pub kept_since: Option<Moment>,
    pub kept_until: Option<Moment>,
    pub paths: Vec<VolumePath>,
}

/// One directory of a [`Volume`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VolumePath {
    pub container_path: String,
    pub size_mib: f64,
    /// The space used, in MiB. `None` until the agent has measured it.
    pub used_mib: Option<f64>,
    /// Why the directory's data is missing, if it is.
    pub missing: Option<String>,
}

impl VolumePath {
    fn text(&self) -> String {
        let path = &self.container_path;
        let size = self.size_mib;
        match (&self.missing, self.used_mib) {
            (Some(_), _) => format!("{path} ({size} MiB, its data is missing)"),
            (None, Some(used)) => format!("{path} ({used} of {size} MiB used)"),
            (None, None) => format!("{path} ({size} MiB)"),
        }
    }
}

report! {
    /// An alert about an app's volume that needs an operator's attention.
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    pub struct VolumeAlert {
        pub app: String => "app",
        /// Whether the volume's data is missing. If false, the alert means that the volume is
        /// nearly
        /// full.
        pub missing: bool => "missing",
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub named: bool => "named" if set,
        pub text: String => "text",
    }
}

report! {
    /// A problem with an app's data that needs a decision or a repair by an operator.
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    pub struct DataWarning {
        pub app: String => "app",
        /// Whether the problem prevents an instance from running.
        pub critical: bool => "critical",
        /// Whether `app` is the full name of a named volume.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub named: bool => "named" if set,
        /// Whether the problem is that backups are not made.
        #[serde(default)]
        pub backups: bool => "backups",
        pub since: Moment => "since",
        pub text: String => "text",
    }
}

impl DataWarning {
    /// The id of the fault that reports this warning.
    #[must_use]
    pub const fn condition(&self) -> &'static str {
        match (self.critical, self.backups) {
            (true, _) => DATA_UNAVAILABLE,
            (false, true) => BACKUP_PROBLEM,
            (false, false) => DATA_CONFLICT,
        }
    }
}

/// A list of apps, with the alerts that the scheduler includes when the list is filtered by status.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppsWithAlerts {
    #[serde(flatten)]
    pub rows: Rows<App>,
    /// Alerts about all of the scheduler's apps, not only those listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_alerts: Vec<VolumeAlert>,
    /// Warnings about all of the scheduler's apps, and about volumes whose app does not exist.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data_warnings: Vec<DataWarning>,
    /// The replaced volumes that wait for a decision, and with `backups` the restore tests that
    /// have passed. Nothing is wrong with their apps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data_notes: Vec<DataWarning>,
    /// Alerts about the cluster network, routes and certificates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routing_alerts: Vec<RoutingAlert>,
    /// The number of registered load balancers. Only filled in with `balancers=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balancers: Option<usize>,
    /// The named volumes whose names contain `q`. Only filled in with `volumes=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_volumes: Vec<NamedVolume>,
}

impl Volume {
    /// Whether the volume belongs to an instance of its app.
    #[must_use]
    pub fn is_attached(&self) -> bool {
        matches!(&*self.state, "used" | "idle")
    }

    /// Whether the volume was detached from its app, and a user can recover or delete it.
    #[must_use]
    pub fn is_recoverable(&self) -> bool {
        matches!(&*self.state, "kept" | "replaced" | "lost" | "unknown")
    }

    /// Describes the volume for display, such as `data (39 of 100 MiB used) on host-7`.
    #[must_use]
    pub fn text(&self) -> String {
        let paths = self.paths.iter().take(10).map(VolumePath::text);
        let host = self.host.as_ref().map(|host| format!(" on {host}"));
        paths.collect::<Vec<_>>().join(", ") + &host.unwrap_or_default()
    }
}

/// The volumes that one app has left behind at the same time.
#[derive(Debug)]
pub struct Removal(pub Vec<Volume>);

impl Removal {
    pub fn ids(&self) -> String {
        let ids = self.0.iter().map(|one| one.id.as_str());
        ids.collect::<Vec<_>>().join(",")
    }
}

impl Volumes {
    /// Removes and returns the first copies of those named volumes that `is_wanted` accepts.
    pub fn take_named(&mut self, is_wanted: &dyn Fn(&str) -> bool) -> Vec<NamedVolume> {
        let all = std::mem::take(&mut self.named).into_iter();
        let wanted = all.filter(|one| is_wanted(&one.name));
        wanted.take(LISTED_MAX).collect()
    }

    pub fn of_app(mut self, id: &str) -> Vec<Volume> {
        self.volumes.retain(|one| one.app == id);
        self.volumes.truncate(LISTED_MAX);
        self.volumes
    }

    /// The detached volumes that may be on no app's page, of the apps whose ids contain `part`. The
    /// most recent are first.
    pub fn removals(mut self, part: &str) -> Vec<Removal> {
        let key = |one: &Volume| {
            // The time when an unknown volume was discovered does not relate it to others.
            let own = (one.state == "unknown").then(|| one.id.clone());
            (
                Reverse(one.kept_since),
                one.app.clone(),
                one.state.clone(),
                own,
            )
        };
        let attached = self.volumes.iter().filter(|one| one.is_attached());
        let existing = BTreeSet::from_iter(attached.map(|one| one.app.clone()));
        self.volumes.retain(|one| {
            let is_left = one.state == "kept" || !existing.contains(&one.app);
            is_left && one.is_recoverable() && one.app.contains(part)
        });
        self.volumes.sort_by_cached_key(key);
        let removals = self.volumes.chunk_by(|a, b| key(a) == key(b));
        let removals = removals.take(LISTED_MAX).map(|all| Removal(all.to_vec()));
        removals.collect()
    }
}
