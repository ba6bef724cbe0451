//! Hosts that can lose power. Each has its own processes, mounts, network state and boot ID, and
//! keeps its work directory on its own disk.

use crate::installed::run;
use crate::support::needs::{available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::until;
use crate::through;
use serde_json::json;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use tepui_needs::skip;
use tepui_testkit::network::Network;
use tepui_testkit::support::mesh::{self, Mesh};

const BOOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/host/identity/boot.sh");

/// A file in the work directory, which is written without a sync just before a power cut.
const UNSYNCED: &str = "unsynced";

pub fn is_possible() -> bool {
    if !Path::new("/dev/loop-control").exists() {
        skip("needs loop devices");
        return false;
    }
    is_root() && mesh::is_supported() && available(&["mkfs.ext4", "losetup", "xfs_io"])
}

/// Like [`Mesh::run`], with the hosts 1 to 3, which can lose power. Host 0 runs the master, and has
/// capacity only for a client.
pub fn run_mesh(test: impl FnOnce(&mut Mesh)) {
    let network = Network::new().unwrap();
    let hub = network.hub().clone();
    let result = hub.enter(|| {
        let mut cluster = SecureCluster::new(Some(network));
        let small = "--set=agent.resources=cpus:0.25;mem:512;disk:512";
        cluster.init(&["--network=none", small]);
        for _ in 0..3 {
            join(&mut cluster);
        }
        let mut mesh = Mesh { cluster };
        mesh.enable();
        test(&mut mesh);
        Ok(())
    });
    result.unwrap();
}

fn join(cluster: &mut SecureCluster) {
    let token = cluster.new_token(&json!({ "purpose": "agent" }));
    let index = cluster.add_host();
    // The host creates its own link at each boot.
    unplug(index);
    let disk = disk(cluster, index);
    File::create(&disk).unwrap().set_len(8 << 30).unwrap();
    let lazy = "lazy_itable_init=1,lazy_journal_init=1";
    run("mkfs.ext4", &["-q", "-E", lazy, disk.to_str().unwrap()]);
    let arguments = cluster.arguments(index, &["join", cluster.master(), &token], &[]);
    boot(cluster, index, &arguments);
}

fn boot(cluster: &mut SecureCluster, index: usize, arguments: &[String]) {
    let mut tepui = cluster.command();
    let host = &mut cluster.hosts[index];
    let node = &mut host.node;
    let work_dir = node.work_dir.to_str().unwrap();
    tepui.args(arguments).args(["--work_dir", work_dir]);
    let outer = ["sh", BOOT, &index.to_string(), &host.ip, work_dir];
    node.command = through(&outer, &tepui);
    let output = File::create(node.work_dir.with_extension("out")).unwrap();
    node.command.stdout(output);
    node.namespace = None;
    node.start();
    host.until_ready();
}

/// Kills all processes of a host, and discards the writes that they have not synced. The other
/// hosts get no further packet from it.
pub fn cut(cluster: &mut SecureCluster, index: usize) {
    unplug(index);
    // `shutdown` works on ext4 too. Without `-f`, it flushes neither the data nor the journal.
    let file = unsynced(cluster, index);
    let commands = ["-x", "-f", "-c", "pwrite 0 4k", "-c", "shutdown", &file];
    run("xfs_io", &commands);
    cluster.hosts[index].node.kill();
    let disk = disk(cluster, index);
    until("the host's last process has released its disk", || {
        let devices = run("losetup", &["--associated", disk.to_str().unwrap()]);
        devices.is_empty().then_some(())
    });
}

/// Boots a host after a [`cut`].
pub fn restore(cluster: &mut SecureCluster, index: usize) {
    boot(cluster, index, &[String::from("start")]);
    let kept = fs::read(unsynced(cluster, index)).unwrap_or_default();
    assert!(kept.is_empty(), "the power cut has kept an unsynced write");
}

fn unplug(index: usize) {
    run("ip", &["link", "delete", &format!("node{index}")]);
}

fn disk(cluster: &SecureCluster, index: usize) -> PathBuf {
    cluster.hosts[index].node.work_dir.with_extension("ext4")
}

/// The path of [`UNSYNCED`], through the mounts of the running host.
fn unsynced(cluster: &SecureCluster, index: usize) -> String {
    let host = &cluster.hosts[index];
    let pid = host.node.pid().unwrap();
    format!("/proc/{pid}/root{}", host.path(UNSYNCED).display())
}
