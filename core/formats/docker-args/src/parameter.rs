//! Arbitrary arguments of `docker run`, which a task can request as `parameters`.
//!
//! Mesos passes all of them on, so any framework can become root on the host. Tepui applies those
//! that are safe, and rejects all others.

use crate::Error;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;

/// Rejected parameters that have an alternative, each with the advice on what to use instead.
const REFUSED: [(&[&str], &str); 4] = [
    (
        &[
            "memory",
            "memory-swap",
            "memory-reservation",
            "cpus",
            "cpu-shares",
            "cpu-quota",
        ],
        "the limits follow from the task's resources",
    ),
    (
        &["volume", "v", "mount", "volume-driver"],
        "use the container's 'volumes'",
    ),
    (&["publish", "p"], "use the container's port mappings"),
    (&["env-file"], "set the variables in the task's environment"),
];

/// The ulimits that are rejected, because raising them lets a container delay other containers.
const REFUSED_ULIMITS: [&str; 3] = ["nice", "rtprio", "rttime"];

/// The allowed log drivers, which store output on this host. Other drivers can send it to any
/// network address.
const LOG_DRIVERS: [&str; 4] = ["journald", "json-file", "local", "none"];
const LOG_OPTIONS: [&str; 6] = ["compress", "env", "labels", "max-file", "max-size", "tag"];

