//! Named volumes, and the steps that move and restore volumes.

use crate::{failures, passes, plan, run};
use tepui_apps::PathId;
use tepui_core::access::{Action, Object};
use tepui_core::model::{FrameworkInfo, TaskInfo};
use tepui_export::{Everything, Export, Framework, Viewer};
use tepui_sim::machine::SimNode;
use tepui_sim::run::Outcome;
use tepui_snapshot::Source;

/// `/shop` has a writer and a reader of one volume.
fn shop(workload: &str, rest: &str) -> String {
    format!(
        "cluster: {{ masters: 1, agents: 3 }}
workload:
  - apps:
      role: web
      definitions:
        - id: /shop
          volumes: {{ data: {{ size: 100Mi }} }}
          apps:
            - {{ id: db, cmd: x, volumes: [{{ volume: data, path: data }}] }}
            - {{ id: web, cmd: x, volumes: [{{ volume: data, path: data, readOnly: true }}] }}
{workload}
{rest}"
    )
}

/// Keeps `agent-3` out of use until the volume has another host.
fn with_step(step: &str, rest: &str) -> String {
    let operations = format!(
        "operations:
  - {{ at: 15s, start: agent-3 }}
  - {{ at: 30s, {step} }}
faults:
  - {{ at: 0s, power_cut: agent-3 }}
{rest}"
    );
    shop("", &operations)
}

fn results(outcome: &Outcome) -> String {
    let lines = outcome.judged.iter();
    let lines = lines.map(|judged| format!("{}: {}\n", judged.expectation, judged.found));
    lines.collect()
}

const MOVE: &str = "move_volume: { volume: /shop/data, to: agent-3 }";

#[test]
fn a_move_takes_the_apps_along_under_a_new_leader() {
    let rest = "  - { when: operation-copying, jitter: 4s, crash: leader of services, for: 5s }
  - { at: 90s, power_cut: [agent-1, agent-2] }
liveness: { heal: false, after: 2min }";
    for seed in 1..=3 {
        let found = results(&passes(&with_step(MOVE, rest), seed));
        assert!(found.contains("move_volume /shop/data: done"), "{found}");
    }
}

#[test]
fn a_move_to_a_lost_host_fails_and_leaves_the_apps_running() {
    let rest = "  - { when: operation-copying, power_cut: agent-3 }
liveness: { heal: false, after: 2min }";
    let found = failures(&run(&with_step(MOVE, rest), 1));
    assert!(found.contains("move_volume /shop/data: failed"), "{found}");
    let step = "move_volume: { volume: /shop/data, to: agent-3, may_fail: true }";
    passes(&with_step(step, rest), 1);
}

#[test]
fn a_restore_brings_the_apps_of_a_lost_host_back() {
    let rest = "  - { at: 20s, power_cut: [agent-1, agent-2] }
liveness: { heal: false, after: 13min }";
    // The masters wait 10 minutes for the majority of their agents.
    let step = "after: 11min, restore_volume: { volume: /shop/data, to: agent-3 }";
    let found = results(&passes(&with_step(step, rest), 1));
    assert!(found.contains("restore_volume /shop/data: done"), "{found}");
}

#[test]
fn the_volume_of_one_instance_moves() {
    let text = "cluster: { agents: 3 }
workload:
  - apps:
      role: web
      definitions: [{ id: /db, cmd: x, instances: 2, volumes: [{ path: data, size: 10Mi }] }]
      placed: { /db: [agent-1, agent-2] }
operations:
  - { at: 20s, move_volume: { app: /db, from: agent-2, to: agent-3 } }
faults: [{ at: 60s, power_cut: agent-2 }]
liveness: { heal: false, after: 2min }
expect: { serving: { /db: 1 } }";
    passes(text, 1);
}

#[test]
fn a_job_waits_for_its_volume_to_be_defined() {
    let jobs = |volume: &str| {
        let workload = format!(
            "  - jobs:
      definitions:
        - {{ name: dump, command: sleep 1, volumes: [{{ volume: {volume}, path: data }}] }}"
        );
        shop(&workload, "expect: { at_least: { job_runs: 1 } }")
    };
    passes(&jobs("/shop/data"), 1);
    let found = failures(&run(&jobs("/shop/other"), 1));
    assert!(found.contains("/shop/other does not exist"), "{found}");
}

#[test]
fn a_volume_that_fits_nowhere_fails_the_run() {
    let text = "cluster: { agents: 2 }
workload:
  - apps: { role: web, definitions: [{ id: /a, volumes: { big: { size: 9000Gi } }, apps: [] }] }
liveness: { within: 30s }";
    let found = failures(&run(text, 1));
    assert!(found.contains("/a/big lacks its space"), "{found}");
}

#[test]
fn invalid_steps_are_refused() {
    for (step, says) in [
        (
            "move_volume: { volume: /shop/data }",
            "needs the agent `to`",
        ),
        ("restore_volume: { volume: /shop/dta }", "no group defines"),
        ("restore_volume: { to: agent-1 }", "needs either"),
        ("move_volume: { app: /shop/db, to: web9 }", "no agent is"),
    ] {
        let message = plan(&with_step(step, "")).unwrap_err().message;
        assert!(message.contains(says), "{message}");
    }
    let placed = shop("      placed: { /shop/db: [agent-1] }", "");
    let message = plan(&placed).unwrap_err().message;
    assert!(message.contains("host of its named volume"), "{message}");
}

/// A reader who may see only the app `/shop/web`.
struct OneApp;

impl Viewer for OneApp {
    fn may(&self, action: Action, object: &Object<'_>) -> bool {
        action != Action::ViewApps || object.app == Some("/shop/web")
    }

    fn sees_framework(&self, _: &FrameworkInfo) -> bool {
        true
    }

    fn sees_task(&self, _: &FrameworkInfo, _: &TaskInfo) -> bool {
        true
    }
}

#[test]
fn an_export_has_the_visible_volumes_and_holds() {
    let step = "move_volume: { volume: /shop/data, to: agent-3, copy_takes: 1h }";
    let rest = "liveness: { heal: false, after: 1min, within: 20s }";
    let plan = plan(&with_step(step, rest)).unwrap();
    let (_, world) = tepui_sim::explain::outcome_and_world(&plan, 1)
        .ok()
        .unwrap();
    let node = world.node(world.masters()[0]);
    let Some(SimNode::Master(master)) = &node.machine else {
        panic!("the master runs");
    };
    let source = Source::of(master).unwrap().with_apps_named("services");
    let export = |viewer: &dyn Viewer| source.export(node.clock.read(world.now).wall, viewer);
    let held = |export: &Export| Vec::from_iter(export.procedures.held.iter().map(PathId::shown));
    let volumes = |export: &Export| {
        let apps = export.frameworks.iter().find_map(Framework::apps).unwrap();
        apps.restore(export.taken_at).unwrap().named_volumes()
    };
    let whole = export(&Everything).unwrap();
    assert_eq!(held(&whole), ["/shop/db", "/shop/data", "/shop/web"]);
    assert_eq!(whole.procedures.data_agents.len(), 2);
    let arriving = Vec::from_iter(whole.procedures.arriving.values());
    assert_eq!(arriving[0].milli("cpus"), 2000);
    assert!(volumes(&whole)[0].agent.is_some());
    let part = export(&OneApp).unwrap();
    assert_eq!(held(&part), ["/shop/web"]);
    assert_eq!(part.procedures.arriving, whole.procedures.arriving);
    assert!(volumes(&part).is_empty());
}
