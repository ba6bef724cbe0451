//! Runs the guides as their readers do.
//!
//! In `docs/tutorial.md`, each `sh` block is a script. All of them run in order, in one directory.
//! - A script that begins with [`STAYS`] keeps running beside those after it.
//! - A `text` block directly below a script shows its output. The test repeats the script until it
//!   succeeds and its output has the same words, because a reader who looks too early looks again.
//! - Numbers, times and ids differ from run to run, so words with digits are not compared.

mod messages;
mod recipes;

use crate::support::needs::available;
use crate::support::{Directory, Running, tepui, until};
use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

const TUTORIAL: &str = include_str!("../../../docs/tutorial.md");

/// All guides with commands that must exist.
const GUIDES: [&str; 27] = [
    TUTORIAL,
    include_str!("../../../docs/coming-from-mesos.md"),
    include_str!("../../../docs/containers.md"),
    include_str!("../../../docs/docker-engine.md"),
    include_str!("../../../docs/frameworks.md"),
    include_str!("../../../docs/jobs.md"),
    include_str!("../../../docs/keys.md"),
    include_str!("../../../docs/libprocess.md"),
    include_str!("../../../docs/limits.md"),
    include_str!("../../../docs/rights.md"),
    include_str!("../../../docs/secrets.md"),
    include_str!("../../../docs/security.md"),
    include_str!("../../../docs/output.md"),
    include_str!("../../../docs/masters.md"),
    include_str!("../../../docs/services.md"),
    include_str!("../../../docs/operating.md"),
    include_str!("../../../docs/site.md"),
    include_str!("../../../docs/rollouts.md"),
    include_str!("../../../docs/scaling.md"),
    include_str!("../../../docs/volumes.md"),
    include_str!("../../../docs/moves.md"),
    include_str!("../../../docs/pods.md"),
    include_str!("../../../docs/troubleshooting.md"),
    include_str!("../../../docs/production.md"),
    include_str!("../../../deploy/README.md"),
    include_str!("../../../README.md"),
    include_str!("../../../../README.md"),
];

const STAYS: &str = "# In a terminal of its own:\n";

/// The port of the web server in the tutorial.
const SERVER_PORT: u16 = 31_000;
const SERVER_PORTS: u16 = 500;

#[test]
fn the_tutorial_runs_as_it_is_written() {
    if !available(&["python3", "curl", "ss"]) {
        return;
    }
    let directory = Directory::new();
    let guide = with_own_addresses(TUTORIAL);

    let mut running = Vec::new();
    for (place, (script, expected)) in scripts(&guide).into_iter().enumerate() {
        let file = directory.path().join(format!("{place}.sh"));
        let log = directory.path().join(format!("{place}.log"));
        fs::write(&file, script).unwrap();
        let start = || {
            let _ = fs::remove_file(&log);
            Running::start(&mut shell(directory.path(), &file, &log), &log)
        };
        let stays = script.starts_with(STAYS);
        if stays {
            running.push(start());
        }
        let mut seen = String::new();
        until(&format!("this succeeds:\n{script}{expected}"), || {
            let has_succeeded = stays || start().wait() == 0;
            let output = fs::read_to_string(&log).unwrap_or_default();
            if output != seen {
                println!("{script}{output}");
                seen = output;
            }
            (has_succeeded && words(expected).is_subset(&words(&seen))).then_some(())
        });
    }
}

