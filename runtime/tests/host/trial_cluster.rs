//! Restores a cluster with `--trial`. The hub of the hosts' network stands for the outside.

use crate::support::needs::{apart, available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use tepui_testkit::network::Network;
use tepui_testkit::support::mesh::{self, Mesh};

const OUTSIDE: &str = "10.77.0.254:7000";

/// Prints 0 if it can connect to [`OUTSIDE`].
const PROBE: &str = "busybox nc 10.77.0.254 7000 -e true; echo $?";

/// The apps, with the modes of their networks.
const PROBES: [(&str, &str); 3] = [
    ("/shop/on-host", "host"),
    ("/shop/on-bridge", "container/bridge"),
    ("/shop/on-network", "container"),
];

#[test]
fn a_trial_cluster_serves_its_data_and_touches_nothing_outside() {
    let name = "a_trial_cluster_serves_its_data_and_touches_nothing_outside";
    if !(is_root()
        && mesh::is_supported()
        && available(&["/usr/lib/cni/bridge", "busybox", "haproxy", "restic"])
        && apart(module_path!(), name, ""))
    {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("place");
    std::fs::create_dir(&place).unwrap();
    let place = place.to_str().unwrap();
    let key = format!("--recovery-key-file={place}.key");
    let real_token = Mesh::run(1, |real| {
        let _outside = TcpListener::bind(OUTSIDE).unwrap();
        real.cluster
            .says(&["backups", "enable", place, &key, "--yes"]);
        deploy(real);
        expect_probes(real, "0");
        real.cluster.says(&["volumes", "backup", "/shop/db"]);
        real.cluster.says(&["backups", "save"]);
        real.cluster.token.clone()
    });

    let network = Network::new().unwrap();
    let hub = network.hub().clone();
    let before = listing(Path::new(place));
    let done = hub.enter(|| {
        let _outside = TcpListener::bind(OUTSIDE).unwrap();
        let mut cluster = SecureCluster::new(Some(network));
        cluster.init(&["--restore", place, &key, "--trial", "--yes", "--name=spare"]);
        check_trial(&Mesh { cluster }, &real_token);
        Ok(())
    });
    done.unwrap();
    assert_eq!(listing(Path::new(place)), before);
}

fn deploy(real: &Mesh) {
    let mut db = json!({
        "id": "/shop/db", "cpus": 0.05, "mem": 32, "networks": [{ "mode": "container" }],
        "cmd": "echo start >>data/index.html; exec busybox httpd -f -p 5432 -h data",
        "volumes": [{ "path": "data", "size": 10 }], "backup": "daily",
    });
    db["health"] = json!({ "cmd": "test -s data/index.html" });
    let mut apps = vec![db];
    for (id, mode) in PROBES {
        apps.push(json!({
            "id": id, "cpus": 0.05, "mem": 32, "networks": [{ "mode": mode }],
            "cmd": format!("({PROBE}) >new; mv new result; exec sleep 600"),
        }));
    }
    real.deploy(&apps);
    real.cluster.says(&["balancer", "add", "10.77.0.1"]);
}

/// What a script prints in an app's container, once it succeeds there.
fn output_in(mesh: &Mesh, id: &str, script: &str) -> String {
    until(&format!("`{script}` succeeds in {id}"), || {
        let output = mesh.cluster.run(&["exec", id, "--", "sh", "-c", script]);
        (output.status.success()).then(|| String::from_utf8(output.stdout).unwrap())
    })
}

/// Checks the probe's status at each task's start, and in `tepui exec`.
fn expect_probes(mesh: &Mesh, status: &str) {
    for (id, _) in PROBES {
        let printed = output_in(mesh, id, &format!("cat result || exit; {PROBE}"));
        assert_eq!(printed, format!("{status}\n{status}\n"), "{id}");
    }
}

fn check_trial(trial: &Mesh, real_token: &str) {
    let cluster = &trial.cluster;
    expect_probes(trial, "1");
    let fetch = "busybox wget -qO- http://db:5432/";
    assert_eq!(
        output_in(trial, "/shop/on-network", fetch),
        "start\nstart\n"
    );

    let status = cluster.run(&["status"]).stdout;
    assert!(String::from_utf8_lossy(&status).contains("This is a trial cluster"));
    for command in [&["volumes", "backup", "/shop/db"][..], &["backups", "save"]] {
        let said = String::from_utf8(cluster.run(command).stderr).unwrap();
        assert!(said.contains("only reads backups"), "{said}");
    }
    let job = json!({ "name": "report", "schedule": "R1//PT1H", "command": "true" });
    let operator = cluster.operator();
    let refusal = operator.post(cluster.cron(), "/v1/scheduler/iso8601", &job);
    assert!(refusal.text().contains("runs no jobs"), "{refusal:?}");
    let as_real = cluster.bearer(real_token);
    as_real.get(cluster.service(), "/v2/apps").expect(401);

    for command in ["volumes", "network", "balancer"] {
        let shown = on_terminal(cluster, command);
        assert!(shown.contains("spare"), "{command}: {shown}");
        assert!(!cluster.says(&[command]).contains("spare"), "{command}");
    }
}

fn on_terminal(cluster: &SecureCluster, command: &str) -> String {
    let tepui = cluster.command();
    let line = format!("stty cols 200; {} {command}", tepui.get_program().display());
    let mut script = crate::through(&["sh", "-c", "script -qec \"$0\" /dev/null", &line], &tepui);
    let output = script.stdin(Stdio::null()).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Each file and directory, with its time of change.
fn listing(directory: &Path) -> String {
    let mut find = Command::new("find");
    let output = find.arg(directory).args(["-printf", "%p %T@\n"]).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}
