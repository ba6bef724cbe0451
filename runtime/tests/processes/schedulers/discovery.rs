//! `tepui haproxy` and `tepui dns` in front of an app, during a rolling update and while processes
//! die.

use crate::support::cluster::{Cluster, leader_of};
use crate::support::needs::{apart, available};
use crate::support::secure::SecureCluster;
use crate::support::{Running, free_ports, kill_processes_with, processes_with, tepui, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tepui_testkit::client::Api;
use tepui_testkit::http::Response;

const INSTANCES: usize = 20;
const CLIENTS: usize = 4;
/// Twice the default of `--task_drain_time`.
const DELAY: Duration = Duration::from_secs(2);

/// Answers with its version and its port after 30 ms. SIGTERM ends it at once, so a request fails
/// if the instance is killed before it was removed from HAProxy.
const SERVER: &str = r#"
import _socket, _thread, os, sys, time
def serve(client):
    try:
        if client.recv(4096):
            time.sleep(0.03)
            client.sendall(f"HTTP/1.0 200 OK\r\n\r\n{sys.argv[1]} {port}".encode())
    except OSError:
        pass
    client.close()
port = int(os.environ["PORT"])
listener = _socket.socket()
listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 1)
listener.bind(("", port))
listener.listen(64)
while True:
    _thread.start_new_thread(serve, (_socket.socket(fileno=listener._accept()[0]),))
"#;

fn app(version: &str, service_port: u16) -> Value {
    json!({
        "id": "/shop/web", "instances": INSTANCES, "cpus": 0.1, "mem": 64,
        "args": ["/usr/bin/python3", "-IS", "-c", SERVER, version],
        "portDefinitions": [{ "port": service_port, "name": "http" }],
        "healthChecks": [{ "protocol": "HTTP", "intervalSeconds": 1, "timeoutSeconds": 20 }],
        "upgradeStrategy": { "minimumHealthCapacity": 1, "maximumOverCapacity": 0.35 },
    })
}

/// One request: when it began and ended, and its answer.
type Timed = (Instant, Instant, Response);

/// Clients that send sequential requests. They use POST, which HAProxy does not retry once an
/// instance has received it.
struct Load {
    exchanges: Arc<Mutex<Vec<Timed>>>,
    is_over: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
}

impl Load {
    fn start(proxy: &Api) -> Load {
        let exchanges = Arc::new(Mutex::new(vec![]));
        let is_over = Arc::new(AtomicBool::new(false));
        let client = |_| {
            let proxy = proxy.clone();
            let exchanges = exchanges.clone();
            let is_over = is_over.clone();
            std::thread::spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    let start = Instant::now();
                    let reply = proxy.send("POST", "/", &[], "");
                    exchanges
                        .lock()
                        .unwrap()
                        .push((start, Instant::now(), reply));
                }
            })
        };
        Load {
            clients: (0..CLIENTS).map(client).collect(),
            exchanges,
            is_over,
        }
    }

    /// Waits until `count` different instances of this version have answered from now on.
    fn until_served_by(&self, version: &str, count: usize) {
        let before = self.exchanges.lock().unwrap().len();
        until(&format!("{count} instances of {version} answer"), || {
            let exchanges = self.exchanges.lock().unwrap();
            let bodies = exchanges[before..].iter().map(|(_, _, reply)| &reply.body);
            let found: BTreeSet<_> = bodies
                .filter(|body| body.starts_with(version.as_bytes()))
                .collect();
            (found.len() >= count).then_some(())
        });
    }

    fn finish(mut self) -> Vec<Timed> {
        self.is_over.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            client.join().unwrap();
        }
        std::mem::take(&mut self.exchanges.lock().unwrap())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

fn start_dns(site: &Cluster, source: &str, port: u16) -> Running {
    let mut command = tepui();
    command.args(["dns", "--ip=127.0.0.1", source, &format!("--port={port}")]);
    Running::start(&mut command, &site.path(format!("dns-{port}.log")))
}

fn start_haproxy(site: &Cluster, source: &str, health_port: u16) -> Running {
    let mut command = tepui();
    command.args(["haproxy", "--group=*", "--ip=127.0.0.1", source]);
    command.arg(format!("--health_port={health_port}"));
    command.arg("--output").arg(site.path("haproxy.cfg"));
    Running::start(&mut command, &site.path("haproxy.log"))
}

