//! Reads the options of a container. The schedulers check the rules that span several keys.

use super::words;
use crate::marathon::read::Field;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::App;
use tepui_workload::{ConfigFile, Conventions, ExtraHost, FileAccess, Sealed, Tmpfs, Ulimit};

pub(super) fn refuse_unsealed(json: &Field<'_>) {
    for key in ["sealedEnv", "sealedFiles"] {
        let plain = json.at(key);
        if !plain.is_empty() {
            plain.invalid(
                "must be encrypted before it reaches a scheduler: deploy this app with `tepui run`",
            );
        }
    }
}

/// The value of `conventions` that keeps the current choice, and is Docker's for a new app. It
/// tells the long form of the short `image` from a definition that was written for Marathon.
pub(crate) const INHERIT: &str = "inherit";

/// Reads the key `conventions` of an app or a pod, after all other keys. `had_image` says whether
/// a partial update has begun with an image.
pub(crate) fn conventions(json: &Field<'_>, app: &mut App, had_image: bool) {
    let [(mesos, _), (docker, _)] = Conventions::NAMES;
    let given = json.at("conventions").choice(&[
        (mesos, Some(Conventions::Mesos)),
        (docker, Some(Conventions::Docker)),
        (INHERIT, None),
    ]);
    let is_of_marathon = !had_image && app.is_plain_image_of_mesos();
    let usual = is_of_marathon.then_some(Conventions::MesosIfNew);
    app.conventions = given.unwrap_or(usual).or(app.conventions);
}

pub(super) fn sealed(field: &Field<'_>) -> Option<Sealed> {
    field.clone().if_set().object()?;
    Some(Sealed {
        app: field.at("app").required().string()?,
        variables: field.at("variables").strings().into_iter().collect(),
        paths: field.at("paths").strings().into_iter().collect(),
        data: field.at("data").required().string()?,
    })
}

pub(super) fn workdir(field: &Field<'_>) -> Option<String> {
    Some(path(&field.name()?))
}

pub(super) fn directories(field: &Field<'_>) -> BTreeMap<String, Tmpfs> {
    one_or_many(field).iter().filter_map(directory).collect()
}

pub(super) fn ulimits(field: &Field<'_>) -> BTreeMap<String, Ulimit> {
    let limit = |(name, value): (&str, Field<'_>)| (name.to_ascii_lowercase(), ulimit(&value));
    field.entries().map(limit).collect()
}

pub(super) fn hostname(field: &Field<'_>) -> Option<String> {
    field.name()
}

pub(super) fn set<T: Default>(
    json: &Field<'_>,
    key: &str,
    option: &mut T,
    read: fn(&Field<'_>) -> T,
) {
    let field = json.at(key);
    if !field.is_missing() {
        *option = read(&field);
    } else if json.value().get(key).is_some_and(Value::is_null) {
        *option = T::default();
    }
}

pub(super) fn flag(field: &Field<'_>) -> bool {
    field.flag().unwrap_or(false)
}

/// The items of a list. Any other value counts as a list with one item.
fn one_or_many<'a>(field: &Field<'a>) -> Vec<Field<'a>> {
    match field.value() {
        _ if field.is_empty() => Vec::new(),
        Value::Array(_) => field.items().collect(),
        _ => vec![field.clone()],
    }
}

/// A string or a whole number as text.
fn word(field: &Field<'_>) -> Option<String> {
    match field.value() {
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => field.string(),
    }
}

pub(super) fn words(field: &Field<'_>) -> Vec<String> {
    match field.value().as_str() {
        Some(line) => words::split(line).unwrap_or_else(|why| {
            field.invalid(why);
            Vec::new()
        }),
        None => field.items().filter_map(|item| word(&item)).collect(),
    }
}

pub(super) fn entrypoint(field: &Field<'_>) -> Option<Vec<String>> {
    let mut words = words(field);
    // As in Docker, one empty word means no entry point.
    if words == [""] {
        words.clear();
    }
    Some(words)
}

/// `text` without a final slash, so that two spellings of a path compare as equal.
fn path(text: &str) -> String {
    match text.trim_end_matches('/') {
        "" => text.into(),
        trimmed => trimmed.into(),
    }
}

