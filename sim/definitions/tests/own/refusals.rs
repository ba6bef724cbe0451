//! Checks that invalid scenarios are rejected before the run, with a clear message.

use crate::plan;
use tepui_sim::framework::Schedulers;
use tepui_sim::run::Plan;

const CLUSTER: &str = "cluster: { agents: [{ count: 2, hostname: twin }, { count: 1 }] }";

fn refusal(workload: &str, rest: &str) -> String {
    let text = format!("{CLUSTER}\nworkload: [{workload}]\n{rest}");
    plan(&text).expect_err(&text).message
}

#[test]
fn a_pushed_image_needs_no_push() {
    let container = "{ type: MESOS, docker: { image: 'tepui.internal/a:v1' } }";
    let apps = format!("apps: {{ definitions: [{{ id: /a, container: {container} }}] }}");
    crate::passes(&format!("{CLUSTER}\nworkload: [{apps}]"), 1);
}

#[test]
fn invalid_workloads_are_refused() {
    for (keys, says) in [
        ("files: [none.json]", "none.json: cannot be read"),
        (
            "definitions: [{ id: /a, cpus: x }]",
            "/cpus: expected a JSON number",
        ),
        (
            "definitions: [{ id: /a, cmd: x }, { id: /b, cmd: x, cpus: 0 }]",
            "\"/b\": /cpus: must be at least",
        ),
        (
            "definitions: [{ id: /a, cmd: x }, { id: /b, cmd: x, container: { volumes: \
             [{ containerPath: d, persistent: { size: 1 } }] } }], role: '*'",
            "\"/b\": /container/volumes: Persistent volumes need a role: add `role: web`",
        ),
        ("definitions: [{ name: a }]", "this is a job"),
        (
            "files: [shop.json], behave: { /shp: {} }",
            "did you mean '/shop'?",
        ),
        ("behave: { '*': { fails: 1% } }", "needs `runs_for"),
        (
            "behave: { '*': { runs_for: [2s, 1s] } }",
            "the shorter one first",
        ),
        (
            "files: [shop.json], placed: { /shop: [agent-4] }",
            "no agent is called",
        ),
        (
            "files: [shop.json], placed: { /shop: [twin] }",
            "several agents are on",
        ),
        (
            "definitions: [{ id: /a, cmd: x }], placed: { /a: [agent-1, agent-2] }",
            "/a has 1 instance, not 2",
        ),
        ("clients_at: nowhere", "no node is called 'nowhere'"),
    ] {
        let found = refusal(&format!("apps: {{ {keys} }}"), "");
        assert!(found.contains(says), "{keys}: {found}");
    }
    let found = refusal("jobs: { definitions: [{ name: a, command: ./a }] }", "");
    assert!(found.contains("say how long it takes"), "{found}");
    assert!(refusal("apps: {}, apps: {}", "").contains("in one `apps`"));
}

#[test]
fn invalid_steps_and_demands_are_refused() {
    for (rest, says) in [
        ("faults: [{ at: 1s, deploy: {} }]", "needs `files` or"),
        (
            "faults: [{ at: 1s, deploy: { definitions: [{ id: /shop }] } }]",
            "must either contain",
        ),
        (
            "faults: [{ at: 1s, deploy: { definitions: [{ name: a }] } }]",
            "add `jobs: {}`",
        ),
        (
            "faults: [{ at: 1s, roll_back: /cart }]",
            "'/cart' is not defined",
        ),
        (
            "faults: [{ at: 1s, roll_back: /shop, for: 1s }]",
            "has no `for`",
        ),
        (
            "faults: [{ at: 1s, scale: { instances: 1 } }]",
            "either `app",
        ),
        (
            "expect: { serving: { /cart: 1 } }",
            "'/cart' is not defined",
        ),
        (
            "expect: { on_time: { a: 1s } }",
            "needs the workload `jobs`",
        ),
        ("expect: { after_each_fault: { shop: 1s } }", "not a goal"),
        (
            "expect: { at_most: { task_restarts: 0 } }",
            "use `task_starts`",
        ),
    ] {
        let found = refusal("apps: { files: [shop.json] }", rest);
        assert!(found.contains(says), "{rest}: {found}");
    }
}

#[test]
fn a_simulator_without_readers_names_the_one_that_has_them() {
    let bad = Plan::load_with(&crate::incidents().join("own_app.yaml"), &Schedulers::new());
    assert!(bad.unwrap_err().message.contains("use `tepui sim run`"));
}
