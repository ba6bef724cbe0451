//! Runs, as tasks on an agent, the apps and jobs that new users of Marathon and Chronos typically
//! try first. Their programs are replaced by small stand-ins that respond in the same way.

mod chronos;
mod images;
mod marathon;
mod place;

use super::installed::{Registry, run};
use super::{Host, sandboxes};
use crate::support::framework::Framework;
use crate::support::needs::{apart, available, is_root};
use crate::support::{Running, free_ports, http_get, shared, until};
use chronos::Job;
use marathon::App;
use place::Place;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tepui_testkit::docker::Engine;

const RESOURCES: &str = "cpus:32;mem:32768;disk:32768;ports:[31000-31999]";

/// How to tell that an app's task is working.
#[derive(Clone, Copy)]
enum Shows {
    /// The task serves a page with this text on its host port.
    Page(&'static str),
    /// The task's output has two lines with this text.
    Lines(&'static str),
}

const APPS: [(&str, Shows); 9] = [
    ("basic-0", Shows::Lines("Hello Marathon")),
    ("hello-marathon", Shows::Lines(": hello marathon")),
    ("docker-2048", Shows::Page("2048")),
    ("docker-2048-by-api", Shows::Page("2048")),
    ("docker-2048-health-check", Shows::Page("2048")),
    ("docker-2048-constraint", Shows::Page("2048")),
    ("hello-world", Shows::Page("My hostname is ")),
    ("chronos", Shows::Page("--master zk://10.23.85.233:2181")),
    ("jenkins", Shows::Page("http://127.0.0.1:31")),
];

/// The sample jobs, each with the expected end of its output.
const JOBS: [(&str, &str); 4] = [
    ("hello-form", "Hello Chronos\n"),
    ("script-now", "Mission complete\n"),
    ("script-repeating", "Mission complete\n"),
    ("docker", "Mission complete\n"),
];

/// The scheduled time of each job's run, in ms since 1970.
const DUE: u64 = 1_463_907_041_000;

/// A task of an application.
struct Instance {
    task_id: String,
    ports: Vec<u16>,
    shows: Shows,
}

#[test]
fn definitions_that_users_post_first_run() {
    let programs = [
        "dockerd",
        "docker-registry",
        "umoci",
        "skopeo",
        "busybox",
        "curl",
    ];
    let name = "definitions_that_users_post_first_run";
    let is_possible = |_: &_| is_root() && available(&programs) && apart(module_path!(), name, "");
    let Some(samples) = shared("seeds").filter(is_possible) else {
        return;
    };
    let read = |name: String| fs::read_to_string(samples.join(name)).unwrap();
    let registry = Registry::start();
    images::push(&registry, &samples);
    let directory = tempfile::tempdir().unwrap();
    let files = FileServer::start(directory.path());
    let engine = Engine::start(true).unwrap();
    let host = start_agent(&engine, directory.path());
    let mut framework = host.framework(true);
    let offer = framework.offer();
    let mut place = Place::of(&offer);

    let mut tasks = Vec::new();
    let mut instances = Vec::new();
    for (name, shows) in APPS {
        let mut app = App::read(&read(format!("marathon-app-{name}.json"))).unwrap();
        app.set_image(|image| images::in_registry(&registry, image));
        app.set_uris(|uri| files.address(uri));
        for number in 0..app.instances {
            let task_id = format!("{name}.{number}");
            let (task, ports) = app.task(&task_id, &mut place);
            tasks.push(task);
            instances.push(Instance {
                task_id,
                ports,
                shows,
            });
        }
    }
    let mut runs = Vec::new();
    for (name, output) in JOBS {
        let mut job = Job::read(&read(format!("chronos-job-{name}.json")));
        job.set_image(|image| images::in_registry(&registry, image));
        job.set_uris(|path| path.replace("/usr/local/mesos/chronos", samples.to_str().unwrap()));
        tasks.push(job.task(DUE, 0, &place));
        runs.push((job.task_id(DUE, 0), output));
    }
    let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": tasks } });
    framework.accept(&offer, &json!([launch]));

    instances
        .iter()
        .for_each(|instance| works(&host, &mut framework, instance));
    for (task_id, output) in runs {
        framework.until(&task_id, "TASK_FINISHED");
        let stdout = output_of(&host, &task_id);
        assert!(stdout.ends_with(output), "{task_id}: {stdout}");
    }
    for Instance { task_id, .. } in &instances {
        framework.call("KILL", json!({ "task_id": { "value": task_id } }));
    }
    for Instance { task_id, .. } in &instances {
        framework.until(task_id, "TASK_KILLED");
    }
    host.nothing_runs();
    until("the engine has no container", || engine.is_empty());
}

#[test]
fn an_application_without_a_program_is_refused() {
    let Some(samples) = shared("seeds") else {
        return;
    };
    let text = fs::read_to_string(samples.join("marathon-app-registry-invalid.json")).unwrap();
    let why = App::read(&text).unwrap_err();
    assert!(why.starts_with("AppDefinition must either contain one of 'cmd' or 'args'"));
}

/// An agent that finds the stand-in for `java` before any other.
fn start_agent(engine: &Engine, programs: &Path) -> Host {
    let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", programs.display());
    let variables = json!({ "PATH": path });
    Host::with_resources(
        RESOURCES,
        &[
            &format!("--docker_socket={}", engine.socket()),
            &format!("--executor_environment_variables={variables}"),
        ],
    )
}

/// Waits until a task of an application shows that it works.
fn works(host: &Host, framework: &mut Framework, instance: &Instance) {
    let Instance {
        task_id,
        ports,
        shows,
    } = instance;
    let running = framework.until(task_id, "TASK_RUNNING");
    match shows {
        Shows::Page(expected) => {
            let address = format!("127.0.0.1:{}", ports[0]);
            let page = until(&format!("{task_id} serves a page"), || {
                http_get(&address, "/")
            });
            let page = String::from_utf8(page).unwrap();
            assert!(page.contains(expected), "{task_id}: {page}");
        }
        Shows::Lines(expected) => until(&format!("{task_id} writes lines"), || {
            let stdout = output_of(host, task_id);
            (stdout.matches(expected).count() >= 2).then_some(())
        }),
    }
    if task_id.starts_with("docker-2048-health-check") && running["healthy"] != true {
        let healthy: Value = framework.until(task_id, "TASK_RUNNING");
        assert_eq!(healthy["healthy"], true, "{healthy}");
    }
}

fn output_of(host: &Host, task_id: &str) -> String {
    let within = format!("/executors/{task_id}/runs/");
    let mut found = sandboxes(&host.path("agent")).into_iter();
    let sandbox = found.rfind(|path| path.to_str().unwrap().contains(&within));
    let path = sandbox.map(|sandbox| sandbox.join("stdout"));
    path.and_then(|path| fs::read_to_string(path).ok())
        .unwrap_or_default()
}

/// Stands in for the server that hosts the Jenkins archive, and for `java`.
struct FileServer {
    _process: Running,
    port: u16,
}

/// A fake `java` that takes Jenkins' arguments, and serves a single page.
const JAVA: &str = r#"#!/bin/sh
test "$1 $2 $3" = "-Xmx300m -jar jenkins.war" && test -e jenkins.war || exit 9
echo "$JENKINS_URL in $JENKINS_HOME" > index.html
exec busybox httpd -f -p "${4#--httpPort=}" -h .
"#;

impl FileServer {
    fn start(directory: &Path) -> FileServer {
        let files: PathBuf = directory.join("files");
        fs::create_dir_all(files.join("jenkins-on-mesos")).unwrap();
        fs::write(files.join("jenkins-on-mesos/jenkins.war"), "").unwrap();
        let archive = directory.join("files/jenkins-on-mesos.tgz");
        let archive = archive.to_str().unwrap();
        let of = files.to_str().unwrap();
        run("tar", &["-czf", archive, "-C", of, "jenkins-on-mesos"]);
        let java = directory.join("java");
        fs::write(&java, JAVA).unwrap();
        run(
            "chmod",
            &["755", java.to_str().unwrap(), directory.to_str().unwrap()],
        );
        let port = free_ports(1)[0];
        let mut server = Command::new("busybox");
        server.args(["httpd", "-f", "-p", &format!("127.0.0.1:{port}"), "-h", of]);
        let process = Running::start(server.stdin(Stdio::null()), &directory.join("server.log"));
        until("the files are served", || {
            http_get(&format!("127.0.0.1:{port}"), "/jenkins-on-mesos.tgz")
        });
        FileServer {
            _process: process,
            port,
        }
    }

    /// Maps a URI from a definition to the address of its stand-in file.
    fn address(&self, uri: &str) -> String {
        let name = uri.rsplit('/').next().unwrap_or_default();
        format!("http://127.0.0.1:{}/{name}", self.port)
    }
}
