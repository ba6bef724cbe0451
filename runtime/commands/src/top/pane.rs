//! The lists that `tepui top` shows.

use crate::failure::Failure;
use crate::list::{Format, Kind, ListRequest, first, write_rows};
use crate::logs;
use crate::session::Session;
use crate::show::{agents, frameworks, offers, roles, tasks};
use crate::world::Environment;
use serde::de::DeserializeOwned;
use tepui_api::view::TaskRow;

/// The maximum number of rows that a pane of `tepui top` loads. To see other rows, the user must
/// set a filter.
const ROWS: usize = 500;

/// Prints the details of a row.
type Open<R> = fn(&mut Session<'_, '_>, &R) -> Result<(), Failure>;

/// A scrollable list.
pub trait Pane {
    fn things(&self) -> &'static str;

    /// Reads the rows again.
    fn load(&mut self, session: &mut Session<'_, '_>, filter: &str) -> Result<(), Failure>;

    /// Returns the number of rows that this pane has loaded, and the total number of such rows in
    /// the cluster.
    fn counts(&self) -> (usize, usize);

    /// Renders the column titles and the rows, starting at `from`.
    fn lines(
        &self,
        session: &mut Session<'_, '_>,
        from: usize,
        count: usize,
    ) -> Result<Vec<String>, Failure>;

    /// Returns the details of a row.
    fn open(&self, session: &mut Session<'_, '_>, at: usize) -> Result<Vec<String>, Failure>;

    /// Returns the log output of the task in row `at`. Other kinds of rows have none.
    fn output(&self, session: &mut Session<'_, '_>, at: usize) -> Result<Vec<String>, Failure>;
}

struct Rows<R: 'static> {
    kind: &'static Kind<R>,
    rows: Vec<R>,
    total: usize,
    open: Open<R>,
    output: Open<R>,
}

/// Runs a part of a command, and returns the lines that it writes.
fn captured(
    session: &mut Session<'_, '_>,
    run: impl FnOnce(&mut Session<'_, '_>) -> Result<(), Failure>,
) -> Result<Vec<String>, Failure> {
    let mut out = Vec::new();
    let around = &mut *session.around;
    let mut inner = Environment {
        world: &mut *around.world,
        out: &mut out,
        errors: &mut std::io::sink(),
        screen: around.screen,
        has_colour: around.has_colour,
        settings: None,
        mesos_master: None,
        program: around.program,
        unanswered: None,
    };
    run(&mut Session {
        around: &mut inner,
        target: session.target.clone(),
        timeout: session.timeout,
    })?;
    let text = String::from_utf8_lossy(&out);
    Ok(text.lines().map(str::to_string).collect())
}

impl<R: DeserializeOwned + Clone> Pane for Rows<R> {
    fn things(&self) -> &'static str {
        self.kind.things
    }

    fn load(&mut self, session: &mut Session<'_, '_>, filter: &str) -> Result<(), Failure> {
        let asked = ListRequest::first(filter, ROWS);
        (self.rows, self.total) = first(session, self.kind.path, &asked)?;
        Ok(())
    }

    fn counts(&self) -> (usize, usize) {
        (self.rows.len(), self.total)
    }

    fn lines(
        &self,
        session: &mut Session<'_, '_>,
        from: usize,
        count: usize,
    ) -> Result<Vec<String>, Failure> {
        let rows = self.rows.get(from..).unwrap_or_default();
        let rows = &rows[..rows.len().min(count)];
        captured(session, |session| {
            write_rows(session, self.kind, Format::Table, rows)
        })
    }

    fn open(&self, session: &mut Session<'_, '_>, at: usize) -> Result<Vec<String>, Failure> {
        let Some(row) = self.rows.get(at) else {
            return Ok(Vec::new());
        };
        captured(session, |session| (self.open)(session, row))
    }

    fn output(&self, session: &mut Session<'_, '_>, at: usize) -> Result<Vec<String>, Failure> {
        let Some(row) = self.rows.get(at) else {
            return Ok(Vec::new());
        };
        captured(session, |session| (self.output)(session, row))
    }
}

fn rows<R: DeserializeOwned + Clone>(kind: &'static Kind<R>, open: Open<R>) -> Rows<R> {
    Rows {
        kind,
        rows: Vec::new(),
        total: 0,
        open,
        output: |_, _| Err(Failure::missing("only tasks have output")),
    }
}

/// The end of a task's stdout, or of its stderr if it failed.
fn output(session: &mut Session<'_, '_>, task: &TaskRow) -> Result<(), Failure> {
    let has_failed = task.state.names().contains(&"bad");
    let file = if has_failed { "stderr" } else { "stdout" };
    logs::last(session, task, file, ROWS)
}

/// All lists, each with its shortcut key.
pub fn all() -> [(char, Box<dyn Pane>); 5] {
    let tasks = Rows {
        output,
        ..rows(tasks::KIND, |session, task| {
            tasks::show(session, task, false)
        })
    };
    let agents = rows(agents::KIND, |session, agent| {
        agents::show(session, agent, false)
    });
    let frameworks = rows(frameworks::KIND, |session, framework| {
        frameworks::show(session, framework, false)
    });
    let roles = rows(roles::KIND, |session, row| {
        roles::show(session, &row.role.name, false)
    });
    let offers = rows(offers::KIND, |_, _| {
        Err(Failure::missing("the list has all of it"))
    });
    [
        ('t', Box::new(tasks)),
        ('a', Box::new(agents)),
        ('f', Box::new(frameworks)),
        ('r', Box::new(roles)),
        ('o', Box::new(offers)),
    ]
}
