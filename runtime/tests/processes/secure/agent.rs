//! The agent of a secure cluster: what executors, tasks and restricted principals may do there.

use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::framework::Framework;
use crate::support::needs::available;
use crate::support::puppet::{self, Puppet, TOKEN, command_task, executor_task, operator_call};
use crate::support::secure::SecureCluster;
use crate::support::{tepui, until};
use serde_json::{Value, json};
use std::fs;
use std::sync::mpsc::TryRecvError;
use tepui_security::api;
use tepui_testkit::identity::Identity;

const EXECUTOR: &str = "/api/v1/executor";

fn launch(id: &Value, command: &Value) -> Value {
    let part = json!({ "container_id": id, "command": command });
    operator_call("LAUNCH_CONTAINER", part)
}

fn about(kind: &str, id: &Value) -> Value {
    operator_call(kind, json!({ "container_id": id }))
}

#[test]
fn a_task_has_only_the_permissions_of_its_own_executor() {
    if !available(&["curl"]) {
        return;
    }
    let cluster = SecureCluster::start(&["--set=agent.executor_reregistration_timeout=15secs"]);
    let mut framework = puppet::framework(&cluster, "web");
    let [own, other, plain] = [
        executor_task("own"),
        executor_task("other"),
        command_task("plain"),
    ]
    .map(|task| Puppet::launch(&cluster, &mut framework, task));
    puppet::speaks_only_for_itself(&own, &other);
    other.subscribe(TOKEN);
    for proof in ["", TOKEN] {
        assert_eq!(own.post(EXECUTOR, &own.message(), proof), 202);
        assert_eq!(own.post(EXECUTOR, &other.message(), proof), 403);
        assert_eq!(
            own.post("/api/v1", &json!({ "type": "GET_STATE" }), proof),
            403
        );
        for address in [cluster.agent(), cluster.master()] {
            for scheme in ["http", "https"] {
                assert_eq!(
                    own.status(&format!("{proof} {scheme}://{address}/state")),
                    401
                );
            }
        }
    }
    nests_only_in_its_own_container(&own, &other);

    // Neither a command task nor another program on the host may use the executor API.
    for call in [own.message(), plain.call("SUBSCRIBE", json!({}))] {
        assert_eq!(plain.post(EXECUTOR, &call, ""), 401);
        Identity::default()
            .post(cluster.agent(), EXECUTOR, &call)
            .expect(401);
    }
    let token = own.run("echo $MESOS_EXECUTOR_AUTHENTICATION_TOKEN");
    let send = |token: &str| {
        let client = Identity::default().bearer(token);
        client
            .post(cluster.agent(), EXECUTOR, &own.message())
            .status
    };
    assert_eq!(send(&token), 202);
    assert_eq!(send(&token[..token.len() - 4]), 401);
    let audit = cluster.operator().get(cluster.agent(), "/security/audit");
    assert!(audit.text().contains("/own may not speak for executor"));

    cluster.hosts[0].restart_part("agent");
    own.subscribe(TOKEN);
    other.subscribe("");
    let kill = about("KILL_CONTAINER", &json!({ "value": own.container_id }));
    until("the agent kills the executor", || {
        (cluster
            .operator()
            .post(cluster.agent(), "/api/v1", &kill)
            .status
            == 200)
            .then_some(())
    });
    until("the token has ended with its container", || {
        (send(&token) == 401).then_some(())
    });
}

fn nests_only_in_its_own_container(own: &Puppet, other: &Puppet) {
    let id = own.nested("n");
    let command = json!({ "value": "echo nested > file" });
    let status = |call: &Value| own.post("/api/v1", call, "");
    assert_eq!(
        status(&launch(&id, &command)),
        200,
        "{}",
        own.run("cat body")
    );
    assert_eq!(status(&about("WAIT_NESTED_CONTAINER", &id)), 200);
    assert_eq!(own.run("cat containers/n/file"), "nested");
    assert_eq!(status(&about("REMOVE_NESTED_CONTAINER", &id)), 200);
    for call in [
        launch(&other.nested("n"), &command),
        launch(&json!({ "value": "standalone" }), &command),
        launch(&id, &json!({ "value": "true", "user": "daemon" })),
        launch(&id, &json!({ "value": "true", "user": "" })),
        launch(
            &id,
            &json!({ "value": "true", "uris": [{ "value": "/etc/hosts" }] }),
        ),
        about("KILL_CONTAINER", &json!({ "value": other.container_id })),
        about("ATTACH_CONTAINER_OUTPUT", &other.nested("n")),
    ] {
        assert_eq!(status(&call), 403, "{call}");
    }
}

