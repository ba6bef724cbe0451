//! Tests that the sample app definitions behave as their README describes. Only the image names and
//! the address of one archive are replaced.

use super::stand_ins::HOSTS;
use super::{address, settled, stand_ins, tasks, text};
use crate::schedulers::{curl, sandbox_file};
use crate::support::cluster::Cluster;
use crate::support::needs::{apart, available, is_root};
use crate::support::{http_get, shared, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use tepui_testkit::client::Api;
use tepui_testkit::docker::Engine;
use tepui_testkit::http::Response;
use tepui_testkit::registry::Registry;

const GAME: &str = "docker-2048-created-by-api";
const JSON: &[&str] = &["Content-type: application/json"];

/// The headers that the documentation's example sends when it posts the Jenkins app.
const HTTPIE: &[&str] = &[
    "Accept: application/json",
    "Accept-Encoding: gzip, deflate",
    "Content-Type: application/json; charset=utf-8",
    "User-Agent: HTTPie/0.8.0",
];

struct Samples<'a> {
    site: &'a Cluster,
    api: &'a Api,
    directory: PathBuf,
    replacements: Vec<(&'static str, String)>,
}

#[test]
fn the_documents_apps_do_what_they_say() {
    if let Some(directory) = shared("seeds") {
        with_engine(
            "the_documents_apps_do_what_they_say",
            directory,
            |samples| {
                samples.send("POST", "", "basic-0", JSON).expect(201);
                samples.invalid();
                samples.shell_loop();
                samples.pages();
                samples.output("basic-0", "Hello Marathon");
            },
        );
    }
}

/// Runs the same steps as the test of the samples, but with definitions from this repository.
#[test]
fn apps_in_docker_are_checked_replaced_and_constrained() {
    let mappings = json!([{ "containerPort": 80 }]);
    let docker =
        json!({ "image": "alexwhen/docker-2048", "network": "BRIDGE", "portMappings": mappings });
    let game = json!({ "id": GAME, "cpus": 0.1, "mem": 32, "container": { "docker": docker } });
    let checks = json!([{ "protocol": "HTTP", "intervalSeconds": 1, "maxConsecutiveFailures": 2 }]);
    let line = "while echo $$: hello marathon; do sleep 0.1; done";
    let directory = tempfile::tempdir().unwrap();
    for (name, app) in [
        ("registry-invalid", json!({ "id": "/tools/nothing" })),
        (
            "hello-marathon",
            json!({ "id": "hello-marathon", "cmd": line }),
        ),
        ("docker-2048-by-api", game),
        (
            "docker-2048-health-check",
            json!({ "healthChecks": checks }),
        ),
        (
            "docker-2048-constraint",
            json!({ "constraints": [["hostname", "LIKE", HOSTS[1]]] }),
        ),
    ] {
        let file = directory.path().join(format!("marathon-app-{name}.json"));
        fs::write(file, app.to_string()).unwrap();
    }
    let test = "apps_in_docker_are_checked_replaced_and_constrained";
    with_engine(test, directory.path().to_owned(), |samples| {
        samples.invalid();
        samples.shell_loop();
    });
}

/// Runs a test of sample apps with a real Docker engine: first the steps in `first`, and then tests
/// of a health check and a constraint. `directory` contains the definitions of the apps.
fn with_engine(test: &str, directory: PathBuf, first: fn(&Samples<'_>)) {
    let programs = [
        "dockerd",
        "docker-registry",
        "umoci",
        "skopeo",
        "busybox",
        "curl",
    ];
    let addresses = HOSTS.map(|host| format!("ip address add {host}/32 dev lo"));
    if !is_root() || !available(&programs) || !apart(module_path!(), test, &addresses.join("\n")) {
        return;
    }
    let registry = Registry::start();
    let engine = Engine::start(true).unwrap();
    let mut site = Cluster::start(1, 0);
    let mut replacements = stand_ins::images(&registry, site.directory());
    let archive = "http://get.dataman.io/packages/jenkins-on-mesos.tgz";
    replacements.push((archive, stand_ins::jenkins(site.directory())));
    let path = format!(
        "{}:/usr/sbin:/usr/bin:/sbin:/bin",
        site.directory().display()
    );
    let variables = format!(
        "--executor_environment_variables={}",
        json!({ "PATH": path })
    );
    let socket = format!("--docker_socket={}", engine.socket());
    for host in HOSTS {
        let name = format!("--hostname={host}");
        site.add_agent(&[&socket, &variables, &name, "--host_path_volumes=/"]);
    }
    let service = site.service(&[]);
    let samples = Samples {
        site: &site,
        api: &service.api,
        directory,
        replacements,
    };
    first(&samples);
    service.api.delete("/v2/groups").expect(200);
    samples.health_check();
    samples.constraint();
    service.api.delete("/v2/groups?force=true").expect(200);
    until("the engine has no container", || engine.is_empty());
}

impl Samples<'_> {
    /// Sends the sample app `name` to the API, like `curl -H HEADER -d @FILE -X METHOD
    /// http://HOST:PORT/v2/apps/ID`.
    fn send(&self, method: &str, id: &str, name: &str, headers: &[&str]) -> Response {
        let name = format!("marathon-app-{name}.json");
        let mut content = fs::read_to_string(self.directory.join(&name)).unwrap();
        for (theirs, ours) in &self.replacements {
            content = content.replace(theirs, ours);
        }
        let file = self.site.path(name);
        fs::write(&file, content).unwrap();
        let data = format!("@{}", file.display());
        let mut arguments: Vec<&str> = headers.iter().flat_map(|line| ["-H", line]).collect();
        arguments.extend(["-d", &data, "-X", method]);
        curl(
            self.api,
            &arguments,
            format!("/v2/apps/{id}").trim_end_matches('/'),
        )
    }

    fn scale(&self, id: &str, instances: usize) -> Value {
        self.api
            .put(
                &format!("/v2/apps/{id}"),
                &json!({ "instances": instances }),
            )
            .expect(200);
        settled(self.api, id, instances)
    }

    /// Waits until the one task of an app has written `line` twice.
    fn output(&self, id: &str, line: &str) {
        let app = settled(self.api, id, 1);
        until(&format!("{id} writes lines"), || {
            let stdout = sandbox_file(self.site, text(&tasks(&app)[0]["id"]), "stdout");
            (stdout.matches(line).count() >= 2).then_some(())
        });
    }

    fn invalid(&self) {
        let error = self
            .send("POST", "", "registry-invalid", JSON)
            .expect(422)
            .json();
        let reason = text(&error["details"][0]["errors"][0]);
        assert!(reason.starts_with("AppDefinition must either contain one of 'cmd' or 'args'"));
        self.api.get("/v2/groups/tools").expect(404);
    }

    fn shell_loop(&self) {
        let id = "hello-marathon";
        let app = self.send("POST", "", id, JSON).expect(201).json();
        assert!(app["deployments"][0]["id"].is_string() && app["version"].is_string());
        self.output(id, ": hello marathon");
        self.scale(id, 2);
        self.scale(id, 0);
        self.api.delete(&format!("/v2/apps/{id}")).expect(200);
        self.api.get(&format!("/v2/apps/{id}")).expect(404);
    }

    fn pages(&self) {
        self.send("POST", "", "docker-2048", JSON).expect(201);
        self.send("POST", "", "hello-world", JSON).expect(201);
        self.send("POST", "", "jenkins", HTTPIE).expect(201);
        let reply = self.send("POST", "", "chronos", JSON).expect(201).json();
        let documented = fs::read(self.directory.join("marathon-app-chronos.reply.json")).unwrap();
        assert_same_shape(&reply, &serde_json::from_slice(&documented).unwrap(), "");

        assert_pages(&settled(self.api, "docker-2048", 1), "2048");
        assert_pages(
            &settled(self.api, "chronos", 2),
            "--master zk://10.23.85.233:2181",
        );
        let jenkins = settled(self.api, "jenkins", 1);
        assert_pages(
            &jenkins,
            &format!("Jenkins at http://{}", address(&tasks(&jenkins)[0])),
        );
        assert_eq!(jenkins["ports"], json!([10119]));
        settled(self.api, "hello-001", 1);
        assert_pages(&self.scale("hello-001", 3), "My hostname is ");
    }

    fn health_check(&self) {
        let app = self
            .send("POST", "", "docker-2048-by-api", JSON)
            .expect(201)
            .json();
        assert_eq!(app["id"], format!("/{GAME}"));
        let old = settled(self.api, GAME, 1);
        assert_pages(&old, "2048");
        let answer = self
            .send("PUT", GAME, "docker-2048-health-check", JSON)
            .expect(200)
            .json();
        assert!(answer["deploymentId"].is_string() && answer["version"].is_string());
        let new = settled(self.api, GAME, 1);
        assert_ne!(tasks(&new)[0]["id"], tasks(&old)[0]["id"]);
        assert_eq!(new["tasksHealthy"], 1);
        assert_eq!(self.api.get("/v2/apps").header("x-total-count"), Some("1"));

        // Shorten the interval, because three checks at the sample's interval would take half a
        // minute.
        let mut checks = new["healthChecks"].clone();
        checks[0]["intervalSeconds"] = json!(0.5);
        let path = format!("/v2/apps/{GAME}");
        self.api
            .put(&path, &json!({ "healthChecks": checks }))
            .expect(200);
        let sick = tasks(&settled(self.api, GAME, 1))[0].clone();
        http_get(&address(&sick), "/cgi-bin/break");
        self.api.until(&path, "the task is killed", |answer| {
            answer["app"]["lastTaskFailure"]["taskId"] == sick["id"]
        });
        assert_pages(&settled(self.api, GAME, 1), "2048");
    }

    fn constraint(&self) {
        self.send("PUT", GAME, "docker-2048-constraint", JSON)
            .expect(200);
        settled(self.api, GAME, 1);
        let app = self.scale(GAME, 4);
        assert!(
            tasks(&app).iter().all(|task| task["host"] == HOSTS[1]),
            "{app}"
        );
        // This signal also stops the agent's tasks.
        self.site.agents[1].signal(Signal::SIGUSR1);
        let path = format!("/v2/apps/{GAME}?embed=tepui");
        self.api
            .until(&path, "the app names the constraint", |answer| {
                let why = answer["app"]["tepui"]["why"].as_str().unwrap_or_default();
                tasks(&answer["app"]).is_empty() && why.contains("hostname:LIKE:10.23.85.234")
            });
    }
}

fn assert_pages(app: &Value, expected: &str) {
    for task in tasks(app) {
        let page = until(&format!("{task} serves a page"), || {
            http_get(&address(task), "/")
        });
        let page = String::from_utf8(page).unwrap();
        assert!(page.contains(expected), "{task}: {page}");
    }
}

/// Asserts that every key of `documented` is also in `reply`, with a value of the same type.
fn assert_same_shape(reply: &Value, documented: &Value, path: &str) {
    let kind = std::mem::discriminant;
    assert_eq!(kind(reply), kind(documented), "{path}");
    for (key, value) in documented.as_object().into_iter().flatten() {
        let found = reply.get(key).unwrap_or_else(|| panic!("no {path}/{key}"));
        assert_same_shape(found, value, &format!("{path}/{key}"));
    }
    if let Some(first) = documented.get(0) {
        assert_same_shape(&reply[0], first, &format!("{path}(0)"));
    }
}
