//! Tests how the web UI shows rolling updates, volumes and autoscaling, using sample scheduler
//! responses.

use crate::schedulers::{encoded, exchange, hidden, send};
use crate::{TestRequest, text};
use serde_json::{Value, json};
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::{Call, Reply};

fn preview(definition: &Value) -> String {
    let body = json!({ "do": "put-app", "definition": definition, "dry_run": true }).to_string();
    text(&send(TestRequest::post("/tepui/v1/change", &body)).0)
}

fn definition(name: &str) -> Value {
    let (view, _) = send(TestRequest::get(&format!("/tepui/v1/apps/shop%2F{name}")));
    serde_json::from_slice::<Value>(&view.body).unwrap()["definition"].take()
}

#[test]
fn a_sleeping_app_is_saved_with_its_settings_and_is_not_suspended() {
    let editor = text(&send(TestRequest::get("/tepui/v1/define/app?app=/shop/admin")).0);
    let editor: Value = serde_json::from_str(&editor).unwrap();
    let shown = encoded(editor["text"].as_str().unwrap());
    let form = format!("definition={shown}&most=8&was-most=4&step=review");
    let (review, _) = send(TestRequest::post("/ui/define/app", &form));
    assert_eq!(text(&review).matches("<li>Changes").count(), 1);
    assert!(text(&review).contains("Changes autoscale.maxInstances from 4 to 8."));
    let (_, changes) = send(TestRequest::post("/ui/change", &hidden(&review)));
    let saved: Value = serde_json::from_str(&changes[0].body).unwrap();
    let autoscale = json!({ "minInstances": 0, "maxInstances": 8, "requestsPerSecond": 50 });
    assert_eq!(
        (&saved["instances"], &saved["autoscale"]),
        (&json!(1), &autoscale)
    );
}

#[test]
fn an_empty_maximum_ends_the_scaling_by_load() {
    let shown = encoded(&definition("admin").to_string());
    let form = format!("definition={shown}&most=&was-most=4");
    assert!(
        text(&send(TestRequest::post("/ui/define/app", &form)).0).contains("Removes autoscale,")
    );
}

#[test]
fn a_preview_compares_a_rollout_in_either_spelling() {
    let mut app = definition("db");
    let rollout = app.as_object_mut().unwrap().remove("rollout").unwrap();
    assert!(preview(&app).contains("Removes rollout"));
    app["labels"] = json!({ "TEPUI_ROLLOUT": rollout.to_string() });
    let same = preview(&app);
    assert!(
        !same.contains("Changes") && !same.contains("resized"),
        "{same}"
    );
    (app["rollout"], app["mem"]) = (json!({ "canaries": 1 }), json!(1024));
    let changed = preview(&app);
    for wanted in [
        "Removes rollout.deadlineSeconds",
        "resized",
        "tepui promote /shop/db",
    ] {
        assert!(changed.contains(wanted), "{changed}");
    }
}

#[test]
fn a_recovery_says_when_the_replaced_volume_can_be_deleted() {
    let with_kept_volumes = |call: &Call| {
        let reply = sample::reply(call);
        let text = String::from_utf8_lossy(&reply.body).replace("/old", "/shop/db");
        let body = text.into();
        Reply { body, ..reply }
    };
    let recover = TestRequest::get("/ui/change?do=take-back&app=/shop/db&volumes=v-2");
    let page = text(&exchange(recover, &sample::cluster(Size::Small), with_kept_volumes).0);
    assert!(page.contains("Its data can be deleted after 3"), "{page}");
    assert!(page.contains("or earlier if an app needs"), "{page}");
}

/// A scheduler that has a backup of /shop/db, and that has started the operation `started`.
fn with_operations(call: &Call, started: &str) -> Reply {
    let backup = json!({ "id": "b-1", "appId": "/shop/db", "volumeId": "v-1" });
    let body = match (call.method, &*call.path) {
        (_, "/v2/backups") => json!({ "backups": [backup], "volumes": [] }),
        (_, "/v2/operations?dryRun=true") => json!({
            "agentId": "a-2", "agentName": "two", "backup": backup,
            "volumes": [{ "hasInstance": true, "replaces": { "id": "v-1", "host": "one" } }],
            "warnings": [{ "kind": "several-lost", "count": 2 }, { "kind": "of a later release" }],
        }),
        ("POST", _) => serde_json::from_str(&call.body).unwrap(),
        (_, path) if path.strip_prefix("/v2/operations/") == Some(started) => json!({}),
        _ => return sample::reply(call),
    };
    Reply {
        status: 200,
        total: None,
        body: body.to_string().into(),
    }
}

