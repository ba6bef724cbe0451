//! Reads and writes the options of a container, which have the same keys in apps, in the containers
//! of pods, and in jobs. The values have the forms of Compose.

mod read;
mod words;
mod write;

pub(crate) use read::{INHERIT, apply, conventions};
pub(crate) use write::keys;

/// The label that contains an app's options as JSON, for clients that fail on unknown keys.
pub const LABEL: &str = "TEPUI_OPTIONS";

/// The keys of the options.
pub const KEYS: [&str; 14] = [
    "entrypoint",
    "command",
    "workdir",
    "tmpfs",
    "readOnly",
    "ulimits",
    "capAdd",
    "capDrop",
    "stopSignal",
    "hostname",
    "extraHosts",
    "files",
    "enforceVolumeSize",
    "sealed",
];
