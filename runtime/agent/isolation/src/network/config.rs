//! The configuration files of networks.

use super::netlink::default_mtu;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The CNI version for a plugin list that specifies none. It is the oldest version that supports
/// lists.
const VERSION_OF_LISTS: &str = "0.3.1";

/// The CNI versions that a configuration file can list, newest first.
const VERSIONS: [&str; 7] = [
    "1.1.0", "1.0.0", "0.4.0", "0.3.1", "0.3.0", "0.2.0", "0.1.0",
];

/// The key under which Mesos passes a container's network request to plugins. A configuration file
/// may not set it.
pub const MESOS: &str = "org.apache.mesos";

/// The maximum size of a network configuration file. Larger files are rejected.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The default `bridge` network, which Docker users expect. The operator can override it with a
/// file that defines the same name. Its subnet is not used by Docker or Podman. Plugins support
/// this CNI version from 0.8 on.
const BRIDGE: &str = r#"{ "cniVersion": "0.4.0", "name": "bridge", "plugins": [
    { "type": "bridge", "bridge": "tepui0", "isGateway": true, "ipMasq": true, "hairpinMode": true,
      "ipam": { "type": "host-local", "ranges": [[{ "subnet": "10.249.0.0/16" }]],
                "routes": [{ "dst": "0.0.0.0/0" }] } },
    { "type": "portmap", "capabilities": { "portMappings": true } },
    { "type": "firewall" }
] }"#;

/// The device of the default `bridge` network.
pub const BRIDGE_DEVICE: &str = "tepui0";

/// The MTU that the `bridge` plugin uses by default.
const USUAL_MTU: u32 = 1_500;

/// A network and the plugins that attach containers to it, in order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NetworkConfig {
    pub name: String,
    /// The CNI version. `None` if the file specifies none.
    pub version: Option<String>,
    /// The CNI versions that the file lists, newest first. This list is not stored in the
    /// container's record, only the chosen version.
    #[serde(skip)]
    pub offered: Vec<&'static str>,
    /// Whether the file sets `disableCheck`, so that the plugins' `CHECK` command must not be run.
    pub is_check_disabled: bool,
    /// The plugins' configurations, each with at least a `type`.
    pub plugins: Vec<Map<String, Value>>,
    pub file: PathBuf,
}

/// The networks that the configuration files in a directory define, by name, and an error message
/// for each unusable file.
#[derive(Clone, Debug, Default)]
pub struct Configurations {
    pub networks: BTreeMap<String, NetworkConfig>,
    pub problems: Vec<String>,
}

impl Configurations {
    /// Reads the networks that a directory defines, and adds the built-in `bridge` network unless a
    /// file overrides it.
    pub fn read(directory: &Path) -> Configurations {
        let mut found = Configurations::of_files(directory);
        let mut bridge = parse(BRIDGE, Path::new("the agent")).expect("the constant is valid");
        // A container with a larger MTU than the host's invites packets that get lost on their way
        // in. Jumbo frames are not passed on, because they seldom work beyond the local network.
        if let Some(mtu) = default_mtu()
            && mtu < USUAL_MTU
        {
            bridge.plugins[0].insert(String::from("mtu"), mtu.into());
        }
        found.networks.entry(bridge.name.clone()).or_insert(bridge);
        found
    }

    /// Reads all files of a directory, in the order of their names. Hidden files are ignored.
    fn of_files(directory: &Path) -> Configurations {
        let mut found = Configurations::default();
        let entries = match fs::read_dir(directory) {
            Ok(entries) => entries,
            Err(error) => {
                let problem = format!("cannot read the directory {}: {error}", directory.display());
                found.problems.push(problem);
                return found;
            }
        };
        let mut paths: Vec<PathBuf> = entries
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| is_configuration(path))
            .collect();
        paths.sort();
        for path in paths {
            match read(&path) {
                Ok(network) => found.add(network),
                Err(error) => {
                    let problem = format!("network configuration {}: {error}", path.display());
                    found.problems.push(problem);
                }
            }
        }
        found
    }

    fn add(&mut self, network: NetworkConfig) {
        if let Some(known) = self.networks.get(&network.name) {
            self.problems.push(format!(
                "network configuration {}: the network '{}' is already in {}",
                network.file.display(),
                network.name,
                known.file.display()
            ));
            return;
        }
        self.networks.insert(network.name.clone(), network);
    }
}

/// Whether to read this file as a configuration. Like Mesos, accepts any file name, but excludes
/// hidden files and editor backups.
fn is_configuration(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.is_file() && !name.starts_with('.') && !name.ends_with('~')
}

fn read(path: &Path) -> Result<NetworkConfig, String> {
    let size = fs::metadata(path).map_err(|error| error.to_string())?.len();
    if size > FILE_BYTES_MAX {
        return Err(format!("{size} bytes are too many"));
    }
    let text = fs::read_to_string(path).map_err(|error| error.to_string())?;
    parse(&text, path)
}

