//! Probes: commands and requests in a list, which are recorded for a release and replayed later.
//!
//! ```text
//! MODE STATUS [VARIABLE=VALUE ..] tepui ARGUMENT ..  [=> CONDITION ..]
//! MODE STATUS METHOD NODE PATH [BODY]                [=> CONDITION ..]
//! ```
//!
//! | mode | what is recorded, besides the status and the media type |
//! |---|---|
//! | `status` | nothing |
//! | `fields` | the paths and types of the JSON |
//! | `values` | the paths and values of the JSON |
//! | `names` | the first word of each line |
//! | `words` | all words |
//! | `help` | the flags of the command and of all its subcommands |
//! | `change` | as `fields`, but the probe is not repeated if the answer is wrong |
//! | `stream` | nothing, and the connection stays open |
//!
//! `STATUS` is the exit code or the HTTP status. A condition is `POINTER=JSON`, which must hold, or
//! `POINTER>NAME`, which stores a string or a number for later use as `@NAME@`. The output of a
//! command counts as an array of its JSON values. The condition `!TEXT` leaves out the facts that
//! contain `TEXT`. Use it for whatever depends on the date, the host or the order of events.
//!
//! `<a|b>` stands for one probe with `a` and one with `b`. An indented line continues the one
//! before it.

use crate::facts::{self, Facts};
use crate::nodes::{Nodes, POLL, PREFIXES, WAIT_TIMEOUT};
use serde_json::{Deserializer, Value};
use std::io;
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use tepui_testkit::http::{Connection, JSON, Response};
use tepui_testkit::support::pause_after;

/// The prefix of a line that holds a fact in a recording.
const FACT: &str = "+ ";

/// The timeout after a first failure. It is short, because the remaining probes only complete the
/// report.
const TIMEOUT_AFTER_FAILURE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Probe {
    pub line: String,
    /// The facts that the answer to this probe must contain.
    pub facts: Facts,
}

/// Reads a list of probes, or a recording.
pub fn parse(text: &str) -> Vec<Probe> {
    let mut probes: Vec<Probe> = Vec::new();
    for line in text.replace("\n ", "").lines() {
        if let Some(fact) = line.strip_prefix(FACT) {
            probes.last_mut().unwrap().facts.insert(fact.to_owned());
        } else if !line.is_empty() && !line.starts_with('#') {
            let lines = expand(line).into_iter();
            probes.extend(lines.map(|line| Probe {
                line,
                facts: Facts::new(),
            }));
        }
    }
    probes
}

fn expand(line: &str) -> Vec<String> {
    let choice = line.split_once('<').and_then(|(before, rest)| {
        let (choices, after) = rest.split_once('>')?;
        Some((before, choices, after))
    });
    let Some((before, choices, after)) = choice else {
        return vec![line.to_owned()];
    };
    let lines = choices.split('|');
    lines
        .flat_map(|choice| expand(&format!("{before}{}{after}", choice.trim())))
        .collect()
}

/// Formats probes as the text of a recording: each probe's line, followed by one line for each fact
/// about its response.
pub fn print(probes: &[Probe]) -> String {
    let mut text = String::new();
    for probe in probes {
        text.extend([&probe.line, "\n"]);
        text.extend(probe.facts.iter().flat_map(|fact| [FACT, fact, "\n"]));
    }
    text
}

/// Runs the probes in order, and returns them with the facts of their responses. Fails if a
/// response has an unexpected status, or lacks a fact that its probe requires.
pub fn run(nodes: &mut Nodes, probes: &[Probe]) -> Vec<Probe> {
    let mut answered = Vec::new();
    let mut problems = Vec::new();
    for probe in probes {
        let timeout = match problems.is_empty() {
            _ if probe.line.starts_with("change") => Duration::ZERO,
            true => WAIT_TIMEOUT,
            false => TIMEOUT_AFTER_FAILURE,
        };
        let start = Instant::now();
        let line = probe.line.clone();
        loop {
            let asked = Instant::now();
            match attempt(nodes, probe) {
                Ok(facts) => break answered.push(Probe { line, facts }),
                Err(why) if start.elapsed() >= timeout => {
                    break problems.push(format!("{line:.200}\n    {why:.1500}"));
                }
                Err(_) => {
                    nodes.assert_sound();
                    // Some probes wait half a minute, and each attempt may start a process.
                    let backoff = (start.elapsed() / 8).clamp(POLL, Duration::from_secs(1));
                    std::thread::sleep(pause_after(asked.elapsed()).max(backoff));
                }
            }
        }
    }
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
    nodes.assert_sound();
    answered
}

/// What a command printed, or a server responded.
struct Answer {
    status: i32,
    media_type: String,
    text: String,
    errors: String,
    json: Value,
}

