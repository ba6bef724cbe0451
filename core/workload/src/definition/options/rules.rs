//! Validates the options of a container, for apps, pods and jobs alike.

use super::{ConfigFile, ContainerOptions, ExtraHost, Sealed, Ulimit};
use crate::messages::rlimit_type;
use crate::{ARGUMENT_BYTES_MAX, Container, ContainerKind, Network};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use tepui_mesos_v1::v1::capability_info::Capability;

/// The most entries of `tmpfs`, `extraHosts` and `files`, each.
const ENTRIES_MAX: usize = 100;

/// The most bytes in all configuration files together. Each launch contains them.
const FILES_BYTES_MAX: usize = 256 << 10;

/// The longest host name in Linux.
const HOSTNAME_BYTES_MAX: usize = 64;

/// The longest name in DNS.
const NAME_BYTES_MAX: usize = 253;

const PATH_BYTES_MAX: usize = 4095;

/// The signals that can ask a program to stop, without `SIG`.
const SIGNALS: &str = "ABRT ALRM BUS CHLD CONT FPE HUP ILL INT IO KILL PIPE PROF PWR QUIT SEGV \
                       STKFLT STOP SYS TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH \
                       XCPU XFSZ";

/// The parts of a definition that decide which options its container can have.
#[derive(Clone, Copy, Debug)]
pub struct Surroundings<'a> {
    /// The container's network.
    pub network: &'a Network,
    /// Whether the definition has a command line, or names its program in another way.
    pub has_program: bool,
    /// Whether the definition has `args`.
    pub has_arguments: bool,
}

/// An invalid option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OptionProblem {
    /// The option's key in a definition.
    pub key: &'static str,
    /// What is wrong, as the rest of a sentence that starts with the key.
    pub message: String,
}

#[derive(Default)]
struct Rules(Vec<OptionProblem>);

impl Container {
    /// Validates the container's options.
    #[must_use]
    pub fn option_problems(&self, around: Surroundings<'_>) -> Vec<OptionProblem> {
        let mut rules = Rules::default();
        if self.options.is_empty() {
            return rules.0;
        }
        rules.runtime(self, around);
        let ContainerOptions {
            entrypoint,
            command,
            workdir,
            tmpfs,
            read_only: _,
            ulimits,
            cap_add,
            cap_drop,
            stop_signal,
            hostname,
            extra_hosts,
            files,
            enforces_volume_size: _,
            sealed,
        } = &self.options;
        if let Some(words) = entrypoint {
            rules.words("entrypoint", words);
            let message = "cannot be combined with cmd: use command for its arguments";
            rules.require(!around.has_program, "entrypoint", message);
        }
        if !command.is_empty() {
            rules.words("command", command);
            let is_alone = !around.has_program && !around.has_arguments;
            rules.require(is_alone, "command", "cannot be combined with cmd or args");
        }
        if let Some(path) = workdir {
            let is_path = path == "/" || is_plain_path(path);
            rules.require(
                is_path,
                "workdir",
                "must be an absolute path without . and ..",
            );
        }
        rules.mount_points("tmpfs", tmpfs.keys());
        rules.ulimits(ulimits);
        rules.capabilities("capAdd", cap_add.iter());
        rules.capabilities("capDrop", cap_drop.iter().filter(|name| *name != "ALL"));
        if let Some(name) = stop_signal {
            let message = "must be a signal, such as SIGINT or SIGRTMIN+3";
            rules.require(is_signal(name), "stopSignal", message);
        }
        if let Some(name) = hostname {
            let message = "must have 1 to 64 letters, digits, dots, hyphens and underscores";
            rules.require(is_name(name, HOSTNAME_BYTES_MAX), "hostname", message);
        }
        rules.extra_hosts(extra_hosts);
        rules.files(files);
        if let Some(sealed) = sealed {
            rules.sealed(sealed);
        }
        rules.distinct_paths(self);
        rules.0
    }
}

