//! Tests the plans and results of changes, in the words that users read.

use super::rights::{app, both};
use super::{Api, Reply};
use serde_json::{Value, json};
use tepui_api::change::words::apps::describe;
use tepui_api::change::{Done, Planned};
use tepui_api::schedulers::protocol::{Order, Outcome, Plan};
use tepui_api::schedulers::{Scheduler, short_version};
use tepui_api::time::Moment;
use tepui_core::access::Verb;

const PLAN: &str = "POST /tepui/v1/plan";
const APPLY: &str = "POST /tepui/v1/apply";

/// A forced order, because no deployment with instances ends in these tests.
fn order(changes: &[Value]) -> Order {
    Order {
        changes: serde_json::from_value(json!(changes)).unwrap(),
        force: true,
        ..Order::default()
    }
}

fn unforced(change: Value) -> Order {
    Order {
        force: false,
        ..order(&[change])
    }
}

/// The change that deploys the app `id`, with these further keys.
fn put(id: &str, keys: &Value) -> Value {
    let mut definition = app(id);
    for (key, value) in keys.as_object().unwrap() {
        definition[key] = value.clone();
    }
    json!({ "do": "put-app", "definition": definition })
}

fn worded(order: &Order, plan: Plan) -> Planned {
    let Plan::Apps(plan) = plan else {
        panic!("{plan:?}")
    };
    describe(order, &plan, &Scheduler::default(), Moment(0))
}

impl Api {
    async fn preview(&self, order: &Order) -> Planned {
        let plan = self.expect(200, PLAN, json!(order)).await;
        worded(order, serde_json::from_value(plan).unwrap())
    }

    /// The effects of one change, a line for each.
    async fn effects_of(&self, change: Value) -> String {
        let planned = self.preview(&order(&[change])).await;
        planned.preview.effects.join("\n")
    }

    /// The result, or else the new preview.
    async fn try_order(&self, order: &Order) -> Result<Done, Box<Planned>> {
        match serde_json::from_value(self.expect(200, APPLY, json!(order)).await).unwrap() {
            Outcome::Applied(done) => Ok(*done),
            Outcome::Unconfirmed(plan) => Err(Box::new(worded(order, plan))),
        }
    }

    async fn make(&self, change: Value) -> Done {
        self.try_order(&order(&[change])).await.unwrap()
    }

    /// Deploys a change, and ends its deployment.
    async fn settle(&self, change: Value) -> Done {
        let done = self.make(change).await;
        let cancel = json!({ "do": "cancel", "deployment": done.deployment });
        self.send(APPLY, json!(order(&[cancel]))).await;
        assert_eq!(self.get("/v2/deployments").await, json!([]));
        done
    }

    /// The response to the plan of an order. Applying it must be refused in the same way.
    async fn refusal(&self, order: &Order) -> Reply {
        let planned = self.send(PLAN, json!(order)).await;
        let applied = self.send(APPLY, json!(order)).await;
        assert!(planned.status >= 400, "{}", planned.text);
        assert_eq!(
            (applied.status, &applied.text),
            (planned.status, &planned.text)
        );
        planned
    }
}

