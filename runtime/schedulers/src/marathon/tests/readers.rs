//! Tests what the masters and service discovery read.
//!
//! Service discovery declares an app's keys separately, with defaults for missing keys, and so does
//! a master of release 0.4.0. `readers.json` lists those keys. A test here compares that file with
//! what the API writes, so renaming a key fails.

use super::super::request::Embed;
use super::super::write::{object, status::Context};
use super::Api;
use super::rights::{app, both};
use serde_json::{Value, json};
use std::mem::discriminant;
use std::sync::Arc;
use tepui_api::schedulers::definitions::{ListDefinitions, ShowDefinition};
use tepui_api::schedulers::protocol::Question;
use tepui_api::schedulers::secrets::ListSecretUses;
use tepui_api::schedulers::usage::{ShowUsage, ShowVolumeUsage};
use tepui_api::schedulers::{
    Call, Extras, ListApps, ListDeployments, ShowApp, ShowAppPage, ShowGroup, ShowNotices,
    short_version,
};
use tepui_apps::{AppView, Failure, Health, PathId, Task};
use tepui_core::access::Verb;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::TaskState;
use tepui_core::time::Wall;
use tepui_workload::Agent;

fn add_task_and_failure(view: &mut AppView) {
    let id = TaskId::new("web.1").unwrap();
    let agent_id = AgentId::new("a-1").unwrap();
    view.last_failure = Some(Arc::new(Failure {
        task_id: id.clone(),
        state: TaskState::Failed,
        message: String::from("exit 1"),
        host: String::from("two"),
        agent_id: agent_id.clone(),
        version: view.definition.version,
        at: Wall(1),
        started_at: Some(Wall(0)),
    }));
    let task = Task {
        id: id.clone(),
        definition: Arc::clone(&view.definition),
        agent: Arc::new(Agent {
            id: agent_id,
            hostname: String::from("one"),
            port: 5051,
            attributes: Vec::new(),
            domain: None,
            is_remote: false,
        }),
        host_ports: vec![31000],
        ip_addresses: vec![String::from("10.0.0.1")],
        reported: TaskState::Running,
        staged_at: Wall(2),
        started_at: Some(Wall(3)),
        health: vec![Health {
            alive: Some(true),
            consecutive_failures: 0,
            first_success: None,
            last_success: None,
            last_failure: Some(Wall(4)),
            last_failure_cause: Some(String::from("slow")),
        }],
        passed_readiness_check: true,
        readiness: None,
        awaits_min_uptime: false,
        is_abandoned: false,
        kill: None,
        unreachable_since: None,
        is_inactive: false,
        is_outdated: false,
        is_evacuating: false,
        is_misplaced: false,
        reservation: None,
        number: None,
        check: None,
        containers: Vec::new(),
    };
    view.tasks = Arc::new([(id, Arc::new(task))].into());
}

/// Asserts that each key of `read` is also in `written`, with a value of the same type.
fn compare(path: &str, read: &Value, written: &Value) {
    let is_same = discriminant(read) == discriminant(written);
    assert!(
        is_same,
        "{path} is read as {read}, but written as {written}"
    );
    for (key, value) in read.as_object().into_iter().flatten() {
        compare(&format!("{path}.{key}"), value, &written[key]);
    }
    if let Some(first) = read.get(0) {
        compare(&format!("{path}[0]"), first, &written[0]);
    }
}

#[tokio::test]
async fn the_keys_that_discovery_and_earlier_masters_read_are_written() {
    let instance = Api::instance();
    let api = Api::of(instance.clone());
    let mapping = json!({ "containerPort": 80, "hostPort": 0, "name": "www" });
    let app = json!({
        "id": "/web", "labels": { "a": "b" }, "networks": [{ "mode": "container/bridge" }],
        "container": { "type": "DOCKER", "docker": { "image": "a" }, "portMappings": [mapping] },
        "healthChecks": [{ "protocol": "HTTP", "portIndex": 0 }],
    });
    api.expect(201, "POST /v2/apps", app).await;
    let written = instance.read(|services, now| {
        let mut apps = services.apps(&PathId::parse("/").unwrap());
        add_task_and_failure(&mut apps[0]);
        let embed = Embed {
            tepui: true,
            ..Embed::of_one()
        };
        let context = Context::read(services, now, embed, &apps);
        object(|json| context.app(json, &apps[0]))
    });
    let written = serde_json::from_slice(&written.await.unwrap()).unwrap();
    let read = serde_json::from_str(include_str!("readers.json")).unwrap();
    compare("app", &read, &written);
}

