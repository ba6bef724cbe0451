//! The JSON of the routes about the place. The app scheduler sends all of these requests.

use crate::{Access, Place};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// At the leading master, `POST` takes an [`Open`].
pub const OPEN: &str = "/security/backups/open";
/// At the leading master, `POST` deletes the place's credentials.
pub const CLOSE: &str = "/security/backups/close";
/// At the leading master, `POST` takes a repository's name, and returns its [`Access`].
pub const ACCESS: &str = "/security/backups/access";
/// At the leading master, `POST` takes a [`Save`], and returns all [`crate::state::Saved`] states.
/// The status is 423 if another cluster has taken the place over.
pub const SAVE: &str = "/security/backups/save";
/// At the leading master, `POST` returns `true` as soon as access is revoked that the last saved
/// state still grants. It returns `false` after [`REVOKED_WAIT`].
pub const REVOKED: &str = "/security/backups/revoked";
/// How long a request for [`REVOKED`] waits.
pub const REVOKED_WAIT: Duration = Duration::from_secs(60);
/// At an agent, `POST` takes an [`Order`]. The query names the volumes, as for their archives.
pub const WORK: &str = "/backups/place";

/// The name of the repository with all pushed images.
pub const IMAGES_REPOSITORY: &str = "images";

/// An agent's HTTP status if a backup or a repository is damaged.
pub const STATUS_DAMAGED: u16 = 424;

/// Checks a place, creates the repository for the state if necessary, and stores the credentials.
#[derive(Serialize, Deserialize)]
pub struct Open {
    /// The place.
    pub place: Place,
    /// `None` keeps the cluster's key.
    pub recovery_key: Option<String>,
    /// Whether to use the place although another cluster has saved its state there last.
    pub takes_over: bool,
}

impl std::fmt::Debug for Open {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Open({})", self.place.url)
    }
}

/// Saves the cluster's state.
#[derive(Debug, Serialize, Deserialize)]
pub struct Save {
    /// The names of the repositories whose passwords the snapshot contains.
    pub repositories: Vec<String>,
    /// The snapshots to delete afterwards.
    pub expired: Vec<String>,
}

/// What a backup of volumes contains. It is stored in the snapshot's tags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// The backup's id, which is not the snapshot's.
    pub id: String,
    /// The key of the volumes.
    pub volume: String,
    /// Orders the backups of one volume.
    pub serial: u64,
    /// When the backup started, in milliseconds since the Unix epoch.
    pub taken_at: i64,
    /// Whether a user requested it.
    pub is_manual: bool,
    /// Whether a restore must load it with a command. `None` if that is not known.
    pub is_dump: Option<bool>,
}

impl Label {
    /// The tags of its snapshot. Every later release must be able to read them.
    #[must_use]
    pub fn tags(&self) -> Vec<(&'static str, String)> {
        let mut tags = vec![
            ("id", self.id.clone()),
            ("volume", self.volume.clone()),
            ("serial", self.serial.to_string()),
            ("taken", self.taken_at.to_string()),
            ("manual", self.is_manual.to_string()),
        ];
        tags.extend(self.is_dump.map(|is_dump| ("dump", is_dump.to_string())));
        tags
    }

    /// `None` if Tepui has not made this snapshot.
    #[must_use]
    pub fn of(snapshot: &crate::Snapshot) -> Option<Label> {
        Some(Label {
            id: snapshot.tag("id")?,
            volume: snapshot.tag("volume")?,
            serial: snapshot.tag("serial")?,
            taken_at: snapshot.tag("taken")?,
            is_manual: snapshot.tag("manual")?,
            is_dump: snapshot.tag("dump"),
        })
    }
}

/// A command that writes, loads or checks a copy of the first volume.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    /// The task in which it runs.
    pub task_id: String,
    /// The shell command.
    pub text: String,
    /// How long it may run.
    pub timeout_seconds: u32,
    /// Without this, an agent of release 0.4.0 overlooks a failure inside a pipeline. Later ones
    /// do not read it.
    #[serde(default)]
    pub is_strict: bool,
}

/// An agent's work on one repository.
#[derive(Debug, Serialize, Deserialize)]
pub struct Order {
    /// The repository.
    pub access: Access,
    /// What to do.
    pub work: Work,
}

/// What an agent does with a repository. `id` is that of a [`Label`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Work {
    /// Returns `snapshots`, which is `null` if the repository does not exist.
    List,
    /// Backs up the volumes, and returns `bytes`. Unless `is_live`, no task may use them.
    Store {
        label: Label,
        is_live: bool,
        command: Option<Command>,
    },
    /// Reads a backup, and returns `bytes`.
    Verify { id: String },
    /// Deletes a backup. With `prunes`, also frees the unused space.
    Forget { id: String, prunes: bool },
    /// Fills empty volumes, or has `command` load the backup. `operation` and its `author` are for
    /// the audit log.
    Fill {
        id: String,
        command: Option<Command>,
        keeps_set_id: bool,
        operation: String,
        author: Option<String>,
    },
}

#[test]
fn the_tags_of_release_0_4_are_read() {
    let tags = [
        "id=a",
        "volume=db.1",
        "serial=2",
        "taken=3",
        "manual=false",
        "dump=true",
    ];
    let listed = serde_json::json!({ "id": "0123", "hostname": "db.1", "tags": tags });
    let label = Label::of(&serde_json::from_value(listed).unwrap()).unwrap();
    let written = label
        .tags()
        .into_iter()
        .map(|(name, value)| format!("{name}={value}"));
    assert_eq!(Vec::from_iter(written), tags);
}