#[tokio::test]
async fn a_plan_has_the_changed_settings_and_no_secret_value() {
    let api = Api::start();
    let old = json!({ "env": { "KEY": "hunter1" }, "portDefinitions": [{ "port": 10_000 }] });
    api.settle(put("/web", &old)).await;
    let labels = json!({ "TEPUI_ROLLOUT": r#"{"canaries":1}"#, "team": "shop" });
    let new = json!({ "env": { "KEY": "hunter2" }, "ports": [0], "mem": 256, "labels": labels });
    let order = order(&[put("/web", &new)]);
    let sent = api.send(PLAN, json!(order)).await.text;
    assert!(
        !sent.contains("hunter") && !sent.contains("TEPUI_"),
        "{sent}"
    );
    let effects = api.preview(&order).await.preview.effects.join("\n");
    for wanted in [
        "Changes env.KEY.",
        "Changes mem from 128 to 256.",
        r#"Sets labels to {"team":"shop"}."#,
        "at least 1 will be ready and up to 2 will run at once",
        "The rest waits for `tepui promote /web`.",
    ] {
        assert!(effects.contains(wanted), "{effects}");
    }
    assert!(!effects.contains("port"), "{effects}");
    assert_eq!(api.app("web").await["mem"], 128);
}

#[tokio::test]
async fn the_preview_names_the_addresses_that_change() {
    let api = Api::start();
    let published = |domain: &str| put("/web", &json!({ "publish": [domain] }));
    api.settle(published("shop.example")).await;
    let planned = api.preview(&order(&[published("www.shop.example")])).await;
    let expected = [
        "Stops publishing shop.example.",
        "Publishes www.shop.example.",
    ];
    assert_eq!(planned.preview.effects[1..3], expected);
    assert_eq!(planned.balancers, Some(0));
}

#[tokio::test]
async fn a_stale_order_changes_nothing_and_gets_the_new_plan() {
    let api = Api::start();
    api.settle(put("/web", &json!({}))).await;
    let mut edit = order(&[put("/web", &json!({ "mem": 256 }))]);
    let seen = api.preview(&edit).await.preview.expect;
    api.settle(put("/web", &json!({ "env": { "NEW": "1" } })))
        .await;
    let mut current = String::new();
    for basis in [seen, String::from("no basis")] {
        edit.basis = Some(basis);
        let preview = api.try_order(&edit).await.unwrap_err().preview;
        assert!(
            preview.effects.contains(&"Changes env.".into()),
            "{preview:?}"
        );
        assert_eq!(api.app("web").await["mem"], 128);
        current = preview.expect;
    }
    edit.basis = Some(current);
    assert_eq!(
        api.try_order(&edit).await.unwrap().done,
        "Changed app /web."
    );
    assert_eq!(api.app("web").await["mem"], 256);
}

#[tokio::test]
async fn a_repeated_order_has_one_effect() {
    let api = Api::start();
    api.settle(put("/web", &json!({}))).await;
    let keyed = |key: &str, action: &str| Order {
        key: Some(key.into()),
        ..order(&[json!({ "do": action, "app": "/web" })])
    };
    for action in ["restart", "destroy"] {
        let first = api.try_order(&keyed(action, action)).await.unwrap();
        let second = api.try_order(&keyed(action, action)).await.unwrap();
        assert!(!first.repeated && second.repeated);
        assert_eq!(
            (second.deployment, second.version),
            (first.deployment, first.version)
        );
    }
    for key in ["restart", "with space"] {
        api.expect(422, APPLY, json!(keyed(key, "destroy"))).await;
    }
}

#[tokio::test]
async fn a_list_is_one_deployment_with_a_part_for_each_change() {
    let api = Api::start();
    let none = json!({});
    let same = put("/same", &json!({ "instances": 0 }));
    api.make(same.clone()).await;
    let group = json!({ "id": "/shop", "apps": [app("db")] });
    let group = json!({ "do": "put-group", "definition": group });
    let list = order(&[same, put("/new", &none), group]);
    let planned = api.preview(&list).await;
    let titles = Vec::from_iter(planned.parts.iter().map(|part| &*part.preview.title));
    let wanted = [
        "Change app /same?",
        "Create app /new?",
        "Create group /shop?",
    ];
    assert_eq!(titles, wanted);
    assert!(planned.parts[1].only_adds && !planned.only_adds);
    let done = api.try_order(&list).await.unwrap();
    let wanted = "App /same is unchanged. Created app /new. Created group /shop.";
    assert_eq!(done.done, wanted);
    let apps = Vec::from_iter(done.parts.iter().map(|part| part.apps.concat()));
    assert_eq!(apps, ["", "/new", "/shop/db"]);
    let deployments = api.get("/v2/deployments").await;
    assert_eq!(deployments.as_array().unwrap().len(), 1);
    assert_eq!(deployments[0]["id"].as_str(), done.deployment.as_deref());
}

#[tokio::test]
async fn a_list_with_an_invalid_definition_deploys_nothing_and_names_it() {
    let api = Api::start();
    // The reader refuses the first, and the scheduler the second.
    for keys in [json!({ "cpus": [] }), json!({ "cmd": null })] {
        let list = order(&[put("/good", &json!({})), put("/bad", &keys)]);
        let refused = api.refusal(&list).await.json;
        assert!(
            refused["message"].as_str().unwrap().starts_with("/bad: "),
            "{refused}"
        );
        assert!(
            refused["details"][0]["path"]
                .as_str()
                .unwrap()
                .starts_with("/(1)")
        );
    }
    assert_eq!(api.get("/v2/apps").await["apps"], json!([]));
}

#[tokio::test]
async fn a_group_names_only_the_members_that_change() {
    let api = Api::start();
    let project = |tag: &str| {
        let db = json!({ "id": "db", "image": format!("postgres:{tag}") });
        let web = json!({ "id": "web", "image": "web", "dependsOn": { "db": "started" } });
        json!({ "do": "put-group", "definition": { "id": "/shop", "apps": [db, web] } })
    };
    api.settle(project("16")).await;
    let effects = api.effects_of(project("17")).await;
    // The cancelled release has left it without an instance.
    let wanted = "Replaces all instances of /shop/db.\nStarts 1 instance of /shop/web.";
    assert_eq!(effects, wanted);
}

#[tokio::test]
async fn only_running_instances_count_as_stopped() {
    let api = Api::start();
    api.settle(put("/web", &json!({ "instances": 3 }))).await;
    let suspend = json!({ "do": "scale", "app": "/web", "instances": 0 });
    let preview = api.preview(&order(&[suspend])).await.preview;
    assert_eq!((&*preview.title, preview.ends), ("Suspend app /web?", 0));
    assert_eq!(preview.effects, ["No instance starts or stops."]);
}

#[tokio::test]
async fn a_preview_counts_the_instances_that_autoscaling_keeps() {
    let api = Api::start();
    let scaled = |cmd: &str, min: u32, instances: u32| {
        let autoscale = json!({ "minInstances": min, "maxInstances": 6, "cpu": 0.5 });
        put(
            "/web",
            &json!({ "cmd": cmd, "instances": instances, "autoscale": autoscale }),
        )
    };
    api.settle(scaled("old", 1, 3)).await;
    for (min, count) in [(1, 3), (2, 3), (5, 5)] {
        let effects = api.effects_of(scaled("new", min, min)).await;
        let expected = format!("at least {count} will be ready");
        assert!(effects.contains(&expected), "{effects}");
    }
}

#[tokio::test]
async fn a_rollback_says_what_it_restores_or_destroys() {
    let api = Api::start();
    let rollback = |done: Done| json!({ "do": "rollback", "deployment": done.deployment });
    let created = api.make(put("/web", &json!({}))).await;
    let effects = api.effects_of(rollback(created)).await;
    assert!(
        effects.starts_with("There is no earlier definition"),
        "{effects}"
    );
    api.settle(put("/web", &json!({ "mem": 64 }))).await;
    let changed = api.make(put("/web", &json!({ "mem": 256 }))).await;
    let effects = api.effects_of(rollback(changed)).await;
    assert!(effects.contains("Changes mem from 256 to 64."), "{effects}");
}

#[tokio::test]
async fn a_revert_accepts_the_short_name_of_a_version() {
    let api = Api::start();
    let first = api.settle(put("/web", &json!({}))).await.version.unwrap();
    api.settle(put("/web", &json!({ "mem": 256 }))).await;
    let revert = |version: &str| json!({ "do": "revert", "app": "web", "version": version });
    let short = short_version(&first);
    let done = api.make(revert(&short)).await;
    assert_eq!(done.done, format!("Reverted app /web to version {short}."));
    assert_eq!(api.app("web").await["mem"], 128);
    assert_eq!(api.refusal(&order(&[revert("v000000")])).await.status, 404);
}

/// Changes the group `/shop`, and then sends `change` with the group's first version.
async fn assert_rolls_group_back(mut change: Value) {
    let api = Api::start();
    let shop = |mem: u32| {
        let mut web = app("web");
        web["mem"] = json!(mem);
        json!({ "do": "put-group", "definition": { "id": "/shop", "apps": [web] } })
    };
    change["definition"]["version"] = json!(api.settle(shop(64)).await.version);
    api.settle(shop(256)).await;
    assert_eq!(api.make(change).await.done, "Changed group /shop.");
    assert_eq!(api.app("shop/web").await["mem"], 64);
}

#[tokio::test]
async fn a_file_with_only_an_id_and_a_version_can_name_a_group() {
    assert_rolls_group_back(json!({ "do": "put-app", "definition": { "id": "/shop" } })).await;
}

#[tokio::test]
async fn a_group_with_only_a_version_is_a_rollback() {
    let definition = json!({ "id": "/shop", "groups": [] });
    assert_rolls_group_back(json!({ "do": "put-group", "definition": definition })).await;
}

#[tokio::test]
async fn the_plan_of_a_revert_has_its_sizes_for_the_capacity_check_and_no_values() {
    let api = Api::start();
    let first = put("/web", &json!({ "cpus": 3, "env": { "KEY": "hunter2" } }));
    let version = api.settle(first).await.version.unwrap();
    api.settle(put("/web", &json!({ "cpus": 1 }))).await;
    let revert = order(&[json!({ "do": "revert", "app": "web", "version": version })]);
    let plan = api.expect(200, PLAN, json!(revert)).await;
    assert!(!plan.to_string().contains("hunter2"), "{plan}");
    let Plan::Apps(plan) = serde_json::from_value(plan).unwrap() else {
        panic!("it is about an app")
    };
    let reverted = tepui_formats::apps(plan.parts[0].reverted.as_ref().unwrap()).unwrap();
    assert_eq!(reverted[0].cpus.to_string(), "3");
}

#[tokio::test]
async fn an_app_before_its_group_keeps_its_own_effects() {
    let api = Api::start();
    let group = json!({ "do": "put-group", "definition": { "id": "/shop", "apps": [app("db")] } });
    let done = api
        .try_order(&order(&[put("/shop/web", &json!({})), group]))
        .await
        .unwrap();
    assert!(!done.done.contains("unchanged"), "{}", done.done);
}

#[tokio::test]
async fn a_preview_hides_the_logins_of_urls() {
    let api = Api::start();
    let fetching = |password: &str| {
        let uri = format!("https://me:{password}@files.example/a");
        put("/web", &json!({ "fetch": [{ "uri": uri }] }))
    };
    api.settle(fetching("hunter2")).await;
    for change in [fetching("hunter3"), put("/web", &json!({}))] {
        let effects = api.effects_of(change).await;
        assert!(
            effects.contains("fetch") && !effects.contains("hunter"),
            "{effects}"
        );
    }
}

#[tokio::test]
async fn a_preview_hides_sealed_values() {
    let api = Api::start();
    let sealing = |data: &str| {
        let sealed = json!({ "app": "/web", "variables": ["KEY"], "data": data });
        let definition = json!({ "id": "/web", "image": "web", "sealed": sealed });
        json!({ "do": "put-app", "definition": definition })
    };
    api.settle(sealing("c2VhbGVk")).await;
    let effects = api.effects_of(sealing("c2VhbGVl")).await;
    assert!(
        effects.contains("sealed") && !effects.contains("c2Vh"),
        "{effects}"
    );
}

#[tokio::test]
async fn a_suspended_app_has_no_instances_to_replace() {
    let api = Api::start();
    api.settle(put("/web", &json!({ "instances": 0 }))).await;
    let larger = |count: u32| put("/web", &json!({ "instances": count, "mem": 256 }));
    let effects = api.effects_of(larger(2)).await;
    assert!(effects.contains("Starts 2 instances of /web."), "{effects}");
    let effects = api.effects_of(larger(0)).await;
    assert!(
        effects.contains("No instance starts or stops."),
        "{effects}"
    );
}

#[tokio::test]
async fn a_deployment_in_progress_yields_only_to_force_or_a_stop() {
    let api = Api::start();
    api.make(put("/web", &json!({}))).await;
    let scale = |count: u32| json!({ "do": "scale", "app": "/web", "instances": count });
    // A repeated definition must not pass while its first deployment can still fail.
    for change in [scale(2), put("/web", &json!({}))] {
        let refused = api.refusal(&unforced(change)).await.json;
        let text = "A deployment of /web is in progress. Wait for it, or use --force.";
        assert_eq!(refused, json!({ "message": text, "reason": "deploying" }));
    }
    assert!(
        api.effects_of(scale(2))
            .await
            .contains("this one takes over")
    );
    let done = api.try_order(&unforced(scale(0))).await.unwrap();
    assert_eq!(done.done, "Suspended app /web.");
}

#[tokio::test]
async fn a_deployment_is_steered_by_its_id_its_app_or_its_group() {
    let api = Api::start();
    let id = api.make(put("/shop/web", &json!({}))).await.deployment;
    let steer = |action: &str, name: &str| json!({ "do": action, "app": name });
    for name in ["shop/web", "/shop", id.as_ref().unwrap()] {
        let paused = api.make(steer("pause", name)).await;
        assert_eq!(paused.done, "Paused the deployment of /shop/web.");
        assert_eq!(paused.deployment, None);
        let resumed = api.make(steer("resume", name)).await;
        assert_eq!((&resumed.deployment, &*resumed.apps[0]), (&id, "/shop/web"));
    }
    api.make(put("/shop/db", &json!({}))).await;
    for (name, wanted) in [("/shop", "Several deployments"), ("/sho", "No deployment")] {
        let refused = api.refusal(&order(&[steer("pause", name)])).await;
        assert!(refused.text.contains(wanted), "{}", refused.text);
    }
}

#[tokio::test]
async fn a_change_warns_of_downtime_and_of_lost_backups() {
    let api = Api::start();
    let db = |mem: u32, backup: Value| {
        let volumes = json!([{ "path": "/data", "size": 8 }]);
        put(
            "/db",
            &json!({ "image": "db", "mem": mem, "volumes": volumes, "backup": backup }),
        )
    };
    api.settle(db(64, json!({ "every": "daily", "keep": 30 })))
        .await;
    for (change, wanted) in [
        (db(128, json!("daily")), "It is down during the update"),
        (db(128, json!("daily")), "Each instance is resized"),
        (db(64, json!("daily")), "once it has 7 newer backups"),
        (db(64, json!("none")), "no longer backed up"),
    ] {
        let effects = api.effects_of(change).await;
        assert!(effects.contains(wanted), "{effects}");
    }
}

#[tokio::test]
async fn a_restart_has_a_deadline_but_no_canaries() {
    let api = Api::start();
    let rollout = json!({ "rollout": { "canaries": 1, "deadlineSeconds": 120 } });
    api.settle(put("/web", &rollout)).await;
    let effects = api
        .effects_of(json!({ "do": "restart", "app": "/web" }))
        .await;
    assert!(
        effects.contains("Fails if 120 s") && !effects.contains("canaries"),
        "{effects}"
    );
}

#[tokio::test]
async fn a_malformed_volume_id_is_not_found_for_any_caller() {
    let (admin, team) = both(Verb::Run);
    for api in [admin, team] {
        let body = json!({ "volumes": ["unknown"] });
        api.expect(404, "POST /v2/volumes/attach", body).await;
    }
}

#[tokio::test]
async fn a_team_neither_plans_nor_applies_beyond_its_permissions() {
    let (admin, team) = both(Verb::Run);
    let vault = admin.make(put("/bank/vault", &json!({}))).await;
    let own = || put("/shop/web", &json!({}));
    let mut forbidden = vec![
        vec![own(), put("/bank/other", &json!({}))],
        vec![put("/shop/web", &json!({ "user": "root" }))],
        vec![json!({ "do": "destroy-group", "group": "/bank" })],
    ];
    // An app that exists gets the same answer as one that does not.
    for app in ["/bank/vault", "/bank/none"] {
        forbidden.push(vec![json!({ "do": "restart", "app": app })]);
        forbidden.push(vec![json!({ "do": "reset-delay", "app": app })]);
        forbidden.push(vec![
            json!({ "do": "revert", "app": app, "version": "v000000" }),
        ]);
    }
    for changes in forbidden {
        assert_eq!(
            team.refusal(&order(&changes)).await.status,
            403,
            "{changes:?}"
        );
    }
    for action in ["cancel", "rollback"] {
        let change = json!({ "do": action, "deployment": vault.deployment });
        assert_eq!(team.refusal(&order(&[change])).await.status, 404);
    }
    assert_eq!(team.make(own()).await.done, "Created app /shop/web.");
}
