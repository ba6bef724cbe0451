//! Instances with an identity, and the names on the cluster network. The clustered programs run
//! from the definitions in their guide.

use crate::support::needs::{apart, available, is_root};
use crate::support::until;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use tepui_testkit::support::mesh::{self, Mesh};

const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/apps/clustered.md");

/// Makes the rerun in new namespaces include a test that runs only on demand.
const ON_DEMAND: &str = r#"set -- "$@" --include-ignored"#;

/// A clustered program, with the shell commands of its client.
struct Program {
    id: &'static str,
    /// Stores the number `$n`, and succeeds only if the program has confirmed that.
    write: &'static str,
    /// Prints all stored numbers.
    list: &'static str,
}

const ETCD: Program = Program {
    id: "/shop/etcd",
    write: "etcdctl --endpoints etcd:2379 put $n $n",
    list: "etcdctl --endpoints etcd.shop.tepui.internal:2379 get --prefix '' --keys-only",
};

const RABBITMQ: Program = Program {
    id: "/shop/mq",
    write: r#"timeout 20 /usr/bin/python3 -c "import pika
channel = pika.BlockingConnection(pika.URLParameters('amqp://shop:test@mq')).channel()
channel.queue_declare('q', durable=True, arguments={'x-queue-type': 'quorum'})
channel.confirm_delivery()
channel.basic_publish('', 'q', '$n', mandatory=True)""#,
    list: r#"timeout 60 /usr/bin/python3 -c "import pika
channel = pika.BlockingConnection(pika.URLParameters('amqp://shop:test@mq')).channel()
while body := channel.basic_get('q')[2]: print(body.decode())""#,
};

const PATRONI: Program = Program {
    id: "/shop/pg",
    write: r#"timeout 20 psql "$PG" -c "create table if not exists t (n int);
insert into t values ($n)""#,
    list: r#"psql "$PG" -Atc "select n from t""#,
};

#[test]
fn tasks_see_their_own_names() {
    if is_root()
        && mesh::is_supported()
        && available(&["getent"])
        && apart(module_path!(), "tasks_see_their_own_names", "")
    {
        Mesh::run(1, |mesh| {
            a_volume_alone_gives_a_stable_host_name(mesh);
            a_pod_has_an_identity(mesh);
        });
    }
}

#[test]
fn etcd_keeps_its_writes() {
    if is_root()
        && mesh::is_supported()
        && available(&["etcd", "etcdctl", "getent"])
        && apart(module_path!(), "etcd_keeps_its_writes", "")
    {
        Mesh::run(3, |mesh| {
            deploy_from_guide(mesh, &ETCD);
            each_instance_has_dns_names(mesh);
            no_confirmed_write_is_lost(mesh, &ETCD);
        });
    }
}

#[test]
#[ignore = "takes minutes, and needs rabbitmq-server and python3-pika"]
fn rabbitmq_keeps_its_messages() {
    if apart(module_path!(), "rabbitmq_keeps_its_messages", ON_DEMAND) {
        Mesh::run(3, |mesh| {
            set_secret(mesh, "shop/mq-cookie");
            set_secret(mesh, "shop/mq-password");
            deploy_from_guide(mesh, &RABBITMQ);
            no_confirmed_write_is_lost(mesh, &RABBITMQ);
        });
    }
}

#[test]
#[ignore = "takes minutes, and needs etcd-server, postgresql and patroni"]
fn patroni_keeps_its_rows() {
    if apart(module_path!(), "patroni_keeps_its_rows", ON_DEMAND) {
        Mesh::run(3, |mesh| {
            set_secret(mesh, "shop/pg-password");
            deploy_from_guide(mesh, &ETCD);
            deploy_from_guide(mesh, &PATRONI);
            no_confirmed_write_is_lost(mesh, &PATRONI);
        });
    }
}

fn set_secret(mesh: &Mesh, name: &str) {
    let file = mesh.cluster.path("secret");
    fs::write(&file, "test").unwrap();
    let file = file.to_str().unwrap();
    mesh.cluster.says(&["secret", "set", name, "--file", file]);
}

fn deploy(mesh: &Mesh, definition: &str) {
    let file = mesh.cluster.path("app.yaml");
    fs::write(&file, definition).unwrap();
    let file = file.to_str().unwrap();
    mesh.cluster
        .says(&["run", file, "--strict", "--timeout=4m"]);
}

fn deploy_from_guide(mesh: &Mesh, program: &Program) {
    let start = format!("id: {}\n", program.id);
    let guide = fs::read_to_string(GUIDE).unwrap();
    let mut blocks = guide
        .split("```")
        .filter_map(|one| one.strip_prefix("yaml\n"));
    deploy(mesh, blocks.find(|one| one.starts_with(&start)).unwrap());
}

