//! Tests that secrets stored by the masters reach the tasks that reference them, and appear nowhere
//! else.

use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, default_executor, little, task};
use crate::support::needs::{available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::{Running, tepui, until};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

const VALUE: &str = "a-value-that-nobody-may-see";
const FETCH: &str = "/security/secrets/fetch";

/// A script that prints the secret variable and file in upper case, so that the search for leaked
/// values does not match its output.
const SHOW: &str = "echo $A $(cat key) $(stat -c '%a %U' key) $(stat -fc %T key) | tr a-z A-Z";

/// Runs `tepui secret set`, and returns its warnings.
fn set(mut command: Command, name: &str, input: &[u8]) -> String {
    command.args(["secret", "set", name]).stdin(Stdio::piped());
    let mut child = (command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn())
    .unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn app() -> Value {
    json!({
        "id": "/web", "cmd": format!("{SHOW}; exec sleep 600"), "cpus": 0.1, "user": "nobody",
        "secrets": { "s": { "source": "/shop/db" } }, "env": { "A": { "secret": "s" } },
        "container": { "type": "MESOS", "volumes": [{ "containerPath": "key", "secret": "s" }] },
        "labels": { "TEPUI_RESTART_ON_SECRET_CHANGE": "true" },
        "healthChecks": [{
            "protocol": "COMMAND", "command": { "value": "test -n \"$A\" -a \"$A\" = $(cat key)" },
            "intervalSeconds": 1, "delaySeconds": 0,
        }],
    })
}

fn job() -> Value {
    json!({
        "name": "once", "manual": true, "command": SHOW, "runAsUser": "nobody",
        "secrets": { "s": { "source": "shop/db" } },
        "environmentVariables": [{ "name": "A", "secret": "s" }],
        "container": { "volumes": [{ "containerPath": "key", "secret": "s" }] },
    })
}

/// The output that [`SHOW`] is expected to print if the secret has this value.
fn shown(value: &str) -> String {
    format!("{value} {value} 400 nobody tmpfs").to_uppercase()
}

/// Waits until the app `/web` is deployed and its task has printed `value` as the value of its
/// secret. Returns that task.
fn serving(cluster: &SecureCluster, value: &str) -> Value {
    until("the app has the value", || {
        let mut app =
            (cluster.operator().get(cluster.service(), "/v2/apps/web")).json()["app"].take();
        let is_settled = app["deployments"] == json!([]) && app["tasksHealthy"] == 1;
        let output = cluster
            .run(&["logs", app["tasks"][0]["id"].as_str()?])
            .stdout;
        let has_value = String::from_utf8_lossy(&output).contains(&shown(value));
        (is_settled && has_value).then(|| app["tasks"][0].take())
    })
}

#[test]
fn apps_and_jobs_wait_for_a_secret_and_follow_it_and_nothing_reveals_it() {
    if !is_root() || !available(&["curl"]) {
        return;
    }
    let mut cluster = SecureCluster::new(None);
    let run_dir = format!("--set=agent.runtime_dir={}", cluster.path("run").display());
    let parts = ["master", "agent", "service", "cron"];
    let verbose = parts.map(|part| format!("--set={part}.logging_level=DEBUG"));
    cluster.init(&Vec::from_iter(
        verbose.iter().chain([&run_dir]).map(String::as_str),
    ));
    let service = cluster.service();
    let mut events = curl(&cluster);
    events.args([
        "-N",
        "-H",
        "Accept: text/event-stream",
        &format!("https://{service}/v2/events"),
    ]);
    events.arg("-o").arg(cluster.path("events"));
    let _events = Running::start(&mut events, &cluster.path("curl.log"));

    post_and_see_them_wait(&cluster);
    let warnings = set(cluster.command(), "shop/db", b"first\n");
    assert!(warnings.contains("newline was removed") && !warnings.contains("insecure"));
    serving(&cluster, "first");
    set(cluster.command(), "shop/db", VALUE.as_bytes());
    let task = serving(&cluster, VALUE);
    assert!(
        cluster
            .says(&["run", "--job", "once", "--yes"])
            .contains(&shown(VALUE))
    );
    cluster.hosts[0].restart_part("agent");
    until("a command in the task has the value", || {
        let output = cluster
            .run(&["exec", task["id"].as_str()?, "--", "sh", "-c", SHOW])
            .stdout;
        String::from_utf8_lossy(&output)
            .contains(&shown(VALUE))
            .then_some(())
    });
    assert_eq!(serving(&cluster, VALUE)["id"], task["id"]);

    cluster.says(&["masters", "save", cluster.path("backup").to_str().unwrap()]);
    let backup = super::unmasked(&cluster.path("backup"));
    assert!(String::from_utf8_lossy(&backup).contains("shop/db"));
    save_all_answers(&cluster, &task);
    assert!(search(cluster.directory()) > 20);
    for process in fs::read_dir("/proc").unwrap().flatten() {
        let line = fs::read(process.path().join("cmdline")).unwrap_or_default();
        assert!(!String::from_utf8_lossy(&line).contains(VALUE));
    }
    let deleted = cluster.run(&["secret", "delete", "shop/db", "--yes"]);
    assert!(
        deleted.status.success() && String::from_utf8_lossy(&deleted.stderr).contains("app /web")
    );
}

fn post_and_see_them_wait(cluster: &SecureCluster) {
    let operator = cluster.operator();
    let service = cluster.service();
    until("the scheduler warns", || {
        let answer = operator.call(
            service,
            "PUT",
            "/v2/apps/web?dryRun=true&embed=tepui",
            &app(),
        );
        answer
            .text()
            .contains("waits for the secret shop/db")
            .then_some(())
    });
    operator.post(service, "/v2/apps", &app()).expect(201);
    operator
        .post(cluster.cron(), "/scheduler/iso8601", &job())
        .expect(204);
    operator
        .call(cluster.cron(), "PUT", "/scheduler/job/once", &json!({}))
        .expect(204);
    for name in ["/web", "once"] {
        until("the reason is the secret", || {
            cluster
                .says(&["why", name])
                .contains("tepui secret set shop/db")
                .then_some(())
        });
    }
    assert!(
        cluster
            .says(&["secret", "list"])
            .contains("missing  app /web, job once")
    );
    assert_eq!(
        operator.get(cluster.master(), "/tasks").json()["tasks"],
        json!([])
    );
}

fn curl(cluster: &SecureCluster) -> Command {
    let mut curl = Command::new("curl");
    curl.args([
        "-sg",
        "--noproxy",
        "*",
        "--oauth2-bearer",
        &cluster.token,
        "--cacert",
    ]);
    curl.arg(cluster.authority_file());
    curl
}

/// Writes the answers of all routes and pages to a file in the cluster's directory.
fn save_all_answers(cluster: &SecureCluster, task: &Value) {
    let operator = cluster.operator();
    let mut urls = Vec::new();
    let mut answers = Vec::new();
    let master = cluster.master();
    let agent = cluster.agent();
    for server in [master, agent, cluster.service(), cluster.cron()] {
        let routes = operator.get(server, "/debug/routes").expect(200).json();
        for route in routes.as_array().unwrap().iter().filter_map(Value::as_str) {
            let name = if server == cluster.cron() {
                "once"
            } else {
                "web"
            };
            let parts = route.split('/').map(|part| {
                if part.contains(['{', '*']) {
                    name
                } else {
                    part
                }
            });
            urls.push(format!(
                "https://{server}{}",
                Vec::from_iter(parts).join("/")
            ));
        }
    }
    let of_task = format!(
        "tasks/{}/{}",
        framework_id(cluster),
        task["id"].as_str().unwrap()
    );
    let pages = tepui_ui::routes::all().map(|route| route.path);
    for page in pages.chain(["apps/web", "jobs/once"]) {
        let page = page.replace("tasks/*/*", &of_task);
        urls.extend(["ui", "tepui/v1"].map(|root| format!("https://{master}/{root}/{page}")));
    }
    // Give curl a time limit, because some of these responses are streams that never end.
    answers.extend(
        curl(cluster)
            .args(["-Z", "-m", "10"])
            .args(urls)
            .output()
            .unwrap()
            .stdout,
    );
    for server in [master, agent] {
        for call in ["GET_STATE", "GET_TASKS", "GET_EXECUTORS", "GET_FLAGS"] {
            answers.extend(
                operator
                    .post(server, "/api/v1", &json!({ "type": call }))
                    .expect(200)
                    .body,
            );
        }
    }
    assert!(String::from_utf8_lossy(&answers).matches("shop/db").count() > 10);
    fs::write(cluster.path("answers"), answers).unwrap();
}

fn framework_id(cluster: &SecureCluster) -> String {
    let info = cluster.operator().get(cluster.service(), "/v2/info").json();
    info["frameworkId"].as_str().unwrap().to_owned()
}

/// Fails if any file under `directory` contains the test's secret `VALUE` as plain text, hex,
/// Base64 or a list of numbers. Returns the number of files that were searched.
fn search(directory: &Path) -> usize {
    let hex: String = VALUE.bytes().map(|byte| format!("{byte:02x}")).collect();
    // The base64 form of a value depends on its offset modulo 3, so search for all three forms.
    let encoded = (0..3).map(|skip| STANDARD_NO_PAD.encode(&VALUE[skip..skip + 21]));
    let numbers = format!("{:?}", &VALUE.as_bytes()[..8]).replace(['[', ']', ' '], "");
    let forms = Vec::from_iter(encoded.chain([VALUE.into(), hex.to_uppercase(), hex, numbers]));
    let mut count = 0;
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let kind = entry.file_type().unwrap();
        let path = entry.path();
        if kind.is_dir() {
            count += search(&path);
        } else if kind.is_file() {
            let bytes = super::unmasked(&path);
            let text = String::from_utf8_lossy(&bytes);
            assert!(!forms.iter().any(|form| text.contains(form)), "{path:?}");
            count += 1;
        }
    }
    count
}

#[test]
fn only_the_host_of_a_task_gets_its_secrets_and_permissions_cover_names() {
    if !is_root() {
        return;
    }
    let mut cluster = SecureCluster::start(&[]);
    let team = cluster.principal("team", &json!({ "may": ["run"], "secrets": ["shop/%"] }));
    let team = cluster.bearer(&team);
    let master = cluster.master().to_owned();
    set(cluster.command(), "bank", VALUE.as_bytes());
    for (name, status) in [("shop/db", 200), ("bank", 403), ("shop/../bank", 400)] {
        let secret = json!({ "name": name, "value": "b25l" });
        team.post(&master, "/security/secrets/set", &secret)
            .expect(status);
    }
    team.post(
        &master,
        "/security/secrets/delete",
        &json!({ "name": "bank" }),
    )
    .expect(403);
    let list = team.get(&master, "/security/secrets").text();
    assert!(list.contains("shop/db") && !list.contains("bank"), "{list}");

    cluster
        .operator()
        .post(cluster.service(), "/v2/apps", &app())
        .expect(201);
    serving(&cluster, "one");
    launch_while_the_leader_changes(&cluster);
    let task = serving(&cluster, "one");
    let other = cluster.join("agent", &[]);
    let wanted = |name: &str| {
        json!({
            "agent_id": task["slaveId"], "framework_id": framework_id(&cluster),
            "executor_id": task["id"], "task_id": task["id"], "names": [name],
        })
    };
    let own = cluster.as_host(0);
    let values = own
        .post(&master, FETCH, &wanted("shop/db"))
        .expect(200)
        .json();
    assert_eq!(values, json!({ "shop/db": "b25l" }));
    own.post(&master, FETCH, &wanted("bank")).expect(403);
    for caller in [cluster.as_host(other), cluster.operator(), team] {
        caller.post(&master, FETCH, &wanted("shop/db")).expect(403);
    }
    cluster
        .as_host(other)
        .get(&master, "/security/secrets")
        .expect(403);
}

/// Restarts the app and runs a job without retries while the leader changes. Neither may record a
/// failure.
fn launch_while_the_leader_changes(cluster: &SecureCluster) {
    let host = &cluster.hosts[0];
    let operator = cluster.operator();
    let count = |state: &str| {
        let all = operator.get(&cluster.leader(), "/tasks").json();
        let tasks = all["tasks"].as_array().into_iter().flatten();
        tasks.filter(|task| task["state"] == state).count()
    };
    let mut job = job();
    job["retries"] = json!(0);
    (operator.post(cluster.cron(), "/scheduler/iso8601", &job)).expect(204);
    // Pause the agent, so that the launch messages stay queued in its socket while the master
    // restarts.
    let agent = Pid::from_raw(host.pid("agent").unwrap().cast_signed());
    kill(agent, Signal::SIGSTOP).unwrap();
    (operator.call(cluster.cron(), "PUT", "/scheduler/job/once", &json!({}))).expect(204);
    (operator.post(cluster.service(), "/v2/apps/web/restart", &json!({}))).expect(200);
    until("both are launched", || {
        (count("TASK_STAGING") == 2).then_some(())
    });
    host.restart_part("master");
    kill(agent, Signal::SIGCONT).unwrap();
    let job = until("the run has ended", || {
        let job = operator.get(cluster.cron(), "/scheduler/job/once").json();
        (job["successCount"] == 1 || job["errorCount"] == 1).then_some(job)
    });
    assert_eq!(job["errorCount"], 0);
    serving(cluster, "one");
    let app = operator.get(cluster.service(), "/v2/apps/web").json();
    assert_eq!(app["app"]["lastTaskFailure"], Value::Null);
    assert!(host.log("agent").contains("TASK_DROPPED"));
}

#[test]
fn an_insecure_cluster_keeps_its_secrets_for_any_framework_when_its_leader_is_lost() {
    let mut cluster = Cluster::start(3, 1);
    let first = cluster.leader();
    for (name, input) in [
        ("db/password", VALUE.as_bytes()),
        ("binary", &[0; 500 << 10]),
    ] {
        let mut command = tepui();
        command.env("TEPUI_MASTER", cluster.address((first + 1) % 3));
        assert!(set(command, name, input).contains("This cluster is insecure"));
    }
    cluster.masters[first].kill();
    let leader = cluster.until_agents();
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid())
        .unwrap()
        .unwrap();
    let info = json!({ "user": user.name, "name": "test" });
    let mut framework = Framework::subscribe(cluster.address(leader), &info);
    let user = |id: &str, reference: &Value| {
        let mut task = task(id, &format!("test ${{#A}} = {}", VALUE.len()), &little());
        let secret = json!({ "type": "REFERENCE", "reference": reference });
        let variable = json!({ "name": "A", "type": "SECRET", "secret": secret });
        task["command"]["environment"] = json!({ "variables": [variable] });
        task
    };
    let password = json!({ "name": "/db", "key": "password" });
    framework.launch(&[user("single", &password)]);
    framework.until("single", "TASK_FINISHED");
    framework.launch_group(&default_executor("group"), &[user("member", &password)]);
    framework.until("member", "TASK_FINISHED");
    for (name, why) in [
        ("binary", "use it as a file"),
        ("missing", "no such secret"),
    ] {
        framework.launch(&[user(name, &json!({ "name": name }))]);
        let failed = framework.until(name, "TASK_FAILED");
        assert!(
            failed["message"].as_str().unwrap().contains(why),
            "{failed}"
        );
    }
    assert!(search(cluster.directory()) > 10);
}
