//! Tests how the web UI shows rolling updates, volumes and autoscaling, using sample scheduler
//! responses.

use crate::schedulers::{encoded, exchange, hidden, ordered, send};
use crate::{TestRequest, text};
use serde_json::{Value, json};
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::storage::{Backup, ListBackups};
use tepui_api::schedulers::{Call, FailedDeployment, ListApps, Reply};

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
    let saved = ordered(&changes)["definition"].take();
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
    assert!(!same.contains("Changes"), "{same}");
    app["rollout"] = json!({ "canaries": 1 });
    let changed = preview(&app);
    assert!(
        changed.contains("Removes rollout.deadlineSeconds"),
        "{changed}"
    );
}

/// A scheduler that has a backup of /shop/db.
fn with_backup(call: &Call) -> Reply {
    let mut reply = sample::reply(call);
    sample::edit(call, &mut reply, |_: ListBackups, all| {
        all.backups.push(Backup {
            app_id: "/shop/db".into(),
            ..Backup::default()
        });
    });
    reply
}

#[test]
fn a_volume_is_moved_or_restored_as_previewed_and_only_once() {
    let app = text(&send(TestRequest::get("/ui/apps/shop%2Fdb")).0);
    let cluster = sample::cluster(Size::Well);
    let agent = cluster.agents().values().next().unwrap();
    let name = &agent.hostname;
    for (act, fields, effect) in [
        ("move", format!("agent={name}"), "Its instance is stopped"),
        ("restore", "backup=&agent=".into(), "kept until you wipe"),
    ] {
        let button = format!("/ui/change?do={act}-volume&app=%2Fshop%2Fdb&volume=v-1&step=choose");
        assert!(app.contains(&button.replace('&', "&amp;")), "{app}");
        let choice = exchange(TestRequest::get(&button), &cluster, with_backup).0;
        crate::crawl::check(&button, &choice);
        assert_eq!(text(&choice).contains("db FILE"), act == "restore");
        let form = hidden(&choice) + &fields;
        let (preview, calls) = send(TestRequest::post("/ui/change", &form));
        let page = text(&preview);
        assert!(page.contains(effect) && page.contains("lost 2"), "{page}");
        assert_eq!(calls, []);

        let form = hidden(&preview);
        let (done, calls) = send(TestRequest::post("/ui/change", &form));
        let order = sample::ordered(&calls[0]).unwrap();
        assert!(order.basis.is_some() && order.key.is_some(), "{order:?}");
        // The scheduler gets the agent's id, and not the name that the user has typed.
        let sent = &json!(order.changes[0])["agent"];
        assert_eq!(*sent == *agent.id, act == "move");
        let again = send(TestRequest::post("/ui/change", &form)).0;
        let page = done.header("location").unwrap();
        assert!(
            page.starts_with(&format!("/ui/operations/{act}-")),
            "{page}"
        );
        assert_eq!(again.header("location"), Some(page));
    }
}

#[test]
fn kept_volumes_are_taken_back_or_deleted_together() {
    let list = text(&send(TestRequest::get("/ui/apps")).0);
    assert!(
        list.contains("do=take-back&amp;app=%2Fold&amp;volumes=v-2%2Cv-3"),
        "{list}"
    );
    for (act, title) in [("take-back", "Recover"), ("delete-volumes", "Delete")] {
        let address = format!("/ui/change?do={act}&app=/old&volumes=v-2,v-3");
        let preview = send(TestRequest::get(&address)).0;
        assert!(text(&preview).contains(&format!("{title} 2 volumes of /old?")));
        let (_, unnamed) = send(TestRequest::post("/ui/change", &hidden(&preview)));
        assert_eq!(unnamed.is_empty(), act == "delete-volumes");
        let form = hidden(&preview) + "typed=/old";
        let (_, calls) = send(TestRequest::post("/ui/change", &form));
        assert_eq!(calls.len(), 1);
        let order = sample::ordered(&calls[0]).unwrap();
        assert_eq!(json!(order.changes)[0]["volumes"], "v-2,v-3");
    }
}

#[test]
fn the_replaced_volume_of_a_destroyed_app_is_listed() {
    let list = text(&send(TestRequest::get("/ui/apps")).0);
    let button = "do=delete-volumes&amp;app=%2Fold&amp;volumes=v-4";
    assert!(list.contains(button), "{list}");
    assert!(list.contains("kept until you delete it"), "{list}");
}

#[test]
fn a_current_failed_deployment_needs_attention() {
    let cluster = sample::cluster(Size::Well);
    for (outcome, is_current, is_named) in [
        ("failed", true, true),
        ("failed", false, false),
        ("cancelled", true, false),
    ] {
        let reply = |call: &Call| {
            let mut reply = sample::reply(call);
            sample::edit(call, &mut reply, |_: ListApps, listed| {
                let app = &mut listed.apps[0];
                app.id = String::from("/a");
                app.progress.status = String::from("running");
                app.progress.failed_deployment = Some(FailedDeployment {
                    outcome: outcome.into(),
                    is_current,
                    ..FailedDeployment::default()
                });
            });
            reply
        };
        let page = text(&exchange(TestRequest::get("/ui/"), &cluster, reply).0);
        assert_eq!(page.contains("The last deployment of /a"), is_named);
        assert!(!page.contains("App /a is running"));
    }
}
