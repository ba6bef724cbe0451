//! Tests `submit` steps, and the assertions about them.

use crate::{failures, passes, plan, run};
use tepui_sim::run::Verdict;

fn scenario(submit: &str, rest: &str) -> String {
    format!(
        "cluster: {{ masters: 1, agents: 2, resources: 'cpus:2;mem:999;ports:[31000-32000]' }}
workload: [jobs: {{ schedulers: 1 }}]
operations: [{{ at: 5s, submit: {{ name: s, cpus: 2, {submit} }} }}]
{rest}"
    )
}

#[test]
fn an_array_takes_turns_on_the_hosts() {
    let text = |within: &str| {
        let expect = format!("expect: {{ submissions: {{ s: {{ succeeds_within: {within} }} }} }}");
        scenario("array: 1-4, behave: { runs_for: 10s }", &expect)
    };
    assert_eq!(passes(&text("30s"), 1).counts["task_starts"], 4);
    let found = failures(&run(&text("15s"), 1));
    assert!(found.contains("s succeeds_within 15s: after 2"), "{found}");
}

#[test]
fn a_command_that_fails_uses_its_retries() {
    let text = scenario(
        "retries: 1, behave: { runs_for: 1s, fails: 100% }",
        "expect: { submissions: { s: { succeeds_within: 1min, interruptions: 0 } } }",
    );
    let outcome = run(&text, 1);
    assert_eq!(outcome.counts["task_starts"], 2);
    let expected = "submissions: s succeeds_within 60s: 0 of 1 succeeded\n";
    assert_eq!(failures(&outcome), expected);
}

#[test]
fn a_gang_that_loses_a_host_is_interrupted_once() {
    let text = scenario(
        "hosts: 2, retries: 1, behave: { runs_for: 20s }",
        "faults: [{ at: 10s, power_cut: agent-2, for: 5s }]
expect: { submissions: { s: { succeeds_within: 2min, interruptions: 0 } } }",
    );
    let expected = "submissions: s interruptions 0: 1\n";
    assert_eq!(failures(&run(&text, 1)), expected);
}

#[test]
fn a_gang_that_never_starts_does_not_pass() {
    let outcome = run(&scenario("hosts: 3, behave: { runs_for: 1s }", ""), 1);
    assert_eq!(outcome.verdict, Verdict::Liveness);
    assert!(failures(&outcome).contains("s has not finished: "));
}

#[test]
fn a_wrong_submission_is_refused_before_the_run() {
    let runs = "behave: { runs_for: 1s }";
    let other = "expect: { submissions: { t: { interruptions: 0 } } }";
    for (text, wanted) in [
        (scenario("", ""), "say how long it takes"),
        (scenario(&format!("array: x, {runs}"), ""), "array: "),
        (
            scenario(&format!("hosts: 0, {runs}"), ""),
            "number of hosts",
        ),
        (scenario(runs, other), "submissions: 't' is not defined"),
        (
            scenario(runs, "").replace("jobs", "apps"),
            "workload `jobs`",
        ),
    ] {
        let why = plan(&text).unwrap_err().to_string();
        assert!(why.contains(wanted), "{why}");
    }
}
