//! Tests the explanation of failed runs, the HTML reports, and the shrinker.

use serde::{Deserialize, Serialize};
use tepui_sim::author::{Action, AgentId, Cost, Event, Invariant, Logic, Now, Outbox};
use tepui_sim::author::{Simulated, TaskId, wire};
use tepui_sim::explain::{self, Filter, Story};
use tepui_sim::framework::Schedulers;
use tepui_sim::run::{Options, Plan, Run, Verdict};
use tepui_sim::scenario::parse;

const CLUSTER: &str = "
cluster:
  masters: 3
  agents: 4
  agent_order: random
  master: { leading: { agent_ping_timeout: 1s, max_agent_ping_timeouts: 3 } }
workload: [ service: { name: web, instances: 8 } ]
";

fn plan(text: &str) -> Plan {
    Plan::new("test", parse("test", text).unwrap(), &Schedulers::new()).unwrap()
}

fn story(text: &str) -> Story {
    let plan = plan(text);
    explain::story(&plan, &explain::outcome(&plan, 1))
}

fn shrink(text: &str, seed: u64, runs: u64) -> Result<String, String> {
    let shrunk = explain::shrink("test", text, seed, &Schedulers::new(), runs, &mut |_| true)
        .map_err(|error| error.to_string())?;
    assert!(shrunk.runs <= runs);
    Ok(shrunk.text)
}

#[test]
fn a_broken_count_names_its_cause_and_not_a_later_fault() {
    for (fault, count, root) in [
        (
            "power_cut: agent-2",
            "task_restarts: 0",
            "power cut: agent-2",
        ),
        (
            "power_cut: agent-2, for: 2s",
            "tasks_lost: 0",
            "power cut: agent-2",
        ),
        (
            "pause: agent-2",
            "agents_unreachable: 0",
            "stopped (SIGSTOP): agent-2",
        ),
        (
            "drop: { from: agent-2 }",
            "agents_unreachable: 0",
            "all messages from",
        ),
        (
            "partition: { isolate: leader }",
            "elections: 1",
            "partition: master-",
        ),
        ("crash: leader", "elections: 1", "kill -9: master-"),
        (
            "operator: { drain: agent-2 }",
            "tasks_killed: 0",
            "an operator asks: drain",
        ),
        (
            "operator: { mark_gone: agent-2 }",
            "task_restarts: 0",
            "an operator asks: mark",
        ),
        (
            "scale: { service: web, instances: 9 }",
            "task_starts: 8",
            "scale to 9",
        ),
    ] {
        let text = story(&format!(
            "{CLUSTER}faults:
  - {{ at: 4s, crash: agent-3, for: 100ms }}
  - {{ at: 5s, {fault} }}
  - {{ at: 5001ms, pause: agent-1, for: 1s }}
liveness: {{ after: 50s }}
expect: {{ at_most: {{ {count} }}, eventually: [leader] }}"
        ))
        .text();
        let heading = format!("The chain of causes begins at 5.000s {root}");
        assert!(text.contains(&heading), "{fault}:\n{text}");
    }
}

#[test]
fn the_history_of_an_agent_leaves_out_the_other_agents() {
    let text = story(&format!(
        "{CLUSTER}faults: [ {{ at: 2s, crash: leader }}, {{ at: 5s, power_cut: agent-2 }} ]
expect: {{ at_most: {{ agents_unreachable: 0 }} }}"
    ))
    .text();
    assert!(text.contains("agent-2 is back"), "{text}");
    assert!(text.contains("kill -9: master-"), "{text}");
    assert!(!text.contains("agent-3 is back"), "{text}");
}

#[test]
fn a_service_that_waits_says_why() {
    let text = story(
        "cluster: { masters: 1, agents: 2, resources: 'cpus:2;mem:4096' }
workload: [ service: { name: web, instances: 6, resources: 'cpus:1;mem:1' } ]
liveness: { after: 2s, within: 2s }",
    )
    .text();
    for part in [
        "At 4.000s: web: 4 of 6",
        "why:       web: Both agents",
        "Start agents with",
    ] {
        assert!(text.contains(part), "{part}:\n{text}");
    }
}

