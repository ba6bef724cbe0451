use super::orders::define;
use crate::chronos::tests::{Client, teams};
use serde_json::{Value, json};
use tepui_api::change::words::jobs::{Effect, Plan};
use tepui_api::change::{Done, differences};
use tepui_api::schedulers::jobs::{ListJobDefinitions, ListJobs, ShowJob};
use tepui_api::schedulers::protocol::{self, Outcome, Question};
use tepui_api::schedulers::secrets::ListSecretUses;
use tepui_api::schedulers::{Call, graph::ShowGraph};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_formats::chronos::read::{self, Defaults};
use tepui_jobs::{Config, Intent, Jobs, Prerequisites, Requester, parse_time};

/// An order of one change, or of a list of changes.
fn order(changes: &Value) -> Value {
    let list = changes.as_array().cloned();
    let changes = list.unwrap_or_else(|| vec![changes.clone()]);
    json!({ "changes": changes, "force": false, "start_empty": [] })
}

fn put(name: &str, keys: &Value) -> Value {
    let mut job = json!({ "name": name, "command": "x", "manual": true, "runAsUser": "www" });
    for (key, value) in keys.as_object().unwrap() {
        job[key] = value.clone();
    }
    json!({ "do": "put-job", "definition": job })
}

fn child(name: &str, parent: &str) -> Value {
    put(name, &json!({ "manual": false, "parents": [parent] }))
}

fn of_job(verb: &str, name: &str) -> Value {
    json!({ "do": verb, "job": name })
}

impl Client {
    async fn order(&self, route: &str, order: &Value) -> (u16, String) {
        let line = format!("POST /tepui/v1/{route}");
        self.send(&line, &order.to_string()).await
    }

    async fn plan(&self, order: &Value) -> Plan {
        let (_, text) = self.order("plan", order).await;
        match serde_json::from_str(&text) {
            Ok(protocol::Plan::Jobs(plan)) => *plan,
            _ => panic!("{text}"),
        }
    }

    async fn outcome(&self, order: &Value) -> Outcome {
        let (_, text) = self.order("apply", order).await;
        serde_json::from_str(&text).expect(&text)
    }

    async fn apply(&self, order: &Value) -> Done {
        match self.outcome(order).await {
            Outcome::Applied(done) => *done,
            other @ Outcome::Unconfirmed(_) => panic!("{other:?}"),
        }
    }

    async fn ask<Q: Question>(&self, question: &Q) -> Q::Answer {
        let line = format!("GET {}", Call::question(question).path);
        let (_, text) = self.send(&line, "").await;
        serde_json::from_str(&text).expect(&text)
    }
}

#[tokio::test]
async fn a_double_click_runs_a_job_once() {
    let client = Client::new();
    client.apply(&order(&put("a", &json!({})))).await;
    let mut run = order(&of_job("run-job", "a"));
    run["basis"] = json!(client.plan(&run).await.basis);
    run["key"] = json!("click");
    let first = client.apply(&run).await;
    let second = client.apply(&run).await;
    assert!(!first.repeated && second.repeated);
    assert_eq!((&first.done, &first.run), (&second.done, &second.run));
    let job = client.ask(&ShowJob { name: "a".into() }).await;
    assert_eq!(job.runs.len(), 1);

    let mut other = order(&of_job("abort", "a"));
    other["key"] = json!("click");
    assert_eq!(client.order("apply", &other).await.0, 409);
    other["key"] = json!("k".repeat(129));
    assert_eq!(client.order("apply", &other).await.0, 400);
}

#[tokio::test]
async fn a_stale_plan_changes_nothing_and_the_new_one_hides_variables() {
    let client = Client::new();
    client.apply(&order(&put("a", &json!({})))).await;
    let mut edit = order(&put("a", &json!({ "mem": 64 })));
    edit["basis"] = json!(client.plan(&edit).await.basis);
    let colleague = put("a", &json!({ "env": { "KEY": "hunter2" } }))["definition"].to_string();
    assert_eq!(
        client.send("POST /scheduler/iso8601", &colleague).await.0,
        204
    );
    let before = client.get("job/a").await;
    for basis in [edit["basis"].clone(), json!("not a basis")] {
        edit["basis"] = basis;
        let Outcome::Unconfirmed(plan) = client.outcome(&edit).await else {
            panic!("the stale plan was applied");
        };
        let plan = format!("{plan:?}");
        assert!(plan.contains("environmentVariables"), "{plan}");
        assert!(!plan.contains("hunter2"), "{plan}");
    }
    assert_eq!(client.get("job/a").await, before);
}

