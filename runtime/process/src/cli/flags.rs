//! Groups of flags that several subcommands share.

use crate::format;
use crate::http::browser::{Authority, Names};
use crate::net::address;
use clap::Args;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use tepui_core::model::Domain;
use tepui_core::wire::{self, Format};
use tepui_mesos::convert::agent::domain_to_core;
use tepui_mesos::json;

/// Why the value of `--domain` is invalid.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum DomainError {
    /// The file behind `file://` cannot be read.
    #[error("{path}: {error}")]
    Read { path: String, error: std::io::Error },
    /// The value is not a `DomainInfo` in JSON.
    #[error("{0}")]
    Json(String),
    /// The region or the zone is missing.
    #[error(
        "a domain is {}",
        r#"{"fault_domain":{"region":{"name":..},"zone":{"name":..}}}"#
    )]
    Incomplete,
}

/// Parses a domain in Mesos' format: JSON, or `file://` and the path of a file with the JSON.
///
/// # Errors
/// If the file is unreadable or the value is not a domain.
pub fn domain(text: &str) -> Result<Domain, DomainError> {
    let held = match text.strip_prefix("file://") {
        Some(path) => crate::text_file::read(path).map_err(|error| DomainError::Read {
            path: path.to_owned(),
            error,
        })?,
        None => String::from(text),
    };
    let info =
        json::decode(held.as_bytes()).map_err(|error| DomainError::Json(error.to_string()))?;
    domain_to_core(&info).ok_or(DomainError::Incomplete)
}

/// Where a master or an agent listens and how others reach it.
#[derive(Clone, Debug, Args)]
pub struct Listen {
    /// The address to listen on.
    #[arg(long, env = "TEPUI_IP", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    pub ip: IpAddr,
    /// The address at which other nodes and clients reach this one, if it is not --ip.
    #[arg(long = "advertise_ip", env = "TEPUI_ADVERTISE_IP")]
    pub advertise_ip: Option<IpAddr>,
    /// The port at which other nodes and clients reach this one, if it is not --port.
    #[arg(long = "advertise_port", env = "TEPUI_ADVERTISE_PORT")]
    pub advertise_port: Option<u16>,
    /// The host name shown in offers, /state and the web UI [default: the advertised address].
    #[arg(long, env = "TEPUI_HOSTNAME")]
    pub hostname: Option<String>,
    /// Additional names under which clients and browsers reach this node, such as a proxy or a DNS
    /// alias: host[:port][,..]. *.example.com allows all names below example.com. The node's own
    /// names and all IP addresses are always allowed.
    #[arg(
        long = "allowed_hosts",
        env = "TEPUI_ALLOWED_HOSTS",
        value_delimiter = ',',
        value_parser = allowed_host
    )]
    pub allowed_hosts: Vec<Authority>,
}

/// An invalid entry of `--allowed_hosts`.
#[derive(Debug, thiserror::Error)]
#[error("'{0}' must be HOST or HOST:PORT")]
pub struct InvalidHost(pub String);

/// Parses one value of `--allowed_hosts`.
pub fn allowed_host(text: &str) -> Result<Authority, InvalidHost> {
    Authority::read(text).ok_or_else(|| InvalidHost(text.to_owned()))
}

impl Listen {
    /// The host name or address under which others reach this node: the advertised address, or else
    /// the one to listen on. If that is a wildcard such as 0.0.0.0, to which others cannot connect,
    /// it is this host's name.
    #[must_use]
    pub fn advertised_host(&self) -> String {
        let ip = self.advertise_ip.unwrap_or(self.ip);
        if !ip.is_unspecified() {
            return match ip {
                IpAddr::V4(ip) => ip.to_string(),
                IpAddr::V6(ip) => format!("[{ip}]"),
            };
        }
        address::host_name().unwrap_or_else(|| String::from("localhost"))
    }

