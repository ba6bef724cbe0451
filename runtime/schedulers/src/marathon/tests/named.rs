//! Tests named volumes in groups, lists and permissions.

use super::Api;
use super::rights::{app, both};
use crate::marathon::Settings;
use axum::Extension;
use serde_json::{Value, json};
use std::sync::Arc;
use tepui_apps::{Config, Intent, Request, Services};
use tepui_core::access::{Rights, Verb};
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId};
use tepui_core::model::{MasterInfo, Offer};
use tepui_core::resources::{Attributes, Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time, Wall};
use tepui_documents::Kind;
use tepui_process::access::{Caller, How, Identity};

const SHOP: &str = "\
id: /shop
volumes:
  data: {size: 10Gi, backup: {every: 1h, app: db, command: dump}}
  uploads:
apps:
  - id: db
    cmd: sleep 9
    user: www
    volumes: [{volume: data, path: /data}]
  - id: web
    cmd: sleep 9
    user: www
    instances: 2
    volumes:
      - {volume: uploads, path: /srv/uploads, concurrent: true}
      - {volume: data, path: /peek, readOnly: yes}
";

const PUT: &str = "PUT /v2/groups/shop?force=true&embed=tepui";
const GET: &str = "/v2/groups/shop?embed=tepui&embed=group.apps&embed=group.groups";

fn read(text: &str) -> Value {
    tepui_documents::read(text.as_bytes()).unwrap().remove(0)
}

fn settings() -> Settings {
    Settings {
        framework_name: "marathon".into(),
        ..Settings::default()
    }
}

/// A scheduler that has placed the volumes of [`SHOP`] on an agent. Its port is 0, so that no poll
/// reaches a server.
fn placed() -> Api {
    let role = Role::new("web").unwrap();
    let config = Config {
        role: role.clone(),
        ..Config::default()
    };
    let now = Now {
        mono: Time::ZERO,
        wall: Wall(0),
    };
    let rng = Rng::from_seed(1, "api");
    let mut services = Services::restore(&config, now, 1, rng, &Entries::new()).unwrap();
    let framework_id = FrameworkId::new("framework").unwrap();
    let subscribed = Event::Subscribed {
        framework_id: framework_id.clone(),
        master: MasterInfo {
            id: MasterId(1),
            address: "master:5050".into(),
        },
    };
    let step = &mut Step::default();
    services.on_event(now, &subscribed, step);
    services.on_event(now, &Event::Reconciled, step);
    let (change, _) = tepui_formats::app_or_group(&read(SHOP)).unwrap();
    let request = Request::apply(Intent::of(change, false));
    services.on_request(now, request, step).unwrap();
    let free: Resources = "cpus:9;mem:9000;disk:90000;ports:[31000-32000]"
        .parse()
        .unwrap();
    let offer = Offer {
        id: OfferId::new("offer").unwrap(),
        framework_id,
        hostname: "127.0.0.1".into(),
        agent_id: AgentId::new("agent").unwrap(),
        port: 0,
        resources: free.allocated_to(&role),
        role,
        attributes: Attributes::default(),
        domain: None,
        executor_ids: Vec::new(),
        unavailability: None,
    };
    services.on_event(now, &Event::Offers(vec![Arc::new(offer)]), step);
    let instance = crate::instance::alone("leader:8080", services);
    let router = crate::marathon::start(instance, settings());
    Api(router.layer(Extension(Caller::of(Identity::open()))))
}

#[tokio::test]
async fn a_renamed_volume_needs_an_order_and_stays_until_it_is_wiped() {
    let api = placed();
    let renamed = read(&SHOP.replace("uploads", "files"));
    let preview = api
        .expect(200, &format!("{PUT}&dryRun=true"), &renamed)
        .await;
    let left = &preview["tepui"]["leftBehind"][0];
    assert_eq!(
        (&left["owner"], &left["fate"]),
        (&json!("/shop/uploads"), &json!("kept"))
    );
    let empty = &preview["tepui"]["startsEmpty"][0];
    assert_eq!(
        (&empty["needsOrder"], &empty["renamedFrom"]),
        (&json!(true), &left["owner"])
    );
    api.expect(422, PUT, &renamed).await;
    api.expect(200, &format!("{PUT}&startEmpty=/shop/files"), &renamed)
        .await;

    let states = async || {
        let listed = api.get("/v2/volumes").await;
        assert_eq!(listed["volumes"], json!([]));
        let rows = listed["namedVolumes"].as_array().unwrap().iter();
        Value::from_iter(rows.map(|row| json!([row["name"], row["state"]])))
    };
    let wanted = json!([
        ["/shop/data", "idle"],
        ["/shop/files", "unplaced"],
        ["/shop/uploads", "unused"],
    ]);
    assert_eq!(states().await, wanted);
    let attach = json!({ "volumes": ["/shop/uploads"] });
    let preview = api
        .expect(
            200,
            "POST /v2/volumes/attach?dryRun=true&embed=tepui",
            attach,
        )
        .await;
    assert_eq!(preview["tepui"]["volumes"][0]["name"], "/shop/uploads");
    api.expect(422, "DELETE /v2/volumes/named?name=/shop/data", "")
        .await;
    api.expect(200, "DELETE /v2/volumes/named?name=/shop/uploads", "")
        .await;
    assert_eq!(states().await[2], Value::Null);
}

