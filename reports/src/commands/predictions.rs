//! Publishes how the verdicts of rehearsals compare with what then happens. Other programs measure
//! that, and these reports add the conditions.

use super::{Error, SIMULATED, at};
use crate::units::count;
use crate::{Report, Setup, markdown};
use clap::Args;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use tepui_render::{Cell, Table};

/// The flags of the reports `predictions` and `predictions-real`.
#[derive(Args, Debug)]
pub struct Options {
    /// How many seeds [default: 2600 in the simulator, 110 on real processes].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// A `tepui-predictions` of this checkout's code [default: built for development].
    #[arg(long, env = "TEPUI_PREDICTIONS")]
    program: Option<PathBuf>,
}

/// Compares predictions with the simulator, and writes `predictions.md`.
///
/// # Errors
/// If a tool has said "Fits" wrongly, or a case cannot be run.
pub fn simulated(options: &Options, setup: &Setup) -> Result<(), Error> {
    const FIRST: u64 = 900_001;
    let last = FIRST + options.seeds.unwrap_or(2_600) - 1;
    let arguments = ["simulated", &FIRST.to_string(), &last.to_string()];
    let mut report = arrange(&compare(options, &arguments)?, "predictions", SIMULATED)?;
    report.method(format!("The seeds are {FIRST} to {last}."));
    report.build("does not affect the results: a seed gives the same run in every build");
    report.write(setup, "predictions")
}

/// Compares predictions with real processes, and writes `predictions-real.md`.
///
/// # Errors
/// If a tool has said "Fits" wrongly, or a case cannot be run.
pub fn real(options: &Options, setup: &Setup) -> Result<(), Error> {
    let binary = setup.tepui()?.to_string_lossy();
    let last = options.seeds.unwrap_or(110).to_string();
    let isolation = "none: many clusters share the host";
    let text = compare(options, &["real", &binary, "1", &last])?;
    let mut report = arrange(&text, "predictions-real", isolation)?;
    report.method(format!("The seeds are 1 to {last}."));
    report.write(setup, "predictions-real")
}

/// Runs `tepui-predictions`, and returns its report.
fn compare(options: &Options, arguments: &[&str]) -> Result<String, Error> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("report.md");
    let mut command = Command::new("cargo");
    command.args(["run", "-p", "tepui-predictions", "--"]);
    if let Some(program) = &options.program {
        command = Command::new(program);
    }
    command.args(arguments).arg("--report").arg(&file);
    let status = at("tepui-predictions", command.stdout(Stdio::null()).status())?;
    if !status.success() {
        return Err(Error(format!("tepui-predictions: {status}")));
    }
    at(file.display(), fs::read_to_string(&file))
}

/// Puts the result before the program's table of verdicts, and its other table into a data file.
fn arrange(text: &str, name: &str, isolation: &str) -> Result<Report, Error> {
    let mut report = Report::new(markdown::title(text), isolation);
    report.result(result(text)?);
    for paragraph in text.split("\n\n").skip(1) {
        let Some((header, rows)) = markdown::table(paragraph) else {
            if !paragraph.starts_with("Made by ") {
                report.method(paragraph);
            }
            continue;
        };
        let mut table = Table::new(&header);
        for row in rows {
            let cell = |text: &str| text.parse::<usize>().map_or(text.into(), Cell::from);
            table.row(row.into_iter().map(cell));
        }
        if header[0] == "tool" {
            report.table(table);
        } else {
            report.data(name, table);
        }
    }
    Ok(report)
}

fn result(text: &str) -> Result<String, Error> {
    let figure = |column: &str| {
        let cell = markdown::cell(text, "`rehearse`", column);
        let number = cell.and_then(|cell| cell.parse::<u64>().ok());
        number.map(count).ok_or_else(|| {
            Error(format!(
                "tepui-predictions: its report has no column '{column}'"
            ))
        })
    };
    Ok(format!(
        "Of {} random changes, {} went wrong, and `tepui rehearse` had said \"Fits\" for {} of \
         those. It raised {} false alarms, and gave no verdict for {} changes.",
        figure("changes")?,
        figure("went wrong")?,
        figure("false \"Fits\"")?,
        figure("false alarms")?,
        figure("no verdict")?
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_is_read_from_the_row_of_rehearsals() {
        let text = "# A\n\n\
            | tool | changes | went wrong | false \"Fits\" | false alarms | no verdict |\n\
            |---|\n| `risks` | 9 | 9 | 9 | 9 | 9 |\n| `rehearse` | 1000 | 40 | 0 | 3 | 2 |";
        let result = result(text).unwrap();
        assert!(result.starts_with("Of 1,000 random changes, 40 went wrong"));
        assert!(result.contains("for 0 of those. It raised 3 false alarms"));
        assert!(super::result("# A").is_err());
    }
}
