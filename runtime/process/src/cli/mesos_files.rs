//! Reads Mesos' credentials and ACL files as principals.

use crate::json_file;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Read;
use tepui_core::access::{Rights, Verb};
use tepui_security::acls::{AclFile, repeated};

/// The maximum size of a Mesos credentials file or ACL file.
const BYTES_MAX: u64 = 1 << 20;

/// The contents of Mesos' credentials file and ACL file. This type does not implement `Debug`,
/// because it contains secrets.
pub struct MesosFiles {
    /// The secret of each principal. `None` without a credentials file.
    secrets: Option<BTreeMap<String, String>>,
    /// The parsed ACL file. `None` if no ACL file was given.
    acls: Option<AclFile>,
}

/// The changes to a cluster that result from importing Mesos' credentials and ACL files.
#[derive(Debug, Default)]
pub struct Imported {
    /// The new permissions of each principal that the files affect.
    pub rights: BTreeMap<String, Rights>,
    /// Warnings for the operator, one sentence each.
    pub notes: Vec<String>,
}

/// Which file cannot be used, and why. The reason never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MesosFilesError {
    /// The credentials file is unreadable or invalid.
    #[error("--credentials: {0}")]
    Credentials(String),
    /// The ACLs are unreadable or invalid.
    #[error("--acls: {0}")]
    Acls(String),
}

fn is_inline_json(value: &str) -> bool {
    value.trim_start().starts_with('{')
}

fn read_credentials(path: &str) -> Result<BTreeMap<String, String>, String> {
    if is_inline_json(path) {
        return Err(String::from("give the path of a file, not its content"));
    }
    secrets(&content(path)?)
}

fn read_acls(path_or_json: &str) -> Result<AclFile, String> {
    let bytes = if is_inline_json(path_or_json) {
        path_or_json.as_bytes().to_vec()
    } else {
        content(path_or_json)?
    };
    let json = json_file::parse(&bytes).map_err(|error| error.to_string())?;
    AclFile::parse(&json).map_err(|error| error.to_string())
}

impl MesosFiles {
    /// Reads the values of `--credentials` and `--acls`: a path or `file://PATH`. ACLs may also be
    /// the JSON itself.
    ///
    /// # Errors
    /// If a file is unreadable or invalid. The text contains no secret.
    pub fn read(
        credentials: Option<&str>,
        acls: Option<&str>,
    ) -> Result<MesosFiles, MesosFilesError> {
        let secrets = credentials.map(read_credentials).transpose();
        let acls = acls.map(read_acls).transpose();
        Ok(MesosFiles {
            secrets: secrets.map_err(MesosFilesError::Credentials)?,
            acls: acls.map_err(MesosFilesError::Acls)?,
        })
    }

    /// The secret that the credentials file has for `principal`.
    #[must_use]
    pub fn secret(&self, principal: &str) -> Option<&str> {
        Some(self.secrets.as_ref()?.get(principal)?)
    }

    /// Whether there is a credentials file, and `principal` is not in it.
    #[must_use]
    pub fn lacks(&self, principal: &str) -> bool {
        self.secrets.is_some() && self.secret(principal).is_none()
    }

    /// Merges the files with the cluster's existing principals, which keep their other permissions.
    #[must_use]
    pub fn import(&self, known: &BTreeMap<String, Rights>) -> Imported {
        let mut imported = Imported::default();
        let absent = AclFile::parse(&json!({})).expect("an empty file is valid");
        let file = self.acls.as_ref().unwrap_or(&absent);
        let mut names = file.principals();
        names.extend(self.secrets.iter().flatten().map(|(name, _)| &**name));
        // ACL entries for `ANY` principal also apply to the principals that earlier imports
        // created, so include those.
        let earlier = known.iter().filter(|(_, rights)| rights.acls.is_some());
        names.extend(earlier.map(|(name, _)| &**name));
        let mut is_file_used = self.acls.is_some();
        for name in names {
            let mut rights = match known.get(name) {
                // Skip administrators: ACLs do not limit them, so the imported secret would grant
                // all permissions.
                Some(rights) if rights.is_admin() => {
                    let note = format!("{name} is an administrator here, and is left as it is");
                    imported.notes.push(note);
                    continue;
                }
                Some(rights) => rights.clone(),
                // Mesos shows masters and agents to every principal, so give new principals the
                // permission to view them.
                None => Rights {
                    may: vec![Verb::View],
                    ..Rights::default()
                },
            };
            // Importing only secrets must not widen the permissions of an existing principal.
            if self.acls.is_some() || !known.contains_key(name) {
                rights.acls = Some(file.of(name));
                is_file_used = true;
            }
            if self.lacks(name) {
                let note = format!("{name} has no secret in the credentials file");
                imported.notes.push(note);
            }
            imported.rights.insert(name.to_owned(), rights);
        }
        if is_file_used {
            imported.notes.extend(file.notes.iter().cloned());
        }
        imported
    }
}

