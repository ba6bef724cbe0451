//! Causes the conditions of `tepui check`. Each must reach a real Prometheus as a metric and as an
//! alert of the shipped rules, and a webhook as a message.

use super::notify::Hook;
use super::trouble::define;
use crate::support::cluster::{Cluster, free_address};
use crate::support::framework::{Framework, little, task};
use crate::support::needs::{apart, available};
use crate::support::secure::SecureCluster;
use crate::support::{Directory, Running, free_ports, http_json, tepui, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;
use tepui_api::link::encoded;
use tepui_security::certificates::{self, Authority};
use tepui_testkit::client::Client;
use tepui_testkit::node::Node;

const OF_MASTERS: [&str; 2] = ["no_spare_master", "no_leader"];
const OF_AGENTS: [&str; 3] = ["duplicate_host", "no_agent_in_use", "agents_away"];
const OF_REPLICAS: [&str; 1] = ["replica_behind"];
const OF_FRAMEWORKS: [&str; 5] = [
    "updates_unacknowledged",
    "framework_away",
    "below_guarantee",
    "drain_late",
    "offers_held",
];
const OF_APPS: [&str; 5] = [
    "app_fails",
    "app_short",
    "app_setback",
    "job_failed",
    "route_not_served",
];
const OF_VOLUMES: [&str; 5] = [
    "backup_problem",
    "volume_full",
    "data_unavailable",
    "data_conflict",
    "volume_missing",
];
const OF_HOSTS: [&str; 2] = ["disk", "network_problem"];
const OF_CERTIFICATES: [&str; 3] = ["ca_expires", "ca_expired", "certificate_problem"];

#[test]
fn no_condition_is_forgotten() {
    let lists: [&[&str]; 8] = [
        &OF_MASTERS,
        &OF_AGENTS,
        &OF_FRAMEWORKS,
        &OF_APPS,
        &OF_VOLUMES,
        &OF_HOSTS,
        &OF_CERTIFICATES,
        &OF_REPLICAS,
    ];
    let all = BTreeSet::from_iter(tepui_api::problems::meanings().map(|(id, _)| id));
    assert_eq!(BTreeSet::from_iter(lists.concat()), all);
}

/// A Prometheus and a webhook that watch one cluster.
struct Watchers {
    address: String,
    hook: Hook,
    _prometheus: Running,
    _directory: Directory,
}

impl Watchers {
    /// `job` is the scrape configuration without its name, and `says` runs a command.
    fn start(mut job: Value, says: &dyn Fn(&[&str]) -> String) -> Watchers {
        let directory = Directory::new();
        let path = |name: &str| directory.path().join(name);
        // The rules' own test checks their delays.
        let rules = include_str!("../../../docs/alerts/tepui.rules.yml").lines();
        let rules = Vec::from_iter(rules.filter(|line| !line.trim().starts_with("for: ")));
        fs::write(path("rules.yml"), rules.join("\n")).unwrap();
        job["job_name"] = "tepui".into();
        let config = json!({
            "global": { "scrape_interval": "5s", "evaluation_interval": "1s" },
            "rule_files": ["rules.yml"],
            "scrape_configs": [job],
        });
        fs::write(path("prometheus.yml"), config.to_string()).unwrap();
        let address = free_address();
        let mut command = Command::new("prometheus");
        command.current_dir(directory.path()).args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            &format!("--web.listen-address={address}"),
        ]);
        let hook = Hook::start();
        says(&["notify", "add", &hook.url("hook")]);
        says(&["notify", "delay", "1s"]);
        Watchers {
            _prometheus: Running::start(&mut command, &path("log")),
            _directory: directory,
            address,
            hook,
        }
    }

    fn of(cluster: &Cluster) -> Watchers {
        // The first webhook is refused while a master does not answer.
        for master in 0..cluster.masters.len() {
            until("the master answers", || cluster.get(master, "/version"));
        }
        let targets = Value::from_iter(cluster.masters.iter().map(|one| one.api.0.as_str()));
        let job = json!({ "static_configs": [{ "targets": targets }] });
        Watchers::start(job, &|words| cluster.says(0, words))
    }

    fn until_found(&self, query: &str) {
        until(&format!("Prometheus finds {query}"), || {
            let found = http_json(
                &self.address,
                &format!("/api/v1/query?query={}", encoded(query)),
            )?;
            found["data"]["result"].get(0).map(drop)
        });
    }

    /// Waits for the metric, the alert and the message of each condition.
    fn see(&self, conditions: &[&str]) {
        for id in conditions {
            let label = format!("condition=\"{id}\"");
            self.until_found(&format!("max_over_time(tepui_faults{{{label}}}[10m]) > 0"));
            let alert = match *id {
                "no_leader" => "alertname=\"TepuiNoLeader\"",
                _ => &label,
            };
            self.until_found(&format!(
                "max_over_time(ALERTS{{alertstate=\"firing\",{alert}}}[10m])"
            ));
            self.hook.until_told(id, "firing");
        }
    }
}

