//! Tests rehearsals of clusters that are full of batch work.

use super::Directory;
use serde_json::Value;
use std::process::ExitCode;
use tepui_capacity::sample::{Cluster, add_batch, agent_id, app, batch_role};
use tepui_core::model::{ClaimState, Quota};
use tepui_core::resources::{Quantities, Resources};
use tepui_export::{Claim, Export, Group};

/// Two agents with 4 CPUs. `/web` has an instance on each, and Spark uses all other CPUs.
fn saved(is_marked: bool) -> Directory {
    let mut cluster = Cluster::new(&[4, 4]);
    cluster.start_on(&app("/web", 2, 1.0), &[0, 1]);
    let mut export = cluster.export();
    add_batch(&mut export, &[0, 0, 0, 1, 1, 1]);
    export
        .operator
        .preemptible
        .extend(is_marked.then(batch_role));
    Directory::with(|copy| *copy = tepui_export::file::write(&export))
}

#[test]
fn the_master_stops_preemptible_tasks_and_the_answer_names_them() {
    let directory = saved(true);
    let parts = ["Fits by stopping 2 preemptible tasks (2 of spark on "];
    directory.expect("--scale /web=4 --scenario @s.yaml", 0, &parts);
    assert_eq!(directory.repeat("s.yaml"), ExitCode::SUCCESS);
    let (_, out) = directory.run("--lose host0 --json");
    let answer: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(answer["verdict"], "fits", "{answer}");
    let preempted = answer["preempted"].as_array().unwrap();
    assert_eq!(preempted.len(), 1, "{answer}");
    assert_eq!(preempted[0]["host"], "host1");
}

#[test]
fn a_mark_is_suggested_and_can_be_tried() {
    let directory = saved(false);
    let change = "--scale /web=3 --within 1min";
    directory.expect(change, 1, &["Make role batch preemptible"]);
    let parts = ["Fits by stopping 1 preemptible task", "(--preemptible)"];
    directory.expect(&format!("{change} --preemptible batch"), 0, &parts);
    let parts = ["no framework has the role bacth"];
    directory.expect(&format!("{change} --preemptible bacth"), 3, &parts);
}

/// Agents with these CPUs. `/web` runs on the first, and preemptible tasks on `agents`.
fn beside_spark(cpus: &[u32], agents: &[usize], edit: impl FnOnce(&mut Export)) -> Directory {
    let mut cluster = Cluster::new(cpus);
    cluster.start_on(&app("/web", 1, 1.0), &[0]);
    let mut export = cluster.export();
    add_batch(&mut export, agents);
    export.operator.preemptible.insert(batch_role());
    edit(&mut export);
    Directory::with(|copy| *copy = tepui_export::file::write(&export))
}

fn amounts(text: &str) -> Quantities {
    text.parse::<Resources>().unwrap().quantities()
}

/// Holds 3 CPUs of the second agent for Spark.
fn add_hold(export: &mut Export) {
    export.claims.push(Claim {
        gathering: [].into(),
        framework_id: export.frameworks[1].info.id.clone(),
        name: "request".into(),
        role: batch_role(),
        amounts: amounts("cpus:3;mem:32"),
        count: 2,
        state: ClaimState::Holding,
        held: [(agent_id(1), amounts("cpus:3;mem:32"))].into(),
        reserved: [].into(),
    });
}

#[test]
fn an_app_takes_the_capacity_that_is_held_for_preemptible_work() {
    let directory = beside_spark(&[1, 3], &[], add_hold);
    let (code, out) = directory.run("--scale /web=3 --within 1min --runs 1");
    assert!(code == 0 && !out.contains("stays held"), "{out}");
}

#[test]
fn an_app_that_has_kept_crashing_may_have_to_wait_for_held_capacity() {
    let mut cluster = Cluster::new(&[1, 3]);
    cluster.start_on(&app("/web", 1, 1.0), &[0]);
    cluster.crash_in_a_loop();
    let mut export = cluster.export();
    add_batch(&mut export, &[]);
    export.operator.preemptible.insert(batch_role());
    add_hold(&mut export);
    let directory = Directory::with(|copy| *copy = tepui_export::file::write(&export));
    directory.expect("--scale /web=3 --runs 1", 7, &["/web has kept crashing"]);
}

#[test]
fn the_loss_of_a_gang_in_a_role_with_a_guarantee_leaves_no_verdict() {
    let directory = beside_spark(&[2, 1, 1], &[0, 1, 2], |export| {
        for task in &mut export.frameworks[1].tasks[..2] {
            task.group = Some(Group { id: 0, tasks: 2 });
        }
        let quota = Quota {
            guarantees: amounts("cpus:1"),
            ..Quota::default()
        };
        export.operator.quotas.insert(batch_role(), quota);
    });
    let parts = ["A gang of spark would lose a task"];
    directory.expect("--lose host0 --at-least 0 --runs 1", 7, &parts);
}

#[test]
fn all_tasks_of_a_gang_are_named() {
    let directory = beside_spark(&[1, 1, 1], &[1, 2], |export| {
        for task in &mut export.frameworks[1].tasks {
            task.group = Some(Group { id: 0, tasks: 2 });
        }
    });
    let parts = ["Fits by stopping 2 preemptible tasks (2 of spark on 2 hosts)"];
    directory.expect("--scale /web=2 --runs 1", 0, &parts);
}

#[test]
fn an_app_takes_what_is_only_being_gathered_for_other_work() {
    for (is_gathering, code, answer) in [(true, 0, "Fits."), (false, 1, "stays held")] {
        let directory = beside_spark(&[1, 3], &[], |export| {
            export.operator.preemptible.clear();
            add_hold(export);
            let agents = is_gathering.then(|| agent_id(1));
            export.claims[0].gathering.extend(agents);
        });
        directory.expect("--scale /web=3 --within 1min --runs 1", code, &[answer]);
    }
}
