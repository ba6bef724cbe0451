//! Writes a command's report to files, in addition to what is printed.

use super::session::Limit;
use crate::report::{Headline, Origin, Report};
use clap::Args;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use tepui_plan::PlanError;

/// Files that a report can be written to.
#[derive(Clone, Debug, Args)]
pub(super) struct Outputs {
    /// Print JSON only: one object on each line.
    #[arg(long, help_heading = "Reports")]
    pub(super) json: bool,
    /// Stop a search with its best result after this many steps, or after a time such as `30s`. The
    /// same number of steps gives the same result.
    #[arg(long, value_name = "STEPS|SECONDSs", help_heading = "Reports")]
    pub(super) budget: Option<Limit>,
    /// Write the report as a single HTML file with pictures and tables.
    #[arg(long, value_name = "FILE", help_heading = "Reports")]
    html: Option<PathBuf>,
    /// Write all figures to this directory, each table as a CSV file.
    #[arg(long, value_name = "DIR", help_heading = "Reports")]
    csv: Option<PathBuf>,
    /// Write each picture to this directory as PNG.
    #[arg(long, value_name = "DIR", help_heading = "Reports")]
    png: Option<PathBuf>,
    /// The command line, as the user can repeat it.
    #[arg(skip)]
    pub(super) command: String,
}

impl Outputs {
    /// Whether any file is to be written.
    pub(super) fn are_wanted(&self) -> bool {
        self.html.is_some() || self.csv.is_some() || self.png.is_some()
    }

    /// Writes the report to the requested files.
    pub(super) fn write(
        &self,
        inputs: Vec<(String, String)>,
        headline: &Headline,
        report: impl FnOnce() -> Report,
    ) -> Result<(), PlanError> {
        let report = Report {
            headline: headline.clone(),
            ..report()
        };
        if let Some(path) = &self.html {
            let origin = Origin {
                command: self.command.clone(),
                inputs,
            };
            let written = fs::write(path, report.html(&origin)?);
            written.map_err(|source| PlanError::file(path, source))?;
        }
        if let Some(directory) = &self.csv {
            report.write_csv(directory)?;
        }
        match &self.png {
            Some(directory) => report.write_png(directory),
            None => Ok(()),
        }
    }
}

/// Flags that only choose where reports are written.
const WHERE_TO: [&str; 3] = ["--html", "--csv", "--png"];

/// The command line, quoted for a shell. Leaves out `--json` and the files for reports, so that a
/// report does not depend on them.
pub(super) fn command(arguments: &[OsString]) -> String {
    let mut text = "tepui plan".to_owned();
    let mut arguments = arguments.iter().map(|a| a.to_string_lossy());
    while let Some(argument) = arguments.next() {
        let flag = argument.split('=').next().unwrap_or_default();
        if flag == "--json" {
            continue;
        }
        if WHERE_TO.contains(&flag) {
            if !argument.contains('=') {
                arguments.next();
            }
            continue;
        }
        text.push(' ');
        text += &quoted(&argument);
    }
    text
}

/// Quotes a command-line argument if a shell would otherwise interpret it.
pub(super) fn quoted(word: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(word);
    quoted.expect("only a zero byte is an error").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_can_be_typed_again_wherever_its_report_went() {
        let typed = [
            "fit", "--html", "a.html", "--role", "*", "--csv=x", "--shape", "cpus=1", "--json",
            "it's",
        ];
        let typed: Vec<OsString> = typed.iter().map(OsString::from).collect();
        let expected = r#"tepui plan fit --role '*' --shape 'cpus=1' "it's""#;
        assert_eq!(command(&typed), expected);
    }
}
