//! Tests the cluster network and a managed load balancer on three hosts, each of which is a network
//! namespace. The steps share one cluster, because starting it takes most of the time.

use crate::support::needs::{apart, available, is_root};
use crate::support::{processes_with, until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;
use std::time::Duration;
use tepui_testkit::support::mesh::{self, Instance, Mesh, TIMEOUT, fetch};

/// No definition declares this port, except to check health or to map it.
const PORT: u16 = 5432;

/// The time limit for an attempt that may fail.
const ATTEMPT: Duration = Duration::from_millis(300);

/// The host of the clients and of the load balancer. It runs only an agent.
const CLIENT_HOST: usize = 1;

#[test]
fn apps_on_three_hosts_reach_each_other_by_name() {
    let name = "apps_on_three_hosts_reach_each_other_by_name";
    if is_root()
        && mesh::is_supported()
        && available(&["busybox", "haproxy"])
        && apart(module_path!(), name, "")
    {
        Mesh::run(3, all_steps);
    }
}

#[test]
fn a_disabled_network_stays_until_its_last_container_has_ended() {
    let name = "a_disabled_network_stays_until_its_last_container_has_ended";
    if is_root() && mesh::is_supported() && apart(module_path!(), name, "") {
        Mesh::run(1, |mesh| disable_and_enable(mesh));
    }
}

fn disable_and_enable(mesh: &Mesh) {
    let namespace = mesh.cluster.builder.network.as_ref().unwrap().node(0);
    let has_device = || {
        let show = || {
            Command::new("ip")
                .args(["link", "show", "tepui-net"])
                .output()
        };
        namespace.enter(show).unwrap().status.success()
    };
    let host = &mesh.cluster.hosts[0];
    create_job(mesh, "exec sleep 600");
    until("the job runs", || {
        let log = host.log("agent");
        log.contains(":backup: is TASK_RUNNING").then_some(())
    });
    let membership = host.path("agent/meta/network-membership.json");
    assert!(membership.exists());
    mesh.call("DELETE", "/v2/network", &json!({}));
    until("the agent has the new assignment", || {
        (!membership.exists()).then_some(())
    });
    assert!(has_device());
    assert_eq!(name_servers(mesh, 0).len(), 1);

    let operator = mesh.cluster.operator();
    let path = "/v1/scheduler/task/kill/backup";
    let killed = operator.send(mesh.cluster.cron(), "DELETE", path, &[], b"");
    killed.expect(204);
    until("nothing is left of the network", || {
        (!has_device() && name_servers(mesh, 0).is_empty()).then_some(())
    });

    mesh.enable();
    mesh.deploy(&[mesh.app("/again", 0, "exec sleep 600")]);
    let again = only(mesh, "/again");
    assert!(again.resolve("again", TIMEOUT).unwrap().is_some());
}

fn all_steps(mesh: &mut Mesh) {
    let (shop, blog) = deploy(mesh);
    each_group_has_its_own_db(mesh, &shop, &blog);
    udp_passes_with_the_clients_address(mesh, &shop);
    a_developer_may_enter_a_container(mesh);
    a_mapped_port_is_open_to_all(mesh);
    a_pod_and_a_job_join(mesh, &shop);
    a_marked_host_serves_the_domain(mesh);
    no_connection_fails_in_a_rolling_update(mesh, &shop);
    the_new_version_admits_another_group(&blog);
    nothing_depends_on_the_agents_process(mesh, &shop, &blog);
    a_name_server_that_dies_is_replaced(mesh, &shop);
    an_unmarked_host_stops_serving(mesh);
    a_lost_host_gets_no_connections(mesh, &shop);
}

/// A command that serves `text`. It ignores SIGTERM, as a server does while it finishes requests.
fn serving(text: &str) -> String {
    format!("echo {text} > index.html; trap '' TERM; exec busybox httpd -f -p {PORT}")
}

fn server(mesh: &Mesh, id: &str, host: usize, text: &str) -> Value {
    let mut app = mesh.app(id, host, &serving(text));
    app["taskKillGracePeriodSeconds"] = json!(1);
    app["healthChecks"] = json!([{
        "protocol": "MESOS_HTTP", "port": PORT, "path": "/", "intervalSeconds": 1,
        "delaySeconds": 0, "timeoutSeconds": 20,
    }]);
    app
}

/// Deploys all apps, and returns the clients in `/shop` and in `/blog`.
fn deploy(mesh: &Mesh) -> (Instance, Instance) {
    let mut web = server(mesh, "/shop/web", 0, "web-$MESOS_HOSTNAME");
    web["instances"] = json!(2);
    web["constraints"] = json!([
        ["hostname", "UNIQUE"],
        ["hostname", "UNLIKE", mesh.cluster.hosts[CLIENT_HOST].ip],
    ]);
    web["publish"] = json!([{ "domain": "shop.test", "port": PORT, "tls": "none" }]);
    let mut blog_db = server(mesh, "/blog/db", CLIENT_HOST, "blog");
    let mapping = json!({ "containerPort": PORT, "hostPort": 0, "internal": false });
    blog_db["container"] = json!({ "type": "MESOS", "portMappings": [mapping] });
    mesh.deploy(&[
        web,
        blog_db,
        server(mesh, "/shop/db", 2, "shop"),
        mesh.app("/shop/client", CLIENT_HOST, "exec sleep 600"),
        mesh.app("/blog/client", CLIENT_HOST, "exec sleep 600"),
    ]);
    (only(mesh, "/shop/client"), only(mesh, "/blog/client"))
}

fn only(mesh: &Mesh, id: &str) -> Instance {
    until("the app has one instance", || {
        let [instance] = mesh.instances(id).try_into().ok()?;
        Some(instance)
    })
}

fn address(client: &Instance, name: &str) -> Ipv4Addr {
    until("the name resolves", || {
        client.resolve(name, ATTEMPT).ok()?
    })
}

fn get(client: &Instance, to: Ipv4Addr, timeout: Duration) -> io::Result<String> {
    fetch(client.connect((to, PORT), timeout)?, "any")
}

/// Waits until the app with this name responds, and returns its text.
fn text_of(client: &Instance, name: &str) -> String {
    let to = address(client, name);
    until("the app responds", || get(client, to, ATTEMPT).ok())
}

fn each_group_has_its_own_db(mesh: &Mesh, shop: &Instance, blog: &Instance) {
    assert_eq!(text_of(shop, "db"), "shop");
    assert_eq!(text_of(shop, "db.shop"), "shop");
    assert_eq!(text_of(blog, "db"), "blog");
    assert_eq!(blog.resolve("web", TIMEOUT).unwrap(), None);
    // One of the two runs on the clients' host, and the other does not.
    for (client, owner, id) in [(blog, shop, "/shop/db"), (shop, blog, "/blog/db")] {
        for to in [address(owner, "db"), only(mesh, id).address] {
            assert!(get(owner, to, TIMEOUT).is_ok(), "{id} at {to}");
            assert!(get(client, to, ATTEMPT).is_err(), "{id} at {to}");
        }
    }
    let db = only(mesh, "/shop/db");
    assert_eq!(text_of(&db, "db"), "shop", "an app reaches itself");
}

fn udp_passes_with_the_clients_address(mesh: &Mesh, shop: &Instance) {
    let server = only(mesh, "/shop/db").udp(7000);
    let client = shop.udp(0);
    client.connect((address(shop, "db"), 7000)).unwrap();
    // This is larger than the network's MTU.
    let sent = [7; 3_000];
    client.send(&sent).unwrap();
    let mut buffer = [0; 4_096];
    let (length, from) = server.recv_from(&mut buffer).unwrap();
    assert_eq!((length, from.ip()), (sent.len(), shop.address.into()));
    server.send_to(b"back", from).unwrap();
    assert_eq!(client.recv(&mut buffer).unwrap(), 4);
}

/// Also shows that the container's own resolver finds the name.
fn a_developer_may_enter_a_container(mesh: &Mesh) {
    let rights = json!({ "may": ["run"], "apps": ["/shop/%"], "users": ["%"] });
    let token = mesh.cluster.principal("developer", &rights);
    let mut command = mesh.cluster.command();
    command.env("TEPUI_TOKEN", token);
    command.args(["exec", "/shop/client", "--", "busybox", "wget", "-qO-"]);
    let output = command.arg(format!("http://db:{PORT}/")).output().unwrap();
    assert_eq!(output.stdout, b"shop\n", "{output:?}");
}

fn a_mapped_port_is_open_to_all(mesh: &Mesh) {
    let tasks = mesh.get("/v2/apps/blog/db/tasks");
    let port = &tasks["tasks"][0]["ports"][0];
    let ip = &mesh.cluster.hosts[CLIENT_HOST].ip;
    let stream = TcpStream::connect(format!("{ip}:{port}")).unwrap();
    assert_eq!(fetch(stream, "any").unwrap(), "blog");
}

/// Creates the job `backup` in the group `/blog`. It runs once, immediately.
fn create_job(mesh: &Mesh, command: &str) {
    let job = json!({
        "name": "backup", "schedule": "R1//PT1H", "networkGroup": "/blog", "cpus": 0.05,
        "mem": 32, "command": command,
    });
    let operator = mesh.cluster.operator();
    let created = operator.post(mesh.cluster.cron(), "/v1/scheduler/iso8601", &job);
    assert!((200..300).contains(&created.status), "{}", created.text());
}

fn a_pod_and_a_job_join(mesh: &Mesh, shop: &Instance) {
    let download = format!("busybox wget -qO index.html http://db:{PORT}/");
    let container = |name: &str, command: String| {
        json!({
            "name": name, "resources": { "cpus": 0.05, "mem": 32 },
            "exec": { "command": { "shell": command } },
        })
    };
    let copy = format!("{download} && exec busybox httpd -f -p {PORT}");
    let pod = json!({
        "id": "/shop/pod", "networks": [{ "mode": "container" }],
        "containers": [container("copy", copy), container("idle", "exec sleep 600".into())],
    });
    mesh.call("POST", "/v2/pods", &pod);
    create_job(mesh, &format!("{download} && grep blog index.html"));
    let operator = mesh.cluster.operator();
    let cron = mesh.cluster.cron();
    assert_eq!(text_of(shop, "pod"), "shop");
    until("the job has succeeded", || {
        let jobs = operator.get(cron, "/v1/scheduler/jobs").json();
        assert_eq!(jobs[0]["errorCount"], 0, "{jobs}");
        (jobs[0]["successCount"] == 1).then_some(())
    });
}

fn site(mesh: &Mesh) -> io::Result<String> {
    let ip = mesh.cluster.hosts[CLIENT_HOST].ip.as_str();
    fetch(TcpStream::connect((ip, 80))?, "shop.test")
}

fn may_view_apps(mesh: &Mesh, host: usize) -> bool {
    let certificate = mesh.cluster.as_host(host);
    certificate.get(mesh.cluster.service(), "/v2/apps").status == 200
}

fn a_marked_host_serves_the_domain(mesh: &Mesh) {
    let host = &mesh.cluster.hosts[CLIENT_HOST].ip;
    mesh.cluster.says(&["balancer", "add", host]);
    let text = until("the site is served", || site(mesh).ok());
    assert!(text.starts_with("web-"), "{text}");
    assert!(may_view_apps(mesh, CLIENT_HOST));
    assert!(!may_view_apps(mesh, 2));
}

fn no_connection_fails_in_a_rolling_update(mesh: &Mesh, shop: &Instance) {
    let db = address(shop, "db");
    let mut update = server(mesh, "/shop/db", 0, "shop-2");
    update["allowFrom"] = json!(["/blog"]);
    let texts = thread::scope(|scope| {
        // The client stops when the sender is dropped, also by a panic.
        let (updating, updated) = mpsc::channel::<()>();
        let client = scope.spawn(move || {
            let mut texts = BTreeSet::new();
            while updated.try_recv() == Err(TryRecvError::Empty) {
                texts.insert(get(shop, db, TIMEOUT).unwrap());
                thread::sleep(Duration::from_millis(5));
            }
            texts
        });
        mesh.deploy(&[update]);
        drop(updating);
        client.join().unwrap()
    });
    assert_eq!(Vec::from_iter(texts), ["shop", "shop-2"]);
    assert_eq!(address(shop, "db"), db);
}

fn the_new_version_admits_another_group(blog: &Instance) {
    assert_eq!(text_of(blog, "db.shop"), "shop-2");
    assert_eq!(text_of(blog, "db"), "blog");
}

/// The name servers that the agents of a host have started.
fn name_servers(mesh: &Mesh, host: usize) -> Vec<u32> {
    let work_dir = mesh.cluster.hosts[host].path("agent");
    let mut all = processes_with(&format!("TEPUI_AGENT={}", work_dir.display()));
    all.retain(|(_, line)| line.starts_with("tepui name-server"));
    all.into_iter().map(|(pid, _)| pid).collect()
}

fn kill_process(pid: u32) {
    kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).unwrap();
}

