use super::differences::{in_words, of_apps};
use super::{Change, words};
use crate::act::operations::drain;
use crate::error::ErrorCode;
use crate::schedulers::{Reply, versions};
use crate::time::Moment;
use serde_json::{Value, json};
use tepui_apps::{App, Restart, UnreachableStrategy, VolumeEffect};
use tepui_capacity::sample;
use tepui_packing::procedures::Survey;

fn app(keys: &Value) -> Value {
    let mut app = json!({ "id": "/web", "cmd": "x" });
    for (key, value) in keys.as_object().unwrap() {
        app[key] = value.clone();
    }
    app
}

/// What a preview lists if an app with the keys `old` gets the keys `new` instead.
fn changes(old: &Value, new: &Value) -> Vec<String> {
    let read = |keys: &Value, current: Option<&App>| {
        let mut app = tepui_formats::apps(&app(keys)).unwrap().remove(0);
        app.normalise();
        app.inherit_conventions(current);
        app
    };
    let current = read(old, None);
    let next = read(new, Some(&current));
    in_words(&of_apps(&current, &next, &app(new)))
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
        assert_eq!(changes(&old, &new), [""; 0], "{new}");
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
    assert_eq!(changes(&old, &new), expected);
}

#[test]
fn the_parameters_of_an_added_or_removed_container_stay_hidden() {
    let parameters = json!([{ "key": "env", "value": "PW=hidden" }]);
    let docker = json!({ "image": "web", "parameters": parameters });
    let with = json!({ "container": { "type": "DOCKER", "docker": docker } });
    for (old, new) in [(&with, &json!({})), (&json!({}), &with)] {
        let listed = changes(old, new).join("\n");
        assert!(
            listed.contains("container") && !listed.contains("hidden"),
            "{listed}"
        );
    }
}

#[test]
fn an_option_changes_no_conventions() {
    let long = json!({ "container": { "type": "MESOS", "docker": { "image": "web" } } });
    for old in [json!({ "image": "web" }), long] {
        let mut new = old.clone();
        new["readOnly"] = json!(true);
        for listed in [changes(&old, &new), changes(&new, &old)] {
            let listed = listed.concat();
            assert!(listed.contains("readOnly"), "{listed}");
            assert!(!listed.contains("conventions"), "{listed}");
        }
    }
}

#[test]
fn a_file_that_omits_the_conventions_keeps_them() {
    let old = json!({ "image": "web", "conventions": "mesos" });
    assert_eq!(changes(&old, &json!({ "image": "web" })), [""; 0]);
    let new = json!({ "image": "web", "conventions": "docker" });
    assert!(changes(&old, &new)[0].contains("conventions"));
}

#[test]
fn the_options_of_a_container_are_listed() {
    let container = json!({ "type": "DOCKER", "docker": { "image": "web" } });
    let old = json!({ "container": container });
    let new = json!({ "container": container, "workdir": "/etc" });
    let set = [r#"Sets workdir to "/etc"."#];
    assert_eq!(changes(&old, &new), set);
}

/// Commands that wait for a change try again after this code.
#[test]
fn a_history_shows_only_the_start_of_each_digest() {
    let built = |digit: &str| {
        let image = format!("web@sha256:{}", digit.repeat(64));
        json!({ "container": { "docker": { "image": image } } })
    };
    assert_eq!(
        versions::changes(&built("1"), &built("2")),
        "image web@sha256:111111111111 to web@sha256:222222222222"
    );
}

#[test]
fn a_change_of_data_says_how_to_repeat_its_steps() {
    let change = Change::SetAside {
        app: "/db".into(),
        named: false,
        volume: "db.1".into(),
    };
    for (steps, advice) in [
        (&["/migrate"][..], "`tepui restart /migrate` repeats"),
        (&["/migrate", "/seed"], "in this order with `tepui restart"),
    ] {
        let ids = Vec::from_iter(steps.iter().copied().map(sample::path));
        let done = words::volumes::done(&change, &[VolumeEffect::UndoSteps(ids)], Moment(0)).done;
        assert!(done.contains(advice), "{done}");
    }
}

#[test]
fn the_preview_of_a_drain_names_a_running_step_as_such() {
    let mut cluster = sample::Cluster::new(&[4, 4]);
    let mut step = sample::app("/migrate", 1, 1.0);
    step.lifecycle.restart = Restart::Step;
    step.unreachable = UnreachableStrategy::Disabled;
    assert_eq!(cluster.carry_out(&sample::put(&[step])), Some(false));
    let survey = Survey::of(cluster.export()).unwrap();
    let outlook = survey.outlook(&[0, 1].map(sample::agent_id));
    assert!(outlook.tasks.is_empty(), "{outlook:?}");
    assert_eq!(
        drain::of_outlook(&outlook).effects[0],
        "Waits for the end of 1 running step (/migrate)."
    );
}

#[test]
fn a_follower_that_has_lost_its_leader_counts_as_unreachable() {
    let code = |message: &str| {
        let reply = Reply {
            status: 503,
            body: json!({ "message": message }).to_string().into_bytes(),
        };
        reply.check().unwrap_err().code()
    };
    let lost = "No leader is available: the leader, a:8080, does not answer: refused. Try again.";
    assert_eq!(code(lost), ErrorCode::SchedulerUnreachable);
    assert_eq!(code("The store is full."), ErrorCode::UpstreamFailed);
}
