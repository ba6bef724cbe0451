//! The types that describe a container's root file system and its mounts.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// A container's own root file system.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Root {
    /// A directory of the host. With an id map, its files must belong to the mapped ids.
    #[serde(rename = "Folder")]
    Directory {
        /// The path of the host directory that becomes the container's root file system.
        path: PathBuf,
        /// Whether the root file system is read-only. Mounts in it are not affected.
        read_only: bool,
    },
    /// The layers of an image, with a private writable layer on top. With an id map, the layers'
    /// files must be owned by the container's own ids, not by the mapped host ids.
    Overlay {
        /// Directories, the lowest layer first.
        layers: Vec<PathBuf>,
        /// An empty directory for the container's writable layer. Its owner and mode are changed so
        /// that the container can read it.
        upper: PathBuf,
        /// Another empty directory, in the same file system as `upper`, for overlayfs itself.
        work: PathBuf,
        /// Whether the root file system is read-only. Mounts in it are not affected.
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

/// A mount in a container.
///
/// If the container has its own root file system, missing mount points are created (except in a
/// [`Bind`] that is not `owned`), and symlinks are resolved inside the container. Otherwise mount
/// points must exist. Nothing can be mounted on or under `/proc`.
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
    /// An empty directory that hides the host's directory at the same path. Only root can write to
    /// it. With such a mount, the path of the program's working directory must not contain
    /// symlinks.
    Cover {
        /// The absolute path in the container.
        target: PathBuf,
        /// Empty directories to create in the cover, relative to `target`. They are the mount
        /// points for host directories that must stay visible.
        #[serde(rename = "folders")]
        directories: Vec<PathBuf>,
    },
    /// A directory with files that exist only in memory.
    Directory(Directory),
}

/// A directory with files that exist only in memory. Every user can read them.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Directory {
    /// The absolute path in the container.
    pub target: PathBuf,
    /// The members by their relative paths. A directory precedes its own members.
    pub entries: Vec<(String, Entry)>,
    /// The host id of the user and group of all members.
    pub owner: u32,
    /// Whether every user can also write.
    pub is_writable: bool,
}

/// A member of a [`Directory`].
#[derive(Clone, Serialize, Deserialize)]
pub enum Entry {
    /// A subdirectory.
    Directory,
    /// A file with its bytes.
    File(Vec<u8>),
    /// A file that can be executed.
    Program(Vec<u8>),
    /// A symbolic link with its target.
    Link(String),
}

impl std::fmt::Debug for Directory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Specs are logged, so omit the files.
        f.debug_struct("Directory")
            .field("target", &self.target)
            .finish_non_exhaustive()
    }
}

/// A file or directory of the host in a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Bind {
    /// The path on the host.
    pub source: PathBuf,
    /// The host directory that `source` is relative to, and that symlinks in `source` cannot
    /// escape. Required if other users can modify the directories on the path to the source.
    pub within: Option<PathBuf>,
    /// Whether to reject all symlinks in `source`, even those that stay inside `within`.
    pub refuses_links: bool,
    /// The absolute path in the container.
    pub target: PathBuf,
    /// Whether to prevent the container from following symlinks in the mount. Has no effect before
    /// Linux 5.10, or if the mount is `read_only`.
    pub disables_links: bool,
    /// Whether the mount is read-only.
    pub read_only: bool,
    /// Whether to include the host's submounts.
    pub recursive: bool,
    /// Whether the program's user becomes the owner of the directory and all its contents, which
    /// takes a minute or more for millions of files. If the user already owns the directory, its
    /// contents are not changed.
    pub owned: bool,
    /// Set if the directory is a persistent volume, whose files then get a new owner only if the
    /// user has changed. Requires `owned`, and a container with its own root file system.
    #[serde(default)]
    pub persistent: Option<Persistent>,
    /// The path of a user namespace, through which a container without an id map sees the owners
    /// that containers with one see.
    #[serde(default)]
    pub unshifted_by: Option<PathBuf>,
}

/// How a container uses a persistent volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Persistent {
    /// The container's name among the containers that share the volume. It must be the same at each
    /// start. `None` if the container has the volume to itself.
    pub member: Option<String>,
    /// A private directory on the volume's file system that exists only while the volume is new.
    /// A new volume gets the owner, mode and files of the image's directory at the mount point. The
    /// files are staged in this directory, which is then deleted.
    pub staging: Option<PathBuf>,
    /// Whether unrelated containers share the volume. Its files then never get a new owner.
    pub is_named: bool,
    /// Whether a named volume has no files, so that its first user gets its directory.
    pub is_empty: bool,
}

/// An empty directory in memory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tmpfs {
    /// The absolute path in the container.
    pub target: PathBuf,
    /// The maximum size of the tmpfs, in bytes. Zero is unlimited.
    pub bytes: u64,
    /// The permissions of the directory.
    pub mode: u32,
    /// Whether the permissions are those of the directory that the mount hides, if there is one.
    pub inherits_mode: bool,
    /// The host id of the directory's user and group.
    pub owner: u32,
    /// Whether to prevent the execution of files in it.
    pub refuses_exec: bool,
}

/// A file that exists only in memory. By default, only the program's user can read it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Secret {
    /// The absolute path in the container.
    pub target: PathBuf,
    /// What is in the file.
    pub contents: Vec<u8>,
    /// The owner, in the form of [`User::OfImage`](super::User::OfImage). `None` for the program's
    /// user.
    pub owner: Option<String>,
    /// The permissions. `None` for 0400.
    pub mode: Option<u32>,
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Specs are logged, so omit the secret's value.
        f.debug_struct("Secret")
            .field("target", &self.target)
            .finish_non_exhaustive()
    }
}