/// Kills the first agent with all its tasks, as the failure of its host would. Returns its id.
fn kill_agent(site: &mut Cluster, tasks: &Value) -> Value {
    let mut agent = site.agents.remove(0);
    let state = agent.api.get("/state").json();
    let work_dir = format!("{}/", state["flags"]["work_dir"].as_str().unwrap());
    let tasks = tasks["tasks"].as_array().unwrap().iter();
    let ports: Vec<u16> = tasks
        .filter(|task| task["slaveId"] == state["id"])
        .map(|task| task["ports"][0].as_u64().unwrap() as u16)
        .collect();
    assert!(!ports.is_empty());
    agent.kill();
    // Wait for the processes to exit. On a busy machine, a killed process's socket keeps accepting
    // connections until the kernel schedules the process again.
    until("the agent's instances have ended", || {
        let processes = processes_with(&work_dir);
        kill_processes_with(work_dir.as_ref());
        let is_closed = |port: &u16| TcpStream::connect(("127.0.0.1", *port)).is_err();
        (processes.is_empty() && ports.iter().all(is_closed)).then_some(())
    });
    state["id"].clone()
}

/// Marks the agent gone. Otherwise the masters would wait several minutes for it to return.
fn mark_gone(site: &Cluster, agent_id: &Value) {
    let gone = json!({ "type": "MARK_AGENT_GONE",
                       "mark_agent_gone": { "agent_id": { "value": agent_id } } });
    until("the agent is marked as gone", || {
        let reply = site.masters[site.leader()].api.post("/api/v1", &gone);
        (reply.status == 200).then_some(())
    });
}

/// Waits until the name server lists exactly the ports of these tasks.
fn until_named(dns_port: u16, tasks: &[Value]) {
    let expected: BTreeSet<String> = tasks
        .iter()
        .map(|one| one["ports"][0].to_string())
        .collect();
    until("DNS lists the instances", || {
        let mut dig = Command::new("dig");
        dig.args(["@127.0.0.1", "+short", "-p", &dns_port.to_string()]);
        let output = dig.args(["_web-shop._tcp.marathon.mesos", "SRV"]).output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        let ports = text.lines().filter_map(|line| line.split(' ').nth(2));
        (ports.map(str::to_owned).collect::<BTreeSet<_>>() == expected).then_some(())
    });
}

/// Starts the rolling update, and delays HAProxy's reload for longer than the drain time of the
/// first tasks.
fn upgrade_with_late_reload(api: &Api, haproxy: &Running, app: &Value) {
    api.until("/v2/balancers", "HAProxy is registered", |all| {
        all["balancers"][0].is_object()
    });
    haproxy.signal(Signal::SIGSTOP);
    api.put("/v2/apps/shop/web", app).expect(200);
    api.until("/v2/balancers", "a kill waits for HAProxy", |all| {
        all["balancers"][0]["unconfirmedTasks"].as_u64() > Some(0)
    });
    std::thread::sleep(DELAY);
    haproxy.signal(Signal::SIGCONT);
}

#[test]
fn an_upgrade_under_load_loses_no_request_while_leaders_and_an_agent_die() {
    // Also look in `/usr/sbin`, because Debian installs HAProxy there, outside of the `PATH` of
    // ordinary users.
    let has_haproxy = Path::new("/usr/sbin/haproxy").exists() || available(&["haproxy"]);
    if !has_haproxy || !available(&["/usr/bin/python3"]) {
        return;
    }
    let mut site = Cluster::start(3, 3);
    let mut instances = vec![site.service(&[]), site.service(&[])];
    let [service_port, health_port, dns_port, masters_dns_port] = free_ports(4)[..] else {
        unreachable!("four ports were requested");
    };
    let events = format!("--marathon={},{}", instances[0].api.0, instances[1].api.0);
    let haproxy = start_haproxy(&site, &events, health_port);
    let _dns = start_dns(&site, &events, dns_port);
    let _masters_dns = start_dns(&site, &site.master_flag(), masters_dns_port);
    let leader = leader_of(&instances);
    let api = instances[1 - leader].api.clone();
    let is_done = |deployments: &Value| *deployments == json!([]);
    api.post("/v2/apps", &app("v1", service_port)).expect(201);
    api.until("/v2/deployments", "the service is deployed", is_done);
    let proxy = Api(format!("127.0.0.1:{service_port}"));
    until("HAProxy serves", || {
        (proxy.get("/").status == 200).then_some(())
    });
    let load = Load::start(&proxy);
    load.until_served_by("v1", INSTANCES);

    upgrade_with_late_reload(&api, &haproxy, &app("v2", service_port));
    load.until_served_by("v2", 1);
    assert!(!is_done(&api.get("/v2/deployments").json()));
    let tasks = api.get("/v2/tasks").json();
    instances[leader].kill();
    let dying_from = Instant::now();
    let agent_id = kill_agent(&mut site, &tasks);
    let dying_until = Instant::now();
    let leading_master = site.leader();
    site.masters[leading_master].kill();
    mark_gone(&site, &agent_id);
    api.until("/v2/deployments", "the upgrade is complete", is_done);
    load.until_served_by("v2", INSTANCES);

    let exchanges = load.finish();
    let failed: Vec<_> = exchanges
        .iter()
        .filter(|(_, _, reply)| reply.status != 200)
        .collect();
    println!("{} requests, {} failed", exchanges.len(), failed.len());
    for (start, end, reply) in failed {
        let was_in_flight = *start <= dying_until && dying_from <= *end;
        assert!(
            was_in_flight,
            "{start:?} is not in {dying_from:?}..{dying_until:?}: {reply:?}"
        );
    }
    if available(&["dig"]) {
        let is_whole = |all: &Value| all["tasks"].as_array().unwrap().len() == INSTANCES;
        let all = api.until("/v2/tasks", "only the new tasks are left", is_whole);
        for port in [dns_port, masters_dns_port] {
            until_named(port, all["tasks"].as_array().unwrap());
        }
    }
}

