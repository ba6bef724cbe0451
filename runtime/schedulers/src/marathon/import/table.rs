//! Formats the table that `tepui import` prints.

use std::fmt::Write;

/// The maximum width of the name column. Longer names do not widen it.
const NAME_WIDTH_MAX: usize = 60;

/// The result of importing one definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Created,
    Resumed,
    Exists,
    Refused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub kind: &'static str,
    pub name: String,
    pub verdict: Verdict,
    pub note: String,
}

impl Row {
    pub fn new(kind: &'static str, name: &str, verdict: Verdict, note: impl Into<String>) -> Row {
        // These strings come from other servers, so strip terminal control characters.
        let plain = |text: &str| text.replace(char::is_control, " ");
        Row {
            kind,
            name: plain(name),
            verdict,
            note: plain(&note.into()),
        }
    }
}

/// Formats the rows, sorted by kind and name, followed by their totals.
pub fn render(rows: &[Row], dry_run: bool) -> String {
    let word = |verdict| match (verdict, dry_run) {
        (Verdict::Created, false) => "created",
        (Verdict::Created, true) => "to create",
        (Verdict::Resumed, false) => "resumed",
        (Verdict::Resumed, true) => "to resume",
        (Verdict::Exists, _) => "unchanged",
        (Verdict::Refused, _) => "refused",
    };
    let mut rows: Vec<&Row> = rows.iter().collect();
    rows.sort_by_key(|row| (row.kind, &row.name));
    let width = rows
        .iter()
        .map(|row| row.name.chars().count())
        .max()
        .unwrap_or_default()
        .clamp(4, NAME_WIDTH_MAX);
    let mut text = String::new();
    let mut line = |kind: &str, name: &str, result: &str, note: &str| {
        let line = format!("{kind:5}  {name:width$}  {result:9}  {note}");
        let _ = writeln!(text, "{}", line.trim_end());
    };
    line("KIND", "NAME", "RESULT", "NOTE");
    for row in &rows {
        line(row.kind, &row.name, word(row.verdict), &row.note);
    }
    let verdicts = [
        Verdict::Created,
        Verdict::Resumed,
        Verdict::Exists,
        Verdict::Refused,
    ];
    let sums = verdicts.map(|verdict| {
        let count = rows.iter().filter(|row| row.verdict == verdict).count();
        format!("{count} {}", word(verdict))
    });
    let end = if dry_run { " Nothing was changed." } else { "" };
    let _ = writeln!(text, "{}.{end}", sums.join(", "));
    text
}
