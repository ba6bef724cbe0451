//! What the user decides outside the files.

use std::collections::BTreeMap;
use std::str::FromStr;

/// The environment and the flags with which a project is read.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The variables of the shell. They override those in `.env`.
    pub environment: BTreeMap<String, String>,
    /// The absolute paths of the files that replace `.env`.
    pub env_files: Vec<String>,
    /// The absolute paths of the files that are merged over the first one. `None` looks for the
    /// usual override file.
    pub overrides: Option<Vec<String>>,
    /// Whether the first file was found in a directory, instead of being named.
    pub has_found_file: bool,
    /// The project's name.
    pub name: Option<String>,
    /// The active profiles, instead of `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// The absolute paths outside the project that the files may refer to.
    pub allowed_paths: Vec<String>,
    /// The variables that may be unset although the running version had them.
    pub may_be_unset: Vec<String>,
    /// The domains to publish.
    pub domains: Vec<DomainChoice>,
    /// What becomes of some published ports.
    pub ports: Vec<PortChoice>,
    /// What becomes of some mounted paths.
    pub mounts: Vec<MountChoice>,
    /// Where built images are pushed, as `HOST[:PORT][/PATH]`. The default is the cluster.
    pub registry: Option<String>,
    /// Whether services with `build` run their `image` as it is.
    pub skips_builds: bool,
    /// Whether the project may replace a group with which it has no service in common.
    pub may_replace: bool,
    /// Whether the result is only simulated. A port, a path or a build that needs a decision is
    /// then left out with a note.
    pub is_prediction: bool,
    /// Translate only this service, as a job without a schedule. The group must not be deployed.
    pub once: Option<Once>,
}

/// A service that runs once.
#[derive(Clone, Debug)]
pub struct Once {
    /// Its name in the file.
    pub service: String,
    /// Replaces its `command`, unless it is empty.
    pub command: Vec<String>,
}

impl Options {
    /// `path` with the home directory in place of a leading `~`.
    pub(crate) fn with_home(&self, path: &str) -> String {
        match (path.strip_prefix('~'), self.environment.get("HOME")) {
            (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with('/') => {
                crate::files::join(home, rest.trim_start_matches('/'))
            }
            _ => path.into(),
        }
    }
}

/// The form that a flag's value must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("write {0}")]
pub struct InvalidChoice(&'static str);

/// `[SERVICE[:PORT]=]DOMAIN`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DomainChoice {
    pub(crate) service: Option<String>,
    pub(crate) port: Option<u16>,
    pub(crate) domain: String,
}

impl FromStr for DomainChoice {
    type Err = InvalidChoice;

    fn from_str(text: &str) -> Result<DomainChoice, InvalidChoice> {
        let invalid =
            InvalidChoice("shop.example.com, web=shop.example.com or web:8000=shop.example.com");
        let (target, domain) = text.split_once('=').unwrap_or(("", text));
        let (service, port) = match target.split_once(':') {
            Some((service, port)) => (service, Some(port.parse().map_err(|_| invalid)?)),
            None => (target, None),
        };
        if domain.is_empty() || domain.contains([':', '/', '=', ' ']) {
            return Err(invalid);
        }
        Ok(DomainChoice {
            service: (!service.is_empty()).then(|| service.into()),
            port,
            domain: domain.into(),
        })
    }
}

/// `PORT[/udp]=PORT` or `PORT[/udp]=none`, where the first port is the file's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortChoice {
    pub(crate) written: u16,
    pub(crate) is_udp: bool,
    pub(crate) published: Option<u16>,
}

impl FromStr for PortChoice {
    type Err = InvalidChoice;

    fn from_str(text: &str) -> Result<PortChoice, InvalidChoice> {
        let invalid =
            InvalidChoice("8080=8081 to publish another port, or 8080=none or 53/udp=none");
        let number = |text: &str| text.parse().ok().filter(|port| *port != 0).ok_or(invalid);
        let (written, published) = text.split_once('=').ok_or(invalid)?;
        let (written, protocol) = written.split_once('/').unwrap_or((written, "tcp"));
        let published = match (published, protocol) {
            ("none", "tcp" | "udp") => None,
            (port, "tcp") => Some(number(port)?),
            _ => return Err(invalid),
        };
        Ok(PortChoice {
            written: number(written)?,
            is_udp: protocol == "udp",
            published,
        })
    }
}

/// `PATH=USE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountChoice {
    pub(crate) source: String,
    pub(crate) chosen: MountUse,
}

/// What a mounted path is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MountUse {
    /// Configuration, which is uploaded and read-only.
    Files,
    /// Like `Files`, but writable. Writes are lost when the task ends.
    Scratch,
    /// Data, in a named volume that starts without the path's content.
    Volume,
    /// Nothing is mounted.
    Skip,
}

impl FromStr for MountChoice {
    type Err = InvalidChoice;

    fn from_str(text: &str) -> Result<MountChoice, InvalidChoice> {
        let invalid = InvalidChoice("PATH=files, PATH=scratch, PATH=volume or PATH=skip");
        let (source, chosen) = text.rsplit_once('=').ok_or(invalid)?;
        let chosen = match chosen {
            "files" => MountUse::Files,
            "scratch" => MountUse::Scratch,
            "volume" => MountUse::Volume,
            "skip" => MountUse::Skip,
            _ => return Err(invalid),
        };
        Ok(MountChoice {
            source: source.into(),
            chosen,
        })
    }
}
