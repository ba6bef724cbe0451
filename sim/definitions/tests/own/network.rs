//! Tests apps that use the cluster network, and publish domains.

use crate::{passes, plan};

fn web(cmd: &str) -> String {
    format!(
        "{{ id: /shop/web, cmd: {cmd}, instances: 2, cpus: 0.1, networks: [{{ mode: container }}],
    container: {{ type: MESOS, portMappings: [{{ containerPort: 80 }}] }},
    healthChecks: [{{ protocol: HTTP, intervalSeconds: 2, timeoutSeconds: 1 }}],
    publish: [shop.example], allowFrom: [/blog], timeouts: {{ drainSeconds: 5 }} }}"
    )
}

#[test]
fn a_rolling_update_on_the_network_passes_its_checks_and_waits_only_briefly_for_hosts() {
    let text = format!(
        "cluster: {{ agents: 3 }}
workload: [apps: {{ definitions: [{}] }}]
operations: [{{ at: 9s, deploy: {{ definitions: [{}] }} }}]
expect: {{ serving: {{ /shop/web: 2 }}, at_most: {{ deployment_ms: 5000 }} }}",
        web("one"),
        web("two")
    );
    let outcome = passes(&text, 1);
    assert_eq!(outcome.probes["network.address-assigned"], 4);
}

#[test]
fn a_scenario_with_a_domain_of_another_group_is_refused() {
    let text = "cluster: { agents: 1 }
workload: [apps: { definitions: [{ id: /shop/web, cmd: x, publish: [shop.example] }] }]
operations: [{ at: 9s, deploy: {
    definitions: [{ id: /blog/web, cmd: x, publish: [shop.example] }] } }]";
    let why = plan(text).unwrap_err().to_string();
    assert!(why.contains("belongs to another top-level group"), "{why}");
}

#[test]
fn the_defaults_of_an_older_scenario_change_no_key() {
    let with = |defaults: &str, aliases: &str| {
        let app = format!("{{ id: /a, cmd: x, aliases: {aliases} }}");
        plan(&format!(
            "cluster: {{ agents: 1 }}
workload: [apps: {{ defaults: '{defaults}', definitions: [{app}] }}]"
        ))
    };
    assert!(with("0.3", "[]").is_ok());
    for (defaults, wanted) in [("0.3", "aliases"), ("0.4", "aliases"), ("1", "remove")] {
        let why = with(defaults, "7").unwrap_err().to_string();
        assert!(why.contains(wanted), "{why}");
    }
}
