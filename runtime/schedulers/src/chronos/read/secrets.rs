//! Reads the secrets of a job. Chronos has none, so the fields follow those of Marathon.

use super::Fields;
use serde_json::Value;
use tepui_workload::Secrets;

/// Reads `secrets`, and the references in variables and in the container.
pub fn read(job: Fields) -> Result<Secrets, String> {
    let mut secrets = Secrets::default();
    let sources = job.get("secrets").and_then(Value::as_object);
    for (alias, secret) in sources.into_iter().flatten() {
        let source = Fields::of(secret, "it").and_then(|one| one.required_text("source"));
        let source = source.map_err(|why| format!("secrets.{alias}: {why}"))?;
        secrets.sources.insert(alias.clone(), source);
    }
    secrets
        .variables
        .extend(references(job, "environmentVariables", "name")?);
    if let Some(container) = job.get("container") {
        let container = Fields::of(container, "container")?;
        secrets.files = references(container, "volumes", "containerPath")?;
        if let Some(login) = container.get("pullConfig") {
            secrets.pull_config = Fields::of(login, "pullConfig")?.optional_text("secret")?;
        }
    }
    Ok(secrets)
}

/// The field `key` and the alias of each entry of `list` that has a secret.
fn references(fields: Fields, list: &str, key: &str) -> Result<Vec<(String, String)>, String> {
    let entries = fields.objects(list, |entry| {
        let Some(alias) = entry.optional_text("secret")? else {
            return Ok(None);
        };
        match entry.get("value").or(entry.get("hostPath")) {
            Some(_) => Err("an entry with a 'secret' has no 'value' or 'hostPath'".into()),
            None => Ok(Some((entry.required_text(key)?, alias))),
        }
    })?;
    Ok(entries.into_iter().flatten().collect())
}
