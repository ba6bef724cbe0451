use super::or_dash;
use crate::contexts::To;
use crate::failure::Failure;
use crate::leader;
use crate::list::{Column, Format, Kind, Terms, list, number, text, wide, write_rows};
use crate::session::Session;
use crate::short::Short;
use crate::table::Cell;
use crate::text::{Tone, count, json_line, percent};
use clap::Args;
use tepui_api::view::{MasterRow, Masters};

/// Flags of `tepui masters`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    #[command(flatten)]
    pub short: Short,
    #[command(flatten)]
    pub to: To,
}

const COLUMNS: &[Column<MasterRow>] = &[
    text("MASTER", |row, _| (&*row.master.id).into()),
    text("STATE", |row, _| state(row)),
    number("POSITION", |row, _| count(row.master.position).into()),
    number("BEHIND", |row, _| match row.behind {
        _ if row.master.leads => "-".into(),
        behind => count(behind).into(),
    }),
    number("FSYNC P99", |row, _| {
        or_dash(row.master.fsync_p99_ms, |millis| format!("{millis:.1}ms"))
    }),
    wide(number("DISK", |row, _| {
        or_dash(row.master.disk_used, |used| percent(used, 1.0))
    })),
    text("ADDRESS", |row, _| (&*row.master.address).into()),
    text("RELEASE", |row, _| super::release(row.release.as_ref())),
    text("HOST", |row, _| row.shown().into()),
];

const KIND: &Kind<MasterRow> = &Kind {
    path: "masters",
    things: "masters",
    columns: COLUMNS,
    name: |row| &row.master.id,
};

fn state(row: &MasterRow) -> Cell {
    let master = &row.master;
    let tone = if !master.answers {
        Tone::Bad
    } else if master.votes {
        Tone::Plain
    } else {
        Tone::Coming
    };
    Cell::new(row.state(), tone)
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let listing = flags.short.listing();
    let format = flags.short.output.format();
    let masters: Masters = session.view("masters")?;
    let has_leader = masters.items.iter().any(|row| row.master.leads);
    // Only the leader tracks the state of all masters. If there is no leader, query each master
    // directly.
    if !has_leader
        && !listing.watch
        && let Some(absence) = leader::overview(session)?.absence
    {
        let rows = absence.masters.items;
        if format == Format::Json {
            for row in &rows {
                let json = serde_json::to_string(row).unwrap_or_default();
                session.say(format_args!("{}", json_line(&json)))?;
            }
        } else {
            write_rows(session, KIND, format, &rows)?;
        }
        return Err(absence.failure);
    }
    list(session, KIND, &listing, &Terms::default())?;
    if matches!(format, Format::Json | Format::Name) {
        return Ok(());
    }
    let masters: Masters = session.view("masters")?;
    let voting = masters.items.iter().filter(|row| row.master.votes).count();
    session.say(format_args!("{} of {voting} may fail", masters.may_fail))
}
