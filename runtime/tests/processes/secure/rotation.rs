//! Replacing the authority and the cluster key of a running cluster.

use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;
use std::fs;
use tepui_security::api;
use tepui_security::certificates::{self, Authority};
use tepui_security::secrets::{self, Set, Value};

#[test]
fn the_operators_own_authority_and_a_new_key_replace_the_former_ones_at_once() {
    let mut cluster = SecureCluster::start(&[]);
    let agent = cluster.join("agent", &[]);
    let (name, value) = (String::from("db"), Value(b"sesame".to_vec()));
    let secret = json!(Set { name, value });
    // The same value keeps its version only if the stored one can be opened.
    let version = |cluster: &SecureCluster| {
        cluster.post(secrets::SET, &secret)["secrets"][0]["version"].as_u64()
    };
    let first_version = version(&cluster).unwrap();
    let files = fs::read_dir(cluster.hosts[0].path("security")).unwrap();
    let mut files = files.flatten().map(|file| file.path());
    let former_key = files.find(|path| path.to_str().unwrap().contains("/cluster-"));
    let former_host = cluster.as_host(agent);

    let own = Authority::new(certificates::now()).unwrap();
    let certificate = certificates::to_pem(&[own.certificate()]);
    let request = json!({ "own": { "certificate": certificate, "key": own.key().to_pem() } });
    cluster.post(api::ROTATE, &request);
    // The certificates last for weeks, so only the nudges make the hosts renew.
    until("all hosts trust only the new authority", || {
        let trusted = cluster
            .hosts
            .iter()
            .map(|host| host.path("security/authority.crt"));
        let mut trusted = trusted.map(|path| fs::read_to_string(path).unwrap());
        trusted.all(|pem| pem == certificate).then_some(())
    });
    until("a certificate of the former authority is refused", || {
        (former_host.get(cluster.master(), api::WHOAMI).status == 401).then_some(())
    });
    let operator = cluster.operator();
    let shown = operator.get(cluster.master(), api::AUTHORITY).expect(200);
    assert_eq!(shown.text(), certificate);
    let again = operator.post(cluster.master(), api::ROTATE, &request);
    assert!(again.expect(409).text().contains("use a new key"));

    cluster.hosts[0].stop();
    fs::remove_file(former_key.unwrap()).unwrap();
    cluster.start_host(0);
    assert_eq!(version(&cluster), Some(first_version));
    // The saved token has the pin of the former authority.
    assert!(cluster.says(&["whoami"]).contains("operator"));
}
