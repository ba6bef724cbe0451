//! Tests a cluster whose CA is an intermediate CA of a company, with curl, Python and OpenSSL.

use super::commands::{ends, says};
use crate::support::needs::available;
use crate::support::secure::SecureCluster;
use crate::support::until;
use std::fs;
use std::process::{Command, Stdio};
use tepui_security::certificates::{self, Authority};

const PYTHON: &str = "
import ssl, sys, urllib.request
context = ssl.create_default_context(cafile=sys.argv[1])
urllib.request.urlopen(sys.argv[2], context=context)
";

const NEW_CA: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
                      -addext keyUsage=critical,keyCertSign,cRLSign";

fn succeeds(cluster: &SecureCluster, program: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(cluster.directory());
    command.env("no_proxy", "*").stdin(Stdio::null());
    command.output().unwrap().status.success()
}

fn openssl(cluster: &SecureCluster, line: &str) {
    let words: Vec<&str> = line.split_whitespace().collect();
    assert!(succeeds(cluster, "openssl", &words), "{line}");
}

/// A cluster that has not started yet, with the company's `root.crt` in its directory.
fn with_root() -> Option<SecureCluster> {
    if !available(&["curl", "openssl", "python3"]) {
        return None;
    }
    let cluster = SecureCluster::new(None);
    let files = "-keyout root.key -out root.crt";
    openssl(
        &cluster,
        &format!("{NEW_CA} {files} -subj /CN=Root -days 3650"),
    );
    Some(cluster)
}

/// Creates an intermediate CA that may sign no further CA, and returns the flags that select it.
/// Its file also contains the files `above`.
fn intermediate(cluster: &SecureCluster, name: &str, days: u32, above: &[&str]) -> [String; 2] {
    let limit = "-addext basicConstraints=critical,CA:TRUE,pathlen:0";
    let files = format!("-keyout {name}.key -out {name}.crt -CA root.crt -CAkey root.key");
    let subject = format!("-subj /CN={name} -days {days}");
    openssl(cluster, &format!("{NEW_CA} {limit} {files} {subject}"));
    let path = cluster.path(format!("{name}.crt"));
    let mut pem = fs::read_to_string(&path).unwrap();
    for other in above {
        pem += &fs::read_to_string(cluster.path(other)).unwrap();
    }
    fs::write(&path, pem).unwrap();
    flags(cluster, name)
}

fn flags(cluster: &SecureCluster, name: &str) -> [String; 2] {
    let path = cluster.path(name).display().to_string();
    [
        format!("--ca_file={path}.crt"),
        format!("--ca_key_file={path}.key"),
    ]
}

/// Whether curl, Python and OpenSSL accept the server at `address` if they trust only `file`.
fn accepted(cluster: &SecureCluster, file: &str, address: &str) -> [bool; 3] {
    let url = format!("https://{address}/health");
    let client = format!("s_client -verify_return_error -CAfile {file} -connect {address}");
    [
        succeeds(cluster, "curl", &["--fail", "--cacert", file, &url]),
        succeeds(cluster, "python3", &["-c", PYTHON, file, &url]),
        succeeds(cluster, "openssl", &Vec::from_iter(client.split(' '))),
    ]
}

fn copy_authority(cluster: &SecureCluster, file: &str) -> String {
    let (pem, notes) = ends(cluster.command(), "authority", 0);
    fs::write(cluster.path(file), pem + "\n").unwrap();
    notes
}

/// Rotates the CA, waits until the master sends the new chain, and returns the command's notes.
fn rotate(cluster: &SecureCluster, flags: &[String]) -> String {
    let previous = cluster.hosts[0].certificate().0;
    let line = format!("authority rotate --yes {}", flags.join(" "));
    let (_, notes) = ends(cluster.command(), line.trim(), 0);
    until("the host has renewed", || {
        (cluster.hosts[0].certificate().0 != previous).then_some(())
    });
    notes
}