#[test]
fn masters_that_fail_raise_alerts() {
    if !available(&["prometheus"]) {
        return;
    }
    let mut cluster = super::start();
    let watchers = Watchers::of(&cluster);
    let leader = cluster.leader();
    for (offset, condition) in (1..).zip(OF_MASTERS) {
        cluster.masters[(leader + offset) % 3].kill();
        watchers.see(&[condition]);
    }
}

/// Forwards what one connection sends to `to`, except the large messages between masters.
fn drop_large_messages(mut from: TcpStream, to: &str) -> io::Result<()> {
    let mut to = TcpStream::connect(to)?;
    let (mut answers, mut back) = (to.try_clone()?, from.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut answers, &mut back);
        back.shutdown(Shutdown::Both)
    });
    let mut head = [0; 8];
    from.read_exact(&mut head)?;
    to.write_all(&head)?;
    if !head.starts_with(b"TEPUI") {
        return io::copy(&mut from, &mut to).map(drop);
    }
    loop {
        from.read_exact(&mut head)?;
        let mut body = vec![0; u32::from_le_bytes(*head.first_chunk().unwrap()) as usize];
        from.read_exact(&mut body)?;
        if body.len() < 2_000 {
            to.write_all(&[&head[..], &body].concat())?;
        }
    }
}

#[test]
fn a_master_that_cannot_catch_up_raises_an_alert() {
    if !available(&["prometheus"]) {
        return;
    }
    let mut cluster = Cluster::new(3, None);
    let link = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = link.local_addr().unwrap().port();
    let members = format!("--masters={},3=127.0.0.1:{port}", cluster.members(&[1, 2]));
    let third = cluster.address(2).to_owned();
    thread::spawn(move || {
        for stream in link.incoming().flatten() {
            let third = third.clone();
            thread::spawn(move || drop_large_messages(stream, &third));
        }
    });
    for index in 0..3 {
        let mut command = tepui();
        command.args(["master", &format!("--id={}", index + 1), &members]);
        command.args(super::LONG_TIMEOUTS);
        command.args((index == 2).then(|| format!("--advertise_port={port}")));
        let directory = cluster.work_dir("master", index);
        let node = &mut cluster.masters[index];
        node.command = Node::daemon(command, &node.api.0, &directory).command;
        node.start();
    }
    until("all masters answer", || {
        (cluster.get(0, "/tepui/v1/masters")?["may_fail"] == 1).then_some(())
    });
    cluster.masters[2].kill();
    let leader = cluster.leading();
    thread::scope(|scope| {
        for writer in 0..32 {
            scope.spawn(move || {
                for number in 0..330 {
                    let weight = json!({ "role": format!("r{writer}"), "weight": 2 + number });
                    let weights = json!({ "weight_infos": [weight] });
                    let call = json!({ "type": "UPDATE_WEIGHTS", "update_weights": weights });
                    until("the weight is stored", || {
                        let answer = Client::default().ask(leader, "/api/v1", Some(&call));
                        answer.ok().filter(|answer| answer.status == 200)
                    });
                }
            });
        }
    });
    cluster.masters[2].start();
    Watchers::of(&cluster).see(&OF_REPLICAS);
}

#[test]
fn agents_that_fail_raise_alerts() {
    if !available(&["prometheus"]) {
        return;
    }
    let [duplicate, unused, away] = OF_AGENTS;
    let mut cluster = Cluster::pair(&[], &[]);
    let watchers = Watchers::of(&cluster);
    let mut copy = Command::new("cp");
    copy.arg("-a")
        .args([0, 1].map(|index| cluster.work_dir("agent", index)));
    assert!(copy.status().unwrap().success());
    let mut clone = cluster.agent_node(&free_address(), 1, &[]);
    clone.start();
    cluster.says(0, &["deactivate", &cluster.agent_id(), "--yes"]);
    watchers.see(&[duplicate, unused]);
    clone.kill();
    cluster.agents[0].kill();
    watchers.see(&[away]);
}

