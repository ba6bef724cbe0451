//! Structured logs, on standard error or in a file.

use super::Failure;
use super::flags::Logging;
use super::log_lines::LogLines;
use crate::verbosity;
use std::fs::OpenOptions;
use std::io::{IsTerminal, Write};
use std::sync::OnceLock;
use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, reload};

/// Where log lines go, once [`start`] was called.
static LINES: OnceLock<LogLines> = OnceLock::new();

/// Writes all log lines that are still waiting. Called before the process ends.
pub fn flush() {
    if let Some(lines) = LINES.get() {
        lines.flush();
    }
}

/// Sets up logging for the whole process; `name` is the log file's name.
///
/// # Errors
/// When the log file cannot be opened.
pub fn start(flags: &Logging, name: &str) -> Result<(), Failure> {
    let level = match flags.logging_level.to_ascii_uppercase().as_str() {
        "DEBUG" => LevelFilter::DEBUG,
        "INFO" => LevelFilter::INFO,
        "WARNING" => LevelFilter::WARN,
        _ => LevelFilter::ERROR,
    };
    let mut colours = std::io::stderr().is_terminal();
    let target: Box<dyn Write + Send> = match &flags.log_dir {
        None => Box::new(std::io::stderr()),
        Some(folder) => {
            let path = folder.join(format!("{name}.log"));
            let file = std::fs::create_dir_all(folder)
                .and_then(|()| OpenOptions::new().create(true).append(true).open(&path))
                .map_err(|error| {
                    Failure::usage(format!(
                        "--log_dir: cannot open {}: {error}",
                        path.display()
                    ))
                })?;
            colours = false;
            Box::new(file)
        }
    };
    let writer = LogLines::start(target).map_err(|error| Failure::run(error.to_string()))?;
    let (filter, handle) = reload::Layer::new(level);
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(writer.clone())
        .with_ansi(colours)
        .with_target(false);
    let lines = match flags.logging_format.as_str() {
        "json" => lines.json().boxed(),
        _ => lines.boxed(),
    };
    // At the level DEBUG, the client of Docker Engine logs whole requests. They contain the
    // environment of tasks, and so their secrets.
    let without_secrets = filter_fn(|metadata| {
        !metadata.target().starts_with("bollard") || *metadata.level() <= Level::INFO
    });
    // Tests call this several times in one process. The settings of the first call remain.
    if tracing_subscriber::registry()
        .with(filter)
        .with(without_secrets)
        .with(lines)
        .try_init()
        .is_ok()
    {
        verbosity::set_filter(level, handle);
        let _ = LINES.set(writer);
    }
    Ok(())
}
