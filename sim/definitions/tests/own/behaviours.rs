//! Tests placed instances, program behaviours, steps and assertions, each in a small cluster.

use crate::{failures, passes, run};
use tepui_sim::run::{Outcome, Verdict};

const CLUSTER: &str = "cluster: { agents: [{ count: 2, hostname: twin }, { count: 2 }] }";

fn scenario(workload: &str, rest: &str) -> String {
    format!("{CLUSTER}\nworkload: [{workload}]\n{rest}")
}

/// The number of ready instances of `/a` over time, as pairs of whole seconds and count.
fn serving(outcome: &Outcome) -> Vec<(u64, u64)> {
    let points = outcome.gauges["serving /a"].points.iter();
    points
        .map(|(at, value)| (at.as_secs_f64() as u64, *value))
        .collect()
}

#[test]
fn placed_instances_serve_at_once_on_their_agents_whatever_the_constraints() {
    let text = scenario(
        "apps: { behave: { /a: { healthy_after: 20s } },
            placed: { /a: [agent-2, agent-2, agent-4] },
            definitions: [{ id: /a, cmd: x, instances: 3, constraints: [[hostname, LIKE, agent-3]],
            healthChecks: [{ protocol: MESOS_HTTP }] }] }",
        "faults: [{ when: apps-placed, after: 2s, power_cut: agent-2 }]
liveness: { heal: false, within: 3min }",
    );
    let points = serving(&passes(&text, 1));
    assert!(points.contains(&(0, 3)), "{points:?}");
    assert_eq!(points.iter().rfind(|(at, _)| *at < 15), Some(&(2, 1)));
    assert_eq!(points.last().unwrap().1, 3);
}

#[test]
fn a_placed_instance_without_room_names_its_app_and_its_agent() {
    let workload = "apps: { definitions: [{ id: /a, cmd: x, cpus: 9, instances: 2 }],
        placed: { /a: [agent-3, agent-3] } }";
    let outcome = run(
        &scenario(workload, "liveness: { heal: false, within: 5s }"),
        1,
    );
    let found = failures(&outcome);
    assert!(
        found.contains("placed: /a: 1 placed instance did not start on agent-3"),
        "{found}"
    );
}

#[test]
fn groups_volumes_secrets_and_readiness_checks_work() {
    let workload = "apps: { role: web, placed: { /g/db: [agent-1] }, definitions: [
        { id: /g, apps: [
          { id: db, cmd: x, container: { type: MESOS, volumes:
            [{ containerPath: data, mode: RW, persistent: { size: 10 } }] } },
          { id: web, cmd: x, dependencies: [/g/db], portDefinitions: [{ name: http }],
            secrets: { s: { source: key } }, env: { KEY: { secret: s } },
            readinessChecks: [{ portName: http, httpStatusCodesForReady: [204] }] } ] },
        { id: /a, cmd: x, labels: { TEPUI_EVERY_AGENT: 'true' } } ] }";
    passes(
        &scenario(
            workload,
            "expect: { serving: { /g/db: 1, /g/web: 1, /a: 4 } }",
        ),
        1,
    );
}

#[test]
fn a_version_keeps_its_behaviour_through_a_rollback() {
    let text = scenario(
        "apps: { definitions: [{ id: /a, cmd: one }], behave: { '*': { healthy_after: 3s } } }",
        "operations:
  - { at: 10s, deploy: { definitions: [{ id: /a, cmd: two }],
      behave: { /a: { healthy_after: 2s, hangs_after: 15s, stops_after: 2s } } } }
  - { at: 30s, roll_back: /a }",
    );
    let outcome = passes(&text, 1);
    // An old instance receives SIGTERM after its replacement has run for 5 s, plus a drain of 1 s.
    let expected = [(3, 1), (12, 2), (16, 1), (25, 0), (33, 1)];
    assert!(
        serving(&outcome).ends_with(&expected),
        "{:?}",
        serving(&outcome)
    );
    assert_eq!(outcome.counts["deployments"], 2);
    assert_eq!(outcome.counts["deployment_ms"] / 1000, 8);
}

