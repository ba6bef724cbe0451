//! Code that the tests with real processes share. Not every test uses all of it.
#![allow(dead_code)]

pub mod client;
pub mod cluster;
pub mod fake_master;
pub mod framework;
pub mod golden;
pub mod outcomes;
pub mod pair;
pub mod table;

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tepui_core::journal::{self, HEADER_BYTES, Tail};
use tepui_core::log::Write;
use tepui_core::wire;

/// Generous: the host may be busy with something else.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Different ports that are free now.
pub fn free_ports(count: usize) -> Vec<u16> {
    tepui_testkit::ports::free_ports(count).expect("free ports")
}

/// The binary under test.
pub fn tepui() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tepui"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("TEPUI_") {
            command.env_remove(&name);
        }
    }
    // Keep the tests' state out of the host's own folder.
    let state = Path::new(env!("CARGO_TARGET_TMPDIR")).join("state");
    command.env("TEPUI_STATE_DIR", state);
    // Tests read the sandboxes of ended tasks, also on a disk that is nearly full.
    command.env("TEPUI_GC_DISK_HEADROOM", "0");
    // Frameworks of tests name no user of the host but root.
    command.env("TEPUI_TASK_USERS", "root");
    command.stdin(Stdio::null());
    command
}

/// A process that does not outlive its test.
#[derive(Debug)]
pub struct Running {
    pub child: Child,
    pub log: PathBuf,
}

impl Running {
    /// Starts `command`, with its standard error in `log`.
    pub fn start(command: &mut Command, log: &Path) -> Running {
        let file = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .unwrap();
        let child = command.stderr(file).spawn().unwrap();
        Running {
            child,
            log: log.to_owned(),
        }
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Another signal.
    pub fn signal(&self, signal: nix::sys::signal::Signal) {
        let pid = nix::unistd::Pid::from_raw(self.child.id() as i32);
        nix::sys::signal::kill(pid, signal).unwrap();
    }

    /// Waits until the process ends, and returns its exit code.
    pub fn wait(&mut self) -> i32 {
        let status = until("the process ends", || self.child.try_wait().unwrap());
        status.code().unwrap_or(-1)
    }

    /// What it logged.
    pub fn log_text(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- {} ---\n{}", self.log.display(), self.log_text());
        }
    }
}

/// A folder for one test. Everything that still runs in it ends with the test.
pub struct Folder(tempfile::TempDir);

impl Folder {
    /// An empty folder.
    pub fn new() -> Folder {
        Folder(tempfile::tempdir().unwrap())
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        for (pid, _) in processes_with(self.path().to_str().unwrap()) {
            // It may have ended already.
            let pid = nix::unistd::Pid::from_raw(pid as i32);
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
        }
    }
}

/// Calls `ask` until it returns a value.
pub fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(start.elapsed() < PATIENCE, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Every living process that has `text` in its command line or environment.
pub fn processes_with(text: &str) -> Vec<(u32, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").unwrap().flatten() {
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok())
        else {
            continue;
        };
        let read = |name: &str| fs::read(entry.path().join(name)).unwrap_or_default();
        let (line, environment) = (read("cmdline"), read("environ"));
        let has = |bytes: &[u8]| bytes.windows(text.len()).any(|w| w == text.as_bytes());
        if pid != std::process::id() && (has(&line) || has(&environment)) {
            let line = String::from_utf8_lossy(&line).replace('\0', " ");
            found.push((pid, line));
        }
    }
    found
}

/// The children of `pid` that have ended and were not reaped.
pub fn zombies_of(pid: u32) -> Vec<u32> {
    let all = tepui_agent::container::proc_fs::Process::all().unwrap();
    let zombies = all.iter().filter(|p| p.parent == pid && p.zombie);
    zombies.map(|p| p.pid).collect()
}

/// The body of `http://address/path`; `None` unless the status is 200.
pub fn http_get(address: &str, path: &str) -> Option<Vec<u8>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let answer = runtime.block_on(tepui_base::http::client::get(address, path));
    let answer = answer.ok()?;
    answer.status.is_success().then(|| answer.body.to_vec())
}

/// As [`http_get`], read as JSON.
pub fn http_json(address: &str, path: &str) -> Option<serde_json::Value> {
    serde_json::from_slice(&http_get(address, path)?).ok()
}

/// A folder of test data beside this repository (`TEPUI_SHARED`, or `../shared`). If it is missing,
/// prints a message and returns `None`.
pub fn shared(name: &str) -> Option<PathBuf> {
    let root = std::env::var_os("TEPUI_SHARED").map_or_else(
        || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared"),
        PathBuf::from,
    );
    let folder = root.join(name);
    if folder.is_dir() {
        return Some(folder);
    }
    println!("skipped: there is no {}", folder.display());
    None
}

/// The newest journal in a master's work directory, and its file number.
pub fn journal_of(work_dir: &Path) -> (PathBuf, u64) {
    let names = fs::read_dir(work_dir.join("log")).unwrap();
    let paths = names.map(|entry| entry.unwrap().path());
    let numbered = paths.filter_map(|path| {
        let name = path.file_name()?.to_str()?.strip_prefix("journal-")?;
        let file = name.parse::<u64>().ok()?;
        Some((path, file))
    });
    numbered.max_by_key(|(_, file)| *file).unwrap()
}

/// Flips one bit of a master's journal, in the first record with a value after `part` / `of` of it.
pub fn flip(work_dir: &Path, part: usize, of: usize) {
    let (path, file) = journal_of(work_dir);
    let mut bytes = fs::read(&path).unwrap();
    let scan = journal::scan(&bytes, file);
    assert_eq!(scan.tail, Tail::Clean);
    let count = scan.records.len();
    let holds_value = |record: &&journal::Record| {
        // Values that a master missed because it started late are in `Learn` records.
        let write = wire::decode(&record.payload);
        matches!(write, Ok(Write::Accept { .. } | Write::Learn { .. }))
    };
    let mut records = scan.records[count * part / of..count - 1].iter();
    let record = records.find(holds_value).expect("values were written");
    bytes[record.at + HEADER_BYTES] ^= 0x10;
    let rotten = journal::scan(&bytes, file);
    assert!(
        matches!(rotten.tail, Tail::Corrupt { .. }),
        "{:?}",
        rotten.tail
    );
    fs::write(&path, &bytes).unwrap();
}

/// The first of several consecutive free ports. Tests run at the same time, so each uses a range of
/// its own. The kernel gives ports below 32768 only to programs that name them.
pub fn free_stretch(count: u16) -> u16 {
    use std::sync::atomic::{AtomicU16, Ordering};
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let start = 10_000 + (std::process::id() % 500) as u16 * 20;
    (0..1_000)
        .map(|_| start + NEXT.fetch_add(count, Ordering::Relaxed) % 12_000)
        .find(|first| (*first..*first + count).all(free))
        .expect("a stretch of ports is free")
}
