//! `tepui sim gather`: collects the flight recordings of a real cluster's nodes in one file.

use crate::incident::Incident;
use crate::say;
use clap::Args;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tepui_commands::{Access, Reach};
use tepui_process::cli::{Failure, process};
use tepui_process::http::client::Expect;
use tepui_process::net::find::Masters;
use tepui_recorder::format::{self, Header, Next, PAYLOAD_BYTES_MAX, read_frame};
use tepui_recorder::http::{ROUTE, piece};
use tepui_recorder::{Listed, list};
use tepui_scenario::units::{InvalidDuration, parse_duration};

/// Accepts the durations of other commands, such as `20m`, and those of scenarios.
fn since(text: &str) -> Result<Duration, InvalidDuration> {
    match tepui_commands::parse_span(text) {
        Some(millis) => Ok(Duration::from_millis(millis)),
        None => parse_duration(text),
    }
}

#[derive(Debug, Args)]
#[command(after_help = "Exit status: 0 all is gathered, 1 something is missing, 2 bad flags.")]
pub struct Flags {
    /// The file to write. It must not exist.
    file: PathBuf,
    /// How far to go back, such as 20m or 8h. The file may begin earlier, because only whole
    /// segments are copied.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = since)]
    since: Duration,
    /// Also gather from this agent. May be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    agent: Vec<String>,
    /// Also gather from this instance of `tepui service` or `tepui cron`. May be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    scheduler: Vec<String>,
    /// Gather from this directory of segments, for a node that is down. May be repeated. Masters
    /// are then queried only with --master or --context.
    #[arg(long = "folder", visible_alias = "dir", value_name = "DIR")]
    directory: Vec<PathBuf>,
    #[command(flatten)]
    reach: Reach,
}

enum Source {
    Directory(PathBuf),
    Server(Expect, String),
}

impl Source {
    fn name(&self) -> String {
        match self {
            Source::Directory(path) => path.display().to_string(),
            Source::Server(_, address) => address.clone(),
        }
    }

    async fn list(&self) -> Result<Vec<Listed>, String> {
        match self {
            Source::Directory(path) => list(path).map_err(|error| error.to_string()),
            Source::Server(expect, address) => {
                let listed = serde_json::from_slice(&get(expect, address, ROUTE).await?);
                listed.map_err(|_| String::from("its response is not a list of segments"))
            }
        }
    }

    async fn piece(&self, number: u64, offset: u64) -> Result<Vec<u8>, String> {
        match self {
            Source::Directory(path) => {
                piece(path, number, offset).map_err(|error| error.to_string())
            }
            Source::Server(expect, address) => {
                get(expect, address, &format!("{ROUTE}/{number}/{offset}")).await
            }
        }
    }
}

async fn get(expect: &Expect, address: &str, path: &str) -> Result<Vec<u8>, String> {
    let answer = expect
        .get(address, path)
        .await
        .map_err(|error| error.to_string())?;
    match answer.status.as_u16() {
        200 => Ok(answer.body.to_vec()),
        401 | 403 => Err(String::from(
            "only administrators may read recordings: see `tepui login`",
        )),
        404 if path == ROUTE => Err(String::from(
            "it has no recording: see its --recording_size",
        )),
        404 => Err(String::from("a segment was dropped meanwhile")),
        status => Err(format!("it returned {status}: {}", answer.excerpt())),
    }
}

impl Flags {
    /// Returns the sources to gather from, and a map from each master's address to the name that it
    /// has in its recordings.
    async fn sources(&self, masters: Option<Masters>) -> (Vec<Source>, BTreeMap<String, String>) {
        let mut names = BTreeMap::new();
        let mut addresses = BTreeSet::new();
        if let Some(masters) = masters {
            for given in masters.addresses() {
                let found = masters.target(given.clone()).find().await;
                addresses.insert(found.unwrap_or_else(|_| given.clone()));
            }
        }
        // Without a leader, no list of masters is available, so only the given masters are used.
        for address in addresses.clone() {
            let listed = get(&Expect::Master, &address, "/masters").await;
            let listed = serde_json::from_slice::<serde_json::Value>(&listed.unwrap_or_default());
            if let Some(all) = listed.unwrap_or_default()["masters"].as_array() {
                for one in all {
                    if let Some(address) = one["address"].as_str() {
                        addresses.insert(address.to_owned());
                        names.insert(address.to_owned(), format!("master-{}", one["id"]));
                    }
                }
                break;
            }
        }
        let mut all: Vec<Source> = self
            .directory
            .iter()
            .cloned()
            .map(Source::Directory)
            .collect();
        for (expect, addresses) in [
            (Expect::Master, &Vec::from_iter(addresses)),
            (Expect::Agent, &self.agent),
            (Expect::Scheduler, &self.scheduler),
        ] {
            all.extend(
                addresses
                    .iter()
                    .map(|one| Source::Server(expect.clone(), one.clone())),
            );
        }
        (all, names)
    }
}

/// The output file in which the recordings of the nodes are being collected.
struct Gathered {
    file: tempfile::NamedTempFile,
    /// The segment headers seen so far, to skip duplicates: one master can have two addresses.
    headers: BTreeSet<Vec<u8>>,
    problems: Vec<String>,
}

