//! Tests how the app scheduler identifies hosts. The cluster network stays disabled, and the marked
//! host's agent is stopped, so nothing is configured on this machine.

use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;

#[test]
fn a_marked_host_reports_with_its_certificate_until_it_is_revoked() {
    let mut cluster = SecureCluster::start(&["--network=none"]);
    let edge = cluster.join("agent", &[]);
    cluster.hosts[edge].stop();
    let operator = cluster.operator();
    let service = cluster.service();
    let hosts = operator.get(cluster.master(), "/security/hosts").json();
    let mut hosts = hosts.as_array().unwrap().iter();
    let id = &hosts.find(|host| host["master"].is_null()).unwrap()["id"];
    let mark = json!({ "name": "edge", "hostId": id });
    operator
        .call(service, "PUT", "/v2/balancers/hosts", &mark)
        .expect(200);

    let report = json!({
        "agent_id": "agent-1", "hostname": "edge", "address": "192.0.2.1", "public_key": "",
        "unresponsive": [], "drop_large_packets": [], "balancer_problem": "HAProxy is missing",
    });
    let poll = json!({ "report": report });
    let path = "/v2/network/poll";
    let update = cluster.as_host(edge).post(service, path, &poll).expect(200);
    assert_eq!(update.json()["is_snapshot"], true);
    let status = operator.get(service, "/v2/apps?embed=tepui&status=waiting");
    let alert = "The load balancer on edge does not run: HAProxy is missing";
    assert_eq!(status.json()["tepui"]["routingAlerts"][0]["text"], alert);
    let audit = operator.get(service, "/security/audit").text();
    assert!(audit.contains("add a load balancer on edge"), "{audit}");
    assert!(!audit.contains(path), "{audit}");
    operator.post(service, path, &poll).expect(403);

    cluster.post("/security/hosts/revoke", &json!({ "id": id }));
    until("the revoked host is no longer a load balancer", || {
        let balancers = operator.get(service, "/v2/balancers").json();
        (balancers["hosts"] == json!([])).then_some(())
    });
}
