//! Runs the test of the data path over WireGuard, which the kernels of test machines often lack.
//! QEMU boots Debian's cloud kernel, with this executable in its initial file system.

use crate::bed::{Bed, is_available};
use crate::namespace::wait_until;
use crate::traffic::containers_reach_their_apps;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_host_network::check_peers;
use tepui_isolation::network::OwnChildren;
use tepui_network::Tunnel;

#[test]
fn containers_reach_their_apps_over_wireguard() {
    if !is_available() {
        return;
    }
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let beside = || package.join("../../../target/tools");
    let tools = env::var_os("TEPUI_TOOLS").map_or_else(beside, PathBuf::from);
    let kernel = tools.join("cloud-kernel");
    if !kernel.join("boot").exists() {
        tepui_needs::skip("needs Debian's cloud kernel, which .ci/tools fetches");
        return;
    }
    for program in ["/usr/bin/qemu-system-x86_64", "/usr/bin/busybox"] {
        if !Path::new(program).exists() {
            tepui_needs::skip(format!("needs {program}"));
            return;
        }
    }
    let output = Command::new(package.join("tests/hosts/qemu.sh"))
        .arg(kernel)
        .arg(env::current_exe().unwrap())
        .args(["qemu::in_the_guest", "--ignored", "--nocapture"])
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    println!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(stdout.contains("test result: ok. 1 passed"));
}

#[test]
#[ignore = "containers_reach_their_apps_over_wireguard runs it"]
fn in_the_guest() {
    // Emulation is slow, so there are only two hosts.
    let mut bed = containers_reach_their_apps(Bed::new(Tunnel::WireGuard, 2));
    let handshakes = "wg show tepui-net latest-handshakes";
    let handshakes = bed.hosts[0].namespace.shell(handshakes);
    let sessions = handshakes.lines().filter(|line| !line.ends_with("\t0"));
    assert_eq!(sessions.count(), 1, "{handshakes}");

    for (tunnel, port) in [(Tunnel::WireGuard, 51_900), (Tunnel::Vxlan, 4_793)] {
        bed.reconfigure(|settings| {
            settings.tunnel = tunnel;
            settings.port = port;
        });
        bed.assert_no_problems();
        let host = &bed.hosts[0].namespace;
        wait_until("the other host responds", || {
            host.enter(|| check_peers(&OwnChildren)).is_ok()
        });
    }
}