#[test]
fn an_executor_keeps_its_stream_when_its_cluster_becomes_secure() {
    if !available(&["curl"]) {
        return;
    }
    let cluster = Cluster::pair(&[], &[]);
    let plain = Identity::default();
    let master = cluster.master();
    let agent = cluster.agent();
    let info = json!({ "user": "root", "name": "f", "failover_timeout": 600.0 });
    let mut framework = Framework::subscribe(master, &info);
    framework.launch(&[executor_task("own"), executor_task("other")]);
    let state = || plain.get(agent, "/state").json();
    let [own, other] = ["own", "other"].map(|name| Puppet::find(name, state));
    assert_eq!(own.run("echo $MESOS_EXECUTOR_AUTHENTICATION_TOKEN"), "");
    own.subscribe("");
    let stolen = Exchange::call(agent, EXECUTOR, &other.call("SUBSCRIBE", json!({})));
    assert_eq!(stolen.status, 200);
    let stolen = stolen.events(Exchange::event);

    let enabled = plain.post(master, api::ENABLE, &json!({})).expect(200);
    let token = enabled.json()["token"].as_str().unwrap().to_owned();
    let post = |path: &str, body: Value| {
        until(path, || {
            let file = cluster.masters[0].work_dir.join("security/authority.crt");
            let operator = Identity::tls(&fs::read_to_string(file).ok()?, None).unwrap();
            let answer = operator.bearer(&token).post(master, path, &body);
            (answer.status == 200).then_some(answer)
        })
    };
    let join = post(api::TOKENS, json!({ "purpose": "agent" })).json();
    let mut command = tepui();
    command.args([
        "security",
        "join",
        master,
        join["token"].as_str().unwrap(),
        "--ip=127.0.0.1",
    ]);
    command
        .arg("--security_dir")
        .arg(cluster.agents[0].work_dir.join("security"));
    let joined = command.output().unwrap();
    assert!(joined.status.success(), "{joined:?}");
    post(api::ENFORCE, json!({ "force": true }));
    until("the stream that another program has opened is cut", || {
        (stolen.try_recv() == Err(TryRecvError::Disconnected)).then_some(())
    });
    assert_eq!(own.post(EXECUTOR, &own.message(), ""), 202);
    assert_eq!(own.post(EXECUTOR, &other.message(), ""), 403);
    assert!(!own.sandbox.join("ended").exists());
}

/// Starts the app `/shop/web`, and a task of another framework whose id imitates that of an app in
/// `/shop`.
fn shop_and_bank(cluster: &SecureCluster) -> (Puppet, Puppet, Framework) {
    let line = &command_task("")["command"]["value"];
    let app = json!({ "id": "/shop/web", "cmd": line, "cpus": 0.1, "mem": 32, "user": "nobody" });
    let operator = cluster.operator();
    operator
        .post(cluster.service(), "/v2/apps", &app)
        .expect(201);
    let shop = Puppet::find("shop_web", || {
        operator.get(cluster.agent(), "/state").json()
    });
    let mut framework = puppet::framework(cluster, "bank");
    let bank = Puppet::launch(cluster, &mut framework, command_task("shop_vault.1"));
    (shop, bank, framework)
}