#[tokio::test]
async fn a_list_of_jobs_is_stored_whole_or_not_at_all() {
    let client = Client::new();
    let mut orphan = order(&json!([put("a", &json!({})), child("b", "missing")]));
    for route in ["plan", "apply"] {
        assert_eq!(client.order(route, &orphan).await.0, 400);
    }
    orphan["earlier_jobs"] = json!([]);
    assert_eq!(client.order("plan", &orphan).await.0, 400);
    orphan["earlier_jobs"] = json!([{ "name": "missing", "command": "true", "manual": true }]);
    assert_eq!(client.plan(&orphan).await.parts.len(), 2);
    assert_eq!(client.order("apply", &orphan).await.0, 400);
    assert_eq!(client.get("jobs").await, json!([]));

    client.apply(&order(&put("a", &json!({})))).await;
    let both = order(&json!([child("b", "a"), put("a", &json!({}))]));
    let done = client.apply(&both).await;
    assert_eq!(done.done, "Created job b. Changed job a.");
    assert_eq!(client.ask(&ShowGraph::default()).await.links, [(0, 1)]);
}

#[tokio::test]
async fn a_plan_is_refused_if_its_change_would_be() {
    let client = Client::new();
    let jobs = json!([put("a", &json!({ "disabled": true })), child("b", "a")]);
    client.apply(&order(&jobs)).await;
    let work = json!({ "do": "submit", "definition": { "name": "w", "command": "x" } });
    assert_eq!(client.apply(&order(&work)).await.submission, Some(1));
    let of_work = |verb: &str, id: &str| json!({ "do": verb, "submission": id });
    let mixed = json!([put("c", &json!({})), of_job("run-job", "c")]);
    for (change, status, reason) in [
        (of_job("delete-job", "a"), 400, "only parent of b"),
        (of_job("run-job", "a"), 400, "is disabled"),
        (of_job("abort", "b"), 400, "no active run"),
        (of_job("release", "b"), 409, "no held run"),
        (of_job("disable", "c"), 404, "There is no job c"),
        (of_work("retry-submission", "1"), 400, "no member that"),
        (of_work("cancel-submission", "1.0"), 400, "whole submission"),
        (of_work("cancel-submission", "2"), 404, "no submission 2"),
        (of_work("release-submission", "1"), 409, "not held"),
        (json!({ "do": "restart", "app": "a" }), 400, "an order must"),
        (mixed, 400, "an order must"),
        (json!([]), 400, "an order must"),
    ] {
        for route in ["plan", "apply"] {
            let (got, text) = client.order(route, &order(&change)).await;
            assert!(got == status && text.contains(reason), "{change}: {text}");
        }
    }
    let done = client
        .apply(&order(&of_work("cancel-submission", "1")))
        .await;
    assert_eq!(done.done, "Cancelled submission 1 (w, by anonymous).");
}

#[tokio::test]
async fn a_team_plans_changes_and_reads_only_its_own_jobs() {
    let [admin, team, oncall] = teams();
    let as_root = json!({ "runAsUser": "root" });
    let jobs = json!([
        put("bank", &as_root),
        put("shop-root", &as_root),
        child("bank-b", "shop-root"),
    ]);
    admin.apply(&order(&jobs)).await;
    team.apply(&order(&put("shop-a", &json!({})))).await;
    let work = json!({ "name": "shop-w", "command": "x", "runAsUser": "root" });
    for (client, change) in [
        (&team, put("bank", &json!({}))),
        (&team, put("shop-a", &as_root)),
        (&team, of_job("run-job", "bank")),
        (&team, of_job("run-job", "absent")),
        (&team, of_job("enable", "shop-root")),
        (&team, of_job("delete-job", "shop-root")),
        (&team, json!({ "do": "submit", "definition": work })),
        (&oncall, of_job("disable", "shop-a")),
    ] {
        for route in ["plan", "apply"] {
            let (status, text) = client.order(route, &order(&change)).await;
            assert_eq!(status, 403, "{change}: {text}");
        }
    }
    let limit = 10;
    let all = ListJobs {
        limit,
        ..ListJobs::default()
    };
    let seen = [
        json!(team.ask(&all).await),
        json!(team.ask(&ListJobDefinitions { offset: 0, limit }).await),
        json!(team.ask(&ShowGraph::default()).await),
        json!(team.plan(&order(&of_job("run-job", "shop-root"))).await),
    ];
    assert_eq!(seen[0]["total"], 2);
    assert!(!json!(seen).to_string().contains("bank"), "{seen:?}");
    let hidden = Call::question(&ShowJob {
        name: "bank".into(),
    })
    .path;
    assert_eq!(team.send(&format!("GET {hidden}"), "").await.0, 403);
}

