//! Structured logs, on standard error or in a file.

use super::Failure;
use super::flags::Logging;
use super::log_lines::LogLines;
use crate::verbosity;
use std::fs::{File, OpenOptions};
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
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

/// The log file in `--log_dir`. Its size limit, and whether lines also go to standard error, come
/// from the `GLOG_*` variables of Mesos' logging library.
struct LogFile {
    file: File,
    path: PathBuf,
    bytes_max: Option<u64>,
    also_stderr: bool,
}

impl LogFile {
    fn new(file: File, path: PathBuf) -> LogFile {
        let number = |name| std::env::var(name).ok()?.parse::<u32>().ok();
        let megabytes = number("GLOG_max_log_size").filter(|size| *size > 0);
        LogFile {
            file,
            path,
            bytes_max: megabytes.map(|size| u64::from(size) << 20),
            also_stderr: number("GLOG_alsologtostderr") == Some(1),
        }
    }
}

impl Write for LogFile {
    fn write(&mut self, lines: &[u8]) -> std::io::Result<usize> {
        if self.also_stderr {
            let _ = std::io::stderr().write_all(lines);
        }
        if let Some(bytes_max) = self.bytes_max
            && self.file.metadata()?.len() >= bytes_max
        {
            // Copy the file, because renaming it requires write permission on the directory. If the
            // disk is too full for the copy, the old lines are lost.
            let _ = std::fs::copy(&self.path, format!("{}.1", self.path.display()));
            self.file.set_len(0)?;
        }
        self.file.write_all(lines).map(|()| lines.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Whether standard error is connected to systemd's journal. It is not enough that `JOURNAL_STREAM`
/// is set, because child processes inherit that variable even if their output goes elsewhere.
fn stderr_is_journal() -> bool {
    let file = rustix::fs::fstat(std::io::stderr());
    let name = file.map(|file| format!("{}:{}", file.st_dev, file.st_ino));
    name.is_ok_and(|name| std::env::var("JOURNAL_STREAM") == Ok(name))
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
    let target: Box<dyn Write + Send> = match flags.log_dir.as_ref().zip(flags.log_file(name)) {
        None => Box::new(std::io::stderr()),
        Some((directory, path)) => {
            let file = std::fs::create_dir_all(directory)
                .and_then(|()| OpenOptions::new().create(true).append(true).open(&path))
                .map_err(|error| {
                    Failure::usage(format!(
                        "--log_dir: cannot open {}: {error}",
                        path.display()
                    ))
                })?;
            colours = false;
            Box::new(LogFile::new(file, path))
        }
    };
    let mut writer = LogLines::start(target).map_err(|error| Failure::run(error.to_string()))?;
    writer.is_journal = flags.log_file(name).is_none() && stderr_is_journal();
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