#[test]
fn the_companys_root_verifies_the_cluster_before_and_after_a_rotation() {
    let Some(mut cluster) = with_root() else {
        return;
    };
    let [certificate, key] = intermediate(&cluster, "first", 365, &["root.crt"]);
    cluster.init(&[&certificate, &key]);
    let away = cluster.join("agent", &[]);
    assert_eq!(copy_authority(&cluster, "copy.crt"), "");
    for file in ["root.crt", "copy.crt", "host-1/security/authority.crt"] {
        assert_eq!(
            accepted(&cluster, file, cluster.master()),
            [true; 3],
            "{file}"
        );
    }
    says(cluster.command(), "check ca_expires ca_expired");

    // The operator's token and the second host know only the first CA.
    let notes = rotate(
        &cluster,
        &intermediate(&cluster, "second", 20, &["root.crt"]),
    );
    assert!(!notes.contains("Warning"), "{notes}");
    for file in ["root.crt", "copy.crt"] {
        for address in [cluster.master(), &cluster.hosts[away].agent] {
            assert_eq!(accepted(&cluster, file, address), [true; 3], "{file}");
        }
    }
    let status = until("the expiry is a problem", || {
        let output = cluster.run(&["check", "ca_expires"]);
        (output.status.code() == Some(1)).then_some(output.stdout)
    });
    assert!(String::from_utf8_lossy(&status).contains("CA expires in"));
    until("the expiry is logged", || {
        cluster.hosts[0].log("master").find("CA expires at")
    });

    let notes = rotate(&cluster, &[]);
    assert!(notes.contains("'CN=second' has a path length"), "{notes}");
    copy_authority(&cluster, "new.crt");
    until("the new CA verifies the master", || {
        (accepted(&cluster, "new.crt", cluster.master()) == [true; 3]).then_some(())
    });
    assert_eq!(accepted(&cluster, "root.crt", cluster.master()), [false; 3]);
}

#[test]
fn a_copy_of_the_generated_ca_and_the_companys_root_both_verify_its_intermediate() {
    let Some(mut cluster) = with_root() else {
        return;
    };
    cluster.init(&[]);
    copy_authority(&cluster, "copy.crt");
    let company = intermediate(&cluster, "company", 365, &["root.crt"]);
    let notes = rotate(&cluster, &company);
    assert!(!notes.contains("Warning"), "{notes}");
    until("the root verifies the master", || {
        (accepted(&cluster, "root.crt", cluster.master()) == [true; 3]).then_some(())
    });
    assert_eq!(accepted(&cluster, "copy.crt", cluster.master()), [true; 3]);
}

#[test]
fn the_companys_root_verifies_a_cluster_that_began_with_its_own_ca() {
    let Some(mut cluster) = with_root() else {
        return;
    };
    // This CA has the usual ten years, of which a few seconds are left.
    let lifetime = 3_653 * 24 * 3_600;
    let old = Authority::new(certificates::now() - lifetime + 10).unwrap();
    let pem = certificates::to_pem(&[old.certificate()]);
    fs::write(cluster.path("old.crt"), pem).unwrap();
    fs::write(cluster.path("old.key"), old.key().to_pem()).unwrap();
    let [certificate, key] = flags(&cluster, "old");
    cluster.init(&[&certificate, &key]);
    until("the expiry is critical", || {
        (cluster.run(&["check", "ca_expired"]).status.code() == Some(2)).then_some(())
    });
    assert!(says(cluster.command(), "security").contains("expired on"));

    let notes = rotate(&cluster, &intermediate(&cluster, "bare", 365, &[]));
    assert!(notes.contains("does not contain the root"), "{notes}");
    until("only the intermediate CA is left", || {
        copy_authority(&cluster, "copy.crt").find("did not contain the root")
    });
    let company = intermediate(&cluster, "company", 365, &["root.crt"]);
    let notes = rotate(&cluster, &company);
    assert!(notes.contains("its issuer, 'CN=Root'"), "{notes}");
    until("the root verifies the master", || {
        (accepted(&cluster, "root.crt", cluster.master()) == [true; 3]).then_some(())
    });
    until("the problem is gone", || {
        let output = cluster.run(&["check", "ca_expires", "ca_expired"]);
        output.status.success().then_some(())
    });
}
