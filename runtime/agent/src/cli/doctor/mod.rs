//! `tepui doctor`: checks this host against what an agent needs. Changes nothing.

mod checks;
mod needs;

use super::container_flags::ContainerFlags;
use super::isolation_flags::IsolationFlags;
use checks::Survey;
use clap::Args;
use needs::{MAPPED_PORTS, NEEDS, Need, TUNNEL};
use rustix::process::geteuid;
use std::io::{Write, stdout};
use std::path::PathBuf;
use std::process::ExitCode;
use tepui_process::cli::{Failure, process};

/// Flags of `tepui doctor`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    /// The agent's work directory. It does not have to exist yet.
    #[arg(
        long = "work_dir",
        env = "TEPUI_WORK_DIR",
        default_value = "/var/lib/tepui/agent"
    )]
    work_dir: PathBuf,
    #[command(flatten, next_help_heading = "Flags that the agent will use")]
    isolation: IsolationFlags,
    #[command(flatten)]
    containers: ContainerFlags,
}

/// Prints the status of each requirement, and a fix for each one that is not met. The exit code is
/// 1 if an unmet requirement is neither optional nor disabled.
///
/// # Errors
/// If no thread can be started.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    process::block_on(1, async {
        let survey = Survey::take(flags).await;
        let mut text = String::new();
        let mut missing = Vec::new();
        for need in &NEEDS {
            let found = (need.check)(&survey);
            let word = match found {
                _ if is_off(need, flags) => "off",
                Ok(()) => "ok",
                Err(_) if need.name == MAPPED_PORTS => "WARNING",
                Err(_) if need.is_optional => "absent",
                Err(_) => {
                    missing.push(need.name);
                    "MISSING"
                }
            };
            text += &format!("{word:<8} {:<15} {}\n", need.name, plain(need.what));
            if let (Err(why), false) = (found, is_off(need, flags)) {
                let details = [("found", &*why), ("lost", need.lost), ("fix", need.fix)];
                for (label, detail) in details {
                    text += &format!("{:<8} {label:>14}: {}\n", "", plain(detail));
                }
            }
        }
        text += &match missing.is_empty() {
            true => String::from("\nThis host has all that an agent needs.\n"),
            false => format!("\nThis host lacks: {}.\n", missing.join(", ")),
        };
        // Ignore a closed stdout: the exit code is still useful.
        let _ = stdout().write_all(text.as_bytes());
        Ok(ExitCode::from(u8::from(!missing.is_empty())))
    })
}

/// Whether the operator has disabled this protection with `--no_isolation`, or the host does not
/// use the feature.
fn is_off(need: &Need, flags: &Flags) -> bool {
    if need.name == TUNNEL {
        // Only root can send the probes.
        return !tepui_host_network::is_configured() || !geteuid().is_root();
    }
    if need.name == MAPPED_PORTS {
        // Only root can read the firewall's rules.
        return !geteuid().is_root();
    }
    let mut off = flags.isolation.no_isolation.iter();
    off.any(|isolator| isolator.to_string() == need.name)
}

/// The text without Markdown.
fn plain(text: &str) -> String {
    text.replace('`', "")
}
