//! A report with text, tables and plots, written as Markdown, SVG, PNG and one HTML page.

use crate::commands::{Error, at};
use crate::setup::{Setup, host};
use crate::{markdown, repeat};
use std::fmt::Write as _;
use std::path::Path;
use std::{fs, io};
use tepui_render::{Page, Plot, Shape, Table, escape};

enum Part {
    Text(String),
    Table(Table),
    Plot { name: String, plot: Plot },
}

/// A report. Its parts are collected first, and written together.
pub struct Report {
    title: String,
    isolation: String,
    profile: Option<&'static str>,
    parts: Vec<Part>,
}

impl Report {
    /// An empty report. `isolation` says how the tasks were isolated, on each side of a comparison.
    #[must_use]
    pub fn new(title: &str, isolation: &str) -> Report {
        Report {
            title: title.to_owned(),
            isolation: isolation.to_owned(),
            profile: None,
            parts: Vec::new(),
        }
    }

    /// Sets the build profile that the report states. Call this if the measured code is in neither
    /// `tepui` nor this program.
    pub fn profile(&mut self, profile: &'static str) {
        self.profile = Some(profile);
    }

    /// Adds a paragraph.
    pub fn text(&mut self, text: impl Into<String>) {
        self.parts.push(Part::Text(text.into()));
    }

    /// Appends a table to the report.
    pub fn table(&mut self, table: Table) {
        self.parts.push(Part::Table(table));
    }

    /// Adds a paragraph or a table that another program has written in Markdown.
    pub(crate) fn markdown(&mut self, paragraph: &str) {
        let Some((header, rows)) = markdown::table(paragraph) else {
            return self.text(paragraph.trim());
        };
        let mut table = Table::new(&header);
        for row in rows {
            table.row(row);
        }
        self.table(table);
    }

    /// Adds a plot. `name` is the stem of its `.svg` and `.png` files.
    pub fn plot(&mut self, name: &str, plot: Plot) {
        self.parts.push(Part::Plot {
            name: name.to_owned(),
            plot,
        });
    }

    /// Adds a plot with one bar for each name and value. `unit` labels the axis of the values.
    pub fn bars(&mut self, name: &str, title: &str, unit: &str, bars: Vec<(String, f64)>) {
        let title = title.to_owned();
        let x = unit.to_owned();
        let y = String::new();
        let shape = Shape::Bars(bars);
        self.plot(name, Plot { title, x, y, shape });
    }

    /// Writes `NAME.md`, `NAME.html` and each plot's `.svg` and `.png`. The conditions and
    /// the instructions for repeating the report are added at the end.
    ///
    /// # Errors
    /// If a file cannot be written, or a plot cannot be drawn.
    pub fn write(&self, setup: &Setup, name: &str) -> Result<(), Error> {
        let mut conditions = Table::new(&["measured under", ""]);
        let profile = self.profile.map_or_else(|| setup.profile(), String::from);
        let commit = if setup.commit.ends_with('+') {
            format!("{} (with uncommitted changes)", setup.commit)
        } else {
            setup.commit.clone()
        };
        for (condition, value) in [
            ("commit", commit),
            ("profile", profile),
            ("host", host()),
            ("load", setup.load()),
            ("isolation", self.isolation.clone()),
        ] {
            conditions.row([condition.to_owned(), value]);
        }
        let out = &setup.flags.out;
        at(out.display(), self.write_files(out, name, conditions))
    }

    fn write_files(&self, directory: &Path, name: &str, conditions: Table) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        let mut markdown = format!("# {}\n\n", self.title);
        let mut page = Page::new(&self.title);
        for part in self.parts.iter().chain([&Part::Table(conditions)]) {
            match part {
                Part::Text(text) => {
                    let _ = write!(markdown, "{text}\n\n");
                    page.text(text);
                }
                Part::Table(table) => {
                    let _ = writeln!(markdown, "{}", table.markdown());
                    page.table(table);
                }
                Part::Plot { name, plot } => {
                    let svg = plot.svg().map_err(io::Error::other)?;
                    // A file holds one picture, so leave out the variant for narrow screens.
                    let first = svg.split_inclusive("</svg>").next().unwrap_or_default();
                    fs::write(directory.join(format!("{name}.svg")), first)?;
                    plot.png(&directory.join(format!("{name}.png")))
                        .map_err(io::Error::other)?;
                    let _ = write!(markdown, "![{name}]({name}.svg)\n\n");
                    page.figure(&svg, "");
                }
            }
        }
        let command = command(std::env::args().skip(1));
        let cargo = command.replacen(
            "tepui-reports",
            "cargo run --release -p tepui-reports --",
            1,
        );
        let _ = write!(markdown, "## {}\n\n", repeat::HEADING);
        let _ = write!(markdown, "{}\n\n", repeat::INTRODUCTION);
        let _ = write!(markdown, "```sh\n{cargo}\n```\n\n");
        page.markup(&format!("<h2>{}</h2>", repeat::HEADING));
        page.text(repeat::INTRODUCTION);
        page.command(&cargo);
        for text in repeat::requirements(name) {
            let _ = write!(markdown, "{text}\n\n");
            page.text(text);
        }
        let _ = writeln!(markdown, "Made by `{command}`.");
        fs::write(directory.join(format!("{name}.md")), markdown)?;
        let page = page.html(&format!("Made by <code>{}</code>.", escape(&command)));
        fs::write(directory.join(format!("{name}.html")), page)
    }
}

/// Extracts the commit from the Markdown text of a report.
pub(crate) fn commit_of(markdown: &str) -> Option<&str> {
    let row = markdown
        .lines()
        .rev()
        .find_map(|line| line.strip_prefix("| commit | "))?;
    row.split(' ').next()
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
            "--spark",
            "--library",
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