#[test]
fn a_rollback_without_an_earlier_version_fails_the_run() {
    let workload = "apps: { definitions: [{ id: /a, cmd: x }] }";
    let outcome = run(
        &scenario(workload, "operations: [{ at: 9s, roll_back: /a }]"),
        1,
    );
    assert!(failures(&outcome).starts_with("roll_back /a: refused"));
}

#[test]
fn a_partition_breaks_a_demand_only_if_it_separates_the_clients() {
    let text = |clients: &str| {
        let app = "definitions: [{ id: /a, cmd: x }], placed: { /a: [agent-3] }";
        let rest = "faults: [{ at: 5s, partition: { isolate: agent-3 }, for: 2s }]
expect: { serving: { /a: 1 } }";
        scenario(&format!("apps: {{ {app}, {clients} }}"), rest)
    };
    passes(&text(""), 1);
    let outcome = run(&text("clients_at: agent-4"), 1);
    assert_eq!(outcome.verdict, Verdict::Expectation);
    assert_eq!(outcome.violations[0].at.as_secs_f64(), 5.0);
    assert!(serving(&outcome).ends_with(&[(5, 0), (7, 1)]));
}

#[test]
fn demands_that_were_never_tested_do_not_pass() {
    let workload = "apps: { definitions: [{ id: /a, cmd: x }] },
        jobs: { definitions: [{ name: j, command: 'true', schedule: '0 3 * * *' }] }";
    let rest = "expect: { serving: { /a: 2 }, on_time: { j: 1s }, after_each_fault: { /a: 1s } }";
    let found = failures(&run(&scenario(workload, rest), 1));
    for says in ["were never ready", "no run was due", "no fault happened"] {
        assert!(found.contains(says), "{found}");
    }
}

#[test]
fn a_bound_is_checked_even_if_the_cluster_has_converged_before() {
    let text = |within: &str| {
        let bound = format!("expect: {{ after_each_fault: {{ leader: {within} }} }}");
        scenario(
            "",
            &format!("faults: [{{ at: 5s, crash: leader }}]\n{bound}"),
        )
    };
    assert!(passes(&text("1min"), 1).simulated_s >= 65.0);
    let found = failures(&run(&text("1us"), 1));
    assert!(found.contains("after the fault at 5s"), "{found}");
}

#[test]
fn jobs_fail_report_and_start_their_children() {
    let text = scenario(
        "jobs: { behave: { child: { runs_for: 1s, fails: 100% } }, definitions: [
            { name: parent, command: sleep 1, schedule: R3//PT5S, async: true },
            { name: child, command: x, parents: [parent], retries: 0 } ] }",
        "operations: [{ at: 2min, deploy: { definitions: [{ name: once, command: 'true' }] } }]
expect: { on_time: { parent: 1s } }",
    );
    let outcome = passes(&text, 1);
    assert_eq!(outcome.counts["job_runs"], 7);
    assert_eq!(outcome.counts["job_runs_failed"], 3);
    assert!(
        outcome
            .judged
            .iter()
            .any(|one| one.found == "3 runs started in time")
    );
}

#[test]
fn a_missing_agent_does_not_cancel_a_drain_of_the_others() {
    let text = scenario(
        "apps: { definitions: [{ id: /a, cmd: x }], placed: { /a: [agent-2] } }",
        "operations:
  - { at: 2s, shutdown: agent-1 }
  - { at: 5s, operator: { drain: twin } }
liveness: { heal: false }",
    );
    let points = serving(&passes(&text, 1));
    assert!(points.ends_with(&[(5, 0), (6, 1)]), "{points:?}");
}

#[test]
fn frameworks_really_misbehave() {
    let outcome = |how: &str| {
        let rest = format!(
            "faults: [{{ at: 1s, misbehave: {{ of: b, how: {how} }} }}]
liveness: {{ heal: false, after: 2s, within: 10s }}"
        );
        run(
            &scenario(
                "batch: { name: b, jobs: 9, every: 500ms, lasts: [1s, 1s] }",
                &rest,
            ),
            1,
        )
    };
    assert!(outcome("flood").counts["offers"] > 500);
    // Without an acknowledgement, the agent does not send a task's next update.
    assert!(failures(&outcome("never_acknowledge")).contains("jobs are not over"));
}
