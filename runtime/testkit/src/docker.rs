//! A Docker Engine that is separate from the host's own, and can be killed.

use crate::http::{Response, request_head};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs;
use std::io::{self, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long an engine may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A shell script that restarts the engine whenever it exits, until the script's input is closed.
/// Then it cleans up after the engine. Its arguments are the engine's directory, the name of its
/// cgroup, and more arguments for the engine.
pub const SCRIPT: &str = r#"
folder=$1 group=$2; shift 2
while [ ! -e "$folder/stop" ]; do
    dockerd --data-root "$folder/data" --exec-root "$folder/exec" --pidfile "$folder/pid" \
        -H "unix://$folder/docker.sock" --cgroup-parent "/$group" --live-restore "$@" \
        >>"$folder/log" 2>&1 </dev/null
done &
cat >/dev/null
touch "$folder/stop"
pids() { cat /sys/fs/cgroup/*/"$group"/*/cgroup.procs 2>/dev/null | sort -u; }
for _ in $(seq 100); do
    [ -z "$(pids)" ] && break
    kill -9 $(pids) 2>/dev/null
    sleep 0.1
done
kill "$(cat "$folder/pid")"
wait
find /sys/fs/cgroup -depth -type d -path "*/$group*" -exec rmdir {} \;
grep "$folder" /proc/mounts | cut -d' ' -f2 | sort -r | xargs -r umount -l
rm -rf "$folder"
"#;

/// A Docker Engine that a test has started. It stops when this value is dropped or the test process
/// is killed.
#[derive(Debug)]
pub struct Engine {
    script: Child,
    directory: PathBuf,
}

impl Engine {
    /// Starts an engine. With `has_bridge`, the engine changes the firewall, so call this in a
    /// separate network namespace.
    ///
    /// # Errors
    /// When the engine does not start. The error contains its log.
    pub fn start(has_bridge: bool) -> io::Result<Engine> {
        let directory = tempfile::Builder::new().prefix("engine-").tempdir()?.keep();
        let group = directory.file_name().unwrap_or_default().to_owned();
        let alone = ["--bridge=none", "--iptables=false", "--ip6tables=false"];
        let script = Command::new("unshare")
            .args(["--mount", "sh", "-c", SCRIPT, "sh"])
            .args([directory.as_os_str(), group.as_os_str()])
            .args(alone.iter().filter(|_| !has_bridge))
            // Ctrl-C must stop this program but not the script, which cleans up after the engine.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let engine = Engine { script, directory };
        engine.wait()?;
        Ok(engine)
    }

    /// Waits until Docker Engine answers requests.
    ///
    /// # Errors
    /// If the engine does not answer in time. The error contains the engine's log.
    pub fn wait(&self) -> io::Result<()> {
        let start = Instant::now();
        while self.ask("/version").is_none() {
            if start.elapsed() > START_TIMEOUT {
                let log = fs::read_to_string(self.directory.join("log")).unwrap_or_default();
                return Err(io::Error::other(format!(
                    "Docker Engine does not start: {log}"
                )));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// The path of Docker Engine's socket.
    #[must_use]
    pub fn socket(&self) -> String {
        self.directory.join("docker.sock").display().to_string()
    }

    /// Sends a signal to the engine. If the engine exits, it is restarted automatically.
    ///
    /// # Errors
    /// When the engine is not running at the moment.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let pid = fs::read_to_string(self.directory.join("pid"))?;
        let pid = pid.trim().parse().map_err(io::Error::other)?;
        Ok(kill(Pid::from_raw(pid), signal)?)
    }

    /// Sends a GET request for `path` to Docker Engine, and returns the JSON response. `None` if
    /// the engine does not respond with JSON.
    #[must_use]
    pub fn ask(&self, path: &str) -> Option<Value> {
        self.ask_within(path, START_TIMEOUT)
    }

    /// Whether the engine responds immediately. A starting engine accepts connections, but does not
    /// respond.
    #[must_use]
    pub fn answers(&self) -> bool {
        let timeout = Duration::from_millis(50);
        self.ask_within("/version", timeout).is_some()
    }

    fn ask_within(&self, path: &str, timeout: Duration) -> Option<Value> {
        let mut stream = UnixStream::connect(self.socket()).ok()?;
        stream.set_read_timeout(Some(timeout)).ok()?;
        let head = request_head("engine", "GET", path, &[], Some(0));
        stream.write_all(head.as_bytes()).ok()?;
        let response = Response::read(&mut BufReader::new(stream)).ok()?;
        (response.status == 200).then(|| serde_json::from_slice(&response.body).ok())?
    }

    /// How many containers Docker Engine has, including stopped ones; `None` if the engine does not
    /// respond.
    #[must_use]
    pub fn containers(&self) -> Option<usize> {
        Some(self.ask("/containers/json?all=1")?.as_array()?.len())
    }

    /// Returns `Some` if the engine has no containers.
    #[must_use]
    pub fn is_empty(&self) -> Option<()> {
        self.containers().filter(|count| *count == 0).map(|_| ())
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        drop(self.script.stdin.take());
        // The script cannot fail in a way that matters here.
        let _ = self.script.wait();
    }
}
