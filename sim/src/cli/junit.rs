//! Writes the results of scenarios as JUnit XML, which CI systems display.

use super::print::word;
use super::summary::Summary;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_core::words::counted;

/// The result of one scenario.
#[derive(Clone, Debug)]
pub(super) enum Status {
    Passed,
    Failed {
        message: String,
        details: String,
    },
    /// The scenario could not be run.
    Invalid(String),
    Skipped(String),
}

impl Status {
    /// Derives the status from a summary. `wanted` is the number of requested seeds.
    pub fn of(summary: &Summary, wanted: u64) -> Status {
        let runs = counted(&summary.runs, "seed");
        if summary.failed == 0 && summary.runs < wanted {
            return Status::Skipped(format!("interrupted after {runs} of {wanted}"));
        }
        if summary.failed == 0 {
            return Status::Passed;
        }
        Status::Failed {
            message: format!("{} ({} of {runs})", word(summary.worst()), summary.failed),
            details: summary.causes_text(),
        }
    }
}

/// The result of one scenario file, as a test case in the JUnit report.
#[derive(Debug)]
pub(super) struct Case {
    pub file: String,
    pub took: Duration,
    pub status: Status,
}

impl Case {
    pub fn not_run(file: &Path) -> Case {
        Case {
            file: file.display().to_string(),
            took: Duration::ZERO,
            status: Status::Skipped("the run ended before this scenario".into()),
        }
    }
}

/// The path of the JUnit report file that receives the results.
pub(super) struct Report(PathBuf);

impl Report {
    /// Truncates the file, so that stale results of an earlier run do not remain if this run is
    /// killed.
    ///
    /// # Errors
    /// If the file cannot be written, or looks like an input file.
    pub(super) fn create(path: &Path, scenarios: &[PathBuf]) -> Result<Report, String> {
        // Catch `run --junit a.yaml b.yaml`, where the user forgot the report's file name.
        if let Ok(existing) = path.canonicalize() {
            let ending = existing.extension().and_then(|ending| ending.to_str());
            let is_same = |file: &PathBuf| file.canonicalize().is_ok_and(|file| file == existing);
            if matches!(ending, Some("yaml" | "yml" | "json")) || scenarios.iter().any(is_same) {
                let path = path.display();
                return Err(format!(
                    "--junit would overwrite {path}: name a report, as in --junit results.xml"
                ));
            }
        }
        let report = Report(path.to_owned());
        report.store("")?;
        Ok(report)
    }

    pub(super) fn write(&self, cases: &[Case]) -> Result<(), String> {
        self.store(&xml(cases))
    }

    fn store(&self, text: &str) -> Result<(), String> {
        let written = std::fs::write(&self.0, text);
        written.map_err(|error| format!("--junit: {}: {error}", self.0.display()))
    }
}

/// Escapes text for XML. Control characters are replaced, because XML cannot represent most of
/// them, not even as character references.
fn escape(text: &str) -> String {
    let is_forbidden = |c: char| c.is_control() && c != '\n' || c == '\u{fffe}' || c == '\u{ffff}';
    tepui_render::escape(&text.replace(is_forbidden, "\u{fffd}"))
}

fn xml(cases: &[Case]) -> String {
    let count = |is: fn(&Status) -> bool| cases.iter().filter(|case| is(&case.status)).count();
    let totals = format!(
        r#"name="tepui sim" tests="{}" failures="{}" errors="{}" skipped="{}" time="{:.3}""#,
        cases.len(),
        count(|status| matches!(status, Status::Failed { .. })),
        count(|status| matches!(status, Status::Invalid(_))),
        count(|status| matches!(status, Status::Skipped(_))),
        cases
            .iter()
            .map(|case| case.took)
            .sum::<Duration>()
            .as_secs_f64(),
    );
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let _ = writeln!(xml, "<testsuites>\n  <testsuite {totals}>");
    for case in cases {
        let file = escape(&case.file);
        let time = case.took.as_secs_f64();
        let _ = writeln!(
            xml,
            r#"    <testcase classname="tepui.sim" name="{file}" file="{file}" time="{time:.3}">"#
        );
        let _ = match &case.status {
            Status::Passed => Ok(()),
            Status::Failed { message, details } => {
                let message = escape(message);
                let details = escape(details);
                writeln!(
                    xml,
                    r#"      <failure message="{message}">{details}</failure>"#
                )
            }
            Status::Invalid(why) => writeln!(xml, r#"      <error message="{}"/>"#, escape(why)),
            Status::Skipped(why) => writeln!(xml, r#"      <skipped message="{}"/>"#, escape(why)),
        };
        xml += "    </testcase>\n";
    }
    xml + "  </testsuite>\n</testsuites>\n"
}
