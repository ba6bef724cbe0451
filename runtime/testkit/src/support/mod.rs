//! Helpers shared by the tests that run real processes. The functions panic when something fails.

pub mod client;
pub mod cluster;
pub mod framework;
pub mod mesh;
pub mod needs;
mod neighbours;
pub mod secure;

pub use crate::node::Running;
pub use neighbours::{alone, free_stretch};
pub use tepui_harness::{WAIT_TIMEOUT, pause_after, until};
pub use tepui_needs::shared;

use crate::client::Client;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns `count` distinct ports that are currently free.
pub fn free_ports(count: usize) -> Vec<u16> {
    crate::ports::free_ports(count).expect("free ports")
}

/// The path of the binary under test. Cargo builds it for the tests of the package `tepui`.
pub fn binary() -> PathBuf {
    // Only `cargo test` sets the variable, and only for that package.
    let beside = || tepui_needs::build_directory(&std::env::current_exe().unwrap()).join("tepui");
    std::env::var_os("CARGO_BIN_EXE_tepui").map_or_else(beside, PathBuf::from)
}

/// The `libmesos.so` under test. Cargo builds it as a dependency of the tests of the package
/// `tepui`, in one directory for each set of features and flags. The newest has the current source.
pub fn libmesos() -> PathBuf {
    let builds = std::fs::read_dir(binary().with_file_name("build/tepui-libmesos")).unwrap();
    builds
        .map(|build| build.unwrap().path().join("out/libmesos.so"))
        .filter(|library| library.exists())
        .max_by_key(|library| library.metadata().unwrap().modified().unwrap())
        .expect("Cargo has built libmesos.so")
}

/// The state directory that masters and agents use in tests, instead of the host's real one.
pub fn state_dir() -> PathBuf {
    binary().with_file_name("state")
}

/// The binary under test.
pub fn tepui() -> Command {
    neighbours::reset_signals();
    let mut command = Command::new(binary());
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("TEPUI_") {
            command.env_remove(&name);
        }
    }
    command.env("TEPUI_STATE_DIR", state_dir());
    // Tests read the sandboxes of finished tasks, even on a disk that is nearly full.
    command.env("TEPUI_GC_DISK_HEADROOM", "0");
    // Allow tasks to run as root, which the test frameworks use, and as no other user of the host.
    command.env("TEPUI_TASK_USERS", "root");
    // A release looks its images up, and no test may ask a public registry.
    command.env("TEPUI_DOCKER_REGISTRY", "http://127.0.0.1:1");
    command.stdin(Stdio::null());
    command
}

/// A directory for one test. Any process that still uses it is killed when the test finishes.
#[derive(Debug)]
pub struct Directory(tempfile::TempDir);

impl Directory {
    /// An empty directory. Waits while another test runs [`alone`].
    #[expect(clippy::new_without_default, reason = "it creates a directory")]
    pub fn new() -> Directory {
        neighbours::share_host();
        neighbours::reset_signals();
        Directory(tempfile::tempdir().unwrap())
    }

    /// The path of the test's directory.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Leaves the files in place when this value is dropped, and returns their path.
    pub fn keep(&mut self) -> &Path {
        self.0.disable_cleanup(true);
        self.path()
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        kill_processes_with(self.path());
    }
}

/// Every living process that has `text` in its command line or environment.
pub fn processes_with(text: &str) -> Vec<(u32, String)> {
    crate::left::processes_with(text).unwrap()
}

/// Sends SIGKILL to every process that has `path` in its command line or environment.
pub fn kill_processes_with(path: &Path) {
    for (pid, _) in processes_with(path.to_str().unwrap()) {
        // The process may have exited already.
        let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL);
    }
}

/// Waits until no process has `path` in its command line or environment.
pub fn nothing_left(path: &Path) {
    let left = || processes_with(path.to_str().unwrap());
    until("all processes are gone", || left().is_empty().then_some(()));
}

/// The body of `http://address/path`, after redirects; `None` unless the status is a success.
pub fn http_get(address: &str, path: &str) -> Option<Vec<u8>> {
    let response = Client::default().ask(address, path, None).ok()?;
    (200..300)
        .contains(&response.status)
        .then_some(response.body)
}

/// As [`http_get`], read as JSON.
pub fn http_json(address: &str, path: &str) -> Option<serde_json::Value> {
    serde_json::from_slice(&http_get(address, path)?).ok()
}
