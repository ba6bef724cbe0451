//! The settings and limits of an agent's image store.

use crate::credentials::Credentials;
use std::path::PathBuf;
use tepui_http::{BlockedAddresses, Timeouts};

/// The settings of an agent's image store.
#[derive(Clone, Debug)]
pub struct Options {
    /// The store's directory, used by one agent only. Needs a file system that overlayfs accepts
    /// for lower layers. Do not use `/tmp`, where old files are deleted.
    pub directory: PathBuf,
    /// Docker's `config.json` with credentials for all pulls. Read again for each pull.
    pub docker_config: Option<PathBuf>,
    /// The credentials for all pulls, if there is no `docker_config`.
    pub credentials: Option<Credentials>,
    /// Registries that may be used without TLS, or with any certificate. Each entry is `host`,
    /// `host:port`, or a range such as `10.0.0.0/8`, which matches registries that are specified by
    /// IP address. Registries on loopback never require TLS.
    pub plain_http: Vec<String>,
    /// Certificates that are trusted in addition to the host's: a PEM file for all registries, or a
    /// directory like Docker's `certs.d`, with a directory for each `host` or `host:port`. Read
    /// again for each pull.
    pub certificates: Option<PathBuf>,
    /// Evict unused images when the layers have more bytes than this in total.
    pub size_max: Option<u64>,
    /// Evict unused images when the disk has fewer free bytes than this. Pulls fail if eviction
    /// cannot free enough space.
    pub free_min: u64,
    /// Limits for single images.
    pub limits: Limits,
    /// Time limits for requests.
    pub timeouts: Timeouts,
    /// The addresses that no registry, token server or target of a redirect may have.
    pub blocked: BlockedAddresses,
}

impl Options {
    /// The defaults, with the store in `directory`.
    pub fn new(directory: impl Into<PathBuf>) -> Options {
        Options {
            directory: directory.into(),
            docker_config: None,
            credentials: None,
            plain_http: Vec::new(),
            certificates: None,
            size_max: None,
            free_min: 1 << 30,
            limits: Limits::default(),
            timeouts: Timeouts::default(),
            blocked: BlockedAddresses::default(),
        }
    }
}

/// Limits for single images. Larger images are rejected.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Compressed bytes of all layers in total.
    pub download_bytes: u64,
    /// Unpacked bytes of one layer.
    pub layer_bytes: u64,
    /// The maximum number of files, directories and links in one layer.
    pub layer_entries: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            download_bytes: 64 << 30,
            layer_bytes: 128 << 30,
            layer_entries: 4_000_000,
        }
    }
}
