//! Networks of containers, with the real plugins of the distribution.
//!
//! The cases run in their own network and mount namespaces, so they do not touch the host's
//! network, firewall or address leases. They need root, and are skipped without it.

mod cases;
mod hosts;
mod launched;

use std::process::Command;

/// The environment variable that marks the test's private namespaces. The cases run only if it is
/// set, and so never on the host itself.
const BED: &str = "TEPUI_TEST_NETWORK";

/// A script that mounts empty file systems over the directories that plugins modify, so that the
/// host's are not changed.
const SCRIPT: &str = "
    mount -t tmpfs tmpfs /run
    mkdir -p /var/lib/cni && mount -t tmpfs tmpfs /var/lib/cni
    ip link set lo up
    exec \"$0\" \"$@\"
";

#[test]
fn all_cases_hold_in_namespaces_of_their_own() {
    let missing = ["/usr/lib/cni/bridge", "/usr/sbin/iptables", "/usr/sbin/ip"];
    let missing = missing
        .iter()
        .find(|path| !std::path::Path::new(path).exists());
    if let Some(path) = missing {
        tepui_needs::skip(format!("needs {path}"));
        return;
    }
    if !rustix::process::geteuid().is_root() {
        tepui_needs::skip("needs root");
        return;
    }
    let output = Command::new("unshare")
        .args(["--net", "--mount", "sh", "-ec", SCRIPT])
        .arg(std::env::current_exe().unwrap())
        .args(["network::", "--ignored", "--test-threads=1", "--nocapture"])
        .env(BED, "1")
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    println!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success());
    assert!(!stdout.contains(" 0 passed"), "the filter matches no case");
}
