use super::*;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tepui_core::message::directives::Directives;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_process::access::Identity;

const LATER: &str = "R5/2999-01-31T02:30:00Z/P1M";

/// A test client for the API of a job scheduler that receives no offers.
pub(super) struct Client(pub Router);

impl Client {
    pub fn new() -> Client {
        Client(Client::router().layer(axum::Extension(Caller::of(Identity::open()))))
    }

    pub fn router() -> Router {
        Client::router_with(&Directives::default())
    }

    fn router_with(directives: &Directives) -> Router {
        Client::router_beside(directives, None)
    }

    fn router_beside(directives: &Directives, oldest_version: Option<u16>) -> Router {
        let now = Now {
            mono: Time::ZERO,
            wall: changes::now(),
        };
        let config = tepui_jobs::Config::default();
        let rng = Rng::from_seed(1, "jobs");
        let mut jobs = Jobs::restore(&config, now, 1, rng, &Entries::new()).unwrap();
        jobs.on_directives(now, directives, &mut Step::default());
        start(
            &crate::instance::alone_with_version("here:4400", jobs, oldest_version),
            Settings::default(),
        )
    }

    /// Sends a request. `line` is the method and the path, separated by a space.
    pub async fn send(&self, line: &str, body: &str) -> (u16, String) {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path);
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let answer = TowerToHyperService::new(self.0.clone())
            .call(request)
            .await
            .unwrap();
        let status = answer.status().as_u16();
        let body = to_bytes(answer.into_body(), usize::MAX).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    async fn post(&self, job: &Value) {
        let path = job.get("parents").map_or("iso8601", |_| "dependency");
        let answer = self
            .send(&format!("POST /scheduler/{path}"), &job.to_string())
            .await;
        assert_eq!(answer, (204, String::new()), "{job}");
    }

    pub async fn get(&self, path: &str) -> Value {
        let (status, body) = self.send(&format!("GET /v1/scheduler/{path}"), "").await;
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }
}

#[test]
fn a_job_without_a_schedule_is_a_request_to_run_at_once() {
    let job = json!({ "name": "a", "command": "x" });
    let now = changes::now();
    let post = read::post(&job, &Defaults::default(), now).unwrap();
    let once = tepui_jobs::Schedule::once(now).unwrap();
    assert_eq!(post.job.trigger.schedule(), Some(&once));
}

#[tokio::test]
async fn every_field_is_shown_as_it_was_posted_and_can_be_posted_again() {
    let client = Client::new();
    let mut job = json!({
        "name": "a b", "command": "run", "shell": false, "arguments": ["-v"], "runAsUser": "web",
        "schedule": "R5/2999-01-31T02:30:00.000-05:00/P1M", "scheduleTimeZone": "America/New_York",
        "epsilon": "PT300S", "retries": 7, "retryDelay": "PT1.5S", "maxCompletionTime": 9,
        "catchUp": "all", "onLost": "retry", "cpus": 0.5, "mem": 64.0, "disk": 1.0,
        "disabled": true, "concurrent": true, "async": true, "softError": true,
        "highPriority": true, "dataProcessingJobType": true, "owner": "a@b", "ownerName": "A",
        "description": "d", "successCount": 4, "lastSuccess": "2016-01-02T03:04:05.678Z",
    });
    job["environmentVariables"] = json!([{ "name": "A", "value": "" }]);
    job["constraints"] = json!([["rack", "EQUALS", "r1"], ["hostname", "UNLIKE", "a.*"]]);
    job["fetch"] = json!([
        { "uri": "/f", "extract": true, "executable": false, "cache": true, "output_file": "g" },
    ]);
    job["container"] = json!({
        "type": "DOCKER", "image": "i", "network": "USER", "networkName": "n",
        "networkInfos": [{ "name": "n", "labels": [{ "key": "k", "value": "v" }] }],
        "volumes": [{ "hostPath": "/a", "containerPath": "/b", "mode": "RO" }],
        "forcePullImage": true, "privileged": false, "parameters": [{ "key": "k", "value": "v" }],
    });
    client.post(&job).await;
    let shown = client.get("job/a+b").await;
    for (key, value) in job.as_object().unwrap() {
        assert_eq!(&shown[key], value, "{key}");
    }
    client.post(&shown).await;
    assert_eq!(client.get("job//a%20b/").await, shown);
    assert_eq!(
        client.get("status/a+b").await["nextRuns"][1],
        "2999-02-28T02:30:00.000-05:00"
    );
}

