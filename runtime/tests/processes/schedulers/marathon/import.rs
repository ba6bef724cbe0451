//! Tests `tepui import`, which copies definitions from Marathon.

use super::settled;
use crate::support::cluster::Cluster;
use crate::support::tepui;
use serde_json::{Value, json};

/// The answer to `GET /v2/groups`, with apps in the forms of three versions of Marathon.
const GROUPS: &str = r#"{
  "id": "/", "version": "2016-05-22T08:27:11.469Z", "pods": [{"id": "/pod"}], "dependencies": [],
  "apps": [
    {"id": "/v0-13", "cmd": "", "args": null, "user": null, "instances": 0, "executor": "",
     "uris": ["/a.tgz"], "storeUrls": [], "ports": [10001], "acceptedResourceRoles": null,
     "container": {"type": "DOCKER", "volumes": [], "docker": {"image": "i", "network": "BRIDGE",
       "portMappings": [{"containerPort": 80, "hostPort": 0, "servicePort": 10001}]}},
     "healthChecks": [{"protocol": "TCP", "path": "/", "portIndex": 0, "ignoreHttp1xx": false}],
     "version": "2016-05-22T08:27:11.469Z"},
    {"id": "/secret", "cmd": "x", "secrets": {"s": {"source": ""}}}
  ],
  "groups": [
    {"id": "/empty", "apps": [], "groups": []},
    {"id": "/v1-4", "dependencies": ["/v1-9"], "apps": [
      {"id": "/v1-4/web", "cmd": "sleep 600", "instances": 2, "cpus": 0.1, "uris": [], "fetch": [],
       "ports": [10002], "portDefinitions": [{"port": 10002, "protocol": "tcp", "labels": {}}],
       "ipAddress": null, "residency": null, "secrets": {}, "container": null,
       "unreachableStrategy": {"inactiveAfterSeconds": 300, "expungeAfterSeconds": 600}}]},
    {"id": "/v1-9", "enforceRole": false, "apps": [
      {"id": "/v1-9/db", "cmd": "sleep 600", "instances": 1, "cpus": 0.1, "role": "slave_public",
       "networks": [{"mode": "host"}], "portDefinitions": [{"port": 10003, "name": "default"}]}]}
  ]
}"#;

const REFUSED: [&str; 4] = [
    "app /secret refused secrets/s/source: the name of a secret",
    "pod /pod refused",
    "job broken refused",
    "job orphan refused its parent 'broken' does not exist here",
];

fn jobs() -> Value {
    let job = |name, key: &str, value| json!({ "name": name, "command": "true", key: value });
    json!([
        job("a-child", "parents", json!(["nightly"])),
        job(
            "nightly",
            "schedule",
            json!("R/2099-01-01T00:00:00.000Z/P1D")
        ),
        job("broken", "schedule", json!("tomorrow")),
        job("orphan", "parents", json!(["broken"])),
    ])
}

/// Runs `tepui import` with these flags. Returns its exit code and its output lines, with each run
/// of whitespace reduced to one space.
fn import(flags: &[&str]) -> (Option<i32>, Vec<String>) {
    let output = tepui().arg("import").args(flags).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let row = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    (output.status.code(), text.lines().map(row).collect())
}

#[track_caller]
fn assert_rows(rows: &[String], starts: &[&str]) {
    for start in starts {
        assert!(
            rows.iter().any(|row| row.starts_with(start)),
            "{start}: {rows:#?}"
        );
    }
}

