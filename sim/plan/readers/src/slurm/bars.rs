//! Converts Slurm's tables with `|` separators to tables with CSV quoting. Slurm quotes nothing,
//! although a job's name may contain any character, including `|`.

use super::jobs::is_state;

/// The free-text columns, which may contain `|`, the most likely first.
const FREE_TEXTS: [&str; 9] = [
    "JobName",
    "NAME",
    "Constraints",
    "FEATURES",
    "Comment",
    "COMMENT",
    "REASON",
    "SubmitLine",
    "WorkDir",
];

/// Rewrites a table whose cells are separated by `|`, and quotes the cells that need it. Returns
/// `None` if `text` is not such a table. `is_header` tells whether the cells of a line are the
/// names of the columns.
pub(super) fn quoted(text: &str, is_header: impl Fn(&[&str]) -> bool) -> Option<String> {
    let mut header: Option<Vec<&str>> = None;
    let mut table = String::with_capacity(text.len());
    for line in text.lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        match &header {
            Some(names) if cells.len() > names.len() || line.contains('"') => {
                let cells = Vec::from_iter(split(line, names).into_iter().map(quote));
                table += &cells.join("|");
            }
            None if cells.len() > 1 && is_header(&cells) => {
                header = Some(cells);
                table += line;
            }
            _ => table += line,
        }
        table.push('\n');
    }
    header.map(|_| table)
}

/// Splits a line into cells. If it has more `|` than the header, the extra ones must be inside a
/// free-text column. The first such column is chosen for which the other cells are plausible.
fn split<'a>(line: &'a str, names: &[&str]) -> Vec<&'a str> {
    let columns = FREE_TEXTS
        .iter()
        .filter_map(|wanted| names.iter().position(|name| name == wanted));
    let readings: Vec<Vec<&str>> = columns.map(|free| around(line, free, names)).collect();
    let makes_sense = |cells: &&Vec<&str>| {
        names.iter().zip(*cells).all(|(name, cell)| match *name {
            "State" | "ST" => is_state(cell.trim()),
            "ReqTRES" | "AllocTRES" | "TRES_ALLOC" => cell.trim().is_empty() || cell.contains('='),
            _ => true,
        })
    };
    match readings.iter().find(makes_sense).or(readings.first()) {
        Some(cells) => cells.clone(),
        None => line.split('|').collect(),
    }
}

/// Splits a line into cells, assuming that all extra `|` characters are inside the column with the
/// index `free`.
fn around<'a>(line: &'a str, free: usize, names: &[&str]) -> Vec<&'a str> {
    let mut cells: Vec<&str> = line.splitn(free + 1, '|').collect();
    let rest = cells.pop().unwrap_or_default();
    let after: Vec<&str> = rest.rsplitn(names.len() - free, '|').collect();
    cells.extend(after.into_iter().rev());
    cells
}

fn quote(cell: &str) -> String {
    // Strip any surrounding quotes first, because a user or a spreadsheet may have quoted the cell
    // already.
    let inner = cell.strip_prefix('"').and_then(|end| end.strip_suffix('"'));
    format!("\"{}\"", inner.unwrap_or(cell).replace('"', "\"\""))
}
