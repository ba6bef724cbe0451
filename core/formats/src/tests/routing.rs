//! Tests `publish`, `allowFrom` and `timeouts`.

use super::*;
use tepui_apps::Routing;

const KEYS: [&str; 3] = ["publish", "allowFrom", "timeouts"];

/// Every setting, in the form in which it is written.
fn complete() -> Value {
    json!({
        "publish": [
            { "domain": "shop.example.com" },
            {
                "domain": "shop.example.com", "path": "/api", "port": "api", "protocol": "h2c",
                "tls": { "secret": "shop/tls" }, "redirectToHttps": false, "shareWith": ["/blog"],
            },
            { "domain": "*.example.com", "port": 80, "tls": "none" },
            { "tcpPort": 5432, "port": 5433 },
            { "domain": "www.example.com", "redirect": "shop.example.com" },
            { "domain": "shop.example.com", "path": "/v1", "stripPrefix": true },
        ],
        "allowFrom": ["*", "/", "/blog"],
        "timeouts": { "responseSeconds": 1.5, "idleSeconds": 3600, "drainSeconds": 0 },
    })
}

#[test]
fn apps_and_pods_in_a_group_are_written_as_they_were_read() {
    let mut app = complete();
    app["id"] = json!("app");
    let mut pod = complete();
    pod["id"] = json!("pod");
    pod["containers"] = json!([{ "name": "main" }]);
    let inner = json!({ "id": "eu", "apps": [app], "pods": [pod] });
    let members = apps(&json!({ "id": "/shop", "groups": [inner] })).unwrap();
    assert_eq!(members.len(), 2);
    for member in members {
        let written = write_app(&member);
        let with_labels = shown(&member);
        for key in KEYS {
            assert_eq!(written[key], complete()[key]);
            assert_eq!(with_labels.get(key), None);
        }
        assert_eq!(written["labels"], json!({}));
        assert_eq!(apps(&with_labels).unwrap(), [member]);
    }
}

#[test]
fn an_app_without_the_settings_shows_nothing_new() {
    let app = read(&json!({})).unwrap();
    assert_eq!(shown(&app)["labels"], json!({}));
    for key in KEYS {
        assert_eq!(write_app(&app).get(key), None);
    }
}

#[test]
fn an_app_that_is_sent_back_is_unchanged() {
    let app = read(&complete()).unwrap();
    for body in [shown(&app), write_app(&app)] {
        for is_partial in [true, false] {
            assert_eq!(updated(&app, &body, is_partial), app);
        }
    }
    let for_balancers = marathon::read::shown(&shown(&app));
    assert_eq!(for_balancers.app.routing, app.routing);
}

#[test]
fn a_partial_update_changes_only_the_settings_that_it_names() {
    let app = read(&complete()).unwrap();
    for body in [json!({ "labels": {} }), json!({ "publish": null })] {
        assert_eq!(updated(&app, &body, true), app);
        assert_eq!(updated(&app, &body, false).routing, Routing::default());
    }
    for removed in KEYS {
        // The key takes precedence over the label that the client has copied.
        let mut body = shown(&app);
        body[removed] = json!([]);
        let written = write_app(&updated(&app, &body, true));
        for key in KEYS {
            assert_eq!(written[key].is_null(), key == removed, "{removed}: {key}");
        }
    }
}

#[test]
fn short_spellings_mean_the_same() {
    let site = json!([{ "domain": "a.example" }]);
    for (key, given, written) in [
        ("publish", json!("a.example"), site.clone()),
        ("publish", json!(["a.example"]), site.clone()),
        (
            "publish",
            json!({ "domain": "a.example", "tls": true, "path": null }),
            site,
        ),
        (
            "publish",
            json!({ "domain": "a", "tls": false, "port": "80", "shareWith": "blog" }),
            json!([{ "domain": "a", "tls": "none", "port": 80, "shareWith": ["/blog"] }]),
        ),
        (
            "publish",
            json!({ "domain": "a", "tls": "Auto", "protocol": "gRPC" }),
            json!([{ "domain": "a", "protocol": "h2c" }]),
        ),
        ("allowFrom", json!("blog"), json!(["/blog"])),
        ("allowFrom", json!(["blog/", "*"]), json!(["*", "/blog"])),
        ("timeouts", json!({}), Value::Null),
    ] {
        let definition = json!({ key: given });
        assert_eq!(write_app(&read(&definition).unwrap())[key], written);
    }
}

/// Invalid settings, each followed by a part of its error.
const INVALID: &str = r#"
{"publish": [{"host": "a"}]} => /publish(0)/host: is unknown: use domain, path, port,
{"publish": {"port": 80}} => /publish: must have a domain or a tcpPort
{"publish": [80]} => /publish(0): must be a domain, or an object
{"publish": [null]} => /publish(0): is missing
{"publish": {"domain": "a", "tcpPort": 1}} => /publish/domain: cannot be combined with tcpPort
{"publish": {"tcpPort": 1, "tls": "auto"}} => has only tcpPort and port
{"publish": {"tcpPort": 1, "redirect": "a"}} => /publish/redirect: cannot be combined with tcpPort
{"publish": {"tcpPort": 65536}} => expected 0 to 65535
{"publish": {"domain": "a", "protocol": "https"}} => expected one of http, h2c, grpc
{"publish": {"domain": "a", "tls": "acme"}} => /publish/tls: must be auto, none, or {secret
{"publish": {"domain": "a", "tls": {"secret": "s", "key": "k"}}} => /tls/key: is unknown
{"publish": {"domain": "a", "tls": false, "redirectToHttps": true}} => cannot be true
{"publish": {"domain": "a", "shareWith": "*"}} => /publish/shareWith: must name one group
{"allowFrom": [""]} => /allowFrom(0): must name a group
{"allowFrom": "blog/.."} => /allowFrom: must name a group
{"allowFrom": "blog, shop"} => list each group
{"timeouts": {"response": 1}} => is unknown: use responseSeconds, idleSeconds, drainSeconds
{"timeouts": 30} => /timeouts: must be an object with any of responseSeconds
{"labels": {"TEPUI_PUBLISH": "[{"}} => /labels: the label of publish:
{"labels": {"TEPUI_TIMEOUTS": "{\"idle\": 1}"}} => the label of timeouts: /idle is unknown
"#;

#[test]
fn an_error_names_the_key_and_what_is_valid() {
    for line in INVALID.trim().lines() {
        let (keys, wanted) = line.split_once(" => ").unwrap();
        let keys: Value = serde_json::from_str(keys).unwrap();
        let error = read(&keys).unwrap_err().to_string();
        assert!(error.contains(wanted), "{keys}: {error}");
    }
}
