//! Drains and maintenance of hosts with apps.

use crate::{failures, passes, plan, run};
use tepui_sim::run::Outcome;
use tepui_sim::scenario::parse;

/// Builds a scenario with four agents, in which the two instances of `/a` run on the first two.
fn scenario(app: &str, operator: &str, rest: &str) -> String {
    format!(
        "cluster: {{ agents: 4 }}
workload:
  - apps:
      role: web
      definitions: [{{ id: /a, cmd: x, instances: 2, {app} }}]
      placed: {{ /a: [agent-1, agent-2] }}
operations: [{{ at: 10s, operator: {{ {operator} }} }}]
{rest}"
    )
}

const DRAIN: &str = "drain: [agent-1, agent-2], start_first: true";

/// The time at which a third instance becomes ready, in whole seconds.
fn first_replacement(outcome: &Outcome) -> Option<u64> {
    let mut points = outcome.gauges["serving /a"].points.iter();
    let (at, _) = points.find(|(_, serving)| *serving > 2)?;
    Some(at.as_secs_f64() as u64)
}

#[test]
fn start_first_drains_without_a_gap() {
    let rest = "expect: { serving: { /a: 2 }, at_least: { tasks_killed: 2 } }
liveness: { heal: false }";
    passes(&scenario("", DRAIN, rest), 1);
    let plain = run(&scenario("", "drain: [agent-1, agent-2]", rest), 1);
    assert!(failures(&plain).contains("at worst 0"));
}

#[test]
fn start_first_continues_with_a_new_leader() {
    let rest = "faults:
  - { when: agent-deactivated, jitter: 5s, crash: leader of services, for: 5s }
  - { when: agent-drained, nth: 2, crash: agent-1, for: 1s }
expect: { serving: { /a: 2 } }
liveness: { after: 2min }";
    for seed in 1..=5 {
        passes(&scenario("", DRAIN, rest), seed);
    }
}

#[test]
fn start_first_kills_nothing_if_no_other_agent_fits() {
    let app = "constraints: [[hostname, LIKE, 'agent-[12]']]";
    let rest = "liveness: { heal: false, steady: 2min }";
    let outcome = run(&scenario(app, &format!("{DRAIN}, timeout: 30s"), rest), 1);
    let found = failures(&outcome);
    assert!(
        found.contains("Timed out after 30s. /a: No offer"),
        "{found}"
    );
    assert_eq!(outcome.counts["tasks_killed"], 0);
}

#[test]
fn start_first_leaves_tasks_with_volumes_to_the_drain() {
    let app = "container: { type: MESOS, volumes:
        [{ containerPath: data, mode: RW, persistent: { size: 10 } }] }";
    let outcome = run(&scenario(app, DRAIN, "liveness: { heal: false }"), 1);
    assert!(failures(&outcome).contains("0 of 2 instances are ready"));
    assert_eq!(outcome.counts["task_starts"], 2);
}

#[test]
fn instances_move_five_minutes_before_a_maintenance() {
    let rest = "expect: { serving: { /a: 2 } }\nliveness: { after: 3min }";
    let moved_at = |window: &str| {
        let step = format!("maintenance: [agent-1, agent-2], {window}");
        first_replacement(&passes(&scenario("", &step, rest), 1))
    };
    assert!((10..25).contains(&moved_at("").unwrap()));
    assert!((130..145).contains(&moved_at("starts_in: 7min, lasts: 1h").unwrap()));
    assert_eq!(moved_at("lasts: 0s"), None);
}

#[test]
fn an_option_without_its_request_is_refused() {
    for (operator, says) in [
        ("deactivate: agents, start_first: true", "option of `drain`"),
        ("drain: agents, timeout: 1s", "`timeout` needs"),
        ("drain: agents, lasts: 1s", "options of `maintenance`"),
    ] {
        let message = plan(&scenario("", operator, "")).unwrap_err().message;
        assert!(message.contains(says), "{message}");
    }
    let text =
        format!("cluster: {{ agents: 2 }}\noperations: [{{ at: 1s, operator: {{ {DRAIN} }} }}]");
    let message = parse("a.yaml", &text).unwrap_err().message;
    assert_eq!(message, "`start_first` needs the workload `apps`");
}

#[test]
fn a_plain_drain_does_not_wait_for_a_replacement_that_cannot_fit() {
    let app = "publish: [a.example], constraints: [[hostname, LIKE, 'agent-[12]'], \
               [hostname, UNIQUE]]";
    let drain = "drain: agent-1, routed_first: true";
    let outcome = run(&scenario(app, drain, "liveness: { after: 1min }"), 1);
    let found = failures(&outcome);
    assert!(found.contains("1 of 2 instances are ready"), "{found}");
    assert_eq!(outcome.counts["tasks_killed"], 1);
}

#[test]
fn a_removal_is_refused_as_by_the_command() {
    let app = "constraints: [[hostname, LIKE, 'agent-[12]'], [hostname, UNIQUE]]";
    let outcome = run(&scenario(app, "remove_host: agent-1", ""), 1);
    let found = failures(&outcome);
    assert!(found.contains("refused: its tasks do not fit"), "{found}");
    assert_eq!(outcome.counts["tasks_killed"], 0);
}

#[test]
fn a_rebalance_without_moves_makes_its_own_plan() {
    let text = "cluster: { agents: 2 }
workload:
  - apps:
      definitions: [{ id: /a, cmd: x, instances: 4, cpus: 0.5 }]
      placed: { /a: [agent-1, agent-1, agent-1, agent-1] }
operations: [{ at: 20s, operator: { rebalance: [] } }]
expect: { serving: { /a: 4 }, at_least: { tasks_killed: 1 } }";
    passes(text, 1);
}
