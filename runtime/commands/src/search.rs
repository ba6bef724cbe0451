//! `tepui search`: lists all objects in the cluster that match a search text, grouped by their
//! kind.

use crate::contexts::To;
use crate::failure::Failure;
use crate::list::{Format, Kind, write_rows};
use crate::session::{Session, encoded};
use crate::show::{agents, frameworks, tasks};
use crate::text::{Tone, command, json_line, plain, toned};
use clap::Args;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use tepui_api::view::{List, Search};

/// Flags of `tepui search`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// Full or partial names, IDs, hosts, addresses, ports, labels or roles, or filter terms such
    /// as port:31002.
    #[arg(required = true)]
    words: Vec<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

/// The lists of a search response, with their items as raw JSON.
#[derive(Debug, Deserialize)]
struct Raw<'a> {
    #[serde(borrow)]
    tasks: Items<'a>,
    #[serde(borrow)]
    agents: Items<'a>,
    #[serde(borrow)]
    frameworks: Items<'a>,
}

#[derive(Debug, Deserialize)]
struct Items<'a> {
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let words = flags.words.join(" ");
    let body = session.get(&format!("search?q={}", encoded(&words)))?;
    let found: Search = session.parsed(&body)?;
    if found.total() == 0 && !found.unchecked.is_empty() {
        let why = plain(&found.unchecked.join(" ")).into_owned();
        let text = format!(
            "cannot tell whether anything matches {}. {why}",
            plain(&words)
        );
        return Err(Failure::new(crate::failure::code::FAILED, text));
    }
    for why in &found.unchecked {
        session.hint(format_args!("{}", plain(why)));
    }
    if found.total() == 0 {
        return Err(Failure::missing(format!(
            "nothing matches {}",
            plain(&words)
        )));
    }
    if flags.json {
        let raw: Raw<'_> = session.parsed(&body)?;
        let lists = [&raw.tasks, &raw.agents, &raw.frameworks];
        for item in lists.iter().flat_map(|list| &list.items) {
            session.say(format_args!("{}", json_line(item.get())))?;
        }
        for role in &found.roles {
            let role = serde_json::to_string(&BTreeMap::from([("role", role)]));
            session.say(format_args!("{}", json_line(&role.unwrap_or_default())))?;
        }
        for one in &found.scheduled {
            let json = serde_json::to_string(one).unwrap_or_default();
            session.say(format_args!("{}", json_line(&json)))?;
        }
        return Ok(());
    }
    if !found.scheduled.is_empty() {
        title(session, "apps and jobs", found.scheduled.len())?;
        for one in &found.scheduled {
            let line = session.shown(&format!("{} {}  {}", one.kind, one.name, one.status));
            session.say(format_args!("{line}"))?;
        }
    }
    section(session, tasks::KIND, &found.tasks, &words)?;
    section(session, agents::KIND, &found.agents, &words)?;
    section(session, frameworks::KIND, &found.frameworks, &words)?;
    if !found.roles.is_empty() {
        title(session, "roles", found.roles.len())?;
        for role in &found.roles {
            let role = session.shown(role);
            session.say(format_args!("{role}"))?;
        }
    }
    Ok(())
}

fn title(session: &mut Session<'_, '_>, things: &str, total: usize) -> Result<(), Failure> {
    let title = format!("{things} ({total})");
    let title = toned(&title, Tone::Strong, session.around.has_colour);
    session.say(format_args!("{title}"))
}

fn section<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    kind: &Kind<R>,
    found: &List<R>,
    words: &str,
) -> Result<(), Failure> {
    if found.total == 0 {
        return Ok(());
    }
    title(session, kind.things, found.total)?;
    write_rows(session, kind, Format::Table, &found.items)?;
    if found.total > found.items.len() {
        let all = command(&[kind.path, words]);
        session.hint(format_args!("All {}: {all}", found.total));
    }
    Ok(())
}
