//! Finds the apps, jobs and unfinished submissions that use each secret.

use super::{Servers, schedulers};
use crate::answer::{Context, ServerCall, ServerKind, Stop};
use crate::link;
use crate::rights::Verb;
use crate::schedulers::secrets::{ListSecretUses, SecretUse, SecretUses, UserKind};
use crate::schedulers::{Api, Call, Reply};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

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

impl Users {
    /// Reads the apps and jobs that the caller may see. A scheduler's failure is only noted, so
    /// that secrets can be managed while a scheduler is down.
    pub fn read(context: &Context<'_>, servers: &mut Servers<'_>) -> Result<Users, Stop> {
        let mut frameworks = Vec::new();
        for (api, verb) in [
            (Api::Marathon, Verb::ViewApps),
            (Api::Chronos, Verb::ViewJobs),
        ] {
            if context.request.policy.offers(context.request.caller, verb) {
                frameworks.extend(schedulers(context, api));
            }
        }
        let calls = frameworks.iter().map(|framework| ServerCall {
            kind: ServerKind::Scheduler,
            address: framework.address().unwrap_or_default().to_owned(),
            call: Call::question(&ListSecretUses),
            is_optional: true,
        });
        let replies = servers.ask(calls.collect())?;
        let mut users = Users::default();
        for (framework, reply) in frameworks.into_iter().zip(replies) {
            let answer = reply.as_ref().ok().map(Reply::read::<SecretUses>);
            let is_complete = match answer {
                Some(Ok(answer)) => {
                    users.add(&framework.id, answer.uses);
                    answer.is_complete
                }
                _ => false,
            };
            if !is_complete {
                users.incomplete.insert(framework.name.to_string());
            }
        }
        Ok(users)
    }

    fn add(&mut self, framework_id: &str, uses: Vec<SecretUse>) {
        for one in uses {
            self.by_secret.entry(one.secret).or_default().push(User {
                kind: match one.kind {
                    UserKind::App => "app",
                    UserKind::Job => "job",
                    UserKind::Submission => "submission",
                },
                name: one.name,
                is_certificate: one.is_certificate,
                framework_id: framework_id.to_owned(),
            });
        }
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
