//! `tepui audit`. Each server logs only the requests that it handled, so the command merges their
//! logs.

use super::{Asking, masters};
use crate::act::agents::named;
use crate::credentials::{self, refusal};
use crate::failure::{Failure, code};
use crate::session::{Session, encoded};
use crate::text::day_clock;
use clap::Args;
use serde::Serialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use tepui_api::schedulers::Rows;
use tepui_api::time::{Moment, parse_span};
use tepui_api::view::{AgentDetail, FrameworkDetail};
use tepui_process::access::{AUDIT, AuditLine};
use tepui_process::http::client::Expect;
use tepui_process::net::address;
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tepui audit --principal ci --since 1h
  tepui audit --refused /shop/cart
  tepui audit --agent 10.0.0.7")]
pub struct Flags {
    /// Only show entries with all of these words in their action, object, request or address.
    words: Vec<String>,
    /// Only show entries of this principal.
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
    /// Only show entries since this time, such as 1h or 2026-12-17T14:05Z.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only show refused requests.
    #[arg(long, visible_alias = "denied")]
    refused: bool,
    /// Read this agent's log instead of those of the masters and schedulers. Agents log `tepui
    /// exec`.
    #[arg(long, value_name = "AGENT")]
    agent: Option<String>,
    /// Show at most this many of the newest entries [default: 50, or all with --since]. Each server
    /// returns at most 10,000.
    #[arg(short = 'n', long, value_name = "COUNT")]
    limit: Option<usize>,
    #[command(flatten)]
    pub(super) asking: Asking,
}

#[derive(Serialize)]
struct Line {
    server: String,
    #[serde(flatten)]
    line: AuditLine,
}

/// The servers to query, by address. Each has its kind, and a flag that is false if its address is
/// only a guess.
type Servers = BTreeMap<String, (Expect, bool)>;

