//! `node.toml`: the address of this host, the components that it runs, and their flags.

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, CommandFactory};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use tepui_process::cli::Failure;
use tepui_process::text_file;
use toml::{Spanned, Value};

/// The name of the host's configuration file in the work directory.
pub(super) const FILE: &str = "node.toml";

const HEAD: &str = "\
# Each table is a component of this host, and each key is a flag: see 'tepui agent --help'. After
# a change, run 'systemctl restart tepui.target', or without the package 'tepui start' again.
";

/// Flags that `tepui start` derives from the host's identity. The file may not set them.
pub(in crate::cli) const AUTOMATIC: [&str; 7] = [
    super::shared::FLAG,
    "id",
    "master",
    "masters",
    "masters_file",
    "security_dir",
    "join_token",
];

/// The switch of both schedulers that release 0.4.0 has written above all tables.
const DEFAULTS: &str = "defaults";

/// The environment variable that passes the file's path to a component, for [`located`].
pub(super) const VARIABLE: &str = "TEPUI_NODE_FILE";

/// A kind of component that a host can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(in crate::cli) enum Role {
    Master,
    Agent,
    Service,
    Cron,
}

impl Role {
    pub(in crate::cli) const ALL: [Role; 4] =
        [Role::Master, Role::Agent, Role::Service, Role::Cron];

    /// The name of the component's subcommand, and of its table in `node.toml`.
    pub(in crate::cli) fn name(self) -> &'static str {
        ["master", "agent", "service", "cron"][self as usize]
    }

    /// The flag for the component's port, and that flag's default.
    pub(super) fn port(self) -> (&'static str, u16) {
        match self {
            Role::Master => ("port", 5050),
            Role::Agent => ("port", 5051),
            Role::Service => ("http_port", tepui_schedulers::cli::SERVICE.port),
            Role::Cron => ("http_port", tepui_schedulers::cli::CRON.port),
        }
    }

    /// The component's subcommand, which defines its flags.
    pub(in crate::cli) fn command(self) -> clap::Command {
        subcommand(self.name())
    }
}

/// The flags of one component, without their dashes. A list is joined as its flag expects.
pub(super) type Settings = BTreeMap<String, String>;

/// The contents of the file. It has no `Debug`, because a flag can be a password.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct NodeConfig {
    pub(super) ip: IpAddr,
    pub(super) components: BTreeMap<Role, Settings>,
}

pub(super) type Table = BTreeMap<Spanned<String>, Value>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConfigFile {
    ip: IpAddr,
    defaults: Option<Spanned<Value>>,
    master: Option<Table>,
    agent: Option<Table>,
    service: Option<Table>,
    cron: Option<Table>,
}

impl ConfigFile {
    fn tables(self) -> [(Role, Option<Table>); 4] {
        [
            (Role::Master, self.master),
            (Role::Agent, self.agent),
            (Role::Service, self.service),
            (Role::Cron, self.cron),
        ]
    }
}