fn content(place: &str) -> Result<Vec<u8>, String> {
    let path = place.trim_prefix("file://");
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path);
    let read = file.and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    match read.map_err(|error| format!("cannot read {path}: {error}"))? {
        size if size as u64 > BYTES_MAX => Err(format!("{path} has over {BYTES_MAX} bytes")),
        _ => Ok(bytes),
    }
}

/// Parses a Mesos credentials file into the secret of each principal. The file is either JSON, or
/// in the older format with `PRINCIPAL SECRET` on each line.
fn secrets(bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let text = tepui_documents::text(bytes).map_err(|error| error.to_string())?;
    if text.trim_start().starts_with(['{', '[']) {
        let file = json_file::parse(bytes).map_err(|error| error.to_string())?;
        let list = file
            .get("credentials")
            .ok_or(r#"it needs "credentials": [{"principal": .., "secret": ..}]"#)?;
        let pair = |(entry, number): (&Value, u32)| {
            let text = |key| entry[key].as_str().filter(|text: &&str| !text.is_empty());
            let pair = text("principal")
                .zip(text("secret"))
                .map(|(name, secret)| (name.to_owned(), secret.to_owned()));
            pair.ok_or_else(|| format!(r#"entry {number} needs a "principal" and a "secret""#))
        };
        return repeated(list).iter().zip(1..).map(pair).collect();
    }
    let lines = text.lines().zip(1..);
    let pair = |(line, number): (&str, u32)| match *line.split_whitespace().collect::<Vec<_>>() {
        [name, secret] => Ok((name.to_owned(), secret.to_owned())),
        _ => Err(format!("line {number} must be PRINCIPAL SECRET")),
    };
    let lines = lines.filter(|(line, _)| !line.trim().is_empty());
    lines.map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_json_or_lines_and_errors_quote_no_secret() {
        let json = "\u{feff}{\"credentials\": [{\"principal\": \"ana\", \"secret\": \"hush\"}]}";
        let wide: Vec<u8> = json.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [json.as_bytes(), &wide, b"\r\nana  hush\r\n"] {
            assert_eq!(secrets(file), Ok([("ana".into(), "hush".into())].into()));
        }
        for (file, text) in [
            ("ana hush more", "line 1"),
            ("a\0 \0h\0", "UTF-16 without a byte order mark"),
            (r#"{"principal": "ana", "secret": "hush"}"#, "credentials"),
            (r#"{"credentials": [{"secret": "hush"}]}"#, "entry 1"),
            (r#"{"credentials": [{"secret": 'hush'}]}"#, "quotation"),
        ] {
            let error = secrets(file.as_bytes()).unwrap_err();
            assert!(error.contains(text) && !error.contains("hush"), "{error}");
        }
    }

    #[test]
    fn new_secrets_widen_no_rights_and_pass_over_administrators() {
        let files = MesosFiles {
            secrets: Some(secrets(b"operator a\nci b\nnew c").unwrap()),
            acls: None,
        };
        let known = [("operator", Rights::all()), ("ci", Rights::default())];
        let imported = files.import(&known.map(|(name, all)| (name.into(), all)).into());
        assert_eq!(Vec::from_iter(imported.rights.keys()), ["ci", "new"]);
        assert_eq!(imported.rights["ci"], Rights::default());
        assert!(imported.notes[0].starts_with("operator is an administrator"));
        assert!(imported.notes[1].starts_with("`permissive` is on"));
    }
}
