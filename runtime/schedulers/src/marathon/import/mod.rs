//! `tepui import`: copies the apps of a Marathon and the jobs of a Chronos to this cluster.
//!
//! The old schedulers are only read. Existing definitions are not replaced, so the command is safe
//! to repeat. The exception is `--resume`, which replaces definitions that are suspended here.

mod apps;
mod definitions;
mod jobs;
mod server;
mod table;

use clap::{ArgGroup, Args};
use server::{Server, Source};
use std::io::Write;
use table::{Row, Verdict};

/// The flags of `tepui import`.
#[derive(Clone, Debug, Args)]
#[command(rename_all = "snake_case")]
#[command(group = ArgGroup::new("source").multiple(true).required(true))]
pub struct Flags {
    /// The Marathon to import from: http://[USER:PASSWORD@]HOST:8080, or a file with its response
    /// to GET /v2/groups or /v2/apps.
    #[arg(long, value_name = "URL", group = "source")]
    marathon: Option<String>,
    /// The Chronos to import from: http://[USER:PASSWORD@]HOST:4400, or a file with its list of
    /// jobs.
    #[arg(long, value_name = "URL", group = "source")]
    chronos: Option<String>,
    /// The `tepui service` to import the apps into.
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8080")]
    to_service: String,
    /// The `tepui cron` to import the jobs into.
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:4400")]
    to_cron: String,
    /// Show what would be created or refused, and change nothing.
    #[arg(long = "dry-run", alias = "dry_run")]
    dry_run: bool,
    /// Create apps with 0 instances and jobs disabled, so that nothing runs twice.
    #[arg(long)]
    suspended: bool,
    /// Also start the apps and jobs that are suspended here but not in the source. They get the
    /// source's whole definition, including its instance count or schedule.
    #[arg(long, conflicts_with = "suspended")]
    resume: bool,
    /// Import only the apps in this group or with this ID, and the jobs whose names start with this
    /// prefix. May be repeated.
    #[arg(long, value_name = "PREFIX")]
    only: Vec<String>,
}

impl Flags {
    /// The `HOST:PORT` of a scheduler that receives definitions. `None` if its URL is invalid.
    #[must_use]
    pub fn receiver(&self) -> Option<String> {
        let url = self
            .marathon
            .as_ref()
            .map_or(&self.to_cron, |_| &self.to_service);
        Some(tepui_http::Url::with_login(url).ok()?.0.authority())
    }
}

/// Runs the command. Returns its exit code: 0, or 1 if something was refused or failed.
pub fn run(flags: &Flags) -> u8 {
    let mut rows = Vec::new();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let result = match runtime {
        Ok(runtime) => runtime.block_on(import(flags, &mut rows)),
        Err(error) => Err(format!("cannot start: {error}")),
    };
    if result.is_ok() || !rows.is_empty() {
        // The exit code still reports the result if standard output is closed.
        let _ = std::io::stdout().write_all(table::render(&rows, flags.dry_run).as_bytes());
    }
    if let Err(message) = &result {
        let _ = writeln!(std::io::stderr(), "tepui: {message}");
    }
    u8::from(result.is_err() || rows.iter().any(|row| row.verdict == Verdict::Refused))
}

async fn import(flags: &Flags, rows: &mut Vec<Row>) -> Result<(), String> {
    // Read from both sources and both targets first, so that a wrong address changes nothing.
    let mut apps = None;
    if let Some(source) = &flags.marathon {
        let target = Server::new("--to_service", &flags.to_service)?.in_cluster();
        let source = Source::new("--marathon", source)?;
        apps = Some(apps::Import::read(&source, target, flags).await?);
    }
    let mut jobs = None;
    if let Some(source) = &flags.chronos {
        let target = Server::new("--to_cron", &flags.to_cron)?.in_cluster();
        let source = Source::new("--chronos", source)?;
        jobs = Some(jobs::Import::read(&source, target, flags).await?);
    }
    if let Some(apps) = apps {
        apps.apply(rows).await?;
    }
    if let Some(jobs) = jobs {
        jobs.apply(rows).await?;
    }
    Ok(())
}
