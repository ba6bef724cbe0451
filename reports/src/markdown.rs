//! Reads the Markdown that reports consist of.

/// The cells of a table's line.
fn cells(line: &str) -> Vec<&str> {
    let inner = line.trim().strip_prefix('|').unwrap_or(line);
    let inner = inner.trim_suffix('|');
    inner.split('|').map(str::trim).collect()
}

/// The header and the rows of a paragraph, or `None` if it is not a table.
pub(crate) fn table(paragraph: &str) -> Option<(Vec<&str>, Vec<Vec<&str>>)> {
    let mut lines = paragraph.trim().lines();
    let header = lines.next().filter(|line| line.starts_with('|'))?;
    // The second line only aligns the columns.
    Some((cells(header), lines.skip(1).map(cells).collect()))
}

/// The cell in `column` of the first row whose first cell begins with `row`, in any table.
pub(crate) fn cell<'a>(report: &'a str, row: &str, column: &str) -> Option<&'a str> {
    let mut tables = report.split("\n\n").filter_map(table);
    tables.find_map(|(header, rows)| {
        let index = header.iter().position(|name| *name == column)?;
        let found = rows.iter().find(|cells| cells[0].starts_with(row))?;
        found.get(index).copied()
    })
}

/// The paragraphs as one text, with an empty line between them.
pub(crate) fn join(paragraphs: &[String]) -> String {
    let trimmed = Vec::from_iter(paragraphs.iter().map(|paragraph| paragraph.trim()));
    trimmed.join("\n\n") + "\n"
}

/// The paragraph after the title, in one line. It gives a report's result.
pub(crate) fn result(report: &str) -> Option<String> {
    Some(report.split("\n\n").nth(1)?.replace('\n', " "))
}

/// The text of the first heading.
pub(crate) fn title(report: &str) -> &str {
    let heading = report.lines().find(|line| line.starts_with('#'));
    heading.unwrap_or_default().trim_start_matches(['#', ' '])
}

/// The anchor of a heading, as GitHub derives it.
pub(crate) fn anchor(heading: &str) -> String {
    let mut anchor = heading.to_lowercase();
    anchor.retain(|c| c.is_alphanumeric() || " -_".contains(c));
    anchor.replace(' ', "-")
}

/// The same text, with each heading one level lower.
pub(crate) fn demoted(report: &str) -> String {
    let mut text = String::new();
    let mut is_code = false;
    for line in report.lines() {
        if line.starts_with("```") {
            is_code = !is_code;
        } else if line.starts_with('#') && !is_code {
            text.push('#');
        }
        text.push_str(line);
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_is_found_in_the_table_that_has_its_column() {
        let report =
            "# A\n\n| x | p50 |\n|---|---|\n| one | 1 |\n\n|  | p99 |\n|---|---|\n| one | 2 |";
        assert_eq!(cell(report, "on", "p99"), Some("2"));
        assert_eq!(cell(report, "two", "p50"), None);
    }

    #[test]
    fn comments_in_code_are_not_headings() {
        assert_eq!(demoted("# A\n```sh\n# b\n```"), "## A\n```sh\n# b\n```\n");
    }
}
