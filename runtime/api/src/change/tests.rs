use super::{Plan, compare};
use crate::error::ErrorCode;
use crate::schedulers::{Call, Reply};
use serde_json::{Value, json};
use tepui_core::time::Wall;
use tepui_formats::chronos;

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
fn changes(old: &Value, new: &Value) -> Vec<String> {
    let stored = tepui_formats::write_app(&compare::new_app(&app(old), None).unwrap());
    let old = compare::stored_app(&stored).unwrap();
    let written = app(new);
    let new = compare::new_app(&written, Some(&old)).unwrap();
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

    let stored = json!({
        "name": "report", "command": "x", "manual": true, "cpus": 2.0, "epsilon": "PT60S",
        "container": { "type": "DOCKER", "image": "web" },
    });
    let mut written = stored.clone();
    written["workdir"] = json!("/etc");
    written.as_object_mut().unwrap().remove("cpus");
    let sides = compare::jobs(&stored, &written, None, Wall(0)).unwrap();
    assert_eq!(effects(sides, &written), set);
}

/// What a preview lists if a job that was posted with the keys `old` gets the keys `new` instead.
/// Its status shows the schedule `shown`, and the scheduler's default user is `cron`.
fn job_changes(old: &Value, shown: Option<&str>, new: &Value) -> Vec<String> {
    let [old, written] = [old, new].map(|keys| {
        let mut job = keys.clone();
        job["name"] = json!("report");
        job["command"] = json!("x");
        job
    });
    let now = tepui_jobs::parse_time("2030-01-10T12:00:00Z").unwrap();
    let defaults = chronos::read::Defaults::default();
    let job = chronos::read::post(&old, &defaults, now).unwrap().job;
    let mut stored = chronos::write::definition(&job, "cron");
    if let Some(shown) = shown {
        stored["schedule"] = json!(shown);
    }
    let basis = serde_json::from_value(super::job_basis(&job, &defaults, "cron")).unwrap();
    let sides = compare::jobs(&stored, &written, Some(basis), now);
    effects(sides.unwrap(), &written)
}

#[test]
fn a_schedule_is_a_change_only_if_it_has_other_times() {
    const DAILY: &str = "R/2030-01-01T03:00:00Z/P1D";
    const LEFT: &str = "R/2030-01-11T03:00:00.000Z/P1D";
    const LATER: &str = "R/2031-01-01T03:00:00.000Z/P1D";
    for (posted, shown, written, count) in [
        ("@daily", "@daily", "0 0 * * *", 0),
        ("@daily", "@daily", "0 1 * * *", 1),
        (DAILY, LEFT, DAILY, 0),
        (DAILY, LEFT, "R/2030-01-05T04:00:00+01:00/P1D", 0),
        (DAILY, LEFT, "R/2030-01-01T04:00:00Z/P1D", 1),
        (DAILY, LEFT, "R20/2030-01-01T03:00:00Z/P1D", 1),
        (DAILY, LEFT, "R//P1D", 1),
        ("R//P1D", LEFT, "R//P1D", 0),
        ("R//P1D", LEFT, "R/2030-01-09T03:00:00.000Z/P1D", 0),
        ("", "R0/2030-01-11T03:00:00.000Z/PT24H", "R1//PT24H", 1),
        (LATER, LATER, DAILY, 1),
        (
            "R/2029-11-30T03:00:00Z/P3M",
            "R/2030-02-28T03:00:00.000Z/P3M",
            "R/2029-11-28T03:00:00Z/P3M",
            1,
        ),
    ] {
        let [old, new] = [posted, written].map(|text| json!({ "schedule": text }));
        let listed = job_changes(&old, Some(shown), &new);
        assert_eq!(listed.len(), count, "{posted} to {written}: {listed:?}");
    }
}

#[test]
fn an_omitted_setting_of_a_job_returns_to_the_schedulers_default() {
    let plain = json!({ "manual": true, "retryDelay": "PT1M" });
    assert_eq!(job_changes(&plain, None, &plain), [""; 0]);
    let own = json!({ "manual": true, "retryDelay": 60, "runAsUser": "www", "cpus": 0.5 });
    let expected = [
        "Changes cpus from 0.5 to 0.1.",
        r#"Changes runAsUser from "www" to "cron"."#,
    ];
    assert_eq!(job_changes(&own, None, &plain), expected);
}

/// Commands that wait for a change try again after this code.
#[test]
fn a_follower_that_has_lost_its_leader_counts_as_unreachable() {
    let code = |message: &str| {
        let reply = Reply {
            status: 503,
            total: None,
            body: json!({ "message": message }).to_string().into_bytes(),
        };
        reply.check().unwrap_err().code()
    };
    let lost = "No leader is available: the leader, a:8080, does not answer: refused. Try again.";
    assert_eq!(code(lost), ErrorCode::SchedulerUnreachable);
    assert_eq!(code("The store is full."), ErrorCode::UpstreamFailed);
}
