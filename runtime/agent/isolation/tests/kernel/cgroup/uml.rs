//! Runs all cases under a kernel that has only cgroup v2. That kernel is User-Mode Linux, which
//! runs as an ordinary program, from Debian's package `user-mode-linux`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// The timeout for the guest kernel. The cases normally take half a minute.
const SECONDS_MAX: &str = "600";

/// A library that makes user-mode Linux work on newer processors.
const SHIM: &str = include_str!("uml.c");

/// The guest's init script. The guest uses the host's file system as its root, read-only.
const INIT: &str = "#!/bin/sh
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export OWN_KERNEL=1
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
\"$TEST_BINARY\" cgroup::cases:: cgroup::enclosed:: --include-ignored \
    --test-threads=1 --nocapture 2>&1
echo \"all cases ended with status $?\"
echo o > /proc/sysrq-trigger
sleep 10
";

/// Compiles the shim. Returns `None` if there is no compiler, in which case the test still works on
/// older processors.
fn shim(directory: &Path) -> Option<String> {
    let source = directory.join("uml.c");
    let library = directory.join("uml.so");
    fs::write(&source, SHIM).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O1", "-o"]);
    let compiled = compiler
        .args([&library, &source])
        .status()
        .is_ok_and(|status| status.success());
    compiled.then(|| library.to_string_lossy().into_owned())
}

#[test]
fn all_cases_hold_with_only_version_2() {
    let is_there = Command::new("linux.uml").arg("--version").output();
    if is_there.is_err() {
        tepui_needs::skip("needs user-mode Linux (Debian's package 'user-mode-linux')");
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let init = directory.path().join("init");
    let binary = std::env::current_exe().unwrap();
    let binary = binary.to_string_lossy();
    fs::write(&init, INIT.replace("$TEST_BINARY", &binary)).unwrap();
    fs::set_permissions(&init, fs::Permissions::from_mode(0o755)).unwrap();
    let mut command = Command::new("timeout");
    command
        .args([SECONDS_MAX, "linux.uml", "mem=512M", "quiet"])
        .args(["root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro"])
        .args(["con=null", "con0=null,fd:1"])
        .arg(format!("init={}", init.display()))
        // The kernel panics if it cannot create a directory in its home.
        .env("HOME", directory.path())
        .env("TMPDIR", directory.path());
    if let Some(library) = shim(directory.path()) {
        command.env("LD_PRELOAD", library);
    }
    let output = command.output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    println!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(stdout.contains("all cases ended with status 0"));
    assert!(!stdout.contains(" 0 passed"), "the filter matches no case");
    assert!(
        !stdout.contains(tepui_needs::SKIPPED),
        "version 2 lacks a controller"
    );
}
