//! Tests what a waiting claim says about the things in its way.

use std::collections::HashMap;
use tepui_api::model::{Amounts, Claim, Cluster, Role, Task};
use tepui_api::sample::{self, NOW, Size};
use tepui_api::view::{ClaimDescriber, ClaimRow};
use tepui_core::model::ClaimState;
use tepui_core::resources::Role as RoleName;

fn cpus(count: f64) -> Amounts {
    Amounts::new(count, 0.0, 0.0, 0.0)
}

fn any_task(cluster: &Cluster) -> Task {
    let mut tasks = cluster.tasks().iter();
    tasks.find(|task| task.occupies).cloned().unwrap()
}

/// A claim for two CPUs of the framework of `task`, which holds `held` on that task's agent.
fn claim(name: &str, task: &Task, held: f64) -> Claim {
    Claim {
        name: name.into(),
        framework_id: task.framework_id.clone(),
        role: "web".into(),
        resources: cpus(2.0),
        count: 1,
        together: false,
        state: ClaimState::Holding,
        since: NOW,
        until: None,
        held: cpus(held),
        agents: vec![task.agent_id.clone()],
        victims: Vec::new(),
        victim_count: 0,
        waits_for_guarantees: false,
    }
}

fn row(cluster: &Cluster, claim: &Claim) -> ClaimRow {
    ClaimDescriber::new(cluster, NOW).row(claim)
}

#[test]
fn a_claim_names_the_hold_of_another_claim_of_its_framework() {
    let mut cluster = sample::cluster(Size::Well);
    let task = any_task(&cluster);
    let small = claim("/small", &task, 0.5);
    let held = |count| HashMap::from([(task.agent_id.clone(), cpus(count))]);
    cluster.set_claims(vec![claim("/large", &task, 3.0), small.clone()], held(3.5));
    let text = row(&cluster, &small).text;
    let cause = "Unused capacity (3 CPUs) is held for work that waits for more, such as /large";
    assert!(text.ends_with(cause), "{text}");
    cluster.set_claims(vec![small.clone()], held(0.5));
    let text = row(&cluster, &small).text;
    assert!(text.ends_with("run there"), "{text}");
}

#[test]
fn a_claim_names_the_guarantee_that_prevents_a_preemption() {
    let mut cluster = sample::cluster(Size::Well);
    let web = claim("/web", &any_task(&cluster), 0.0);
    let any_role = cluster.roles().values().next().cloned().unwrap();
    cluster.marked.insert(RoleName::new("batch").unwrap());
    for (consumed, is_named) in [(5.0, true), (6.0, false)] {
        cluster.set_roles([Role {
            name: "batch".into(),
            guarantee: cpus(4.0),
            consumed: cpus(consumed),
            ..any_role.clone()
        }]);
        let remedy = row(&cluster, &web).remedies.remove(0).text;
        let cause = "Role batch is preemptible, but keeps its guarantee of 4 CPUs";
        assert_eq!(remedy.contains(cause), is_named, "{remedy}");
    }
}

#[test]
fn a_framework_occupies_an_agent_until_its_last_task_there_has_ended() {
    let mut cluster = sample::cluster(Size::Well);
    let any = any_task(&cluster);
    let steps = [
        ("a", true, 1),
        ("b", true, 1),
        ("a", false, 1),
        ("b", false, 0),
    ];
    for (id, occupies, count) in steps {
        cluster.put_task(Task {
            id: id.into(),
            agent_id: "new".into(),
            occupies,
            ..any.clone()
        });
        assert_eq!(cluster.tasks().frameworks_on("new").count(), count);
    }
}

#[test]
fn the_preview_of_a_mark_warns_of_an_unknown_role() {
    let cluster = sample::cluster(Size::Well);
    let body = r#"{"do":"preemptible","role":"nope","preemptible":true,"dry_run":true}"#;
    let response = crate::TestRequest::post("/tepui/v1/act", body).answer(&cluster);
    let text = crate::text(&response);
    assert!(text.contains("the cluster has no such role"), "{text}");
}