impl NodeConfig {
    /// Reads the file in `directory`; `None` if there is none.
    pub(super) fn read(directory: &Path) -> Result<Option<NodeConfig>, Failure> {
        let path = directory.join(FILE);
        let failed = |why: String| Failure::usage(format!("{}{why}", path.display()));
        match text_file::read(&path) {
            Ok(text) => NodeConfig::parse(&text).map(Some).map_err(failed),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed(format!(": {error}"))),
        }
    }

    /// Parses the file. The caller puts the file's name before an error.
    fn parse(text: &str) -> Result<NodeConfig, String> {
        let mut written: ConfigFile = from_toml(text)?;
        let ip = written.ip;
        if let Some(defaults) = written.defaults.take() {
            let key = Spanned::new(defaults.span(), String::from(DEFAULTS));
            for table in [&mut written.service, &mut written.cron]
                .into_iter()
                .flatten()
            {
                table
                    .entry(key.clone())
                    .or_insert_with(|| defaults.get_ref().clone());
            }
        }
        let mut components = BTreeMap::new();
        for (role, table) in written.tables() {
            let Some(table) = table else { continue };
            components.insert(role, checked(text, &role.command(), table)?);
        }
        if components.is_empty() {
            return Err(String::from(
                ": this host runs nothing: add the line [agent]",
            ));
        }
        Ok(NodeConfig { ip, components })
    }

    fn text(&self) -> String {
        let mut text = format!("{HEAD}ip = \"{}\"\n", self.ip);
        for (role, settings) in &self.components {
            let _ = write!(text, "\n[{}]\n", role.name());
            for (key, value) in settings {
                let number = value.parse::<i64>().ok();
                let number = number.filter(|number| number.to_string() == *value);
                let value = number.map_or_else(|| Value::from(value.as_str()), Value::from);
                let _ = writeln!(text, "{key} = {value}");
            }
        }
        text
    }

    pub(super) fn write(&self, directory: &Path) -> Result<(), Failure> {
        tepui_process::disk::replaced::write(&directory.join(FILE), self.text().as_bytes())
            .map_err(|error| Failure::run(error.to_string()))
    }

    /// The `host:port` of a component; `None` if this host does not run it.
    pub(super) fn address(&self, role: Role) -> Option<String> {
        let (key, usual) = role.port();
        let port = self.components.get(&role)?.get(key);
        let port = port.and_then(|port| port.parse().ok()).unwrap_or(usual);
        Some(SocketAddr::new(self.ip, port).to_string())
    }

    /// Like [`NodeConfig::address`], but the address at which other hosts reach the component.
    pub(super) fn advertised(&self, role: Role) -> Option<String> {
        let mut address: SocketAddr = self.address(role)?.parse().ok()?;
        let setting = |key: &str| self.components[&role].get(key);
        let ip = setting("advertise_ip").and_then(|ip| ip.parse().ok());
        let port = setting("advertise_port").and_then(|port| port.parse().ok());
        address.set_ip(ip.unwrap_or(address.ip()));
        address.set_port(port.unwrap_or(address.port()));
        Some(address.to_string())
    }
}

/// Formats an error as `:LINE: why`, for the caller to append to the file's name.
fn at(text: &str, offset: usize, why: &str) -> String {
    let before = text.bytes().take(offset);
    let line = before.filter(|byte| *byte == b'\n').count() + 1;
    format!(":{line}: {why}")
}

/// Adds the file and the line to the failure of a component, if the failure mentions a flag that
/// `file` sets. Many values are checked only by the component itself.
pub(super) fn located(file: &Path, component: &str, mut failure: Failure) -> Failure {
    let text = text_file::read(file).unwrap_or_default();
    if let Some(offset) = blamed(&text, component, &failure.message) {
        failure.message = format!("{}{}", file.display(), at(&text, offset, &failure.message));
    }
    failure
}

/// The offset in `text` of the first flag that `message` mentions.
fn blamed(text: &str, component: &str, message: &str) -> Option<usize> {
    let own = from_toml::<ConfigFile>(text).ok().and_then(|written| {
        let mut tables = written.tables().into_iter();
        tables.find(|(role, _)| role.name() == component)?.1
    });
    let top: Table = from_toml(text).ok()?;
    let words = message.split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter));
    let mut names = words.filter_map(|word| word.strip_prefix("--"));
    names.find_map(|name| {
        let mut all = own.iter().flatten().chain(&top);
        let (key, _) = all.find(|(key, value)| key.get_ref() == name && !value.is_table())?;
        Some(key.span().start)
    })
}

pub(super) fn from_toml<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error| {
        // Use only the message: the library would also quote the line, which may contain a
        // password.
        let offset = error.span().map_or(0, |span| span.start);
        let start = text.get(..offset).and_then(|before| before.rfind('\n'));
        let line = text[start.map_or(0, |end| end + 1)..].lines().next();
        let why = match error.message() {
            // Text that was copied from a web page may contain non-breaking spaces or curly quotes,
            // which are hard to see.
            _ if line.is_some_and(|line| line.contains(['\u{a0}', '\u{201c}', '\u{2018}'])) => {
                "this line has a non-breaking space or a curly quote: type it again"
            }
            "duplicate key" => "this is set twice: remove one of the lines",
            "missing field `ip`" => "add ip = \"ADDRESS\", this host's address, above all tables",
            why => why,
        };
        at(text, offset, why)
    })
}

