//! The setup that all reports share: what is measured, where the results are written, and the
//! measurement conditions that each report states.

use crate::commands::{Error, at, target_directory};
use clap::Args;
use serde::de::DeserializeOwned;
use std::cell::OnceCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The directory of the reports that are committed.
pub const PUBLISHED: &str = "reports/published";

/// Git pathspecs that exclude what publishing writes, which does not affect the measured code.
const NOT_PUBLISHED: [&str; 2] = [":!reports/published", ":!README.md"];

/// How long the host's load is observed. The kernel counts CPU time in steps of 10 ms.
const LOAD_WINDOW: Duration = Duration::from_millis(500);

/// The flags of all commands.
#[derive(Args, Debug)]
pub struct SetupFlags {
    /// Where the reports are written.
    #[arg(long, global = true, default_value = PUBLISHED)]
    pub out: PathBuf,
    /// The `tepui` to measure [default: the one of this checkout, built for release].
    #[arg(long, global = true)]
    pub binary: Option<PathBuf>,
    /// The profile that --binary was built with [default: from its directory, `release` or
    /// `debug`].
    #[arg(long, global = true)]
    pub profile: Option<String>,
}

/// The state of the checkout and of the host when a command starts.
pub struct Setup {
    /// The command-line flags that the report command was started with.
    pub flags: SetupFlags,
    /// The checkout's commit, followed by `+` if there are uncommitted changes.
    pub commit: String,
    busy_before: f64,
    /// The binary to measure, resolved on first use.
    tepui: OnceCell<PathBuf>,
}

impl Setup {
    /// Reads the checkout's commit, and measures the host's load. This takes half a second.
    #[must_use]
    pub fn new(flags: SetupFlags) -> Setup {
        Setup {
            flags,
            commit: commit(),
            busy_before: busy_cores(),
            tepui: OnceCell::new(),
        }
    }

    /// The absolute path of the binary to measure. It is built, unless `--binary` names it.
    pub(crate) fn tepui(&self) -> Result<&Path, Error> {
        if let Some(binary) = self.tepui.get() {
            return Ok(binary);
        }
        let binary = match &self.flags.binary {
            Some(binary) => binary.clone(),
            None => {
                let build = ["build", "--release", "-p", "tepui"];
                if !at("cargo build", Command::new("cargo").args(build).status())?.success() {
                    return Err(Error("tepui does not build".to_owned()));
                }
                target_directory().join("release/tepui")
            }
        };
        let binary = at(binary.display(), binary.canonicalize())?;
        Ok(self.tepui.get_or_init(|| binary))
    }

    /// Runs `tepui measure` and parses its output.
    pub(crate) fn measure<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T, Error> {
        self.measure_with(&[], arguments)
    }

    /// Like [`Setup::measure`], but sets environment variables that the measured processes inherit.
    pub(crate) fn measure_with<T: DeserializeOwned>(
        &self,
        variables: &[(&str, &str)],
        arguments: &[&str],
    ) -> Result<T, Error> {
        let mut command = Command::new(self.tepui()?);
        command.envs(variables.iter().copied());
        let place = format!("tepui measure {}", arguments.join(" "));
        let output = at(&place, command.arg("measure").args(arguments).output())?;
        if !output.status.success() {
            let why = String::from_utf8_lossy(&output.stderr);
            return Err(Error(format!("{place}: {}", why.trim())));
        }
        at(place, serde_json::from_slice(&output.stdout))
    }

    /// The build profile of the measured code: the profile of the `tepui` binary if that was run,
    /// otherwise the profile of this program.
    pub(crate) fn profile(&self) -> String {
        let Some(binary) = self.tepui.get() else {
            let own = if cfg!(debug_assertions) {
                "dev"
            } else {
                "release"
            };
            return own.to_owned();
        };
        let directory = binary.parent().and_then(Path::file_name);
        let profile = match (
            &self.flags.profile,
            directory.and_then(|name| name.to_str()),
        ) {
            (Some(given), _) => given,
            (None, Some("release")) => "release",
            (None, Some("debug")) => "dev",
            (None, _) => "unknown",
        };
        // A binary that was built earlier may come from a different commit than the checkout.
        format!("{profile}, of the binary `{}`", version_of(binary))
    }