#[tokio::test]
async fn bodies_are_read_loosely() {
    let client = Client::new();
    let job = json!({
        "name": 36, "command": "true", "cpus": "0.5", "mem": 0, "disk": "", "retries": "1",
        "disabled": "True", "disable": 1, "container": null, "schedule": LATER, "epsilon": "PT5M",
    });
    client.post(&job).await;
    client
        .post(&json!({ "name": "c", "command": "true", "schedule": "", "parents": [36] }))
        .await;
    let shown = client.get("job/36").await;
    let keys = ["cpus", "mem", "disk", "retries", "disabled", "epsilon"];
    assert_eq!(
        json!(keys.map(|key| &shown[key])),
        json!([0.5, 128.0, 256.0, 1, true, "PT5M"])
    );
}

#[tokio::test]
async fn an_invalid_job_is_rejected_with_the_reason_and_changes_nothing() {
    let client = Client::new();
    let valid = json!({ "name": "a", "command": "true", "schedule": LATER });
    client.post(&valid).await;
    let before = client.get("jobs").await;
    for (key, value, expected) in [
        ("name", json!(null), "'name' is missing"),
        ("name", json!("a/b"), "not a valid job name"),
        ("command", json!(""), "invalid command"),
        ("command", json!(["a"]), "'command' must be a string"),
        ("cpus", json!("NaN"), "write a number of CPUs"),
        ("mem", json!(-1), "'mem' must be a number"),
        ("disk", json!(1e300), "'disk'"),
        ("retries", json!(-1), "'retries'"),
        ("epsilon", json!("soon"), "'epsilon'"),
        ("maxCompletionTime", json!(1e300), "'maxCompletionTime'"),
        ("schedule", json!("R/now/PT1S"), "not a time"),
        ("scheduleTimeZone", json!("Mars/Base"), "time zone"),
        ("manual", json!(true), "only one of"),
        ("catchUp", json!("some"), "one of none, one, all"),
        ("constraints", json!(vec![[""; 2]; 65]), "at most 64"),
        (
            "constraints",
            json!([["a", "IS NOT", "b"]]),
            "constraints[0]",
        ),
        (
            "container",
            json!({ "image": "i", "network": "USER" }),
            "networkName",
        ),
        (
            "container",
            json!({ "image": "i", "volumes": [{ "external": {} }] }),
            "not supported",
        ),
    ] {
        let mut job = valid.clone();
        job[key] = value;
        assert!(check(&job).unwrap_err().contains(expected), "{job}");
        let (status, body) = client
            .send("POST /scheduler/iso8601", &job.to_string())
            .await;
        let body: Value = serde_json::from_str(&body).unwrap();
        assert_eq!((status, &body["status"]), (400, &json!("400 Bad Request")));
        assert!(
            body["message"].as_str().unwrap().contains(expected),
            "{body}"
        );
    }
    let half_valid = json!([{ "name": "b", "command": "true" }, { "name": "c" }]);
    assert_eq!(
        client
            .send("POST /scheduler/jobs", &half_valid.to_string())
            .await
            .0,
        400
    );
    assert_eq!(client.get("jobs").await, before);
}

