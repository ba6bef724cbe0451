//! Tests frameworks that connect to a secure cluster through the libprocess protocol.

use super::driver::{Driver, subscription};
use super::{info, with_id};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;
use std::fs;

/// Starts a secure cluster with two principals. `ana` has the secret `hush` from a Mesos
/// credentials file. `spark` may use the role `spark`, and its token is both stored in the cluster
/// and returned.
pub fn cluster() -> (SecureCluster, String) {
    let mut cluster = SecureCluster::new(None);
    fs::write(cluster.path("credentials"), "ana hush\n").unwrap();
    let file = cluster.path("credentials").display().to_string();
    cluster.init(&[
        "--set=master.libprocess=true",
        "--set=master.libprocess_networks=127.0.0.1",
        &format!("--set=master.credentials={file}"),
        "--set=agent.task_users=root",
    ]);
    let permissions = json!({ "may": ["run"], "roles": ["spark"], "users": ["root"] });
    let token = cluster.principal("spark", &permissions);
    store(&cluster, "spark", &format!("{token}\n"));
    until("the credentials are stored", || {
        let shown = cluster.run(&["principal", "show", "ana"]);
        shown.status.success().then_some(())
    });
    (cluster, token)
}

fn store(cluster: &SecureCluster, principal: &str, secret: &str) {
    let name = format!("libprocess/{principal}");
    let file = cluster.path("secret");
    fs::write(&file, secret).unwrap();
    cluster.says(&["secret", "set", &name, "--file", file.to_str().unwrap()]);
}

#[test]
fn without_named_networks_no_scheduler_is_admitted() {
    let cluster = SecureCluster::start(&["--set=master.libprocess=true"]);
    let mut driver = Driver::new(cluster.master());
    assert_eq!(driver.try_subscribe(&info()), 401);
    assert_eq!(driver.send("internal.AuthenticateMessage", b""), 401);
    for command in ["status", "events", "audit"] {
        until(&format!("`tepui {command}` names the flag"), || {
            let said = cluster.says(&[command]);
            said.contains("--libprocess_networks").then_some(())
        });
    }
    assert_eq!(driver.links(), 0);
}

#[test]
fn a_large_message_needs_a_login() {
    let (cluster, _) = cluster();
    let mut driver = Driver::new(cluster.master());
    let mut large = info();
    large["labels"] = json!({ "labels": [{ "key": "k", "value": "v".repeat(5_000) }] });
    assert_eq!(driver.try_subscribe(&large), 413);
    // Any message creates an inbox for its sender, even without a login. Having an inbox must not
    // lift the size limit.
    driver.call("any", "REVIVE", &json!({}));
    assert_eq!(driver.try_subscribe(&large), 413);
    assert!(driver.log_in("ana", "hush"));
    driver.subscribe(&large, None, "FrameworkRegistered");
}

#[test]
fn a_scheduler_has_the_permissions_of_the_principal_whose_secret_it_proves() {
    let (cluster, token) = cluster();
    let driver = || Driver::new(cluster.master());
    let mut nameless = driver();
    nameless.try_subscribe(&info());
    assert!(nameless.error().contains("a principal and its secret"));

    // The permission to set secrets does not let a principal authenticate as another one.
    store(&cluster, "operator", "invented");
    store(&cluster, "ana", &token);
    for (principal, secret) in [
        ("ana", "wrong"),
        ("nobody", "hush"),
        ("operator", "invented"),
        ("ana", &token),
    ] {
        let mut refused = driver();
        assert!(!refused.log_in(principal, secret), "{principal}");
        refused.try_subscribe(&info());
        assert!(refused.error().contains("a principal and its secret"));
    }
    until("the audit log has the logins", || {
        let audit = cluster.says(&["audit"]);
        (audit.matches("The login of").count() == 4).then_some(())
    });

    let mut ana = driver();
    assert!(ana.log_in("ana", "hush"));
    let of_ana = ana.subscribe(&info(), None, "FrameworkRegistered");
    let in_role = |mut info: serde_json::Value| {
        info["role"] = json!("spark");
        info
    };
    for forbidden in [info(), in_role(with_id(&of_ana))] {
        let mut spark = driver();
        assert!(spark.log_in("spark", &token));
        spark.send("scheduler.Call", &subscription(&forbidden, Some(true)));
        assert!(spark.error().contains("Not authorized"));
    }
    let mut spark = driver();
    assert!(spark.log_in("spark", &token));
    let id = spark.subscribe(&in_role(info()), None, "FrameworkRegistered");
    let again = spark.subscribe(&in_role(info()), None, "FrameworkRegistered");
    assert_eq!(again, id);
    cluster.post("/security/principals/delete", &json!({ "id": "spark" }));
    assert!(spark.error().contains("token"));
}