/// Validates a table of `text` as flags of `command`, and returns them.
pub(super) fn checked(
    text: &str,
    command: &clap::Command,
    table: Table,
) -> Result<Settings, String> {
    let one = |(key, value): (Spanned<String>, Value)| {
        let wrong = |why: String| at(text, key.span().start, &why);
        let value = as_text(key.get_ref(), &value).map_err(wrong)?;
        check(command, key.get_ref(), &value).map_err(wrong)?;
        Ok((key.into_inner(), value))
    };
    table.into_iter().map(one).collect()
}

pub(super) fn subcommand(name: &str) -> clap::Command {
    let program = crate::cli::Arguments::command();
    let command = program.find_subcommand(name);
    command.expect("each component is a subcommand").clone()
}

fn as_text(key: &str, value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Array(values) => {
            let texts: Result<Vec<String>, String> =
                values.iter().map(|one| as_text(key, one)).collect();
            // Mesos separates attributes and resources with semicolons. With a comma, all further
            // items would become part of the first item's value.
            let is_of_mesos = ["attributes", "resources"].contains(&key);
            Ok(texts?.join(if is_of_mesos { ";" } else { "," }))
        }
        Value::Table(_) => Err(String::from(
            "a flag cannot be a table: write KEY = \"VALUE\", without a [heading] or braces",
        )),
        other => Ok(other.to_string()),
    }
}

/// The flag of `command` with this name.
pub(in crate::cli) fn flag<'a>(command: &'a clap::Command, key: &str) -> Option<&'a Arg> {
    let mut flags = command.get_arguments();
    flags.find(|flag| flag.get_long() == Some(key))
}

/// How a flag is written on a command line; `None` for a switch that is off.
pub(super) fn argument(command: &clap::Command, key: &str, value: &str) -> Option<String> {
    let is_switch = flag(command, key).is_some_and(|flag| !flag.get_action().takes_values());
    match value {
        "true" if is_switch => Some(format!("--{key}")),
        "false" if is_switch => None,
        _ => Some(format!("--{key}={value}")),
    }
}

