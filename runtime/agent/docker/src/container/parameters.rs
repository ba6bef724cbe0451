//! Arbitrary arguments of `docker run`, which a task can request as `parameters`.
//!
//! Mesos passes them all on, so that any framework can become root on the host. Here, those that
//! are safe have their effect, and all others are refused.

use super::Draft;
use super::network::{self, ONE_NETWORK};
use super::resources::log_config;
use bollard::models::ResourcesUlimits;
use tepui_mesos::v1::Parameter;

type Apply = fn(&mut Draft, &str) -> Result<(), String>;

/// The safe parameters.
const SAFE: [(&str, Apply); 37] = [
    ("add-host", |draft, value| {
        push(&mut draft.host.extra_hosts, value)
    }),
    ("cap-drop", |draft, value| {
        push(&mut draft.host.cap_drop, value)
    }),
    ("dns", |draft, value| push(&mut draft.host.dns, value)),
    ("dns-opt", |draft, value| {
        push(&mut draft.host.dns_options, value)
    }),
    ("dns-option", |draft, value| {
        push(&mut draft.host.dns_options, value)
    }),
    ("dns-search", |draft, value| {
        push(&mut draft.host.dns_search, value)
    }),
    ("domainname", |draft, value| {
        set(&mut draft.body.domainname, Ok(value.to_owned()))
    }),
    ("entrypoint", |draft, value| {
        draft.body.entrypoint = Some(vec![value.to_owned()]);
        Ok(())
    }),
    ("env", environment),
    // An exposed port is only a description: it is not published.
    ("expose", |_, _| Ok(())),
    // This gives no more than `user`, which can name any group.
    ("group-add", |draft, value| {
        push(&mut draft.host.group_add, value)
    }),
    ("hostname", |draft, value| {
        set(&mut draft.body.hostname, Ok(value.to_owned()))
    }),
    ("init", |draft, value| {
        set(&mut draft.host.init, boolean(value))
    }),
    ("interactive", |draft, value| {
        set(&mut draft.body.open_stdin, boolean(value))
    }),
    ("ipc", |draft, value| match value {
        "none" | "private" => set(&mut draft.host.ipc_mode, Ok(value.to_owned())),
        _ => Err(String::from("it may only be 'none' or 'private'")),
    }),
    ("label", label),
    ("log-driver", log_driver),
    ("log-opt", log_option),
    ("memory-swappiness", |draft, value| {
        set(&mut draft.host.memory_swappiness, number(value, 0, 100))
    }),
    // As in Mesos, the name stays `mesos-<id>`: two tasks could not have the same one.
    ("name", |_, _| Ok(())),
    ("net", |_, _| Ok(())),
    ("network", |_, _| Ok(())),
    ("pids-limit", |draft, value| {
        let most = draft.processes_max.unwrap_or(u32::MAX);
        set(&mut draft.host.pids_limit, number(value, 1, most.into()))
    }),
    ("privileged", |_, value| match boolean(value)? {
        true => Err(String::from("use 'privileged' of the Docker info")),
        false => Ok(()),
    }),
    ("read-only", |draft, value| {
        set(&mut draft.host.readonly_rootfs, boolean(value))
    }),
    ("restart", |_, value| match value {
        "no" => Ok(()),
        _ => Err(String::from("the scheduler replaces a task that ends")),
    }),
    // Containers are always removed.
    ("rm", |_, value| boolean(value).map(|_| ())),
    ("security-opt", security_option),
    ("shm-size", |draft, value| {
        set(&mut draft.host.shm_size, bytes(value))
    }),
    ("stop-signal", |draft, value| {
        set(&mut draft.body.stop_signal, Ok(value.to_owned()))
    }),
    // The engine waits this long for the container when it shuts down.
    ("stop-timeout", |draft, value| {
        set(&mut draft.body.stop_timeout, number(value, 0, 600))
    }),
    ("tmpfs", tmpfs),
    ("tty", terminal),
    ("ulimit", ulimit),
    ("user", |draft, value| {
        set(&mut draft.body.user, Ok(value.to_owned()))
    }),
    ("workdir", |draft, value| {
        set(&mut draft.body.working_dir, Ok(value.to_owned()))
    }),
    ("e", environment),
];

/// Why others are refused, as far as there is another way.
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

/// Limits whose increase can delay other containers.
const REFUSED_ULIMITS: [&str; 3] = ["nice", "rtprio", "rttime"];

/// Drivers that store output on this host. The others send it to any address.
const LOG_DRIVERS: [&str; 4] = ["journald", "json-file", "local", "none"];
const LOG_OPTIONS: [&str; 6] = ["compress", "env", "labels", "max-file", "max-size", "tag"];

/// Applies all parameters in their order, so that the last one counts, as for `docker run`.
pub(super) fn apply(parameters: &[Parameter], draft: &mut Draft) -> Result<(), String> {
    let mut networks = 0;
    for parameter in parameters {
        let key = parameter.key.as_deref().unwrap_or_default();
        let value = parameter.value.as_deref().unwrap_or_default();
        networks += usize::from(network::PARAMETERS.contains(&key));
        if networks > 1 {
            return Err(String::from(ONE_NETWORK));
        }
        apply_one(key, value, draft)?;
    }
    Ok(())
}

