//! What each report was measured under. A new report ends with a table of its conditions.
//! Publishing moves that table into one file for all reports, and leaves the commit and command.

use crate::commands::Error;
use crate::csv::{self, Record};
use crate::markdown;
use std::path::Path;
use tepui_render::Table;

/// The header of the table at the end of a new report. The scripts' templates have it too.
pub(crate) const HEADER: [&str; 2] = ["measured under", ""];

pub(crate) const FILE: &str = "conditions.csv";
const COLUMNS: [&str; 7] = [
    "report",
    "commit",
    "command",
    "build",
    "host",
    "load",
    "isolation",
];

const DURATIONS: &str = "durations.csv";

/// The start of the last line of a published report.
const FOOTER: &str = "Measured at commit ";

/// The commit that a report states, in its table or in its last line.
pub(crate) fn commit_of(report: &str) -> Option<&str> {
    let rest = report.lines().rev().find_map(|line| {
        let in_table = line.strip_prefix("| commit | ");
        in_table.or_else(|| line.strip_prefix(FOOTER))
    })?;
    rest.split(' ').next()
}

/// Whether [`move_to_file`] has written the end of this report.
pub(crate) fn are_moved(report: &str) -> bool {
    report.lines().any(|line| line.starts_with(FOOTER))
}

/// Stores the conditions of a new report in `directory`, and returns the report without their
/// table. `None` if the report does not end with that table.
pub(crate) fn move_to_file(
    directory: &Path,
    name: &str,
    report: &str,
) -> Result<Option<String>, Error> {
    let Some((body, last)) = report.trim_end().rsplit_once("\n\n") else {
        return Ok(None);
    };
    let Some((_, rows)) = markdown::table(last).filter(|(header, _)| *header == HEADER) else {
        return Ok(None);
    };
    let mut record = Record::from([(String::from("report"), name.to_owned())]);
    for row in rows {
        record.insert(row[0].to_owned(), row[1..].join("|").replace('`', ""));
    }
    let stated = |key: &str| record.get(key).map_or("unknown", String::as_str);
    let footer = format!("{FOOTER}{} by `{}`.", stated("commit"), stated("command"));
    replace_row(&directory.join(FILE), &COLUMNS, record)?;
    Ok(Some(format!("{body}\n\n{footer}\n")))
}

/// The hosts that the published reports were measured on, each once.
pub(crate) fn hosts(directory: &Path) -> Vec<String> {
    let records = csv::read(&directory.join(FILE)).into_iter();
    let mut hosts: Vec<String> = records.filter_map(|mut row| row.remove("host")).collect();
    hosts.retain(|host| !host.is_empty());
    hosts.sort();
    hosts.dedup();
    hosts
}

/// Records how long a report took, including the builds that it started.
pub(crate) fn record_seconds(directory: &Path, name: &str, seconds: u64) -> Result<(), Error> {
    let record = Record::from([
        (String::from("report"), name.to_owned()),
        (String::from("seconds"), seconds.to_string()),
    ]);
    replace_row(&directory.join(DURATIONS), &["report", "seconds"], record)
}

/// How long a report took when it was last generated.
pub(crate) fn recorded_seconds(directory: &Path, name: &str) -> Option<u64> {
    let records = csv::read(&directory.join(DURATIONS));
    let is_wanted = |row: &&Record| row.get("report").is_some_and(|report| report == name);
    records.iter().find(is_wanted)?.get("seconds")?.parse().ok()
}

fn replace_row(file: &Path, columns: &[&str], new: Record) -> Result<(), Error> {
    let mut records = csv::read(file);
    records.retain(|row| row.get("report") != new.get("report"));
    records.push(new);
    records.sort_by_key(|row| row.get("report").cloned());
    let mut table = Table::new(columns);
    for mut record in records {
        table.row(
            columns
                .iter()
                .map(|key| record.remove(*key).unwrap_or_default()),
        );
    }
    csv::write(file, &table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_published_report_keeps_only_its_commit_and_its_command() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let new = |host: &str| {
            format!(
                "# A\n\nText.\n\n| measured under |  |\n|---|---|\n| commit | abc |\n\
                 | command | `a -b` |\n| host | {host} |\n"
            )
        };
        move_to_file(directory, "a", &new("earlier")).unwrap();
        move_to_file(directory, "b", &new("x, 2 cores")).unwrap();
        let published = move_to_file(directory, "a", &new("x, 2 cores"));
        let published = published.unwrap().unwrap();
        assert_eq!(
            published,
            "# A\n\nText.\n\nMeasured at commit abc by `a -b`.\n"
        );
        assert_eq!(commit_of(&published), Some("abc"));
        assert_eq!(commit_of(&new("x")), Some("abc"));
        assert_eq!(hosts(directory), ["x, 2 cores"]);
        assert_eq!(move_to_file(directory, "a", &published).unwrap(), None);
    }
}