#[test]
fn frameworks_that_do_not_answer_raise_alerts() {
    if !available(&["prometheus"]) {
        return;
    }
    let mut cluster = Cluster::pair(
        &["--agent_ping_timeout=10mins", "--offer_timeout=none"],
        &[],
    );
    let watchers = Watchers::of(&cluster);
    let agent = cluster.agent_id();
    let mut deaf = super::subscribe(&cluster);
    deaf.acknowledges = false;
    deaf.launch(&[task("t", "sleep 1000", &little())]);
    deaf.until("t", "TASK_RUNNING");
    // A frozen agent cannot end its drain.
    cluster.agents[0].signal(Signal::SIGSTOP);
    let grace = json!({ "nanoseconds": 1_000_000_000 });
    let drain = json!({ "agent_id": { "value": agent }, "max_grace_period": grace });
    let call = json!({ "type": "DRAIN_AGENT", "drain_agent": drain });
    cluster.masters[0].api.post("/api/v1", &call).expect(200);
    cluster.add_agent(&[]);
    let info = json!({ "user": "root", "name": "hoarder", "role": "poor" });
    let _hoarder = Framework::subscribe(cluster.leading(), &info);
    cluster.says(0, &["quota", "set", "poor", "--guarantee=mem=32", "--yes"]);
    let info = json!({ "user": "root", "name": "gone", "failover_timeout": 600.0 });
    drop(Framework::subscribe(cluster.leading(), &info));
    watchers.see(&OF_FRAMEWORKS);
    cluster.agents[0].signal(Signal::SIGCONT);
}

#[test]
fn apps_and_jobs_that_fail_raise_alerts() {
    if !available(&["prometheus"]) {
        return;
    }
    let cluster = Cluster::pair(&[], &[]);
    let _service = cluster.service(&["--task_min_uptime=0"]);
    let _cron = cluster.cron(&[]);
    let watchers = Watchers::of(&cluster);
    let app = |id: &str, more: Value| {
        let mut app = json!({ "id": id, "cmd": "sleep 600", "cpus": 0.1, "mem": 32 });
        app.as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        define(&cluster, &app);
    };
    app(
        "crashing",
        json!({ "cmd": "exit 1", "backoffSeconds": 0.5, "backoffFactor": 2 }),
    );
    app("published", json!({ "publish": ["shop.test"] }));
    app(
        "late",
        json!({ "cpus": 1000, "rollout": { "deadlineSeconds": 2 } }),
    );
    let ready = cluster.path("ready");
    fs::write(&ready, "").unwrap();
    let check = json!({ "protocol": "COMMAND", "intervalSeconds": 1, "maxConsecutiveFailures": 0,
                        "command": { "value": format!("test -f {}", ready.display()) } });
    app("sick", json!({ "healthChecks": [check] }));
    define(
        &cluster,
        &json!({ "name": "export", "command": "exit 7", "retries": 0 }),
    );
    super::trouble::shows(&cluster, 0, &["apps", "sick"], "running, 1 of 1 ready");
    fs::remove_file(&ready).unwrap();
    watchers.see(&OF_APPS);
}

#[test]
fn volumes_in_trouble_raise_alerts() {
    if !available(&["prometheus"]) {
        return;
    }
    let [backup, full, unavailable, conflict, missing] = OF_VOLUMES;
    let flags = ["--container_disk_watch_interval=200ms"];
    let mut cluster = Cluster::pair(&["--agent_ping_timeout=2secs"], &flags);
    let _service = cluster.service(&["--mesos_role=services"]);
    let watchers = Watchers::of(&cluster);
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 20 } });
    let db = json!({
        "id": "/db", "cmd": "head -c 19000000 /dev/urandom > data/file; exec sleep 600",
        "cpus": 0.1, "mem": 64, "container": { "type": "MESOS", "volumes": [volume] },
        "backup": { "every": "1s" },
    });
    define(&cluster, &db);
    watchers.see(&[backup, full]);

    cluster.agents[0].kill();
    watchers.see(&[unavailable]);
    let volume: Value = cluster.says(0, &["volumes", "--json"]).parse().unwrap();
    cluster.says(
        0,
        &[
            "volumes",
            "set-aside",
            volume["id"].as_str().unwrap(),
            "--yes",
        ],
    );
    cluster.agents[0].start();
    watchers.see(&[conflict]);

    super::trouble::shows(&cluster, 0, &["apps", "db"], "1 of 1 ready");
    cluster.says(0, &["scale", "db", "0", "--yes"]);
    cluster.agents[0].kill();
    fs::rename(cluster.path("agent/volumes"), cluster.path("disk")).unwrap();
    fs::create_dir(cluster.path("agent/volumes")).unwrap();
    cluster.agents[0].start();
    watchers.see(&[missing]);
}