#[test]
fn a_file_means_the_same_however_it_was_saved() {
    let shop = read(SHOP);
    assert_eq!(tepui_documents::unknown_keys(Kind::Group, &shop), None);
    let json = serde_json::to_string_pretty(&shop).unwrap();
    for text in [
        format!("\u{feff}{}", SHOP.replace('\n', " \r\n")),
        SHOP.replace('\n', "\t# note\n"),
        format!("\u{feff}{}", json.replace("  ", "\t").replace('\n', "\r\n")),
    ] {
        assert_eq!(read(&text), shop, "{text}");
    }
    assert_eq!(Kind::of(&read("id: a\nvolumes:\n  data:")), Kind::Group);
    assert_eq!(
        Kind::of(&read("id: a\nvolumes: {path: /d, size: 5}")),
        Kind::App
    );
}

#[tokio::test]
async fn a_group_with_volumes_is_previewed_listed_and_read_back() {
    let (api, _) = both(Verb::View);
    let line = format!("{PUT}&dryRun=true&startEmpty=/shop/data");
    let preview = api.expect(200, &line, read(SHOP)).await["tepui"].take();
    assert_eq!(preview["volumes"][0]["sizeMiB"], 10_240);
    let empty = json!({
        "owner": "/shop/data", "named": true, "paths": ["/data", "/peek"], "needsOrder": false,
        "renamedFrom": null,
    });
    assert_eq!(preview["startsEmpty"][0], empty);
    api.expect(400, &format!("{PUT}&startEmpty=A_"), read(SHOP))
        .await;
    api.expect(200, PUT, read(SHOP)).await;

    let listed = api.get("/v2/volumes").await;
    assert_eq!(listed["volumes"], json!([]));
    let data = &listed["namedVolumes"][0];
    assert_eq!(
        (&data["name"], &data["state"]),
        (&json!("/shop/data"), &json!("unplaced"))
    );
    assert_eq!(data["named"]["apps"][1]["id"], "/shop/web");
    assert_eq!(listed["namedVolumes"][1]["named"]["sizeMiB"], Value::Null);
    let usage = api.get("/v2/usage/shop/data?volume=true").await;
    assert_eq!(usage["app"], "/shop/data");

    for path in [GET, "/v2/groups/shop"] {
        let answer = api.expect(200, PUT, api.get(path).await).await;
        assert_eq!(answer["tepui"]["unchanged"], true, "{path}");
    }
    assert_eq!(api.get("/v2/groups/shop").await.get("volumes"), None);
    let db = api.app("shop/db").await;
    let line = "PUT /v2/apps/shop/db?force=true&embed=tepui&partialUpdate=false";
    assert_eq!(api.expect(200, line, db).await["tepui"]["unchanged"], true);

    for path in [
        "/v2/apps?embed=tepui&status=waiting",
        "/v2/groups",
        "/v2/queue?embed=tepui",
        "/v2/deployments?embed=tepui",
        "/v2/volumes",
        "/v2/backups",
    ] {
        let text = api.get(path).await.to_string();
        assert!(!text.contains("versions/"), "{path}: {text}");
    }
    let gauges = api.get("/metrics").await["gauges"].take();
    assert_eq!(gauges["marathon.apps.active.gauge"]["value"], 2);
    assert_eq!(gauges["marathon.instances.waiting.gauge"]["value"], 3);
    let hidden = json!({ "appId": "/shop/versions/data" });
    api.expect(404, "POST /v2/backups", hidden).await;
    api.expect(404, "GET /v2/apps/shop/versions/data/versions", "")
        .await;
}

#[tokio::test]
async fn only_a_complete_definition_removes_the_volumes_that_it_omits() {
    let (api, _) = both(Verb::View);
    api.expect(200, PUT, read(SHOP)).await;

    let plain = json!({ "apps": [app("web")] });
    api.expect(200, PUT, &plain).await;
    assert_eq!(api.get(GET).await["volumes"]["uploads"], json!({}));
    // The group has volumes now, so the key counts without a mount.
    let unmounted = json!({ "volumes": { "data": {}, "uploads": {} } });
    api.expect(200, PUT, &unmounted).await;
    assert_eq!(api.get(GET).await["volumes"], unmounted["volumes"]);
    let answer = api
        .expect(200, &format!("{PUT}&partialUpdate=false"), plain)
        .await;
    assert_eq!(answer["tepui"]["volumes"][0]["action"], "remove");
    assert_eq!(api.get(GET).await.get("volumes"), None);
}

