//! Tests edge cases in which the simulator could easily report the wrong verdict.

use crate::{failures, passes, plan, run};

/// Builds a scenario in which two instances of `/a` run on the two agents of the host `twin`.
fn placed(rest: &str) -> String {
    format!(
        "cluster: {{ agents: [{{ count: 2, hostname: twin }}, {{ count: 1 }}] }}
workload: [apps: {{ definitions: [{{ id: /a, cmd: x, cpus: 9, instances: 2 }}],
  placed: {{ /a: [agent-1, agent-2] }} }}]
{rest}"
    )
}

#[track_caller]
fn fails(text: &str, says: &str) {
    let found = failures(&run(text, 1));
    assert!(found.contains(says), "{text}\n{found}");
}

/// Runs a scenario that must pass, and returns its results, one per line.
fn results(text: &str) -> String {
    let judged = passes(text, 1).judged.into_iter();
    judged.map(|one| one.found + "\n").collect()
}

#[test]
fn a_power_cut_ends_the_tasks_of_a_dead_agent() {
    let rest = "faults: [{ at: 5s, crash: agent-1 }, { at: 6s, power_cut: agent-1 }]
expect: { serving: { /a: 2 } }";
    fails(&placed(rest), "1 of /a ready at 6s");
}

#[test]
fn a_run_without_a_healing_lasts_until_a_silent_agent_is_noticed() {
    for fault in ["partition: { isolate: agent-1 }", "crash: agent-1"] {
        let rest = format!("faults: [{{ at: 5s, {fault} }}]\nliveness: {{ heal: false }}");
        let counts = passes(&placed(&rest), 1).counts;
        assert_eq!(counts["agents_unreachable"], 1, "{fault}");
        assert_eq!(counts["task_starts"], 3, "{fault}");
    }
}

#[test]
fn the_healing_does_not_keep_a_bound() {
    let rest = "faults: [{ at: 5s, power_cut: twin }]
expect: { after_each_fault: { /a: 2min } }";
    fails(&placed(rest), "0 of 2 instances of /a are ready");
}

#[test]
fn a_bound_names_the_faults_for_which_it_was_not_checked() {
    let rest = "faults: [{ at: 5s, every: 1s, times: 3, reset: agent-3 }]
expect: { after_each_fault: { /a: 2s } }";
    assert!(results(&placed(rest)).contains("held after 1 fault; not checked for 2"));
}

#[test]
fn maintenance_takes_down_all_agents_of_a_host() {
    for target in ["twin", "agent-1"] {
        let rest = format!(
            "operations: [{{ at: 5s, operator: {{ maintenance: {target} }} }},
  {{ at: 6s, operator: {{ machines_down: {target} }} }},
  {{ at: 9s, operator: {{ machines_up: {target} }} }}]"
        );
        let outcome = passes(&placed(&rest), 1);
        assert_eq!(outcome.counts["agents_removed"], 2, "{target}");
    }
}

#[test]
fn a_deployment_that_is_given_up_counts_for_the_longest() {
    let rest = "operations:
  - { at: 5s, scale: { app: /a, instances: 9 } }
  - { at: 35s, roll_back: /a }
expect: { at_most: { deployment_ms: 20s } }";
    fails(&placed(rest), "deployment_ms 20000: 30");
}

#[test]
fn a_deployment_of_the_same_definition_says_so() {
    let rest = "operations:
  - { at: 5s, deploy: { definitions: [{ id: /a, cmd: x, cpus: 9, instances: 2 }] } }
  - { at: 6s, scale: { app: /a, instances: 3 } }";
    let found = results(&placed(rest));
    assert!(found.contains("was replaced\ndone after"), "{found}");
}

#[test]
fn faults_before_an_app_serves_do_not_test_its_demand() {
    let text = "cluster: { agents: 2 }
workload: [apps: { definitions: [{ id: /a, cmd: x }], behave: { /a: { healthy_after: 9s } } }]
faults: [{ at: 5s, power_cut: all agents, for: 5s }]
expect: { serving: { /a: 1 } }";
    fails(text, "after the last fault began");
}

#[test]
fn a_job_that_has_not_ended_has_not_succeeded() {
    let text = "cluster: { agents: 1 }
workload: [jobs: { definitions: [{ name: j, command: sleep 600; exit 1 }] }]
expect: { at_most: { job_runs_failed: 0 } }";
    fails(text, "no run of a job ended");
}

#[test]
fn the_hints_of_the_apis_are_shown() {
    let text = "cluster: { agents: 1 }
workload:
  - apps: { definitions: [{ id: /a, cmd: x, residency: {}, instance: 2 }] }
  - jobs: { definitions: [{ name: j, command: sleep 1, container: { type: DOCKER } }] }";
    let found = results(text);
    assert!(found.contains("/a: residency is ignored"), "{found}");
    assert!(found.contains("the spelling of instance:"), "{found}");
    assert!(
        found.contains("j: it runs without its container"),
        "{found}"
    );
}

#[test]
fn errors_name_the_right_key_or_what_real_agents_refuse() {
    for (text, says) in [
        (
            "workload: [replicated: { logic: services, settings: { apps: [shop.json] } }]",
            "`apps: { files: [shop.json] }`",
        ),
        (
            "workload: [service: { instances: 4, constraints: [x] }]",
            "Constraints belong to an app",
        ),
        (
            "faults: [{ at: 60s, deploy: shop.json }]",
            "`deploy: { files: [shop.json] }`",
        ),
        (
            "expect: { at_least: { running: { shop: 4 } } }",
            "serving: { /shop: 4 }",
        ),
        (
            "workload: [apps: { definitions: [{ id: /a, cmd: x, container: { type: MESOS,
                volumes: [{ containerPath: d, mode: RW, persistent: { size: 1 } }] } }] }]",
            "add `role: web`",
        ),
        (
            "workload: [jobs: { definitions: [{ name: j, command: sleep 1,
                fetch: [{ uri: /a, output_file: /b }] }] }]",
            "its tasks cannot start",
        ),
    ] {
        let found = plan(text).expect_err(text).message;
        assert!(found.contains(says), "{text}: {found}");
    }
}
