//! Watches the secrets that contain certificates, by polling the leading master.

use crate::source::Scheduler;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const PATH: &str = "/security/secrets/certificates";
const POLL: Duration = Duration::from_secs(1);
/// The maximum number of secrets in one request to a master.
const NAMES_MAX: usize = 100;

/// A master's answer about one secret. It has either a certificate or a problem.
#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Secret {
    version: u64,
    pub certificate: Option<Arc<Certificate>>,
    pub problem: String,
    /// Whether the problem is that the secret does not exist.
    #[serde(rename = "missing")]
    pub is_missing: bool,
}

#[derive(Default, PartialEq, Deserialize)]
pub struct Certificate {
    /// The chain and the key.
    pub pem: String,
    /// The certificate's host names, in lower case.
    pub names: Vec<String>,
    /// The start of the certificate's validity, in seconds since 1970. `until` is its end.
    pub from: i64,
    pub until: i64,
}

/// The secrets by name. A name is absent until the first attempt to read it has finished.
pub type Secrets = BTreeMap<String, Secret>;

pub async fn follow(
    scheduler: Arc<Scheduler>,
    mut wanted: watch::Receiver<BTreeSet<String>>,
    secrets: watch::Sender<Secrets>,
) {
    let mut master = None;
    let mut has_failed = false;
    loop {
        let names = Vec::from_iter(wanted.borrow_and_update().iter().cloned());
        let mut all = secrets.borrow().clone();
        all.retain(|name, _| names.binary_search(name).is_ok());
        let mut failure = None;
        for names in names.chunks(NAMES_MAX) {
            if failure.is_none() {
                let read = read(&scheduler, &mut master, names, &all).await;
                failure = read.map(|changed| all.extend(changed)).err();
            }
        }
        let is_new = !std::mem::replace(&mut has_failed, failure.is_some());
        if let Some(why) = failure {
            master = None;
            if is_new {
                tracing::warn!("cannot read certificates, keeping the last ones: {why}");
            }
            // Keep using the values that were read earlier. Record the problem only for secrets
            // that were never read.
            for name in names {
                let secret = all.entry(name).or_default();
                if secret.version == 0 {
                    secret.problem = format!("it cannot be read: {why}");
                }
            }
        }
        secrets.send_if_modified(|current| std::mem::replace(current, all) != *current);
        if let Ok(Err(_closed)) = tokio::time::timeout(POLL, wanted.changed()).await {
            return;
        }
    }
}

/// Fetches the secrets among `names` whose versions differ from those in `known`.
async fn read(
    scheduler: &Scheduler,
    master: &mut Option<String>,
    names: &[String],
    known: &Secrets,
) -> Result<Secrets, String> {
    let master = match master {
        Some(master) => master,
        None => master.insert(scheduler.master().await?),
    };
    let version = |name| (name, known.get(name).map_or(0, |secret| secret.version));
    let body = serde_json::json!(names.iter().map(version).collect::<BTreeMap<_, _>>());
    let answer = tepui_http::cluster::post(master, PATH, body.to_string().as_bytes())
        .await
        .map_err(|error| error.to_string())?;
    match answer.status.as_u16() {
        // Discard the parser's error message, because it could quote a private key from the
        // response.
        200 => serde_json::from_slice(&answer.body).map_err(|_| format!("{master} sent no JSON")),
        status => Err(format!("{master} returned {status}: {}", answer.excerpt())),
    }
}