fn path(question: &impl Question) -> String {
    Call::question(question).path
}

async fn view<Q: Question>(api: &Api, question: Q) -> Q::Answer {
    serde_json::from_value(api.get(&path(&question)).await).unwrap()
}

async fn status(api: &Api, path: &str) -> u16 {
    api.send(&format!("GET {path}"), "").await.status
}

fn list() -> ListApps {
    ListApps {
        limit: 100,
        ..ListApps::default()
    }
}

fn show(id: &str) -> ShowApp {
    ShowApp {
        id: id.into(),
        is_complete: true,
        ..ShowApp::default()
    }
}

fn group(id: &str) -> ShowGroup {
    ShowGroup {
        id: id.into(),
        ..ShowGroup::default()
    }
}

fn definition(id: &str, version: &str) -> ShowDefinition {
    ShowDefinition {
        id: id.into(),
        version: version.into(),
    }
}

#[tokio::test]
async fn a_list_is_filtered_and_paged() {
    let api = Api::start();
    for (id, instances) in [("/a/shop/x", 1), ("/shop/db", 0), ("/shop/web", 2)] {
        let labels = json!({ "name": id });
        let app = json!({ "id": id, "cmd": "x", "instances": instances, "labels": labels });
        api.expect(201, "POST /v2/apps", app).await;
    }
    let ids = async |question| {
        let listed = view::<ListApps>(&api, question).await;
        let ids = Vec::from_iter(listed.apps.into_iter().map(|app| app.id));
        format!("{} of {}", ids.join(" "), listed.total)
    };
    let mut question = list();
    question.name = "SHOP/".into();
    question.offset = 1;
    question.limit = 1;
    assert_eq!(ids(question).await, "/shop/db of 3");
    let mut question = list();
    question.label = "name==\\/shop\\/web".into();
    assert_eq!(ids(question).await, "/shop/web of 1");
    let mut question = list();
    question.status = "suspended".into();
    assert_eq!(ids(question).await, "/shop/db of 1");
    let mut question = list();
    question.label = "==".into();
    assert_eq!(status(&api, &path(&question)).await, 422);

    let members = view(&api, group("/shop")).await.members;
    let ids = Vec::from_iter(members.iter().map(|one| &*one.app.id));
    assert_eq!(ids, ["/shop/db", "/shop/web"]);
    assert_eq!(status(&api, &path(&group("/sho"))).await, 404);
    let page = view(
        &api,
        ListDefinitions {
            offset: 2,
            limit: 5,
        },
    )
    .await;
    assert_eq!((page.items.len(), page.total), (1, 3));
    assert_eq!(page.items[0].definition["instances"], 2);
    assert_eq!(
        page.items[0].progress.as_ref().unwrap()["everyAgent"],
        false
    );
}