#[test]
fn repeated_answers_to_reconciliation_share_one_line() {
    let plan = plan(&format!(
        "{CLUSTER}faults:
  - {{ at: 5s, power_cut: agent-2 }}
  - {{ at: 12s, every: 2s, times: 5, reset: web }}"
    ));
    let options = Options {
        timeline: true,
        ..Options::default()
    };
    let (_, world) = Run::new(&plan, 1, options).finish();
    let lines = world.observer.timeline.lines();
    let count = |part| lines.iter().filter(|line| line.text.contains(part)).count();
    assert_eq!(count("reconciliation repeats"), 1, "{lines:#?}");
    assert_eq!(count("is TASK_UNREACHABLE"), 2, "{lines:#?}");
}

#[test]
fn a_page_has_the_cause_and_filters_and_keeps_text_as_text() {
    let mut story = story(&format!(
        "{CLUSTER}faults: [ {{ at: 5s, power_cut: agent-2, for: 2s }} ]
variants: [ {{ name: '<img src=x>', share: 100% }} ]
expect: {{ at_most: {{ tasks_lost: 0 }} }}"
    ));
    story.notes.push("</script>".into());
    let page = story.html(&Filter::default());
    for part in [
        "begins at 5.000s power cut",
        "agent-2: down from 5.000s to 7.000s",
        "&lt;img",
    ] {
        assert!(page.contains(part), "{part}");
    }
    assert!(!page.contains("<img") && page.matches("</script>").count() == 1);
    let filter = Filter {
        nodes: vec!["agent-2".into()],
        from: Some(6_000_000_000),
        ..Filter::default()
    };
    let page = story.html(&filter);
    let (_, messages) = page.split_once("<details>").unwrap();
    let rows = Vec::from_iter(messages.lines().filter(|line| line.starts_with("<li")));
    let is_kept = |row: &&str| row.contains("agent-2") && !row.contains("<time>0.");
    assert!(rows.len() > 5 && rows.iter().all(is_kept), "{rows:#?}");
}

#[test]
fn a_page_replaces_no_scenario_and_no_filter_is_ignored() {
    let file = format!("{}/kept.yaml", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&file, CLUSTER).unwrap();
    for flags in [["--html", &file], ["--json", "--node=web"]] {
        let words = ["run", &file].into_iter().chain(flags);
        assert_eq!(tepui_sim::cli::run(words.map(Into::into)), 2.into());
    }
    assert_eq!(std::fs::read_to_string(&file).unwrap(), CLUSTER);
}

#[test]
fn a_filter_selects_apps_by_their_tasks() {
    let filter = Filter {
        apps: vec!["/shop/db".into(), "backup".into()],
        ..Filter::default()
    };
    for (text, is_kept) in [
        ("launches shop_db.1f on agent", true),
        ("put /shop/db (2 of build 3)", true),
        ("a process of 1.1-0000/ct:17:0:backup: starts", true),
        ("launches shop_db2.1f", false),
        ("put /shop", false),
    ] {
        assert_eq!(filter.keeps(0, "services", text), is_kept, "{text}");
    }
}

#[test]
fn random_faults_and_variants_shrink_to_one_step() {
    let text = format!(
        "{CLUSTER}random:
  power_cut: {{ per_minute: 20, of: random agent, for: [1s, 2s] }}
  pause: {{ per_minute: 20, for: [10ms, 1s] }}
variants: [ {{ name: hasty, share: 100%, master: {{ registry: {{ store_timeout: 3s }} }} }} ]
liveness: {{ after: 15s }}
expect: {{ at_most: {{ tasks_lost: 0, elections: 100 }} }}"
    );
    let small = shrink(&text, 1, 300).unwrap();
    let plan = plan(&small);
    let scenario = &plan.scenario;
    assert!(
        scenario.random.is_none() && scenario.variants.is_empty(),
        "{small}"
    );
    let size = (scenario.cluster.masters, scenario.cluster.agents.count());
    assert_eq!((size, scenario.faults.len()), ((1, 1), 1), "{small}");
    let outcome = explain::outcome(&plan, scenario.seed.unwrap());
    assert_eq!(outcome.violations[0].invariant, "at_most: tasks_lost 0");
    assert_eq!(shrink(&text, 1, 12), shrink(&text, 1, 12));
}