    /// The IP address under which others reach this node. Empty if it listens on a wildcard address
    /// such as 0.0.0.0.
    #[must_use]
    pub fn advertised_ip(&self) -> String {
        let ip = self.advertise_ip.unwrap_or(self.ip);
        let named = (!ip.is_unspecified()).then(|| ip.to_string());
        named.unwrap_or_default()
    }

    /// All host names under which others may reach this node.
    #[must_use]
    pub fn names(&self) -> Names {
        let mut names = Names::of_host();
        names.add(&self.host_name());
        names.add(&self.advertised_host());
        names.allow(&self.allowed_hosts);
        names
    }

    /// The names for this host's certificate. The first one is shown to people.
    #[must_use]
    pub fn certified_names(&self) -> Vec<String> {
        let mut names = vec![self.advertised_host(), self.host_name()];
        names.extend(address::host_name());
        names
    }

    /// This host's name as frameworks and users see it.
    #[must_use]
    pub fn host_name(&self) -> String {
        self.hostname
            .clone()
            .unwrap_or_else(|| self.advertised_host())
    }
}

/// How much is logged, how and where.
#[derive(Clone, Debug, Args)]
pub struct Logging {
    /// The minimum severity of messages to log.
    #[arg(long = "logging_level", env = "TEPUI_LOGGING_LEVEL", default_value = "INFO",
          value_parser = ["DEBUG", "INFO", "WARNING", "ERROR"], ignore_case = true)]
    pub logging_level: String,
    /// The log format: one line of text, or one JSON object, per message.
    #[arg(long = "logging_format", env = "TEPUI_LOGGING_FORMAT", default_value = "text",
          value_parser = ["text", "json"])]
    pub logging_format: String,
    /// Log into a file in this directory instead of standard error.
    #[arg(long = "log_dir", env = "TEPUI_LOG_DIR")]
    pub log_dir: Option<PathBuf>,
}

impl Logging {
    /// The path of the log file for the node `name`. `None` without `--log_dir`.
    #[must_use]
    pub fn log_file(&self, name: &str) -> Option<PathBuf> {
        let directory = self.log_dir.as_ref()?;
        // The systemd units that stand in for Mesos' units set their own name for the log file.
        let given = std::env::var_os("TEPUI_LOG_FILE");
        Some(directory.join(given.unwrap_or_else(|| format!("{name}.log").into())))
    }
}

/// A flag for testing clusters in which nodes use different versions of the wire format, as during
/// an upgrade.
#[derive(Clone, Debug, Args)]
pub struct WireVersion {
    /// For tests only: send and store data in this version of the wire format.
    #[arg(long = "wire_version", env = "TEPUI_WIRE_VERSION", value_parser = wire_format)]
    #[arg(hide = std::env::var_os("TEPUI_HELP_FOR_TESTS").is_none())]
    pub wire_version: Option<Format>,
}

impl WireVersion {
    /// If the flag is given, this process sends and stores data in the wire format of that release.
    pub fn apply(&self) {
        if let Some(format) = &self.wire_version {
            format::set(format.clone());
        }
    }
}

fn wire_format(text: &str) -> Result<Format, String> {
    let format = text.parse().ok().and_then(Format::of_version);
    format.ok_or_else(|| {
        let previous = wire::PREVIOUS;
        let present = wire::VERSION;
        format!("'{text}' must be the version {previous} or {present}")
    })
}

/// For processes that must not outlive the process that started them.
#[derive(Clone, Debug, Args)]
pub struct EndWithParent {
    /// Shut down as on SIGTERM when the parent process exits.
    #[arg(long = "end_with_parent", hide = true)]
    pub end_with_parent: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_is_a_region_and_a_zone() {
        let text = r#"{"fault_domain":{"region":{"name":"r"},"zone":{"name":"z"}}}"#;
        let read = domain(text).unwrap();
        assert_eq!((read.region.as_str(), read.zone.as_str()), ("r", "z"));
        for bad in ["", "{}", "r", r#"{"fault_domain":{"region":{"name":"r"}}}"#] {
            assert!(domain(bad).is_err(), "{bad}");
        }
    }
}
