//! Tests what `tepui run` asks of a scheduler, and that previews say what happens.

use super::pages::{file, run, says};
use crate::support::cluster::{Cluster, free_address};
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use tepui_testkit::client::Api;
use tepui_testkit::node::Node;

const PLAN: &str = "/tepui/v1/plan";
const APPLY: &str = "/tepui/v1/apply";

/// What happens to the next apply.
enum Fault {
    /// The scheduler gets it, but the master gets no answer.
    LostAnswer,
    /// Another user scales `/web` to 5 just before.
    Overtaken,
}

#[derive(Default)]
struct Traffic {
    paths: Vec<String>,
    fault: Option<Fault>,
}

/// A scheduler that the master reaches through a relay.
struct Relayed {
    node: Node,
    traffic: Arc<Mutex<Traffic>>,
}

impl Relayed {
    /// `list` is the list of the API that this kind of scheduler serves.
    fn start(site: &Cluster, kind: &str, list: &str) -> Relayed {
        let address = free_address();
        let (host, _) = address.split_once(':').unwrap();
        let listener = TcpListener::bind((host, 0)).unwrap();
        let flag = format!("--advertise_port={}", listener.local_addr().unwrap().port());
        let traffic = Arc::new(Mutex::new(Traffic::default()));
        let shared = Arc::clone(&traffic);
        let scheduler = address.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let traffic = Arc::clone(&shared);
                let scheduler = scheduler.clone();
                thread::spawn(move || relay(client, &scheduler, &traffic));
            }
        });
        let node = site.instance(kind, &address, None, &[&flag]);
        let list = format!("/tepui/v1/{list}");
        (site.masters[0].api).until(&list, "the scheduler is found", |_| true);
        Relayed { node, traffic }
    }

    /// The paths of the calls since the last use of this method.
    fn calls(&self) -> Vec<String> {
        std::mem::take(&mut self.traffic.lock().unwrap().paths)
    }

    fn suffer(&self, fault: Fault) {
        self.traffic.lock().unwrap().fault = Some(fault);
    }
}

/// Passes on one request. A master opens a connection for each.
fn relay(mut client: TcpStream, scheduler: &str, traffic: &Mutex<Traffic>) -> io::Result<()> {
    let mut request = BufReader::new(client.try_clone()?);
    let mut line = String::new();
    request.read_line(&mut line)?;
    let path = line.split([' ', '?']).nth(1).unwrap_or_default();
    let fault = {
        let mut traffic = traffic.lock().unwrap();
        traffic.paths.push(path.to_owned());
        traffic.fault.take_if(|_| path == APPLY)
    };
    if matches!(fault, Some(Fault::Overtaken)) {
        let scaled = json!({ "instances": 5 });
        (Api(scheduler.to_owned()).put("/v2/apps/web?force=true", &scaled)).expect(200);
    }
    let mut answer = TcpStream::connect(scheduler)?;
    let mut upstream = answer.try_clone()?;
    upstream.write_all(line.as_bytes())?;
    thread::spawn(move || io::copy(&mut request, &mut upstream));
    if matches!(fault, Some(Fault::LostAnswer)) {
        answer.read_exact(&mut [0])?;
    } else {
        io::copy(&mut answer, &mut client)?;
    }
    client.shutdown(Shutdown::Both)
}

fn app(id: &str) -> Value {
    json!({ "id": id, "cmd": "sleep 600", "cpus": 0.1, "mem": 32, "instances": 0 })
}

fn job(name: &str) -> Value {
    json!({ "name": name, "command": "true", "manual": true })
}

#[test]
fn a_file_of_any_number_of_apps_takes_one_plan_and_one_apply() {
    let site = Cluster::start(1, 0);
    let apps = Relayed::start(&site, "service", "apps");
    // Without an agent, the network changes nothing on this machine.
    let enable = ["network", "enable", "--tunnel=vxlan", "--no-wait", "--yes"];
    site.says(0, &enable);
    let deploy = |path: &str| {
        apps.calls();
        let out = says(&site, &["run", path, "--yes", "--no-wait", "--json"]);
        (out.lines().count(), apps.calls())
    };
    for count in [1, 20] {
        // The second round changes the apps of the first.
        for mem in [32, 64] {
            let of_marathon = (0..count).map(|index| {
                let mut app = app(&format!("long-{count}-{index}"));
                app["mem"] = json!(mem);
                app
            });
            let (lines, calls) = deploy(&file(&site, &of_marathon.collect()));
            assert_eq!((lines, calls), (count, vec![PLAN.into(), APPLY.into()]));
        }
        let path = site.path("apps.yaml");
        let short = (0..count).map(|index| {
            format!("---\nid: short-{count}-{index}\nimage: web:1\nport: 80\nhealth: /\n")
        });
        std::fs::write(&path, String::from_iter(short)).unwrap();
        assert_eq!(deploy(path.to_str().unwrap()).1, [PLAN, APPLY]);

        let services = (0..count).map(|index| format!("  s{index}: {{image: web}}\n"));
        let project = format!("name: p{count}\nservices:\n{}", String::from_iter(services));
        std::fs::write(&path, project).unwrap();
        assert_eq!(deploy(path.to_str().unwrap()).1, [PLAN, APPLY]);
    }
}