/// Checks that `command` has this flag, and accepts this value.
pub(in crate::cli) fn check(command: &clap::Command, key: &str, value: &str) -> Result<(), String> {
    let component = command.get_name().to_owned();
    if AUTOMATIC.contains(&key) && Role::ALL.iter().any(|role| role.name() == component) {
        return Err(format!("'tepui start' sets {key} automatically: remove it"));
    }
    let words = [component.clone()]
        .into_iter()
        .chain(argument(command, key, value));
    let error = command.clone().try_get_matches_from(words).err();
    let Some(flag) = flag(command, key) else {
        let similar = error
            .as_ref()
            .and_then(|error| error.get(ContextKind::SuggestedArg));
        return Err(match similar.map(ToString::to_string) {
            Some(name) => format!(
                "the {component} has no flag {key}: did you mean {}?",
                name.trim_start_matches('-')
            ),
            None => {
                format!("the {component} has no flag {key}: 'tepui {component} --help' lists them")
            }
        });
    };
    match error {
        None => Ok(()),
        // Only one flag is checked at a time, so other required flags are always missing.
        Some(error) if error.kind() == ErrorKind::MissingRequiredArgument => Ok(()),
        Some(error) => {
            let text = error.to_string();
            // The first paragraph of clap's error includes the possible values.
            let why = text
                .split("\n\n")
                .next()
                .filter(|_| !flag.is_hide_env_values_set())
                .unwrap_or("the value is invalid");
            let why = why.trim_start_matches("error: ").replace("\n  ", " ");
            Err(format!("{key}: {why}; see 'tepui {component} --help'"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A `node.toml` as existing hosts have it. Every later release must still read it.
    const STORED: &str = r#"ip = "10.0.0.1"

[master]
port = 5050

[agent]
port = 5051
resources = "cpus:4;mem:1024"

[service]
http_port = 8081
mesos_role = "services"

[cron]
http_port = 4400
"#;

    #[test]
    fn the_stored_file_is_read_and_written() {
        let config = NodeConfig::parse(STORED).unwrap();
        assert_eq!(config.address(Role::Service).unwrap(), "10.0.0.1:8081");
        assert_eq!(
            config.components[&Role::Agent]["resources"],
            "cpus:4;mem:1024"
        );
        assert_eq!(config.text(), format!("{HEAD}{STORED}"));
    }

    #[test]
    fn the_switch_of_an_earlier_release_is_read_only_with_its_newer_value() {
        let text = STORED.replacen('\n', "\ndefaults = \"0.4\"\n", 1);
        for written in [text.clone(), text.replace("\"0.4\"", "0.4")] {
            let config = NodeConfig::parse(&written).unwrap();
            for role in Role::ALL {
                let is_scheduler = matches!(role, Role::Service | Role::Cron);
                let value = config.components[&role].get(DEFAULTS);
                assert_eq!(value.map(String::as_str), is_scheduler.then_some("0.4"));
            }
        }
        let error = NodeConfig::parse(&text.replace("0.4", "0.3"))
            .err()
            .unwrap();
        assert!(error.starts_with(":2: defaults: invalid value"), "{error}");
        assert!(error.contains("remove this setting"), "{error}");
    }

    #[test]
    fn lists_and_switches_become_flags() {
        let text = "\u{feff}ip = '::1'\r\n[agent]\r\nno_isolation = ['cpu', 'disk']\n\
                    attributes = ['a:1', 'b:2']\nkill_on_exit = true";
        let config = NodeConfig::parse(text).unwrap();
        let command = Role::Agent.command();
        let flags: Vec<String> = config.components[&Role::Agent]
            .iter()
            .filter_map(|(key, value)| argument(&command, key, value))
            .collect();
        assert_eq!(
            flags,
            [
                "--attributes=a:1;b:2",
                "--kill_on_exit",
                "--no_isolation=cpu,disk"
            ]
        );
        assert_eq!(config.address(Role::Agent).unwrap(), "[::1]:5051");
        assert_eq!(config.address(Role::Master), None);
    }

    #[test]
    fn the_failure_of_a_part_gets_the_line_of_its_flag() {
        let line = |component, why| Some(at(STORED, blamed(STORED, component, why)?, ""));
        assert_eq!(line("agent", "--resources: bad").unwrap(), ":8: ");
        assert_eq!(line("agent", "see --master, or --port.").unwrap(), ":7: ");
        assert_eq!(line("master", "choose another --ip").unwrap(), ":1: ");
        assert_eq!(line("master", "--resources"), None);
    }

    #[test]
    fn a_typo_is_reported_with_its_line_and_a_fix() {
        for (right, wrong, why) in [
            (
                "resources",
                "resorces",
                ":8: the agent has no flag resorces: did you mean resources?",
            ),
            (
                "[agent]",
                "[agnet]",
                ":6: unknown field `agnet`, expected one of",
            ),
            ("5051", "505100", ":7: port: invalid value '505100'"),
            (
                "port = 5050",
                "id = 7",
                ":4: 'tepui start' sets id automatically",
            ),
            ("\"services\"", "services", ":12: "),
            ("ip =", "ip\u{a0}=", ":1: this line has a non-breaking"),
            ("port = 5051", "port = 1\nport = 2", ":8: this is set twice"),
            ("10.0.0.1", "10.0.0", ":1: invalid IP address"),
            (
                "http_port = 4400",
                "http_credentials = 'hush'",
                ":15: http_credentials: the value is",
            ),
        ] {
            let error = NodeConfig::parse(&STORED.replace(right, wrong))
                .err()
                .unwrap();
            assert!(error.starts_with(why) && !error.contains("hush"), "{error}");
        }
    }
}
