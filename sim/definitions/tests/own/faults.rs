//! Tests bad hosts, failing checks, overlapping job runs, and the explanation of a failed
//! assertion.

use crate::{failures, passes, plan, run};
use tepui_sim::explain;

#[test]
fn new_tasks_fail_on_a_bad_host_until_it_recovers() {
    let text = "cluster: { agents: 2 }
workload:
  - apps:
      definitions: [{ id: /a, cmd: x, constraints: [[hostname, LIKE, agent-2]] }]
  - jobs: {}
faults: [{ at: 10s, fail_tasks: agent-2, for: 20s }]
operations:
  - { at: 11s, scale: { app: /a, instances: 2 } }
  - { at: 11s, deploy: { definitions: [
      { name: bad, command: 'true', retries: 0, constraints: [[hostname, EQUALS, agent-2]] },
      { name: good, command: 'true', retries: 0, constraints: [[hostname, EQUALS, agent-1]] } ] } }
expect: { serving: { /a: 1 }, at_least: { tasks_failed: 3 } }";
    let outcome = passes(text, 1);
    let mut points = outcome.gauges["serving /a"].points.iter();
    let (second_serves, _) = points.find(|(_, serving)| *serving == 2).unwrap();
    assert!(second_serves.as_secs_f64() > 30.0);
    assert_eq!(outcome.counts["job_runs"], 2);
    assert_eq!(outcome.counts["job_runs_failed"], 1);
}

#[test]
fn instances_survive_failing_checks_only_below_their_limit() {
    for protocol in ["HTTP", "MESOS_HTTP"] {
        let outcome = |limit: u32| {
            let text = format!(
                "cluster: {{ agents: 2 }}
workload:
  - apps:
      definitions:
        - {{ id: /b, cmd: x }}
        - {{ id: /a, cmd: x, instances: 2, healthChecks: [{{ protocol: {protocol},
            intervalSeconds: 5, timeoutSeconds: 1, maxConsecutiveFailures: {limit} }}] }}
faults: [{{ at: 40s, fail_checks: /a, for: 30s }}]
expect: {{ serving: {{ /b: 1 }} }}"
            );
            passes(&text, 1)
        };
        for (limit, killed) in [(3, 2), (10, 0)] {
            let outcome = outcome(limit);
            assert_eq!(outcome.counts["tasks_killed"], killed, "{protocol}");
            let points = outcome.gauges["serving /a"].points.iter();
            let points = Vec::from_iter(points.map(|(at, n)| (at.as_secs_f64() as u64, *n)));
            assert!(points.contains(&(40, 0)), "{points:?}");
            assert!(
                points.iter().all(|(at, _)| !(41..70).contains(at)),
                "{points:?}"
            );
            assert_eq!(points.last(), Some(&(70, 2)));
        }
    }
}

fn overlapping(fields: &str) -> String {
    format!(
        "cluster: {{ agents: 2 }}
workload: [jobs: {{ definitions: [{{ name: j, command: sleep 15, {fields} }}] }}]
liveness: {{ after: 1min }}
expect: {{ no_overlap: [j] }}"
    )
}

#[test]
fn runs_of_a_job_overlap_only_if_it_is_concurrent() {
    passes(&overlapping("schedule: R//PT10S"), 1);
    let found = failures(&run(
        &overlapping("schedule: R//PT10S, concurrent: true"),
        1,
    ));
    assert!(found.starts_with("no_overlap: j: ct:"), "{found}");
    assert!(found.contains("still runs on agent-"), "{found}");
    let found = failures(&run(&overlapping("schedule: '0 3 * * *'"), 1));
    assert!(found.contains("no run started"), "{found}");
}

#[test]
fn an_unknown_app_or_job_is_refused() {
    let text = overlapping("schedule: R//PT10S").replace("[j]", "[k]");
    assert!((plan(&text).unwrap_err().message).contains("no_overlap: 'k' is not defined"));
    let text = "workload: [apps: { definitions: [{ id: /a, cmd: x }] }]
faults: [{ at: 1s, fail_checks: /b }]";
    assert!((plan(text).unwrap_err().message).contains("fail_checks: '/b' is not defined"));
}

#[test]
fn the_chain_begins_at_a_power_cut_that_ends_several_instances() {
    let text = "cluster: { agents: 2 }
workload:
  - apps:
      definitions: [{ id: /a, cmd: x, instances: 4 }]
      placed: { /a: [agent-1, agent-2, agent-2, agent-2] }
faults: [{ at: 10s, power_cut: agent-2, for: 5s }]
expect: { serving: { /a: 2 } }";
    let plan = plan(text).unwrap();
    let text = explain::story(&plan, &explain::outcome(&plan, 1)).text();
    assert!(
        text.contains("causes begins at 10.000s power cut: agent-2"),
        "{text}"
    );
}