#[test]
fn a_principal_views_and_enters_only_its_own_tasks() {
    let cluster = SecureCluster::start(&[]);
    let (shop, bank, mut framework) = shop_and_bank(&cluster);
    let permissions = json!({ "may": ["view"], "apps": ["/shop/%"] });
    let viewer = cluster.bearer(&cluster.principal("viewer", &permissions));
    let agent = cluster.agent();
    let pages = [
        "/state",
        "/slave(1)/state.json",
        "/containers",
        "/monitor/statistics",
    ];
    let pages = pages.into_iter().chain(["/files/debug"]);
    let calls = ["GET_STATE", "GET_TASKS", "GET_EXECUTORS", "GET_CONTAINERS"];
    let calls = calls.map(|kind| viewer.post(agent, "/api/v1", &json!({ "type": kind })));
    for answer in pages.map(|path| viewer.get(agent, path)).chain(calls) {
        let text = answer.expect(200).text();
        assert!(text.contains(&shop.name), "{text}");
        for hidden in [&bank.name, &bank.framework_id, "\"flags\""] {
            assert!(!text.contains(hidden), "{hidden} in {text}");
        }
    }
    for path in [
        "/flags",
        "/debug/invariants",
        "/files/read?path=/slave/log&offset=0",
    ] {
        viewer.get(agent, path).expect(403);
    }
    for kind in [
        "GET_FLAGS",
        "SET_LOGGING_LEVEL",
        "PRUNE_IMAGES",
        "MARK_RESOURCE_PROVIDER_GONE",
    ] {
        viewer
            .post(agent, "/api/v1", &json!({ "type": kind }))
            .expect(403);
    }
    viewer.post(agent, EXECUTOR, &shop.message()).expect(403);
    reads_only_its_own_files(agent, &viewer, &shop, &bank);
    enters_only_its_own_tasks(&cluster, &viewer, &shop, &bank);

    // Check that the sandbox of a finished task is found only by a caller with permission on its
    // role. Then rename the sandbox, so that the agent has no record of it.
    framework.call("KILL", json!({ "task_id": { "value": bank.name } }));
    framework.until(&bank.name, "TASK_KILLED");
    let permissions = json!({ "may": ["view"], "roles": ["bank"] });
    let banker = cluster.bearer(&cluster.principal("banker", &permissions));
    let finds = |who: &Identity| {
        who.get(agent, "/sandboxes?name=vault")
            .text()
            .contains("vault")
    };
    until("the ended task is found", || finds(&banker).then_some(()));
    assert!(!finds(&viewer));
    let [moved, unknown] = ["moved", "unknown"].map(|name| bank.sandbox.with_file_name(name));
    fs::rename(&bank.sandbox, &moved).unwrap();
    fs::create_dir(&unknown).unwrap();
    let statuses = [moved, unknown].map(|directory| {
        let path = format!("/files/browse?path={}", directory.display());
        [&viewer, &banker, &cluster.operator()].map(|who| who.get(agent, &path).status)
    });
    assert_eq!(statuses, [[403, 200, 200], [403, 403, 200]]);
}

fn reads_only_its_own_files(agent: &str, viewer: &Identity, shop: &Puppet, bank: &Puppet) {
    for (task, status) in [(shop, 200), (bank, 403)] {
        task.run("echo private > file");
        let absolute = task.sandbox.display().to_string();
        let short = &absolute[absolute.find("/frameworks/").unwrap()..];
        for directory in [
            &absolute,
            short,
            &absolute[absolute.find("slaves/").unwrap()..],
            &short.replace(&task.container_id, "latest"),
            &format!("{}/.", short.replace('/', "//")),
        ] {
            for route in ["browse", "browse.json"] {
                viewer
                    .get(agent, &format!("/files/{route}?path={directory}"))
                    .expect(status);
            }
            for route in ["read", "download"] {
                for name in ["file", "stdout"] {
                    let path = format!("/files/{route}?path={directory}/{name}&offset=0");
                    viewer.get(agent, &path).expect(status);
                }
            }
            let file = json!({ "path": format!("{directory}/file"), "offset": 0 });
            let calls = [
                ("LIST_FILES", json!({ "path": directory })),
                ("READ_FILE", file),
            ];
            for (kind, part) in calls {
                viewer
                    .post(agent, "/api/v1", &operator_call(kind, part))
                    .expect(status);
            }
        }
    }
    let bank = bank.sandbox.to_str().unwrap();
    let other = format!(
        "../../../../..{}",
        bank.split_once("/frameworks").unwrap().1
    );
    shop.run(&format!("ln -s {other} link"));
    assert!(shop.sandbox.join("link/file").exists());
    for rest in ["link/file", "link/stdout", &format!("{other}/file")] {
        let path = format!("/files/download?path={}/{rest}", shop.sandbox.display());
        viewer.get(agent, &path).expect(404);
    }
}