impl Gathered {
    fn has_node(&self, name: &str) -> bool {
        let mut headers = self
            .headers
            .iter()
            .map(|bytes| serde_json::from_slice::<Header>(bytes));
        headers.any(|header| header.is_ok_and(|header| header.node == name))
    }

    async fn add(&mut self, source: &Source, since: Duration) -> Result<(), String> {
        let mut segments = source.list().await?;
        if segments.is_empty() {
            return Err(String::from("it has recorded nothing: its log says why"));
        }
        segments.retain(|segment| segment.age <= since.as_secs());
        if segments.is_empty() {
            return Err(String::from(
                "it has recorded nothing in that time: increase --since",
            ));
        }
        for segment in segments {
            if let Err(why) = self.copy(source, &segment).await {
                self.problems.push(format!("{}: {why}", source.name()));
            }
        }
        Ok(())
    }

    /// Appends a segment to the file. Only complete frames are copied, because the next segment
    /// must begin on a frame boundary.
    async fn copy(&mut self, source: &Source, segment: &Listed) -> Result<(), String> {
        let mut offset = 0;
        let mut pending = Vec::new();
        let mut has_header = false;
        while offset < segment.bytes && pending.len() <= 2 * PAYLOAD_BYTES_MAX {
            let piece = source.piece(segment.number, offset).await?;
            if piece.is_empty() {
                break;
            }
            offset += piece.len() as u64;
            pending.extend(piece);
            let mut whole = 0;
            loop {
                match read_frame(&mut &pending[whole..]).map_err(|error| error.to_string())? {
                    (Next::Frame(format::HEADER, header), size) if !has_header => {
                        if !self.headers.insert(header) {
                            return Ok(());
                        }
                        (has_header, whole) = (true, size as usize);
                    }
                    (Next::Frame(..), size) if has_header => whole += size as usize,
                    (Next::End | Next::Cut, _) => break,
                    _ => {
                        self.write(&pending[..whole])?;
                        if has_header {
                            // Record the damage in the file too, so that its readers see it.
                            self.write(&format::frame(format::END, b"the segment is damaged"))?;
                        }
                        let number = segment.number;
                        return Err(format!(
                            "segment {number} is damaged, so its rest is missing"
                        ));
                    }
                }
            }
            self.write(&pending[..whole])?;
            pending.drain(..whole);
        }
        Ok(())
    }

    fn write(&mut self, frames: &[u8]) -> Result<(), String> {
        let written = self.file.write_all(frames);
        written.map_err(|error| format!("cannot write the file: {error}"))
    }
}

pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    let path = flags.file.display();
    if flags.file.exists() {
        return Err(Failure::usage(format!(
            "{path} exists: choose another name"
        )));
    }
    let failed = |error: std::io::Error| Failure::usage(format!("cannot write {path}: {error}"));
    let reach = &flags.reach;
    let asks = flags.directory.is_empty() || !reach.master.is_empty() || reach.context.is_some();
    let masters = asks.then(|| reach.masters(Access::Read)).transpose()?;
    let beside = flags.file.parent().unwrap_or(Path::new("."));
    let mut gathered = Gathered {
        // `NamedTempFile` creates the file so that only its owner can read the gathered recordings.
        file: tempfile::NamedTempFile::new_in(beside).map_err(failed)?,
        headers: BTreeSet::new(),
        problems: Vec::new(),
    };
    let mut notes = Vec::new();
    process::block_on(1, async {
        let (sources, master_names) = flags.sources(masters).await;
        for source in sources {
            let Err(why) = gathered.add(&source, flags.since).await else {
                continue;
            };
            let problem = format!("{}: {why}", source.name());
            // An unreachable master is not a problem if its recording was already read from a
            // `--directory`. Directories are read before masters.
            match master_names.get(&source.name()) {
                Some(name) if gathered.has_node(name) => {
                    notes.push(format!(
                        "{name} was read from its directory, not from {problem}"
                    ));
                }
                _ => gathered.problems.push(problem),
            }
        }
        Ok(())
    })?;
    let problems = gathered.problems;
    if gathered.headers.is_empty() {
        return Err(Failure::run(format!(
            "nothing was gathered. {}",
            problems.join("; ")
        )));
    }
    let file = gathered.file.persist_noclobber(&flags.file);
    let bytes = file
        .map_err(|error| error.error)
        .and_then(|file| file.metadata());
    let kilobytes = bytes.map_err(failed)?.len().div_ceil(1000);
    say(&format!("Wrote {path}, {kilobytes} kB:"));
    let incident = Incident::read(&flags.file).map_err(Failure::run)?;
    incident.contents().iter().for_each(|line| say(line));
    say("It has the names of hosts, users, frameworks, tasks and variables, resources, the");
    say("messages of statuses, and the arguments of jobs' runs. Commands, the values of variables");
    say("and labels, secrets, tokens, keys and all payloads are placeholders of the same length.");
    notes.iter().for_each(|note| say(note));
    problems
        .iter()
        .for_each(|why| say(&format!("Missing: {why}")));
    Ok(u8::from(!problems.is_empty()).into())
}

#[test]
fn since_accepts_both_kinds_of_durations() {
    for text in ["20m", "20min", "19min60s"] {
        assert_eq!(since(text), Ok(Duration::from_secs(1200)), "{text}");
    }
    assert!(since("soon").is_err());
}