#[tokio::test]
async fn an_app_has_its_deployment_and_its_versions() {
    let api = Api::start();
    let first = json!({ "id": "/shop/web", "cmd": "x", "cpus": 0.5, "instances": 2 });
    api.expect(201, "POST /v2/apps", first).await;
    let created = view(&api, show("/shop/web")).await.deployment.unwrap();
    assert_eq!((created.step, &*created.title()), (1, "creating /shop/web"));
    let second = json!({ "instances": 3, "env": { "KEY": "hunter2" } });
    let line = "PUT /v2/apps/shop/web?force=true";
    let deployed = api.expect(200, line, second).await;

    let shown = view(&api, show("/shop/web")).await;
    assert_eq!((shown.app.instances, shown.app.cpus), (3, 0.5));
    assert_eq!(deployed["version"], shown.app.version);
    assert_eq!(shown.versions[0], shown.app.version);
    assert_eq!(shown.changes, ["env, instances from 2 to 3"]);
    let deployment = shown.deployment.unwrap();
    assert_eq!(deployed["deploymentId"], deployment.id);
    assert_eq!(deployment.purpose, "replacing the instances of /shop/web");
    assert_eq!(deployment.current.apps[0].summary(), "0 of 3 ready");
    for (id, total) in [("", 1), (&*deployment.id, 1), ("other", 0)] {
        let listed = view(&api, ListDeployments { id: id.into() }).await;
        assert_eq!((listed.items.len(), listed.total), (total, total));
    }

    let earlier = &shown.versions[1];
    for (version, instances) in [("", 3), (earlier, 2), (&short_version(earlier), 2)] {
        let keys = view(&api, definition("/shop/web", version)).await;
        assert_eq!(keys["instances"], instances);
        assert!(!keys.contains_key("version") && !keys.contains_key("ports"));
    }
    for version in ["v000001", "2020-01-01T00:00:00.000Z", "tasks"] {
        let asked = path(&definition("/shop/web", version));
        assert_eq!(status(&api, &asked).await, 404, "{version}");
    }
    for id in ["/", "/shop", "/shop/web/versions", "/shop/*"] {
        assert_eq!(status(&api, &path(&show(id))).await, 404, "{id}");
    }
    // A user can send the definition back.
    let line = "PUT /v2/apps/shop/web?partialUpdate=false&force=true&embed=tepui";
    let again = api.expect(200, line, shown.definition).await;
    assert_eq!(again["tepui"]["unchanged"], true, "{again}");
}

#[tokio::test]
async fn a_pod_is_shown_as_an_app_with_its_own_definition() {
    let api = Api::start();
    let container = json!({
        "name": "a", "resources": { "cpus": 1, "mem": 32 }, "exec": { "command": { "shell": "x" } },
    });
    let pod = json!({ "id": "/p", "containers": [container] });
    api.expect(201, "POST /v2/pods", pod).await;
    let shown = view(&api, show("/p")).await;
    assert!(shown.app.progress.pod);
    assert_eq!(shown.definition["containers"][0]["name"], "a");
    assert_eq!(shown.deployment.unwrap().purpose, "creating /p");
    let stored = view(&api, definition("/p", &shown.app.version)).await;
    assert_eq!(Value::Object(stored), shown.definition);
}

#[tokio::test]
async fn a_team_gets_answers_only_about_its_own_apps() {
    let (admin, team) = both(Verb::View);
    for id in ["/bank/vault", "/shop/web"] {
        let mut app = app(id);
        app["secrets"] = json!({ "key": { "source": id[1..] } });
        app["env"] = json!({ "KEY": { "secret": "key" } });
        admin.expect(201, "POST /v2/apps", app).await;
    }
    let mut troubled = list();
    troubled.status = "waiting,deploying".into();
    troubled.extras = Extras {
        balancers: true,
        volumes: true,
        operations: true,
    };
    for asked in [
        path(&troubled),
        path(&group("/")),
        path(&ListDeployments::default()),
        path(&ListDefinitions {
            offset: 0,
            limit: 5,
        }),
        path(&ListSecretUses),
    ] {
        let text = team.get(&asked).await.to_string();
        assert!(text.contains("/shop/web"), "{asked}: {text}");
        assert!(!text.contains("bank"), "{asked}: {text}");
        assert!(admin.get(&asked).await.to_string().contains("bank"));
    }
    assert_eq!(view(&admin, troubled.clone()).await.balancers, Some(0));
    assert_eq!(view(&team, troubled).await.balancers, None);
    assert_eq!(status(&team, &path(&group("/bank"))).await, 404);
    for (id, expected) in [("/shop/web", 200), ("/bank/vault", 403), ("/bank/no", 403)] {
        let range = None;
        for asked in [
            path(&show(id)),
            path(&ShowAppPage {
                app: show(id),
                range,
            }),
            path(&ShowNotices { id: id.into() }),
            path(&definition(id, "")),
            path(&ShowUsage {
                id: id.into(),
                range,
            }),
            path(&ShowVolumeUsage {
                names: vec![id.into()],
                range,
            }),
        ] {
            assert_eq!(status(&team, &asked).await, expected, "{asked}");
        }
    }
}