#[tokio::test]
async fn each_path_answers_with_the_status_that_clients_expect() {
    let client = Client::new();
    client
        .post(&json!({ "name": "a", "command": "true", "schedule": LATER }))
        .await;
    client
        .post(&json!({ "name": "b", "command": "true", "parents": ["a"] }))
        .await;
    let cycle = r#"{"name":"a","command":"true","parents":["b"]}"#;
    for (line, body, status, part) in [
        ("GET /ping", "", 200, "pong"),
        ("GET /v1/scheduler/leader", "", 200, "here:4400"),
        (
            "GET /metrics/prometheus",
            "",
            200,
            "\ntepui_jobs_defined 2\n",
        ),
        ("GET /scheduler/graph/dot", "", 200, "\"a\" -> \"b\";"),
        (
            "GET /scheduler/graph/csv",
            "",
            200,
            "node,b,fresh,idle\nlink,a,b\n",
        ),
        ("GET /scheduler/jobs/search?limit=-1", "", 400, "limit"),
        (
            "GET /scheduler/preview?schedule=0+3+*+*+*&zone=Asia/Tokyo",
            "",
            200,
            "T03:00:00.000+09",
        ),
        (
            "GET /scheduler/calendar?from=2999-02-01&to=2999-03-01",
            "",
            200,
            "[\"2999-02-28T02:30",
        ),
        ("GET /scheduler/job/c", "", 404, "does not exist"),
        ("GET /scheduler/stats/slowest", "", 404, "does not exist"),
        ("GET /scheduler/iso8601", "", 405, "POST or PUT"),
        ("POST /scheduler/iso8601", "{", 400, "not valid JSON"),
        (
            "POST /scheduler/iso8601",
            cycle,
            400,
            "/scheduler/dependency",
        ),
        ("PUT /scheduler/dependency", cycle, 400, "cycle"),
        ("PUT /scheduler/task/ct:1:0:a:", "{}", 400, "statusCode"),
        ("PUT /scheduler/job/success/a", "", 200, "successful"),
        ("GET /scheduler/jobs/summary", "", 200, "queued"),
        ("POST /scheduler/job/a/runs", "", 201, "\"id\""),
        ("DELETE /scheduler/task/all", "", 204, ""),
        ("DELETE /scheduler/task/kill/c", "", 400, "does not exist"),
        ("DELETE /scheduler/job/a", "", 409, "only parent"),
        ("DELETE /scheduler/job/a?force=True", "", 204, ""),
        ("GET /scheduler/job/b", "", 200, "R5/2999-01-31"),
    ] {
        let answer = client.send(line, body).await;
        assert!(
            answer.0 == status && answer.1.contains(part),
            "{line}: {answer:?}"
        );
    }
}

#[tokio::test]
async fn long_lists_are_complete_and_can_be_searched() {
    let client = Client::new();
    let job =
        |n| json!({ "name": format!("Job-{n:03}"), "command": format!("x{n}y"), "manual": true });
    let jobs = Value::from_iter((0..900).map(job));
    assert_eq!(
        client
            .send("POST /scheduler/jobs", &jobs.to_string())
            .await
            .0,
        200
    );
    assert_eq!(client.get("jobs").await[899]["name"], "Job-899");
    assert_eq!(
        client.get("metrics").await["counters"]["jobs.run.failure.Job-899"]["count"],
        0
    );
    let page = client.get("status?name=-1&offset=98&limit=5").await;
    assert_eq!(
        (&page["total"], &page["jobs"][1]["name"]),
        (&json!(100), &json!("Job-199"))
    );
    for (query, count) in [
        ("", 10),
        ("name=job-1&limit=1000", 100),
        ("name=job-1&command=X15&offset=3", 7),
        ("any=x7y", 1),
        ("name=job-001&any=x7y", 2),
    ] {
        let found = client.get(&format!("jobs/search?{query}")).await;
        assert_eq!(found.as_array().unwrap().len(), count, "{query}");
    }
}

#[test]
fn a_job_without_a_schedule_must_have_a_known_zone() {
    let job = |zone: &str| json!({ "name": "a", "command": "true", "scheduleTimeZone": zone });
    assert_eq!(check(&job("Asia/Tokyo")), Ok(()));
    assert!(check(&job("Mars/Base")).unwrap_err().contains("time zone"));
}

