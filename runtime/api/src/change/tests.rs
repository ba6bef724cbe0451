use super::{Plan, compare};
use crate::schedulers::Call;
use serde_json::{Value, json};
use tepui_workload::Defaults;

fn effects([old, new]: [Value; 2], written: &Value) -> Vec<String> {
    let mut plan = Plan::new(["Change", "Changed"], "it", Call::get(String::new()));
    plan.say_differences([&old, &new], written);
    plan.planned.preview.effects
}

fn app(keys: &Value) -> Value {
    let mut app = json!({ "id": "/web", "cmd": "x" });
    for (key, value) in keys.as_object().unwrap() {
        app[key] = value.clone();
    }
    app
}

/// What a preview lists if an app with the keys `old` gets the keys `new` instead.
fn changes(defaults: Defaults, old: &Value, new: &Value) -> Vec<String> {
    let stored = tepui_formats::write_app(&compare::new_app(&app(old), None, defaults).unwrap());
    let old = compare::stored_app(&stored).unwrap();
    let written = app(new);
    let new = compare::new_app(&written, Some(&old), defaults).unwrap();
    effects(
        [&old, &new].map(|app| compare::settings(app, &written)),
        &written,
    )
}

#[test]
fn defaults_and_other_spellings_are_no_changes() {
    let check = json!({ "protocol": "HTTP", "path": "/", "portIndex": 0, "timeoutSeconds": 20.0 });
    let network = json!([{ "mode": "container" }]);
    for (old, new) in [
        (
            json!({ "healthChecks": [check] }),
            json!({ "healthChecks": [{ "protocol": "HTTP" }] }),
        ),
        (
            json!({ "portDefinitions": [{ "port": 10_000 }] }),
            json!({ "ports": [0] }),
        ),
        (
            json!({ "networks": network }),
            json!({ "networks": network, "rollout": {} }),
        ),
        (
            json!({ "backup": { "every": "daily", "keep": 7 } }),
            json!({ "backup": "daily" }),
        ),
        (
            json!({ "aliases": ["web_app"] }),
            json!({ "aliases": "Web_App", "stableIdentity": false }),
        ),
        (
            json!({ "publish": [{ "domain": "shop.example" }], "allowFrom": ["/a", "/b"] }),
            json!({ "publish": "Shop.Example.", "allowFrom": ["b", "a", "/b"] }),
        ),
    ] {
        assert_eq!(changes(Defaults::NEWEST, &old, &new), [""; 0], "{new}");
    }
}

#[test]
fn an_omitted_setting_returns_to_its_default_and_secrets_stay_hidden() {
    let old = json!({ "mem": 512, "env": { "KEY": "old" } });
    let new = json!({ "env": { "KEY": "new" }, "rollout": { "deadlineSeconds": 60 } });
    let expected = [
        "Changes env.KEY.",
        "Changes mem from 512 to 128.",
        r#"Sets rollout to {"deadlineSeconds":60}."#,
    ];
    assert_eq!(changes(Defaults::NEWEST, &old, &new), expected);
}

#[test]
fn the_parameters_of_an_added_or_removed_container_stay_hidden() {
    let parameters = json!([{ "key": "env", "value": "PW=hidden" }]);
    let docker = json!({ "image": "web", "parameters": parameters });
    let with = json!({ "container": { "type": "DOCKER", "docker": docker } });
    for (old, new) in [(&with, &json!({})), (&json!({}), &with)] {
        let listed = changes(Defaults::NEWEST, old, new).join("\n");
        assert!(
            listed.contains("container") && !listed.contains("hidden"),
            "{listed}"
        );
    }
}

#[test]
fn only_a_cluster_with_the_newer_defaults_lists_the_newer_keys() {
    let container = json!({ "type": "DOCKER", "docker": { "image": "web" } });
    let old = json!({ "container": container });
    let new = json!({ "container": container, "workdir": "/etc" });
    let set = [r#"Sets workdir to "/etc"."#];
    assert_eq!(changes(Defaults::V0_4, &old, &new), set);
    assert_eq!(changes(Defaults::V0_3, &old, &new), [""; 0]);

    let stored = json!({
        "name": "report", "command": "x", "manual": true, "cpus": 2.0, "epsilon": "PT60S",
        "container": { "type": "DOCKER", "image": "web" },
    });
    let mut written = stored.clone();
    written["workdir"] = json!("/etc");
    written.as_object_mut().unwrap().remove("cpus");
    let of_job = |release| effects(compare::jobs(&stored, &written, release).unwrap(), &written);
    assert_eq!(of_job(Defaults::V0_4), set);
    assert_eq!(of_job(Defaults::V0_3), [""; 0]);
}