#[test]
fn commands_and_flags_in_the_guides_exist() {
    let mut checked = BTreeSet::new();
    for line in GUIDES.into_iter().flat_map(commands) {
        let words = line.split_whitespace().skip(1);
        // What follows belongs to another program.
        let words: Vec<&str> = words
            .take_while(|w| !["--", "|", "||"].contains(w))
            .collect();
        let is_name = |word: &&&str| word.chars().all(|c| c.is_ascii_lowercase() || c == '-');
        let is_flag = |word: &&&str| word.starts_with("--");
        let names: Vec<&str> = words
            .iter()
            .take_while(|w| is_name(w) && !is_flag(w))
            .copied()
            .collect();
        let help = tepui().args(&names).arg("--help").output().unwrap();
        assert!(help.status.success(), "{line}\n{help:?}");
        let help = String::from_utf8(help.stdout).unwrap();
        for flag in words.iter().filter(is_flag) {
            let end = flag.find(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c));
            let flag = &flag[..end.unwrap_or(flag.len())];
            assert!(help.contains(flag), "{line}\nhas no {flag}:\n{help}");
        }
        checked.insert(names.join(" "));
    }
    assert!(checked.len() > 20, "{checked:?}");
}

/// Runs a script of a guide, with its output in `log`.
fn shell(directory: &Path, file: &Path, log: &Path) -> Command {
    let binary = Path::new(env!("CARGO_BIN_EXE_tepui")).parent().unwrap();
    let path = std::env::var("PATH").unwrap();
    let output = OpenOptions::new().create(true).append(true).open(log);
    let mut command = Command::new("sh");
    command
        .arg("-e")
        .arg(file)
        .current_dir(directory)
        .env_clear()
        .env("PATH", format!("{}:{path}", binary.display()))
        .env("HOME", directory)
        .env("TMPDIR", directory)
        .env("TEPUI_STATE_DIR", directory.join("state"))
        .env("TEPUI_GC_DISK_HEADROOM", "0")
        .stdin(Stdio::null())
        .stdout(output.unwrap());
    command
}

/// The `sh` blocks of a guide, each with the output that is shown below it.
fn scripts(guide: &str) -> Vec<(&str, &str)> {
    // Prose and blocks in turn.
    let parts: Vec<&str> = guide.split("```").collect();
    let mut scripts = Vec::new();
    for place in (1..parts.len()).step_by(2) {
        let Some(script) = parts[place].strip_prefix("sh\n") else {
            continue;
        };
        let output = match parts[place + 1..] {
            [between, next, ..] if between.trim().is_empty() => next.strip_prefix("text\n"),
            _ => None,
        };
        scripts.push((script, output.unwrap_or_default()));
    }
    scripts
}

/// The lines in `sh` and `console` blocks and the code in the text that begin with `tepui`.
fn commands(guide: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for (place, part) in guide.split("```").enumerate() {
        let joined = part.replace("\\\n", " ");
        let lines: Vec<String> = match place % 2 {
            0 => part
                .split('`')
                .skip(1)
                .step_by(2)
                .map(|code| code.replace('\n', " "))
                .collect(),
            _ if part.starts_with("sh\n") => joined.lines().map(str::to_owned).collect(),
            _ if part.starts_with("console\n") => {
                let typed = joined.lines().filter_map(|line| line.strip_prefix("$ "));
                typed.map(str::to_owned).collect()
            }
            _ => Vec::new(),
        };
        commands.extend(lines.into_iter().filter(|line| line.starts_with("tepui ")));
    }
    commands
}

/// The words without digits, in the singular: hosts differ in their number of CPUs.
fn words(output: &str) -> BTreeSet<&str> {
    output
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty() && !word.contains(|c: char| c.is_ascii_digit()))
        .map(|word| word.trim_end_matches('s'))
        .collect()
}

/// The guide with loopback addresses that only this process uses, so that the default ports are
/// free, and with a free port for the server.
fn with_own_addresses(guide: &str) -> String {
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let server = (SERVER_PORT..SERVER_PORT + SERVER_PORTS).find(is_free);
    guide
        .replace("127.0.0.", &format!("127.{}.{low}.", high | 128))
        .replace(&SERVER_PORT.to_string(), &server.unwrap().to_string())
}

fn is_free(port: &u16) -> bool {
    TcpListener::bind(("127.0.0.1", *port)).is_ok()
}