#[tokio::test]
async fn jobs_and_unfinished_submissions_are_users_of_their_secrets() {
    let [admin, team, _] = teams();
    let env = json!({ "KEY": { "secret": "bank/key" } });
    admin
        .apply(&order(&put("bank", &json!({ "env": env }))))
        .await;
    let work = json!({ "name": "bank-w", "command": "x", "env": env });
    for _ in 0..2 {
        admin
            .apply(&order(&json!({ "do": "submit", "definition": work })))
            .await;
    }
    admin.send("POST /scheduler/queue/1/cancel", "").await;
    let uses = admin.ask(&ListSecretUses).await.uses;
    let uses = Vec::from_iter(uses.iter().map(|one| (&*one.name, &*one.secret)));
    assert_eq!(uses, [("bank", "bank/key"), ("2", "bank/key")]);
    assert_eq!(team.ask(&ListSecretUses).await.uses, []);
}

/// What a preview lists if a job that was posted with the keys `old` gets the keys `new` nine days
/// later. The scheduler's default user is `cron`.
fn changes(old: &Value, new: &Value) -> Vec<String> {
    let at = |time: &str| Now {
        mono: Time::ZERO,
        wall: parse_time(time).unwrap(),
    };
    let written = |keys: &Value| {
        let mut job = keys.clone();
        job["name"] = json!("report");
        job["command"] = json!("x");
        job
    };
    let intent = |keys: &Value, now: Now| {
        let post = read::post(&written(keys), &Defaults::default(), now.wall);
        Intent::Post(vec![post.unwrap()])
    };
    let first = at("2030-01-01T03:00:00Z");
    let rng = Rng::from_seed(1, "jobs");
    let mut jobs = Jobs::restore(&Config::default(), first, 1, rng, &Entries::new()).unwrap();
    let posted = jobs.on_request(first, intent(old, first).into(), &mut Step::default());
    posted.unwrap();
    let now = at("2030-01-10T12:00:00Z");
    let requester = Requester::administrator();
    let plan = jobs.plan(&intent(new, now), &requester, Prerequisites::Required, now);
    let tepui_jobs::Effect::Define(definition) = &plan.unwrap().effects[0] else {
        panic!("a post defines a job");
    };
    match define(definition, &written(new), "cron") {
        Effect::Define { settings, .. } => differences::in_words(&settings),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_schedule_is_a_change_only_if_it_has_other_times() {
    const DAILY: &str = "R/2030-01-01T03:00:00Z/P1D";
    for (posted, written, count) in [
        ("@daily", "0 0 * * *", 0),
        ("@daily", "0 1 * * *", 1),
        (DAILY, DAILY, 0),
        (DAILY, "R/2030-01-05T04:00:00+01:00/P1D", 0),
        (DAILY, "R/2030-01-01T04:00:00Z/P1D", 1),
        (DAILY, "R20/2030-01-01T03:00:00Z/P1D", 1),
        (DAILY, "R//P1D", 1),
        ("R//P1D", "R//P1D", 0),
        ("R//P1D", "R/2030-01-09T03:00:00.000Z/P1D", 0),
        ("", "R1//PT24H", 1),
        ("", "", 0),
        ("R/2031-01-01T03:00:00.000Z/P1D", DAILY, 1),
        (
            "R/2029-11-30T03:00:00Z/P3M",
            "R/2029-11-28T03:00:00Z/P3M",
            1,
        ),
    ] {
        let [old, new] = [posted, written].map(|text| json!({ "schedule": text }));
        let listed = changes(&old, &new);
        assert_eq!(listed.len(), count, "{posted} to {written}: {listed:?}");
    }
}

#[test]
fn an_omitted_setting_returns_to_the_schedulers_default() {
    let plain = json!({ "manual": true, "retryDelay": "PT1M" });
    assert_eq!(changes(&plain, &plain), [""; 0]);
    let own = json!({ "manual": true, "retryDelay": 60, "runAsUser": "www", "cpus": 0.5 });
    let expected = [
        "Changes cpus from 0.5 to 0.1.",
        r#"Changes runAsUser from "www" to "cron"."#,
    ];
    assert_eq!(changes(&own, &plain), expected);
}

#[test]
fn the_options_of_a_container_are_listed() {
    let old = json!({ "manual": true, "container": { "type": "MESOS", "image": "web" } });
    let mut new = old.clone();
    new["workdir"] = json!("/etc");
    assert_eq!(changes(&old, &new), [r#"Sets workdir to "/etc"."#]);
}
