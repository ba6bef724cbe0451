//! The commands for the cluster network, the load balancers, domains and certificates. The app
//! scheduler stores all of these.

pub mod acme;
pub mod balancer;
pub mod domains;
pub mod network;

use super::steps::failed;
use crate::failure::Failure;
use crate::list::span;
use crate::session::Session;
use crate::table::{Cell, Head, Table};
use crate::text::{json_line, plain};
use clap::Args;
use serde::Serialize;
use std::time::Duration;
use tepui_api::schedulers::{AppsWithAlerts, RoutingAlert};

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

/// The scheduler's current alerts, as far as the caller may see them.
fn alerts(session: &mut Session<'_, '_>) -> Result<Vec<RoutingAlert>, Failure> {
    // Only a list that is filtered by status has alerts.
    let list: AppsWithAlerts = session.view("apps?status=degraded&limit=1")?;
    Ok(list.routing_alerts)
}

pub(super) fn write_json(
    session: &mut Session<'_, '_>,
    value: &impl Serialize,
) -> Result<(), Failure> {
    let json = serde_json::to_string(value).expect("plain data");
    session.say(format_args!("{}", json_line(&json)))
}

/// Writes a table at its full width, since a truncated name or address would be useless.
pub(super) fn write_table<const N: usize>(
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
pub(super) fn write_problems(
    session: &mut Session<'_, '_>,
    problems: &[String],
) -> Result<(), Failure> {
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
