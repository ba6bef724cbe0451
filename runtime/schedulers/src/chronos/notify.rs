//! Logs the results of runs, and sends notifications when a job fails, is missed, is disabled or is
//! deleted. Notifications are not stored, so queued ones are lost when the process exits.

use crate::instance::{Instance, Subscription, Update};
use serde_json::{Value, json};
use std::sync::Arc;
use tepui_http::notify::{self, Receiver};
use tepui_http::{Http, Timeouts};
use tepui_jobs::{Job, Jobs, Outcome, Output, Record, format_utc};

/// The maximum number of notifications that may be queued for one receiver.
const QUEUED_MAX: usize = 16_384;

/// A notification is dropped after this many failed attempts, so that it cannot block later ones.
const ATTEMPTS_MAX: u32 = 3;

async fn send(receiver: &Receiver, http: &Http, note: Note<'_>) {
    let note = notify::Note {
        fields: note.fields(),
        subject: note.subject,
        text: note.message,
        is_urgent: false,
    };
    for failures in 1..=ATTEMPTS_MAX {
        let Err(why) = receiver.send(http, &note).await else {
            return;
        };
        match failures {
            ATTEMPTS_MAX => tracing::warn!("cannot send \"{}\": {why}", note.subject),
            _ => tokio::time::sleep(http.timeouts().pause(failures, None)).await,
        }
    }
}

/// Starts the tokio tasks that report the scheduler's job events: one that logs them, and one for
/// each receiver, which sends it notifications.
pub fn start(instance: &Instance<Jobs>, receivers: &[Receiver]) {
    tepui_spawn::spawn(log(Outputs::new(instance)));
    for receiver in receivers {
        let receiver = receiver.clone();
        let mut outputs = Outputs::new(instance);
        let http = match notify::client(Timeouts::default()) {
            Ok(http) => http,
            Err(error) => return tracing::error!("cannot send notifications: {error}"),
        };
        tepui_spawn::spawn(async move {
            loop {
                if let Some(note) = Note::of(&*outputs.next().await) {
                    send(&receiver, &http, note).await;
                }
            }
        });
    }
}

async fn log(mut outputs: Outputs) {
    loop {
        let output = outputs.next().await;
        if let Output::OlderZoneRules { stored, jobs } = &*output {
            tracing::warn!(
                "{jobs} jobs were scheduled with the zone rules {stored}, but this program has {}: \
                 upgrade it",
                tepui_jobs::zone_rules_version()
            );
        } else if let Some(note) = Note::of(&output) {
            tracing::info!("{}: {}", note.subject, note.message);
        }
    }
}

/// The scheduler outputs that cause a notification. Some are dropped if the reader is too slow.
struct Outputs {
    instance: Instance<Jobs>,
    subscription: Subscription<Output>,
}

impl Outputs {
    fn new(instance: &Instance<Jobs>) -> Outputs {
        let wanted = |output: &Output| match output {
            Output::Ended { record, .. } => {
                matches!(record.outcome, Outcome::Failed | Outcome::Missed(_))
            }
            Output::Deleted(_) | Output::Disabled(_) | Output::OlderZoneRules { .. } => true,
            _ => false,
        };
        Outputs {
            instance: instance.clone(),
            subscription: instance.subscribe(QUEUED_MAX, None, wanted),
        }
    }

    async fn next(&mut self) -> Arc<Output> {
        loop {
            match self.subscription.next().await {
                Some(Update::Output(output)) => return output,
                Some(Update::Elected | Update::Deposed) => {}
                None => *self = Outputs::new(&self.instance),
            }
        }
    }
}

struct Note<'a> {
    job: &'a Job,
    subject: String,
    message: String,
}

impl Note<'_> {
    fn of(output: &Output) -> Option<Note<'_>> {
        let (job, what, message) = match output {
            Output::Deleted(job) => (job, "was deleted", "It will not run again.".into()),
            Output::Disabled(job) => (job, "was disabled", "It failed too often in a row.".into()),
            Output::Ended { job, record } => match &record.outcome {
                Outcome::Failed => (job, "failed", failure(record)),
                Outcome::Missed(why) => {
                    let count = record.count;
                    let due = format_utc(record.due);
                    (
                        job,
                        "was missed",
                        format!("{count} scheduled time(s) from {due} on: {why}"),
                    )
                }
                _ => return None,
            },
            _ => return None,
        };
        let subject = format!("job '{}' {what}", job.name);
        Some(Note {
            job,
            subject,
            message,
        })
    }

    /// The notification and its job as a JSON object. All values are strings, as in Chronos.
    fn fields(&self) -> Value {
        let job = self.job;
        json!({
            "subject": self.subject,
            "message": self.message,
            "to": job.owner,
            "job": job.name,
            "command": job.command,
            "cpus": job.cpus.to_string(),
            "mem": job.mem.to_string(),
            "disk": job.disk.to_string(),
            "async": job.is_async.to_string(),
            "disabled": job.disabled.to_string(),
            "softError": job.soft_error.to_string(),
            "epsilon": format!("PT{}S", job.epsilon.as_secs()),
            "retries": job.retries.to_string(),
            "executor": job.executor,
            "executorFlags": job.executor_flags,
            "uris": job.uris.join(","),
        })
    }
}

fn failure(record: &Record) -> String {
    let run = format!("The run of {} is not tried again", format_utc(record.due));
    let last = record.attempts.last();
    match last.and_then(|last| Some((last, last.end.as_ref()?))) {
        Some((last, end)) => {
            format!(
                "{run}. Task {} on {}: {}",
                last.task_id, last.hostname, end.message
            )
        }
        None => run,
    }
}
