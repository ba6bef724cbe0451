//! `volumes`: one entry for each persistent volume, named volume, host path or secret file.

use super::amounts::Unit;
use super::{Expanded, Kind, is_blank, scalar_text, shown};
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use serde_json::{Value, json};
use tepui_documents::is_for_others;
use tepui_workload::{FileAccess, Mount};

const FORMS: &str = "write {path: /data, size: 1Gi}, {path: /data, volume: data}, \
                     {path: /data, host: /srv/data}, or {path: /etc/key, secret: shop/key}";

/// The most entries of `container.volumes`. The scheduler allows 100 volumes and 100 secret files.
const ENTRIES_MAX: usize = 200;

/// The keys that say what is mounted, each with the further keys that such an entry may have.
const SOURCES: [(&str, &[&str]); 3] = [
    ("size", &["name"]),
    ("host", &["readOnly"]),
    ("secret", &["owner", "mode"]),
];

/// What is wrong with an entry.
struct Mistake {
    /// The key at fault, or `None` for the whole entry.
    key: Option<String>,
    message: String,
}

impl Mistake {
    fn whole(message: impl Into<String>) -> Mistake {
        Mistake {
            key: None,
            message: message.into(),
        }
    }

    fn at(key: &str, message: impl Into<String>) -> Mistake {
        Mistake {
            key: Some(key.into()),
            message: message.into(),
        }
    }
}

impl Expanded {
    /// Appends the entries of `volumes` to `container.volumes`. `has_image` says whether the
    /// container has an image.
    pub(super) fn volumes(&mut self, has_image: bool) {
        let items = match self.take("volumes") {
            None => return,
            Some(Value::Array(items)) => items,
            Some(one) => vec![one],
        };
        if items.iter().any(|item| item.get("containerPath").is_some()) {
            return self.ignore(
                "volumes",
                "entries with containerPath belong in container.volumes",
            );
        }
        let is_short = |item: &Value| match item {
            Value::String(text) => text.contains(':'),
            _ if item.get("volume").is_some() => true,
            _ => {
                item.get("path").is_some() || SOURCES.iter().any(|(key, _)| item.get(key).is_some())
            }
        };
        if !items.iter().any(is_short) {
            return self.ignore("volumes", FORMS);
        }
        let mut all = match self.slot("/container/volumes").take() {
            Value::Array(own) => own,
            _ => Vec::new(),
        };
        self.add_origin("/container/volumes", "/volumes");
        for index in 0..all.len() {
            let own = format!("/container/volumes({index})");
            self.add_origin(&own, &own);
        }
        for (index, item) in items.iter().enumerate() {
            let path = format!("/volumes({index})");
            match entries(item, self.kind, &all) {
                Ok(entries) => {
                    for entry in entries {
                        self.add_origin(&format!("/container/volumes({})", all.len()), &path);
                        if let Some(secret) = entry["secret"].as_str() {
                            self.use_secret(secret, &path);
                        }
                        all.push(entry);
                    }
                }
                Err(Mistake { key: None, message }) => self.refuse(&path, message),
                Err(Mistake {
                    key: Some(key),
                    message,
                }) => {
                    self.refuse(&format!("{path}/{key}"), message);
                }
            }
            if all.len() > ENTRIES_MAX {
                self.refuse("/volumes", "has too many entries");
                break;
            }
        }
        *self.slot("/container/volumes") = Value::Array(all);
        if !has_image {
            self.use_own_runtime();
        }
    }
}

/// The long entries for one short entry. `earlier` has the long entries before them.
fn entries(item: &Value, kind: Kind, earlier: &[Value]) -> Result<Vec<Value>, Mistake> {
    if let Some(text) = item.as_str() {
        return match sized(text) {
            Some(keys) => entries(&keys, kind, earlier),
            None => bind(text).map(|entry| vec![entry]),
        };
    }
    if item.get("volume").is_some() {
        return named(item, kind).map(|entry| vec![entry]);
    }
    let mut sources = SOURCES.iter().filter(|(key, _)| !is_blank(&item[*key]));
    let (Some(keys), Some((source, others)), None) =
        (item.as_object(), sources.next(), sources.next())
    else {
        return Err(Mistake::whole(format!(
            "needs one of size, volume, host and secret: {FORMS}"
        )));
    };
    // A misspelled key could make a mount writable, or a secret readable.
    let is_known = |key: &str| key == "path" || key == *source || others.contains(&key);
    if let Some(key) = keys
        .keys()
        .find(|key| !is_known(key) && !is_for_others(key))
    {
        let others = others.join(" and ");
        let why = format!("is unknown here: beside path and {source}, an entry can have {others}");
        return Err(Mistake::at(key, why));
    }
    let Some(path) = text(item, "path")? else {
        return Err(Mistake::whole(
            "needs a path, at which the container sees it",
        ));
    };
    match *source {
        "size" if kind == Kind::Job => Err(Mistake::at(
            "size",
            "a job cannot have a persistent volume: mount a host path",
        )),
        "size" => persistent(item, &path, earlier),
        "host" => {
            let mode = if flag(item, "readOnly")? { "RO" } else { "RW" };
            let host = text(item, "host")?;
            Ok(vec![
                json!({ "containerPath": path, "hostPath": host, "mode": mode }),
            ])
        }
        _ => secret_file(item, &path).map(|entry| vec![entry]),
    }
}

