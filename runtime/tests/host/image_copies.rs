//! The agents' routes for images, called as a scheduler and a master call them.

use super::Host;
use super::images::{container, image, is_possible};
use super::installed::Registry;
use crate::support::framework::{little, task};
use crate::support::needs::available;
use crate::support::{http_json, until};
use serde_json::{Value, json};
use std::fs;
use tepui_testkit::http::Response;
use tepui_testkit::identity::Identity;

/// The digest of `abc`.
const ABC: &str = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

fn call(agent: &str, method: &str, path: &str, body: &Value) -> Response {
    Identity::default().call(agent, method, path, body)
}

fn send(agent: &str, method: &str, path: &str, bytes: &[u8]) -> Response {
    Identity::default().send(agent, method, path, &[], bytes)
}

/// Has an agent copy and unpack an image.
fn keep(agent: &str, name: &str, sources: &[&str]) {
    let state = until("the agent has registered", || {
        http_json(agent, "/state").filter(|state| state["id"].is_string())
    });
    let details = json!({
        "blobs": [], "sources": sources, "may_use_origin": true, "should_unpack": true,
    });
    let mut list = json!({
        "scheduler": "test", "agent_id": "other", "term": 1, "serial": 1, "uploads": [],
        "images": [{ "key": "k", "name": name, "details": details }],
    });
    call(agent, "PUT", "/images/kept", &list).expect(409);
    list["agent_id"] = state["id"].clone();
    until("the image is present", || {
        let kept = call(agent, "PUT", "/images/kept", &list).expect(200).json();
        assert!(kept["images"]["k"].get("failed").is_none(), "{kept}");
        (kept["images"]["k"] == "present").then_some(())
    });
}

#[test]
fn agents_copy_images_from_each_other_and_from_the_place_for_backups() {
    if !is_possible() || !available(&["restic"]) {
        return;
    }
    let registry = Registry::start();
    let name = image(&registry);
    let source = Host::start(&[]);
    let target = Host::start(&[]);
    let resolve = |name: &str| {
        let asked = json!({ "name": name, "sources": [], "prefers_engine": false });
        call(source.agent(), "POST", "/images/resolve", &asked)
    };
    let wrong = resolve(&format!("{name}0")).expect(422).json();
    assert_eq!(wrong["cause"], "invalid");
    let found = resolve(&name).expect(200).json();
    let pinned = format!("{name}@{}", found["digest"].as_str().unwrap());
    keep(source.agent(), &pinned, &[]);

    drop(registry);
    assert_eq!(resolve(&name).expect(502).json()["cause"], "unreachable");
    keep(target.agent(), &pinned, &[source.agent()]);
    let mut framework = target.framework(false);
    let mut kept = task("kept", "test -e /etc/of-image", &little());
    kept["container"] = container(&pinned);
    framework.launch(&[kept]);
    framework.until("kept", "TASK_FINISHED");
    let mut unknown = task("unknown", "true", &little());
    unknown["container"] = container("tepui.internal/shop/web:v1");
    framework.launch(&[unknown]);
    let failed = framework.until("unknown", "TASK_FAILED").to_string();
    assert!(failed.contains("`tepui images`"), "{failed}");

    // The refusal arrives although it precedes the end of the body.
    let limited = "/images/uploads/b?offset=0&limit=3";
    send(source.agent(), "PATCH", limited, &vec![0; 8 << 20]).expect(413);
    let upload = "/images/uploads/a";
    let append = format!("{upload}?offset=0&limit=3");
    send(source.agent(), "PATCH", &append, b"abc").expect(200);
    send(
        source.agent(),
        "PUT",
        &format!("{upload}?digest={ABC}"),
        b"",
    )
    .expect(200);
    let place = source.path("place");
    fs::create_dir_all(place.join("cluster")).unwrap();
    let access = json!({ "place": { "url": place }, "repository": "images", "password": "a" });
    let work = |host: &Host, work: Value| {
        let order = json!({ "access": access, "work": work });
        call(host.agent(), "POST", "/images/place", &order).expect(200);
    };
    work(&source, json!({ "save": { "digest": ABC, "blobs": [] } }));
    work(&source, json!({ "retain": { "digests": [] } }));
    let blob = format!("/images/blobs/{ABC}");
    send(target.agent(), "GET", &blob, b"").expect(404);
    work(&target, json!({ "restore": { "digest": ABC } }));
    let range = [("range", "bytes=1-")];
    let end = Identity::default().send(target.agent(), "GET", &blob, &range, b"");
    assert_eq!(end.expect(206).text(), "bc");
}
