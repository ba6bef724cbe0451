//! `tepui ls`, `cat` and `cp`: the files in a task's sandbox.

use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::find::short;
use crate::session::{API, Session, encoded};
use crate::show::schedulers::task_of_job;
use crate::show::tasks::{one, path};
use crate::show::write_json;
use crate::table::{Head, Table};
use crate::text::{age, bytes, command, first_line, plain, plain_line};
use crate::world::Request;
use clap::Args;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use tepui_api::Entry;
use tepui_api::error::ErrorCode;
use tepui_api::model::Family;
use tepui_api::view::TaskRow;

/// The maximum number of bytes of one line that are written to a terminal at once.
const PART: u64 = 64 * 1024;

/// The maximum length of a task's message when it is quoted in an error, in columns.
const MESSAGE_MAX: usize = 300;

/// Flags of `tepui ls`.
#[derive(Clone, Debug, Default, Args)]
pub struct List {
    /// A task, an app or a job, and a directory in its sandbox, such as /shop/web:data.
    #[arg(value_name = "TASK[:FOLDER]")]
    place: String,
    /// The framework's name or ID, if several frameworks have a task with this ID [default: the
    /// newest task].
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    /// Print one JSON array.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

/// Flags of `tepui cat`.
#[derive(Clone, Debug, Default, Args)]
pub struct Show {
    /// A task, an app or a job, and a file in its sandbox, such as /shop/web:stdout.
    #[arg(value_name = "TASK:FILE")]
    place: String,
    /// The framework's name or ID, if several frameworks have a task with this ID [default: the
    /// newest task].
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    /// Do not escape control characters on a terminal. Output to a pipe is never escaped.
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    pub to: To,
}

/// Flags of `tepui cp`.
#[derive(Clone, Debug, Default, Args)]
pub struct Copy {
    /// A task, an app or a job, and a file in its sandbox, such as report:data/result.csv.
    #[arg(value_name = "TASK:FILE")]
    place: String,
    /// The destination [default: the same name in the current directory].
    #[arg(value_name = "LOCAL")]
    local: Option<PathBuf>,
    /// Overwrite the file if it exists.
    #[arg(short, long)]
    force: bool,
    /// The framework's name or ID, if several frameworks have a task with this ID [default: the
    /// newest task].
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    #[command(flatten)]
    pub to: To,
}

/// A file or a directory of a task, as in `cart.17:data`.
struct Place<'a> {
    task: TaskRow,
    file: &'a str,
}

impl<'a> Place<'a> {
    fn find(
        session: &mut Session<'_, '_>,
        text: &'a str,
        framework: Option<&str>,
    ) -> Result<Place<'a>, Failure> {
        // The id of a job's task contains four colons itself: `ct:DUE:ATTEMPT:JOB:`.
        let own = if text.starts_with("ct:") { 4 } else { 0 };
        let colon = text.match_indices(':').nth(own);
        let (task, file) = colon.map_or((text, ""), |(at, _)| (&text[..at], &text[at + 1..]));
        // As in `tepui logs`, a job stands for its last run.
        let task = one(session, task, framework).or_else(|failure| {
            let last = (failure.code == code::MISSING)
                .then(|| task_of_job(session, task))
                .flatten()
                .ok_or(failure)?;
            one(session, &last, framework)
        })?;
        Ok(Place { task, file })
    }

    /// The API path of this file or directory.
    fn address(&self, page: &str) -> String {
        format!("{}/{page}?path={}", path(&self.task), encoded(self.file))
    }
}

/// Adds the task's name to a failure to read one of its files. For a missing file, also explains
/// why.
pub fn explained(failure: &Failure, task: &TaskRow, file: &str) -> Failure {
    let id = short(&task.task_id);
    // A download of a missing file has the status 404, and the other routes have their own code.
    let is_missing =
        failure.code == code::MISSING || failure.cause == Some(ErrorCode::FileNotFound);
    if !is_missing {
        return Failure::new(failure.code, format!("{id}: {}", failure.message));
    }
    let is_output = ["", "stdout", "stderr"].contains(&file);
    Failure::missing(match task.state.family() {
        Family::Coming => format!("{id} has no files yet: it is {}", task.state.names()[0]),
        Family::Bad if is_output && !task.why().is_empty() => {
            format!("{id} wrote no output: {}", short_line(task.why()))
        }
        _ if file.is_empty() => format!("{id} has no files any more"),
        _ => format!(
            "{id} has no file {} in its sandbox, which `{}` lists. Read other files with `tepui \
             exec`",
            short(file),
            command(&["ls", &id])
        ),
    })
}

/// Returns the first line of a message, shortened for use in a sentence.
fn short_line(message: &str) -> String {
    plain(&first_line(message, MESSAGE_MAX)).into_owned()
}