#[tokio::test]
async fn a_scheduler_with_another_name_refuses_named_volumes() {
    let why = Api::start().expect(422, PUT, read(SHOP)).await.to_string();
    assert!(why.contains("default name 'marathon'"), "{why}");
}

#[tokio::test]
async fn a_volume_needs_the_permission_on_its_whole_group() {
    let router = crate::marathon::start(Api::instance(), settings());
    let client = |verb, pattern: &str| {
        let rights = Rights {
            may: vec![verb],
            apps: vec![pattern.into()],
            users: vec!["www".into()],
            ..Rights::default()
        };
        let caller = Caller::of(Identity {
            name: "team".into(),
            how: How::Token,
            rights: Arc::new(rights),
            token: None,
        });
        Api(router.clone().layer(Extension(caller)))
    };
    let ci = client(Verb::Deploy, "/shop/%");
    ci.expect(200, PUT, read(SHOP)).await;
    let wipe = "DELETE /v2/volumes/named?name=/shop/data";
    let backup = json!({ "volume": "/shop/data" });
    ci.expect(403, wipe, "").await;
    // The volume has no host yet.
    ci.expect(422, "POST /v2/backups", &backup).await;
    client(Verb::Run, "/shop/%").expect(404, wipe, "").await;

    for pattern in ["/shop/d%", "/shop/v%", "/bank/%"] {
        let other = client(Verb::Run, pattern);
        assert_eq!(other.get("/v2/volumes").await.get("namedVolumes"), None);
        for (line, body) in [
            (wipe, json!({})),
            (
                "POST /v2/volumes/named/set-aside?name=/shop/data",
                json!({}),
            ),
            (
                "POST /v2/volumes/attach",
                json!({ "volumes": ["/shop/data"] }),
            ),
            ("POST /v2/backups", backup.clone()),
            ("GET /v2/usage/shop/data?volume=true", json!({})),
        ] {
            let why = other.expect(403, line, body).await.to_string();
            assert!(!why.contains("versions"), "{line}: {why}");
        }
    }
    let owner_of_db = client(Verb::Run, "/shop/db");
    assert_eq!(owner_of_db.get(GET).await.get("volumes"), None);
}

/// The body of an order with one change.
fn order(change: &Value, basis: Option<&str>) -> Value {
    json!({ "changes": [change], "force": false, "start_empty": [], "basis": basis, "key": "k" })
}

#[tokio::test]
async fn an_order_deletes_a_volume_once_and_only_as_planned() {
    let api = placed();
    let id = api.get("/v2/volumes").await["namedVolumes"][1]["id"].take();
    let change =
        json!({ "do": "delete-volumes", "app": "/shop/uploads", "named": true, "volumes": id });
    let plan = "POST /tepui/v1/plan";
    let why = api.expect(422, plan, order(&change, None)).await;
    assert!(why["message"].to_string().contains("mounts the volume"));
    api.expect(200, "DELETE /v2/apps/shop/web?force=true", "")
        .await;
    let planned = api.expect(200, plan, order(&change, None)).await;

    let apply = async |basis| {
        let line = "POST /tepui/v1/apply";
        api.expect(200, line, order(&change, basis)).await
    };
    assert_eq!(
        apply(Some("0000000000000000")).await["Unconfirmed"],
        planned
    );
    let basis = planned["Volumes"]["basis"].as_str();
    let done = apply(basis).await["Applied"].take();
    assert_eq!(
        done["done"],
        "Wiped the volume /shop/uploads on 127.0.0.1:0."
    );
    assert_eq!(apply(basis).await["Applied"]["repeated"], true);
}

#[tokio::test]
async fn orders_about_data_need_the_permission_to_manage_it() {
    let (open, ci) = both(Verb::Deploy);
    open.expect(200, PUT, read(SHOP)).await;
    for change in [
        json!({ "do": "take-back", "app": "/shop/db", "volumes": "v" }),
        json!({ "do": "delete-volumes", "app": "/shop/db", "volumes": "v" }),
        json!({ "do": "set-aside", "app": "/shop/db", "volume": "v" }),
        json!({ "do": "delete-backups", "app": "/shop/db", "backups": ["b"] }),
        json!({ "do": "restore-volume", "app": "/shop/data", "named": true }),
        json!({ "do": "test-restore", "app": "/shop/db" }),
    ] {
        for line in ["POST /tepui/v1/plan", "POST /tepui/v1/apply"] {
            ci.expect(403, line, order(&change, None)).await;
        }
    }
}
