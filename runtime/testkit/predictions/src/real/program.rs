//! The program that tasks run when predictions are tested on a real cluster. It records its own
//! readiness, so that the test's verdict does not depend on what the scheduler reports.

use crate::site::NEEDS;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, thread};
use tepui_apps::PathId;

/// The command of a health check that the agent runs.
pub const CHECK: &str = "test -e \"$MESOS_SANDBOX/healthy\"";

/// The path that clients request. Unlike a health check, it needs the app's dependency.
pub const PAGE: &str = "/page";

const STARTS_IN: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The file whose existence makes the instances of an app fail their checks.
pub fn failure_flag(directory: &Path, app: &str) -> PathBuf {
    directory.join(format!("failing{}", app.replace('/', "-")))
}

/// Runs as an instance of `app` until a signal kills the process.
///
/// # Errors
/// If its port is in use, or a file cannot be written.
pub fn serve(directory: &Path, app: &str) -> io::Result<()> {
    let host = env::var("HOST").unwrap_or_default();
    let record = directory.join("tasks").join(std::process::id().to_string());
    fs::write(&record, format!("{host} "))?;
    thread::sleep(STARTS_IN);
    let flag = failure_flag(directory, app);
    let healthy = Path::new("healthy");
    if let Ok(port) = env::var("PORT0") {
        let listener = TcpListener::bind(format!("{host}:{port}"))?;
        let (flag, directory) = (flag.clone(), directory.to_owned());
        let needed = env::var(NEEDS).ok().and_then(|id| PathId::parse(&id).ok());
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut request = [0; 1024];
                // Ignore I/O errors, because the health checker may close the connection at any
                // time.
                let _ = stream.read(&mut request);
                let is_page = request.starts_with(format!("GET {PAGE} ").as_bytes());
                let is_down = |id: &PathId| is_page && !serving(&directory).contains_key(id);
                let has_failed = flag.exists() || needed.as_ref().is_some_and(is_down);
                let status = if has_failed { 500 } else { 200 };
                let _ = write!(stream, "HTTP/1.1 {status} \r\nContent-Length: 0\r\n\r\n");
            }
        });
    }
    if !flag.exists() {
        fs::write(healthy, "")?;
        fs::write(record.with_extension("serves"), app)?;
        while !flag.exists() {
            thread::sleep(LOOK_EVERY);
        }
        fs::remove_file(healthy)?;
        fs::remove_file(record.with_extension("serves"))?;
    }
    loop {
        thread::park();
    }
}

/// A running process of [`serve`].
pub struct Process {
    pub pid: i32,
    pub host: String,
    /// The app that the process is an instance of; `None` while the process is not ready.
    pub serves: Option<PathId>,
}

/// Lists the task processes of the test case whose files are in `directory`.
pub fn processes(directory: &Path) -> Vec<Process> {
    let mut all = Vec::new();
    for entry in fs::read_dir(directory.join("tasks"))
        .into_iter()
        .flatten()
        .flatten()
    {
        let Some(Ok(pid)) = entry.file_name().to_str().map(str::parse) else {
            continue;
        };
        // An exited process has no `exe` link, even before its parent has reaped it.
        if fs::read_link(format!("/proc/{pid}/exe")).is_err() {
            continue;
        }
        let host = fs::read_to_string(entry.path()).unwrap_or_default();
        let app = fs::read_to_string(entry.path().with_extension("serves")).unwrap_or_default();
        all.push(Process {
            pid,
            host: host.trim().into(),
            serves: PathId::parse(&app).ok().filter(|_| !app.is_empty()),
        });
    }
    all
}

/// How many instances of each app are ready.
pub fn serving(directory: &Path) -> BTreeMap<PathId, u64> {
    let mut counts = BTreeMap::new();
    for app in processes(directory)
        .into_iter()
        .filter_map(|one| one.serves)
    {
        *counts.entry(app).or_default() += 1;
    }
    counts
}