#[test]
fn a_standalone_load_balancer_exposes_only_the_group_that_it_is_given() {
    let site = Cluster::with_masters(1, &[]);
    let service = site.service(&[]);
    let definition = |id: &str, port: u16, labels: Value| {
        json!({
            "id": id, "cmd": "true", "instances": 0, "labels": labels,
            "portDefinitions": [{ "port": port }],
        })
    };
    let web = definition("/web", 10_001, json!({ "HAPROXY_GROUP": "external" }));
    for app in [web, definition("/db", 10_002, json!({}))] {
        service.api.post("/v2/apps", &app).expect(201);
    }
    let print = |flags: &[&str]| {
        let mut command = tepui();
        command.args(["haproxy", "--once", "--marathon", &service.api.0]);
        command.args(flags).output().unwrap()
    };
    let refused = print(&[]);
    assert!(!refused.status.success() && refused.stdout.is_empty());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--group='*'"));
    for (flag, expected) in [
        ("--group=external", [true, false]),
        ("--group=*", [true, true]),
    ] {
        let text = String::from_utf8(print(&[flag]).stdout).unwrap();
        let exposed = [":10001", ":10002"].map(|port| text.contains(port));
        assert_eq!(exposed, expected, "{text}");
    }
}

#[test]
fn the_name_server_forwards_no_query_of_a_public_address() {
    let name = "the_name_server_forwards_no_query_of_a_public_address";
    let setup = "ip address add 10.0.0.1 dev lo; ip address add 192.0.2.1 dev lo";
    if !available(&["dig"]) || !apart(module_path!(), name, setup) {
        return;
    }
    let site = Cluster::with_masters(1, &[]);
    let start = |flags: [&str; 2], log: &str| {
        let mut command = tepui();
        command.args(["dns", "--ip=127.0.0.1", &site.master_flag()]);
        Running::start(command.args(flags), &site.path(log))
    };
    let _resolver = start(["--port=54", "--domain=example"], "resolver.log");
    let _server = start(["--port=53", "--resolvers=127.0.0.1:54"], "server.log");
    let ask = |client: &str| {
        let mut dig = Command::new("dig");
        dig.args(["-b", client, "@127.0.0.1", "leader.example"]);
        String::from_utf8(dig.output().unwrap().stdout).unwrap()
    };
    until("a private client gets an answer", || {
        ask("10.0.0.1").contains("status: NOERROR").then_some(())
    });
    let answer = ask("192.0.2.1");
    assert!(answer.contains("status: REFUSED"), "{answer}");
}

#[test]
fn a_scheduler_that_was_started_with_flags_takes_no_viewer_for_a_load_balancer() {
    let cluster = SecureCluster::start(&[]);
    let port = free_ports(1)[0];
    let mut command = tepui();
    command.args(["service", "--framework_name=other"]);
    command.arg(format!("--master={}", cluster.master()));
    command.arg(format!("--http_port={port}"));
    command.arg("--security_dir");
    command.arg(cluster.hosts[0].path("security"));
    let _scheduler = Running::start(&mut command, &cluster.path("other.log"));
    let address = format!("127.0.0.1:{port}");
    let [balancer, viewer] = ["balance", "view"].map(|verb| {
        let rights = json!({ "may": [verb], "roles": ["%"], "apps": ["%"], "jobs": ["%"] });
        cluster.bearer(&cluster.principal(verb, &rights))
    });
    for client in [&balancer, &viewer] {
        until("the scheduler accepts the token", || {
            (client.get(&address, "/v2/apps").status == 200).then_some(())
        });
    }
    let report = json!({ "name": "edge" });
    (balancer.post(&address, "/v2/balancers", &report)).expect(204);
    viewer.post(&address, "/v2/balancers", &report).expect(403);
}