impl Flags {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let now = session.now();
        let limit = self.limit.or(self.since.is_none().then_some(50));
        let path = self.path(now, limit)?;
        let servers = self.servers(session)?;
        let answers = credentials::wait(async {
            let mut asking = JoinSet::new();
            for (server, (expect, exists)) in servers {
                let path = path.clone();
                asking.spawn_boxed(async move { (read(&expect, &server, &path).await, exists) });
            }
            asking.join_all().await
        })?;
        let mut lines = Vec::new();
        let mut failures = Vec::new();
        for answer in answers {
            match answer {
                (Ok(some), _) => lines.extend(some.into_iter().filter(|one| self.wants(&one.line))),
                (Err(failure), true) if failure.code == code::REFUSED => return Err(failure),
                (Err(failure), true) => failures.push(failure.message),
                (Err(_), false) => {}
            }
        }
        lines.sort_by_key(|one| one.line.time);
        let lines = &lines[lines.len().saturating_sub(limit.unwrap_or(usize::MAX))..];
        let titles = [
            "TIME",
            "PRINCIPAL",
            "FROM",
            "ACTION",
            "OBJECT",
            "STATUS",
            "WHY",
        ];
        self.asking
            .list(session, lines, titles, |Line { line, .. }| {
                let or =
                    |text: &str, other: &str| if text.is_empty() { other } else { text }.into();
                [
                    day_clock(Moment(line.time.unsigned_abs()), now),
                    or(&line.principal, "-"),
                    line.address.to_string(),
                    or(&line.action, "-"),
                    match &*line.object {
                        "" | "the cluster" => line.request.clone(),
                        object => object.to_owned(),
                    },
                    line.status.to_string(),
                    line.refusal.clone().unwrap_or_default(),
                ]
            })?;
        if failures.is_empty() {
            return Ok(());
        }
        session.around.out.flush()?;
        let text = format!("lines may be missing: {}", failures.join("; "));
        Err(Failure::new(code::FAILED, text))
    }

    fn path(&self, now: Moment, limit: Option<usize>) -> Result<String, Failure> {
        let mut query = Vec::new();
        if let Some(text) = &self.since {
            let ago = parse_span(text).map(|millis| Moment(now.0.saturating_sub(millis)));
            let wrong = || Failure::usage("--since: write a time as 1h or 2026-12-17T14:05Z");
            let since = ago.or_else(|| Moment::parse(text)).ok_or_else(wrong)?;
            query.push(format!("since={}", since.0));
        }
        let principal = self.principal.as_deref().map(encoded);
        query.extend(principal.map(|name| format!("principal={name}")));
        // Pass the limit to the server only if the client does no filtering. Search words and
        // --refused are applied in the client, before the limit.
        if self.words.is_empty() && !self.refused {
            query.extend(limit.map(|limit| format!("limit={limit}")));
        }
        Ok(format!("{AUDIT}?{}", query.join("&")))
    }

    fn wants(&self, line: &AuditLine) -> bool {
        let address = line.address.to_string();
        let texts = [&line.action, &line.object, &line.request, &address];
        let has = |word: &String| texts.iter().any(|text| text.contains(word));
        self.words.iter().all(has) && (line.refusal.is_some() || !self.refused)
    }

    fn servers(&self, session: &mut Session<'_, '_>) -> Result<Servers, Failure> {
        if let Some(name) = &self.agent {
            let path = format!("agents/{}", encoded(&named(session, name)?.agent_id));
            let address = session.view::<AgentDetail>(&path)?.address.to_string();
            return Ok(Servers::from([(address, (Expect::Agent, true))]));
        }
        let masters = masters(session)?;
        let mut servers = Servers::new();
        for leader in schedulers(session) {
            // Scheduler instances that led earlier have log entries too. Guess their addresses,
            // since schedulers usually run on the masters' hosts.
            let port = leader.rsplit(':').next().unwrap_or_default();
            for (host, _) in masters.iter().filter_map(|one| one.rsplit_once(':')) {
                let guess = (Expect::Scheduler, false);
                servers.entry(format!("{host}:{port}")).or_insert(guess);
            }
            servers.insert(leader, (Expect::Scheduler, true));
        }
        servers.extend(masters.into_iter().map(|one| (one, (Expect::Master, true))));
        Ok(servers)
    }
}

/// The addresses of the leading schedulers of apps and jobs.
fn schedulers(session: &mut Session<'_, '_>) -> Vec<String> {
    let mut ids = Vec::new();
    for list in ["apps", "jobs"] {
        match session.view::<Rows<IgnoredAny>>(&format!("{list}?limit=1")) {
            Ok(Rows { scheduler, .. }) => {
                ids.push(scheduler.framework_id);
                ids.extend(scheduler.others.into_iter().map(|(id, _)| id));
            }
            Err(failure) if matches!(failure.code, code::MISSING | code::REFUSED) => {}
            Err(Failure { message, .. }) => {
                session.hint(format_args!("The lines of {list} are missing: {message}"));
            }
        }
    }
    let place = |id: &String| {
        let found = session.view::<FrameworkDetail>(&format!("frameworks/{}", encoded(id)));
        address::parse(&found.ok()?.webui_url).ok()
    };
    ids.iter().filter_map(place).collect()
}

async fn read(expect: &Expect, server: &str, path: &str) -> Result<Vec<Line>, Failure> {
    let failed = |text: String| Failure::new(code::FAILED, text);
    let answer = expect.get(server, path).await;
    let answer = answer.map_err(|error| failed(error.to_string()))?;
    if let Some(refused) = refusal(server, answer.status.as_u16(), &answer.body) {
        return Err(Failure::new(refused.code, refused.message));
    }
    let lines = serde_json::from_slice::<Vec<AuditLine>>(&answer.body)
        .map_err(|_| failed(format!("{server} returned {}", answer.status)))?;
    let with_server = |line| Line {
        server: server.to_owned(),
        line,
    };
    Ok(lines.into_iter().map(with_server).collect())
}