#[test]
fn a_full_disk_and_a_host_without_the_network_raise_alerts() {
    let name = "a_full_disk_and_a_host_without_the_network_raise_alerts";
    let without_nft = "if path=$(command -v nft); then mount --bind /dev/null $path; fi";
    if !available(&["prometheus"]) || !apart(module_path!(), name, without_nft) {
        return;
    }
    let mut cluster = Cluster::new(1, None);
    let disk = cluster.work_dir("master", 0).display().to_string();
    let shell = |line: &str| {
        assert!(
            Command::new("sh")
                .args(["-ec", line])
                .status()
                .unwrap()
                .success()
        );
    };
    shell(&format!(
        "mkdir -p {disk}; mount -t tmpfs -o size=400m tmpfs {disk}"
    ));
    cluster.start_masters(&[]);
    cluster.add_agent(&[]);
    let _service = cluster.service(&[]);
    let watchers = Watchers::of(&cluster);
    let free = format!("$(df --output=avail -k {disk} | tail -1)");
    shell(&format!("fallocate -l $(({free} - 30000))K {disk}/ballast"));
    until("the network is enabled", || {
        let words = ["network", "enable", "--tunnel=vxlan", "--no-wait", "--yes"];
        cluster.run(0, &words).status.success().then_some(())
    });
    watchers.see(&OF_HOSTS);
    shell(&format!("umount --lazy {disk}"));
}

#[test]
fn a_ca_that_expires_raises_alerts() {
    if !available(&["prometheus"]) {
        return;
    }
    // The first CA has ten days left of the usual ten years, and the second one a few seconds.
    for (left, condition) in [10 * 24 * 3_600, 10].into_iter().zip(OF_CERTIFICATES) {
        let mut cluster = SecureCluster::new(None);
        let old = Authority::new(certificates::now() - 3_653 * 24 * 3_600 + left).unwrap();
        let path = cluster.path("old").display().to_string();
        fs::write(
            format!("{path}.crt"),
            certificates::to_pem(&[old.certificate()]),
        )
        .unwrap();
        fs::write(format!("{path}.key"), old.key().to_pem()).unwrap();
        cluster.init(&[
            &format!("--ca_file={path}.crt"),
            &format!("--ca_key_file={path}.key"),
        ]);
        let token = cluster.says(&["principal", "add", "prometheus", "--may", "metrics"]);
        let job = json!({
            "scheme": "https", "tls_config": { "insecure_skip_verify": true },
            "authorization": { "credentials": token.trim() },
            "static_configs": [{ "targets": [cluster.master()] }],
        });
        Watchers::start(job, &|words| cluster.says(words)).see(&[condition]);
    }
}

#[test]
fn a_certificate_that_expires_raises_an_alert() {
    if !available(&["prometheus", "haproxy"]) {
        return;
    }
    let cluster = Cluster::pair(&[], &[]);
    let service = cluster.service(&[]);
    let watchers = Watchers::of(&cluster);
    let key = rcgen::KeyPair::generate().unwrap();
    let mut wanted = rcgen::CertificateParams::new([String::from("shop.test")]).unwrap();
    let tomorrow = Duration::from_secs(certificates::now() + 24 * 3_600);
    wanted.not_after = rcgen::date_time_ymd(1970, 1, 1) + tomorrow;
    let file = cluster.path("site.pem").display().to_string();
    fs::write(
        &file,
        wanted.self_signed(&key).unwrap().pem() + &key.serialize_pem(),
    )
    .unwrap();
    cluster.says(0, &["secret", "set", "tls", "--file", &file]);
    let publish = json!([{ "domain": "shop.test", "tls": { "secret": "tls" } }]);
    define(
        &cluster,
        &json!({ "id": "web", "cmd": "sleep 600", "cpus": 0.1, "publish": publish }),
    );
    let mut command = tepui();
    command.args(["haproxy", "--ip=127.0.0.1", "--marathon", &service.api.0]);
    command.arg("--group=*");
    for (name, port) in ["http", "https", "health"].iter().zip(free_ports(3)) {
        command.arg(format!("--{name}_port={port}"));
    }
    command.arg("--output").arg(cluster.path("haproxy.cfg"));
    let _balancer = Running::start(&mut command, &cluster.path("haproxy.log"));
    watchers.see(&OF_CERTIFICATES[2..]);
}
