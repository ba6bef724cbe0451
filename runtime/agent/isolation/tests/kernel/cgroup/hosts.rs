//! Runs all cases with one cgroup hierarchy unmounted, and as an unprivileged user.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The id of the unprivileged user that a test runs as, instead of root.
const USER: u32 = 65_534;

/// The environment variable that is set when a test has removed controllers on purpose. A case that
/// needs one of those controllers is then not reported as skipped, because it also runs on the
/// unmodified host.
pub const REDUCED: &str = "TEPUI_TEST_REDUCED_HOST";

/// Runs this test binary again, in a mount namespace in which the hierarchy is not mounted.
fn without(hierarchy: &str) {
    let path = Path::new("/sys/fs/cgroup").join(hierarchy);
    if !rustix::process::geteuid().is_root() || !path.exists() {
        tepui_needs::skip(format!("needs root and {}", path.display()));
        return;
    }
    let script = format!("umount {} && exec \"$0\" \"$@\"", path.display());
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", &script]);
    run(&mut command, &std::env::current_exe().unwrap());
}

/// Appends this test binary and the filter for the cgroup cases to `command`, and runs it.
fn run(command: &mut Command, binary: &Path) -> String {
    let output = command
        .arg(binary)
        .env(REDUCED, "1")
        .args(["cgroup::cases::", "--test-threads=1", "--nocapture"])
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    println!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success());
    assert!(!stdout.contains(" 0 passed"), "the filter matches no case");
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
            // Ignore errors. A panic here would hide the test's own failure.
            let _ = fs::remove_dir(path);
        }
    }
}

#[test]
fn an_ordinary_user_can_track_processes() {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let unified = mounts.lines().find(|line| line.starts_with("cgroup2 "));
    let (true, Some(unified)) = (rustix::process::geteuid().is_root(), unified) else {
        tepui_needs::skip("needs root and cgroups of version 2");
        return;
    };
    let unified = Path::new(unified.split(' ').nth(1).unwrap());
    // Copy the test binary, because the checkout may be in a directory that only root can enter.
    // Use an external program for the copy: a file cannot be executed while it is open for writing,
    // and another test's child process could inherit such a descriptor from this process.
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let binary = directory.path().join("cases");
    let mut copy = Command::new("install");
    copy.arg(std::env::current_exe().unwrap()).arg(&binary);
    assert!(copy.status().unwrap().success());
    let user = format!("--reuid={USER}");
    let readable = Command::new("setpriv")
        .args([&user, "--clear-groups", "test", "-x"])
        .arg(&binary)
        .status();
    if !readable.is_ok_and(|status| status.success()) {
        tepui_needs::skip(format!("an ordinary user cannot run {}", binary.display()));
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
    let output = run(&mut command, &binary);
    assert!(output.contains(&format!("{}/tepui-test-", group.0.display())));
}
