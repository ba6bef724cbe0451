//! Tests containers that have their own networks, using the distribution's CNI plugins. Each test
//! runs in its own namespaces, so it does not touch the host's network.

use super::Host;
use crate::support::framework::{Framework, amount, little, task};
use crate::support::needs::{apart, available, is_root};
use crate::support::{http_json, until};
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

/// Mounts an empty file system over the plugins' state, so that their changes do not reach the
/// host.
const SCRIPT: &str = "mkdir -p /var/lib/cni && mount -t tmpfs tmpfs /var/lib/cni";

const CONFIG: &str = r#"{
    "cniVersion": "1.0.0", "name": "blue", "plugins": [
        {"type": "bridge", "bridge": "blue0",
         "isGateway": true, "ipMasq": true, "hairpinMode": true,
         "ipam": {"type": "host-local", "subnet": "10.99.0.0/24"}},
        {"type": "portmap", "capabilities": {"portMappings": true}}
    ]
}"#;

const SERVES: &str = "busybox nc -l -p 99 < /etc/hostname";

/// A script that succeeds if the container's host name resolves to an address in its network, and
/// its name server is the agent's default.
const NAME_RESOLVES: &str = "grep -qx 'nameserver 10.99.0.53' /etc/resolv.conf && \
                             busybox hostname -i | grep -q '^10.99.0.'";

fn rules() -> String {
    let rules = Command::new("iptables-save").output().unwrap();
    String::from_utf8(rules.stdout).unwrap()
}

#[test]
fn tasks_join_networks() {
    let programs = ["/usr/lib/cni/bridge", "iptables", "busybox"];
    if is_root() && available(&programs) && apart(module_path!(), "tasks_join_networks", SCRIPT) {
        within_namespaces();
    }
}

fn within_namespaces() {
    let configs = tempfile::tempdir().unwrap();
    fs::write(configs.path().join("blue.conflist"), CONFIG).unwrap();
    let directory = format!("--network_cni_config_dir={}", configs.path().display());
    let mut host = Host::start(&[&directory, "--default_container_dns=10.99.0.53"]);
    let mut framework = host.framework(true);
    let server = "while true; do printf 'HTTP/1.0 200 OK\\r\\n\\r\\nblue' | \
                  busybox nc -l -p 80 > /dev/null; done";
    let blue = json!({ "type": "MESOS", "network_infos": [{
        "name": "blue", "port_mappings": [{ "host_port": 31080, "container_port": 80 }],
    }] });
    the_host_name_resolves(&mut framework);
    let mut single = task("single", server, &little());
    single["container"] = blue.clone();
    a_foreign_port_is_refused(&mut framework, &single);
    single["resources"].as_array_mut().unwrap().push(own_port());
    single["check"] = json!({ "type": "TCP", "tcp": { "port": 80 },
        "delay_seconds": 0.0, "interval_seconds": 0.1 });
    framework.launch(&[single]);
    let running = framework.until("single", "TASK_RUNNING");
    let network = &running["container_status"]["network_infos"][0];
    assert_eq!(network["name"], "blue", "{running}");
    let address = network["ip_addresses"][0]["ip_address"]
        .as_str()
        .unwrap()
        .to_owned();
    assert!(address.starts_with("10.99.0."), "{running}");
    until("the server answers", || answer(&format!("{address}:80")));
    until("the host's port leads to it", || answer("10.99.0.1:31080"));
    let shown = http_json(host.agent(), "/containers").unwrap();
    let received = &shown[0]["statistics"]["net_rx_bytes"];
    assert!(received.as_u64() > Some(0), "{shown}");
    let network = &shown[0]["status"]["network_infos"][0]["name"];
    assert_eq!(network, "blue", "{shown}");
    // The check connects within the container's network.
    loop {
        let checked = framework.until("single", "TASK_RUNNING");
        if checked["check_status"]["tcp"]["succeeded"] == true {
            break;
        }
    }

    // The tasks of a group share the network of their executor.
    let executor = json!({
        "type": "DEFAULT",
        "executor_id": { "value": "group" },
        "container": { "type": "MESOS", "network_infos": [{ "name": "blue" }] },
        "resources": [amount("cpus", 0.1), amount("mem", 32.0), amount("disk", 32.0)],
    });
    let asks = format!("{NAME_RESOLVES} && until busybox nc 127.0.0.1 99; do sleep 0.05; done");
    let tasks = [("serves", SERVES), ("asks", &asks)];
    let tasks = tasks.map(|(name, line)| task(name, line, &little()));
    framework.launch_group(&executor, &tasks);
    framework.until("asks", "TASK_FINISHED");

    super::disk::restart(&mut host, "--gc_delay=1weeks");
    let web = format!("{address}:80");
    until("the server still answers", || answer(&web));
    framework.call("KILL", json!({ "task_id": { "value": "single" } }));
    framework.until("single", "TASK_KILLED");
    let state = host.path("agent/meta/networks");
    until("nothing is left of the networks", || {
        let is_empty = fs::read_dir(&state).unwrap().count() == 0;
        (is_empty && !rules().contains("10.99.0.")).then_some(())
    });
    an_unknown_network_is_refused(&host, &framework);
}

fn the_host_name_resolves(framework: &mut Framework) {
    // This does not affect the host: `/run/hosts` and the mount over `/etc/hosts` are both private
    // to this mount namespace.
    fs::write("/run/hosts", "127.0.0.1 localhost\n10.1.2.3 of-host\n").unwrap();
    super::installed::run("mount", &["--bind", "/run/hosts", "/etc/hosts"]);
    let line = format!("{NAME_RESOLVES} && test $(uname -n) = web-1 && grep -q of-host /etc/hosts");
    let mut named = task("named", &line, &little());
    named["command"]["user"] = "nobody".into();
    named["container"] =
        json!({ "type": "MESOS", "hostname": "web-1", "network_infos": [{ "name": "blue" }] });
    framework.launch(&[named]);
    framework.until("named", "TASK_FINISHED");
}

fn own_port() -> Value {
    json!({ "name": "ports", "type": "RANGES",
        "ranges": { "range": [{ "begin": 31080, "end": 31080 }] } })
}

fn a_foreign_port_is_refused(framework: &mut Framework, single: &Value) {
    // Use a new task id, because the executor of a failed task keeps running for a short time.
    let mut foreign = single.clone();
    foreign["task_id"]["value"] = json!("foreign");
    framework.launch(&[foreign]);
    let refused = framework.until("foreign", "TASK_FAILED");
    let why = refused["message"].as_str().unwrap();
    assert!(
        why.contains("Port [31080] not included in resources"),
        "{why}"
    );
}

fn an_unknown_network_is_refused(host: &Host, previous: &Framework) {
    let mut unknown = task("unknown", "true", &little());
    unknown["container"] = json!({ "type": "MESOS", "network_infos": [{ "name": "red" }] });
    // Tear down the previous framework, because it still holds offers from before the restart.
    previous.call("TEARDOWN", Value::Null);
    let mut framework = host.framework(true);
    framework.launch(&[unknown]);
    let failed: Value = framework.until("unknown", "TASK_FAILED");
    assert!(
        failed["message"]
            .as_str()
            .unwrap()
            .contains("Unknown CNI network 'red'")
    );
}

/// Returns `Some` if the server at `address` gives the response that the task serves.
fn answer(address: &str) -> Option<()> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    text.ends_with("blue").then_some(())
}
