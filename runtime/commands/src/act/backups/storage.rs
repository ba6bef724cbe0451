//! The flags and variables that open the place for backups. `tepui init --restore` has them too.

use clap::Args;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tepui_restic::{Credentials, Place, RecoveryKey};

const FILE_BYTES_MAX: u64 = 200 << 10;

/// The files that a place needs. The keys for S3 come from the variables `AWS_ACCESS_KEY_ID` and
/// `AWS_SECRET_ACCESS_KEY`, so that no process list shows them.
#[derive(Clone, Debug, Args)]
pub struct StorageFlags {
    /// For SFTP: a private SSH key without a passphrase.
    #[arg(long = "ssh_key_file", value_name = "PATH")]
    ssh_key_file: Option<PathBuf>,
    /// For SFTP: a file with the server's host key, in the format of ~/.ssh/known_hosts.
    #[arg(long = "known_hosts_file", value_name = "PATH")]
    known_hosts_file: Option<PathBuf>,
    /// For S3: the PEM certificates that verify the server [default: each host's trust store].
    #[arg(long = "storage_ca_file", value_name = "PATH")]
    storage_ca_file: Option<PathBuf>,
}

/// Why a flag or a variable for the place cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidStorage(String);

fn about(path: &Path, why: impl std::fmt::Display) -> InvalidStorage {
    InvalidStorage(format!("{}: {why}", path.display()))
}

fn read(path: &Path) -> Result<String, InvalidStorage> {
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(|error| about(path, error))?;
    match file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes) {
        Ok(length) if length as u64 <= FILE_BYTES_MAX => {
            tepui_documents::into_text(bytes).map_err(|why| about(path, why))
        }
        Ok(_) => Err(about(
            path,
            "it exceeds 200 KiB: give only what this server needs",
        )),
        Err(error) => Err(about(path, error)),
    }
}

fn read_text(path: Option<&PathBuf>) -> Result<Option<String>, InvalidStorage> {
    path.map(|path| read(path)).transpose()
}

impl StorageFlags {
    /// Whether any of the flags is given.
    #[must_use]
    pub fn are_given(&self) -> bool {
        self.ssh_key_file.is_some()
            || self.known_hosts_file.is_some()
            || self.storage_ca_file.is_some()
    }

    /// The place at `url`, with its credentials.
    ///
    /// # Errors
    /// If a file cannot be read, or the credentials do not suit the place.
    pub fn place(&self, url: &str) -> Result<Place, InvalidStorage> {
        let variable = |name: &str| {
            let value = std::env::var(name)
                .ok()
                .filter(|_| url.trim().starts_with("s3:"))?;
            Some(value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let credentials = Credentials {
            access_key_id: variable("AWS_ACCESS_KEY_ID"),
            secret_access_key: variable("AWS_SECRET_ACCESS_KEY"),
            session_token: variable("AWS_SESSION_TOKEN"),
            region: variable("AWS_DEFAULT_REGION").or_else(|| variable("AWS_REGION")),
            trusted_roots: read_text(self.storage_ca_file.as_ref())?,
            ssh_key: read_text(self.ssh_key_file.as_ref())?,
            known_hosts: read_text(self.known_hosts_file.as_ref())?,
        };
        Place::new(url, credentials).map_err(|why| InvalidStorage(why.to_string()))
    }
}

/// Reads the file with a recovery key.
///
/// # Errors
/// If it cannot be read, or contains anything else.
pub fn read_recovery_key(path: &Path) -> Result<RecoveryKey, InvalidStorage> {
    RecoveryKey::read(read(path)?.as_bytes()).ok_or_else(|| {
        about(
            path,
            "it is no recovery key, which has 64 hexadecimal digits",
        )
    })
}

/// Writes a new recovery key durably. It never overwrites a file.
pub(super) fn create_recovery_key(path: &Path) -> Result<RecoveryKey, InvalidStorage> {
    let key = RecoveryKey::generate();
    let write = || -> std::io::Result<()> {
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        writeln!(file, "{}", key.reveal())?;
        file.sync_all()?;
        let directory = std::path::absolute(path)?.with_file_name(".");
        File::open(directory)?.sync_all()
    };
    write().map_err(|error| about(path, error))?;
    Ok(key)
}