#[test]
fn definitions_are_checked_imported_suspended_and_resumed() {
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let cron = site.cron(&[]);
    let file = |flag: &str, content: &str| {
        std::fs::write(site.path(flag), content).unwrap();
        format!("--{flag}={}", site.path(flag).display())
    };
    let flags = [
        file("marathon", GROUPS),
        file("chronos", &jobs().to_string()),
        format!("--to_service=http://{}", service.api.0),
        format!("--to_cron=http://{}", cron.api.0),
    ];
    let flags = flags.each_ref().map(String::as_str);
    let with = |flag| import(&[&flags[..], &[flag]].concat());

    let (code, rows) = with("--dry_run");
    assert_eq!(code, Some(1), "{rows:#?}");
    assert_rows(&rows, &REFUSED);
    assert_rows(
        &rows,
        &[
            "app /v0-13 to create",
            "7 to create, 0 to resume, 0 unchanged, 4 refused",
        ],
    );
    assert_eq!(service.api.get("/v2/groups").json()["groups"], json!([]));
    assert_eq!(cron.api.get("/scheduler/jobs").json(), json!([]));

    let (_, rows) = with("--suspended");
    assert_rows(&rows, &REFUSED);
    assert_rows(
        &rows,
        &["app /v1-4/web created suspended; 2 instances", "7 created"],
    );
    assert_eq!(
        settled(&service.api, "v1-4/web", 0)["ports"],
        json!([10002])
    );
    assert_eq!(
        service.api.get("/v2/groups/v1-4").json()["dependencies"],
        json!(["/v1-9"])
    );
    assert_eq!(
        cron.api.get("/scheduler/job/nightly").json()["disabled"],
        true
    );

    let (_, rows) = with("--resume");
    assert_rows(&rows, &["0 created, 4 resumed, 3 unchanged, 4 refused"]);
    let web = settled(&service.api, "v1-4/web", 2);
    let db = settled(&service.api, "v1-9/db", 1);
    assert!(web["tasks"][0]["stagedAt"].as_str() >= db["tasks"][0]["startedAt"].as_str());
    assert_eq!(
        cron.api.get("/scheduler/job/nightly").json()["disabled"],
        false
    );

    // Now import from servers instead of files, using each scheduler as its own source.
    let marathon = format!("--marathon=http://{}", service.api.0);
    let chronos = format!("--chronos=http://{}/", cron.api.0);
    let (code, rows) = import(&[&marathon, &chronos, flags[2], flags[3]]);
    assert_eq!(code, Some(0), "{rows:#?}");
    assert_rows(&rows, &["0 created, 0 resumed, 7 unchanged, 0 refused"]);
}

#[test]
fn taken_service_ports_and_refused_dependencies_keep_an_app_out() {
    let site = Cluster::start(1, 0);
    let service = site.service(&[]);
    let app = |id: &str, key: &str, value: Value| json!({ "id": id, "cmd": "x", key: value });
    let own = app("/own", "ports", json!([10000]));
    service.api.post("/v2/apps", &own).expect(201);
    let apps = json!({ "apps": [
        app("/blog/db", "portDefinitions", json!([{ "port": 10000 }])),
        app("/cache", "dependencies", json!(["/blog"])),
        app("/api", "dependencies", json!(["/cache"])),
        app("/other", "dependencies", json!(["/own"])),
    ]});
    let file = site.path("apps.json");
    std::fs::write(&file, apps.to_string()).unwrap();
    let from = format!("--marathon={}", file.display());
    let (_, rows) = import(&[&from, &format!("--to_service=http://{}", service.api.0)]);
    assert_rows(
        &rows,
        &[
            "app /blog/db refused /own has the service port 10000 here",
            "app /cache refused it depends on /blog/db",
            "app /api refused it depends on /cache",
            "app /other created",
        ],
    );
}