fn enters_only_its_own_tasks(
    cluster: &SecureCluster,
    viewer: &Identity,
    shop: &Puppet,
    bank: &Puppet,
) {
    let permissions = |user: &str| json!({ "may": ["run"], "apps": ["/shop/%"], "users": [user] });
    let runner = cluster.principal("runner", &permissions("nobody"));
    let stranger = cluster.principal("stranger", &permissions("daemon"));
    let exec = |token: &str, flags: &[&str]| {
        let mut command = cluster.command();
        command.env("TEPUI_TOKEN", token).arg("exec").args(flags);
        let output = command
            .args([&shop.name, "--", "echo", "inside"])
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    until("the program runs", || {
        (exec(&runner, &[]) == "inside\n").then_some(())
    });
    // Running a program as another user requires permission for both that user and the task's own
    // user, because the task's environment contains its secrets.
    for token in [&runner, &stranger] {
        let refused = exec(token, &["--user=daemon"]);
        assert!(
            refused.contains("may not launch_nested_container_sessions"),
            "{refused}"
        );
    }
    acts_only_on_its_own_containers(cluster, [viewer, &cluster.bearer(&runner)], shop, bank);
}

fn acts_only_on_its_own_containers(
    cluster: &SecureCluster,
    [viewer, runner]: [&Identity; 2],
    shop: &Puppet,
    bank: &Puppet,
) {
    let status = |who: &Identity, call: &Value| who.post(cluster.agent(), "/api/v1", call).status;
    let command = json!({ "value": "true" });
    let of_operator = json!({ "value": "sleep 1000", "user": "daemon" });
    assert_eq!(
        status(
            &cluster.operator(),
            &launch(&shop.nested("n"), &of_operator)
        ),
        200
    );
    assert_eq!(status(viewer, &launch(&shop.nested("m"), &command)), 403);
    assert_eq!(
        status(viewer, &about("KILL_NESTED_CONTAINER", &shop.nested("n"))),
        403
    );
    for call in [
        launch(&bank.nested("n"), &command),
        launch(
            &json!({ "value": "deeper", "parent": shop.nested("n") }),
            &command,
        ),
        launch(
            &json!({ "value": "standalone" }),
            &json!({ "value": "true", "user": "nobody" }),
        ),
        about("KILL_CONTAINER", &json!({ "value": bank.container_id })),
        about("REMOVE_CONTAINER", &json!({ "value": shop.container_id })),
        about("WAIT_NESTED_CONTAINER", &bank.nested("n")),
        about(
            "ATTACH_CONTAINER_OUTPUT",
            &json!({ "value": bank.container_id }),
        ),
    ] {
        assert_eq!(status(runner, &call), 403, "{call}");
    }
    let part = json!({ "type": "CONTAINER_ID", "container_id": shop.nested("n") });
    let record = operator_call("ATTACH_CONTAINER_INPUT", part).to_string();
    let headers = [
        ("Content-Type", "application/recordio"),
        ("Message-Content-Type", "application/json"),
    ];
    let body = format!("{}\n{record}", record.len());
    runner
        .send(
            cluster.agent(),
            "POST",
            "/api/v1",
            &headers,
            body.as_bytes(),
        )
        .expect(403);
    assert_eq!(
        status(runner, &about("KILL_NESTED_CONTAINER", &shop.nested("n"))),
        200
    );
}
