//! `tepui top`: an interactive terminal UI with the same keys as the web UI.

mod keys;
mod pane;

use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::status::{load, masters, sentence};
use crate::text::{Tone, cut, plain, toned};
use crate::world::Screen;
use clap::Args;
use keys::{Key, keys};
use pane::Pane;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::view::Overview;

/// The interval at which the cluster is polled for changes.
const PAUSE: Duration = Duration::from_secs(2);

/// Switches to the alternate screen and hides the cursor. The original screen is restored on exit.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";

/// How many faults are shown above the list.
const FAULTS: usize = 3;

const KEYS: &str = "j k move  Enter open  l output  / filter  Tab or g + t a f r o lists  q quit";

/// Flags of `tepui top`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    #[command(flatten)]
    pub to: To,
}

struct Top {
    panes: [(char, Box<dyn Pane>); 5],
    /// The index in `panes` of the list that is currently shown.
    pane: usize,
    filter: String,
    /// The filter that is being typed.
    typed: Option<String>,
    /// The index of the selected row.
    at: usize,
    /// The first row that is shown.
    from: usize,
    /// The lines of a detail view that covers the list, and its scroll position.
    page: Option<(Vec<String>, usize)>,
    /// Whether `g` was pressed, so that the next key selects a list.
    goes: bool,
    head: Vec<String>,
    /// The position of the cluster's history that the list shows.
    shown: Option<Arc<str>>,
    message: String,
    screen: Screen,
}

pub fn run(session: &mut Session<'_, '_>) -> Result<(), Failure> {
    let Some(screen) = session.around.screen else {
        return Err(Failure::usage(
            "top needs a terminal; scripts can use --watch",
        ));
    };
    if !session.around.world.take_terminal(true) {
        return Err(Failure::usage("top needs a terminal for its input"));
    }
    let mut top = Top {
        panes: pane::all(),
        pane: 0,
        filter: String::new(),
        typed: None,
        at: 0,
        from: 0,
        page: None,
        goes: false,
        head: Vec::new(),
        shown: None,
        message: String::new(),
        screen,
    };
    let written = write!(session.around.out, "{ENTER}");
    let done = written
        .map_err(Failure::from)
        .and_then(|()| top.watch(session));
    // Restore the terminal, whether or not the command failed.
    let _ = write!(session.around.out, "{LEAVE}");
    let _ = session.around.out.flush();
    session.around.world.take_terminal(false);
    done
}

impl Top {
    fn watch(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let mut asked_at = None;
        loop {
            if let Some(screen) = session.around.world.screen() {
                self.screen = screen;
                session.around.screen = Some(screen);
            }
            let now = session.now();
            let is_due = asked_at.is_none_or(|at| now.since(at) >= PAUSE.as_millis() as u64);
            if is_due || self.shown.is_none() {
                match self.load(session) {
                    // Exit if the first request fails, since there is nothing to show.
                    Err(failure) if asked_at.is_none() => return Err(failure),
                    Err(failure) => self.message = failure.message,
                    Ok(()) => {}
                }
                asked_at = Some(now);
            }
            self.draw(session)?;
            let sent = session.around.world.keys(PAUSE);
            for key in keys(&sent) {
                if !self.press(session, key)? {
                    return Ok(());
                }
            }
        }
    }

    /// Reads the overview, and the list if something has changed.
    fn load(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let view: Overview = session.view("overview")?;
        let now = session.now();
        let name = match &*view.cluster {
            "" => session.target.masters.clone(),
            name => name.to_string(),
        };
        self.head = vec![format!("{name}  {}", masters(&view, now)), load(&view)];
        let faults = view.faults.iter().take(FAULTS);
        self.head
            .extend(faults.map(|fault| format!("! {}", sentence(fault, now))));
        if self.shown.as_ref() == Some(&view.at) {
            return Ok(());
        }
        self.panes[self.pane].1.load(session, &self.filter)?;
        self.message.clear();
        self.shown = Some(view.at);
        Ok(())
    }

    /// How many rows fit on the screen, after the header, the column titles and two footer lines.
    fn room(&self) -> usize {
        let others = self.head.len() + 4;
        self.screen.rows.saturating_sub(others).max(1)
    }