impl ContainerOptions {
    /// The keys of the options that are set, each with whether it needs an image.
    fn used_keys(&self) -> impl Iterator<Item = (&'static str, bool)> {
        let ContainerOptions {
            entrypoint,
            command,
            workdir,
            tmpfs,
            read_only,
            ulimits,
            cap_add,
            cap_drop,
            stop_signal,
            hostname,
            extra_hosts,
            files,
            // The agent measures volumes itself, whichever runtime runs the container.
            enforces_volume_size: _,
            sealed,
        } = self;
        let has_sealed_files = sealed.iter().any(|one| !one.paths.is_empty());
        let all = [
            ("entrypoint", entrypoint.is_some(), true),
            ("command", !command.is_empty(), true),
            ("workdir", workdir.is_some(), true),
            ("tmpfs", !tmpfs.is_empty(), true),
            ("readOnly", *read_only, true),
            ("ulimits", !ulimits.is_empty(), false),
            ("capAdd", !cap_add.is_empty(), true),
            ("capDrop", !cap_drop.is_empty(), true),
            ("stopSignal", stop_signal.is_some(), true),
            ("hostname", hostname.is_some(), false),
            ("extraHosts", !extra_hosts.is_empty(), false),
            ("files", !files.is_empty(), true),
            ("sealed", sealed.is_some(), has_sealed_files),
        ];
        let used = all.into_iter().filter(|(_, is_set, _)| *is_set);
        used.map(|(key, _, needs_image)| (key, needs_image))
    }
}

impl Rules {
    fn require(&mut self, holds: bool, key: &'static str, message: impl Into<String>) {
        // One problem for each key is enough, and bounds the answer.
        if !holds && self.0.iter().all(|problem| problem.key != key) {
            let message = message.into();
            self.0.push(OptionProblem { key, message });
        }
    }

    fn at_most(&mut self, key: &'static str, count: usize) {
        let message = format!("must not have more than {ENTRIES_MAX} entries");
        self.require(count <= ENTRIES_MAX, key, message);
    }

    /// Checks that the runtime of the container can apply each option.
    fn runtime(&mut self, container: &Container, around: Surroundings<'_>) {
        // The built-in runtime runs every container on the cluster network.
        let is_engine = container.kind == ContainerKind::Docker && !around.network.is_cluster();
        let has_image = container.image.is_some();
        for (key, needs_image) in container.options.used_keys() {
            let message = "needs the built-in runtime: set container.type to MESOS, or use \
                           container.docker.parameters";
            self.require(!is_engine, key, message);
            let message = match key {
                "command" => "needs an image: without one, use cmd or args",
                _ => "needs an image",
            };
            self.require(has_image || !needs_image, key, message);
        }
        if !container.options.extra_hosts.is_empty() {
            let has_own_file = has_image || *around.network != Network::Host;
            let message = "needs an image, or a network other than the host's";
            self.require(has_own_file, "extraHosts", message);
        }
    }

    fn words(&mut self, key: &'static str, words: &[String]) {
        for word in words {
            let message = "must not contain the character NUL";
            self.require(!word.contains('\0'), key, message);
            let message = format!("must not have a word of more than {ARGUMENT_BYTES_MAX} bytes");
            self.require(word.len() <= ARGUMENT_BYTES_MAX, key, message);
        }
    }