#[tokio::test]
async fn what_chronos_reads_is_accepted_and_shown_as_it_was_given() {
    let client = Client::new();
    let job = json!({
        "name": "a", "command": "x", "schedule": "R/2999-1-2T3:4:5Z/P1D", "retryDelay": "P1D",
        "fetch": [{ "uri": "/a.tgz" }], "disabled": 1, "container": {},
    });
    let marked = format!("\u{feff}{job}");
    assert_eq!(client.send("POST /scheduler/iso8601", &marked).await.0, 204);
    let shown = client.get("job/a").await;
    assert_eq!(shown["fetch"][0]["extract"], true);
    assert_eq!(
        (&shown["retryDelay"], &shown["disabled"]),
        (&json!("P1D"), &json!(true))
    );
    assert_eq!(shown.get("container"), None);
}

#[tokio::test]
async fn a_setting_without_its_effect_gets_a_hint() {
    let client = Client::new();
    let pid = json!({ "key": "pid", "value": "host" });
    let volume = json!({ "containerPath": "/d" });
    for (key, value, expected) in [
        ("parents", json!(["b"]), "without its schedule"),
        (
            "fetch",
            json!([{ "uri": "/a", "output_file": "/b" }]),
            "output_file",
        ),
        ("container", json!({ "type": "DOCKER" }), "no image"),
        (
            "container",
            json!({ "image": "i", "parameters": [pid] }),
            "'pid=host'",
        ),
        (
            "container",
            json!({ "image": "i", "volumes": [volume] }),
            "hostPath",
        ),
        (
            "container",
            json!({ "image": "i", "network": "BRIDGE", "networkName": "n" }),
            "USER",
        ),
    ] {
        let job = json!({ "name": "a", "command": "x", "schedule": LATER, key: value });
        let (status, body) = client.send("POST /scheduler/check", &job.to_string()).await;
        assert!(status == 200 && body.contains(expected), "{job}: {body}");
    }
    assert_eq!(client.get("jobs").await, json!([]));
}

#[tokio::test]
async fn secrets_are_shown_as_posted_or_ignored_with_a_hint() {
    let client = Client::new();
    let job = json!({
        "name": "a", "command": "x", "manual": true, "secrets": { "s": { "source": "db" } },
        "environmentVariables": [{ "name": "B", "value": "b" }, { "name": "A", "secret": "s" }],
        "container": {
            "type": "MESOS", "image": "i", "pullConfig": { "secret": "s" },
            "volumes": [{ "containerPath": "key", "secret": "s" }],
        },
    });
    client.post(&job).await;
    client.post(&client.get("jobs").await[0]).await;
    let shown = &client.get("jobs").await[0];
    for path in [
        "/secrets",
        "/environmentVariables",
        "/container/volumes",
        "/container/pullConfig",
    ] {
        assert_eq!(shown.pointer(path), job.pointer(path));
    }
    for (path, value) in [
        ("/container/type", json!("DOCKER")),
        ("/secrets/s/source", json!("vault:db")),
        ("/secrets/s", json!("db")),
        ("/secrets", json!({})),
    ] {
        let mut job = job.clone();
        *job.pointer_mut(path).unwrap() = value;
        client.post(&job).await;
        assert_eq!(client.get("job/a").await.get("secrets"), None);
        let (_, hints) = client.send("POST /scheduler/check", &job.to_string()).await;
        assert!(hints.contains("without its secrets"), "{hints}");
    }
}

