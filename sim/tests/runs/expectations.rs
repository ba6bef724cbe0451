//! Tests the expectations of scenarios, and how a run reports those that are not met.

use tepui_sim::framework::Schedulers;
use tepui_sim::run::{Options, Outcome, Plan, Run, Verdict};
use tepui_sim::scenario::parse;

const CLUSTER: &str = "
cluster: { masters: 3, agents: 4, attributes: 'rack:r{n}' }
workload: [ { service: { name: web, instances: 20 } } ]
";

fn plan(rest: &str) -> Plan {
    let text = format!("{CLUSTER}{rest}");
    Plan::new("test", parse("test", &text).unwrap(), &Schedulers::new()).unwrap()
}

fn run(rest: &str) -> Outcome {
    Run::new(&plan(rest), 1, Options::default()).finish().0
}

/// The observed value of the outcome's only failed expectation.
fn found(outcome: &Outcome) -> String {
    let broken = outcome.judged.iter().filter(|judged| !judged.held);
    let all: Vec<String> = broken
        .map(|j| format!("{}: {}", j.expectation, j.found))
        .collect();
    assert_eq!(all.len(), 1, "{all:?}");
    all[0].clone()
}

#[test]
fn a_run_in_which_a_fault_never_happened_does_not_pass() {
    for (fault, says) in [
        ("{ at: 5min, crash: leader }", "healed before, at 60s"),
        (
            "{ when: { task-running: 500 }, crash: leader }",
            "'task-running' reached 20 of 500",
        ),
        (
            "{ when: leader-elected, nth: 7, crash: leader }",
            "'leader-elected' reached 1 of 7",
        ),
        (
            "{ at: 5s, drop: { from: leader, kind: install-snapshot } }",
            "no message matched it",
        ),
        (
            "{ at: 10s, crash: agent-1, every: 20s, times: 9 }",
            "only 3 of 9 times",
        ),
        (
            "{ at: 40s, rolling_restart: { of: agents } }",
            "2 processes were not restarted",
        ),
    ] {
        let rest = format!("faults: [ {fault} ]\nliveness: {{ after: 1min }}");
        let outcome = run(&rest);
        assert_eq!(outcome.verdict, Verdict::Expectation, "{fault}");
        assert!(
            found(&outcome).contains(says),
            "{fault}: {}",
            found(&outcome)
        );
        let optional = rest.replace("{ at", "{ optional: true, at");
        let optional = optional.replace("{ when", "{ optional: true, when");
        assert_eq!(run(&optional).verdict, Verdict::Passed, "{fault}");
    }
}

#[test]
fn a_count_that_is_too_high_names_its_events() {
    let outcome = run("
faults: [ { at: 20s, power_cut: agent-2 } ]
liveness: { after: 3min }
expect: { at_most: { task_restarts: 2 } }");
    assert_eq!(outcome.verdict, Verdict::Expectation);
    let broken = outcome.judged.iter().find(|judged| !judged.held).unwrap();
    assert_eq!(broken.events.len(), 3, "two were allowed: {broken:?}");
    for event in &broken.events {
        for part in ["web.", " replaces web."] {
            assert!(event.text.contains(part), "{event:?}");
        }
    }
    assert_eq!(outcome.violations[0].at, broken.events[2].at);
}

#[test]
fn agents_are_targets_by_attribute() {
    let rest = "faults: [ { at: 20s, power_cut: [rack=r1, rack=r3], for: 5s } ]";
    assert_eq!(run(rest).verdict, Verdict::Passed);
    let text = format!("{CLUSTER}faults: [ {{ at: 20s, crash: rack=r9 }} ]");
    let error = Plan::new("test", parse("test", &text).unwrap(), &Schedulers::new()).unwrap_err();
    assert!(
        error.to_string().contains("no agent has this attribute"),
        "{error}"
    );
}

#[test]
fn a_rolling_restart_is_waited_for_and_costs_one_election() {
    let outcome = run("
faults: [ { at: 20s, rolling_restart: { of: all masters, down: 1s, pause: 5s } } ]
expect: { at_most: { elections: 2, task_restarts: 0 } }");
    assert_eq!(outcome.verdict, Verdict::Passed, "{:?}", outcome.violations);
    assert_eq!(outcome.counts["elections"], 2);
}

/// Spare masters do not run until they are added. If a partition into halves included them, most of
/// the running masters would often end up in the same half.
#[test]
fn partitions_divide_the_masters_that_run() {
    let text = "
cluster: { kind: log, masters: 3, spare_masters: 6 }
workload: [ { append: { clients: 2, every: 100ms } } ]
faults: [ { at: 5s, partition: { bridge: master-1 }, for: 1s } ]
random: { halves: { per_minute: 30, for: [500ms, 1s] } }
liveness: { after: 30s }";
    let plan = Plan::new("test", parse("test", text).unwrap(), &Schedulers::new()).unwrap();
    let options = Options {
        timeline: true,
        ..Options::default()
    };
    let (_, world) = Run::new(&plan, 1, options).finish();
    let lines = world.observer.timeline.lines().iter();
    let cuts: Vec<&str> = lines
        .filter(|line| line.text.starts_with("partition"))
        .map(|line| line.text.as_str())
        .collect();
    assert!(cuts.len() > 3, "{cuts:?}");
    let spare = |cut: &&str| (4..=9).any(|n| cut.contains(&format!("master-{n}")));
    assert!(!cuts.iter().any(spare), "{cuts:?}");
}

/// The examples in the guides must be valid, so that users can run them without changes.
#[test]
fn scenarios_in_the_guides_are_valid() {
    let mut count = 0;
    for guide in ["docs/scenarios.md", "SCHEDULERS.md"] {
        let text = std::fs::read_to_string(guide).unwrap();
        let blocks = text.split("```yaml\n").skip(1);
        for block in blocks.filter_map(|block| block.split("```").next()) {
            let scenario = parse(guide, block).unwrap_or_else(|error| panic!("{error}"));
            let names_logic = block.contains("scheduler:") || block.contains("replicated:");
            let is_own = names_logic && guide == "SCHEDULERS.md";
            if !is_own {
                Plan::new(guide, scenario, &Schedulers::new()).unwrap();
            }
            count += 1;
        }
    }
    assert!(count >= 3, "only {count} examples");
}
