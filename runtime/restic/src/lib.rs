//! Runs restic, 0.14 or newer, on the place for backups outside the cluster. All calls block.
//!
//! Credentials reach restic only through its environment or through private files, and are removed
//! from all messages.
//!
//! | module | contents |
//! |---|---|
//! | `place` | locations, credentials, the recovery key and the passwords that follow from it |
//! | `commands` | restic's commands |
//! | `process` | one run of restic, with its limits |
//! | `error` | the cause and the fix of a failure |
//! | [`state`] | the repository with the cluster's state |
//! | [`api`] | the JSON that schedulers, masters and agents exchange about the place |

pub mod api;
mod commands;
mod error;
mod place;
mod process;
pub mod state;

pub use commands::{Restic, Snapshot, Source};
pub use error::{Cause, Error};
pub use place::{Access, Credentials, InvalidPlace, Place, RecoveryKey};
pub use process::{Children, OwnChildren, Running, StopFlag, StopOnDrop};
