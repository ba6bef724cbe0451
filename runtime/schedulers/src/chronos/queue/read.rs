//! Reads a submission: the definition of a job, with a few more keys.

use crate::chronos::changes::now;
use crate::chronos::error::Refusal;
use crate::hints::Hints;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use tepui_documents::{Kind, unknown_keys};
use tepui_formats::chronos::read::{self, Defaults};
use tepui_formats::short;
use tepui_jobs::{CatchUp, Job, OnLost, OnPreempted};
use tepui_queue::{Indices, Submission};

/// The body of a request that submits work.
pub struct Posted {
    /// What each member runs.
    pub job: Arc<Job>,
    /// Who claims to submit it. Only an insecure cluster relies on this.
    pub submitter: Option<String>,
    key: Option<String>,
    array: Option<Indices>,
    running_max: Option<u32>,
    hosts: u32,
}

impl Posted {
    pub fn submission(&self, owner: &str) -> Submission {
        let template = self.job.template();
        Submission {
            key: self.key.clone(),
            array: self.array.clone(),
            running_max: self.running_max,
            hosts: self.hosts,
            retries: self.job.retries,
            ..Submission::new(self.job.name.as_str(), owner, template)
        }
    }
}

pub fn posted(body: Value, defaults: &Defaults, hints: &Hints) -> Result<Posted, Refusal> {
    let Value::Object(mut keys) = body else {
        return Err(Refusal::from(String::from(
            "the body must be a JSON object",
        )));
    };
    let submitter = take(&mut keys, "submitter", "a string")?;
    let key = take(&mut keys, "key", "a string")?;
    let array: Option<String> = take(&mut keys, "array", r#"a string such as "1-100,200""#)?;
    let running_max = take(&mut keys, "runningMax", "a whole number")?;
    let hosts = take(&mut keys, "hosts", "a whole number")?;
    for trigger in ["schedule", "parents"] {
        if keys.contains_key(trigger) {
            return Err(unsupported(trigger));
        }
    }
    // Unlike a job, a submission is not tried again unless it says so.
    keys.entry("retries").or_insert(json!(0));
    let definition = Value::Object(keys);
    // Chronos' routes must ignore unknown keys. Here, a typo in `array` would run the wrong work.
    if let Some(warning) = unknown_keys(Kind::Job, &definition) {
        return Err(Refusal::from(warning));
    }
    let job = read::post(&definition, defaults, now())?.job;
    job.validate()?;
    refuse_settings_of_jobs(&job)?;
    hints.collect(|hints| read::add_hints(&definition, &job, hints));
    // For Chronos' clients, the reader drops invalid secrets and GPUs, and gives only a hint.
    let long = short::expand(short::Kind::Job, &definition);
    if let Some((need, why)) = read::dropped_needs(&long.definition, &job).first() {
        let text = format!("the submission would run without {need}: {why}");
        return Err(Refusal::from(text));
    }
    Ok(Posted {
        job,
        submitter,
        key,
        array: array.as_deref().map(str::parse).transpose()?,
        running_max,
        hosts: hosts.unwrap_or(1),
    })
}

/// Removes `key`, and returns its value. `expected` describes a valid value.
fn take<T: DeserializeOwned>(
    keys: &mut Map<String, Value>,
    key: &str,
    expected: &str,
) -> Result<Option<T>, String> {
    let value = keys.remove(key).unwrap_or_default();
    serde_json::from_value(value).map_err(|_| format!("'{key}' must be {expected}"))
}

fn refuse_settings_of_jobs(job: &Job) -> Result<(), Refusal> {
    let settings = [
        ("async", job.is_async),
        ("catchUp", job.catch_up != CatchUp::default()),
        ("concurrent", job.concurrent),
        ("dataProcessingJobType", job.data_processing),
        ("disabled", job.disabled),
        ("highPriority", job.high_priority),
        ("onLost", job.on_lost != OnLost::default()),
        ("onPreempted", job.on_preempted != OnPreempted::default()),
        ("retryDelay", job.retry_delay.is_some()),
        ("softError", job.soft_error),
    ];
    match settings.into_iter().find(|(_, is_set)| *is_set) {
        Some((key, _)) => Err(unsupported(key)),
        None => Ok(()),
    }
}

fn unsupported(key: &str) -> Refusal {
    Refusal::from(format!(
        "the queue does not support '{key}': remove it, or define a job instead"
    ))
}
