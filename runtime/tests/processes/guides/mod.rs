//! Runs the commands in the guides, as a reader would.
//!
//! In a tutorial, each `sh` block is a script. The scripts run in order, in one directory.
//! - A script that begins with [`STAYS`] keeps running in the background while the later ones run.
//! - A `text` block directly below a script shows its expected output. The test repeats the script
//!   until it succeeds and its output has the same words, as a reader would retry a command that
//!   ran too early.
//! - Numbers, times and ids differ from run to run, so words with digits are not compared.

mod messages;
mod recipes;

use crate::support::needs::available;
use crate::support::{Directory, Running, tepui, until};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

const FIRST_APP: &str = include_str!("../../../docs/tutorials/first-app.md");
const THREE_HOSTS: &str = include_str!("../../../docs/tutorials/three-hosts.md");

const STAYS: &str = "# In a terminal of its own:\n";

/// The port of the web server in the tutorial.
const SERVER_PORT: u16 = 31_000;
const SERVER_PORTS: u16 = 500;

#[test]
fn the_tutorial_of_the_first_app_runs_as_it_is_written() {
    if !available(&["python3", "curl"]) {
        return;
    }
    // This is what `cargo start` runs, on an address of its own.
    let start = format!(
        "```sh\n{STAYS}exec tepui local --examples --ip 127.0.0.1\n```\n\
         ```text\nready Web UI\n```\n\
         ```sh\ntepui context add local 127.0.0.1:5050\n```\n\
         ```sh\ntepui logs /examples/hello\n```\n```text\nHello from Tepui\n```\n\
         ```sh\ntepui logs example-report\n```\n```text\nReport of\n```\n"
    );
    follow(&format!("{start}{FIRST_APP}"));
}

#[test]
fn the_tutorial_of_three_hosts_runs_as_it_is_written() {
    if available(&["python3", "curl", "ss"]) {
        follow(THREE_HOSTS);
    }
}

/// Runs the scripts of a tutorial, and compares their output.
fn follow(tutorial: &str) {
    let directory = Directory::new();
    let guide = with_own_addresses(tutorial);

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

/// Adds the text of each page in `directory` and below it. The reference of commands is left out,
/// because it is generated from the flags.
fn read_pages(directory: &Path, pages: &mut Vec<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            read_pages(&path, pages);
        } else if path.extension().is_some_and(|ending| ending == "md")
            && !path.ends_with("reference/commands.md")
        {
            pages.push(fs::read_to_string(path).unwrap());
        }
    }
}

#[test]
fn commands_and_flags_in_the_guides_exist() {
    let mut pages = vec![String::from(include_str!("../../../../README.md"))];
    read_pages(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("docs"),
        &mut pages,
    );
    let mut helps = BTreeMap::new();
    let mut problems = Vec::new();
    for line in pages.iter().flat_map(|page| commands(page)) {
        let words = line.split_whitespace().skip(1);
        // Stop at `--` or a pipe, because the words after it belong to another program.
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
        if names.first() == Some(&"help") {
            continue;
        }
        let help = helps
            .entry(names.join(" "))
            .or_insert_with(|| tepui().args(&names).arg("--help").output().unwrap());
        if !help.status.success() {
            problems.push(format!("{line}: there is no such command"));
            continue;
        }
        let help = String::from_utf8_lossy(&help.stdout);
        for flag in words.iter().filter(is_flag) {
            let end = flag.find(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c));
            let flag = &flag[..end.unwrap_or(flag.len())];
            if !help.contains(flag) && !help.contains(&flag.replace('_', "-")) {
                problems.push(format!("{line}: there is no flag {flag}"));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert!(helps.len() > 20, "{:?}", helps.keys());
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
    // Splitting at the fences gives alternating prose and code blocks.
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

/// Extracts the `tepui` commands from a guide's `sh` blocks, `console` blocks and inline code.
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

/// Returns the words of `output` in singular form, leaving out those with digits. Outputs can then
/// be compared although hosts differ in their number of CPUs.
fn words(output: &str) -> BTreeSet<&str> {
    output
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty() && !word.contains(|c: char| c.is_ascii_digit()))
        .map(|word| word.trim_end_matches('s'))
        .collect()
}

/// Rewrites the guide to use loopback addresses that are unique to this process, so that the
/// default ports are free. The web server also gets a free port.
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
