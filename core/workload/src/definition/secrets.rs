//! The secrets that a definition refers to. Schedulers never see their values.

use super::{Container, ContainerKind};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::{SharedMap, check_secret_name};

/// The maximum number of secrets in one definition.
const SOURCES_MAX: usize = 100;

/// How an app or a job uses secrets. As in Marathon, the definition gives each secret an alias, by
/// which its other fields refer to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    /// For each alias, the secret's name in the cluster. A leading `/` has no meaning.
    pub sources: BTreeMap<String, String>,
    /// The alias of the secret for each environment variable.
    pub variables: BTreeMap<String, String>,
    /// The path in the container and the alias of each file.
    pub files: Vec<(String, String)>,
    /// The alias of the secret that contains a Docker `config.json` with the login for pulling the
    /// image.
    pub pull_config: Option<String>,
    /// The owner and the permissions of those `files` that set any, by their paths.
    #[serde(default)]
    pub file_access: BTreeMap<String, FileAccess>,
}

/// Who can read the file of a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAccess {
    /// `USER` or `USER:GROUP`, as names or numbers of the image. `None` for the task's user.
    pub owner: Option<String>,
    /// The permission bits, up to `0o777`. `None` for the default of the container's runtime.
    pub mode: Option<u32>,
}

impl FileAccess {
    /// The highest valid mode. A secret cannot be setuid, setgid or sticky.
    pub const MODE_MAX: u32 = 0o777;

    /// Reads a mode in octal, such as `0440` or `440`.
    #[must_use]
    pub fn parse_mode(text: &str) -> Option<u32> {
        let digits = text.trim_prefix("0o");
        if !(3..=4).contains(&digits.len()) || digits.starts_with('+') {
            return None;
        }
        let mode = u32::from_str_radix(digits, 8).ok()?;
        (mode <= FileAccess::MODE_MAX).then_some(mode)
    }

    fn problem(&self, container: Option<&Container>) -> Option<&'static str> {
        const NAME_BYTES_MAX: usize = 64;
        let owner = self.owner.as_ref()?;
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let is_name =
            |name: &str| (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed);
        if !owner.splitn(2, ':').all(is_name) {
            return Some("the owner of a secret file must be USER or USER:GROUP, such as www-data");
        }
        if container.is_none_or(|own| own.image.is_none()) {
            return Some(
                "a secret file can have an owner only in an image: without one, it belongs to the \
                 task's user",
            );
        }
        None
    }
}

impl Secrets {
    /// Whether the definition has no secrets.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Secrets::default()
    }

    /// Returns the cluster-wide name of the secret with this alias, without a leading `/`.
    #[must_use]
    pub fn name_of(&self, alias: &str) -> Option<&str> {
        let source = self.sources.get(alias)?;
        Some(source.trim_prefix('/'))
    }

    /// The names of the secrets that tasks receive.
    #[must_use]
    pub fn names(&self) -> BTreeSet<&str> {
        let files = self.files.iter().map(|(_, alias)| alias);
        let aliases = self
            .variables
            .values()
            .chain(files)
            .chain(&self.pull_config);
        aliases.filter_map(|alias| self.name_of(alias)).collect()
    }

    /// Returns each validation error, with its path in an app's JSON. Errors that Marathon also
    /// reports use its messages.
    #[must_use]
    pub fn problems(&self, container: Option<&Container>) -> Vec<(String, String)> {
        let mut problems = Vec::new();
        let mut require = |holds: bool, path: &str, message: &str| {
            if !holds {
                problems.push((path.into(), message.into()));
            }
        };
        let counts = [self.sources.len(), self.variables.len(), self.files.len()];
        if counts.iter().any(|count| *count > SOURCES_MAX) {
            let message = format!("at most {SOURCES_MAX} secrets, variables and files each");
            return alloc::vec![("/secrets".into(), message)];
        }
        for alias in self.sources.keys() {
            require(!alias.is_empty(), "/secrets", "keys must not be empty");
            if let Some(Err(why)) = self.name_of(alias).map(check_secret_name) {
                require(false, &format!("/secrets/{alias}/source"), &why.0);
            }
        }
        let exists = |alias: &String| self.sources.contains_key(alias);
        for (name, alias) in &self.variables {
            let is_name = !name.is_empty() && !name.contains(['=', '\0']);
            let message = "names of variables must not be empty or contain '='";
            require(is_name, "/env", message);
            let message = format!("references an undefined secret: add '{alias}' to secrets");
            require(exists(alias), &format!("/env/{name}/secret"), &message);
        }
        let volumes = container.iter().flat_map(|own| &own.volumes);
        let mut paths: BTreeSet<_> = volumes.map(|volume| &volume.container_path).collect();
        for (path, alias) in &self.files {
            let message = "volume.secret must refer to an existing secret";
            require(exists(alias), "/container/volumes", message);
            let is_free = container.is_some() && !path.is_empty() && paths.insert(path);
            let message = "each secret needs a containerPath that no other volume has";
            require(is_free, "/container/volumes", message);
        }
        for access in self.file_access.values() {
            if let Some(message) = access.problem(container) {
                require(false, "/container/volumes", message);
            }
        }
        if let Some(alias) = &self.pull_config {
            let path = "/container/docker/pullConfig";
            let message = "pullConfig.secret must refer to an existing secret";
            require(exists(alias), path, message);
            let is_own = |own: &Container| own.kind == ContainerKind::Mesos && own.image.is_some();
            let message = "pullConfig is not supported with Docker containerizer: use an image \
                           with the type MESOS";
            require(container.is_some_and(is_own), path, message);
        }
        problems
    }
}

