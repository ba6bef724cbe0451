//! The secure cluster of a frozen release: two hosts that were set up with `tepui init` and `tepui
//! join`.
//!
//! Certificates and `node.toml` contain fixed addresses and ports, so the hosts run in their own
//! network namespace. The hosts' frozen certificates have expired, while their CA is valid for a
//! century. The hosts therefore always renew their certificates at startup, whatever the date.

use crate::nodes::{HOSTS, MASTERS, Nodes};
use crate::{archive, current, freeze, frozen, probe, releases};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use tepui_testkit::identity::Identity;
use tepui_testkit::support::Running;
use tepui_testkit::support::needs::{apart, available};

/// The work directories of the hosts, the operator's credentials, a team's token and a backup.
const STATE: &str = "secure.tar.gz";

/// The name of the file that lists this test's probes (commands and requests), and of the file with
/// their recorded results.
pub const PROBES: &str = "secure";

/// Like [`PROBES`], for the probes that change the cluster. Releases have them from 0.3.0 on.
pub const CHANGES: &str = "secure-changes";

/// The file with the token for HTTP requests. Releases have it from 0.3.0 on.
const ADMIN_TOKEN: &str = "admin.token";

/// The directory with restic's repositories. Releases have it from 0.4.0 on.
const PLACE: &str = "place";

/// A link to [`PLACE`], because the cluster stores an absolute path. Each test has its own `/run`.
const PLACE_LINK: &str = "/run/place";

/// The addresses of the components that probes send HTTP requests to.
const ADDRESSES: [(&str, &str); 4] = [
    ("master-1", "127.0.0.1:5050"),
    ("service-1", "127.0.0.1:8080"),
    ("cron-1", "127.0.0.1:4400"),
    ("agent-2", "127.0.0.2:5051"),
];

/// The settings of Pebble, a test CA for ACME. Its certificates are valid for a century, so that
/// the frozen cluster never renews one.
const PEBBLE: &str = r#"{"pebble": {"listenAddress": "127.0.0.1:14000", "certificate": "acme.crt",
"privateKey": "acme.key", "certificateValidityPeriod": 3153600000}}"#;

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
    for (name, address) in ADDRESSES {
        nodes.variables.insert(name.into(), address.into());
    }
    let _ = fs::remove_file(PLACE_LINK);
    symlink(nodes.directory().join(PLACE), PLACE_LINK).unwrap();
    nodes
}

/// Makes the HTTP requests of probes use TLS and an administrator's token.
fn authenticate(nodes: &mut Nodes) {
    let read = |file| fs::read_to_string(nodes.directory().join(file)).unwrap();
    let identity = Identity::tls(&read("ca.crt"), None).unwrap();
    nodes.identity = identity.bearer(&read(ADMIN_TOKEN));
}

/// Creates test hosts from the archived state of the release in the directory `release`. Their
/// nodes are not started yet.
pub fn unpack(release: &Path, client: &Path) -> Nodes {
    println!("release {}", release.display());
    let mut nodes = empty(client);
    archive::unpack(&release.join(STATE), nodes.directory());
    if nodes.directory().join(ADMIN_TOKEN).exists() {
        authenticate(&mut nodes);
    }
    nodes
}

/// Creates a self-signed certificate that is valid for a century. `flags` are those of `openssl
/// req`.
fn create_certificate(directory: &Path, flags: &str) {
    let arguments =
        format!("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 {flags}");
    let mut openssl = Command::new("openssl");
    openssl.args(arguments.split(' ')).current_dir(directory);
    let output = openssl.output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Starts Pebble, which issues certificates without checking the challenges. Also writes `tls.pem`,
/// with a certificate and its key for `*.own.example`.
fn start_pebble(directory: &Path) -> Running {
    create_certificate(
        directory,
        "-subj /CN=acme -keyout acme.key -out acme.crt -addext basicConstraints=CA:FALSE \
         -addext subjectAltName=IP:127.0.0.1,DNS:*.own.example",
    );
    let read = |file| fs::read_to_string(directory.join(file)).unwrap();
    fs::write(
        directory.join("tls.pem"),
        read("acme.crt") + &read("acme.key"),
    )
    .unwrap();
    fs::write(directory.join("pebble.json"), PEBBLE).unwrap();
    let mut pebble = Command::new("pebble");
    pebble
        .args(["-config", "pebble.json"])
        .env("PEBBLE_VA_ALWAYS_VALID", "1")
        .env("PEBBLE_VA_NOSLEEP", "1")
        .env("PEBBLE_WFE_NONCEREJECT", "0")
        .current_dir(directory)
        .stdout(Stdio::null());
    Running::start(&mut pebble, &directory.join("pebble.log"))
}

/// Creates a cluster, fills it, and returns it while it is running. `host` is the binary for the
/// hosts.
pub fn create(client: &Path, host: &Path) -> Nodes {
    let mut nodes = empty(client);
    let directory = nodes.directory().to_owned();
    create_certificate(&directory, "-subj /CN=frozen -keyout ca.key -out ca.crt");
    let _pebble = start_pebble(&directory);
    fs::write(directory.join("former-password"), "former-value").unwrap();
    fs::write(directory.join("password"), "current-value").unwrap();
    for file in ["db.yaml", "sealed.yaml", "compose.yaml"] {
        fs::copy(releases().join("probes").join(file), directory.join(file)).unwrap();
    }
    fs::create_dir(directory.join(PLACE)).unwrap();
    run(&mut nodes, INIT);
    nodes.start(&HOSTS[..1], host);
    probe::run(&mut nodes, &freeze::list("secure-write"));
    fs::write(directory.join("shop.token"), &nodes.variables["shop"]).unwrap();
    fs::write(directory.join(ADMIN_TOKEN), &nodes.variables["admin"]).unwrap();
    authenticate(&mut nodes);
    nodes.start(&HOSTS[1..], host);
    probe::run(&mut nodes, &freeze::list("secure-write-both"));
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
            if nodes.directory().join(PLACE).exists() && !available(&["restic"]) {
                break;
            }
            if is_rescued {
                fs::remove_dir_all(nodes.directory().join("host-1/master")).unwrap();
                run(&mut nodes, RESCUE);
            }
            nodes.start(&HOSTS, current());
            frozen::replay(&mut nodes, &release, PROBES);
            if !is_rescued && release.join(format!("{CHANGES}.txt.gz")).exists() {
                frozen::replay(&mut nodes, &release, CHANGES);
            }
        }
    }
}
