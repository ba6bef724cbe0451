//! Measures containers: their start time, their memory overhead, and how well they are isolated.

pub mod cost;
mod idle;
mod launches;
mod neighbours;

pub(super) use idle::stat_numbers;
pub use neighbours::answer;

use super::driver::{Driver, Work, describe_isolation};
use super::{Error, LAUNCH_OR_CONTAINERS, MESOS_IDLE_LAUNCH_MS};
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
        let ms = |value: f64| format!("{value:.2}");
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
    report.text(
        "One master and one agent run as real processes on loopback. The framework and the \
         measured containers use the same cores.",
    );
    report.text(LAUNCH_OR_CONTAINERS);
    launches(options, &mut driver, &mut report)?;
    idle(
        options,
        &mut driver,
        &directory.path().display().to_string(),
        &mut report,
    )?;
    separation(options, &mut driver, &mut report)?;
    drop(driver);
    report.write(setup, "containers")
}

fn launches(options: &Options, driver: &mut Driver, report: &mut Report) -> Result<(), Error> {
    let work = Work::program(&["/bin/true"]);
    launches::one_by_one(driver, 5, &work)?;
    let mut table = Table::new(&["from ACCEPT to TASK_RUNNING, ms", "p50", "p99", "longest"]);
    let plain = launches::one_by_one(driver, options.single, &work)?;
    table.row(plain.row("a program of the host"));
    match launches::with_image(driver, options.single)? {
        Some(image) => table.row(image.row("an image that is cached")),
        None => eprintln!("left out: containers with images"),
    }
    report.text(format!(
        "{} containers of each kind, started one at a time:",
        options.single
    ));
    report.table(table);
    report.text(format!(
        "For a program of the host, Mesos 1.12.0 takes {MESOS_IDLE_LAUNCH_MS} ms. It was measured \
         with the driver of the `launch` report, and enforced no limits."
    ));
    let rate = launches::many(driver, options.many, &work)?;
    driver.check_all_finished()?;
    let mut table = Table::new(&["many containers", "per second", "lost"]);
    let name = format!(
        "{} programs of the host, at most 64 at a time",
        options.many
    );
    table.row([name, format!("{rate:.0}"), String::from("0")]);
    report.table(table);
    Ok(())
}

fn idle(
    options: &Options,
    driver: &mut Driver,
    directory: &str,
    report: &mut Report,
) -> Result<(), Error> {
    let idle = idle::measure(driver, options.idle, directory)?;
    let mut table = Table::new(&["idle containers", "measured"]);
    let rows = [
        (
            "CPU time of the agent and all helpers, % of a core",
            idle.cpu,
        ),
        (
            "memory of the helpers, MB for each container",
            idle.beside_kib / 1e3,
        ),
        (
            "memory of the agent, MB for each container",
            idle.agent_kib / 1e3,
        ),
    ];
    for (name, value) in rows {
        table.row([name.to_owned(), format!("{value:.2}")]);
    }
    report.text(format!("{} containers that sleep:", options.idle));
    report.table(table);
    Ok(())
}

fn separation(options: &Options, driver: &mut Driver, report: &mut Report) -> Result<(), Error> {
    let mut table = Table::new(&["response time of a task, ms", "p50", "p99", "longest"]);
    for (name, figures) in neighbours::measure(driver, options.seconds)? {
        table.row(figures.row(name));
    }
    report.text(
        "A task with cpus:1 answers small requests, one every 2 ms. Its neighbours have cpus:0.1 \
         and mem:256. The memory hog allocates memory until the kernel kills it, and restarts \
         immediately. The fork bomb starts as many processes as its limit allows.",
    );
    report.table(table);
    Ok(())
}
