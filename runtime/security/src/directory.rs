//! The directory with a host's identity. All processes of the host share it.
//!
//! | file | content |
//! |---|---|
//! | `host.key` | the host's private key, which never changes |
//! | `identity.json` | the [`HostIdentity`], in one file so that it changes atomically |
//! | `authority.crt` | the trusted CAs and those above them, for other programs |
//! | `cluster-ID.key` | on masters, each cluster key |
//! | `founding.json` | the initial state, which the first master stores when it is elected |

mod found;
mod join;
mod update;

pub use found::{
    FirstHost, Founding, found, found_again, host_id, new_authority, new_host, operator,
};
pub use join::{Refused, ask, confirm, join, public_key, with_retries};
pub use update::update;

use crate::api::HostIdentity;
use crate::certificates::{self, Authority, CertificateError, Key, Subject, Validity};
use crate::seal::{self, ClusterKey};
use serde::de::DeserializeOwned;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_core::access::Mode;
use tepui_http::secure::{self, Name, Setup};

const KEY: &str = "host.key";
const IDENTITY: &str = "identity.json";
/// The file with the trusted CAs in PEM.
pub const AUTHORITY: &str = "authority.crt";

/// Why a host's security directory cannot be read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum DirectoryError {
    /// A file operation failed. `action` is a verb, such as "read".
    #[error("cannot {action} {}: {reason}", .path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        reason: String,
    },
    /// A required file is missing or cannot be parsed.
    #[error(
        "{} is damaged or missing: restore it, or remove its directory and join again",
        .path.display()
    )]
    Damaged { path: PathBuf },
    /// A cluster cannot be created, because the directory already has an identity.
    #[error("{} belongs to a cluster already", .path.display())]
    AlreadyInCluster { path: PathBuf },
    /// The host's DNS names or IP addresses were rejected.
    #[error("the host's names cannot be used: {0}")]
    InvalidNames(String),
    /// A key or a certificate is invalid.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
}

impl DirectoryError {
    fn io(action: &'static str, path: &Path, error: &io::Error) -> DirectoryError {
        DirectoryError::Io {
            action,
            path: path.to_owned(),
            reason: error.to_string(),
        }
    }
}

/// A host's security directory, which need not exist yet.
#[derive(Clone, Debug)]
pub struct Directory(PathBuf);

/// Holds the directory's write lock. Readers need no lock, because files are replaced atomically.
struct Writer<'a> {
    directory: &'a Directory,
    locked: File,
}

impl Writer<'_> {
    fn write(&self, name: &str, text: &str) -> Result<(), DirectoryError> {
        let fresh = self.directory.0.join("new");
        let path = self.directory.0.join(name);
        let written = || {
            // Remove any existing file first. Root may be writing in a directory that another user
            // owns, and must not follow a symlink that this user placed here.
            let _ = fs::remove_file(&fresh);
            let mut options = File::options();
            let options = options.write(true).create_new(true).mode(0o600);
            let mut file = options.open(&fresh)?;
            // Give the file to the directory's owner, so that a master that is not root can read
            // the identity that the agent renewed as root. Errors are ignored, because some file
            // systems have no owners.
            let directory = self.locked.metadata()?;
            let _ = fchown(&file, Some(directory.uid()), Some(directory.gid()));
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&fresh, &path)?;
            self.locked.sync_all()?;
            // Also sync the parent, because the directory itself may be new. Skip this if the
            // parent is not readable.
            File::open(self.directory.0.join("..")).map_or(Ok(()), |above| above.sync_all())
        };
        written().map_err(|error| DirectoryError::io("write", &path, &error))
    }

    fn identity(&self, identity: &HostIdentity) -> Result<(), DirectoryError> {
        let for_others = format!("{}{}", identity.authorities, identity.parents);
        self.write(AUTHORITY, &for_others)?;
        self.write(IDENTITY, &json(identity))
    }
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("plain data can be written")
}

fn key_file(id: u64) -> String {
    format!("cluster-{id:016x}.key")
}

impl Directory {
    /// Only stores the path. Nothing is read or created.
    pub fn new(path: impl Into<PathBuf>) -> Directory {
        Directory(path.into())
    }