/// Why no agent starts a container with these parameters: one text for each that is refused.
pub fn refused(parameters: &[(String, String)], maps_ports: bool) -> Vec<String> {
    let is_network = |key: &str| network::PARAMETERS.contains(&key);
    let reason = |(key, value): &(String, String)| {
        if is_network(key)
            && let Err(why) = network::check(value, maps_ports)
        {
            return Some(not_allowed(key, value, &why));
        }
        apply_one(key, value, &mut Draft::default()).err()
    };
    let has_several = parameters.iter().filter(|(key, _)| is_network(key)).count() > 1;
    let several = has_several.then(|| String::from(ONE_NETWORK));
    several
        .into_iter()
        .chain(parameters.iter().filter_map(reason))
        .collect()
}

fn apply_one(key: &str, value: &str, draft: &mut Draft) -> Result<(), String> {
    let applied = match SAFE.iter().find(|(name, _)| *name == key) {
        Some((_, apply)) => apply(draft, value),
        None => Err(refusal(key).to_owned()),
    };
    applied.map_err(|reason| not_allowed(key, value, &reason))
}

fn not_allowed(key: &str, value: &str, reason: &str) -> String {
    let (key, value) = (key.escape_debug(), value.escape_debug());
    format!("the Docker parameter '{key}={value}' is not allowed: {reason}")
}

fn refusal(key: &str) -> &'static str {
    let known = REFUSED.iter().find(|(keys, _)| keys.contains(&key));
    known.map_or(
        "it is unknown, or gives access to the host",
        |(_, reason)| reason,
    )
}

fn push(list: &mut Option<Vec<String>>, value: &str) -> Result<(), String> {
    list.get_or_insert_default().push(value.to_owned());
    Ok(())
}

fn set<T>(field: &mut Option<T>, value: Result<T, String>) -> Result<(), String> {
    *field = Some(value?);
    Ok(())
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

/// The engine sends the output of a terminal without frames. Its client would buffer a line of any
/// length, and take some bytes for the header of a frame.
fn terminal(_: &mut Draft, value: &str) -> Result<(), String> {
    match boolean(value)? {
        true => Err(String::from(
            "for a terminal, use 'tty_info' in a container of type MESOS",
        )),
        false => Ok(()),
    }
}

/// A size with an optional unit, such as `64m`.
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

fn environment(draft: &mut Draft, value: &str) -> Result<(), String> {
    let Some((name, _)) = value.split_once('=') else {
        return Err(String::from("it must be NAME=VALUE"));
    };
    let variables = draft.body.env.get_or_insert_default();
    variables.retain(|other| other.split_once('=').is_none_or(|(other, _)| other != name));
    variables.push(value.to_owned());
    Ok(())
}

fn label(draft: &mut Draft, value: &str) -> Result<(), String> {
    let (key, value) = value.split_once('=').unwrap_or((value, ""));
    // They decide to which agent the container belongs.
    if key.starts_with("tepui.") {
        return Err(String::from("these labels are the agent's"));
    }
    let labels = draft.body.labels.get_or_insert_default();
    labels.insert(key.to_owned(), value.to_owned());
    Ok(())
}

fn log_driver(draft: &mut Draft, value: &str) -> Result<(), String> {
    if !LOG_DRIVERS.contains(&value) {
        return Err(format!("the drivers are {}", LOG_DRIVERS.join(", ")));
    }
    draft.host.log_config = Some(log_config(value));
    Ok(())
}

fn log_option(draft: &mut Draft, value: &str) -> Result<(), String> {
    let (key, value) = value.split_once('=').unwrap_or((value, ""));
    if !LOG_OPTIONS.contains(&key) {
        return Err(format!("the options are {}", LOG_OPTIONS.join(", ")));
    }
    // The log does not count for the task's `disk`.
    if key == "max-size" && !(1..=100 << 20).contains(&bytes(value)?) {
        return Err(String::from("max-size may be at most 100m"));
    }
    if key == "max-file" && !matches!(value.parse(), Ok(1..=10_u8)) {
        return Err(String::from("max-file must be 1 to 10"));
    }
    let config = draft.host.log_config.get_or_insert_default();
    let options = config.config.get_or_insert_default();
    options.insert(key.to_owned(), value.to_owned());
    Ok(())
}

fn security_option(draft: &mut Draft, value: &str) -> Result<(), String> {
    match value {
        "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true" => {
            push(&mut draft.host.security_opt, "no-new-privileges")
        }
        _ => Err(String::from("it may only be 'no-new-privileges'")),
    }
}

fn tmpfs(draft: &mut Draft, value: &str) -> Result<(), String> {
    let (path, options) = value.split_once(':').unwrap_or((value, ""));
    let mounts = draft.host.tmpfs.get_or_insert_default();
    mounts.insert(path.to_owned(), options.to_owned());
    Ok(())
}

fn ulimit(draft: &mut Draft, value: &str) -> Result<(), String> {
    let invalid = || String::from("it must be NAME=SOFT or NAME=SOFT:HARD");
    let (name, limits) = value.split_once('=').ok_or_else(invalid)?;
    if REFUSED_ULIMITS.contains(&&*name.to_lowercase()) {
        return Err(String::from("it can delay other containers"));
    }
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let limit = ResourcesUlimits {
        name: Some(name.to_owned()),
        soft: Some(soft.parse().map_err(|_| invalid())?),
        hard: Some(hard.parse().map_err(|_| invalid())?),
    };
    draft.host.ulimits.get_or_insert_default().push(limit);
    Ok(())
}
