//! The cluster network and the load balancer of `tepui init`, and the commands that manage them.

use crate::support::needs::{apart, available};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::net::UdpSocket;
use tepui_needs::skip;
use tepui_testkit::identity::saved_token;
use tepui_testkit::network::Network;

/// Runs a command that must fail, and returns its exit code and message.
#[track_caller]
fn fails(cluster: &SecureCluster, arguments: &[&str]) -> (i32, String) {
    let output = cluster.run(arguments);
    assert!(!output.status.success(), "{output:?}");
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code().unwrap(), message)
}

fn network(cluster: &SecureCluster) -> Value {
    serde_json::from_str(&cluster.says(&["network", "--json"])).unwrap()
}

#[test]
fn an_impossible_network_is_refused_before_the_cluster_is_created() {
    let mut cluster = SecureCluster::new(None);
    cluster.add_host();
    let work_dir = format!("--work_dir={}", cluster.hosts[0].node.work_dir.display());
    for (flag, code, why) in [
        ("--network=vxlan", 1, "no cluster was created"),
        ("--subnet=10.0.0.0/30", 2, "from /12"),
    ] {
        let words = cluster.arguments(0, &["init"], &[flag, "--no_start", &work_dir]);
        let failure = fails(&cluster, &Vec::from_iter(words.iter().map(String::as_str)));
        assert!(failure.0 == code && failure.1.contains(why), "{failure:?}");
        assert!(!cluster.hosts[0].path("security").exists());
    }
}

#[test]
fn the_choices_of_init_apply_at_the_first_start_and_never_again() {
    let test = "the_choices_of_init_apply_at_the_first_start_and_never_again";
    if !available(&["nft", "conntrack", "haproxy"]) || !apart(module_path!(), test, "") {
        return;
    }
    let network = match Network::new() {
        Ok(network) => network,
        Err(error) => return skip(format!("needs root and the program ip: {error}")),
    };
    let hub = network.hub().clone();
    let test = || {
        first_start(&mut SecureCluster::new(Some(network)));
        Ok(())
    };
    hub.enter(test).unwrap();
}

fn first_start(cluster: &mut SecureCluster) {
    cluster.add_host();
    let ip = cluster.hosts[0].ip.clone();
    let flags = ["--network=vxlan", "--subnet=10.96.0.0/16", "--balancer"];
    let init = cluster.arguments(0, &["init"], &flags);
    cluster.launch(0, &[&init[..], &[String::from("--no_start")]].concat());
    assert_eq!(cluster.hosts[0].node.wait(), 0);
    cluster.start_host(0);
    cluster.token = saved_token(cluster.directory()).unwrap();
    let settings = network(cluster);
    assert_eq!(settings["tunnel"], "vxlan");
    assert_eq!(settings["subnet"], "10.96.0.0/16");
    until("the load balancer runs", || {
        let listed = cluster.says(&["balancer", "--json"]);
        listed.contains(r#""state":"running""#).then_some(())
    });
    let enabled = cluster.says(&["network", "enable", "--mtu=1300"]);
    assert!(enabled.contains("MTU 1300. 1 host joined"), "{enabled}");
    publish(cluster);
    // This host cannot create a tunnel whose port is taken.
    let index = cluster.add_host();
    let namespace = cluster.builder.network.as_ref().unwrap().node(index);
    let _taken = namespace.enter(|| UdpSocket::bind("0.0.0.0:4793")).unwrap();
    let token = cluster.new_token(&json!({ "purpose": "agent" }));
    let join = cluster.arguments(index, &["join", cluster.master(), &token], &[]);
    cluster.launch(index, &join);
    until("join names the problem", || {
        let log = cluster.hosts[index].node.log_text();
        log.contains("network: UDP port 4793 is in use")
            .then_some(())
    });
    let (code, message) = fails(cluster, &["network", "enable"]);
    assert!(code == 1 && message.contains("4793 is in use"), "{message}");

    cluster.says(&["balancer", "remove", &ip, "--yes"]);
    assert_eq!(fails(cluster, &["balancer", "remove", &ip, "--yes"]).0, 3);
    cluster.says(&["network", "disable", "--yes"]);
    cluster.hosts[0].stop();
    cluster.launch(0, &init);
    cluster.hosts[0].until_ready();
    assert_eq!(network(cluster)["enabled"], false);
    assert_eq!(cluster.says(&["balancer", "--json"]), "");

    let added = cluster.says(&["balancer", "add", &ip, "--http-port=8000"]);
    assert!(added.contains("listens on port 8000"), "{added}");
    cluster.says(&["balancer", "remove", &ip, "--yes"]);
}

/// Publishes a domain whose secret is not a certificate, which only the load balancer finds out.
fn publish(cluster: &SecureCluster) {
    let file = cluster.path("app.json");
    let path = file.to_str().unwrap();
    let site = json!({ "domain": "shop.example", "tls": { "secret": "shop/tls" } });
    let app = json!({ "id": "/shop/web", "cmd": "sleep 600", "instances": 0, "publish": [site] });
    fs::write(&file, app.to_string()).unwrap();
    cluster.says(&["secret", "set", "shop/tls", "--file", path]);
    cluster.says(&["run", path]);
    until("status reports the certificate", || {
        let status = cluster.says(&["status"]);
        status.contains("App /shop/web: The load").then_some(())
    });
    let domains = cluster.says(&["domains"]);
    assert!(domains.contains("secret shop/tls, none yet"), "{domains}");
    let secrets = cluster.says(&["secret", "list"]);
    assert!(secrets.contains("app /shop/web (certificate)"), "{secrets}");
}
