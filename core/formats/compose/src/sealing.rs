//! Prepares `sealedEnv` and `sealedFiles` for encryption, and writes files in that notation.

use crate::files::{FileError, FileKind, Scope, join};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use tepui_core::access::contents::{Contents, Entry, Mounted};
use tepui_workload::{ARGUMENT_BYTES_MAX, FileAccess, Sealed};

/// The most bytes that are sealed in one definition. The masters accept 1 MiB with Base64.
const DEFINITION_BYTES_MAX: usize = 640 << 10;

/// The values of one app that are not encrypted yet.
#[derive(Debug)]
pub struct Unsealed {
    /// The app's absolute id.
    pub app: String,
    /// The app's place in its definition, as a JSON pointer.
    pointer: String,
    /// What is to be encrypted.
    pub contents: Contents,
}

/// An invalid value of `sealedEnv` or `sealedFiles`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {message}")]
pub struct Invalid {
    /// The place, as in a scheduler's errors.
    pub path: String,
    /// What is wrong.
    pub message: String,
}

impl Unsealed {
    /// Gives the app in `definition` the key `sealed`, with the encrypted `data`.
    pub fn insert(&self, definition: &mut Value, data: &str) {
        let app = definition
            .pointer_mut(&self.pointer)
            .expect("the values are from this definition");
        app["sealed"] = json!({
            "app": self.app,
            "variables": Vec::from_iter(self.contents.variables.keys()),
            "paths": Vec::from_iter(self.contents.mounts.keys()),
            "data": data,
        });
    }

    /// A stand-in for the encrypted data in a simulation. It changes when the contents change.
    #[must_use]
    pub fn stand_in(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.contents.encode().hash(&mut hasher);
        format!("{:016x}", hasher.finish())
    }
}

/// Removes `sealedEnv` and `sealedFiles` from an app, or from all apps of a group. `from` is read
/// in `scope`.
///
/// # Errors
/// The first value that is invalid, cannot be read or exceeds a limit.
pub fn take(definition: &mut Value, scope: &Scope<'_>) -> Result<Vec<Unsealed>, Invalid> {
    let mut all = Vec::new();
    let mut bytes = 0;
    let mut unvisited = vec![(String::new(), String::new(), String::from("/"))];
    while let Some((pointer, place, parent)) = unvisited.pop() {
        let Some(Value::Object(keys)) = definition.pointer_mut(&pointer) else {
            continue;
        };
        let Some(id) = keys.get("id").and_then(Value::as_str) else {
            continue;
        };
        let id = join(&parent, id);
        for list in ["apps", "groups"] {
            let count = keys.get(list).and_then(Value::as_array).map_or(0, Vec::len);
            for index in (0..count).rev() {
                unvisited.push((
                    format!("{pointer}/{list}/{index}"),
                    format!("{place}/{list}({index})"),
                    id.clone(),
                ));
            }
        }
        let under = |Invalid { path, message }| Invalid {
            path: format!("{place}{path}"),
            message,
        };
        let contents = contents(keys, scope).map_err(under)?;
        if contents == Contents::default() {
            continue;
        }
        let size = contents.encode().len();
        bytes += size;
        if size > Sealed::BYTES_MAX || bytes > DEFINITION_BYTES_MAX {
            let key = if contents.mounts.is_empty() {
                "/sealedEnv"
            } else {
                "/sealedFiles"
            };
            let message = format!(
                "is too large: the files and variables of one app can have {} KiB, and those of a \
                 group {} KiB. Copy large files into the image with `build`",
                Sealed::BYTES_MAX >> 10,
                DEFINITION_BYTES_MAX >> 10
            );
            return Err(under(invalid(key, message)));
        }
        all.push(Unsealed {
            app: id,
            pointer,
            contents,
        });
    }
    Ok(all)
}

fn invalid(path: impl Into<String>, message: impl Into<String>) -> Invalid {
    Invalid {
        path: path.into(),
        message: message.into(),
    }
}

fn contents(app: &mut Map<String, Value>, scope: &Scope<'_>) -> Result<Contents, Invalid> {
    let mut contents = Contents::default();
    let variables = app.remove("sealedEnv").unwrap_or_default();
    if !variables.is_null() && !variables.is_object() {
        return Err(invalid("/sealedEnv", "must be a map of names and values"));
    }
    for (name, value) in variables.as_object().into_iter().flatten() {
        let is_valid = |value: &&str| {
            !name.is_empty()
                && !name.contains(['=', '\0'])
                && !value.contains('\0')
                && name.len() + value.len() < ARGUMENT_BYTES_MAX
        };
        let why = "must have a name without = and a string without NUL, of less than 128 KiB";
        let value = value
            .as_str()
            .filter(is_valid)
            .ok_or_else(|| invalid(format!("/sealedEnv/{name:.64}"), why))?;
        contents.variables.insert(name.clone(), value.into());
    }
    let files = app.remove("sealedFiles").unwrap_or_default();
    if !files.is_null() && !files.is_array() {
        return Err(invalid("/sealedFiles", "must be a list"));
    }
    for (index, file) in files.as_array().into_iter().flatten().enumerate() {
        let place = format!("/sealedFiles({index})");
        let path = file["path"]
            .as_str()
            .filter(|path| path.starts_with('/'))
            .map(|path| join("/", path));
        let path = path.ok_or_else(|| invalid(&place, "needs an absolute path"))?;
        let mounted = mounted(file, scope).map_err(|why| invalid(&place, why))?;
        if contents.mounts.insert(path, mounted).is_some() {
            return Err(invalid(&place, "has the path of an earlier entry"));
        }
    }
    if Contents::decode(&contents.encode()).is_none() {
        return Err(invalid(
            "/sealedFiles",
            "has an invalid path, or an entry without its directory",
        ));
    }
    if contents != Contents::default() && app.contains_key("sealed") {
        return Err(invalid(
            "/sealed",
            "cannot be combined with sealedEnv or sealedFiles",
        ));
    }
    Ok(contents)
}

