//! Tests that a change has the same audit lines, whichever route it comes by.

use super::Api;
use crate::marathon::Settings;
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use tepui_api::schedulers::protocol::Order;
use tepui_core::access::Mode;
use tepui_process::access::{
    Audit, AuditLine, Caller, Credential, Gate, How, Identifying, Identity, IdentityProvider,
};

/// The test's callers are authenticated already.
#[derive(Debug)]
struct Unused;

impl IdentityProvider for Unused {
    fn mode(&self) -> Mode {
        unreachable!("no request passes the gate")
    }

    fn identify<'a>(&'a self, _: &'a Credential, _: Option<IpAddr>) -> Identifying<'a> {
        unreachable!("no request passes the gate")
    }
}

/// The objects in the audit lines of an administrator's request to a new scheduler.
async fn audited(line: &str, body: Value) -> Vec<String> {
    let caller = Caller::of(Identity {
        name: "ana".into(),
        how: How::Token,
        ..Identity::open()
    });
    let settings = Settings {
        framework_name: "marathon".into(),
        ..Settings::default()
    };
    let router = crate::marathon::start(Api::instance(), settings);
    let api = Api(router.layer(axum::Extension(caller.clone())));
    api.expect(200, line, body).await;
    let directory = tempfile::tempdir().unwrap();
    let gate = Gate::new(Arc::new(Unused), Audit::new(Some(directory.path())));
    gate.audit(&caller, line, StatusCode::OK, None);
    let log = std::fs::read_to_string(directory.path().join("audit.jsonl")).unwrap();
    let object = |text| serde_json::from_str::<AuditLine>(text).unwrap().object;
    log.lines().map(object).collect()
}

#[tokio::test]
async fn a_change_of_the_network_has_one_line() {
    let order = Order {
        changes: vec![serde_json::from_value(json!({ "do": "enable-network" })).unwrap()],
        ..Order::default()
    };
    for (line, body) in [
        ("PUT /v2/network", json!({})),
        ("POST /tepui/v1/apply", json!(order)),
    ] {
        let expected = ["enable or change the cluster network"];
        assert_eq!(audited(line, body).await, expected, "{line}");
    }
}