/// Reads `{volume: /shop/data, path: /data}`.
fn named(item: &Value, kind: Kind) -> Result<Value, Mistake> {
    // A job always writes beside other tasks.
    let others: &[&str] = if kind == Kind::Job {
        &["readOnly"]
    } else {
        &["readOnly", "concurrent"]
    };
    if let Some(key) = ["size", "backup"].iter().find(|key| !item[**key].is_null()) {
        let why = format!("belongs in the group, as in `volumes: {{data: {{{key}: ..}}}}`");
        return Err(Mistake::at(key, why));
    }
    let is_known = |key: &str| key == "path" || key == "volume" || others.contains(&key);
    let mut all = item.as_object().into_iter().flatten();
    if let Some((key, _)) = all.find(|(key, _)| !is_known(key) && !is_for_others(key)) {
        let others = others.join(" and ");
        let why = format!("is unknown here: beside path and volume, an entry can have {others}");
        return Err(Mistake::at(key, why));
    }
    let Some(volume) = text(item, "volume")? else {
        return Err(Mistake::at("volume", "must be the name of a volume"));
    };
    let Some(container_path) = text(item, "path")? else {
        return Err(Mistake::whole(
            "needs a path, at which the container sees it",
        ));
    };
    Ok(crate::mounts::write(&Mount {
        volume,
        container_path,
        read_only: flag(item, "readOnly")?,
        is_concurrent: flag(item, "concurrent")?,
    }))
}

fn flag(item: &Value, key: &str) -> Result<bool, Mistake> {
    match item[key] {
        Value::Null => Ok(false),
        Value::Bool(is_set) => Ok(is_set),
        _ => Err(Mistake::at(key, "must be true or false")),
    }
}

fn text(item: &Value, key: &str) -> Result<Option<String>, Mistake> {
    if is_blank(&item[key]) {
        return Ok(None);
    }
    match scalar_text(&item[key]) {
        Some(text) => Ok(Some(text)),
        None => Err(Mistake::at(key, "must be a string")),
    }
}

/// Reads `1Gi:/data`. The size needs a unit.
fn sized(text: &str) -> Option<Value> {
    let (size, path) = text.split_once(':')?;
    let is_size = size.ends_with(char::is_alphabetic) && Unit::WholeMib.read(&size.into()).is_ok();
    (is_size && !path.contains(':')).then(|| json!({ "size": size, "path": path }))
}

/// Reads Docker's notation, `/srv/data:/data` or `/srv/data:/data:ro`.
fn bind(text: &str) -> Result<Value, Mistake> {
    let (host, path, mode) = match text.split(':').collect::<Vec<_>>()[..] {
        [host, path] | [host, path, "rw"] => (host, path, "RW"),
        [host, path, "ro"] => (host, path, "RO"),
        _ => {
            return Err(Mistake::whole(format!(
                "is not HOST_PATH:PATH[:ro]: {FORMS}"
            )));
        }
    };
    // In Docker, a name creates a volume. Here it would be a directory that ends with the task.
    if !host.starts_with('/') {
        let name = if host.contains(['.', '/', '~']) {
            "NAME"
        } else {
            host
        };
        let why = format!(
            "must start with an absolute path of the host. For a persistent volume, write \
             {{path: /data, size: 1Gi}}. For a group's volume, write \
             {{volume: {name:.64}, path: {path:.200}}}"
        );
        return Err(Mistake::whole(why));
    }
    Ok(json!({ "containerPath": path, "hostPath": host, "mode": mode }))
}

/// A persistent volume is a directory in the sandbox. A second entry mounts that at `path`.
fn persistent(item: &Value, path: &str, earlier: &[Value]) -> Result<Vec<Value>, Mistake> {
    let size = Unit::WholeMib
        .read(&item["size"])
        .map_err(|why| Mistake::at("size", why))?;
    let last = path
        .trim_end_matches('/')
        .rsplit('/')
        .next()
        .unwrap_or_default();
    let name = text(item, "name")?.unwrap_or_else(|| last.into());
    if earlier.iter().any(|entry| entry["containerPath"] == *name) {
        let name = shown(&name.into());
        let why = format!("has the name {name}, like an earlier volume: give it another `name`");
        return Err(Mistake::whole(why));
    }
    let volume = json!({ "containerPath": name, "mode": "RW", "persistent": { "size": size } });
    if path == name {
        return Ok(vec![volume]);
    }
    if !path.starts_with('/') {
        let why = "must be absolute, or the name of a directory in the sandbox, such as data";
        return Err(Mistake::at("path", why));
    }
    let mount = json!({ "containerPath": path, "hostPath": name, "mode": "RW" });
    Ok(vec![volume, mount])
}

fn secret_file(item: &Value, path: &str) -> Result<Value, Mistake> {
    let mut entry = json!({ "containerPath": path, "secret": text(item, "secret")? });
    if let Some(owner) = text(item, "owner")? {
        entry["owner"] = owner.into();
    }
    if !item["mode"].is_null() {
        // A number is refused, because it may have been converted from octal already.
        let Some(mode) = item["mode"].as_str().and_then(FileAccess::parse_mode) else {
            let why = format!(
                "{} is invalid: {}",
                shown(&item["mode"]),
                crate::FILE_MODE_FORM
            );
            return Err(Mistake::at("mode", why));
        };
        entry["fileMode"] = format!("{mode:04o}").into();
    }
    Ok(entry)
}