#[test]
fn a_volume_is_moved_or_restored_as_previewed_and_only_once() {
    let cluster = sample::cluster(Size::Well);
    let send = |asked: TestRequest<'_>, started: &str| {
        exchange(asked, &cluster, |call| with_operations(call, started))
    };
    let app = text(&send(TestRequest::get("/ui/apps/shop%2Fdb"), "").0);
    let agent = &cluster.agents().values().next().unwrap().hostname;
    for (act, fields, effect) in [
        ("move", format!("agent={agent}"), "Its instance is stopped"),
        ("restore", "backup=&agent=".into(), "kept until you wipe"),
    ] {
        let button = format!("/ui/change?do={act}-volume&app=%2Fshop%2Fdb&volume=v-1&step=choose");
        assert!(app.contains(&button.replace('&', "&amp;")), "{app}");
        let choice = send(TestRequest::get(&button), "").0;
        crate::crawl::check(&button, &choice);
        assert_eq!(text(&choice).contains("db FILE"), act == "restore");
        let form = hidden(&choice) + &fields;
        let (preview, calls) = send(TestRequest::post("/ui/change", &form), "");
        let page = text(&preview);
        assert!(page.contains(effect) && page.contains("lost 2"), "{page}");
        assert_eq!(calls, []);

        let form = hidden(&preview);
        let (done, calls) = send(TestRequest::post("/ui/change", &form), "");
        let start: Value = serde_json::from_str(&calls[0].body).unwrap();
        assert_eq!(start["agentId"], "a-2");
        assert_eq!(start["backupId"] == "b-1", act == "restore");
        let id = start["id"].as_str().unwrap();
        let again = send(TestRequest::post("/ui/change", &form), id).0;
        for response in [done, again] {
            let page = format!("/ui/operations/{id}");
            assert_eq!(response.header("location"), Some(&*page));
        }
    }
}

#[test]
fn kept_volumes_are_taken_back_or_deleted_together() {
    let list = text(&send(TestRequest::get("/ui/apps")).0);
    assert!(
        list.contains("do=take-back&amp;app=%2Fold&amp;volumes=v-2%2Cv-3"),
        "{list}"
    );
    for (act, wanted) in [
        ("take-back", &["/v2/volumes/attach"][..]),
        ("delete-volumes", &["/v2/volumes/v-2", "/v2/volumes/v-3"]),
    ] {
        let address = format!("/ui/change?do={act}&app=/old&volumes=v-2,v-3");
        let form = hidden(&send(TestRequest::get(&address)).0) + "typed=/old";
        let (_, changes) = send(TestRequest::post("/ui/change", &form));
        assert_eq!(
            Vec::from_iter(changes.iter().map(|call| &call.path)),
            wanted
        );
        // Permission on one app must not extend to the volumes of another.
        assert_eq!(
            send(TestRequest::get(&address.replace("v-3", "v-1")))
                .0
                .status,
            404
        );
    }
}

#[test]
fn a_current_failed_deployment_needs_attention() {
    let cluster = sample::cluster(Size::Well);
    for (outcome, is_current, is_named) in [
        ("failed", true, true),
        ("failed", false, false),
        ("cancelled", true, false),
    ] {
        let failed_deployment = json!({ "outcome": outcome, "isCurrent": is_current });
        let apps =
            json!([{ "id": "/a", "tepui": { "status": "running", "setback": failed_deployment } }]);
        let reply = |call: &Call| Reply {
            body: json!({ "apps": apps }).to_string().into(),
            ..sample::reply(call)
        };
        let page = text(&exchange(TestRequest::get("/ui/"), &cluster, reply).0);
        assert_eq!(page.contains("The last deployment of /a"), is_named);
        assert!(!page.contains("App /a is running"));
    }
}

#[test]
fn previews_promise_only_what_the_scheduler_does() {
    let mut app = definition("db");
    (app["instances"], app["mem"]) = (json!(1), json!(1024));
    assert!(preview(&app).contains("It is down during the update"));

    let cluster = sample::cluster(Size::Small);
    let with_canaries = |call: &Call| {
        let reply = sample::reply(call);
        let text = String::from_utf8_lossy(&reply.body);
        let text = text.replace(r#""deadlineSeconds""#, r#""canaries":1,"deadlineSeconds""#);
        let body = text.into();
        Reply { body, ..reply }
    };
    let restart = TestRequest::get("/ui/change?do=restart&app=/shop/db");
    let restart = text(&exchange(restart, &cluster, with_canaries).0);
    assert!(restart.contains("Fails if") && !restart.contains("canaries"));
}