/// A Docker parameter that is safe for a task to use. Each variant has the same meaning as the
/// corresponding argument of `docker run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "Docker's manual describes the arguments")]
pub enum Parameter<'a> {
    AddHost(&'a str),
    CapDrop(&'a str),
    Dns(&'a str),
    DnsOption(&'a str),
    DnsSearch(&'a str),
    DomainName(&'a str),
    Entrypoint(&'a str),
    Env {
        name: &'a str,
        value: &'a str,
    },
    GroupAdd(&'a str),
    Hostname(&'a str),
    Init(bool),
    Interactive(bool),
    Ipc(&'a str),
    Label {
        key: &'a str,
        value: &'a str,
    },
    LogDriver(&'a str),
    LogOption {
        key: &'a str,
        value: &'a str,
    },
    MemorySwappiness(i64),
    NoNewPrivileges,
    PidsLimit(i64),
    ReadOnly(bool),
    /// The size of the container's `/dev/shm`, in bytes.
    ShmSize(i64),
    StopSignal(&'a str),
    /// How long the container may take to stop before it is killed, in seconds.
    StopTimeout(i64),
    Tmpfs {
        path: &'a str,
        options: &'a str,
    },
    Ulimit {
        name: &'a str,
        soft: i64,
        hard: i64,
    },
    User(&'a str),
    Workdir(&'a str),
    /// The parameter is accepted, but changes nothing. The network is chosen separately.
    NoEffect,
}

impl<'a> Parameter<'a> {
    /// Parses and checks one parameter. `processes_max` is the agent's process limit, which a
    /// parameter can only lower.
    ///
    /// # Errors
    /// If the parameter is unknown or unsafe, or its value is invalid.
    pub fn parse(
        key: &str,
        value: &'a str,
        processes_max: Option<u32>,
    ) -> Result<Parameter<'a>, Error> {
        parse(key, value, processes_max).map_err(|reason| not_allowed(key, value, reason))
    }
}

fn parse<'a>(
    key: &str,
    value: &'a str,
    processes_max: Option<u32>,
) -> Result<Parameter<'a>, String> {
    Ok(match key {
        "add-host" => Parameter::AddHost(value),
        "cap-drop" => Parameter::CapDrop(value),
        "dns" => Parameter::Dns(value),
        "dns-opt" | "dns-option" => Parameter::DnsOption(value),
        "dns-search" => Parameter::DnsSearch(value),
        "domainname" => Parameter::DomainName(value),
        "entrypoint" => Parameter::Entrypoint(value),
        "env" | "e" => environment(value)?,
        // An exposed port is only a description: it is not published.
        "expose" => Parameter::NoEffect,
        // Allowing `group-add` grants no new privileges, because the `user` parameter can already
        // specify any group.
        "group-add" => Parameter::GroupAdd(value),
        "hostname" => Parameter::Hostname(value),
        "init" => Parameter::Init(boolean(value)?),
        "interactive" => Parameter::Interactive(boolean(value)?),
        "ipc" if value == "none" || value == "private" => Parameter::Ipc(value),
        "ipc" => return Err(String::from("it may only be 'none' or 'private'")),
        "label" => label(value)?,
        "log-driver" if LOG_DRIVERS.contains(&value) => Parameter::LogDriver(value),
        "log-driver" => return Err(format!("the drivers are {}", LOG_DRIVERS.join(", "))),
        "log-opt" => log_option(value)?,
        "memory-swappiness" => Parameter::MemorySwappiness(number(value, 0, 100)?),
        // As in Mesos, the container keeps the name `mesos-<id>`. A fixed name would conflict as
        // soon as two tasks used it.
        "name" => Parameter::NoEffect,
        "net" | "network" => Parameter::NoEffect,
        "pids-limit" => {
            let most = processes_max.unwrap_or(u32::MAX);
            Parameter::PidsLimit(number(value, 1, most.into())?)
        }
        "privileged" => only_false(value, "use 'privileged' of the Docker info")?,
        "read-only" => Parameter::ReadOnly(boolean(value)?),
        "restart" if value == "no" => Parameter::NoEffect,
        "restart" => return Err(String::from("the scheduler replaces a task that ends")),
        // `--rm` has no effect, because containers are always removed.
        "rm" => boolean(value).map(|_| Parameter::NoEffect)?,
        "security-opt" => security_option(value)?,
        "shm-size" => Parameter::ShmSize(bytes(value)?),
        "stop-signal" => Parameter::StopSignal(value),
        // When the engine itself shuts down, it waits this long for the container to stop.
        "stop-timeout" => Parameter::StopTimeout(number(value, 0, 600)?),
        "tmpfs" => {
            let (path, options) = value.split_once(':').unwrap_or((value, ""));
            Parameter::Tmpfs { path, options }
        }
        // The engine sends a terminal's output without framing. The agent's client would buffer
        // lines of any length, and mistake some bytes for frame headers.
        "tty" => only_false(
            value,
            "for a terminal, use 'tty_info' in a container of type MESOS",
        )?,
        "ulimit" => ulimit(value)?,
        "user" => Parameter::User(value),
        "workdir" => Parameter::Workdir(value),
        _ => return Err(refusal(key).to_owned()),
    })
}

pub(crate) fn not_allowed(key: &str, value: &str, reason: String) -> Error {
    Error::ParameterNotAllowed {
        key: key.to_owned(),
        value: value.to_owned(),
        reason,
    }
}

fn refusal(key: &str) -> &'static str {
    let known = REFUSED.iter().find(|(keys, _)| keys.contains(&key));
    known.map_or(
        "it is unknown, or gives access to the host",
        |(_, reason)| reason,
    )
}

fn boolean(value: &str) -> Result<bool, String> {
    match value {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(false),
        _ => Err(String::from("it must be 'true' or 'false'")),
    }
}

fn number(value: &str, least: i64, most: i64) -> Result<i64, String> {
    match value.parse() {
        Ok(number) if (least..=most).contains(&number) => Ok(number),
        _ => Err(format!("it must be a number from {least} to {most}")),
    }
}

fn only_false(value: &str, otherwise: &str) -> Result<Parameter<'static>, String> {
    if boolean(value)? {
        Err(String::from(otherwise))
    } else {
        Ok(Parameter::NoEffect)
    }
}

/// Parses a size with an optional unit, such as `64m`, into bytes.
fn bytes(value: &str) -> Result<i64, String> {
    let text = value.to_ascii_lowercase();
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let shift = match &text[digits.len()..] {
        "" | "b" => 0,
        "k" | "kb" => 10,
        "m" | "mb" => 20,
        "g" | "gb" => 30,
        _ => 64,
    };
    let bytes = digits
        .parse()
        .ok()
        .and_then(|number: i64| number.checked_mul(1_i64.checked_shl(shift)?));
    bytes.ok_or_else(|| String::from("it must be a size such as '64m'"))
}

fn environment(text: &str) -> Result<Parameter<'_>, String> {
    match text.split_once('=') {
        Some((name, value)) => Ok(Parameter::Env { name, value }),
        None => Err(String::from("it must be NAME=VALUE")),
    }
}

fn label(value: &str) -> Result<Parameter<'_>, String> {
    let (key, value) = value.split_once('=').unwrap_or((value, ""));
    // Labels that start with `tepui.` determine which agent owns the container, so a task must not
    // set them.
    if key.starts_with("tepui.") {
        return Err(String::from("these labels are the agent's"));
    }
    Ok(Parameter::Label { key, value })
}

fn log_option(value: &str) -> Result<Parameter<'_>, String> {
    let (key, value) = value.split_once('=').unwrap_or((value, ""));
    if !LOG_OPTIONS.contains(&key) {
        return Err(format!("the options are {}", LOG_OPTIONS.join(", ")));
    }
    // Limit the log's size, because it does not count against the task's `disk`.
    if key == "max-size" && !(1..=100 << 20).contains(&bytes(value)?) {
        return Err(String::from("max-size may be at most 100m"));
    }
    if key == "max-file" && !matches!(value.parse(), Ok(1..=10_u8)) {
        return Err(String::from("max-file must be 1 to 10"));
    }
    Ok(Parameter::LogOption { key, value })
}

fn security_option(value: &str) -> Result<Parameter<'_>, String> {
    match value {
        "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true" => {
            Ok(Parameter::NoNewPrivileges)
        }
        _ => Err(String::from("it may only be 'no-new-privileges'")),
    }
}

fn ulimit(value: &str) -> Result<Parameter<'_>, String> {
    let invalid = || String::from("it must be NAME=SOFT or NAME=SOFT:HARD");
    let (name, limits) = value.split_once('=').ok_or_else(invalid)?;
    if REFUSED_ULIMITS.contains(&&*name.to_lowercase()) {
        return Err(String::from("it can delay other containers"));
    }
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    Ok(Parameter::Ulimit {
        name,
        soft: soft.parse().map_err(|_| invalid())?,
        hard: hard.parse().map_err(|_| invalid())?,
    })
}