    /// Describes how many cores other processes used before the measurement, and how many they use
    /// now. Call this after the measured processes have exited.
    pub(crate) fn load(&self) -> String {
        let before = self.busy_before;
        let after = busy_cores();
        format!("other processes used {before:.1} cores just before, and {after:.1} just after")
    }
}

/// What a binary prints for `--version`, in one line.
pub(crate) fn version_of(binary: &Path) -> String {
    let version = output_of(Command::new(binary).arg("--version"));
    version.unwrap_or_default().replace('\n', " ")
}

fn output_of(command: &mut Command) -> Option<String> {
    let output = command.output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout)
        .trim_end()
        .to_owned();
    output.status.success().then_some(text)
}

/// The output of git in the current directory. `None` if it fails.
pub(crate) fn git(arguments: &[&str]) -> Option<String> {
    output_of(Command::new("git").args(arguments))
}

/// The files with uncommitted changes, one per line. `None` outside a checkout.
pub(crate) fn uncommitted() -> Option<String> {
    git(&[&["status", "--porcelain", "--", "."][..], &NOT_PUBLISHED].concat())
}

/// The checkout's commit, followed by `+` if there are uncommitted changes.
pub(crate) fn commit() -> String {
    match git(&["rev-parse", "--short=12", "HEAD"]) {
        None => "unknown".to_owned(),
        Some(commit) if uncommitted().as_deref() == Some("") => commit,
        Some(commit) => commit + "+",
    }
}

/// Whether `directory` is the one with the committed reports.
#[must_use]
pub fn is_published(directory: &Path) -> bool {
    let resolved = |path: &Path| {
        path.canonicalize()
            .or_else(|_| std::path::absolute(path))
            .ok()
    };
    resolved(directory) == resolved(Path::new(PUBLISHED))
}

/// Describes this host's processor, cores, memory and kernel.
pub(crate) fn host() -> String {
    let value = |file: &str, key: &str| {
        let text = fs::read_to_string(file).unwrap_or_default();
        let line = text.lines().find(|line| line.starts_with(key))?;
        Some(line.split_once(':')?.1.trim().to_owned())
    };
    let processor = value("/proc/cpuinfo", "model name");
    let memory = value("/proc/meminfo", "MemTotal");
    let kib = memory.and_then(|text| text.strip_suffix(" kB")?.parse::<u64>().ok());
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    format!(
        "{}, {} cores, {} GiB, Linux {}",
        processor.as_deref().unwrap_or("unknown processor"),
        std::thread::available_parallelism().map_or(1, usize::from),
        kib.unwrap_or(0) >> 20,
        kernel.trim()
    )
}

/// Measures how many cores are busy while this thread sleeps. The load average is not used, because
/// it would still include the load of the previous report.
fn busy_cores() -> f64 {
    let ticks = || busy_ticks(&fs::read_to_string("/proc/stat").unwrap_or_default());
    let before = ticks();
    std::thread::sleep(LOAD_WINDOW);
    ticks().saturating_sub(before) as f64 / 100.0 / LOAD_WINDOW.as_secs_f64()
}

/// The sum of the CPU times of all cores in `/proc/stat`, excluding `idle` and `iowait`.
pub(crate) fn busy_ticks(stat: &str) -> u64 {
    // Skip the guest times after the eighth column, because `user` already includes them.
    let columns = stat.split_whitespace().skip(1).take(8).enumerate();
    let busy = columns.filter(|(column, _)| !matches!(column, 3 | 4));
    busy.filter_map(|(_, ticks)| ticks.parse::<u64>().ok())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_is_not_load() {
        let stat = "cpu  1 2 4 1000 2000 8 16 32 4000 0\ncpu0 1 2 4 1000 2000 8 16 32 4000 0\n";
        assert_eq!(busy_ticks(stat), 63);
    }
}