#[test]
fn resuming_takes_the_latest_definitions_and_names_skipped_runs() {
    let site = Cluster::start(1, 0);
    let service = site.service(&[]);
    let cron = site.cron(&[]);
    let with = |flag: &str, app: Value, start: &str| {
        let job = |name, start| {
            let schedule = format!("R1/{start}/P1D");
            json!({ "name": name, "command": "true", "schedule": schedule })
        };
        let jobs = json!([job("a b", start), job("later", "2099-01-01T00:00Z")]);
        let apps_file = site.path("apps");
        let jobs_file = site.path("jobs");
        std::fs::write(&apps_file, json!({ "apps": [app] }).to_string()).unwrap();
        std::fs::write(&jobs_file, jobs.to_string()).unwrap();
        let (code, rows) = import(&[
            &format!("--marathon={}", apps_file.display()),
            &format!("--chronos={}", jobs_file.display()),
            &format!("--to_service=http://{}", service.api.0),
            &format!("--to_cron=http://{}", cron.api.0),
            flag,
        ]);
        assert_eq!(code, Some(0), "{rows:#?}");
        rows
    };
    let old = json!({ "id": "/web", "cmd": "old", "env": { "OLD": "1" } });
    with("--suspended", old, "2019-01-01T00:00Z");
    settled(&service.api, "web", 0);
    let new = json!({ "id": "/web", "cmd": "new", "instances": 2 });
    let rows = with("--resume", new, "2020-01-01T00:00Z");
    let overdue = "job a b resumed R1/2020-01-01T00:00Z/P1D; \
                   was due at 2020-01-01T00:00:00.000Z: tepui run --job 'a b'";
    assert_rows(&rows, &[overdue, "0 created, 3 resumed"]);
    assert_eq!(rows.concat().matches("was due").count(), 1, "{rows:#?}");
    let app = &service.api.get("/v2/apps/web").json()["app"];
    assert_eq!(
        [&app["cmd"], &app["env"], &app["instances"]],
        [&json!("new"), &json!({}), &json!(2)]
    );
}

#[test]
fn a_refused_resume_starts_the_definition_here() {
    let site = Cluster::start(1, 0);
    let service = site.service(&["--mesos_role=store"]);
    let with = |flag: &str, path: &str, mem: u32| {
        let volume = json!({ "containerPath": path, "mode": "RW", "persistent": { "size": 8 } });
        let apps = json!({ "apps": [
            { "id": "/db", "cmd": "x", "mem": mem,
              "container": { "type": "MESOS", "volumes": [volume] },
              "residency": { "taskLostBehavior": "RELAUNCH_AFTER_TIMEOUT" } },
            { "id": "/port", "cmd": "old", "ports": [10000], "instances": 2 },
            { "id": "/secret", "cmd": "old", "instances": 3,
              "secrets": { "s": { "source": "" } } },
            { "id": "/web", "cmd": "x", "dependencies": ["/db", "/port", "/secret"] },
        ]});
        let file = site.path("apps.json");
        std::fs::write(&file, apps.to_string()).unwrap();
        let from = format!("--marathon={}", file.display());
        let to = format!("--to_service=http://{}", service.api.0);
        import(&[&from, &to, flag])
    };
    let create = |id: &str, port: u16| {
        let app = json!({ "id": id, "cmd": "mended", "ports": [port], "instances": 0 });
        service.api.post("/v2/apps", &app).expect(201);
    };
    create("own", 10000);
    create("port", 10500);
    create("secret", 10501);
    let (code, rows) = with("--suspended", "data", 32);
    assert_eq!(code, Some(0), "{rows:#?}");
    let rewritten = "app /db created suspended; 1 instance in Marathon; its volumes start empty: \
                     copy the data; taskLostBehavior is WAIT_FOREVER here";
    assert_rows(&rows, &[rewritten]);
    let counts = [("db", 1), ("port", 2), ("secret", 3), ("web", 1)];
    let before = counts.map(|(id, _)| settled(&service.api, id, 0));
    settled(&service.api, "own", 0);

    let (code, rows) = with("--resume", "other", 64);
    assert_eq!(code, Some(0), "{rows:#?}");
    assert_rows(
        &rows,
        &[
            "app /db resumed kept the definition here: container/volumes: Persistent volumes",
            "app /port resumed kept the definition here: /own has the service port 10000",
            "app /secret resumed kept the definition here: secrets/s/source:",
            "app /web resumed 1 instance",
        ],
    );
    for ((id, count), before) in counts.into_iter().zip(before) {
        let app = &service.api.get(&format!("/v2/apps/{id}")).json()["app"];
        assert_eq!(app["instances"], count);
        for key in ["cmd", "mem", "ports", "container", "residency"] {
            assert_eq!(app[key], before[key], "{id}: {key}");
        }
    }
    // There is no agent, so the deployment stays in progress. All apps must be in one deployment,
    // because dependencies order their start only within a deployment.
    let deployments = service.api.get("/v2/deployments").json();
    let affected = deployments[0]["affectedApps"].as_array().unwrap();
    assert_eq!(affected.len(), counts.len(), "{deployments}");
}
