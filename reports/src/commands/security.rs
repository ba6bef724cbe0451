//! What TLS and permission checks cost, in paired runs, and how long a host takes to join.

use super::{Error, at, real_isolation};
use crate::units::ms;
use crate::{Report, Setup};
use clap::Args;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Instant;
use tepui_render::Table;
use tepui_testkit::ports::free_ports;

/// The flags of the `security` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How many pairs of runs (one insecure, one secure) to measure, and how many host joins.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=50))]
    pairs: u8,
}

/// One benchmark: the arguments for `tepui measure`, and the report rows that it produces. Each row
/// has a description, the JSON pointer to its value in the output, and the factor that converts
/// that value to milliseconds.
type Trial = (&'static str, &'static [(&'static str, &'static str, f64)]);

const TRIALS: [Trial; 4] = [
    (
        // One offer of each agent is enough, so no launch waits for the allocation interval.
        "tasks --agents=2500 --tasks=100000",
        &[(
            "100,000 launches on 2,500 simulated agents",
            "/seconds",
            1e3,
        )],
    ),
    (
        "schedulers scale --size=100 --rounds=5",
        &[(
            "an app grows to 100 containers on four real agents",
            "/times/running/p50_ms",
            1.0,
        )],
    ),
    (
        "failover --kills=25",
        &[
            (
                "`kill -9` of the leader, until the next one",
                "/new_leader/mean_ms",
                1.0,
            ),
            (
                "the same, until all agents are back",
                "/agents_back/mean_ms",
                1.0,
            ),
            (
                "the same, until the first offer",
                "/first_offer/mean_ms",
                1.0,
            ),
        ],
    ),
    (
        "schedulers large --size=3000 --rounds=1",
        &[
            ("`GET /v2/apps` with 3,000 apps", "/times/list/p50_ms", 1.0),
            (
                "3,000 apps are posted, each on a new connection",
                "/times/posted/p50_ms",
                1.0,
            ),
        ],
    ),
];

/// Runs the security measurements, and writes their results to `security.md`.
///
/// # Errors
/// If a run fails.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let pairs = options.pairs;
    let mut report = Report::new("What security costs", &real_isolation(setup)?);
    let mut table = Table::new(&["work", "insecure", "secure", "ratio", "range of ratios"]);
    let mut ratios = Vec::new();
    for (arguments, rows) in TRIALS {
        let runs: Result<Vec<_>, _> = (0..pairs).map(|n| pair(setup, arguments, n)).collect();
        let runs = runs?;
        for (name, place, factor) in rows {
            let figures = |side: usize| {
                let figure = |run: &[Value; 2]| Some(run[side].pointer(place)?.as_f64()? * factor);
                let all: Option<Vec<f64>> = runs.iter().map(figure).collect();
                all.ok_or_else(|| Error(format!("tepui measure {arguments}: no {place}")))
            };
            let insecure = figures(0)?;
            let secure = figures(1)?;
            ratios.push(ratios_of(&insecure, &secure)[1]);
            table.row(row(name, &insecure, &secure));
        }
    }
    let [least, _, greatest] = spread(ratios);
    report.result(format!(
        "With TLS and permission checks, the work below takes {least:.2} to {greatest:.2} times as \
         long. An agent joins a secure cluster in {}, and a master with both schedulers in {}.",
        ms(median_join(setup.tepui()?, "agent", pairs)?),
        ms(median_join(setup.tepui()?, "master", pairs)?)
    ));
    report.table(table);
    report.method(format!(
        "The figures are medians of {pairs} pairs of runs in alternating order, and a ratio is the \
         median within the pairs. The clients share the host's cores, so their side of TLS counts \
         too. New connections resume a TLS session, as those of Tepui's components do; the full \
         handshake of a client such as curl costs more. A run's failover is the mean of 25, \
         because the components wait a random time before they retry. A join lasts until \
         `tepui join` prints that the host is ready."
    ));
    report.write(setup, "security")
}

