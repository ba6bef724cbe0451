//! Tests rolling updates with canaries and deadlines, autoscaling and pods.

use crate::{failures, passes, run};
use tepui_sim::run::Outcome;

const POD: &str =
    "id: /a, scaling: { instances: 2 }, rollout: { deadlineSeconds: 20, canaries: 1 },
    containers: [{ name: init, exec: { command: { shell: sleep 0.5 } } },
        { name: web, healthCheck: { exec: { command: { shell: x } }, delaySeconds: 1,
            intervalSeconds: 1 }, exec: { command: { shell: ";

fn upgrade(behave: &str) -> String {
    format!(
        "cluster: {{ agents: 2 }}
workload: [apps: {{ definitions: [{{ {POD} one }} }} }}] }}],
    placed: {{ /a: [agent-1, agent-2] }} }}]
operations: [{{ at: 9s, deploy: {{ definitions: [{{ {POD} two }} }} }}] }}], behave: {behave} }} }}]
expect: {{ serving: {{ /a: 2 }} }}"
    )
}

fn found(outcome: &Outcome, expectation: &str) -> String {
    let mut all = outcome.judged.iter();
    let one = all.find(|one| one.expectation == expectation);
    one.map_or(String::new(), |one| one.found.clone())
}

#[test]
fn the_canaries_of_a_pod_are_promoted_and_each_instance_counts_once() {
    let outcome = passes(&upgrade("{}"), 1);
    assert!(found(&outcome, "canaries promoted").starts_with("as soon as"));
    assert!(found(&outcome, "deploy /a").starts_with("done after"));
    assert_eq!(outcome.gauges["serving /a"].points.last().unwrap().1, 2);
}

#[test]
fn a_return_fails_the_run_unless_the_program_is_meant_to_be_broken() {
    let outcome = passes(&upgrade("{ /a: { never_healthy: true } }"), 1);
    assert!(found(&outcome, "deploy /a").starts_with("rolled back after 2"));
    let slow = failures(&run(&upgrade("{ /a: { healthy_after: 30s } }"), 1));
    assert!(slow.starts_with("deploy /a: rolled back after"), "{slow}");
}

#[test]
fn autoscale_keeps_its_instances_even_if_fewer_are_placed() {
    let text = "cluster: { agents: 2 }
workload: [apps: { placed: { /a: [agent-1] }, definitions: [{ id: /a, cmd: x, instances: 3,
    autoscale: { minInstances: 2, maxInstances: 4, cpu: 0.5 } }] }]";
    let outcome = passes(text, 1);
    assert!(found(&outcome, "accepted with a hint").contains("no load is simulated"));
    assert_eq!(outcome.gauges["serving /a"].points.last().unwrap().1, 3);
}
