//! The everyday options of `docker run`, for containers in the built-in runtime.

mod rules;

pub(super) use rules::is_plain_path;
pub use rules::{OptionProblem, Surroundings};

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// How a container's program runs. The default value changes nothing.
///
/// Code that translates these options destructures them without `..`, so that it fails to compile
/// when a field is added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerOptions {
    /// Replaces the image's `ENTRYPOINT`, and drops its `CMD`. An empty list removes both.
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the image's `CMD`, unless it is empty.
    pub command: Vec<String>,
    /// The absolute path in which the program starts, instead of the image's `WORKDIR`.
    pub workdir: Option<String>,
    /// Directories in memory, by their absolute paths.
    pub tmpfs: BTreeMap<String, Tmpfs>,
    /// Whether the image's files are read-only.
    pub read_only: bool,
    /// Resource limits of the program, by Docker's names, such as `nofile`.
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Capabilities to add to the default ones, in upper case and without `CAP_`.
    pub cap_add: BTreeSet<String>,
    /// Capabilities to remove from the default ones, or `ALL`.
    pub cap_drop: BTreeSet<String>,
    /// The name of the signal that stops the program, such as `SIGINT`.
    pub stop_signal: Option<String>,
    /// The container's host name.
    pub hostname: Option<String>,
    /// Further lines of `/etc/hosts`.
    pub extra_hosts: Vec<ExtraHost>,
    /// Read-only files whose contents are part of the definition, by their absolute paths.
    pub files: BTreeMap<String, ConfigFile>,
    /// Whether the task is killed when a persistent volume outgrows its size.
    pub enforces_volume_size: bool,
    /// Variables and files that are encrypted in the definition.
    #[serde(default)]
    pub sealed: Option<Sealed>,
}

/// Variables and files of which only the names are readable. The masters have encrypted them, and
/// the agent decrypts them just before the container starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The id of the app for which they were encrypted. Using them needs the permission to deploy
    /// that app.
    pub app: String,
    /// The variables of `data` that the task gets. They override all others.
    pub variables: BTreeSet<String>,
    /// The absolute paths of the files and directories of `data` that are mounted.
    pub paths: BTreeSet<String>,
    /// The encrypted values, in Base64. Equal values of one app have equal data.
    pub data: String,
}

impl Sealed {
    /// The most bytes that can be sealed for one app.
    pub const BYTES_MAX: usize = 360 << 10;
    /// The longest `data`.
    pub const DATA_BYTES_MAX: usize = (Sealed::BYTES_MAX + 1024) / 3 * 4;
}

impl ContainerOptions {
    /// Whether no option is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == ContainerOptions::default()
    }
}

/// A directory in memory. Its contents count towards the task's memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tmpfs {
    /// The maximum size in MiB. Without it, only the task's memory limits the size.
    pub size_mib: Option<u64>,
    /// The permissions. The default is that of the image's directory, or else 1777.
    pub mode: Option<u32>,
    /// Whether files in it can be executed.
    pub allows_exec: bool,
}

/// A limit of `setrlimit`. `None` is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    /// The limit that applies.
    pub soft: Option<u64>,
    /// The highest value to which the program can raise the soft limit.
    pub hard: Option<u64>,
}

/// A line of `/etc/hosts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtraHost {
    /// The host name.
    pub name: String,
    /// An IPv4 or IPv6 address, or [`ExtraHost::OWN_ADDRESS`].
    pub address: String,
}

impl ExtraHost {
    /// Stands for the container's own address, which is known only when it starts.
    pub const OWN_ADDRESS: &str = "self";
}

/// A configuration file. It is not a secret: all who may view the definition can read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigFile {
    /// The file's text.
    pub content: String,
    /// The owner in the image, as `USER` or `USER:GROUP`. The default is root.
    pub owner: Option<String>,
    /// The permissions. The default is 0444.
    pub mode: Option<u32>,
}