pub fn list(session: &mut Session<'_, '_>, flags: &List) -> Result<(), Failure> {
    let place = Place::find(session, &flags.place, flags.framework.as_deref())?;
    let body = session
        .get(&place.address("files"))
        .map_err(|failure| explained(&failure, &place.task, place.file))?;
    if flags.json {
        return write_json(session, &body);
    }
    let entries: Vec<Entry> = session.parsed(&body)?;
    let now = session.now();
    let head = |title, is_number| Head { title, is_number };
    let heads = vec![head("SIZE", true), head("AGE", true), head("NAME", false)];
    let screen = session.around.screen.map(|screen| screen.columns);
    let mut table = Table::new(heads, screen, session.around.has_colour);
    let rows = entries.iter().map(|entry| {
        let name = format!(
            "{}{}",
            entry.name,
            if entry.is_directory { "/" } else { "" }
        );
        let size = if entry.is_directory {
            "-".to_string()
        } else {
            bytes(entry.size)
        };
        vec![
            size.into(),
            age(now.since(entry.changed_at)).into(),
            name.into(),
        ]
    });
    Ok(table.write(session.around.out, rows.collect())?)
}

fn download(
    session: &mut Session<'_, '_>,
    place: &str,
    framework: Option<&str>,
) -> Result<Box<dyn Read>, Failure> {
    if place
        .split_once(':')
        .is_none_or(|(_, file)| file.is_empty())
    {
        let task = short(place.trim_end_matches(':'));
        let list = command(&["ls", &task]);
        let text = format!("name a file as TASK:FILE; `{list}` lists them");
        return Err(Failure::usage(text));
    }
    let place = Place::find(session, place, framework)?;
    let path = format!("{API}{}", place.address("download"));
    let body = session.open(&Request::new(&path, None, None));
    body.map_err(|failure| explained(&failure, &place.task, place.file))
}

pub fn cat(session: &mut Session<'_, '_>, flags: &Show) -> Result<(), Failure> {
    let body = download(session, &flags.place, flags.framework.as_deref())?;
    copy(session, body, flags.raw)
}

/// Copies bytes to the output, unchanged for a pipe, and with control characters escaped for a
/// terminal.
pub fn copy(
    session: &mut Session<'_, '_>,
    mut body: Box<dyn Read>,
    is_raw: bool,
) -> Result<(), Failure> {
    if is_raw || session.around.screen.is_none() {
        let mut part = vec![0; PART as usize];
        loop {
            let length = match body.read(&mut part) {
                Ok(0) => return Ok(()),
                Ok(length) => length,
                Err(error) => return Err(session.broken(&error)),
            };
            session.around.out.write_all(&part[..length])?;
            // Flush after each chunk, since some responses never end, such as that to SUBSCRIBE.
            session.around.out.flush()?;
        }
    }
    let mut lines = BufReader::new(body);
    let mut line = Vec::new();
    let mut has_end = true;
    loop {
        line.clear();
        match lines.by_ref().take(PART).read_until(b'\n', &mut line) {
            // Add a final newline, so that the shell's prompt starts on its own line.
            Ok(0) if !has_end => return session.say(format_args!("")),
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(error) => return Err(session.broken(&error)),
        }
        has_end = line.last() == Some(&b'\n');
        let text = String::from_utf8_lossy(&line[..line.len() - usize::from(has_end)]);
        let end = if has_end { "\n" } else { "" };
        write!(session.around.out, "{}{end}", plain_line(&text))?;
        session.around.out.flush()?;
    }
}

pub fn cp(session: &mut Session<'_, '_>, flags: &Copy) -> Result<(), Failure> {
    let names_task = |local: &PathBuf| local.to_string_lossy().contains(':');
    if !flags.place.contains(':') && flags.local.as_ref().is_some_and(names_task) {
        let text = "`tepui cp` copies only from a task. To copy into one, use `tepui exec TASK \
                    -- sh -c 'cat >FILE' <FILE`";
        return Err(Failure::usage(text));
    }
    let name = flags.place.rsplit(['/', ':']).next().unwrap_or_default();
    let local = flags.local.clone().unwrap_or_else(|| PathBuf::from(name));
    let local = if local.is_dir() {
        local.join(name)
    } else {
        local
    };
    if local.exists() && !flags.force {
        let text = format!("{} exists: add --force to replace it", local.display());
        return Err(Failure::new(code::REFUSED, text));
    }
    let mut body = download(session, &flags.place, flags.framework.as_deref())?;
    // Download to a temporary name, so that a partial file does not look complete.
    let mut part = local.clone().into_os_string();
    part.push(".part");
    let part = PathBuf::from(part);
    let size = match save(&mut body, &part, &local) {
        Ok(size) => size,
        Err(error) => {
            let _ = fs::remove_file(&part);
            let text = format!("cannot copy to {}: {error}", local.display());
            return Err(Failure::new(code::FAILED, text));
        }
    };
    session.say(format_args!("{}: {}", local.display(), bytes(size)))
}

fn save(body: &mut dyn Read, part: &Path, local: &Path) -> io::Result<u64> {
    let mut file = File::create(part)?;
    let size = io::copy(body, &mut file)?;
    fs::rename(part, local)?;
    Ok(size)
}
