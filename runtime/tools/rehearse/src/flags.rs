//! The flags of `tepui rehearse`.

use clap::{ArgGroup, Args};
use std::path::PathBuf;
use std::time::Duration;
use tepui_commands::To;
use tepui_core::resources::Role;
use tepui_sim::units::parse_duration;

const EXIT_CODES: &str = "\
Exit codes:
  0    every run went well
  1    a run went wrong
  2    wrong usage, or an invalid file
  3    there is no such app or host
  4    the cluster could not be read
  5    not allowed to read it
  6    the simulation itself failed; please report this, with the file of --scenario
  7    cannot tell: every run went well, but something that matters is not known
  130  ended by ctrl-C before a run went wrong";

/// The longest duration that a command-line flag accepts.
const TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// Flags of `tepui rehearse`.
#[derive(Clone, Debug, Args)]
#[command(after_help = EXIT_CODES, next_help_heading = "Change")]
#[command(group(ArgGroup::new("change").required(true).multiple(true)
    .args(["file", "scale", "restart", "drain", "lose", "lose_any", "save"])))]
pub struct Flags {
    /// JSON or YAML with new definitions of apps, pods, groups or a job, as for `tepui run`.
    pub(crate) file: Option<PathBuf>,
    /// Scale an app. Like the next three flags, it can be repeated.
    #[arg(long, value_name = "APP=COUNT", value_parser = named_count)]
    pub(crate) scale: Vec<(String, u32)>,
    /// Replace all instances of an app.
    #[arg(long, value_name = "APP")]
    pub(crate) restart: Vec<String>,
    /// Drain a host, an agent by its id, or all agents with an attribute such as rack=r1. With a
    /// change of apps, this happens in the middle of that change.
    #[arg(long, value_name = "HOST")]
    pub(crate) drain: Vec<String>,
    /// Move the instances before the drain, as `tepui drain --start-first` does.
    #[arg(long, requires = "drain")]
    pub(crate) start_first: bool,
    /// Cancel the open deployments of the changed apps, as `--force` of other commands does.
    #[arg(long)]
    pub(crate) force: bool,
    /// Permanently cut the power of a host, or of all hosts with an attribute such as rack=r1. With
    /// another change, this happens in the middle of that change.
    #[arg(long, value_name = "HOST")]
    pub(crate) lose: Vec<String>,
    /// Lose a different `host`, or a different value of an attribute such as `rack`, in each run.
    #[arg(long, value_name = "FIELD", conflicts_with = "lose")]
    pub(crate) lose_any: Option<String>,
    /// Assume that this role is preemptible, so that the master may stop its tasks for the change.
    #[arg(long, value_name = "ROLE", value_parser = role)]
    pub(crate) preemptible: Vec<Role>,
    #[command(flatten)]
    pub(crate) programs: Programs,
    /// How many instances must be ready at all times; applies to every app if none is given. By
    /// default, as many as its upgradeStrategy guarantees, or 1 if hosts are drained or lost.
    #[arg(long, value_name = "[APP=]COUNT", value_parser = count, help_heading = "Demands")]
    pub(crate) at_least: Vec<(String, u32)>,
    /// The simulated time after which the change must be done.
    #[arg(long, value_name = "TIME", default_value = "15min", value_parser = time)]
    #[arg(help_heading = "Demands")]
    pub(crate) within: Duration,
    #[command(flatten)]
    pub(crate) outputs: Outputs,
    /// Read a saved snapshot instead of a live cluster.
    #[arg(long, value_name = "COPY", help_heading = "Cluster")]
    pub(crate) from: Option<PathBuf>,
    /// Save a snapshot of the cluster. It contains no commands, variables or secrets.
    #[arg(long, value_name = "COPY", help_heading = "Cluster")]
    pub(crate) save: Option<PathBuf>,
    /// The scheduler's framework, if the cluster has several: its name or id.
    #[arg(long, value_name = "FRAMEWORK", help_heading = "Cluster")]
    pub(crate) framework: Option<String>,
    #[command(flatten)]
    pub(crate) to: To,
}

/// Assumptions about how the apps' programs behave, since app definitions do not specify that.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Programs")]
pub(crate) struct Programs {
    /// How long a program takes to become ready after it starts.
    // The default is shorter than the 5 s after which the scheduler trusts a task without health
    // checks. Otherwise this assumption alone would fail every rolling update of such an app.
    #[arg(long, value_name = "TIME[..TIME]", default_value = "1s..4s", value_parser = times)]
    pub healthy_after: [Duration; 2],
    /// How long a program takes to exit after SIGTERM.
    #[arg(long, value_name = "TIME[..TIME]", default_value = "0s..1s", value_parser = times)]
    pub stops_after: [Duration; 2],
    /// Assume that the new version runs, but never becomes ready.
    #[arg(long)]
    pub never_healthy: bool,
    /// Assume that the new version crashes this long after each start.
    #[arg(long, value_name = "TIME[..TIME]", value_parser = times)]
    pub crashes_after: Option<[Duration; 2]>,
}

impl Programs {
    /// Whether the new version does not work.
    pub fn are_broken(&self) -> bool {
        self.never_healthy || self.crashes_after.is_some()
    }
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Runs")]
pub(crate) struct Outputs {
    /// How many seeds to try. Fewer are tried once a run has gone wrong.
    #[arg(long, default_value_t = 1000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub runs: u64,
    /// How many runs at once [default: one for each core].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Print only one JSON object.
    #[arg(long)]
    pub json: bool,
    /// Write an HTML report about the worst run.
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Write only the chart of the HTML report.
    #[arg(long, value_name = "FILE")]
    pub svg: Option<PathBuf>,
    /// Write the worst run as a scenario, which `tepui sim run` repeats.
    #[arg(long, value_name = "FILE")]
    pub scenario: Option<PathBuf>,
}

fn count(text: &str) -> Result<(String, u32), String> {
    let (app, count) = text.rsplit_once('=').unwrap_or(("", text));
    let count = count
        .parse()
        .map_err(|_| "write an app and a number, as in /shop=4")?;
    Ok((app.to_owned(), count))
}

fn named_count(text: &str) -> Result<(String, u32), String> {
    let named = Some(count(text)?).filter(|(app, _)| !app.is_empty());
    named.ok_or_else(|| "name the app too, as in /shop=4".into())
}

fn role(text: &str) -> Result<Role, String> {
    Role::new(text).map_err(|error| error.to_string())
}

fn time(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text).map_err(|error| error.to_string())?;
    if time > TIME_MAX {
        return Err("a rehearsal covers at most 24 hours".into());
    }
    Ok(time)
}

fn times(text: &str) -> Result<[Duration; 2], String> {
    let (least, most) = text.split_once("..").unwrap_or((text, text));
    let times = Some([time(least)?, time(most)?]).filter(|[least, most]| least <= most);
    times.ok_or_else(|| "write the shorter time first, as in 5s..20s".into())
}