/// Reads `PATH` or `PATH:OPTIONS`.
fn directory(field: &Field<'_>) -> Option<(String, Tmpfs)> {
    let text = field.text()?;
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let mut tmpfs = Tmpfs::default();
    for option in options.split(',').map(str::trim) {
        let is_valid = match option.split_once('=') {
            Some(("size", size)) => {
                tmpfs.size_mib = size_mib(size);
                tmpfs.size_mib.is_some()
            }
            Some(("mode", mode)) => {
                tmpfs.mode = u32::from_str_radix(mode, 8).ok();
                tmpfs.mode.is_some_and(|mode| mode <= 0o7777)
            }
            None if matches!(option, "exec" | "noexec") => {
                tmpfs.allows_exec = option == "exec";
                true
            }
            // These are always set.
            None => matches!(option, "" | "rw" | "nosuid" | "nodev"),
            Some(_) => false,
        };
        if !is_valid {
            field.invalid(
                "has an option that is invalid or not supported: write it as in \
                 /tmp:size=64m,mode=1777,exec",
            );
        }
    }
    Some((path(target), tmpfs))
}

/// A size of `mount`, such as `64m` or a number of bytes, rounded up to MiB.
fn size_mib(text: &str) -> Option<u64> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let shift = match unit.to_ascii_lowercase().trim_end_matches('b') {
        "" => 0,
        "k" | "ki" => 10,
        "m" | "mi" => 20,
        "g" | "gi" => 30,
        _ => return None,
    };
    let bytes = number.parse::<u64>().ok()?.checked_mul(1 << shift)?;
    (bytes > 0).then(|| bytes.div_ceil(1 << 20))
}

fn ulimit(field: &Field<'_>) -> Ulimit {
    if !field.value().is_object() {
        let both = limit(field);
        return Ulimit {
            soft: both,
            hard: both,
        };
    }
    Ulimit {
        soft: limit(&field.at("soft")),
        hard: limit(&field.at("hard")),
    }
}

/// Reads one value of a limit. `None` is unlimited.
fn limit(field: &Field<'_>) -> Option<u64> {
    let text = match field.value() {
        Value::String(text) => text.trim().into(),
        other => other.to_string(),
    };
    if text == "-1" || text == "unlimited" {
        return None;
    }
    let number = text.parse().ok();
    if number.is_none() {
        field.invalid("must be a whole number, or -1 for unlimited");
    }
    number
}

pub(super) fn capabilities(field: &Field<'_>) -> BTreeSet<String> {
    let name = |item: &Field<'_>| {
        let name = item.text()?.to_ascii_uppercase();
        Some(String::from(name.trim_prefix("CAP_")))
    };
    one_or_many(field).iter().filter_map(name).collect()
}

pub(super) fn signal(field: &Field<'_>) -> Option<String> {
    let name = word(field)?.to_ascii_uppercase();
    if name.is_empty() {
        None
    } else if name.starts_with("SIG") || name.starts_with(|c: char| c.is_ascii_digit()) {
        Some(name)
    } else {
        Some(format!("SIG{name}"))
    }
}

/// Reads a list of `NAME=ADDRESS` or `NAME:ADDRESS`, or a map.
pub(super) fn extra_hosts(field: &Field<'_>) -> Vec<ExtraHost> {
    let host = |name: &str, address: &str| ExtraHost {
        name: name.trim().into(),
        address: address.trim().trim_matches(['[', ']']).into(),
    };
    if field.value().is_object() {
        let entry =
            |(name, address): (&str, Field<'_>)| Some(host(name, address.required().text()?));
        return field.entries().filter_map(entry).collect();
    }
    let item = |item: &Field<'_>| {
        let Some((name, address)) = item.text()?.split_once(['=', ':']) else {
            item.invalid("must be NAME=ADDRESS, such as db=10.0.0.5");
            return None;
        };
        Some(host(name, address))
    };
    one_or_many(field).iter().filter_map(item).collect()
}

pub(super) fn files(field: &Field<'_>) -> BTreeMap<String, ConfigFile> {
    let mut files = BTreeMap::new();
    for item in one_or_many(field) {
        if item.object().is_none() {
            continue;
        }
        let given_mode = item.at("mode");
        let mode = given_mode.value().as_str().and_then(FileAccess::parse_mode);
        if mode.is_none() && !given_mode.is_empty() {
            given_mode.invalid(format!("is invalid: {}", crate::FILE_MODE_FORM));
        }
        let file = ConfigFile {
            content: item.at("content").required().string().unwrap_or_default(),
            owner: word(&item.at("owner")).filter(|owner| !owner.is_empty()),
            mode,
        };
        let Some(path) = item.at("path").required().string() else {
            continue;
        };
        if files.insert(path, file).is_some() {
            item.at("path")
                .invalid("must differ from those of the other files");
        }
    }
    files
}
