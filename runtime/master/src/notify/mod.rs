//! Sends messages about the cluster's problems. [`tepui_notify`] decides when.

mod rounds;
mod routes;

pub use rounds::run;
pub use routes::router;

use crate::http::master::MasterHttp;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::time::Duration;
use tepui_api::time::Moment;
use tepui_core::access::Change;
use tepui_core::message::operator::Refusal;
use tepui_core::time::Wall;
use tepui_core::wire;
use tepui_http::Timeouts;
use tepui_http::notify::{self, Note};
use tepui_notify::api::SECRET;
use tepui_notify::{Format, Message, Notifier, Problem, Receiver, Watch};
use tepui_security::seal::secret_context;
use tokio::time::timeout;

/// The limit for one attempt to reach a receiver.
const SEND_TIMEOUT: Duration = Duration::from_secs(8);

/// What the routes and the rounds of one master share.
#[derive(Debug, Default)]
pub struct Shared {
    /// Held from reading the stored state until its change is stored.
    changing: tokio::sync::Mutex<()>,
    term: Mutex<Term>,
}

/// What lasts only while this master leads.
#[derive(Debug, Default)]
struct Term {
    watch: Watch,
    ping_succeeded_at: Option<Wall>,
    ping_failure: Option<String>,
}

fn stored(master: &MasterHttp) -> Result<Notifier, Refusal> {
    let access = master.security.access();
    let Some(secret) = access.secrets.get(SECRET) else {
        return Ok(Notifier::default());
    };
    let bytes = master
        .security
        .unseal(&secret_context(SECRET), &secret.value)?;
    let foreign = |_| Refusal::Conflict(format!("The secret {SECRET} is not Tepui's own."));
    wire::decode(&bytes).map_err(foreign)
}

type Edit = Box<dyn FnOnce(&mut Notifier) -> Result<(), Refusal> + Send>;

/// Changes the stored state, and returns the result.
async fn change(master: &MasterHttp, edit: Edit) -> Result<Notifier, Refusal> {
    let master = master.clone();
    // A task of its own holds the lock until the change is stored, even if the caller hangs up.
    let changing = tepui_spawn::spawn(async move {
        let _turn = master.mirror.notifications().changing.lock().await;
        let before = stored(&master)?;
        let mut after = before.clone();
        edit(&mut after)?;
        if after != before {
            let security = &master.security;
            let value = security
                .seal(&secret_context(SECRET), &wire::encode(&after))
                .await?;
            let at = master.clock.now().wall;
            let name = SECRET.into();
            security
                .change(vec![Change::SetSecret { name, value, at }])
                .await?;
        }
        Ok(after)
    });
    let ended = |_| Err(Refusal::Busy(String::from("This master is shutting down.")));
    changing.await.unwrap_or_else(ended)
}

fn address(url: &str, format: Format) -> Result<notify::Receiver, String> {
    let format = match format {
        Format::Webhook => notify::Format::Json,
        Format::Slack => notify::Format::Chat,
        Format::Ntfy => notify::Format::Ntfy,
    };
    notify::Receiver::new(format, url).map_err(|error| error.to_string())
}

fn cluster_name(master: &MasterHttp) -> &str {
    match master.about.cluster.as_str() {
        "" => "Tepui",
        name => name,
    }
}

fn note(master: &MasterHttp, message: &Message) -> Note {
    let time = |at: Wall| Moment::from(at).to_string();
    let problems = message.changes.iter().map(|change| {
        let problem = &change.problem;
        json!({
            "condition": problem.condition,
            "severity": if problem.is_critical { "critical" } else { "warning" },
            "state": if change.ended_at.is_some() { "resolved" } else { "firing" },
            "page": if problem.subject == Problem::MORE { "" } else { &problem.subject },
            "text": problem.text,
            "since": time(change.since),
            "until": change.ended_at.map(time),
        })
    });
    let subject = format!("{}: {}", cluster_name(master), message.summary());
    let text = message.text();
    Note {
        fields: json!({
            "cluster": master.about.cluster,
            "number": message.number,
            "at": time(message.at),
            "subject": subject,
            "message": text,
            "problems": Value::from_iter(problems),
        }),
        subject,
        text,
        is_urgent: message.is_urgent(),
    }
}

/// Posts `note` to `url`, or without a note requests it.
async fn reach(url: String, format: Format, note: Option<Note>) -> Result<(), String> {
    if tepui_http::secure::is_trial() {
        return Err(String::from("a trial cluster sends nothing"));
    }
    let receiver = address(&url, format)?;
    let http = notify::client(Timeouts::default()).map_err(|error| error.to_string())?;
    let sending = async {
        let sent = match &note {
            Some(note) => receiver.send(&http, note).await,
            None => receiver.ping(&http).await,
        };
        sent.map_err(|error| error.to_string())
    };
    let late = |_| {
        Err(format!(
            "it did not answer within {} s",
            SEND_TIMEOUT.as_secs()
        ))
    };
    timeout(SEND_TIMEOUT, sending).await.unwrap_or_else(late)
}

/// Sends all notes at the same time, and returns the results in their order.
async fn send_all(notes: Vec<(&Receiver, Note)>) -> Vec<Result<(), String>> {
    let sending = notes
        .into_iter()
        .map(|(to, note)| tepui_spawn::spawn(reach(to.url.clone(), to.format, Some(note))));
    let mut results = Vec::new();
    for task in Vec::from_iter(sending) {
        results.push(task.await.unwrap_or_else(|error| Err(error.to_string())));
    }
    results
}
