//! Tests how commands show the scheduler's alerts about routes and certificates.

use crate::world::{Place, Ran};
use serde_json::{Value, json};
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::{Call, Reply};

const NO_CERTIFICATE: &str = "shop.example has no certificate yet: its DNS record points to \
                              192.0.2.7, where no load balancer answers.";

/// Responds as a scheduler whose app `/shop/web` is on the cluster network and has `publish`.
pub fn published(call: &Call) -> Reply {
    let mut reply = sample::reply(call);
    let mut body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    let (path, _) = call.path.split_once('?').unwrap_or((&call.path, ""));
    match (call.method, path) {
        ("GET", "/v2/balancers") => body = json!({ "balancers": [{ "name": "edge-1/a" }] }),
        ("GET", "/v2/domains") => {
            let site = json!({ "address": "shop.example", "app": "/shop/web", "served": true });
            body = json!({ "domains": [site] });
        }
        ("GET", "/v2/apps") => {
            body["tepui"]["routingAlerts"] = json!([
                { "kind": "network", "app": null, "text": "The host edge-1 does not respond." },
                { "kind": "route", "app": "/blog", "text": "blog.example is not served." },
                { "kind": "certificate", "app": "/shop/web", "text": NO_CERTIFICATE },
            ]);
        }
        ("GET", "/v2/apps/shop/web") => {
            let app = &mut body["app"];
            app["networks"] = json!([{ "mode": "container" }]);
            app["publish"] = json!([{ "domain": "shop.example" }]);
            app["tepui"]["why"] = json!(NO_CERTIFICATE);
            app["tepui"]["notReachable"] = json!(NO_CERTIFICATE);
        }
        _ => return reply,
    }
    reply.status = 200;
    reply.body = body.to_string().into_bytes();
    reply
}

fn run(definition: &Value, flag: &str) -> Ran {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), definition.to_string()).unwrap();
    let mut place = Place::new(Size::Small);
    place.fake.scheduler = published;
    place.run(&["run", file.path().to_str().unwrap(), flag])
}

#[test]
fn run_warns_of_what_is_not_served_and_still_succeeds() {
    let labels = json!({ "HAPROXY_0_VHOST": "shop.example" });
    let mut app = json!({ "id": "/shop/web", "cmd": "./serve", "labels": labels });
    let ran = run(&app, "--yes");
    assert_eq!(ran.code, 0, "{}", ran.errors);
    let warnings = ran
        .errors
        .lines()
        .filter(|line| line.starts_with("Warning"));
    let expected = format!("Warning: /shop/web: {NO_CERTIFICATE}");
    assert_eq!(Vec::from_iter(warnings), [expected.as_str()]);
    app["labels"] = json!({});
    assert!(!run(&app, "--yes").errors.contains("Warning"));
}

#[test]
fn the_preview_names_the_addresses_that_change() {
    let app = json!({ "id": "/shop/web", "cmd": "./serve", "publish": ["www.shop.example"] });
    let preview = run(&app, "--dry-run").out;
    let expected = "  Stops publishing shop.example.\n  Publishes www.shop.example.\n";
    assert!(preview.contains(expected), "{preview}");
}