fn nothing_depends_on_the_agents_process(mesh: &Mesh, shop: &Instance, blog: &Instance) {
    let host = &mesh.cluster.hosts[CLIENT_HOST];
    let db = address(shop, "db");
    let web = address(shop, "web");
    let open = shop.connect((db, PORT), TIMEOUT).unwrap();
    let everything_works = || {
        assert_eq!(shop.resolve("db", TIMEOUT).unwrap(), Some(db));
        assert_eq!(get(shop, db, TIMEOUT).unwrap(), "shop-2");
        site(mesh).unwrap();
    };
    let previous = name_servers(mesh, CLIENT_HOST);
    assert_eq!(previous.len(), 1);
    // While the host's supervisor is paused, it does not restart the agent.
    host.node.signal(Signal::SIGSTOP);
    kill_process(host.pid("agent").unwrap());
    until("the agent is gone", || {
        host.pid("agent").is_none().then_some(())
    });
    everything_works();
    host.node.signal(Signal::SIGCONT);
    until("the new agent's name server has taken over", || {
        everything_works();
        let current = name_servers(mesh, CLIENT_HOST);
        (current.len() == 1 && current != previous).then_some(())
    });
    assert_eq!(fetch(open, "any").unwrap(), "shop-2");
    // The new agent has recovered the address and the group of each container.
    assert_eq!(mesh.instances("/blog/db").len(), 1);
    assert_eq!(text_of(blog, "db"), "blog");
    assert!(get(blog, web, ATTEMPT).is_err());
}

