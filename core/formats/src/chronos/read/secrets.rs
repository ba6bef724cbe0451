//! Reads the secrets of a job. Chronos has none, so the fields follow those of Marathon.
//!
//! Chronos ignores unknown keys, and some clients use these names for other things. So the fields
//! apply only if all of them are valid, and never cause a job to be rejected. The short forms are
//! stricter.

use super::{Fields, container};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde_json::Value;
use tepui_jobs::Job;
use tepui_workload::{FileAccess, Secrets};

/// Adds the secrets of the JSON object `posted` to `plain`, the job that was read from that object.
/// Returns `None` if the job refers to no secret. An error explains why the references are ignored.
pub(super) fn add(posted: Fields, plain: &Job) -> Result<Option<Job>, String> {
    let secrets = read(posted)?;
    if secrets.is_empty() {
        return Ok(None);
    }
    let mut job = plain.clone();
    (job.container, job.network) = container::read(posted, !secrets.files.is_empty())?;
    job.environment
        .retain(|(name, _)| !secrets.variables.contains_key(name));
    job.secrets = secrets;
    job.validate().map_err(|error| error.to_string())?;
    Ok(Some(job))
}

/// Why `job` has no secrets although `posted`, from which it was read, refers to one.
pub(super) fn why_ignored(posted: &Value, job: &Job) -> Option<String> {
    if !job.secrets.is_empty() {
        return None;
    }
    if let Err(why) = Fields::of(posted, "it").and_then(|posted| add(posted, job)) {
        return Some(why);
    }
    let lists = [
        &posted["environmentVariables"],
        &posted["container"]["volumes"],
    ];
    let mut entries = lists.into_iter().filter_map(Value::as_array).flatten();
    let has_reference = entries.any(|entry| entry["secret"].is_string());
    has_reference.then(|| "an entry with a secret must have no value and no hostPath".into())
}

/// Reads the job's `secrets` field, and the references to secrets in its environment variables and
/// its container.
fn read(job: Fields) -> Result<Secrets, String> {
    let mut secrets = Secrets::default();
    secrets
        .variables
        .extend(references(job, "environmentVariables", "name")?);
    if let Some(container) = job.get("container") {
        let container = Fields::of(container, "container")?;
        secrets.files = references(container, "volumes", "containerPath")?;
        let accesses = container.objects("volumes", file_access)?;
        secrets.file_access = accesses.into_iter().flatten().collect();
        let login = container.get("pullConfig");
        let login = login.and_then(|login| Fields::of(login, "pullConfig").ok());
        secrets.pull_config = login.and_then(alias_of).map(str::to_owned);
    }
    // Read the job's `secrets` definitions only if the job refers to at least one secret.
    let sources = if secrets.is_empty() {
        None
    } else {
        job.get("secrets").and_then(Value::as_object)
    };
    for (alias, secret) in sources.into_iter().flatten() {
        let source = Fields::of(secret, "it")
            .and_then(|one| one.required_text("source"))
            .map_err(|why| format!("secrets.{alias}: {why}"))?;
        secrets.sources.insert(alias.clone(), source);
    }
    Ok(secrets)
}

/// Reads the path, the owner and the mode of a secret file, if it has an owner or a mode.
fn file_access(entry: Fields<'_>) -> Result<Option<(String, FileAccess)>, String> {
    if alias_of(entry).is_none() {
        return Ok(None);
    }
    let invalid = || format!("'fileMode' is invalid: {}", crate::FILE_MODE_FORM);
    let parse = |mode: &Value| {
        mode.as_str()
            .and_then(FileAccess::parse_mode)
            .ok_or_else(invalid)
    };
    let access = FileAccess {
        owner: entry.optional_text("owner")?,
        mode: entry.get("fileMode").map(parse).transpose()?,
    };
    if access == FileAccess::default() {
        return Ok(None);
    }
    Ok(Some((entry.required_text("containerPath")?, access)))
}

/// Returns the alias of the secret that a variable or a volume refers to. Returns `None` if the
/// entry also has a `value` or a `hostPath`.
fn alias_of(entry: Fields<'_>) -> Option<&str> {
    let other = entry.get("value").or(entry.get("hostPath"));
    if other.is_some() {
        return None;
    }
    entry.get("secret")?.as_str()
}

/// Returns, for each entry of `list` that refers to a secret, the entry's field `key` and the
/// secret's alias.
fn references(fields: Fields, list: &str, key: &str) -> Result<Vec<(String, String)>, String> {
    let entries = fields.objects(list, |entry| {
        let reference = |alias: &str| Ok((entry.required_text(key)?, alias.to_owned()));
        alias_of(entry).map(reference).transpose()
    })?;
    Ok(entries.into_iter().flatten().collect())
}
