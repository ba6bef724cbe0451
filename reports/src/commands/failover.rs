//! Measures failover on a real cluster. The leader is either killed with `kill -9`, in which case
//! the results are compared with Mesos, or suspended so that it no longer responds.

use super::{Error, Figures, real_isolation};
use crate::units::ms;
use crate::{Report, Setup};
use clap::{Args, ValueEnum};
use serde::Deserialize;
use tepui_render::Table;

/// How the leader is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum How {
    /// The leader is killed with `kill -9`.
    Kill,
    /// The leader is suspended with `kill -STOP`.
    Stop,
}

impl How {
    /// The value of `--how`, and a description of what happens to the leader.
    const fn described(self) -> (&'static str, &'static str) {
        match self {
            How::Kill => ("kill", "`kill -9` of the leader"),
            How::Stop => ("stop", "`kill -STOP` of the leader"),
        }
    }
}

/// The flags of the `failover` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How the leader is lost.
    #[arg(long, default_value = "kill")]
    how: How,
    /// How many failovers to trigger.
    #[arg(long, default_value_t = 20)]
    kills: u32,
    /// How many agents run.
    #[arg(long, default_value_t = 2)]
    agents: u32,
    /// How many tasks run during the failovers.
    #[arg(long, default_value_t = 20)]
    tasks: u32,
}

/// The output of `tepui measure failover`.
#[derive(Deserialize)]
struct Measured {
    new_leader: Figures,
    agents_back: Figures,
    scheduler_subscribed: Figures,
    first_offer: Figures,
    tasks_lost: u64,
}

/// The median and the range of a duration that was measured on Mesos, in ms.
#[derive(Clone, Copy)]
struct Mesos {
    median: f64,
    range: (f64, f64),
}

const fn mesos(median: f64, low: f64, high: f64) -> Option<Mesos> {
    Some(Mesos {
        median,
        range: (low, high),
    })
}

/// The recovery times of Mesos 1.12.0, in ms after the kill: median and range. It had three
/// masters, the replicated log, and ZooKeeper with the default session timeout of 10 s. The time
/// until its first offer was not measured.
const MESOS_MS: [(&str, Option<Mesos>); 4] = [
    ("new leader", mesos(9_500.0, 8_500.0, 10_500.0)),
    ("agents back", mesos(10_100.0, 8_800.0, 10_900.0)),
    ("scheduler subscribed", mesos(9_600.0, 8_700.0, 10_400.0)),
    ("first offer", None),
];

/// Measures and writes `failover.md`. Other values of `--how` add a suffix, as in
/// `failover-stop.md`.
///
/// # Errors
/// If the cluster does not recover, or a task was lost.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let Options {
        how,
        kills,
        agents,
        tasks,
    } = options;
    let kills = kills.to_string();
    let agents = agents.to_string();
    let tasks = tasks.to_string();
    let (name, what) = how.described();
    let arguments = [
        "failover", "--how", name, "--kills", &kills, "--agents", &agents, "--tasks", &tasks,
    ];
    let measured: Measured = setup.measure(&arguments)?;
    let mut report = Report::new("Failover", &real_isolation(setup)?);
    report.result(format!(
        "After {what}, another master leads in {}, and all agents are back in {}. In {kills} \
         failovers, {} of {tasks} running tasks were lost.",
        ms(measured.new_leader.p50_ms),
        ms(measured.agents_back.p50_ms),
        measured.tasks_lost
    ));
    report.table(table(&measured));
    report.method(format!(
        "Three masters and {agents} agents run as real processes on one host. Times are \
         medians, from the signal. Mesos 1.12.0 was measured once on the same kind of host, after \
         `kill -9`, with ZooKeeper's default session timeout of 10 s."
    ));
    report.method(
        "`kill -9` is the best case, because the host closes the leader's connections at once. \
         After a hang, a power cut or a partition, the other masters first wait for a timeout: see \
         [those times](simulator.md#simulated-and-real-timings).",
    );
    let file = match how {
        How::Kill => "failover".to_owned(),
        How::Stop => format!("failover-{name}"),
    };
    report.write(setup, &file)?;
    if measured.tasks_lost == 0 {
        return Ok(());
    }
    Err(Error(format!("{} tasks were lost", measured.tasks_lost)))
}

fn table(measured: &Measured) -> Table {
    let mut table = Table::new(&["until", "Tepui", "range", "Mesos", "range"]);
    let series = [
        &measured.new_leader,
        &measured.agents_back,
        &measured.scheduler_subscribed,
        &measured.first_offer,
    ];
    let range = |(low, high)| format!("{} to {}", ms(low), ms(high));
    for ((name, mesos), ours) in MESOS_MS.iter().zip(series) {
        table.row([
            (*name).to_owned(),
            ms(ours.p50_ms),
            range((ours.min_ms, ours.max_ms)),
            mesos.map_or_else(|| "not measured".to_owned(), |mesos| ms(mesos.median)),
            mesos.map_or_else(String::new, |mesos| range(mesos.range)),
        ]);
    }
    table
}
