//! A report: its result, tables and plots, its method, and the conditions of the measurement.

use crate::commands::{Error, at};
use crate::setup::{Setup, host};
use crate::{conditions, csv, markdown};
use std::fmt::Write as _;
use std::fs;
use tepui_render::{Plot, Table};

enum Part {
    Text(String),
    Table(Table),
    Plot {
        name: String,
        plot: Plot,
    },
    Picture {
        name: String,
        title: String,
        svg: String,
    },
}

/// A report. Its parts are collected first, and written together.
pub struct Report {
    title: String,
    isolation: String,
    build: Option<&'static str>,
    result: Vec<String>,
    parts: Vec<Part>,
    method: Vec<String>,
    data: Vec<(String, Table)>,
}

impl Report {
    /// An empty report. `isolation` says how Tepui's tasks were isolated.
    #[must_use]
    pub fn new(title: &str, isolation: &str) -> Report {
        Report {
            title: title.to_owned(),
            isolation: isolation.to_owned(),
            build: None,
            result: Vec::new(),
            parts: Vec::new(),
            method: Vec::new(),
            data: Vec::new(),
        }
    }

    /// Sets the build that the report states. Call this if the measured code is in neither `tepui`
    /// nor this program.
    pub fn build(&mut self, build: &'static str) {
        self.build = Some(build);
    }

    /// Adds a sentence to the first paragraph, which gives the result.
    pub fn result(&mut self, sentence: impl Into<String>) {
        self.result.push(sentence.into());
    }

    /// Adds a paragraph after the tables and plots so far.
    pub fn text(&mut self, text: impl Into<String>) {
        self.parts.push(Part::Text(text.into()));
    }

    /// Adds a paragraph to the method, which follows all tables and plots.
    pub fn method(&mut self, text: impl Into<String>) {
        self.method.push(text.into());
    }

    /// Appends a table to the report.
    pub fn table(&mut self, table: Table) {
        self.parts.push(Part::Table(table));
    }

    /// Adds raw rows, which the report only links to. `name` is the stem of their `.csv` file.
    pub fn data(&mut self, name: &str, table: Table) {
        self.data.push((format!("{name}.csv"), table));
    }

    /// Adds a plot. `name` is the stem of its `.svg` file.
    pub fn plot(&mut self, name: &str, plot: Plot) {
        self.parts.push(Part::Plot {
            name: name.to_owned(),
            plot,
        });
    }

    /// Adds a picture that the report has drawn itself. `name` is the stem of its `.svg` file.
    pub fn picture(&mut self, name: &str, title: &str, svg: String) {
        self.parts.push(Part::Picture {
            name: name.to_owned(),
            title: title.to_owned(),
            svg,
        });
    }

    /// Writes `NAME.md`, which ends with the conditions, and the files of its plots and raw rows.
    ///
    /// # Errors
    /// If a file cannot be written, or a plot cannot be drawn.
    pub fn write(&self, setup: &Setup, name: &str) -> Result<(), Error> {
        assert!(!self.result.is_empty(), "{name} states its result");
        let out = &setup.flags.out;
        at(out.display(), fs::create_dir_all(out))?;
        let show = |name: &str, title: &str, svg: &str| {
            let file = out.join(format!("{name}.svg"));
            at(file.display(), fs::write(&file, svg)).map(|()| format!("![{title}]({name}.svg)"))
        };
        let mut paragraphs = vec![format!("# {}", self.title), self.result.join(" ")];
        for part in &self.parts {
            paragraphs.push(match part {
                Part::Text(text) => text.clone(),
                Part::Table(table) => table.markdown(),
                Part::Plot { name, plot } => show(name, &plot.title, &picture(plot)?)?,
                Part::Picture { name, title, svg } => show(name, title, svg)?,
            });
        }
        paragraphs.extend(self.method.iter().cloned());
        let mut links = Vec::new();
        for (file, table) in &self.data {
            csv::write(&out.join(file), table)?;
            links.push(format!("[{file}]({file})"));
        }
        if !links.is_empty() {
            paragraphs.push(format!("All rows: {}.", links.join(", ")));
        }
        paragraphs.push(self.conditions(setup).markdown());
        let file = out.join(format!("{name}.md"));
        at(
            file.display(),
            fs::write(&file, markdown::join(&paragraphs)),
        )
    }

    fn conditions(&self, setup: &Setup) -> Table {
        let mut commit = setup.commit.clone();
        if commit.ends_with('+') {
            commit += " (with uncommitted changes)";
        }
        let mut table = Table::new(&conditions::HEADER);
        for (condition, value) in [
            ("commit", commit),
            (
                "command",
                format!("`{}`", command(std::env::args().skip(1))),
            ),
            (
                "build",
                self.build.map_or_else(|| setup.profile(), String::from),
            ),
            ("host", host()),
            ("load", setup.load()),
            ("isolation", self.isolation.clone()),
        ] {
            table.row([condition.to_owned(), value]);
        }
        table
    }
}

/// The plot as SVG. A file holds one picture, so the variant for narrow screens is left out.
pub(crate) fn picture(plot: &Plot) -> Result<String, Error> {
    let svg = at(&plot.title, plot.svg())?;
    let first = svg.split_inclusive("</svg>").next().unwrap_or_default();
    Ok(first.to_owned())
}

/// The command that repeats the report, without the flags whose values are paths on this host.
fn command(mut arguments: impl Iterator<Item = String>) -> String {
    let mut command = String::from("tepui-reports");
    while let Some(argument) = arguments.next() {
        let flag = argument.split('=').next().unwrap_or_default();
        let local = [
            "--out",
            "--binary",
            "--baseline",
            "--former",
            "--driver",
            "--trace",
            "--profile",
            "--scratch",
            "--program",
        ];
        if !local.contains(&flag) {
            let quote = if argument.contains(' ') { "'" } else { "" };
            let _ = write!(command, " {quote}{argument}{quote}");
        } else if flag == argument {
            // The flag's value is the next argument.
            arguments.next();
        }
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_has_no_files_of_this_host() {
        let arguments = [
            "--out",
            "a",
            "soak",
            "--binary=b",
            "--only",
            "leader cut off",
        ];
        let shown = command(arguments.into_iter().map(String::from));
        assert_eq!(shown, "tepui-reports soak --only 'leader cut off'");
    }
}
