//! Which versions of HAProxy work, and what the older ones lack.

use super::file::{self, COMMAND_TIMEOUT};
use std::fmt;
use std::path::Path;
use std::process::Stdio;
use tokio::process::Command;
use tokio::time::timeout;

/// The oldest HAProxy that accepts the default template, which tests the version with `.if`.
const OLDEST: Version = Version(2, 4);

/// The oldest HAProxy that has all features.
const COMPLETE: Version = Version(2, 6);

/// A configuration with an option that only some releases of HAProxy 2.4 and 2.5 have.
const PROBE: &str = "frontend probe
  mode http
  timeout client 1s
  bind 127.0.0.1:1
  option idle-close-on-response
";

/// The major and the minor version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Version(u32, u32);

/// What an installed HAProxy can do.
#[derive(Clone, Copy, Debug)]
pub struct Features {
    /// `None` if the program does not print one.
    version: Option<Version>,
    /// Whether a reload leaves idle connections open.
    pub keeps_idle_connections: bool,
}

impl Features {
    /// Examines the HAProxy `program`. This may write a temporary file beside `output`.
    pub(crate) async fn of(program: &Path, output: &Path) -> Result<Features, String> {
        let version = Version::of(program).await?;
        let mut keeps_idle_connections = true;
        if version.is_some_and(|version| version < COMPLETE) {
            let probe = file::write_new(&output.with_added_extension("probe"), PROBE)?;
            keeps_idle_connections = file::check(program, &probe).await.is_ok();
            let _ = std::fs::remove_file(probe);
        }
        Ok(Features {
            version,
            keeps_idle_connections,
        })
    }

    /// Fails if `program`, which has these features, does not accept the default template.
    pub(crate) fn check(self, program: &Path) -> Result<(), String> {
        match self.version {
            Some(version) if version < OLDEST => Err(format!(
                "{} is HAProxy {version}, but Tepui needs {OLDEST} or later. Install a newer \
                 HAProxy, or name one with --haproxy",
                program.display()
            )),
            _ => Ok(()),
        }
    }

    /// Whether the workers that reloads have replaced still show the counters of their servers.
    pub fn has_counters_in_old_workers(self) -> bool {
        self.version.is_none_or(|version| version >= Version(2, 5))
    }

    /// Says which features are missing, if any are.
    pub fn missing(self) -> Option<String> {
        let version = self.version.filter(|version| *version < COMPLETE)?;
        let mut effects = vec![
            "each new instance needs a reload",
            "its memory grows with the limit on open files",
        ];
        if !self.has_counters_in_old_workers() {
            effects.push("traffic from before a reload is not counted");
            effects.push("a stop can wait for idle connections");
            effects.push("a reload can reset a connection that is just arriving");
        }
        if !self.keeps_idle_connections {
            effects.push("a reload closes idle connections, which can fail a client's request");
        }
        Some(format!(
            "HAProxy {version} lacks features of {COMPLETE}: {}",
            effects.join("; ")
        ))
    }
}

impl Version {
    async fn of(program: &Path) -> Result<Option<Version>, String> {
        let mut command = Command::new(program);
        command.arg("-v").stdin(Stdio::null()).kill_on_drop(true);
        let Ok(output) = timeout(COMMAND_TIMEOUT, command.output()).await else {
            return Ok(None);
        };
        let output = output.map_err(|error| cannot_run(program, &error))?;
        Ok(Version::parse(&String::from_utf8_lossy(&output.stdout)))
    }

    /// Parses a text such as `HAProxy version 2.6.12-1` or `HA-Proxy version 2.2-dev3`.
    fn parse(text: &str) -> Option<Version> {
        let (_, version) = text.split_once("Proxy version ")?;
        let mut numbers = version.split(|letter: char| !letter.is_ascii_digit());
        let mut next = || numbers.next()?.parse::<u32>().ok();
        Some(Version(next()?, next()?))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

pub fn cannot_run(program: &Path, error: &std::io::Error) -> String {
    let program = program.display();
    format!(
        "cannot run {program}: {error}. Install HAProxy {OLDEST} or later, or name it with \
         --haproxy"
    )
}

#[test]
fn each_version_is_refused_or_accepted_with_what_it_lacks() {
    assert_eq!(Version::parse("usage"), None);
    let of = |number: &str| Features {
        version: Version::parse(&format!("HA-Proxy version {number} 2021")),
        keeps_idle_connections: true,
    };
    assert_eq!(of("3.10-dev1").version, Some(Version(3, 10)));
    assert!(of("2.2.9-2").check(Path::new("haproxy")).is_err());
    assert!(of("2.4.24-0ubuntu0").check(Path::new("haproxy")).is_ok());
    assert!(of("2.4.24").missing().unwrap().contains("needs a reload"));
    assert_eq!(of("2.6.12-1").missing(), None);
}
