//! Checks what tests need from their host. If something is missing, these functions report the test
//! as skipped.

use super::binary;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use tepui_needs::skip;

/// The environment variable that is set in a process that [`again`] has started.
const AGAIN: &str = "TEPUI_TEST_AGAIN";

/// Whether this process is root.
#[must_use]
pub fn is_root() -> bool {
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        skip("needs root");
    }
    is_root
}

/// Whether all these programs are installed. Each is a name in `PATH`, or a path.
#[must_use]
pub fn available(programs: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has =
        |name: &str| std::env::split_paths(&path).any(|directory| directory.join(name).is_file());
    let missing = programs.iter().find(|name| !has(name));
    if let Some(name) = missing {
        skip(format!("needs the program {name}: .ci/tools installs it"));
    }
    missing.is_none()
}

/// Whether Node.js is installed, in a version that the scripts of the tests support.
#[must_use]
pub fn has_node() -> bool {
    let check = "process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)";
    let checked = Command::new("node").args(["--eval", check]).status();
    let is_supported = checked.is_ok_and(|status| status.success());
    if !is_supported {
        skip("needs Node.js 26 or newer");
    }
    is_supported
}

/// A Python that can import `module`, from `TEPUI_ACCEPT_VENV` or from `accept-venv` in the build's
/// target directory.
pub fn python_with(module: &str) -> Option<Command> {
    let beside = || binary().ancestors().nth(2).unwrap().join("accept-venv");
    let directory = std::env::var_os("TEPUI_ACCEPT_VENV").map_or_else(beside, PathBuf::from);
    let python = || {
        let mut command = Command::new(directory.join("bin/python"));
        command.env("no_proxy", "*").stdin(Stdio::null());
        command
    };
    let imported = python().args(["-c", &format!("import {module}")]).output();
    if imported.is_ok_and(|output| output.status.success()) {
        return Some(python());
    }
    skip(format!(
        "needs the Python module {module}: .ci/tools installs it"
    ));
    None
}

/// Reruns a test in a separate process. `module` is the test's `module_path!()`. `outer` is the
/// command that starts the new process, and receives the test command as its last arguments.
/// Returns true in the new process. In the original process, returns false once the rerun has
/// passed.
#[must_use]
pub fn again(module: &str, test: &str, outer: &[&str]) -> bool {
    if std::env::var_os(AGAIN).is_some() {
        return true;
    }
    // Strip the crate name from the module path, because test names do not include it.
    let path = format!("{module}::{test}");
    let (_, name) = path.split_once("::").unwrap();
    let mut command = Command::new(outer[0]);
    command.args(&outer[1..]).env(AGAIN, "1");
    command.arg(std::env::current_exe().unwrap());
    // Inherit stderr, so that skips reported by the child process are visible.
    command.args(["--exact", name, "--include-ignored"]);
    command.stderr(Stdio::inherit());
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    // Check that one test really ran, because a name that matches no test also exits with success.
    assert!(
        output.status.success() && text.contains(" 1 passed"),
        "{text}"
    );
    false
}

/// Like [`again`], but in new network and mount namespaces, which `script` prepares.
#[must_use]
pub fn apart(module: &str, test: &str, script: &str) -> bool {
    let start = "mount -t tmpfs tmpfs /run; ip link set lo up";
    let script = format!("{start}\n{script}\nexec \"$0\" \"$@\"");
    let outer = ["unshare", "--net", "--mount", "sh", "-ec", &script];
    is_root() && available(&["unshare", "ip"]) && again(module, test, &outer)
}