#[test]
fn a_cluster_does_not_shrink_until_it_fails_without_its_fault() {
    let text = "
cluster: { masters: 1, agents: 2, resources: 'cpus:2;mem:4096' }
workload: [ service: { name: web, instances: 3, resources: 'cpus:1;mem:1' } ]
operations: [ { at: 2s, operator: { drain: agent-2 } } ]
liveness: { after: 4s, within: 3s }";
    let small = shrink(text, 1, 200).unwrap();
    assert!(
        small.contains("drain: agent-") && small.contains("within: 3s"),
        "{small}"
    );
    assert_eq!(
        explain::outcome(&plan(&small), 1).verdict,
        Verdict::Liveness
    );
}

#[test]
fn a_step_that_is_needed_once_is_not_repeated() {
    let text = "cluster: { masters: 1, agents: 0 }
faults: [ { at: 1s, crash: leader, for: 1s, every: 3s, times: 2 } ]
expect: { at_most: { elections: 1 } }";
    let small = shrink(text, 1, 100).unwrap();
    assert!(
        small.contains("crash") && !small.contains("every"),
        "{small}"
    );
}

#[test]
fn a_workload_keeps_an_agent() {
    let text = "cluster: { masters: 1, agents: 2 }
workload: [ service: { name: web, instances: 1 } ]
faults: [ { at: 1s, crash: web, for: 1s } ]
expect: { at_most: { faults: 0 } }";
    let small = shrink(text, 1, 100).unwrap();
    assert!(small.contains("agents: 1"), "{small}");
}

#[test]
fn what_cannot_shrink_is_refused() {
    let calm = "cluster: { masters: 1 }\nliveness: { after: 1s }\n";
    assert!(shrink(calm, 7, 9).unwrap_err().contains("seed 7 passes"));
    let absent = format!("{calm}expect: {{ at_least: {{ elections: 5 }} }}");
    assert!(
        shrink(&absent, 1, 9)
            .unwrap_err()
            .contains("an empty scenario")
    );
}

#[test]
fn every_random_fault_of_the_swarms_is_written_as_a_valid_step() {
    for name in ["random_faults_3", "rolling_upgrade"] {
        let text = std::fs::read_to_string(format!("../scenarios/swarm/{name}.yaml")).unwrap();
        let lines = text
            .lines()
            .filter(|line| !line.contains("mix:") && !line.starts_with("liveness"));
        let text = Vec::from_iter(lines).join("\n") + "\nliveness: { after: 60s, within: 1s }";
        let steps = plan(&text).drawn(1).steps;
        assert!(steps.len() > 40, "{steps:?}");
        plan(&format!("{text}\noperations: [{}]", steps.join(", ")));
    }
}

/// A scheduler with a bug: a lost connection breaks its invariant, or makes it panic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Fragile {
    panics: bool,
    is_broken: bool,
}

impl Logic for Fragile {
    const INVARIANTS: &'static [Invariant<Fragile>] = &[Invariant {
        id: "fragile.whole",
        why: "it is whole",
        cost: Cost::Linear,
        holds: |logic| (!logic.is_broken).then_some(()).ok_or("broken".into()),
    }];

    fn on_event(&mut self, _: Now, event: &Event, _: &mut Outbox<Action>) {
        self.is_broken |= matches!(event, Event::Disconnected);
        assert!(!(self.panics && self.is_broken), "broken");
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: Now, _: &[u8]) -> Result<(), wire::DecodeError> {
        Ok(())
    }
}

impl Simulated for Fragile {
    fn missing(&self) -> Option<String> {
        None
    }
}

#[test]
fn a_panic_and_an_invariant_that_is_found_late_have_their_cause() {
    for (panics, verdict) in [(true, Verdict::Crash), (false, Verdict::Safety)] {
        let text = format!(
            "workload: [ scheduler: {{ logic: fragile, settings: {{ panics: {panics} }} }} ]
faults: [ {{ at: 5s, reset: fragile }}, {{ at: 6s, crash: follower }} ]"
        );
        let schedulers = Schedulers::new().with("fragile", Fragile::clone);
        let plan = Plan::new("test", parse("test", &text).unwrap(), &schedulers).unwrap();
        let outcome = explain::outcome(&plan, 1);
        assert_eq!(outcome.verdict, verdict);
        let text = explain::story(&plan, &outcome).text();
        let heading = "The chain of causes begins at 5.000s all connections reset";
        assert!(text.contains(heading), "{text}");
        assert!(text.starts_with("At 5."), "{text}");
        assert_eq!(text.contains("(noticed at "), !panics, "{text}");
    }
}