#[tokio::test]
async fn keys_that_refer_to_no_secret_are_ignored() {
    let client = Client::new();
    let job = json!({
        "name": "a", "command": "x", "manual": true, "secrets": { "s": "vault:a" },
        "environmentVariables": [
            { "name": "A", "value": "a", "secret": "yes" }, { "name": "B", "secret": false },
        ],
        "container": { "image": "i", "pullConfig": "login" },
    });
    client.post(&job).await;
    let shown = client.get("job/a").await;
    let plain = json!([{ "name": "A", "value": "a" }, { "name": "B", "value": "" }]);
    assert_eq!(shown["environmentVariables"], plain);
    assert_eq!(shown.get("secrets"), None);
    let variables = json!([{ "name": "B", "secret": "undeclared" }]);
    client
        .post(&json!({ "name": "b", "command": "x", "environmentVariables": variables }))
        .await;
}

/// Three clients of one scheduler: an administrator, and two who may run and operate the jobs
/// `shop-%`.
pub(super) fn teams() -> [Client; 3] {
    use tepui_core::access::{Rights, Verb};
    let router = Client::router();
    let of = |may| {
        let jobs = vec!["shop-%".into()];
        let users = vec!["www".into()];
        let rights = Arc::new(Rights {
            may: vec![may],
            jobs,
            users,
            ..Rights::default()
        });
        let known = Identity {
            name: "shop".into(),
            rights,
            ..Identity::anonymous()
        };
        Client(router.clone().layer(axum::Extension(Caller::of(known))))
    };
    [Verb::Admin, Verb::Run, Verb::Operate].map(of)
}

#[tokio::test]
async fn a_team_sees_and_changes_only_its_own_jobs() {
    let [admin, team, oncall] = teams();
    let job = |name: &str, user: &str| {
        let schedule = LATER;
        json!({ "name": name, "command": "x", "schedule": schedule, "runAsUser": user })
    };
    admin.post(&job("bank", "root")).await;
    admin.post(&job("shop-root", "root")).await;
    team.post(&job("shop-a", "www")).await;
    let after = json!({ "name": "bank-b", "command": "x", "parents": ["shop-root"] });
    admin.post(&after).await;
    for path in [
        "jobs",
        "jobs/summary",
        "jobs/search?any=x",
        "status",
        "graph/csv",
        "graph/dot",
        "metrics",
    ] {
        let (_, text) = team.send(&format!("GET /scheduler/{path}"), "").await;
        assert!(
            text.contains("shop-a") && !text.contains("bank"),
            "{path}: {text}"
        );
    }
    let child =
        json!({ "name": "shop-b", "command": "x", "parents": ["bank"], "runAsUser": "www" });
    for (client, line, body) in [
        (&team, "GET /scheduler/job/bank", json!({})),
        (&team, "GET /scheduler/status/bank", json!({})),
        (&team, "PUT /scheduler/job/bank", json!({})),
        (&team, "DELETE /scheduler/job/bank", json!({})),
        (
            &team,
            "DELETE /scheduler/job/shop-root?force=true",
            json!({}),
        ),
        (&team, "DELETE /scheduler/task/all", json!({})),
        (&team, "POST /scheduler/iso8601", job("bank", "www")),
        (&team, "POST /scheduler/iso8601", job("shop-a", "root")),
        (&team, "POST /scheduler/dependency", child),
        (
            &team,
            "PUT /scheduler/job/shop-root?arguments=%3Bid",
            json!({}),
        ),
        (
            &oncall,
            "PUT /scheduler/job/shop-a?arguments=%3Bid",
            json!({}),
        ),
    ] {
        assert_eq!(
            client.send(line, &body.to_string()).await.0,
            403,
            "{line} {body}"
        );
    }
    assert_eq!(oncall.send("PUT /scheduler/job/shop-root", "").await.0, 204);
}

