//! `tepui events`: the cluster's events in chronological order.

use crate::changes::Changes;
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::short;
use crate::list::{ListRequest, Listing, Page, Terms, path};
use crate::session::Session;
use crate::text::{Tone, day_clock, json_line, plain, toned};
use clap::Args;
use serde_json::value::RawValue;
use std::collections::HashSet;
use std::sync::Arc;
use tepui_api::model::{Event, EventKind};
use tepui_api::query::{LIMIT_MAX, natural};
use tepui_api::time::{DAY, Moment, clock_millis};

/// The number of events shown, unless `--limit` or `--since` is given.
const SHOWN: usize = 50;

/// Flags of `tepui events`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// Words to search for, or filter terms such as by:ana.
    words: Vec<String>,
    /// Keep printing new events as they happen.
    #[arg(short, long, alias = "watch", short_alias = 'w')]
    follow: bool,
    /// Only show events since this time, such as 1h, 14:05 or 2026-12-17T14:05Z (UTC).
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only show events before this time.
    #[arg(long, value_name = "TIME")]
    before: Option<String>,
    /// Only show events of this kind: master, agent, framework, task or operator.
    #[arg(long)]
    kind: Option<String>,
    /// Show at most this many of the newest events [default: 50, or all with --since].
    #[arg(short = 'n', long, value_name = "COUNT")]
    limit: Option<usize>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

/// Tracks the most recently printed events, since several can have the same timestamp.
#[derive(Default)]
struct Written {
    at: Option<Moment>,
    ids: HashSet<Arc<str>>,
    /// The position in the cluster's history that was read last.
    read: Option<String>,
}

/// Returns the upper time bound for events, from `--before`. A time of day that has not been
/// reached yet normally refers to yesterday. But if `--since` is a time earlier today, it refers to
/// later today. No event can be later than that, so this returns `None`.
fn end(flags: &Flags, now: Moment) -> Option<&String> {
    let clock = now.0 % DAY;
    let is_past = |text: &Option<String>| {
        let time = text.as_deref().and_then(clock_millis);
        time.map(|time| time <= clock)
    };
    let is_open = is_past(&flags.since) == Some(true) && is_past(&flags.before) == Some(false);
    if is_open { None } else { flags.before.as_ref() }
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let terms = Terms::of(&flags.words, &Listing::default())
        .with("since", ':', flags.since.as_ref())
        .with("until", ':', end(flags, session.now()))
        .with("kind", ':', flags.kind.as_ref());
    let all = flags.since.is_some();
    let limit = flags.limit.unwrap_or(if all { usize::MAX } else { SHOWN });
    let mut written = Written::default();
    write_new(session, terms.text(), limit, &mut written, flags.json)?;
    if !flags.follow {
        if written.at.is_none() && !flags.json {
            session.hint(format_args!("No events match: {}", plain(terms.text())));
        }
        return Ok(());
    }
    let mut changes = Changes::new(session, None);
    loop {
        session.around.out.flush()?;
        changes.at = written.read.take();
        changes.wait(session)?;
        let new = write_new(session, terms.text(), usize::MAX, &mut written, flags.json);
        if let Err(failure) = new {
            changes.excuse(session, failure)?;
        }
    }
}

/// Prints the events that have not been printed yet, oldest first.
fn write_new(
    session: &mut Session<'_, '_>,
    filter: &str,
    limit: usize,
    written: &mut Written,
    is_json: bool,
) -> Result<(), Failure> {
    let filter = match written.at {
        Some(at) => format!("{filter} since:{at}"),
        None => filter.to_string(),
    };
    let mut found: Vec<(Event, Box<RawValue>)> = Vec::new();
    let mut after = None;
    while found.len() < limit {
        let asked = ListRequest {
            filter: filter.trim(),
            sort: Some("-at"),
            limit: (limit - found.len()).min(LIMIT_MAX),
            after: after.as_deref(),
        };
        let body = session.get(&path("timeline", &asked))?;
        let page: Page<'_> = session.parsed(&body)?;
        for item in &page.items {
            found.push((session.parsed(item.get().as_bytes())?, (*item).to_owned()));
        }
        // Keep the position of the first page, which is the oldest response, so that no event is
        // missed.
        written.read = written.read.take().or(page.at);
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    found.retain(|(event, _)| !written.ids.contains(&event.id));
    found.sort_by(|(a, _), (b, _)| a.at.cmp(&b.at).then_with(|| natural(&a.id, &b.id)));
    for (event, json) in &found {
        if is_json {
            session.say(format_args!("{}", json_line(json.get())))?;
        } else {
            write_event(session, event)?;
        }
        if written.at != Some(event.at) {
            written.at = Some(event.at);
            written.ids.clear();
        }
        written.ids.insert(event.id.clone());
    }
    Ok(())
}

fn write_event(session: &mut Session<'_, '_>, event: &Event) -> Result<(), Failure> {
    let now = session.now();
    let at = day_clock(event.at, now);
    let at = toned(&at, Tone::Quiet, session.around.has_colour);
    let by = match &event.by {
        Some(by) if event.kind == EventKind::Operator => format!(" (by {})", short(by)),
        _ => String::new(),
    };
    let kind = event.kind.word();
    let text = session.shown(&event.text);
    session.say(format_args!("{at}  {kind:<9}  {text}{by}"))
}