fn attempt(nodes: &mut Nodes, probe: &Probe) -> Result<Facts, String> {
    let mut line = probe.line.clone();
    for (name, value) in &nodes.variables {
        line = line.replace(&format!("@{name}@"), value);
    }
    let (line, conditions) = line.split_once(" => ").unwrap_or((&line, ""));
    let (mode, line) = line.split_once(' ').unwrap();
    let (status, line) = line.split_once(' ').unwrap();
    let answer = match line.split(' ').next().unwrap() {
        "GET" | "POST" | "PUT" | "PATCH" | "DELETE" => {
            fetch(nodes, line, mode == "stream").map_err(|error| error.to_string())?
        }
        _ => execute(nodes, line),
    };
    let Answer { text, errors, .. } = &answer;
    if answer.status.to_string() != status {
        return Err(format!("status {}: {errors}{text:.400}", answer.status));
    }
    let mut excluded = Vec::new();
    for condition in conditions.split_whitespace() {
        if let Some(text) = condition.strip_prefix('!') {
            excluded.push(text);
            continue;
        }
        let (pointer, right) = condition.split_once(['=', '>']).unwrap();
        match answer.json.pointer(pointer) {
            Some(Value::String(found)) if condition.contains('>') => {
                nodes.variables.insert(right.to_owned(), found.clone());
            }
            Some(Value::Number(found)) if condition.contains('>') => {
                nodes.variables.insert(right.to_owned(), found.to_string());
            }
            Some(found) if serde_json::from_str(right).ok().as_ref() == Some(found) => {}
            found => return Err(format!("{pointer} is {found:?}: {text}")),
        }
    }
    let mut found = Facts::new();
    match mode {
        "status" | "stream" => {}
        "fields" | "change" => facts::fields("", &answer.json, &mut found),
        "values" => facts::values("", &answer.json, &mut found),
        "names" => found = facts::names(text),
        "words" => found.extend(text.split_whitespace().map(str::to_owned)),
        "help" if line == "tepui --help" => {
            // `--all` is needed to list all commands. Releases up to 0.2.0 ignore it, and always
            // list them all.
            // This starts the binary hundreds of times, and a test has only one binary.
            static OF_ALL_COMMANDS: OnceLock<Facts> = OnceLock::new();
            found.clone_from(OF_ALL_COMMANDS.get_or_init(|| {
                let mut facts = Facts::new();
                let full = execute(nodes, "tepui --help --all");
                add_help(nodes, "tepui", &full.text, &mut facts);
                facts
            }));
        }
        "help" => add_help(nodes, line.trim_end_matches(" --help"), text, &mut found),
        _ => panic!("{mode} is not a mode: {}", probe.line),
    }
    // No output was recorded as an empty list of JSON values. But whether a command has text for
    // people can depend on the time, as with the messages that `tepui notify log` lists.
    if mode == "change" && line.starts_with("tepui") && !line.contains("--json") {
        facts::fields("", &Value::Array(Vec::new()), &mut found);
    }
    found.retain(|fact| !excluded.iter().any(|text| fact.contains(text)));
    if !answer.media_type.is_empty() {
        found.insert(format!("Content-Type: {}", answer.media_type));
    }
    match &facts::missing(&probe.facts, &found)[..] {
        [] => Ok(found),
        missing => Err(format!("the answer lacks {}", missing.join("; "))),
    }
}

fn fetch(nodes: &mut Nodes, line: &str, is_stream: bool) -> io::Result<Answer> {
    let mut parts = line.splitn(4, ' ');
    let [method, node, path, body] = [(); 4].map(|()| parts.next().unwrap_or_default());
    let begin = |address: &str| {
        let mut connection = Connection::open_as(&nodes.identity, address, WAIT_TIMEOUT)?;
        let headers = [("Content-Type", JSON), ("Connection", "close")];
        connection.send(method, path, &headers, body.as_bytes());
        io::Result::Ok((Response::read_head(&mut connection.reader)?, connection))
    };
    // Masters name their leader as `master@ADDRESS`.
    let (mut response, mut connection) =
        begin(nodes.variables[node].trim_start_matches("master@"))?;
    // Follow only redirects to the same path on the leader. Any other redirect is recorded as the
    // response.
    let location = response.header("location").unwrap_or_default().to_owned();
    let target = location.split_once("//").map(|(_, target)| target);
    if let Some(leader) = target.and_then(|target| target.strip_suffix(path))
        && response.status == 307
    {
        (response, connection) = begin(leader)?;
    }
    match is_stream {
        true => nodes.streams.push(connection),
        false => response.read_body(&mut connection.reader)?,
    }
    let content_type = response.header("content-type").unwrap_or_default();
    Ok(Answer {
        status: response.status.into(),
        media_type: content_type.split(';').next().unwrap().to_owned(),
        json: response.json(),
        text: response.text(),
        errors: String::new(),
    })
}

fn execute(nodes: &Nodes, line: &str) -> Answer {
    // Search for the start of a word, because a variable's value may contain "tepui".
    let line = format!(" {line}");
    let (variables, arguments) = line.split_once(" tepui").unwrap();
    let mut command = nodes.command(&nodes.client);
    for variable in variables.split_whitespace() {
        match variable.split_once('=').unwrap() {
            (name, "") => command.env_remove(name),
            (name, value) => command.env(name, value),
        };
    }
    // Text between single quotes is one argument.
    for (index, part) in arguments.split('\'').enumerate() {
        match index % 2 {
            0 => command.args(part.split_whitespace()),
            _ => command.arg(part),
        };
    }
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let values = Deserializer::from_str(&text).into_iter::<Value>();
    Answer {
        status: output.status.code().unwrap_or(-1),
        media_type: String::new(),
        json: values.collect::<Result<_, _>>().unwrap_or_default(),
        errors: String::from_utf8_lossy(&output.stderr).into_owned(),
        text,
    }
}

fn add_help(nodes: &Nodes, command: &str, text: &str, found: &mut Facts) {
    let subcommands = facts::help(command, text, found);
    // Run `--help` again with the Mesos, Marathon and Chronos variables set. The help shows such a
    // variable only if it is set and Tepui's own variable is not.
    let ours = text
        .split(PREFIXES[0])
        .skip(1)
        .filter_map(|rest| rest.split(['=', ']', ' ', '\n']).next());
    let theirs: String = ours
        .flat_map(|name| PREFIXES[1..].iter().map(move |to| format!("{to}{name}=1 ")))
        .collect();
    let answer = execute(nodes, &format!("TEPUI_MASTER= {theirs}{command} --help"));
    facts::help(command, &answer.text, found);
    for name in subcommands {
        let command = format!("{command} {name}");
        let answer = execute(nodes, &format!("{command} --help"));
        add_help(nodes, &command, &answer.text, found);
    }
}