/// Runs `tepui measure` without and with `--secure`, and returns the two outputs in that order.
fn pair(setup: &Setup, arguments: &str, number: u8) -> Result<[Value; 2], Error> {
    eprintln!("{arguments}: pair {}", number + 1);
    let mut outputs = [Value::Null, Value::Null];
    for side in [number % 2, 1 - number % 2].map(usize::from) {
        let words = arguments
            .split(' ')
            .chain((side == 1).then_some("--secure"));
        outputs[side] = setup.measure(&words.collect::<Vec<_>>())?;
        if let Some(why) = outputs[side]["error"].as_str() {
            return Err(Error(format!("tepui measure {arguments}: {why}")));
        }
    }
    Ok(outputs)
}

/// Returns the minimum, the median and the maximum of the values in `all`, which must not be empty.
fn spread(mut all: Vec<f64>) -> [f64; 3] {
    all.sort_by(f64::total_cmp);
    [all[0], all[all.len() / 2], all[all.len() - 1]]
}

/// The least, the median and the greatest ratio within the pairs.
fn ratios_of(insecure: &[f64], secure: &[f64]) -> [f64; 3] {
    let pairs = secure.iter().zip(insecure);
    spread(pairs.map(|(secure, insecure)| secure / insecure).collect())
}

fn row(name: &str, insecure: &[f64], secure: &[f64]) -> [String; 5] {
    let [least, ratio, greatest] = ratios_of(insecure, secure);
    [
        name.to_owned(),
        ms(spread(insecure.to_vec())[1]),
        ms(spread(secure.to_vec())[1]),
        format!("{ratio:.2}"),
        format!("{least:.2} to {greatest:.2}"),
    ]
}

/// The process of `tepui init` or `join`. It stops its components on SIGTERM.
struct Host(Child);

impl Drop for Host {
    fn drop(&mut self) {
        let pid = nix::unistd::Pid::from_raw(self.0.id().cast_signed());
        // The process may have exited already.
        let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM);
        let _ = self.0.wait();
    }
}

/// Runs `command` on free ports of loopback, and waits until the host is ready.
fn host(mut command: Command, directory: &Path, is_master: bool) -> Result<Host, Error> {
    let flags = ["agent_port", "port", "service_port", "cron_port"];
    let ports = free_ports(if is_master { flags.len() } else { 1 })?;
    let flags = flags.iter().zip(&ports);
    command.args(flags.map(|(flag, port)| format!("--{flag}={port}")));
    command.arg("--ip=127.0.0.1").arg("--work_dir");
    command.arg(directory.join(ports[0].to_string()));
    let mut host = Host(command.stdout(Stdio::piped()).spawn()?);
    let output = BufReader::new(host.0.stdout.as_mut().expect("it is piped"));
    let mut lines = output.lines().map_while(Result::ok);
    if lines.any(|line| line.starts_with("ready ")) {
        return Ok(host);
    }
    Err(Error(String::from("a host exited before it was ready")))
}

fn median_join(binary: &Path, purpose: &str, count: u8) -> Result<f64, Error> {
    let times: Result<Vec<f64>, _> = (0..count).map(|_| join(binary, purpose)).collect();
    Ok(spread(times?)[1])
}

/// Creates a cluster, and returns how many milliseconds a second host takes to join it.
fn join(binary: &Path, purpose: &str) -> Result<f64, Error> {
    let directory = tempfile::tempdir()?;
    let tepui = |arguments: &[&str]| {
        let mut command = Command::new(binary);
        for variable in ["XDG_CONFIG_HOME", "XDG_STATE_HOME"] {
            command.env(variable, directory.path().join(variable));
        }
        command.args(arguments);
        command
    };
    let _first = host(tepui(&["init"]), directory.path(), true)?;
    let output = at(
        "tepui token",
        tepui(&["token", "create", "--join", purpose]).output(),
    )?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let line = printed
        .lines()
        .find_map(|line| line.trim().strip_prefix("tepui "))
        .ok_or_else(|| Error(String::from("tepui token printed no join command")))?;
    let command = tepui(&line.split(' ').collect::<Vec<_>>());
    let start = Instant::now();
    let _second = host(command, directory.path(), purpose == "master")?;
    Ok(start.elapsed().as_secs_f64() * 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_that_of_pairs_so_a_slow_minute_does_not_count() {
        let row = row("x", &[10.0, 100.0, 20.0], &[12.0, 105.0, 21.6]);
        assert_eq!(row[1..], ["20 ms", "21.6 ms", "1.08", "1.05 to 1.20"]);
    }
}
