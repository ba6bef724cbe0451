//! The commands for the cluster network, the load balancers, domains and certificates. The app
//! scheduler stores all of these.

pub mod acme;
pub mod balancer;
pub mod domains;
pub mod network;

use super::Consent;
use super::service::{Service, consents, failed};
use crate::failure::{Failure, code};
use crate::list::span;
use crate::session::Session;
use crate::table::{Cell, Head, Table};
use crate::text::{json_line, plain};
use clap::Args;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tepui_api::act::Preview;
use tepui_api::schedulers::{AppsWithAlerts, RoutingAlert};
use tepui_api::view::AgentRow;
use tepui_security::api::some_of;

/// The first release whose agents run the cluster network and load balancers.
const FIRST_RELEASE: [u32; 2] = [0, 3];

/// Flags that limit the wait for hosts.
#[derive(Clone, Copy, Debug, Args)]
#[command(next_help_heading = "Change")]
struct HostWait {
    /// Return as soon as the scheduler has stored the change.
    #[arg(long)]
    no_wait: bool,
    /// Stop waiting after this time and exit with code 124. The change stays in effect.
    #[arg(long, value_name = "TIME", value_parser = span, default_value = "1m")]
    timeout: Duration,
}

/// Reads one of the scheduler's routes that earlier releases do not have.
pub(crate) fn read<T: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    path: &str,
) -> Result<T, Failure> {
    match service.get(session, path) {
        Err(failure) if failure.code == code::MISSING => Err(failed(format!(
            "the app scheduler has no route {path}: upgrade all masters and schedulers first"
        ))),
        result => result,
    }
}

/// The scheduler's current alerts, as far as the caller may see them.
fn alerts(session: &mut Session<'_, '_>) -> Result<Vec<RoutingAlert>, Failure> {
    // Only a list that is filtered by status has alerts.
    let list: AppsWithAlerts = session.view("apps?status=degraded&limit=1")?;
    Ok(list.routing_alerts)
}

/// Like [`consents`] for a change that interrupts nothing: only a protected context prompts.
fn consents_to_addition(
    session: &mut Session<'_, '_>,
    preview: &Preview,
    consent: Consent,
) -> Result<bool, Failure> {
    if consent.dry_run || session.target.is_protected {
        consents(session, preview, consent)
    } else {
        Ok(true)
    }
}

fn preview(title: String, effects: &[&str]) -> Preview {
    Preview {
        title,
        effects: effects.iter().map(ToString::to_string).collect(),
        ..Preview::default()
    }
}

fn is_too_old(version: &str) -> bool {
    let numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
    numbers.lt(FIRST_RELEASE)
}

/// Fails if one of these agents runs a release that would ignore `feature`.
fn refuse_older(agents: &[AgentRow], feature: &str) -> Result<(), Failure> {
    let mut older = Vec::new();
    for agent in agents {
        if let Some(release) = &agent.release
            && is_too_old(&release.version)
        {
            older.push(format!("{} ({})", agent.hostname, release.version));
        }
    }
    if older.is_empty() {
        return Ok(());
    }
    Err(failed(format!(
        "nothing was changed: {feature} needs release 0.3.0 or later. Upgrade the agent on {}",
        some_of(&older)
    )))
}

fn write_json(session: &mut Session<'_, '_>, value: &impl Serialize) -> Result<(), Failure> {
    let json = serde_json::to_string(value).expect("plain data");
    session.say(format_args!("{}", json_line(&json)))
}

/// Writes a table at its full width, since a truncated name or address would be useless.
fn write_table<const N: usize>(
    session: &mut Session<'_, '_>,
    titles: [&'static str; N],
    rows: impl Iterator<Item = [Cell; N]>,
) -> Result<(), Failure> {
    let is_number = false;
    let heads = titles.map(|title| Head { title, is_number });
    let mut table = Table::new(heads.into(), None, session.around.has_colour);
    Ok(table.write(session.around.out, rows.map(Vec::from).collect())?)
}

/// Writes problems below a table, in full, because each ends with its fix.
fn write_problems(session: &mut Session<'_, '_>, problems: &[String]) -> Result<(), Failure> {
    for problem in problems {
        session.say(format_args!("! {}", plain(problem)))?;
    }
    Ok(())
}

/// A failure with one problem on each line after `summary`.
fn failed_with(summary: &str, problems: &[String]) -> Failure {
    let mut failure = failed(summary);
    for problem in problems {
        failure.message += &format!("\n  {}", plain(problem));
    }
    failure
}

#[test]
fn releases_are_compared_by_number() {
    let versions = ["0.1.0", "0.2.9", "0.3.0", "0.10.0", "1.0.0"];
    assert_eq!(versions.map(is_too_old), [true, true, false, false, false]);
}
