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
mod site;

use crate::support::cluster::Cluster;
use crate::support::needs::available;
use crate::support::{Directory, Running, until};
use std::collections::BTreeSet;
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

#[test]
fn the_readme_shows_the_real_answer_of_why() {
    let readme = include_str!("../../../../README.md");
    let block = |kind| {
        readme
            .split("```")
            .find_map(|part| part.strip_prefix(kind))
            .unwrap()
    };
    // The image and its port require root and a registry, and have no part in the answer.
    let is_kept = |line: &&str| {
        ["id:", "instances:", "mem:"]
            .iter()
            .any(|key| line.starts_with(key))
    };
    let app = Vec::from_iter(block("yaml\n").lines().filter(is_kept)).join("\n");
    let (typed, answer) = block("console\n$ tepui ").split_once('\n').unwrap();

    let mut cluster = Cluster::with_masters(1, &[]);
    for _ in 0..2 {
        cluster.add_agent(&["--resources=cpus=4,mem=4Gi"]);
    }
    let _service = cluster.service(&[]);
    let file = cluster.path("web.yaml");
    fs::write(&file, app + "\ncmd: sleep 600").unwrap();
    (cluster.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    cluster.says(0, &["run", file.to_str().unwrap(), "--no-wait"]);
    until(answer, || {
        let said = cluster.says(0, &Vec::from_iter(typed.split(' ')));
        said.starts_with(answer).then_some(())
    });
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
