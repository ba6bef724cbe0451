//! Reports of plans: text, tables and pictures on one HTML page without external files. The same
//! figures are also written as CSV, and the pictures as PNG.
//!
//! A report depends only on the results: the same results give the same bytes. Each picture has a
//! sentence that explains it, generated from its figures.

pub mod agent_order;
mod columns;
pub mod compact;
mod figure;
pub mod fit;
pub mod fragmentation;
pub mod grow;
mod headline;
mod losses;
pub mod moves;
pub mod rearrange;
pub mod replay;
pub mod sharing;
mod states;
pub mod what_if;
pub(crate) mod words;

pub(crate) use columns::Columns;
pub use figure::Figure;
pub use headline::{Baseline, Headline, Placed, Step};

use std::fs;
use std::path::Path;
use tepui_plan::PlanError;
use tepui_render::{Page, Table};

/// One section of a report: text, then pictures, then tables.
#[derive(Clone, Debug, Default)]
pub struct Part {
    /// The heading of the section.
    pub heading: String,
    /// The section's text, with one string for each paragraph.
    pub text: Vec<String>,
    /// The pictures in this section of the report.
    pub figures: Vec<Figure>,
    /// The tables in this section of the report.
    pub tables: Vec<Table>,
}

/// A report of the planner, with its title, its answer and its sections.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The title of the page.
    pub title: String,
    /// The answer, at the top of the page.
    pub headline: Headline,
    /// A summary in a few sentences.
    pub summary: Vec<String>,
    /// The sections.
    pub parts: Vec<Part>,
    /// All values of the report as tables, with the names of their CSV files. Columns have the same
    /// names as in JSON.
    pub data: Vec<(&'static str, Table)>,
}

/// Where a report comes from: the command and its inputs.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The command line.
    pub command: String,
    /// The name of each input, and a description of its content.
    pub inputs: Vec<(String, String)>,
}

impl Report {
    /// The report as an HTML page.
    ///
    /// # Errors
    /// If a picture cannot be drawn.
    pub fn html(&self, origin: &Origin) -> Result<String, PlanError> {
        let mut page = Page::new(&self.title);
        let headline = &self.headline;
        page.verdict(&headline.verdict, &headline.baseline);
        for note in &headline.notes {
            page.text(&format!("Note: {note}"));
        }
        for text in &self.summary {
            page.text(text);
        }
        for part in &self.parts {
            page.heading(&part.heading);
            for text in &part.text {
                page.text(text);
            }
            for figure in &part.figures {
                let svg = figure.plot.svg().map_err(|e| undrawn(&figure.name, &e))?;
                page.figure(&svg, &figure.reading);
            }
            for table in &part.tables {
                page.table(table);
            }
        }
        // Put the suggested commands after the results, because they are long and would push the
        // answer off a small screen.
        if !headline.next.is_empty() {
            page.heading("What to do next");
        }
        for step in &headline.next {
            page.step(&step.what, &step.command);
        }
        page.heading("Where this comes from");
        page.command(&origin.command);
        let mut inputs = Table::new(&["input", "what it holds"]);
        for (name, holds) in &origin.inputs {
            inputs.row([name.as_str(), holds]);
        }
        if !inputs.is_empty() {
            page.table(&inputs);
        }
        Ok(page.html("Made by tepui plan. The same inputs and seeds give the same page."))
    }

    /// Writes each table to a CSV file.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write_csv(&self, directory: &Path) -> Result<(), PlanError> {
        write_tables(directory, &self.data)
    }

    /// Writes each picture to a PNG file.
    ///
    /// # Errors
    /// If a picture cannot be drawn or written.
    pub fn write_png(&self, directory: &Path) -> Result<(), PlanError> {
        let made = fs::create_dir_all(directory);
        made.map_err(|source| PlanError::file(directory, source))?;
        for figure in self.parts.iter().flat_map(|part| &part.figures) {
            let path = directory.join(format!("{}.png", figure.name));
            let drawn = figure.plot.png(&path);
            drawn.map_err(|error| undrawn(&path.display().to_string(), &error))?;
        }
        Ok(())
    }
}

/// Writes each table to the CSV file of its name, and creates the directory if it is missing.
pub(crate) fn write_tables(directory: &Path, tables: &[(&str, Table)]) -> Result<(), PlanError> {
    fs::create_dir_all(directory).map_err(|source| PlanError::file(directory, source))?;
    for (name, table) in tables {
        let path = directory.join(format!("{name}.csv"));
        fs::write(&path, table.csv()).map_err(|source| PlanError::file(&path, source))?;
    }
    Ok(())
}

fn undrawn(what: &str, why: &dyn std::fmt::Display) -> PlanError {
    PlanError::Mismatch(format!("{what} cannot be drawn: {why}"))
}