/// Runs a shell command in a task, and returns its output if it succeeds.
fn inside(mesh: &Mesh, task: &str, command: &str) -> Option<String> {
    let output = mesh.cluster.run(&["exec", task, "--", "sh", "-c", command]);
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}

fn each_instance_has_dns_names(mesh: &Mesh) {
    assert!(mesh.cluster.says(&["apps", ETCD.id]).contains("etcd-2, "));
    let app = mesh.get("/v2/apps/shop/etcd?embed=apps.tasks&embed=tepui");
    let tasks = app["app"]["tasks"].as_array().unwrap();
    let first = tasks
        .iter()
        .find(|task| task["tepui"]["identity"]["number"] == 0);
    let first = first.unwrap();
    let own = first["ipAddresses"][0]["ipAddress"].as_str().unwrap();
    let run = |command: &str| inside(mesh, first["id"].as_str().unwrap(), command).unwrap();
    let addresses = |name: &str| run(&format!("getent hosts {name} | cut -d ' ' -f 1"));
    for name in ["etcd-0", "etcd-0.shop", "etcd-0.shop.tepui.internal"] {
        assert_eq!(addresses(name), own, "{name}");
    }
    assert_ne!(addresses("etcd.shop.tepui.internal"), own);
    assert_eq!(addresses("tasks.etcd").lines().count(), 3);
}

fn a_pod_has_an_identity(mesh: &Mesh) {
    // The pod becomes ready only if it sees all of its names.
    let check = "test $(hostname) = $TEPUI_INSTANCE_NAME && getent hosts pair-0 pair-1 my_pair";
    let main = json!({
        "name": "main", "resources": { "cpus": 0.05, "mem": 32 },
        "exec": { "command": { "shell": "exec sleep 600" } },
        "healthCheck": {
            "exec": { "command": { "shell": check } }, "delaySeconds": 0, "intervalSeconds": 1,
        },
    });
    let pod = json!({
        "id": "/shop/pair", "containers": [main], "scaling": { "instances": 2 },
        "networks": [{ "mode": "container" }], "stableIdentity": true, "aliases": ["my_pair"],
    });
    deploy(mesh, &pod.to_string());
}

fn a_volume_alone_gives_a_stable_host_name(mesh: &Mesh) {
    let mut app = mesh.app("/shop/solo", 0, "exec sleep 600");
    app["volumes"] = json!([{ "path": "data", "size": 10 }]);
    deploy(mesh, &app.to_string());
    assert_eq!(inside(mesh, "/shop/solo", "hostname").unwrap(), "solo-0");
    let own = mesh.instances("/shop/solo")[0].address;
    let found = inside(mesh, "/shop/solo", "getent hosts solo | cut -d ' ' -f 1");
    assert_eq!(found.unwrap(), own.to_string());
}

/// Writes throughout a rolling update and the loss of a host.
fn no_confirmed_write_is_lost(mesh: &mut Mesh, program: &Program) {
    let write = program.write;
    let command = format!(
        "n=0; while n=$((n + 1)); do {write} > /dev/null && echo $n >> confirmed; sleep 0.1; done"
    );
    let mut client = mesh.app("/shop/client", 0, &command);
    client["mem"] = json!(256);
    client["env"] = json!({
        "PG": "host=pg-0,pg-1,pg-2 target_session_attrs=read-write connect_timeout=3 user=postgres",
        "PGPASSWORD": "test",
    });
    mesh.deploy(&[client]);
    until_more_is_confirmed(mesh);
    mesh.cluster
        .says(&["restart", program.id, "--yes", "--timeout=6m"]);
    until_more_is_confirmed(mesh);
    mesh.cut_off(2);
    let confirmed = until_more_is_confirmed(mesh);
    let stored = until("the program lists its data", || {
        inside(mesh, "/shop/client", program.list)
    });
    let stored: BTreeSet<&str> = stored.lines().collect();
    let lost = confirmed.iter().filter(|n| !stored.contains(n.as_str()));
    assert_eq!(Vec::from_iter(lost), Vec::<&String>::new());
}

/// Waits for some further writes, and returns all confirmed ones.
fn until_more_is_confirmed(mesh: &Mesh) -> Vec<String> {
    let read = || {
        let text = inside(mesh, "/shop/client", "cat confirmed").unwrap_or_default();
        Vec::from_iter(text.lines().map(str::to_owned))
    };
    let mut confirmed = read();
    for _ in 0..3 {
        confirmed = until("another write is confirmed", || {
            Some(read()).filter(|now| now.len() > confirmed.len())
        });
    }
    confirmed
}
