//! A container's file systems.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// A container's own root file system.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Root {
    /// A directory of the host. With an id map, its files must belong to the mapped ids.
    #[serde(rename = "Folder")]
    Directory {
        /// The directory.
        path: PathBuf,
        /// Whether the program can change nothing outside of its mounts.
        read_only: bool,
    },
    /// Layers of an image, with a private one for what the container writes. With an id map, the
    /// files of the layers must belong to the ids within the container.
    Overlay {
        /// Directories, the lowest layer first.
        layers: Vec<PathBuf>,
        /// An empty directory for what the container writes. It becomes readable for the container.
        upper: PathBuf,
        /// Another empty directory, in the same file system as `upper`, for overlayfs itself.
        work: PathBuf,
        /// Whether the program can change nothing outside of its mounts.
        read_only: bool,
    },
}

impl Root {
    pub(crate) fn is_read_only(&self) -> bool {
        match self {
            Root::Directory { read_only, .. } | Root::Overlay { read_only, .. } => *read_only,
        }
    }
}

/// Something that is mounted in a container. With an own root file system, missing mount points are
/// created, except in a [`Bind`] that is not `owned`, and links are followed within the container
/// only. Otherwise they must exist. Nothing can be mounted over `/proc` or files in it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Mount {
    /// A file or directory of the host.
    Bind(Bind),
    /// An empty directory in memory.
    Tmpfs(Tmpfs),
    /// A file that exists only in memory.
    Secret(Secret),
    /// A file that exists only in memory, and that all users can read.
    Text {
        /// The absolute path in the container.
        target: PathBuf,
        /// What is in the file.
        text: String,
    },
    /// A directory that hides the one of the host. Only root can write to it. With such a mount,
    /// the program's working directory must have no links in its path.
    Cover {
        /// The absolute path in the container.
        target: PathBuf,
        /// Empty directories in it, relative to `target`, as mount points for what stays visible.
        #[serde(rename = "folders")]
        directories: Vec<PathBuf>,
    },
}

/// A file or directory of the host in a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Bind {
    /// Its path on the host.
    pub source: PathBuf,
    /// A directory of the host that `source` is relative to, and that links in `source` cannot
    /// leave. Needed if other users can change the directories on the way to the source.
    pub within: Option<PathBuf>,
    /// Whether links in `source` are refused, also those that stay `within` the directory.
    pub refuses_links: bool,
    /// The absolute path in the container.
    pub target: PathBuf,
    /// Whether the container cannot follow links in it. Kernels before 5.10 ignore this, and so
    /// does a mount that is `read_only`.
    pub disables_links: bool,
    /// Whether the container can only read it.
    pub read_only: bool,
    /// Whether it includes what is mounted below it on the host.
    pub recursive: bool,
    /// Whether the program's user becomes the owner of the directory and all that is in it. If the
    /// user owns the directory already, its contents stay as they are. Otherwise a directory with
    /// millions of files takes a minute or more.
    pub owned: bool,
}

/// An empty directory in memory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tmpfs {
    /// The absolute path in the container.
    pub target: PathBuf,
    /// How much it can hold.
    pub bytes: u64,
    /// The permissions of the directory.
    pub mode: u32,
}

/// A file that exists only in memory, and that only the program's user can read.
#[derive(Clone, Serialize, Deserialize)]
pub struct Secret {
    /// The absolute path in the container.
    pub target: PathBuf,
    /// What is in the file.
    pub contents: Vec<u8>,
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Records are logged. Secrets must not be.
        f.debug_struct("Secret")
            .field("target", &self.target)
            .finish_non_exhaustive()
    }
}