#[tokio::test]
async fn a_network_group_requires_the_permission_for_its_whole_top_level_group() {
    use tepui_core::access::{Rights, Verb};
    let router = Client::router();
    for (apps, group, wanted) in [
        ("/shop/%", "shop/eu", 204),
        ("%", "/", 204),
        ("/shop/eu/%", "/shop/eu", 403),
        ("/shop", "/shop", 403),
        ("/shop/%", "/shopping", 403),
        ("/shop/%", "/", 403),
    ] {
        let rights = Rights {
            may: vec![Verb::Run],
            apps: vec![apps.into()],
            jobs: vec!["%".into()],
            ..Rights::default()
        };
        let caller = Caller::of(Identity {
            name: "shop".into(),
            rights: Arc::new(rights),
            ..Identity::anonymous()
        });
        let client = Client(router.clone().layer(axum::Extension(caller)));
        let job = json!({
            "name": "a", "manual": true, "container": { "image": "i" }, "networkGroup": group,
        });
        let (status, text) = client
            .send("POST /scheduler/iso8601", &job.to_string())
            .await;
        assert_eq!(status, wanted, "{apps} {group}: {text}");
        assert_eq!(text.contains("networkGroup"), wanted == 403, "{text}");
    }
}

#[tokio::test]
async fn segments_are_refused_while_a_node_would_ignore_them() {
    use tepui_core::wire;
    let job = json!({
        "name": "a", "manual": true, "command": "x", "networkGroup": "/shop", "segments": ["back"],
    });
    for (oldest, wanted) in [(wire::OF_0_4, 400), (wire::VERSION, 204)] {
        let router = Client::router_beside(&Directives::default(), Some(oldest));
        let client = Client(router.layer(axum::Extension(Caller::of(Identity::open()))));
        let (status, text) = client
            .send("POST /scheduler/iso8601", &job.to_string())
            .await;
        assert_eq!(status, wanted, "{text}");
        assert_eq!(text.contains("Upgrade all"), wanted == 400, "{text}");
    }
}

#[tokio::test]
async fn a_named_volume_requires_the_permission_for_its_group_or_an_app_that_mounts_it() {
    use tepui_core::access::{Rights, Verb};
    use tepui_core::model::{AppMount, VolumeDirectory};
    let directory = VolumeDirectory {
        unplaced: vec!["/shop/data".into()],
        app_mounts: vec![AppMount {
            app: "/shop/web".into(),
            volume: "/shop/data".into(),
            read_only: true,
        }],
        ..VolumeDirectory::default()
    };
    let router = Client::router_with(&Directives {
        volumes: Some(Arc::new(directory)),
        ..Directives::default()
    });
    for (apps, name, volume, read_only, wanted) in [
        ("/shop/%", "a", "/shop/data", false, None),
        ("/shop/%", "a", "/shop/other", false, Some(400)),
        ("/bank/%", "a", "/shop/other", true, Some(403)),
        ("/shop/data", "a", "/shop/data", true, Some(403)),
        ("/shop/web", "a", "/shop/data", true, Some(403)),
        (
            "/shop/web",
            "tepui-run.shop_web.1",
            "/shop/data",
            true,
            None,
        ),
        (
            "/shop/web",
            "tepui-run.shop_web.1",
            "/shop/data",
            false,
            Some(403),
        ),
        (
            "/shop/api",
            "tepui-run.shop_api.1",
            "/shop/data",
            true,
            Some(403),
        ),
    ] {
        let rights = Rights {
            may: vec![Verb::Deploy],
            apps: vec![apps.into()],
            jobs: vec!["%".into()],
            ..Rights::default()
        };
        let caller = Caller::of(Identity {
            name: "shop".into(),
            rights: Arc::new(rights),
            ..Identity::anonymous()
        });
        let client = Client(router.clone().layer(axum::Extension(caller)));
        let mount = json!({ "volume": volume, "path": "/data", "readOnly": read_only });
        let job = json!({ "name": name, "image": "i", "volumes": [mount] }).to_string();
        for path in ["iso8601", "queue", "queue?dryRun=true"] {
            let (status, text) = client.send(&format!("POST /scheduler/{path}"), &job).await;
            let refused = (status >= 300).then_some(status);
            assert_eq!(refused, wanted, "{apps} {name} {path}: {text}");
        }
    }
}
