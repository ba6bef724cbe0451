//! The administrators cannot remove their last credential.

use crate::support::secure::{SecureCluster, basic};
use serde_json::json;
use tepui_security::api;

const REFUSAL: &str = "No administrator would have a token or a password left";

#[test]
fn the_last_credential_of_the_administrators_cannot_be_removed() {
    let cluster = SecureCluster::start(&[]);
    let master = cluster.master();
    let operator = cluster.operator();
    let whoami = operator.get(master, api::WHOAMI).json();
    let id = whoami["token"].as_str().unwrap();
    let own = json!({ "id": id });
    let rights = &whoami["rights"];

    // These are no credentials of an administrator, or not for long.
    cluster.principal("viewer", &json!({ "may": ["view"], "apps": ["%"] }));
    cluster.post(api::LOGIN, &json!({}));
    for ttl in [0, 3_600] {
        let token = json!({ "purpose": "principal", "principal": "operator", "ttl_seconds": ttl });
        cluster.new_token(&token);
    }
    cluster.post(
        api::PRINCIPALS,
        &json!([{ "name": "ana", "rights": rights }]),
    );

    let by_command = cluster.run(&["token", "delete", id, "--yes"]);
    let said = String::from_utf8_lossy(&by_command.stderr);
    assert!(
        !by_command.status.success() && said.contains(REFUSAL),
        "{said}"
    );
    for (path, body) in [
        (api::DELETE_TOKEN, own.clone()),
        (api::DELETE_PRINCIPAL, json!({ "id": "operator" })),
        (
            api::PRINCIPALS,
            json!([{ "name": "operator", "rights": {} }]),
        ),
    ] {
        let answer = operator.post(master, path, &body);
        assert_eq!(answer.status, 409, "{path}");
        assert!(answer.text().contains(REFUSAL), "{path}");
    }

    // A password is enough, and is then the last credential.
    let with_password = |text: &str| json!([{ "name": "ana", "rights": rights, "password": text }]);
    cluster.post(api::PRINCIPALS, &with_password("open sesame"));
    cluster.post(api::DELETE_TOKEN, &own);
    let ana = cluster.anonymous().authorized(&basic("ana", "open sesame"));
    let answer = ana.post(master, api::PRINCIPALS, &with_password(""));
    assert!(answer.text().contains(REFUSAL), "{}", answer.text());
}