#[test]
fn a_compose_file_is_compared_with_the_running_project_by_its_plan() {
    let site = Cluster::start(1, 0);
    let apps = Relayed::start(&site, "service", "apps");
    let enable = ["network", "enable", "--tunnel=vxlan", "--no-wait", "--yes"];
    site.says(0, &enable);
    let path = site.path("compose.yaml");
    let project = "name: p\nservices:\n  web:\n    image: web:${WEB_TAG:-0}\n";
    std::fs::write(&path, project).unwrap();
    let words = [
        "run",
        path.to_str().unwrap(),
        "--yes",
        "--force",
        "--no-wait",
    ];
    let deploy = |variables: &str| {
        std::fs::write(site.path(".env"), variables).unwrap();
        apps.calls();
        let (code, _, errors) = run(&site, &words);
        (code, errors, apps.calls())
    };
    for variables in ["WEB_TAG=1", "WEB_TAG=2"] {
        let (code, errors, calls) = deploy(variables);
        assert_eq!(code, 0, "{errors}");
        assert_eq!(calls, [PLAN, APPLY]);
    }
    let (code, errors, calls) = deploy("");
    assert!(code == 1 && errors.contains("--unset WEB_TAG"), "{errors}");
    assert_eq!(calls, [PLAN]);
}

#[test]
fn a_second_definition_of_an_app_is_deployed_after_the_first() {
    let site = Cluster::start(1, 0);
    let apps = Relayed::start(&site, "service", "apps");
    let mut larger = app("web");
    larger["mem"] = json!(64);
    let path = file(&site, &json!([app("web"), app("db"), larger]));
    says(&site, &["run", &path, "--yes"]);
    let api = &apps.node.api;
    let versions = api.get("/v2/apps/web/versions").json();
    assert_eq!(versions["versions"].as_array().unwrap().len(), 2);
    let mem = api.get("/v2/apps/web").json()["app"]["mem"].as_f64();
    assert_eq!(mem, Some(64.0));
}

#[test]
fn apps_and_jobs_are_both_planned_before_either_is_applied() {
    let site = Cluster::start(1, 0);
    let apps = Relayed::start(&site, "service", "apps");
    let jobs = Relayed::start(&site, "cron", "jobs");
    says(&site, &["run", &file(&site, &job("old"))]);
    let all = json!([app("a"), job("new"), app("b"), job("old")]);
    let path = file(&site, &all);
    let deploy = |flag: &str| {
        apps.calls();
        jobs.calls();
        run(&site, &["run", &path, "--no-wait", flag])
    };
    let (code, _, errors) = deploy("--only-new");
    assert!(code == 1 && errors.contains("old exists"), "{errors}");
    assert_eq!([apps.calls(), jobs.calls()], [[PLAN], [PLAN]]);
    // There is no terminal for the one question.
    assert_eq!(deploy("--json").0, 5);
    apps.node.api.get("/v2/apps/a").expect(404);

    let (code, out, errors) = deploy("--yes");
    assert_eq!((code, out.lines().count()), (0, 4), "{out}{errors}");
    assert_eq!([apps.calls(), jobs.calls()], [[PLAN, APPLY]; 2]);
}

#[test]
fn an_apply_survives_a_lost_answer_and_a_stale_plan() {
    let site = Cluster::start(1, 0);
    let apps = Relayed::start(&site, "service", "apps");
    apps.suffer(Fault::LostAnswer);
    let out = says(&site, &["run", &file(&site, &app("web")), "--no-wait"]);
    assert!(out.contains("web was already applied"), "{out}");
    assert!(apps.calls().ends_with(&[APPLY.into(), APPLY.into()]));
    let versions = apps.node.api.get("/v2/apps/web/versions").json();
    assert_eq!(versions["versions"].as_array().unwrap().len(), 1);

    apps.suffer(Fault::Overtaken);
    let words = ["scale", "web", "2", "--yes", "--force", "--no-wait"];
    let (code, out, errors) = run(&site, &words);
    assert!(
        errors.contains("Would scale app /web from 5 to 2"),
        "{errors}"
    );
    assert_eq!(code, 0, "{errors}");
    assert_eq!(out, "Scaled app /web from 5 to 2 instances.\n");
}

#[test]
fn a_drain_does_not_fit_beside_a_volume_whose_app_was_never_ready() {
    let site = Cluster::start(1, 2);
    let service = site.service(&["--mesos_role=services"]);
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let db = json!({
        "id": "db", "cmd": "sleep 600", "cpus": 0.1, "mem": 32, "volumes": ["10MiB:data"],
        "health": { "cmd": "false" },
    });
    says(&site, &["run", &file(&site, &db), "--no-wait"]);
    let shown = service.api.until("/v2/apps/db", "it runs", |shown| {
        shown["app"]["tasksRunning"] == 1
    });
    let agent = shown["app"]["tasks"][0]["slaveId"].as_str().unwrap();
    let (code, out, _) = run(&site, &["drain", agent, "--dry-run", "--must-fit"]);
    assert!(
        out.contains("cannot move") && !out.contains("Fits"),
        "{out}"
    );
    assert_eq!(code, 8);
}