    fn mount_points<'a>(
        &mut self,
        key: &'static str,
        paths: impl ExactSizeIterator<Item = &'a String>,
    ) {
        self.at_most(key, paths.len());
        for path in paths {
            let message = "must have absolute paths without . and .., other than / and /proc";
            let is_of_kernel = path == "/proc" || path.starts_with("/proc/");
            self.require(is_plain_path(path) && !is_of_kernel, key, message);
        }
    }

    fn ulimits(&mut self, ulimits: &BTreeMap<String, Ulimit>) {
        for (name, Ulimit { soft, hard }) in ulimits {
            let message = "must have the names of limits, such as nofile, nproc or memlock";
            self.require(rlimit_type(name).is_some(), "ulimits", message);
            let is_ordered = soft.unwrap_or(u64::MAX) <= hard.unwrap_or(u64::MAX);
            let message = "must not have a soft limit above its hard limit";
            self.require(is_ordered, "ulimits", message);
        }
    }

    fn capabilities<'a>(&mut self, key: &'static str, names: impl Iterator<Item = &'a String>) {
        for name in names {
            let is_known = name != "UNKNOWN" && Capability::ALL.iter().any(|(own, _)| own == name);
            let shown: String = name.escape_debug().take(40).collect();
            let message = format!("has '{shown}', but must list capabilities such as CHOWN");
            self.require(is_known, key, message);
        }
    }

    fn extra_hosts(&mut self, hosts: &[ExtraHost]) {
        self.at_most("extraHosts", hosts.len());
        for ExtraHost { name, address } in hosts {
            let message = "must have names of letters, digits, dots, hyphens and underscores";
            self.require(is_name(name, NAME_BYTES_MAX), "extraHosts", message);
            let is_address = address == ExtraHost::OWN_ADDRESS || address.parse::<IpAddr>().is_ok();
            let message = "must give each name an IP address, or the word self";
            self.require(is_address, "extraHosts", message);
        }
    }

    fn files(&mut self, files: &BTreeMap<String, ConfigFile>) {
        self.mount_points("files", files.keys());
        let bytes: usize = files.values().map(|file| file.content.len()).sum();
        let message = format!(
            "have {bytes} bytes together, but at most {FILES_BYTES_MAX} are allowed: put large \
             files into the image"
        );
        self.require(bytes <= FILES_BYTES_MAX, "files", message);
        for owner in files.values().filter_map(|file| file.owner.as_deref()) {
            let is_owner = owner
                .splitn(2, ':')
                .all(|name| is_name(name, NAME_BYTES_MAX));
            self.require(is_owner, "files", "must have owners as USER or USER:GROUP");
        }
    }

    fn sealed(&mut self, sealed: &Sealed) {
        self.mount_points("sealed", sealed.paths.iter());
        let is_valid = sealed.app.starts_with('/')
            && sealed.app.len() <= NAME_BYTES_MAX
            && (1..=Sealed::DATA_BYTES_MAX).contains(&sealed.data.len());
        let message = "must be as the masters have returned it: write sealedEnv or sealedFiles, \
                       and deploy with `tepui run`";
        self.require(is_valid, "sealed", message);
    }

    /// Checks that no mount hides another one at the same path.
    fn distinct_paths(&mut self, container: &Container) {
        let volumes = container.volumes.iter();
        let mut paths: BTreeSet<&str> = volumes
            .map(|volume| volume.container_path.trim_end_matches('/'))
            .collect();
        let options = &container.options;
        let tmpfs = options.tmpfs.keys().map(|path| ("tmpfs", path));
        let files = options.files.keys().map(|path| ("files", path));
        let sealed = options.sealed.iter().flat_map(|one| &one.paths);
        for (key, path) in tmpfs
            .chain(files)
            .chain(sealed.map(|path| ("sealed", path)))
        {
            let message = "must not use the path of another mount";
            self.require(paths.insert(path.as_str()), key, message);
        }
    }
}

/// Whether `path` is absolute, is not the root, and has no part that is empty, `.` or `..`.
pub(in crate::definition) fn is_plain_path(path: &str) -> bool {
    let Some(parts) = path.strip_prefix('/') else {
        return false;
    };
    path.len() <= PATH_BYTES_MAX
        && !path.contains('\0')
        && parts
            .split('/')
            .all(|part| !matches!(part, "" | "." | ".."))
}

fn is_name(name: &str, bytes_max: usize) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    (1..=bytes_max).contains(&name.len()) && name.bytes().all(is_allowed)
}

fn is_signal(text: &str) -> bool {
    let Some(name) = text.strip_prefix("SIG") else {
        // The C library reserves 32 and 33.
        return matches!(text.parse::<u8>(), Ok(1..=31 | 34..=64));
    };
    match name.strip_prefix("RTMIN+") {
        Some(offset) => matches!(offset.parse::<u8>(), Ok(1..=30)),
        None => name == "RTMIN" || SIGNALS.split(' ').any(|known| known == name),
    }
}
