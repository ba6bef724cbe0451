//! Tests the queue in a secure cluster.

use super::commands::{ends, holder, says};
use crate::support::secure::SecureCluster;
use crate::support::until;
use std::fs;

#[test]
fn users_submit_as_themselves_and_cancel_only_their_own_work() {
    let cluster = SecureCluster::start(&[]);
    until("the scheduler is found", || {
        cluster.run(&["queue"]).status.success().then_some(())
    });
    let value = cluster.path("value");
    fs::write(&value, "open").unwrap();
    for name in ["shop/key", "bank/key"] {
        cluster.says(&["secret", "set", name, "--file", value.to_str().unwrap()]);
    }
    let tokens = [("ana", "shop"), ("bob", "shop"), ("eve", "bank")].map(|(name, team)| {
        let add = format!("principal add {name} --may deploy --jobs {team}-% --secrets {team}/%");
        says(cluster.command(), &add)
    });
    let ana = || holder(&cluster, &tokens[0]);
    let bob = || holder(&cluster, &tokens[1]);
    let eve = || holder(&cluster, &tokens[2]);

    let print = "queue submit --wait --secret KEY=shop/key -- printenv KEY";
    assert_eq!(says(ana(), print), "open");
    for flag in ["--secret KEY=bank/key", "--user root", "--name bank-a"] {
        let (_, errors) = ends(ana(), &format!("queue submit {flag} -- true"), 5);
        assert!(errors.contains("ana may not"), "{flag}: {errors}");
    }
    assert_eq!(says(bob(), "logs q1"), "open");
    ends(eve(), "logs q1", 3);
    assert_eq!(says(eve(), "queue"), "");

    assert_eq!(says(ana(), "queue submit -- sleep 600"), "2");
    let list = says(bob(), "queue --submitter ana");
    assert!(list.contains("shop-sleep"), "{list}");
    ends(eve(), "queue cancel 2 --yes", 3);
    let (_, errors) = ends(bob(), "queue cancel 2 --yes", 5);
    assert!(errors.contains("submission 2 of ana"), "{errors}");
    says(ana(), "queue cancel 2 --yes");
    ends(ana(), "queue wait 2", 1);
    until("the changes are audited", || {
        let audit = says(cluster.command(), "audit --principal ana");
        let lines = ["submit 2, job shop-sleep", "cancel 2, job shop-sleep"];
        lines.iter().all(|line| audit.contains(line)).then_some(())
    });
}