fn mounted(file: &Value, scope: &Scope<'_>) -> Result<Mounted, String> {
    const KEYS: [&str; 8] = [
        "from", "content", "base64", "entries", "path", "owner", "mode", "scratch",
    ];
    let mut keys = file.as_object().into_iter().flat_map(Map::keys);
    if let Some(key) = keys.find(|key| !KEYS.contains(&key.as_str())) {
        return Err(format!("has the unknown key {key:.40}"));
    }
    if KEYS[..4]
        .iter()
        .filter(|key| !file[**key].is_null())
        .count()
        != 1
    {
        return Err("needs one of from, content, base64 and entries".into());
    }
    let mut mounted = match (file["from"].as_str(), file["entries"].as_object()) {
        (Some(from), _) => read(&join(&scope.root, from), scope).map_err(|why| why.to_string())?,
        (None, Some(entries)) => {
            let entries = entries
                .iter()
                .map(|(name, one)| Ok((name.clone(), entry(one)?)));
            Mounted::Directory {
                is_scratch: false,
                entries: entries.collect::<Result<_, String>>()?,
            }
        }
        (None, None) => Mounted::File {
            bytes: bytes(file)?,
            mode: 0o644,
            owner: String::new(),
        },
    };
    match &mut mounted {
        Mounted::File { mode, owner, .. } if file["scratch"] != true => {
            if !file["mode"].is_null() {
                let chosen = file["mode"].as_str().and_then(FileAccess::parse_mode);
                *mode = chosen.ok_or("needs its mode in octal and in quotes, such as \"0440\"")?;
            }
            *owner = file["owner"].as_str().unwrap_or_default().into();
        }
        Mounted::Directory { is_scratch, .. }
            if file["mode"].is_null() && file["owner"].is_null() =>
        {
            *is_scratch = file["scratch"] == true;
        }
        _ => {
            return Err(
                "can have mode and owner only for a file, and scratch only for a directory".into(),
            );
        }
    }
    Ok(mounted)
}

fn entry(json: &Value) -> Result<Entry, String> {
    Ok(match json["link"].as_str() {
        Some(target) => Entry::Link(target.into()),
        None if json["directory"] == true => Entry::Directory,
        None if json["executable"] == true => Entry::Program(bytes(json)?),
        None => Entry::File(bytes(json)?),
    })
}

fn bytes(json: &Value) -> Result<Vec<u8>, String> {
    match (json["content"].as_str(), json["base64"].as_str()) {
        (Some(text), _) => Ok(text.into()),
        (None, Some(text)) => STANDARD
            .decode(text)
            .map_err(|_| "has invalid Base64".into()),
        (None, None) => Err("needs its content as a string".into()),
    }
}

/// Reads a file or a directory. As in Git, only one bit of each mode is kept, so that all
/// checkouts of a project give the same result.
pub(crate) fn read(path: &str, scope: &Scope<'_>) -> Result<Mounted, FileError> {
    Ok(match scope.kind(path)? {
        FileKind::Directory => Mounted::Directory {
            is_scratch: false,
            entries: scope.upload_directory(path)?,
        },
        kind => Mounted::File {
            bytes: scope.upload_file(path)?,
            mode: if kind
                == (FileKind::File {
                    is_executable: true,
                }) {
                0o755
            } else {
                0o644
            },
            owner: String::new(),
        },
    })
}

/// An entry of `sealedFiles` that needs no other file.
pub(crate) fn write(path: &str, mounted: &Mounted) -> Value {
    let content = |bytes: &[u8]| match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => json!({ "content": text }),
        _ => json!({ "base64": STANDARD.encode(bytes) }),
    };
    let mut json = match mounted {
        Mounted::File { bytes, mode, owner } => {
            let mut json = content(bytes);
            json["mode"] = json!(format!("{mode:04o}"));
            if !owner.is_empty() {
                json["owner"] = json!(owner);
            }
            json
        }
        Mounted::Directory {
            is_scratch,
            entries,
        } => {
            let entry = |entry: &Entry| match entry {
                Entry::Directory => json!({ "directory": true }),
                Entry::Link(target) => json!({ "link": target }),
                Entry::File(bytes) => content(bytes),
                Entry::Program(bytes) => {
                    let mut json = content(bytes);
                    json["executable"] = json!(true);
                    json
                }
            };
            let entries = BTreeMap::from_iter(entries.iter().map(|(name, one)| (name, entry(one))));
            json!({ "entries": entries, "scratch": is_scratch })
        }
    };
    json["path"] = json!(path);
    json
}
