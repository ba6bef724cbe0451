//! Finds the apps, jobs and unfinished submissions that use each secret.

use super::{Servers, schedulers};
use crate::answer::{Context, ServerCall, ServerKind, Stop};
use crate::link;
use crate::model::Framework;
use crate::rights::Verb;
use crate::schedulers::queue::{Submission, UNFINISHED};
use crate::schedulers::{Api, App, Call, Job, Reply};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of apps or jobs in one reply.
const PAGE: usize = 1000;

/// The maximum number of replies from one scheduler.
const PAGES_MAX: usize = 5;

/// An app, a job or a submission that uses a secret.
#[derive(Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "SecretUser"))]
pub struct User {
    /// `app`, `job` or `submission`.
    pub kind: &'static str,
    pub name: String,
    /// Whether load balancers use the secret as the app's certificate.
    pub is_certificate: bool,
    framework_id: String,
}

impl User {
    /// The URL of its page in the web UI.
    #[must_use]
    pub fn link(&self) -> String {
        let list = match self.kind {
            "app" => "apps",
            "job" => "jobs",
            _ => "queue",
        };
        let path = link::to(&[list, self.name.trim_start_matches('/')]);
        let framework = link::encoded(&self.framework_id);
        format!("{path}?framework={framework}")
    }
}

#[derive(Default)]
pub struct Users {
    pub by_secret: BTreeMap<String, Vec<User>>,
    /// The names of the schedulers whose apps or jobs were not all read.
    pub incomplete: BTreeSet<String>,
}

#[derive(Deserialize)]
struct Listed {
    #[serde(default)]
    apps: Vec<App>,
    #[serde(default)]
    jobs: Vec<Job>,
    #[serde(default)]
    submissions: Vec<Submission>,
    total: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum List {
    Apps,
    Jobs,
    Submissions,
}

/// One page of a scheduler's list.
#[derive(Clone, Copy)]
struct Source<'a> {
    framework: &'a Framework,
    list: List,
    offset: usize,
}

impl Source<'_> {
    fn call(&self) -> ServerCall {
        let list = match self.list {
            List::Apps => String::from("/v2/apps?embed=tepui&"),
            List::Jobs => String::from("/scheduler/status?"),
            List::Submissions => format!("/scheduler/queue?status={UNFINISHED}&"),
        };
        ServerCall {
            kind: ServerKind::Scheduler,
            address: self.framework.address().unwrap_or_default().to_owned(),
            call: Call::get(format!("{list}offset={}&limit={PAGE}", self.offset)),
            is_optional: true,
        }
    }
}

impl Users {
    /// Reads the apps and jobs that the caller may see. A scheduler's failure is only noted, so
    /// that secrets can be managed while a scheduler is down.
    pub fn read(context: &Context<'_>, servers: &mut Servers<'_>) -> Result<Users, Stop> {
        let mut first = Vec::new();
        for (api, list, verb) in [
            (Api::Marathon, List::Apps, Verb::ViewApps),
            (Api::Chronos, List::Jobs, Verb::ViewJobs),
            (Api::Chronos, List::Submissions, Verb::ViewJobs),
        ] {
            if context.request.policy.offers(context.request.caller, verb) {
                first.extend(schedulers(context, api).map(|framework| Source {
                    framework,
                    list,
                    offset: 0,
                }));
            }
        }
        let mut users = Users::default();
        let mut later = Vec::new();
        let replies = servers.ask(first.iter().map(Source::call).collect())?;
        for (source, reply) in first.into_iter().zip(replies) {
            let total = users.add(source, reply);
            if total > PAGE * PAGES_MAX {
                users.incomplete.insert(source.framework.name.to_string());
            }
            let offsets = (PAGE..total.min(PAGE * PAGES_MAX)).step_by(PAGE);
            later.extend(offsets.map(|offset| Source { offset, ..source }));
        }
        let replies = servers.ask(later.iter().map(Source::call).collect())?;
        for (source, reply) in later.into_iter().zip(replies) {
            users.add(source, reply);
        }
        Ok(users)
    }

    /// Adds the users in one reply. Returns the length of the scheduler's whole list.
    fn add(&mut self, source: Source<'_>, reply: &Result<Reply, String>) -> usize {
        let read = |reply: &Reply| Some((reply.total, reply.read::<Listed>().ok()?));
        let Some((total, listed)) = reply.as_ref().ok().and_then(read) else {
            self.incomplete.insert(source.framework.name.to_string());
            return 0;
        };
        let mut add = |secrets: Vec<String>, kind, name: &str, is_certificate| {
            for secret in secrets {
                self.by_secret.entry(secret).or_default().push(User {
                    kind,
                    name: name.to_owned(),
                    is_certificate,
                    framework_id: source.framework.id.to_string(),
                });
            }
        };
        for app in listed.apps {
            add(app.progress.secrets, "app", &app.id, false);
            add(app.progress.certificate_secrets, "app", &app.id, true);
        }
        for job in listed.jobs {
            add(job.secrets, "job", &job.name, false);
        }
        for submission in listed.submissions {
            let id = submission.id.to_string();
            add(submission.secrets, "submission", &id, false);
        }
        listed.total.or(total).unwrap_or(0)
    }

    /// The warning about schedulers that were not read, or an empty string.
    pub fn warning(&self) -> String {
        if self.incomplete.is_empty() {
            return String::new();
        }
        let names: Vec<&str> = self.incomplete.iter().map(String::as_str).collect();
        format!(
            "Not all apps and jobs of {} could be read, so a secret may have more users.",
            names.join(" and ")
        )
    }
}
