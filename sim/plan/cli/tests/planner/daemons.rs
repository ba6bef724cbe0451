//! Tests that every answer treats per-host daemons as part of the machines: they start and end with
//! them.

use crate::pages::ask;

/// The exporter runs on each of eight hosts. Four of the hosts also have another task.
const IDLE: &str = "
machines:
  - { name: a, count: 8, resources: 'cpus:8;mem:8192', attributes: { rack: [r1, r2] } }
running:
  - { name: exporter, instances: 8, shape: 'cpus=0.5,mem=64', constraints: [hostname:UNIQUE] }
  - { name: web, instances: 4, shape: 'cpus=1,mem=512', constraints: ['rack:GROUP_BY:2'],
      on: [a-1, a-2, a-3, a-4] }";

/// The exporter and a large task run on each of eight hosts, which are full.
const FULL: &str = "
machines: [ { name: a, count: 8, resources: 'cpus:8;mem:8192' } ]
running:
  - { name: exporter, instances: 8, shape: 'cpus=0.5,mem=64', constraints: [hostname:UNIQUE] }
  - { name: web, instances: 8, shape: 'cpus=7.5,mem=512',
      on: [a-1, a-2, a-3, a-4, a-5, a-6, a-7, a-8] }";

/// The type `large` fits two tasks of `web`, but only one if an exporter runs there too.
const TYPES: &str = "
types:
- { name: exact, cpus: 8, mem: 8192, price: 10 }
- { name: large, cpus: 15, mem: 16384, price: 11 }";

const NAMED: &str = "exporter runs on every host: it comes and goes with the machines.";

fn says(name: &str, cluster: &str, command: &str, status: u8, texts: &[&str]) {
    let files = [("c.yaml", cluster), ("t.yaml", TYPES)];
    let (found, page) = ask(name, &files, command);
    for text in texts {
        assert!(page.contains(text), "{command}: {text}: {page}");
    }
    assert_eq!(found, status, "{command}: {page}");
}

#[test]
fn a_daemon_keeps_no_machine_on() {
    // Constraints of other applications still count: `web` needs both racks.
    let texts = [
        NAMED,
        "6 of 8 machines can be switched off after 2 moves, 4 without moves; no plan could free \
         more than 7.",
    ];
    let drain = "compact --cluster c.yaml --drain";
    says("drain", IDLE, drain, 0, &texts);
    let soft = format!("{drain} --soft-constraints=all");
    let texts = [
        "7 of 8 machines can be switched off",
        "These constraints were given up, and the result may violate them: web (rack:GROUP_BY:2).",
    ];
    says("drain-soft", IDLE, &soft, 0, &texts);
    let texts = [NAMED, "No machine can be switched off now."];
    says("compact-full", FULL, "compact --cluster c.yaml", 0, &texts);
    let texts = [NAMED, "6 of 8 machines can be switched off"];
    says("compact", IDLE, "compact --cluster c.yaml", 0, &texts);
}

#[test]
fn a_daemon_does_not_grow_but_takes_its_part_of_bought_machines() {
    let grow = "grow --cluster c.yaml --types t.yaml --growth";
    let texts = [NAMED, "Buy 4 exact for 40 at 50%."];
    says("grow", FULL, &format!("{grow} 50%"), 0, &texts);
    let texts = [NAMED, "There is nothing to buy at 100%."];
    says("grow-idle", IDLE, &format!("{grow} 100%"), 0, &texts);
}

#[test]
fn a_daemon_does_not_wait_after_its_host_was_lost() {
    let lose = "what-if --cluster c.yaml --lose-any host";
    says("lose-daemons", IDLE, lose, 0, &[NAMED]);
    let lose = "what-if --cluster c.yaml --lose host=a-1";
    let texts = [
        NAMED,
        "2 tasks ran on host=a-1, 1 of them a per-host daemon that ends with it: afterwards 1 more \
         task waits.",
    ];
    says("lose-full", FULL, lose, 2, &texts);
    // Two tasks lose their hosts. Each added machine also runs the per-host exporter, which leaves
    // enough resources for only one of the two tasks.
    let two = "what-if --cluster c.yaml --lose host=a-1 --lose host=a-2 --add";
    says("add", FULL, &format!("{two} cpus=15,mem=16384*1"), 2, &[]);
    says(
        "add-more",
        FULL,
        &format!("{two} cpus=15,mem=16384*2"),
        0,
        &[],
    );
}

#[test]
fn a_daemon_counts_as_it_runs_where_nothing_changes() {
    let fit = "fit --cluster c.yaml --shape cpus=7,mem=1024";
    says("fit", IDLE, fit, 0, &[NAMED, "<td class=\"number\">4</td>"]);
    says(
        "fragments",
        IDLE,
        "fragmentation --cluster c.yaml",
        0,
        &[NAMED],
    );
}

/// These applications do not count as daemons: with only 5 hosts, the instances may be the replicas
/// of a service, and 7 of 8 hosts are too few.
#[test]
fn replicas_are_no_daemons() {
    let drain = "compact --cluster c.yaml --drain";
    let few = IDLE
        .replace("count: 8", "count: 5")
        .replace("instances: 8", "instances: 5");
    says(
        "few",
        &few,
        drain,
        0,
        &["No machine can be switched off now."],
    );
    let some = IDLE.replace("instances: 8", "instances: 7");
    says(
        "some",
        &some,
        drain,
        0,
        &["1 of 8 machines can be switched off"],
    );
}

/// After the loss of a rack, all tasks fit into the other one, but only if those with GPUs start
/// first.
#[test]
fn tasks_with_gpus_start_first_after_a_loss() {
    let cluster = "
machines:
  - { name: g, count: 2, resources: 'cpus:16;mem:16384;gpus:2', attributes: { rack: [r1, r2] } }
  - { name: w, count: 4, resources: 'cpus:8;mem:16384', attributes: { rack: [r1, r2] } }
running:
  - { name: batch, instances: 4, shape: 'cpus=4,mem=512', on: [w-1, w-3] }
  - { name: infer, shape: 'cpus=8,mem=512,gpus=1', on: [g-1] }";
    let lose = "what-if --cluster c.yaml --lose rack=r1";
    says(
        "gpus-first",
        cluster,
        lose,
        0,
        &["all of them find another place"],
    );
}
