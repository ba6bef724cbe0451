//! Rotating the CA and the cluster key of a running cluster.

use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use tepui_security::api;
use tepui_security::bytes::{hex, unhex};
use tepui_security::certificates::{self, Authority};
use tepui_security::secrets::{self, Set, Value};

#[test]
fn the_operators_own_ca_and_a_new_key_replace_the_previous_ones_at_once() {
    let mut cluster = SecureCluster::start(&[]);
    let agent = cluster.join("agent", &[]);
    let name = String::from("db");
    let value = Value(b"sesame".to_vec());
    let secret = json!(Set { name, value });
    // Setting the same value again keeps the secret's version only if the master can still decrypt
    // the stored value.
    let version = |cluster: &SecureCluster| {
        cluster.post(secrets::SET, &secret)["secrets"][0]["version"].as_u64()
    };
    let first_version = version(&cluster).unwrap();
    let mut files = fs::read_dir(cluster.hosts[0].path("security"))
        .unwrap()
        .flatten()
        .map(|file| file.path());
    let previous_key = files.find(|path| path.to_str().unwrap().contains("/cluster-"));
    let previous_host = cluster.as_host(agent);

    let own = Authority::new(certificates::now()).unwrap();
    let certificate = certificates::to_pem(&[own.certificate()]);
    let request = json!({ "own": { "certificate": certificate, "key": own.key().to_pem() } });
    cluster.post(api::ROTATE, &request);
    // The certificates are valid for weeks, so a renewal here proves that the masters' notification
    // triggered it.
    until("all hosts trust only the new CA", || {
        let mut trusted = cluster
            .hosts
            .iter()
            .map(|host| host.path("security/authority.crt"))
            .map(|path| fs::read_to_string(path).unwrap());
        trusted.all(|pem| pem == certificate).then_some(())
    });
    until("a certificate of the previous CA is refused", || {
        (previous_host.get(cluster.master(), api::WHOAMI).status == 401).then_some(())
    });
    let operator = cluster.operator();
    let shown = operator.get(cluster.master(), api::AUTHORITY).expect(200);
    assert_eq!(shown.text(), certificate);
    let again = operator.post(cluster.master(), api::ROTATE, &request);
    assert!(again.expect(409).text().contains("use a new key"));

    no_key_or_credential_is_stored_in_clear(&cluster, &own);

    cluster.hosts[0].stop();
    fs::remove_file(previous_key.unwrap()).unwrap();
    cluster.start_host(0);
    assert_eq!(version(&cluster), Some(first_version));
    // The saved token must still work, although it pins the previous CA.
    assert!(cluster.says(&["whoami"]).contains("operator"));
}

/// Checks that neither a backup nor the master's work directory contains a key or credential in
/// plain text.
fn no_key_or_credential_is_stored_in_clear(cluster: &SecureCluster, authority: &Authority) {
    let host = &cluster.hosts[0];
    let password = "a-password-that-nobody-may-see";
    let file = cluster.path("password");
    fs::write(&file, password).unwrap();
    cluster.says(&[
        "principal",
        "add",
        "a-principal",
        "--may=view",
        "--password_file",
        file.to_str().unwrap(),
    ]);
    cluster.says(&[
        "masters",
        "save",
        host.path("master/backup").to_str().unwrap(),
    ]);
    let mut in_hex = vec![
        cluster.token.rsplit('_').next().unwrap().to_owned(),
        hex(&authority.key().to_der()),
    ];
    for file in fs::read_dir(host.path("security")).unwrap().flatten() {
        if file.file_name().to_str().unwrap().starts_with("cluster-") {
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
            in_hex.push(fs::read_to_string(file.path()).unwrap().trim().into());
        }
    }
    assert_eq!(in_hex.len(), 4, "a rotation leaves two cluster keys");
    let mut hidden: Vec<Vec<u8>> = in_hex.iter().map(|text| unhex(text).unwrap()).collect();
    hidden.extend(in_hex.into_iter().map(String::into_bytes));
    hidden.extend([password.into(), b"PRIVATE KEY".into()]);
    let text = |bytes: &[u8]| String::from_iter(bytes.iter().copied().map(char::from));
    let mut paths = vec![host.path("master")];
    let mut with_name = 0;
    while let Some(path) = paths.pop() {
        paths.extend(
            fs::read_dir(&path)
                .into_iter()
                .flatten()
                .flatten()
                .map(|one| one.path()),
        );
        let stored = text(&super::unmasked(&path));
        assert!(
            !hidden.iter().any(|bytes| stored.contains(&text(bytes))),
            "{path:?}"
        );
        with_name += usize::from(stored.contains("a-principal"));
    }
    assert!(
        with_name >= 4,
        "the journal, the backup, the timeline and the audit log have the name"
    );
}
