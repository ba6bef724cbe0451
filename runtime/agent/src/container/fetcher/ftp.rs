//! Downloads through external programs: `curl` for FTP, and the Hadoop client for any other scheme
//! that the agent does not support.

use super::download::Partial;
use super::programs::Files;
use super::sandbox::Fetch;
use super::{ATTEMPTS, FILE_BYTES_MAX, FetchError, Observer};
use rustix::fs::{MemfdFlags, memfd_create};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};
use tepui_http::{Timeouts, escaped};
use tokio::time::sleep;

/// The exit codes of `curl` after which the same request may succeed: no address or connection, an
/// incomplete file, a timeout, an empty response, a broken connection.
const TEMPORARY: [i32; 7] = [6, 7, 18, 28, 52, 55, 56];

impl Fetch {
    /// Downloads a file with `curl`, and resumes interrupted transfers.
    pub(super) async fn ftp(
        &self,
        url: &str,
        partial: &mut Partial,
        observer: &mut impl Observer,
    ) -> Result<(), FetchError> {
        // The host's firewall also refuses the connections of `curl`, as those of the task's user.
        self.fetcher.check_server(url).await?;
        let stall = self.fetcher.options.stall_timeout.as_secs().max(1);
        let stall = stall.to_string();
        let largest = FILE_BYTES_MAX.to_string();
        let mut failures = 0;
        loop {
            let start = partial.sync()?;
            let start = start.to_string();
            let arguments = [
                "curl",
                "--silent",
                "--show-error",
                "--fail",
                // Treat brackets in the URL literally.
                "--globoff",
                "--proto",
                "=ftp,ftps",
                "--connect-timeout",
                &stall,
                "--speed-limit",
                "1",
                "--speed-time",
                &stall,
                "--max-filesize",
                &largest,
                "--continue-at",
                &start,
                "--output",
                "-",
                "--config",
                "-",
            ];
            let files = Files {
                input: Some(configuration(url)?),
                ..partial.as_output()?
            };
            let status = self.run(&arguments, files).await?;
            observer.reserve(partial.sync()?)?;
            failures += 1;
            match status {
                0 => return Ok(()),
                status if TEMPORARY.contains(&status) && failures < ATTEMPTS => {
                    let pause = Timeouts::default().pause(failures, None);
                    observer.failed(&format!("curl exited with status {status}"), pause);
                    sleep(pause).await;
                }
                // The error message of `curl` is in the sandbox's `stderr`.
                status => {
                    return Err(FetchError::Failed(format!(
                        "curl exited with status {status} ({failures} attempts)"
                    )));
                }
            }
        }
    }

    /// Reads a file with Hadoop's client.
    pub(super) async fn hadoop(
        &self,
        url: &str,
        partial: &mut Partial,
        observer: &mut impl Observer,
    ) -> Result<(), FetchError> {
        self.fetcher.check_server(url).await?;
        let home = self
            .fetcher
            .options
            .hadoop_home
            .clone()
            .or_else(|| std::env::var_os("HADOOP_HOME").map(PathBuf::from));
        let paths = std::env::var_os("PATH").unwrap_or_default();
        let program = hadoop_in(home.as_deref(), &paths).ok_or_else(|| {
            let scheme = url.split(':').next().unwrap_or_default();
            format!(
                "the agent needs Hadoop's client to fetch '{scheme}' addresses: install it on the \
                 host, and set --hadoop_home if 'hadoop' is not in the agent's PATH"
            )
        })?;
        let program = program.to_string_lossy();
        let read = [program.as_ref(), "fs", "-cat", url];
        let done = self.succeed(&read, partial.as_output()?).await;
        done.map_err(|error| {
            format!("{error}. If it lacks credentials, list them in the agent's --hadoop_variables")
        })?;
        observer.reserve(partial.sync()?)
    }
}

/// An in-memory config file that passes the URL to `curl`. The URL may contain a password, and all
/// users can read command lines.
fn configuration(url: &str) -> Result<File, String> {
    // Reject control characters, because a line break in the URL would start another option in the
    // configuration.
    if url.contains(char::is_control) {
        return Err(String::from("the address has invalid characters"));
    }
    let quoted = escaped(url.as_bytes()).replace('\\', "\\\\");
    let create = || {
        let mut file = File::from(memfd_create("curl", MemfdFlags::CLOEXEC)?);
        writeln!(file, "url = \"{quoted}\"")?;
        file.rewind()?;
        Ok::<File, io::Error>(file)
    };
    create().map_err(|error| format!("cannot configure curl: {error}"))
}

/// The path of Hadoop's program, if it is installed.
fn hadoop_in(home: Option<&Path>, paths: &OsStr) -> Option<PathBuf> {
    let directories: Vec<PathBuf> = match home {
        Some(home) => vec![home.join("bin")],
        None => std::env::split_paths(paths).collect(),
    };
    let programs = directories.iter().map(|directory| directory.join("hadoop"));
    programs.into_iter().find(|program| program.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hadoop_is_found_if_it_is_installed() {
        let directory = tempfile::tempdir().unwrap();
        let programs = directory.path().join("bin");
        let found = |home| hadoop_in(home, programs.as_os_str());
        assert_eq!(found(None), None);
        std::fs::create_dir(&programs).unwrap();
        std::fs::write(programs.join("hadoop"), "").unwrap();
        let expected = Some(programs.join("hadoop"));
        assert_eq!(found(None), expected);
        assert_eq!(found(Some(directory.path())), expected);
        assert_eq!(found(Some(Path::new("/no/such"))), None);
    }
}
