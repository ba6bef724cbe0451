//! A host with a real systemd, running in namespaces. It boots in about a second.
//!
//! It shares this machine's kernel, so its cgroup v2 hierarchy has only the controllers that this
//! machine does not use in cgroup v1. `root.sh` builds its Debian file system, and `host.sh` boots
//! it.

use crate::support::needs::{available, is_root};
use crate::support::{binary, until};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;
use tepui_needs::skip;

const SCRIPT: &str = include_str!("host.sh");

/// Which cgroup versions systemd uses on the test host: v2, v1, or a mix of both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The host uses only cgroup v2.
    Unified,
    /// Cgroup v2 tracks services, and cgroup v1 limits their resources.
    Hybrid,
    /// The host uses only cgroup v1.
    Legacy,
}

/// A running host. It stops when this value is dropped or this process is killed. All functions
/// panic on failure.
#[derive(Debug)]
pub struct SystemdHost {
    script: Child,
    /// The command that starts `script`, kept for reboots.
    command: Command,
    directory: TempDir,
}

impl SystemdHost {
    /// Boots a host in the network namespace of the calling thread, which must not be this
    /// machine's own. If that is not possible here, reports the test as skipped.
    #[must_use]
    pub fn boot(name: &str, layout: Layout) -> Option<SystemdHost> {
        if !is_root() || !available(&["unshare", "nsenter", "findmnt"]) {
            return None;
        }
        let beside = || binary().ancestors().nth(2).unwrap().join("tools");
        let tools = std::env::var_os("TEPUI_TOOLS").map_or_else(beside, PathBuf::from);
        let Ok(root) = tools.join("systemd-root").canonicalize() else {
            skip("needs a root file system with systemd: .ci/tools makes it with mmdebstrap");
            return None;
        };
        let has_tracking = fs::read_to_string("/proc/self/cgroup").unwrap();
        if layout != Layout::Unified && !has_tracking.contains(":name=systemd:") {
            skip("needs root and /sys/fs/cgroup/systemd");
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::write(path("host.sh"), SCRIPT).unwrap();
        let log = File::create(path("log")).unwrap();
        let mut command = Command::new("sh");
        let script = command
            .args([&path("host.sh"), &root, directory.path()])
            .args([name, &format!("{layout:?}").to_lowercase()])
            // Ctrl-C must stop this program but not the script, which cleans up after the host.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut host = SystemdHost {
            script,
            command,
            directory,
        };
        host.until_booted();
        Some(host)
    }

    fn until_booted(&mut self) {
        until("systemd runs", || {
            let log = || fs::read_to_string(self.directory.path().join("log")).unwrap();
            assert!(self.script.try_wait().unwrap().is_none(), "{}", log());
            self.directory.path().join("enter").exists().then_some(())
        });
        self.run("systemctl is-system-running --wait || { systemctl --failed; false; }");
    }

    /// Shuts the host down cleanly, and boots it from the same disk, in the network namespace of
    /// the calling thread.
    pub fn reboot(&mut self) {
        // Signal systemd from outside the host. The shutdown stops all processes on the host, so a
        // command run inside it could hang.
        let pid = fs::read_to_string(self.directory.path().join("pid")).unwrap();
        let mut power_off = Command::new("sh");
        power_off.args(["-c", &format!("kill -s RTMIN+4 {pid}")]);
        assert!(power_off.status().unwrap().success());
        let process = Path::new("/proc").join(pid.trim());
        until("the host is off", || (!process.exists()).then_some(()));
        drop(self.script.stdin.take());
        self.script.wait().unwrap();
        self.script = self.command.spawn().unwrap();
        self.until_booted();
    }

    /// The command that runs these lines in a shell of the host, as root and outside of all units.
    #[must_use]
    pub fn shell(&self, lines: &str) -> Command {
        let mut command = Command::new("sh");
        command.arg(self.directory.path().join("enter"));
        command.args(["sh", "-ec", lines]).stdin(Stdio::null());
        command
    }

    /// Runs the shell commands in `lines` on the host, and returns their standard output. Panics if
    /// they fail.
    #[track_caller]
    pub fn run(&self, lines: &str) -> String {
        let output = self.shell(lines).output().unwrap();
        assert!(output.status.success(), "{lines}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Writes a file on the host, and creates its directory.
    pub fn write(&self, path: &str, text: &str) {
        let mut command = self.shell(&format!("install -D -m 644 /dev/stdin '{path}'"));
        let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        input.write_all(text.as_bytes()).unwrap();
        drop(input);
        assert!(child.wait().unwrap().success(), "cannot write {path}");
    }

    /// Copies a program of this machine to `path` on the host.
    pub fn install(&self, program: &Path, path: &str) {
        let mut command = self.shell(&format!("cat >'{path}'; chmod 755 '{path}'"));
        let status = command.stdin(File::open(program).unwrap()).status();
        assert!(status.unwrap().success(), "cannot install {path}");
    }
}

impl Drop for SystemdHost {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let journal = self
                .shell("journalctl --no-pager --lines=60")
                .output()
                .map(|output| output.stdout)
                .unwrap_or_default();
            println!("{}", String::from_utf8_lossy(&journal));
        }
        drop(self.script.stdin.take());
        // Wait for the script to exit. Its exit status does not matter during this cleanup.
        let _ = self.script.wait();
    }
}
