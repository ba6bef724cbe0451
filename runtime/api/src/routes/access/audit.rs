//! The audit log. Each server logs only the requests that it handled, so the handler merges their
//! logs.

use super::{Servers, filter_words, schedulers};
use crate::answer::{Context, Refusal, ServerCall, ServerKind, Stop};
use crate::query::contains;
use crate::schedulers::{Api, Call, Reply, with_query};
use crate::time::{Moment, parse_span};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const PATH: &str = "/security/audit";

/// The default and the maximum number of lines in a response.
const LINES: usize = 100;
const LINES_MAX: usize = 1000;

/// The fields of a line of the audit log. Agents and schedulers are not trusted, so all are
/// plain strings.
#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "AuditLine"))]
#[serde(default)]
pub struct Line {
    /// The address of the server whose log has the line.
    pub server: String,
    /// Milliseconds since the Unix epoch.
    pub time: u64,
    pub principal: String,
    pub address: String,
    pub request: String,
    pub action: String,
    pub object: String,
    pub status: u16,
    pub refusal: Option<String>,
}

impl Line {
    #[must_use]
    pub const fn at(&self) -> Moment {
        Moment(self.time)
    }

    #[must_use]
    pub fn target(&self) -> &str {
        match self.object.as_str() {
            "" | "the cluster" => &self.request,
            object => object,
        }
    }

    fn has(&self, word: &str) -> bool {
        let fields = [&self.action, &self.object, &self.request, &self.address];
        fields.iter().any(|field| contains(field, word))
    }
}

/// The merged audit logs of the servers.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AuditLog {
    /// The newest lines, starting with the newest.
    pub items: Vec<Line>,
    /// Whether older lines match too.
    pub has_more: bool,
    /// The servers whose log could not be read.
    pub unread: Vec<String>,
}

struct Server {
    kind: ServerKind,
    /// Whether there may be no such server, so that its failure is no problem.
    is_guess: bool,
}

pub fn list(context: &Context<'_>) -> Result<AuditLog, Stop> {
    let form = &context.parameters;
    let words = filter_words(context).to_lowercase();
    let only_refused = !form.get("refused").is_empty();
    let limit = form.get("limit").parse().unwrap_or(LINES).min(LINES_MAX);
    // Servers cannot filter by words or refusals, so they must then send all their lines.
    let server_limit = match words.is_empty() && !only_refused {
        true => (limit + 1).to_string(),
        false => String::new(),
    };
    let query = [
        ("principal", form.get("principal").trim()),
        ("since", &since(context)?),
        ("limit", &server_limit),
    ];
    let path = with_query(PATH, &query);
    let sources = sources(context)?;
    let servers = &mut Servers::new(context);
    let calls = sources.iter().map(|(address, server)| ServerCall {
        kind: server.kind,
        address: address.clone(),
        call: Call::get(path.clone()),
        is_optional: true,
    });
    let replies = servers.ask(calls.collect())?;
    let mut view = AuditLog::default();
    for ((address, server), reply) in sources.iter().zip(replies) {
        let read = |reply: &Reply| reply.read::<Vec<Line>>().ok();
        let Some(lines) = reply.as_ref().ok().and_then(read) else {
            if !server.is_guess {
                view.unread.push(address.clone());
            }
            continue;
        };
        for mut line in lines.into_iter().rev() {
            let is_wanted = line.refusal.is_some() || !only_refused;
            if is_wanted && words.split_whitespace().all(|word| line.has(word)) {
                line.server.clone_from(address);
                view.items.push(line);
            }
        }
    }
    view.items.sort_by_key(|line| Reverse(line.time));
    view.has_more = view.items.len() > limit;
    view.items.truncate(limit);
    Ok(view)
}

/// The parameter `since` in milliseconds since the Unix epoch, or an empty string.
fn since(context: &Context<'_>) -> Result<String, Refusal> {
    let text = context.parameters.get("since").trim();
    if text.is_empty() {
        return Ok(String::new());
    }
    let now = context.request.now;
    let ago = parse_span(text).map(|millis| Moment(now.0.saturating_sub(millis)));
    match ago.or_else(|| Moment::parse(text)) {
        Some(Moment(millis)) => Ok(millis.to_string()),
        None => Err(Refusal::Invalid(format!(
            "The time {text} is invalid. Write it as 1h or 2026-12-17T14:05Z."
        ))),
    }
}

/// The servers whose logs the request asks for, by address.
fn sources(context: &Context<'_>) -> Result<BTreeMap<String, Server>, Refusal> {
    let cluster = context.cluster;
    let known = |kind| Server {
        kind,
        is_guess: false,
    };
    let mut sources = BTreeMap::new();
    let name = context.parameters.get("agent").trim();
    if !name.is_empty() {
        for agent in cluster.agents().values() {
            let own = cluster.name(&agent.id);
            if [own, &agent.id, &agent.hostname, &agent.address]
                .iter()
                .any(|one| ***one == *name)
            {
                sources.insert(agent.address.to_string(), known(ServerKind::Agent));
                return Ok(sources);
            }
        }
        let next = String::from("Use a name from the list of agents.");
        return Err(Refusal::NotFound(
            format!("There is no agent {name}."),
            next,
        ));
    }
    let frameworks = schedulers(context, Api::Marathon).chain(schedulers(context, Api::Chronos));
    for leader in frameworks.filter_map(|framework| framework.address()) {
        sources.insert(leader.to_owned(), known(ServerKind::Scheduler));
        // Without certificates, a guessed address could belong to any program.
        if !cluster.about.is_secure {
            continue;
        }
        // Instances that led earlier have lines too. They usually run on the masters' hosts.
        let port = leader.rsplit(':').next().unwrap_or_default();
        for master in &*cluster.masters {
            if let Some((host, _)) = master.address.rsplit_once(':') {
                sources.entry(format!("{host}:{port}")).or_insert(Server {
                    kind: ServerKind::Scheduler,
                    is_guess: true,
                });
            }
        }
    }
    for master in &*cluster.masters {
        sources.insert(master.address.to_string(), known(ServerKind::Master));
    }
    Ok(sources)
}
