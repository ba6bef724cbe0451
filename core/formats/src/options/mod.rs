//! Reads and writes the options of a container, which have the same keys in apps, in the containers
//! of pods, and in jobs. The values have the forms of Compose.

mod read;
mod words;
mod write;

pub(crate) use read::{INHERIT, conventions};

use crate::marathon::read::Field;
use alloc::collections::BTreeMap;
use serde_json::Value;
use tepui_workload::ContainerOptions;

/// The label that contains an app's options as JSON, for clients that fail on unknown keys.
pub const LABEL: &str = "TEPUI_OPTIONS";

/// Declares each option: its key, its field, and the functions that read and write it.
macro_rules! options {
    ($($key:literal => $field:ident: $read:ident, $write:ident;)+) => {
        /// The keys of the options.
        pub const KEYS: [&str; [$($key),+].len()] = [$($key),+];

        /// Overwrites each option whose key the object `json` has. `null` restores its default.
        pub(crate) fn apply(json: &Field<'_>, options: &mut ContainerOptions) {
            let ContainerOptions { $($field),+ } = options;
            $(read::set(json, $key, $field, read::$read);)+
            read::refuse_unsealed(json);
        }

        /// The keys and values of the options that are set.
        pub(crate) fn keys(options: &ContainerOptions) -> BTreeMap<&'static str, Value> {
            let mut all = BTreeMap::from([$(($key, write::$write(&options.$field))),+]);
            all.retain(|_, value| !crate::short::is_blank(value) && *value != false);
            all
        }
    };
}

options! {
    "entrypoint" => entrypoint: entrypoint, entrypoint;
    "command" => command: words, as_it_is;
    "workdir" => workdir: workdir, as_it_is;
    "tmpfs" => tmpfs: directories, directories;
    "readOnly" => read_only: flag, as_it_is;
    "ulimits" => ulimits: ulimits, ulimits;
    "capAdd" => cap_add: capabilities, as_it_is;
    "capDrop" => cap_drop: capabilities, as_it_is;
    "stopSignal" => stop_signal: signal, as_it_is;
    "hostname" => hostname: hostname, as_it_is;
    "extraHosts" => extra_hosts: extra_hosts, extra_hosts;
    "files" => files: files, files;
    "enforceVolumeSize" => enforces_volume_size: flag, as_it_is;
    "sealed" => sealed: sealed, as_it_is;
}
