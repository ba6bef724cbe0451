//! Measures containers: their start time, their memory overhead, and how well they are isolated.

pub mod cost;
mod idle;
mod launches;
mod neighbours;

pub(super) use idle::stat_numbers;
pub use neighbours::answer;

use super::driver::{Driver, Work, describe_isolation};
use super::{Error, MESOS_IDLE_LAUNCH_MS};
use crate::units::{bytes, count, ms, rounded};
use crate::{Report, Setup};
use clap::Args;
use std::time::Duration;
use tepui_render::Table;

/// The flags of the `containers` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How many containers are started one after another.
    #[arg(long, default_value_t = 200)]
    single: usize,
    /// How many containers are started as fast as possible.
    #[arg(long, default_value_t = 3_000)]
    many: usize,
    /// How many idle containers run at the same time.
    #[arg(long, default_value_t = 1_000)]
    idle: usize,
    /// The duration of each phase of the noisy-neighbour test, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

/// Statistics of durations, in ms.
#[derive(Clone, Copy, Debug)]
struct Figures {
    p50: f64,
    p99: f64,
    max: f64,
}

impl Figures {
    /// Computes the statistics. `times` must not be empty.
    fn of(mut times: Vec<Duration>) -> Figures {
        times.sort_unstable();
        let at = |share: f64| {
            let index = (times.len() as f64 * share) as usize;
            times[index.min(times.len() - 1)].as_secs_f64() * 1e3
        };
        Figures {
            p50: at(0.5),
            p99: at(0.99),
            max: at(1.0),
        }
    }

    fn row(&self, name: &str) -> [String; 4] {
        [name.to_owned(), ms(self.p50), ms(self.p99), ms(self.max)]
    }
}

/// Measures and writes `containers.md`.
///
/// # Errors
/// If this process is not root, or a task fails.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Error(String::from("only root can isolate containers")));
    }
    let binary = setup.tepui()?;
    let directory = tempfile::Builder::new()
        .prefix("tepui-containers-")
        .tempdir()?;
    let mut driver = Driver::start(binary, directory.path())?;
    let isolation = describe_isolation(&driver)?;
    let mut report = Report::new("Containers", &isolation);
    let mut table = Table::new(&["time", "median", "p99", "longest"]);
    launches(options, &mut driver, &mut table, &mut report)?;
    let path = directory.path().display().to_string();
    let idle = idle::measure(&mut driver, options.idle, &path)?;
    for (name, figures) in neighbours::measure(&mut driver, options.seconds)? {
        table.row(figures.row(&format!("a task's response, {name}")));
    }
    drop(driver);
    report.result(format!(
        "Each idle container adds {} of memory, and {} of them use {} % of a core.",
        bytes((idle.beside_kib + idle.agent_kib) * 1024.0),
        count(options.idle),
        rounded(idle.cpu)
    ));
    report.table(table);
    report.method(format!(
        "One master, one agent and the driver share the host's cores. A start lasts from ACCEPT to \
         `TASK_RUNNING`, for {} tasks of each kind, one at a time. Mesos 1.12.0 took {}, with a \
         Python driver and no limits. The rate is that of {} tasks, at most 64 at a time, and none \
         was lost. The idle cost is that of the agent and its helper processes.",
        count(options.single),
        ms(MESOS_IDLE_LAUNCH_MS),
        count(options.many)
    ));
    report.method(
        "The responding task has 1 CPU, and gets a request every 2 ms. Its neighbours have 0.1 \
         CPUs and 256 MiB. The memory hog restarts whenever the kernel kills it, and the fork bomb \
         starts as many processes as its limit allows.",
    );
    report.write(setup, "containers")
}

fn launches(
    options: &Options,
    driver: &mut Driver,
    table: &mut Table,
    report: &mut Report,
) -> Result<(), Error> {
    let work = Work::program(&["/bin/true"]);
    launches::one_by_one(driver, 5, &work)?;
    let plain = launches::one_by_one(driver, options.single, &work)?;
    table.row(plain.row("start of a program of the host"));
    match launches::with_image(driver, options.single)? {
        Some(image) => table.row(image.row("start of a cached image")),
        None => eprintln!("left out: containers with images"),
    }
    let rate = launches::many(driver, options.many, &work)?;
    driver.check_all_finished()?;
    report.result(format!(
        "An isolated task starts in {}, and one agent runs {} a second.",
        ms(plain.p50),
        rounded(rate)
    ));
    Ok(())
}
