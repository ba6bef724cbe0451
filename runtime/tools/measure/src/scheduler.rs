//! Runs the probe framework (the scheduler that measurements use to launch tasks) as a separate
//! process, so that it can be killed and restarted.

use super::probe::{Running, Template};
use clap::Args;
use std::io::BufRead;
use std::path::PathBuf;
use std::time::Duration;
use tepui_core::model::CommandInfo;
use tepui_core::resources::{Resources, Role};
use tepui_process::net::find::Masters;
use tokio::sync::mpsc;

/// Flags of `tepui measure scheduler`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    /// Where the leader is found.
    #[arg(long)]
    master: Masters,
    /// The ledger: a file to which the scheduler appends what it does and receives, and from which
    /// it continues after a restart.
    #[arg(long)]
    ledger: PathBuf,
    /// What each task uses.
    #[arg(long, default_value = "cpus:0.1;mem:16")]
    resources: String,
    /// The shell command of each task. It finds the task's id in the variable MESOS_TASK_ID.
    #[arg(long)]
    command: String,
}

/// Runs until standard input is closed. Each input line is a number of tasks to launch, or
/// `teardown`.
///
/// # Errors
/// When the ledger cannot be used, or the framework stopped unexpectedly.
pub(crate) async fn run(flags: &Flags) -> Result<(), String> {
    let template = Template {
        resources: Resources::parse(&flags.resources, &Role::any())
            .map_err(|error| format!("--resources: {error}"))?,
        command: CommandInfo::shell(&flags.command),
    };
    let ledger = Some(flags.ledger.as_path());
    let mut running = Running::recover(flags.master.clone(), template, ledger)
        .map_err(|error| format!("--ledger={}: {error}", flags.ledger.display()))?;
    let (lines_out, mut lines) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if lines_out.blocking_send(line).is_err() {
                return;
            }
        }
    });
    while let Some(line) = lines.recv().await {
        if line == "teardown" {
            running.teardown().await;
            // The predicate is never true, so this call returns only when the framework has stopped
            // or the timeout has passed.
            let _ = running.until(Duration::from_secs(60), |_, _| false).await;
            return Ok(());
        }
        let more = line
            .parse()
            .map_err(|error| format!("'{line}' is not a number of tasks: {error}"))?;
        running.launch(more).await;
        running.catch_up();
    }
    Ok(())
}
