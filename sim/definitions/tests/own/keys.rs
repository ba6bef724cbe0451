//! Tests that a key of a definition takes effect, or gets a warning.

use crate::{passes, run};

#[test]
fn a_quota_limits_an_app_in_the_role_of_its_group() {
    let text = "cluster: { masters: 1, agents: 2 }
workload: [apps: { role: services, schedulers: 1,
    definitions: [{ id: /old/a, cmd: x, cpus: 4, instances: 0, role: old }] }]
operations:
  - { at: 1s, operator: { quota: { role: old, limit: { cpus: 4 } } } }
  - { at: 2s, scale: { app: /old/a, instances: 4 } }
liveness: { heal: false, within: 10s }";
    assert_eq!(run(text, 1).counts["task_starts"], 1);
}

#[test]
fn an_app_in_a_preemptible_role_is_preempted() {
    let text = "cluster: { masters: 1, agents: 2, resources: 'cpus:4;mem:999;ports:[31000-32000]' }
workload: [apps: { role: services, schedulers: 1, definitions: [
    { id: /old/a, cmd: x, cpus: 4, instances: 2, role: old },
    { id: /new/a, cmd: x, cpus: 4, instances: 0 }] }]
operations:
  - { at: 1s, operator: { preemptible: { old: true } } }
  - { at: 10s, scale: { app: /new/a, instances: 1 } }
liveness: { heal: false }";
    let outcome = run(text, 1);
    assert_eq!(outcome.counts["tasks_preempted"], 1);
    assert_eq!(outcome.gauges["serving /new/a"].points.last().unwrap().1, 1);
}

#[test]
fn keys_without_an_effect_are_named() {
    let text = "cluster: { masters: 1, agents: 1 }
workload:
  - apps: { definitions: [{ id: /a, cmd: x, publish: [a.example], uris: [http://a.example/f] },
        { id: /plain, cmd: x, env: { A: b } }] }
  - jobs: { definitions: [{ name: j, cmd: sleep 1, manual: true }] }";
    let judged = passes(text, 1).judged.into_iter();
    let hints = judged.filter(|one| one.expectation == "accepted with a hint");
    let expected = [
        "/a: not simulated: fetch, publish (without `balancers`)",
        "j: not simulated: manual (nothing starts the job)",
    ];
    assert_eq!(Vec::from_iter(hints.map(|one| one.found)), expected);
}