    fn draw(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let has_colour = session.around.has_colour;
        let columns = self.screen.columns;
        let pane = &self.panes[self.pane].1;
        let (rows, total) = pane.counts();
        self.at = self.at.min(rows.saturating_sub(1));
        let room = self.room();
        self.from = self
            .from
            .min(self.at)
            .max((self.at + 1).saturating_sub(room));
        let mut lines = Vec::new();
        for (number, line) in self.head.iter().enumerate() {
            let tone = if number < 2 {
                Tone::Plain
            } else {
                Tone::Warning
            };
            lines.push(toned(&plain(&cut(line, columns)), tone, has_colour).into_owned());
        }
        let filter = if self.filter.is_empty() {
            "all"
        } else {
            &self.filter
        };
        let title = format!("{} ({total}): {filter}", pane.things());
        lines.push(toned(&plain(&cut(&title, columns)), Tone::Strong, has_colour).into_owned());
        if let Some((page, from)) = &self.page {
            let page = page.iter().skip(*from).take(room + 1);
            lines.extend(page.map(|line| short(line, columns)));
        } else {
            let chosen = self.at - self.from + 1;
            for (number, line) in pane.lines(session, self.from, room)?.iter().enumerate() {
                if number == chosen {
                    lines.push(format!("\x1b[7m{}\x1b[0m", cut(&bare(line), columns)));
                } else {
                    lines.push(short(line, columns));
                }
            }
        }
        lines.truncate(self.screen.rows.saturating_sub(1));
        lines.resize(self.screen.rows.saturating_sub(1), String::new());
        lines.push(match (&self.typed, &*self.message) {
            (Some(typed), _) => format!("/{}", plain(typed)),
            (None, "") => toned(&cut(KEYS, columns), Tone::Quiet, has_colour).into_owned(),
            (None, message) => plain(&cut(message, columns)).into_owned(),
        });
        // Overwrite each line and clear only the rest of it. Clearing the whole screen would
        // flicker.
        let text = lines.join("\x1b[K\r\n");
        write!(session.around.out, "\x1b[H{text}\x1b[K")?;
        Ok(session.around.out.flush()?)
    }

    /// Handles a key press. Returns false to quit.
    fn press(&mut self, session: &mut Session<'_, '_>, key: Key) -> Result<bool, Failure> {
        if key == Key::Interrupt {
            return Err(Failure::new(code::INTERRUPTED, ""));
        }
        if self.typed.is_some() {
            self.write_filter(key);
            return Ok(true);
        }
        self.message.clear();
        if std::mem::take(&mut self.goes) {
            let found = self
                .panes
                .iter()
                .position(|(letter, _)| key == Key::Letter(*letter));
            self.show(found.unwrap_or(self.pane));
            return Ok(true);
        }
        let page = self.room();
        match key {
            Key::Letter('q') => return Ok(false),
            Key::Escape | Key::Backspace => self.page = None,
            Key::Letter('j') | Key::Down => self.go(1),
            Key::Letter('k') | Key::Up => self.go(-1),
            Key::PageDown | Key::Letter(' ') => self.go(page as isize),
            Key::PageUp => self.go(-(page as isize)),
            Key::Letter('g') => self.goes = true,
            Key::Tab => self.show((self.pane + 1) % self.panes.len()),
            Key::Letter('/') => self.typed = Some(self.filter.clone()),
            Key::Enter => {
                let lines = self.panes[self.pane].1.open(session, self.at);
                self.cover(lines, false);
            }
            Key::Letter('l') => {
                let lines = self.panes[self.pane].1.output(session, self.at);
                self.cover(lines, true);
            }
            _ => {}
        }
        Ok(true)
    }

    /// Switches to another list and clears the filter, since each list has different fields.
    fn show(&mut self, pane: usize) {
        if pane != self.pane {
            self.filter.clear();
            self.at = 0;
        }
        self.pane = pane;
        self.page = None;
        self.shown = None;
    }

    fn write_filter(&mut self, key: Key) {
        let Some(typed) = &mut self.typed else { return };
        match key {
            Key::Letter(letter) => typed.push(letter),
            Key::Backspace => drop(typed.pop()),
            Key::Escape => self.typed = None,
            Key::Enter => {
                self.filter = self.typed.take().unwrap_or_default();
                self.at = 0;
                self.shown = None;
            }
            _ => {}
        }
    }

    /// Moves the selection, or scrolls the detail view.
    fn go(&mut self, by: isize) {
        match &mut self.page {
            Some((page, from)) => {
                *from = from
                    .saturating_add_signed(by)
                    .min(page.len().saturating_sub(1));
            }
            None => self.at = self.at.saturating_add_signed(by),
        }
    }

    /// Shows lines in place of the list, scrolled to their start or end.
    fn cover(&mut self, lines: Result<Vec<String>, Failure>, at_end: bool) {
        match lines {
            Err(failure) => self.message = failure.message,
            Ok(lines) => {
                let from = if at_end {
                    lines.len().saturating_sub(self.room())
                } else {
                    0
                };
                self.page = Some((lines, from));
            }
        }
    }
}

/// Removes the colour codes from a line.
fn bare(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let mut text = parts.next().unwrap_or_default().to_string();
    parts.for_each(|part| text.push_str(part.split_once('m').map_or("", |(_, text)| text)));
    text
}

/// Truncates a line to the screen's width. Only a truncated line loses its colours.
fn short(line: &str, columns: usize) -> String {
    let text = bare(line);
    match cut(&text, columns) {
        cut if *cut == *text => line.to_string(),
        cut => cut.into_owned(),
    }
}
