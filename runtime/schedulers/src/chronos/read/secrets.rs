//! Reads the secrets of a job. Chronos has none, so the fields follow those of Marathon.
//!
//! Chronos ignores unknown keys, and some clients use these names for other things. So they count
//! only where they have the form of a reference.

use super::Fields;
use serde_json::Value;
use tepui_workload::Secrets;

/// Reads `secrets`, and the references in variables and in the container.
pub fn read(job: Fields) -> Result<Secrets, String> {
    let mut secrets = Secrets::default();
    if !are_declared(job) {
        return Ok(secrets);
    }
    secrets
        .variables
        .extend(references(job, "environmentVariables", "name")?);
    if let Some(container) = job.get("container") {
        let container = Fields::of(container, "container")?;
        secrets.files = references(container, "volumes", "containerPath")?;
        let login = container.get("pullConfig");
        let login = login.and_then(|login| Fields::of(login, "pullConfig").ok());
        secrets.pull_config = login.and_then(alias_of).map(str::to_owned);
    }
    let sources = job.get("secrets").and_then(Value::as_object);
    for (alias, secret) in sources
        .filter(|_| !secrets.is_empty())
        .into_iter()
        .flatten()
    {
        let source = Fields::of(secret, "it").and_then(|one| one.required_text("source"));
        let source = source.map_err(|why| format!("secrets.{alias}: {why}"))?;
        secrets.sources.insert(alias.clone(), source);
    }
    Ok(secrets)
}

/// Whether the job has `secrets`. Without them, a key `secret` is ignored, as it is by Chronos.
pub fn are_declared(job: Fields) -> bool {
    job.get("secrets").is_some_and(Value::is_object)
}

/// The secret that a variable or a volume refers to, if it has no other source.
pub fn alias_of(entry: Fields<'_>) -> Option<&str> {
    let other = entry.get("value").or(entry.get("hostPath"));
    entry.get("secret").filter(|_| other.is_none())?.as_str()
}

/// The field `key` and the alias of each entry of `list` that has a secret.
fn references(fields: Fields, list: &str, key: &str) -> Result<Vec<(String, String)>, String> {
    let entries = fields.objects(list, |entry| {
        let reference = |alias: &str| Ok((entry.required_text(key)?, alias.to_owned()));
        alias_of(entry).map(reference).transpose()
    })?;
    Ok(entries.into_iter().flatten().collect())
}
