//! The repository with the cluster's state, which only masters and the recovery key open.
//!
//! Each snapshot has a *claim*. A cluster that takes the place over chooses a higher one than all
//! before. A cluster that finds a higher one than its own stops writing.
//!
//! | file in a snapshot | contents |
//! |---|---|
//! | `masters.tepui` | the same as `tepui masters save` writes |
//! | `keys` | the cluster keys, one on each line |
//! | `settings.json` | the settings that the masters' hosts share |
//! | `passwords/REPOSITORY` | the password of each other repository, for users of restic |

use crate::{Access, Cause, Error, Place, RecoveryKey, Restic, Source};
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// The repository's path below the place.
pub const REPOSITORY: &str = "cluster";

/// The name of the secret that contains the [`Stored`] place. No task or user can use it.
pub const SECRET: &str = "tepui-backups/_place";

const REGISTRY: &str = "masters.tepui";
const KEYS: &str = "keys";
const SETTINGS: &str = "settings.json";
const PASSWORDS: &str = "passwords";

/// The value of [`SECRET`], as JSON. Every later release must be able to read this.
#[derive(Clone, Serialize, Deserialize)]
pub struct Stored {
    /// `None` after it was disabled. The rest stays, so that the cluster can return to it.
    pub place: Option<Place>,
    /// See [`RecoveryKey::reveal`].
    pub recovery_key: String,
    /// The claim of this cluster's snapshots.
    pub claim: u64,
}

impl std::fmt::Debug for Stored {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Stored(..)")
    }
}

/// A snapshot of the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// The snapshot's id.
    pub id: String,
    /// The claim of the cluster that has saved it.
    pub claim: u64,
    /// Orders all snapshots, even if a clock was wrong.
    pub serial: u64,
    /// When it was made, in milliseconds since the Unix epoch.
    pub taken_at: i64,
}

/// What a snapshot contains, apart from the passwords.
pub struct Contents {
    /// The saved registry.
    pub registry: Vec<u8>,
    /// The cluster keys, in hexadecimal.
    pub keys: Vec<String>,
    /// A JSON object with keys such as `service.mesos_role`.
    pub settings: String,
}

impl std::fmt::Debug for Contents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Contents(..)")
    }
}

/// What opens the repository in this place.
#[must_use]
pub fn access(place: Place, key: &RecoveryKey) -> Access {
    Access {
        place,
        repository: REPOSITORY.into(),
        password: key.reveal(),
    }
}

/// The states among these snapshots, the newest last.
#[must_use]
pub fn saved(snapshots: &[crate::Snapshot]) -> Vec<Saved> {
    let mut all = Vec::from_iter(snapshots.iter().filter_map(|snapshot| {
        Some(Saved {
            id: snapshot.id.clone(),
            claim: snapshot.tag("claim")?,
            serial: snapshot.tag("serial")?,
            taken_at: snapshot.tag("taken")?,
        })
    }));
    all.sort_by_key(|one| (one.claim, one.serial));
    all
}

/// A claim above those of all these states. `now` is in milliseconds since the Unix epoch.
#[must_use]
pub fn next_claim(states: &[Saved], now: i64) -> u64 {
    let highest = states.iter().map(|one| one.claim).max().unwrap_or(0);
    highest.saturating_add(1).max(now.unsigned_abs())
}

/// Runs `work` in the empty directory `scratch/state`, which has keys only during that time.
fn in_directory<T>(
    restic: &Restic<'_>,
    work: impl FnOnce(&Path) -> Result<T, Error>,
) -> Result<T, Error> {
    let directory = restic.scratch.join("state");
    let _ = fs::remove_dir_all(&directory);
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&directory);
    let result = created
        .map_err(Error::other)
        .and_then(|()| work(&directory));
    let _ = fs::remove_dir_all(&directory);
    result
}

/// Saves a snapshot with the tags of `new`, and reads it back. `passwords` has each other
/// repository's name and password.
///
/// # Errors
/// If restic fails.
pub fn save(
    restic: &Restic<'_>,
    new: &mut Saved,
    contents: &Contents,
    passwords: &[(String, String)],
) -> Result<(), Error> {
    in_directory(restic, |directory| {
        let write = || -> io::Result<()> {
            fs::write(directory.join(REGISTRY), &contents.registry)?;
            fs::write(directory.join(KEYS), contents.keys.join("\n"))?;
            fs::write(directory.join(SETTINGS), &contents.settings)?;
            for kind in ["apps", "volumes"] {
                fs::create_dir_all(directory.join(PASSWORDS).join(kind))?;
            }
            for (repository, password) in passwords {
                fs::write(directory.join(PASSWORDS).join(repository), password)?;
            }
            Ok(())
        };
        write().map_err(|error| Error::other(format!("{}: {error}", directory.display())))?;
        let source = Source {
            directory,
            paths: &[REGISTRY, KEYS, SETTINGS, PASSWORDS].map(Path::new),
            series: REPOSITORY,
            tags: &[
                ("claim", new.claim.to_string()),
                ("serial", new.serial.to_string()),
                ("taken", new.taken_at.to_string()),
            ],
        };
        new.id = restic.back_up(&source)?.0;
        Ok(())
    })?;
    // The snapshot refers to earlier data, which may have been damaged since.
    let verified = restic.verify(&new.id).map(drop);
    if verified
        .as_ref()
        .is_err_and(|error| error.cause == Cause::Damaged)
    {
        restic.forget(&[&new.id])?;
    }
    verified
}

/// Reads the snapshot with this id.
///
/// # Errors
/// If restic fails, or a file is missing.
pub fn load(restic: &Restic<'_>, id: &str) -> Result<Contents, Error> {
    in_directory(restic, |directory| {
        restic.restore(id, None, directory)?;
        let read = || -> io::Result<Contents> {
            let keys = fs::read_to_string(directory.join(KEYS))?;
            Ok(Contents {
                registry: fs::read(directory.join(REGISTRY))?,
                keys: keys.lines().map(String::from).collect(),
                settings: fs::read_to_string(directory.join(SETTINGS))?,
            })
        };
        read().map_err(|error| Error::other(format!("the snapshot {id} is incomplete: {error}")))
    })
}

#[test]
fn the_secret_of_release_0_4_is_read() {
    let credentials = serde_json::json!({
        "accessKeyId": "a", "secretAccessKey": "b", "sessionToken": "c", "region": "d",
        "trustedRoots": "e", "sshKey": "f", "knownHosts": "g",
    });
    let place = serde_json::json!({ "url": "/backups", "credentials": credentials });
    let secret = serde_json::json!({ "place": place, "recovery_key": "h", "claim": u64::MAX });
    let stored: Stored = serde_json::from_value(secret.clone()).unwrap();
    assert_eq!(serde_json::to_value(stored).unwrap(), secret);
}