/// The secrets that exist on the masters, with their versions. A newly elected scheduler does not
/// have this list until the masters send it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretVersions {
    current: Option<SharedMap<String, u64>>,
    /// The versions of the previous values that the masters keep.
    history: SharedMap<String, Vec<u64>>,
}

impl SecretVersions {
    /// Creates the list of secrets from the current version of each, by name. Each new value of a
    /// secret must have a higher version than all its earlier values.
    #[must_use]
    pub fn new(versions: BTreeMap<String, u64>) -> SecretVersions {
        SecretVersions {
            current: Some(versions.into_iter().collect()),
            history: SharedMap::default(),
        }
    }

    /// Adds the versions of the previous values that the masters keep.
    #[must_use]
    pub fn with_history(mut self, history: BTreeMap<String, Vec<u64>>) -> SecretVersions {
        self.history = history.into_iter().collect();
        self
    }

    /// Adds secrets, each with its version.
    #[must_use]
    pub fn with_more(mut self, secrets: Vec<(String, u64)>) -> SecretVersions {
        self.current.get_or_insert_default().extend(secrets);
        self
    }

    /// Returns this list with the secrets in `changes` added or replaced. A list that has not
    /// arrived stays unknown, because all other secrets would appear to be missing.
    #[must_use]
    pub fn updated(&self, changes: &SecretVersions) -> SecretVersions {
        let mut updated = self.clone();
        let (Some(current), Some(changed)) = (&mut updated.current, &changes.current) else {
            return updated;
        };
        for (name, version) in changed.iter() {
            current.insert(name.clone(), *version);
            match changes.history.get(name) {
                Some(previous) => updated.history.insert(name.clone(), previous.clone()),
                None => updated.history.remove(name),
            };
        }
        updated
    }

    /// The names of the listed secrets.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let names = self.current.iter().flat_map(SharedMap::keys);
        names.map(String::as_str)
    }

    /// Whether the masters still store the previous value with this `version` of the secret `name`.
    #[must_use]
    pub fn has_previous(&self, name: &str, version: u64) -> bool {
        let kept = self.history.get(name);
        kept.is_some_and(|versions| versions.contains(&version))
    }

    /// Whether the list of secrets and their versions has been received from the masters.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.current.is_some()
    }

    /// Returns a secret's current version; `None` if the secret is missing, or the list has not
    /// arrived.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<u64> {
        self.current.as_ref()?.get(name).copied()
    }

    /// Whether all secrets in `names` are known to exist, so that a task that uses them can start.
    #[must_use]
    pub fn has_all<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> bool {
        names.into_iter().all(|name| self.get(name).is_some())
    }

    /// Why a task with these secrets cannot start, in one sentence.
    #[must_use]
    pub fn why_waiting<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Option<String> {
        let missing = names.into_iter().filter(|name| self.get(name).is_none());
        Some(match &missing.collect::<Vec<_>>()[..] {
            [] => return None,
            _ if self.current.is_none() => "It waits for the masters' list of secrets.".into(),
            [name] => format!(
                "It waits for the secret {name}, which does not exist: tepui secret set {name}"
            ),
            names => format!(
                "It waits for the secrets {}, which do not exist: tepui secret set NAME",
                names.join(", ")
            ),
        })
    }

    /// The warning for a definition that is accepted with a missing secret.
    #[must_use]
    pub fn hint(&self, owner: &str, secrets: &Secrets) -> Option<String> {
        self.hint_for(owner, secrets.names())
    }

    /// Like [`Self::hint`], but takes only the names of the secrets that the definition uses.
    #[must_use]
    pub fn hint_for(&self, owner: &str, names: BTreeSet<&str>) -> Option<String> {
        let why = self.current.as_ref().and(self.why_waiting(names))?;
        Some(format!("{owner}: i{}", &why[1..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_replace_versions_and_histories_only_in_a_known_list() {
        let list = |current: &[(&str, u64)], history: &[(&str, u64)]| {
            let current = current
                .iter()
                .map(|&(name, version)| (name.into(), version));
            let history = (history.iter()).map(|&(name, version)| (name.into(), [version].into()));
            SecretVersions::new(current.collect()).with_history(history.collect())
        };
        let before = list(&[("a", 2), ("b", 4)], &[("a", 1), ("b", 3)]);
        let changes = list(&[("b", 5), ("c", 7)], &[("c", 6)]);
        let after = list(&[("a", 2), ("b", 5), ("c", 7)], &[("a", 1), ("c", 6)]);
        assert_eq!(before.updated(&changes), after);
        assert!(!SecretVersions::default().updated(&changes).is_known());
    }
}
