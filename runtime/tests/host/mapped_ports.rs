//! Who can reach a mapped port, and what `tepui doctor` says about it.

use super::installed::run;
use crate::support::framework::{Framework, little, task};
use crate::support::mesh::{self, Mesh};
use crate::support::needs::{apart, available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::{tepui, until};
use serde_json::{Value, json};
use std::net::TcpStream;
use std::time::Duration;
use tepui_testkit::identity::saved_token;
use tepui_testkit::network::{Namespace, Network};

/// The address of the test itself.
const HUB: &str = "10.77.0.254";

/// Keeps the state of the CNI plugins and of ufw away from the host's.
const PRIVATE_FILES: &str = "mkdir -p /var/lib/cni && mount -t tmpfs tmpfs /var/lib/cni
    cp -a /etc/ufw /run/ufw && mount --bind /run/ufw /etc/ufw";

/// Installs an `ip` that cannot show the details of a device, like that of Ubuntu 24.04 with VXLAN
/// on a newer kernel.
const BROKEN_IP: &str = r#"mkdir /run/bin
    printf '#!/bin/sh\ncase " $* " in *" -d "*) exit 139; esac\nexec %s "$@"\n' "$(command -v ip)" \
        >/run/bin/ip
    chmod 755 /run/bin/ip; export PATH=/run/bin:$PATH"#;

fn namespace(cluster: &SecureCluster, host: usize) -> Namespace {
    cluster.builder.network.as_ref().unwrap().node(host).clone()
}

fn shell(namespace: &Namespace, script: &str) -> String {
    namespace.enter(|| Ok(run("sh", &["-ec", script]))).unwrap()
}

fn connects(from: &Namespace, ip: &str, port: u16) -> bool {
    let to = format!("{ip}:{port}").parse().unwrap();
    let connect = || TcpStream::connect_timeout(&to, Duration::from_millis(300));
    from.enter(connect).is_ok()
}

fn until_connects(from: &Namespace, ip: &str, port: u16) {
    let what = format!("{ip}:{port} accepts a connection");
    until(&what, || connects(from, ip, port).then_some(()));
}

/// Starts a server on the cluster's only agent. Returns its internal and its public port, and the
/// framework that keeps it running.
fn serve(cluster: &SecureCluster, mut network: Value) -> (u16, u16, Framework) {
    let info = json!({ "user": "nobody", "name": "ports", "failover_timeout": 600,
        "checkpoint": true });
    let mut framework = Framework::subscribe_as(&cluster.operator(), cluster.master(), &info);
    let offer = framework.offer();
    framework.accept(&offer, &json!([]));
    let mut offered = offer["resources"].as_array().unwrap().iter();
    let ports = offered.find(|one| one["name"] == "ports").unwrap();
    let internal = ports["ranges"]["range"][0]["begin"].as_u64().unwrap() as u16;
    let public = internal + 1;
    let mut resources = little();
    resources.push(json!({ "name": "ports", "type": "RANGES",
        "ranges": { "range": [{ "begin": internal, "end": public }] } }));
    let mut server = task("server", "exec busybox httpd -f -p 3000", &resources);
    network["port_mappings"] = json!([
        { "host_port": internal, "container_port": 3000, "internal": true },
        { "host_port": public, "container_port": 3000 },
    ]);
    server["container"] = json!({ "type": "MESOS", "network_infos": [network] });
    framework.launch(&[server]);
    framework.until("server", "TASK_RUNNING");
    (internal, public, framework)
}

#[test]
fn an_internal_port_admits_the_clusters_hosts_despite_ufw_and_nobody_else() {
    let name = "an_internal_port_admits_the_clusters_hosts_despite_ufw_and_nobody_else";
    let programs = ["/usr/lib/cni/bridge", "iptables", "ufw", "busybox"];
    if is_root() && available(&programs) && apart(module_path!(), name, PRIVATE_FILES) {
        let network = Network::new().unwrap();
        let hub = network.hub().clone();
        let result = hub.enter(|| {
            behind_ufw(SecureCluster::new(Some(network)), &hub);
            Ok(())
        });
        result.unwrap();
    }
}

fn init_without_agent(cluster: &mut SecureCluster) {
    let index = cluster.add_host();
    let ip = format!("--ip={}", cluster.hosts[index].ip);
    cluster.launch(index, &["init", &ip, "--network=none", "--no_agent"]);
    cluster.hosts[index].until_ready();
    cluster.token = saved_token(cluster.directory()).unwrap();
}

fn behind_ufw(mut cluster: SecureCluster, hub: &Namespace) {
    init_without_agent(&mut cluster);
    let further = format!("--set=agent.internal_port_clients={HUB}");
    let host = cluster.add_host();
    let stranger = cluster.add_host();
    let [master, own, stranger] = [0, host, stranger].map(|index| namespace(&cluster, index));
    let ip = cluster.hosts[host].ip.clone();
    shell(&own, "ufw allow 5051/tcp; ufw --force enable");
    let token = cluster.new_token(&json!({ "purpose": "agent" }));
    let arguments = cluster.arguments(host, &["join", cluster.master(), &token], &[&further]);
    cluster.launch(host, &arguments);
    cluster.hosts[host].until_ready();
    let (internal, public, _framework) = serve(&cluster, json!({ "name": "bridge" }));
    until_connects(&stranger, &ip, public);
    assert!(!connects(&stranger, &ip, internal));
    until("the agent logs how to admit the stranger", || {
        assert!(!connects(&stranger, &ip, internal));
        let log = std::fs::read_to_string(cluster.hosts[host].path("logs/agent.log")).unwrap();
        log.contains("list it in --internal_port_clients")
            .then_some(())
    });
    for admitted in [&own, &master, hub] {
        until_connects(admitted, &ip, internal);
    }

    let report = own.enter(|| tepui().arg("doctor").output()).unwrap();
    let text = String::from_utf8_lossy(&report.stdout);
    assert!(text.contains("WARNING  mapped_ports"), "{text}");
    let named = format!("open to everyone: {public}/tcp (to 10.249.0.2:3000)\n");
    assert!(text.contains(&named), "{text}");
    assert_eq!(report.status.success(), !text.contains("MISSING"), "{text}");

    // Without a master, the next agent restores the rules from its own copy of the list.
    cluster.hosts[0].stop();
    cluster.hosts[host].restart_part("agent");
    shell(&own, "ufw --force disable; iptables -t mangle -F");
    until("the rules are restored", || {
        (!connects(&stranger, &ip, internal)).then_some(())
    });
    until_connects(&master, &ip, internal);
    until_connects(&stranger, &ip, public);
    cluster.start_host(0);

    let late = cluster.join("agent", &[]);
    let newcomer = namespace(&cluster, late);
    until_connects(&newcomer, &ip, internal);
    cluster.says(&["hosts", "revoke", &cluster.hosts[late].ip, "--yes"]);
    until("the revoked host is refused", || {
        (!connects(&newcomer, &ip, internal)).then_some(())
    });
}

#[test]
fn the_cluster_network_has_internal_ports_and_needs_no_details_from_ip() {
    let name = "the_cluster_network_has_internal_ports_and_needs_no_details_from_ip";
    if is_root()
        && mesh::is_supported()
        && available(&["busybox"])
        && apart(module_path!(), name, BROKEN_IP)
    {
        Mesh::run(1, on_the_cluster_network);
    }
}

fn on_the_cluster_network(mesh: &mut Mesh) {
    let own = namespace(&mesh.cluster, 0);
    let index = || shell(&own, "ip -o link show tepui-net | cut -d: -f1");
    until("the device exists", || (!index().is_empty()).then_some(()));
    let before = index();
    mesh.cluster.hosts[0].restart_part("agent");
    mesh.deploy(&[mesh.app("/client", 0, "exec sleep 600")]);
    assert_eq!(index(), before, "the next agent adopts the device");

    let group = json!({ "labels": [{ "key": "group", "value": "/shop" }] });
    let (internal, public, _framework) = serve(
        &mesh.cluster,
        json!({ "name": "_cluster", "labels": group }),
    );
    let ip = &mesh.cluster.hosts[0].ip;
    let hub = mesh.cluster.builder.network.as_ref().unwrap().hub();
    until_connects(hub, ip, public);
    assert!(!connects(hub, ip, internal));
    until_connects(&mesh.instances("/client")[0].namespace, ip, internal);
}

#[test]
fn the_short_port_is_internal_in_a_new_cluster() {
    let name = "the_short_port_is_internal_in_a_new_cluster";
    if is_root()
        && mesh::is_supported()
        && available(&["/usr/lib/cni/bridge", "busybox", "ufw"])
        && apart(module_path!(), name, PRIVATE_FILES)
    {
        Mesh::run(1, |mesh| {
            let mut app = mesh.app("/web", 0, "exec busybox httpd -f -p 3000");
            app["networks"] = json!([{ "mode": "container/bridge" }]);
            app["port"] = json!(3000);
            mesh.deploy(&[app]);
            let tasks = mesh.get("/v2/apps/web/tasks");
            let port = tasks["tasks"][0]["ports"][0].as_u64().unwrap() as u16;
            let ip = &mesh.cluster.hosts[0].ip;
            until_connects(&namespace(&mesh.cluster, 0), ip, port);
            let stranger = mesh.cluster.builder.network.as_ref().unwrap().hub();
            assert!(!connects(stranger, ip, port));
        });
    }
}

fn last_offered_port(cluster: &SecureCluster) -> u16 {
    let agents = cluster.operator().get(cluster.master(), "/slaves").json();
    let range = agents["slaves"][0]["resources"]["ports"].as_str().unwrap();
    let (_, last) = range.trim_end_matches(']').rsplit_once('-').unwrap();
    last.parse().unwrap()
}

#[test]
fn a_long_mapping_is_internal_unless_it_is_fixed_or_opened() {
    let name = "a_long_mapping_is_internal_unless_it_is_fixed_or_opened";
    if is_root()
        && mesh::is_supported()
        && available(&["/usr/lib/cni/bridge", "busybox", "ufw"])
        && apart(module_path!(), name, PRIVATE_FILES)
    {
        Mesh::run(1, |mesh| {
            // The server starts only with the variables that Marathon would set.
            let command = r#"[ "$HOST" ] && [ $PORT0 != 3000 ] && exec busybox httpd -f -p 3000"#;
            let mut app = mesh.app("/web", 0, command);
            app["networks"] = json!([{ "mode": "container/bridge" }]);
            app["container"] = json!({ "type": "MESOS", "portMappings": [
                { "containerPort": 3000, "hostPort": 0 },
                { "containerPort": 3000, "hostPort": 0, "internal": false },
                { "containerPort": 3000, "hostPort": last_offered_port(&mesh.cluster) },
            ] });
            app["healthChecks"] =
                json!([{ "protocol": "TCP", "intervalSeconds": 1, "delaySeconds": 0 }]);
            mesh.deploy(&[app]);
            let tasks = mesh.get("/v2/apps/web/tasks");
            let port = |index: usize| tasks["tasks"][0]["ports"][index].as_u64().unwrap() as u16;
            let ip = &mesh.cluster.hosts[0].ip;
            let stranger = mesh.cluster.builder.network.as_ref().unwrap().hub();
            until_connects(stranger, ip, port(1));
            until_connects(stranger, ip, port(2));
            assert!(!connects(stranger, ip, port(0)));
        });
    }
}
