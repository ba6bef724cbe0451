//! Tests the reasons that `plan what-if` gives for waiting tasks, by checking that the tasks run
//! once the stated reason is removed.

use crate::pages::ask;

/// Runs `tepui plan what-if` on a cluster, and checks the exit status and that the page contains
/// `texts`.
fn says(name: &str, cluster: &str, question: &str, status: u8, texts: &[&str]) {
    let command = format!("what-if --cluster c.yaml {question}");
    let (found, page) = ask(name, &[("c.yaml", cluster)], &command);
    assert_eq!(found, status, "{name}: {page}");
    for text in texts {
        assert!(page.contains(text), "{name}: '{text}' in {page}");
    }
}

/// Two applications lose their tasks on the machine `lost` at the same time. Racks r1 and r2 have
/// ample capacity for them.
fn lost_together(groups: usize, on: &str) -> String {
    format!(
        "
machines:
  - {{ name: m, count: 4, resources: 'cpus:8;mem:8192', attributes: {{ rack: [r1, r2] }} }}
  - {{ name: lost, resources: 'cpus:16;mem:16384', attributes: {{ rack: r3 }} }}
running:
  - {{ name: web, instances: 8, shape: 'cpus=1,mem=64', constraints: ['rack:GROUP_BY:{groups}'],
      on: [{on}] }}
  - {{ name: batch, instances: 8, shape: 'cpus=1,mem=64', on: [lost] }}"
    )
}

/// While rack r1 has more instances than r2, the framework declines the machines of r1. Once r2 has
/// caught up, they must be offered again, whatever the agent order is.
#[test]
fn groups_take_turns_until_all_tasks_run() {
    let cluster = lost_together(2, "lost");
    let same = "The result is the same with each of 10 seeds.";
    says(
        "turns",
        &cluster,
        "--lose rack=r3 --seeds 1..10",
        0,
        &[same],
    );
}

#[test]
fn a_missing_rack_is_the_reason_and_not_what_is_free() {
    let cluster = lost_together(3, "lost, m-1, m-2");
    let lose = "--lose rack=r3";
    let why = "each): rack:GROUP_BY:3 forbids 4 machines, however much is free there.";
    let racks = "web needs 3 values of rack (rack:GROUP_BY:3), and 2 are left.";
    says("third", &cluster, lose, 2, &[why, racks]);
    let more_room = format!("{lose} --add m-1*1");
    says(
        "third-room",
        &cluster,
        &more_room,
        2,
        &["forbids 5 machines"],
    );
    let new_rack = format!("{lose} --add m-1,rack=r9*1");
    says("third-rack", &cluster, &new_rack, 0, &[]);
}

#[test]
fn the_quota_that_keeps_resources_back_is_named() {
    let cluster = "
machines: [ { name: m, count: 2, resources: 'cpus:4;mem:4096' } ]
running: [ { name: web, role: web, instances: 4, shape: 'cpus=1,mem=64' } ]";
    let limit = "but role web would exceed its limit of 4 cpus.";
    let kept = "but the free cpus are kept for what is guaranteed to b.";
    for (quota, status, texts) in [
        ("web:max.cpus=4", 2, &[limit][..]),
        ("web:max.cpus=6", 0, &[]),
        ("b:cpus=4", 2, &[kept]),
        ("b:cpus=1", 0, &[]),
    ] {
        let grow = format!("--grow-app web+2 --quota {quota}");
        says("quota", cluster, &grow, status, texts);
    }
}

/// In this cluster, which of the lost tasks fit again depends on the random order in which machines
/// are offered. The answer must say how much the seed affects the result.
#[test]
fn the_answer_says_how_much_the_seed_matters() {
    let cluster = "
machines:
  - { name: m, count: 8, resources: 'cpus:4;mem:8192', attributes: { rack: r1 } }
  - { name: lost, resources: 'cpus:99;mem:16384', attributes: { rack: r2 } }
running:
  - { name: large, instances: 6, shape: 'cpus=3,mem=512', on: [lost] }
  - { name: small, instances: 12, shape: 'cpus=1,mem=512', on: [lost] }
  - { name: other, instances: 3, shape: 'cpus=2,mem=512', on: [lost] }";
    let lose = "--lose rack=r2";
    let range = "With 5 seeds, 2 to 3 more tasks wait; the median is 3.";
    let fewest = ": 2 tasks have no place, whatever is done.";
    says("seeds", cluster, lose, 2, &[range, fewest]);
    let (_, page) = ask(
        "one-seed",
        &[("c.yaml", cluster)],
        &format!("what-if --cluster c.yaml {lose} --seeds 1..1"),
    );
    assert!(!page.contains("the median is"), "{page}");
}

/// Even with the smallest search budget, the planner must not report that the cluster survives. Of
/// the four hosts, only the loss of the last one, `z`, leaves a task that fits nowhere.
#[test]
fn no_budget_is_so_small_that_a_cluster_survives_by_it() {
    let cluster = "
machines:
  - { name: m, count: 3, resources: 'cpus:4;mem:8192' }
  - { name: z, resources: 'cpus:8;mem:8192' }
running: [ { name: web, shape: 'cpus=8,mem=512', on: [z] } ]";
    let lose = "--lose-any host --budget 1";
    let texts = ["survives 3 of 4 losses", "1 task has no place", "--add"];
    says("last", cluster, lose, 2, &texts);
    let first = cluster.replace("name: z", "name: a").replace("[z]", "[a]");
    let rest = "The budget ended before 3 more losses were simulated.";
    says("first", &first, lose, 2, &[rest]);
}
