//! The secure cluster of a frozen release: two hosts that were set up with `tepui init` and `tepui
//! join`.
//!
//! Certificates and `node.toml` contain fixed addresses and ports, so the hosts run in their own
//! network namespace. The hosts' frozen certificates have expired, while their CA is valid for a
//! century. The hosts therefore always renew their certificates at startup, whatever the date.

use crate::nodes::{HOSTS, MASTERS, Nodes};
use crate::{archive, current, frozen, probe, releases};
use std::fs;
use std::path::Path;
use std::process::Command;
use tepui_testkit::support::needs::apart;

/// The work directories of the hosts, the operator's credentials, a team's token and a backup.
const STATE: &str = "secure.tar.gz";

/// The name of the file that lists this test's probes (commands and requests), and of the file with
/// their recorded results.
pub const PROBES: &str = "secure";

const SHORT_LIFETIME: &str = "certificate_lifetime = \"90secs\"\n";

const INIT: &str = "
change 0 tepui init --ip 127.0.0.1 --work_dir host-1 --no_start --ca_file ca.crt
  --ca_key_file ca.key --set master.certificate_lifetime=90secs
  --set service.keep_volumes=36500days --set agent.attributes=rack:r1
  --set agent.resources=cpus:4;mem:2048;disk:1024;ports:[31000-31099]
";

/// The last steps when a release is frozen. They run last so that the backup contains everything
/// that the work directories do.
const SAVE: &str = "
status 0 tepui agents --json --state in-use --until count=2 --timeout 2s
change 0 tepui masters save backup.tepui
";

const RESCUE: &str = "
change 0 tepui masters rescue --from backup.tepui --work_dir host-1/master --master 1=127.0.0.1:5050
";

fn run(nodes: &mut Nodes, probes: &str) {
    probe::run(nodes, &probe::parse(probes));
}

fn empty(client: &Path) -> Nodes {
    let mut nodes = Nodes::new(client);
    nodes.masters = &MASTERS[..1];
    let address = String::from("127.0.0.1:5050");
    nodes.variables.insert(MASTERS[0].into(), address);
    nodes
}

/// Creates test hosts from the archived state of the release in the directory `release`. Their
/// nodes are not started yet.
pub fn unpack(release: &Path, client: &Path) -> Nodes {
    println!("release {}", release.display());
    let nodes = empty(client);
    archive::unpack(&release.join(STATE), nodes.directory());
    nodes
}

fn create_ca(directory: &Path) {
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 \
                     -subj /CN=frozen -keyout ca.key -out ca.crt";
    let mut openssl = Command::new("openssl");
    openssl.args(arguments.split(' ')).current_dir(directory);
    let output = openssl.output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Creates a cluster, fills it, and returns it while it is running. `host` is the binary for the
/// hosts.
pub fn create(client: &Path, host: &Path) -> Nodes {
    let mut nodes = empty(client);
    let directory = nodes.directory().to_owned();
    create_ca(&directory);
    fs::write(directory.join("former-password"), "former-value").unwrap();
    fs::write(directory.join("password"), "current-value").unwrap();
    fs::copy(releases().join("probes/db.yaml"), directory.join("db.yaml")).unwrap();
    run(&mut nodes, INIT);
    nodes.start(&HOSTS[..1], host);
    let write = fs::read_to_string(releases().join("probes/secure-write.txt")).unwrap();
    run(&mut nodes, &write);
    fs::write(directory.join("shop.token"), &nodes.variables["shop"]).unwrap();
    nodes.start(&HOSTS[1..], host);
    run(&mut nodes, SAVE);
    nodes
}

/// Stops the cluster of [`create`], and packs its files.
pub fn pack(mut nodes: Nodes, release: &Path) {
    nodes.stop(&HOSTS);
    // Renewed certificates get the usual lifetime, so that they do not expire during a test.
    let file = nodes.directory().join("host-1/node.toml");
    let settings = fs::read_to_string(&file).unwrap();
    assert!(settings.contains(SHORT_LIFETIME), "{settings}");
    fs::write(file, settings.replace(SHORT_LIFETIME, "")).unwrap();
    archive::pack(nodes.directory(), &release.join(STATE));
}

#[test]
fn a_secure_cluster_opens_whole_also_from_its_backup() {
    let name = "a_secure_cluster_opens_whole_also_from_its_backup";
    if !apart(module_path!(), name, "") {
        return;
    }
    for release in frozen::since_0_2_0() {
        for is_rescued in [false, true] {
            let mut nodes = unpack(&release, current());
            if is_rescued {
                fs::remove_dir_all(nodes.directory().join("host-1/master")).unwrap();
                run(&mut nodes, RESCUE);
            }
            nodes.start(&HOSTS, current());
            frozen::replay(&mut nodes, &release, PROBES);
        }
    }
}
