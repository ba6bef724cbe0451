//! `tepui risks`: what the loss of each host, rack and zone would do.

use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::{Tone, json_line, plain, toned};
use clap::Args;
use tepui_api::risks::{RiskRow, Risks};
use tepui_core::words::some_of;

/// Flags of `tepui risks`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// Show only this host, or a rack or zone such as rack=r1.
    #[arg(value_name = "HOST")]
    name: Option<String>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let body = session.get("risks")?;
    let risks: Risks = session.parsed(&body)?;
    if risks.checked_at.is_none() {
        return Err(Failure::new(
            code::FAILED,
            plain(&risks.summary).into_owned(),
        ));
    }
    let Some(name) = &flags.name else {
        return match flags.json {
            true => say_json(session, &risks),
            false => say_all(session, &risks),
        };
    };
    let rows = || risks.items.iter();
    let found = rows().find(|row| row.selector == *name);
    let Some(row) = found.or_else(|| rows().find(|row| row.name == *name)) else {
        let known = some_of(rows().map(|row| &row.selector));
        let text = format!("there is no reachable host, rack or zone {name}: there are {known}");
        return Err(Failure::missing(plain(&text).into_owned()));
    };
    match flags.json {
        true => say_json(session, row),
        false => say_row(session, row),
    }
}

fn say_json(session: &mut Session<'_, '_>, value: &impl serde::Serialize) -> Result<(), Failure> {
    let json = serde_json::to_string(value).unwrap_or_default();
    session.say(format_args!("{}", json_line(&json)))
}

fn say_all(session: &mut Session<'_, '_>, risks: &Risks) -> Result<(), Failure> {
    session.say(format_args!("{}", plain(&risks.summary)))?;
    let (harmless, others): (Vec<_>, Vec<_>) =
        risks.items.iter().partition(|row| row.findings.is_empty());
    for row in others {
        session.say(format_args!(""))?;
        say_row(session, row)?;
    }
    session.say(format_args!(""))?;
    if !harmless.is_empty() {
        let names = some_of(harmless.iter().map(|row| &row.selector));
        let names = plain(&names);
        session.say(format_args!("Without consequences: {names}."))?;
    }
    session.say(format_args!("Assumed: {}", plain(&risks.assumed.join(" "))))
}

fn say_row(session: &mut Session<'_, '_>, row: &RiskRow) -> Result<(), Failure> {
    let title = format!("If {} {} dies:", plain(&row.kind), plain(&row.name));
    let title = toned(&title, Tone::Strong, session.around.has_colour);
    session.say(format_args!("{title}"))?;
    if row.findings.is_empty() {
        let text = "All domains keep answering, the cluster has a leader, and no data is lost.";
        return session.say(format_args!("  {text}"));
    }
    for finding in &row.findings {
        session.say(format_args!("  {}", plain(&finding.text)))?;
        session.say(format_args!("    Remedy: {}", plain(&finding.remedy)))?;
    }
    Ok(())
}
