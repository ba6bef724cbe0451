//! Tests `stableIdentity`, `aliases` and `segments`.

use super::*;
use tepui_apps::{UnreachableStrategy, UpgradeStrategy};

#[test]
fn an_identity_chooses_the_strategies_and_is_read_back() {
    let volume = json!({ "path": "/data", "size": 10 });
    let app = json!({ "id": "app", "image": "db", "volumes": [volume] });
    let pod = json!({ "id": "pod", "containers": [{ "name": "main" }] });
    let [app, pod] = [app, pod].map(|mut member| {
        member["stableIdentity"] = json!(true);
        member["aliases"] = json!(["My_db", "a"]);
        member["segments"] = json!(["front", "Back"]);
        member
    });
    let members = apps(&json!({ "id": "/shop", "apps": [app], "pods": [pod] })).unwrap();
    assert_eq!(members.len(), 2);
    for member in members {
        assert!(member.naming.has_identity);
        assert_eq!(member.upgrade, UpgradeStrategy::ONE_AT_A_TIME);
        assert_eq!(member.unreachable, UnreachableStrategy::Disabled);
        let written = write_app(&member);
        assert_eq!(written["aliases"], json!(["a", "my_db"]));
        assert_eq!(written["segments"], json!(["Back", "front"]));
        let with_labels = shown(&member);
        assert_eq!(with_labels.get("stableIdentity"), None);
        for body in [written, with_labels] {
            assert_eq!(apps(&body).unwrap()[0], member);
        }
    }
}
