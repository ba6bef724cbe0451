//! Runs all cases as if the host lacked one of its hierarchies, and as an ordinary user.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// An ordinary user.
const USER: u32 = 65_534;

/// Runs this test binary again, in a mount namespace in which the hierarchy is not mounted.
fn without(hierarchy: &str) {
    let path = Path::new("/sys/fs/cgroup").join(hierarchy);
    if !rustix::process::geteuid().is_root() || !path.exists() {
        println!("skipped: needs root and {}", path.display());
        return;
    }
    let script = format!("umount {} && exec \"$0\" \"$@\"", path.display());
    run(Command::new("unshare").args(["--mount", "sh", "-c", &script]));
}

/// Adds this test binary and the cases to a command, and runs it.
fn run(command: &mut Command) -> String {
    let output = command
        .arg(std::env::current_exe().unwrap())
        .args(["cgroup::cases::", "--test-threads=1", "--nocapture"])
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    println!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success());
    stdout.into_owned()
}

#[test]
fn all_cases_hold_without_version_2() {
    without("unified");
}

#[test]
fn all_cases_hold_if_version_2_restricts_devices() {
    without("devices");
}

/// The group that belongs to a user, as systemd creates it with `Delegate=yes`.
struct Delegated(PathBuf);

impl Drop for Delegated {
    fn drop(&mut self) {
        for path in [self.0.join("agent"), self.0.clone()] {
            // An error would hide that of the test.
            let _ = fs::remove_dir(path);
        }
    }
}

#[test]
fn an_ordinary_user_can_track_processes() {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let unified = mounts.lines().find(|line| line.starts_with("cgroup2 "));
    let (true, Some(unified)) = (rustix::process::geteuid().is_root(), unified) else {
        println!("skipped: needs root and control groups of version 2");
        return;
    };
    let unified = Path::new(unified.split(' ').nth(1).unwrap());
    let binary = std::env::current_exe().unwrap();
    let user = format!("--reuid={USER}");
    let readable = Command::new("setpriv")
        .args([&user, "--clear-groups", "test", "-x"])
        .arg(&binary)
        .status();
    if !readable.is_ok_and(|status| status.success()) {
        println!("skipped: an ordinary user cannot run {}", binary.display());
        return;
    }
    let group = Delegated(unified.join(format!("tepui-test-{}-user", std::process::id())));
    fs::create_dir_all(group.0.join("agent")).unwrap();
    let own = ["", "cgroup.procs", "agent", "agent/cgroup.procs"];
    for path in own {
        std::os::unix::fs::chown(group.0.join(path), Some(USER), None).unwrap();
    }
    let enter = format!(
        "echo 0 > {}/agent/cgroup.procs && exec \"$@\"",
        group.0.display()
    );
    let mut command = Command::new("sh");
    command.args(["-c", &enter, "sh", "setpriv", &user, "--clear-groups"]);
    let output = run(&mut command);
    assert!(output.contains(&format!("{}/tepui-test-", group.0.display())));
}
