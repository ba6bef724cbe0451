//! Tests which objects a change applies to, and that suggested commands are safe to paste into a
//! shell.

use crate::world::Place;
use tepui_api::model::{AgentState, Cluster, FrameworkState, Task};
use tepui_api::sample::Size;

fn task(cluster: &Cluster, id: &str) -> Task {
    let mut tasks = cluster.tasks().iter();
    let found = tasks.find(|task| *task.id == *id);
    found.expect("the task is there").clone()
}

/// Renames an agent's host.
fn rename(place: &mut Place, id: &str, host: &str) {
    let agent = place.fake.cluster.agent(id);
    let mut agent = agent.expect("the agent is there").clone();
    agent.hostname = host.into();
    place.fake.cluster.put_agent(agent);
}

#[test]
fn the_same_change_again_leaves_other_things_alone() {
    let mut place = Place::new(Size::Small);
    rename(&mut place, "d3f1-S1", "node-1");
    rename(&mut place, "d3f1-S10", "node-10");
    let words = ["mark-gone", "node-1", "--yes"];
    assert_eq!(place.run(&words).code, 0);
    assert!(place.fake.acts[0].contains("\"d3f1-S1\""));
    let mut gone = place
        .fake
        .cluster
        .agent("d3f1-S1")
        .expect("the agent is there")
        .clone();
    gone.state = AgentState::Gone;
    place.fake.cluster.put_agent(gone);
    let ran = place.run(&words);
    assert_eq!((ran.code, place.fake.acts.len()), (3, 1), "{}", ran.errors);
    assert!(ran.errors.contains("agent d3f1-S1 (node-1, gone"));
    assert!(ran.errors.contains("is gone already"), "{}", ran.errors);
    // The leader eventually removes an agent from its list. Simulate that.
    place.fake.cluster.remove_agent("d3f1-S1");
    let ran = place.run(&words);
    assert_eq!((ran.code, place.fake.acts.len()), (3, 1), "{}", ran.errors);
    assert!(ran.errors.contains("  d3f1-S10  node-10"), "{}", ran.errors);
}

#[test]
fn a_part_of_a_name_is_not_enough_for_a_change() {
    for words in [
        &["kill", "t.206"][..],
        &["kill", "206", "--framework", "marathon"],
        &["drain", "gent-0001"],
        &["mark-gone", "S10"],
        &["deactivate", "0.0.1:5051"],
        &["drain", "agent-0001:505"],
        &["teardown", "maratho"],
        &["forget-filters", "0000"],
        &["maintenance", "plan", "gent-0001", "--from", "22:00"],
    ] {
        let mut place = Place::new(Size::Small);
        let ran = place.run(&[words, &["--yes"]].concat());
        assert_eq!(ran.code, 3, "{words:?}: {}", ran.errors);
        assert!(place.fake.acts.is_empty(), "{words:?}");
    }
}

#[test]
fn an_agent_has_an_address_and_an_application_a_name() {
    for name in ["10.0.0.1:5051", "agent-0001:5051", "AGENT-0001"] {
        let mut place = Place::new(Size::Small);
        let ran = place.run(&["drain", name, "--yes"]);
        assert_eq!((ran.code, &*ran.errors), (0, ""), "{name}");
        assert!(place.fake.acts[0].contains("[\"d3f1-S1\"]"), "{name}");
    }
    let mut place = Place::new(Size::Small);
    let mut only = task(&place.fake.cluster, "cart.206");
    only.id = "single.1".into();
    only.name = "".into();
    place.fake.cluster.put_task(only);
    let ran = place.run(&["kill", "single", "--yes"]);
    assert_eq!((ran.code, &*ran.errors), (0, ""));
    assert!(place.fake.acts[0].contains("single.1"));
}

#[test]
fn an_id_wins_over_the_same_name_of_another() {
    let mut place = Place::new(Size::Small);
    let mut hostile = place
        .fake
        .cluster
        .framework("d3f1-0001")
        .expect("it is there")
        .clone();
    hostile.name = "d3f1-0000".into();
    place.fake.cluster.put_framework(hostile);
    let ran = place.run(&["teardown", "d3f1-0000", "--yes"]);
    assert_eq!(ran.code, 0, "{}", ran.errors);
    assert!(place.fake.acts[0].contains("\"framework\":\"d3f1-0000\""));
    assert!(
        ran.errors.contains("with this id: marathon"),
        "{}",
        ran.errors
    );
    let shown = place.run(&["frameworks", "d3f1-0000"]);
    assert!(shown.out.starts_with("marathon: "), "{}", shown.out);
    // Even after the framework with this id has finished, the id must not select the other
    // framework that uses it as a name.
    let mut ended = place
        .fake
        .cluster
        .framework("d3f1-0000")
        .expect("it is there")
        .clone();
    ended.state = FrameworkState::Ended;
    place.fake.cluster.put_framework(ended);
    let ran = place.run(&["teardown", "d3f1-0000", "--yes"]);
    assert_eq!((ran.code, place.fake.acts.len()), (3, 1), "{}", ran.errors);
    assert!(ran.errors.contains("has ended already"), "{}", ran.errors);
}

#[test]
fn commands_to_paste_are_quoted() {
    let mut place = Place::new(Size::Small);
    let mut evil = task(&place.fake.cluster, "cart.206");
    evil.id = "x$(touch y).1".into();
    place.fake.cluster.put_task(evil);
    let mut framework = place
        .fake
        .cluster
        .framework("d3f1-0000")
        .expect("it is there")
        .clone();
    framework.name = "cart;touch y".into();
    place.fake.cluster.put_framework(framework);
    rename(&mut place, "d3f1-S1", "a`touch y`");
    let mut shows = |words: &[&str], command: &str| {
        let ran = place.run(words);
        let text = ran.out + &ran.errors;
        assert!(text.contains(command), "{words:?}: {text}");
    };
    shows(&["tasks", "x$(touch y).1"], "tepui logs 'x$(touch y).1'");
    shows(&["frameworks", "d3f1-0000"], "tepui why 'cart;touch y'");
    shows(&["agents", "d3f1-S1"], "tepui tasks --agent 'a`touch y`'");
    shows(&["cat", "x$(touch y).1"], "`tepui ls 'x$(touch y).1'`");
}
