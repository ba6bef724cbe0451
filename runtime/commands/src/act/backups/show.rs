//! `tepui backups` without a subcommand: what a total loss would lose now.

use super::super::volumes::backups::{Backup, Backups};
use crate::failure::Failure;
use crate::session::Session;
use crate::table::{Cell, Head, Table};
use crate::text::{Tone, bytes, counted, json_line};
use std::collections::BTreeMap;
use tepui_api::schedulers::network::BackupPlace;
use tepui_api::time::{Moment, span};
use tepui_security::api::some_of;

pub(super) fn hint_at_unscheduled(session: &mut Session<'_, '_>, place: &BackupPlace) {
    if !place.unscheduled.is_empty() && !place.read_only {
        let text = format!(
            "No schedule backs up {}: add `backup: daily`.",
            some_of(&place.unscheduled)
        );
        session.hint(format_args!("{}", session.shown(&text)));
    }
}

/// The lines about the restore of all volumes, while that runs.
fn recovery(place: &BackupPlace) -> Vec<String> {
    let mut lines = Vec::new();
    let volumes = counted(place.restoring.len(), "volumes");
    if place.missing_hosts > 0 {
        lines.push(format!(
            "The restore of {volumes} waits for {} to join. `tepui backups continue` starts it \
             now.",
            counted(place.missing_hosts as usize, "more agents")
        ));
    } else if !place.restoring.is_empty() {
        lines.push(format!(
            "Restoring {volumes}. `tepui operations` shows each one."
        ));
    }
    for pending in &place.restoring {
        let failure = pending.failure.iter();
        lines.extend(failure.map(|why| format!("{} is not restored yet: {why}", pending.name)));
    }
    lines
}

/// The name, the age, the size and the time of the last reading of each part.
fn rows(place: &BackupPlace, backups: &[Backup], now: Moment) -> Vec<[String; 4]> {
    let age = |at: Option<Moment>| at.map_or(String::from("never"), |at| span(now.since(at)));
    let saved = age(place.state_saved_at);
    // The masters read each state back after they have saved it.
    let mut rows = vec![[
        "(the cluster's state)".into(),
        saved.clone(),
        "-".into(),
        saved,
    ]];
    let mut newest: BTreeMap<&str, &Backup> = BTreeMap::new();
    for backup in backups {
        if backup.repository.is_some() && ["available", "unknown"].contains(&&*backup.state) {
            let known = newest.entry(backup.owner()).or_insert(backup);
            if backup.taken_at > known.taken_at {
                *known = backup;
            }
        }
    }
    rows.extend(newest.into_iter().map(|(name, backup)| {
        let size = match backup.bytes {
            0 => String::from("-"),
            size => bytes(size),
        };
        [
            name.into(),
            age(Some(backup.taken_at)),
            size,
            age(backup.verified_at),
        ]
    }));
    rows
}

pub(super) fn write(
    session: &mut Session<'_, '_>,
    place: &BackupPlace,
    as_json: bool,
) -> Result<(), Failure> {
    if as_json {
        let json = serde_json::to_string(place).expect("plain data");
        return session.say(format_args!("{}", json_line(&json)));
    }
    let Some(url) = &place.url else {
        return session.say(format_args!(
            "Backups stay inside the cluster, and its state is not saved. `tepui backups enable` \
             names a place outside."
        ));
    };
    let all = Backups::list(session, "")?;
    let mut lines = recovery(place);
    lines.push(match place.read_only {
        true => format!("This trial cluster only reads the backups in {url}."),
        false => format!("Backups go to {url}."),
    });
    let failure = place.failure.iter();
    lines.extend(failure.map(|why| format!("The cluster's state cannot be saved, because {why}.")));
    for status in &all.volumes {
        let owner = status.volume.as_ref().unwrap_or(&status.app_id);
        let failure = status.failure.iter();
        lines.extend(failure.map(|why| format!("The last backup of {owner} failed: {why}.")));
    }
    for line in &lines {
        session.say(format_args!("{}", session.shown(line)))?;
    }
    let head = |title| Head {
        title,
        is_number: title != "PART",
    };
    let heads = ["PART", "NEWEST", "SIZE", "VERIFIED"].map(head).to_vec();
    let mut table = Table::new(heads, None, session.around.has_colour);
    let rows = rows(place, &all.backups, session.now()).into_iter();
    let cells = rows.map(|row| row.map(|text| Cell::new(text, Tone::Plain)).to_vec());
    table.write(session.around.out, cells.collect())?;
    hint_at_unscheduled(session, place);
    Ok(())
}