fn a_name_server_that_dies_is_replaced(mesh: &Mesh, shop: &Instance) {
    let previous = name_servers(mesh, CLIENT_HOST)[0];
    let status = std::fs::read_to_string(format!("/proc/{previous}/status")).unwrap();
    assert!(!status.contains("Uid:\t0"), "{status}");
    kill_process(previous);
    until("the name server is gone", || {
        (!name_servers(mesh, CLIENT_HOST).contains(&previous)).then_some(())
    });
    assert_eq!(text_of(shop, "db"), "shop-2");
}

fn an_unmarked_host_stops_serving(mesh: &Mesh) {
    let host = mesh.cluster.hosts[CLIENT_HOST].ip.as_str();
    mesh.cluster.says(&["balancer", "remove", host, "--yes"]);
    until("the port is closed", || {
        TcpStream::connect((host, 80)).err()
    });
    until("the host has lost its permissions", || {
        (!may_view_apps(mesh, CLIENT_HOST)).then_some(())
    });
}

fn a_lost_host_gets_no_connections(mesh: &mut Mesh, shop: &Instance) {
    let web = address(shop, "web");
    let mut texts = BTreeSet::new();
    until("both instances have responded", || {
        texts.insert(get(shop, web, TIMEOUT).unwrap());
        (texts.len() == 2).then_some(())
    });
    mesh.cut_off(2);
    until("all connections go to the remaining instance", || {
        (0..30).try_for_each(|_| get(shop, web, ATTEMPT).ok().map(drop))
    });
    // The client's host has noticed by itself: the scheduler still counts both instances.
    assert_eq!(mesh.get("/v2/apps/shop/web")["app"]["tasksRunning"], 2);
}