    /// The directory's path, exactly as it was passed to the constructor.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    fn writer(&self) -> Result<Writer<'_>, DirectoryError> {
        let locked = || {
            // Tasks may have to traverse the parent directories, so those get the default mode.
            self.0.parent().map_or(Ok(()), fs::create_dir_all)?;
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(0o700).create(&self.0)?;
            let locked = File::open(&self.0)?;
            locked.set_permissions(PermissionsExt::from_mode(0o700))?;
            locked.lock()?;
            io::Result::Ok(locked)
        };
        let locked = locked().map_err(|error| DirectoryError::io("use", &self.0, &error))?;
        Ok(Writer {
            directory: self,
            locked,
        })
    }

    fn read(&self, name: &str) -> Result<Option<String>, DirectoryError> {
        let path = self.0.join(name);
        match fs::read_to_string(&path) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DirectoryError::io("read", &path, &error)),
        }
    }

    fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, DirectoryError> {
        let parse = |text: String| serde_json::from_str(&text).map_err(|_| self.damaged(name));
        self.read(name)?.map(parse).transpose()
    }

    fn damaged(&self, name: &str) -> DirectoryError {
        DirectoryError::Damaged {
            path: self.0.join(name),
        }
    }

    /// Reads this host's identity. Returns `None` if the host has not joined a cluster.
    pub fn identity(&self) -> Result<Option<HostIdentity>, DirectoryError> {
        self.read_json(IDENTITY)
    }

    /// Stores `new` if the stored identity is still `previous`, and returns whether it did. This
    /// keeps a slow process from undoing another process' renewal.
    pub fn replace(
        &self,
        previous: Option<&HostIdentity>,
        new: &HostIdentity,
    ) -> Result<bool, DirectoryError> {
        let writer = self.writer()?;
        let is_unchanged = self.identity()?.as_ref() == previous;
        if is_unchanged {
            writer.identity(new)?;
        }
        Ok(is_unchanged)
    }

    /// The key of a host that has joined.
    pub fn key(&self) -> Result<Key, DirectoryError> {
        let key = self.read(KEY)?.and_then(|pem| Key::from_pem(&pem).ok());
        key.ok_or_else(|| self.damaged(KEY))
    }

    /// The host's key. It is created if the directory has no key.
    pub fn ensure_key(&self) -> Result<Key, DirectoryError> {
        let writer = self.writer()?;
        if self.read(KEY)?.is_none() {
            writer.write(KEY, &Key::generate()?.to_pem())?;
        }
        self.key()
    }

    /// Installs the host's stored identity in this process, without renewing it. `None` if the host
    /// has not joined yet.
    pub fn install(&self) -> Result<Option<HostIdentity>, DirectoryError> {
        let identity = self.identity()?;
        if let Some(identity) = &identity {
            let setup = identity.setup(&self.key()?)?;
            secure::install(setup).map_err(CertificateError::from)?;
        }
        Ok(identity)
    }

    /// Reads the cluster key with this id. Returns `None` if this host does not have it.
    pub fn cluster_key(&self, id: u64) -> Result<Option<ClusterKey>, DirectoryError> {
        let text = self.read(&key_file(id))?;
        // A damaged key counts as missing, so that another master sends it again.
        let key = text.and_then(|text| ClusterKey::read(&text));
        Ok(key.filter(|key| key.id() == id))
    }

    /// How many cluster keys are stored.
    #[must_use]
    pub fn cluster_key_count(&self) -> usize {
        let files = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let is_key = |name: &str| name.starts_with("cluster-");
        let keys = files.filter(|file| file.file_name().to_str().is_some_and(is_key));
        keys.count()
    }

    /// Stores a cluster key. Keys are never deleted, because backups need the previous keys.
    pub fn add_cluster_key(&self, key: &ClusterKey) -> Result<(), DirectoryError> {
        match self.cluster_key(key.id())? {
            Some(_) => Ok(()),
            None => self.writer()?.write(&key_file(key.id()), &key.reveal()),
        }
    }

    /// Renews a master's certificate without contacting other masters: signs a new one with the
    /// CA's key, and returns the updated identity. Returns `None` if the host is not a master, or
    /// lacks the cluster key that decrypts the CA's key.
    pub fn renew_alone(
        &self,
        identity: &HostIdentity,
    ) -> Result<Option<HostIdentity>, DirectoryError> {
        let Some(signer) = &identity.signer else {
            return Ok(None);
        };
        let key = self.cluster_key(signer.key.key)?;
        let Some(key) = key.and_then(|key| key.unseal(seal::AUTHORITY, &signer.key)) else {
            return Ok(None);
        };
        let authority = Authority::from_der(&identity.authority()?, &key)?;
        let subject = Subject {
            public_key: &self.key()?.public(),
            name: &identity.name()?,
            hosts: &signer.names,
        };
        let lifetime = Duration::from_secs(signer.lifetime_seconds);
        let mut chain = certificates::from_pem(&identity.chain).map_err(CertificateError::from)?;
        chain[0] = authority.issue(&subject, certificates::now(), lifetime)?;
        Ok(Some(HostIdentity {
            chain: certificates::to_pem(&chain),
            ..identity.clone()
        }))
    }
}

impl HostIdentity {
    fn certificate(&self) -> Result<Vec<u8>, CertificateError> {
        Ok(certificates::from_pem(&self.chain)?.swap_remove(0))
    }

    fn authority(&self) -> Result<Vec<u8>, CertificateError> {
        let newest = certificates::from_pem(&self.authorities)?.pop();
        Ok(newest.expect("a file without certificates is an error"))
    }

    /// The name in the certificate.
    pub fn name(&self) -> Result<Name, CertificateError> {
        certificates::name(&self.certificate()?)
    }

    /// When the certificate is valid.
    pub fn validity(&self) -> Result<Validity, CertificateError> {
        certificates::validity(&self.certificate()?)
    }

    /// The `HOST:PORT` of each master.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.masters.iter().map(|(_, at)| at.clone()).collect()
    }

    /// The TLS setup for this identity.
    pub fn setup(&self, key: &Key) -> Result<Setup, CertificateError> {
        Ok(Setup {
            authorities: certificates::from_pem(&self.authorities)?,
            pin: None,
            own: Some((certificates::from_pem(&self.chain)?, key.to_der())),
            allows_plain: self.mode < Mode::Secure,
        })
    }
}
