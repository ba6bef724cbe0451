//! Writes and validates configuration files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

/// The timeout for a command that checks HAProxy's configuration or reloads HAProxy.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// A collision-resistant hash of `bytes`: the first 16 bytes of their SHA-256, in hexadecimal.
pub fn digest(bytes: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    hex::encode(&digest.as_ref()[..16])
}

/// Runs a command, and returns its output as the error if it fails.
pub(crate) async fn run(command: &mut Command) -> Result<(), String> {
    let program = command.as_std().get_program().display().to_string();
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(COMMAND_TIMEOUT, output).await;
    let output = output
        .map_err(|_| format!("{program} did not finish within {COMMAND_TIMEOUT:?}"))?
        .map_err(|error| format!("cannot run {program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().take(20).collect();
    Err(format!(
        "{program} has failed ({}): {}",
        output.status,
        lines.join("\n")
    ))
}

/// Writes a new configuration next to `path`, and returns the new file's path.
pub(crate) fn write_new(path: &Path, text: &str) -> Result<PathBuf, String> {
    let new = path.with_added_extension("new");
    let failed = |error: io::Error| format!("cannot write {}: {error}", new.display());
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .map_err(failed)?;
    let mut file = File::create(&new).map_err(failed)?;
    if let Ok(old) = fs::metadata(path) {
        file.set_permissions(old.permissions()).map_err(failed)?;
    }
    file.write_all(text.as_bytes()).map_err(failed)?;
    file.sync_all().map_err(failed)?;
    Ok(new)
}

/// Lets HAProxy validate a configuration file.
pub(crate) async fn check(haproxy: &Path, path: &Path) -> Result<(), String> {
    run(Command::new(haproxy).args(["-c", "-f"]).arg(path)).await
}

pub(crate) fn rename(new: &Path, path: &Path) -> Result<(), String> {
    fs::rename(new, path).map_err(|error| format!("cannot write {}: {error}", path.display()))
}
