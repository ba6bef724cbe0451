//! Measures commands that run to their end, and has the row of the simulator.

use super::cost::{Cost, Finished, Sample};
use super::{Row, Subject};
use crate::commands::{Error, at, children_cpu};
use nix::sys::resource::{UsageWho, getrusage};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs a command as the only child of this process, and prints its cost and its output as JSON.
/// The kernel reports an exact peak of memory only as the maximum over all children of a process.
///
/// # Errors
/// If the command cannot be started.
pub fn print_usage(program: &Path, arguments: &[String]) -> Result<(), Error> {
    let output = Command::new(program).args(arguments).output();
    let output = at(program.display(), output)?;
    let peak_kib = getrusage(UsageWho::RUSAGE_CHILDREN)?.max_rss();
    let finished = Finished {
        cost: Cost {
            seconds: children_cpu().as_secs_f64(),
            megabytes: peak_kib as f64 * 1024.0 / 1e6,
        },
        code: output.status.code(),
        output: String::from_utf8_lossy(&output.stdout).into_owned(),
        errors: String::from_utf8_lossy(&output.stderr).into_owned(),
    };
    println!("{}", serde_json::to_string(&finished)?);
    Ok(())
}

/// Runs `tepui` in `directory`, with arguments that are separated by spaces. Fails unless it exits
/// with one of `codes`.
pub(super) fn run(
    binary: &Path,
    directory: &Path,
    arguments: &str,
    codes: &[i32],
) -> Result<Finished, Error> {
    let mut command = Command::new(std::env::current_exe()?);
    command.current_dir(directory).arg("usage-of").arg(binary);
    let output = command.arg("--").args(arguments.split(' ')).output()?;
    if !output.status.success() {
        return Err(Error(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    let finished: Finished = serde_json::from_slice(&output.stdout)?;
    // A command that rejects its flags can have one of the codes too, but prints no answer.
    if finished.code.is_some_and(|code| codes.contains(&code)) && finished.result().is_object() {
        return Ok(finished);
    }
    let why = finished.errors.lines().next().unwrap_or_default();
    Err(Error(format!("tepui {arguments} failed: {why}")))
}

pub(super) fn simulator() -> Row {
    Row {
        name: "simulated-agents",
        usual_size: 1_000,
        description: String::from(
            "`tepui sim run` with three masters, N agents and 2 N tasks, for 80 simulated seconds. \
             The leader crashes once.",
        ),
        subject: Subject::Simulator,
    }
}

pub(super) fn simulate(binary: &Path, agents: usize) -> Result<Sample, Error> {
    let finished = simulation(binary, agents + 1)?;
    // The base runs last, so that it never pays for reading the binary from disk.
    let cost = finished.beyond(&simulation(binary, 1)?);
    Ok(Sample {
        costs: vec![("sim", cost)],
        whole: None,
    })
}

fn simulation(binary: &Path, agents: usize) -> Result<Finished, Error> {
    let tasks = 2 * agents;
    let scenario = format!(
        "cluster: {{ masters: 3, agents: {agents}, resources: \"cpus:16;mem:65536\" }}\n\
         workload: [ {{ service: {{ name: web, instances: {tasks} }} }} ]\n\
         faults: [ {{ at: 40s, crash: leader, for: 5s }} ]\n\
         liveness: {{ after: 80s, within: 60s }}\n"
    );
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("cluster.yaml"), scenario)?;
    let arguments = "sim run --json cluster.yaml";
    let finished = run(binary, directory.path(), arguments, &[0])?;
    // A run passes only if all tasks run in the end.
    let outcome = finished.result();
    if outcome["verdict"] != "passed" {
        return Err(Error(format!("the verdict is {}", outcome["verdict"])));
    }
    Ok(finished)
}