/// Parses a file with one plugin, or with a list of `plugins`.
pub(super) fn parse(text: &str, file: &Path) -> Result<NetworkConfig, String> {
    let parsed: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let Value::Object(mut fields) = parsed else {
        return Err(String::from("it is not a JSON object"));
    };
    let name = match fields.get("name") {
        Some(Value::String(name)) if is_name(name) => name.clone(),
        Some(other) => return Err(format!("invalid 'name' {other}")),
        None => return Err(String::from("'name' is missing")),
    };
    let version = match fields.get("cniVersion") {
        Some(Value::String(version)) => Some(version.clone()),
        Some(other) => return Err(format!("invalid 'cniVersion' {other}")),
        None => None,
    };
    let offered = offered(fields.remove("cniVersions"), version.as_deref())?;
    let version = version.or_else(|| offered.first().map(ToString::to_string));
    // Accept both a boolean and a string, because CNI 0.4 defines this field as a string.
    let is_check_disabled = fields
        .get("disableCheck")
        .is_some_and(|value| value == true || value == "true");
    let (plugins, version) = match fields.remove("plugins") {
        None => (vec![fields], version),
        Some(Value::Array(plugins)) if !plugins.is_empty() => {
            let objects = plugins.into_iter().map(|plugin| match plugin {
                Value::Object(plugin) => Ok(plugin),
                other => Err(format!("invalid plugin {other}: it is not a JSON object")),
            });
            let version = version.or_else(|| Some(String::from(VERSION_OF_LISTS)));
            (objects.collect::<Result<Vec<_>, String>>()?, version)
        }
        Some(_) => {
            return Err(String::from("'plugins' must be a list with a plugin in it"));
        }
    };
    plugins.iter().try_for_each(check)?;
    Ok(NetworkConfig {
        name,
        version,
        offered,
        is_check_disabled,
        plugins,
        file: file.to_owned(),
    })
}

/// The supported versions among `cniVersions` (`list`) and `cniVersion` (`single`). Empty if the
/// file has no `cniVersions`.
fn offered(list: Option<Value>, single: Option<&str>) -> Result<Vec<&'static str>, String> {
    let Some(list) = list else {
        return Ok(Vec::new());
    };
    let names =
        Vec::<String>::deserialize(&list).map_err(|_| format!("invalid 'cniVersions' {list}"))?;
    let is_offered =
        |version: &&str| single == Some(*version) || names.iter().any(|name| name == version);
    let known = Vec::from_iter(VERSIONS.into_iter().filter(is_offered));
    if known.is_empty() && single.is_none() && !names.is_empty() {
        return Err(format!(
            "'cniVersions' {list} must include one of {VERSIONS:?}"
        ));
    }
    Ok(known)
}

fn check(plugin: &Map<String, Value>) -> Result<(), String> {
    match plugin.get("type") {
        // The type is the name of a file in the directory of the plugins.
        Some(Value::String(kind)) if is_name(kind) => {}
        Some(other) => return Err(format!("invalid 'type' {other} of a plugin")),
        None => return Err(String::from("the 'type' of a plugin is missing")),
    }
    match plugin.get("args") {
        None => Ok(()),
        Some(Value::Object(arguments)) if !arguments.contains_key(MESOS) => Ok(()),
        Some(Value::Object(_)) => Err(format!("'args' may not contain '{MESOS}': it is reserved")),
        Some(other) => Err(format!("invalid 'args' {other}")),
    }
}

/// Whether the text is a name in the sense of CNI: letters, digits, `_`, `.` and `-`. It begins
/// with a letter or digit.
pub fn is_name(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_plain) && text.chars().all(|c| is_plain(c) || "_.-".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<NetworkConfig, String> {
        parse(text, Path::new("/n/10-a.conf"))
    }

    #[test]
    fn one_plugin_and_lists_are_accepted() {
        let one = parsed(r#"{"name": "a", "type": "bridge", "bridge": "br0"}"#).unwrap();
        assert_eq!((one.version, one.plugins.len()), (None, 1));
        assert_eq!(one.plugins[0]["bridge"], "br0");
        let list = r#"{"name": "a", "plugins": [{"type": "bridge"}, {"type": "portmap"}]}"#;
        let list = parsed(list).unwrap();
        assert_eq!(list.version.as_deref(), Some("0.3.1"));
        assert_eq!(list.plugins.len(), 2);
    }

    #[test]
    fn errors_say_what_is_wrong() {
        for (text, expected) in [
            ("[]", "it is not a JSON object"),
            (r#"{"type": "bridge"}"#, "'name' is missing"),
            (r#"{"name": "a/b", "type": "x"}"#, r#"invalid 'name' "a/b""#),
            (
                r#"{"name": "a", "cniVersions": 1}"#,
                "invalid 'cniVersions' 1",
            ),
            (r#"{"name": "a"}"#, "the 'type' of a plugin is missing"),
            (
                r#"{"name": "a", "type": "../sh"}"#,
                r#"invalid 'type' "../sh" of a plugin"#,
            ),
            (
                r#"{"name": "a", "plugins": []}"#,
                "'plugins' must be a list with a plugin in it",
            ),
            (
                r#"{"name": "a", "type": "x", "args": {"org.apache.mesos": 1}}"#,
                "'args' may not contain 'org.apache.mesos': it is reserved",
            ),
        ] {
            assert_eq!(parsed(text).unwrap_err(), expected);
        }
    }

    #[test]
    fn problems_name_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
        write("1.conf", r#"{"name": "a", "type": "bridge"}"#);
        write(
            "2.conflist",
            r#"{"name": "a", "plugins": [{"type": "ptp"}]}"#,
        );
        write("3.conf", "{");
        write(".hidden", "{");
        let found = Configurations::read(directory.path());
        assert_eq!(found.networks["a"].plugins[0]["type"], "bridge");
        assert_eq!(found.problems.len(), 2, "{:?}", found.problems);
        assert!(found.problems[0].contains("2.conflist: the network 'a' is already in"));
        assert!(found.problems[1].contains("3.conf: EOF"));
    }
}
