//! Tests `compact --survive`, and tests `what-if --lose-any` when there are more possible losses
//! than its output lists.

use crate::pages::ask;
use std::collections::BTreeSet;
use tepui_core::allocator::AgentOrder;
use tepui_core::placement::{Capacity, Policy, Shape};
use tepui_core::rng::SplitMix64;
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Demand, Machine, Running, Snapshot, Task};
use tepui_plan::input::Platform;
use tepui_what_if::{AnyLoss, Changes, Loss, Settings, Simulator};

const TASKS: &str = "name,cpu_milli,memory_mib,num_gpu,agent,application,constraints\n";

/// Hosts with 4 cpus, `per_rack` in each rack.
fn hosts(count: usize, per_rack: usize) -> String {
    let rows = (0..count).map(|n| format!("h{n},4000,65536,0,rack=r{}\n", n / per_rack));
    "sn,cpu_milli,memory_mib,gpu,attributes\n".to_owned() + &rows.collect::<String>()
}

/// CSV rows for `count` tasks of `web` with `cpus` cpus each, one on each of the first `count`
/// hosts.
fn web(count: usize, cpus: usize, constraint: &str) -> String {
    let rows = (0..count).map(|n| format!("web{n},{cpus}000,1024,0,h{n},web,{constraint}\n"));
    TASKS.to_owned() + &rows.collect::<String>()
}

fn says(name: &str, [nodes, tasks]: [&str; 2], command: &str, status: u8, texts: &[&str]) {
    let files = [("n.csv", nodes), ("t.csv", tasks)];
    let command = format!("{command} --nodes n.csv --tasks t.csv");
    let (actual, page) = ask(&format!("survival-{name}"), &files, &command);
    assert_eq!(actual, status, "{command}: {page}");
    for text in texts {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[test]
fn one_pinned_task_among_many_hosts_is_found() {
    let nodes = hosts(100, 1);
    let tasks = web(99, 1, "");
    let all = ["The cluster survives the loss of any one host."];
    says("any", [&nodes, &tasks], "what-if --lose-any host", 0, &all);
    let tasks = tasks + "db,100,64,0,h31,db,hostname:IS:h31\n";
    let texts = ["survives 99 of 100 losses", "after the loss of host=h31"];
    for flags in ["", " --draws 0", " --budget 1000000 --seeds 1..2"] {
        let command = format!("what-if --lose-any host{flags}");
        says("pinned", [&nodes, &tasks], &command, 2, &texts);
    }
    let triples = "what-if --lose-any host --times 3";
    says("triples", [&nodes, &tasks], triples, 2, &["host=h31"]);
}

#[test]
fn a_sample_is_no_verdict() {
    let nodes = hosts(100, 1);
    let tasks = web(50, 1, "");
    let files = [nodes.as_str(), &tasks];
    let any = "what-if --lose-any host --times";
    let all = ["The cluster survives the loss of any 2 of host together."];
    says("pairs", files, &format!("{any} 2 --strict"), 0, &all);
    let texts = ["Cannot tell (1,00", " of 161,700 tried)", "--draws 161700"];
    says("huge", files, &format!("{any} 3"), 7, &texts);
    let texts = ["Cannot tell (2,00"];
    let draws = format!("{any} 3 --draws 2000");
    says("draws", files, &draws, 7, &texts);
    says("strict", files, &format!("{draws} --strict"), 7, &texts);
}

#[test]
fn a_rule_that_is_not_modelled_is_no_verdict() {
    let sinfo = "NODELIST CPUS MEMORY\nn[1-3] 8 64000\n";
    let sacct = "JobID|State|NodeList|AllocTRES\n1|RUNNING|n1|cpu=2,license/cad=1,mem=2G,node=1\n";
    let texts = ["Cannot tell (not modelled: the resource license/cad)"];
    for command in ["what-if --lose-any host", "compact --survive host"] {
        says("rule", [sinfo, sacct], command, 7, &texts);
        let strict = format!("{command} --strict");
        says("rule", [sinfo, sacct], &strict, 7, &texts);
    }
}

#[test]
fn a_host_without_a_rack_counts_among_many_racks() {
    let nodes = hosts(70, 1) + "x,4000,65536,0,\n";
    let tasks = web(60, 2, "") + "db,100,64,0,h69,db,hostname:LIKE:h69|x\n";
    says(
        "unsure",
        [&nodes, &tasks],
        "what-if --lose-any rack",
        1,
        &[],
    );
}

/// A cluster of 70 hosts that is nearly full, with applications of all kinds of constraints.
fn crowded(seed: u64) -> Snapshot {
    let mut random = SplitMix64::new(seed);
    let mut snapshot = Snapshot::default();
    for number in 10..80 {
        snapshot.machines.push(Machine {
            name: format!("h{number}"),
            capacity: Capacity {
                cpu_milli: [4000, 8000][random.below(2)],
                memory_mib: 8192,
                gpus: [0, 0, 0, 2][random.below(4)],
                ..Capacity::default()
            },
            attributes: [("rack".to_owned(), format!("r{}", number % 5))].into(),
            closed: false,
            ..Machine::default()
        });
    }
    let rules = "- - - - hostname:UNIQUE hostname:MAX_PER:2 rack:UNIQUE rack:GROUP_BY:5 \
                 rack:CLUSTER rack:LIKE:r[12]";
    let rules: Vec<&str> = rules.split(' ').collect();
    for application in 0..30 + random.below(60) {
        let gpus = u32::from(random.below(10) == 0);
        let task = Task {
            application: format!("a{application}").into(),
            shape: Shape {
                cpu_milli: [0, 500, 1000, 3000][random.below(4)],
                memory_mib: [16, 1024, 3000][random.below(3)],
                gpus,
                gpu_milli: 500 * gpus as i32,
                ..Shape::default()
            },
            ..Task::default()
        };
        let constraint = rules[random.below(rules.len())].parse().into_iter();
        (snapshot.constraints).insert(task.application.clone(), constraint.collect());
        for instance in 0..=random.below(8) {
            let free = snapshot.free();
            let rules = snapshot.rules();
            let tenant = rules.tenant(&Demand::of(&task));
            let mut order = random.shuffled(free.len()).into_iter();
            let Some(machine) = order.find(|one| rules.allows(*one, &free[*one], &tenant)) else {
                break;
            };
            let name = format!("{}-{instance}", task.application);
            snapshot.running.push(Running {
                devices: free[machine].usual_devices(&task.shape),
                task: Task {
                    name,
                    ..task.clone()
                },
                machine,
                pinned: false,
            });
        }
    }
    snapshot.machines[random.below(70)].closed = true;
    snapshot
}

#[test]
fn shortcuts_miss_no_loss_that_a_simulation_fails() {
    let mut failures = 0;
    let mut shortcuts = 0;
    for seed in 0..25 {
        let snapshot = crowded(seed);
        let budget = Budget::default();
        let simulator = Simulator::new((&snapshot, &[]), Platform::Tepui, &budget).unwrap();
        let settings = Settings {
            policy: [Policy::FirstFit, Policy::Random][seed as usize % 2],
            agent_order: AgentOrder::default(),
            seed,
            shapes: Vec::new(),
        };
        let mut any = AnyLoss {
            field: "host".to_owned(),
            times: 1,
            draws: None,
            seeds: seed..=seed,
        };
        let losses = simulator
            .losses(&any, &Changes::default(), &settings)
            .unwrap();
        let shown = BTreeSet::from_iter(&losses.sets);
        assert_eq!(shown.len(), losses.sets.len());
        for machine in snapshot.machines.iter().filter(|_| !losses.is_sample()) {
            let loss: Loss = format!("host={}", machine.name).parse().unwrap();
            let changes = Changes {
                lose: vec![loss],
                ..Changes::default()
            };
            if !simulator.what_if(&changes, &settings).unwrap().survives {
                failures += 1;
                assert!(shown.contains(&changes.lose), "{seed}: {}", machine.name);
            }
        }
        // With no random draws, at most 17 losses are simulated. Any further losses that count as
        // tried were proven safe without a simulation.
        any.draws = Some(0);
        let few = simulator.losses(&any, &Changes::default(), &settings);
        shortcuts += few.unwrap().tried().saturating_sub(17);
    }
    assert!(failures > 25 && shortcuts > 250, "{failures} {shortcuts}");
}

#[test]
fn the_largest_saving_keeps_a_spare_host() {
    let nodes = hosts(12, 3);
    let tasks = web(12, 1, "");
    let files = [nodes.as_str(), &tasks];
    let texts = ["9 of 12 machines", "no other machine", "--survive host"];
    says("tight", files, "compact --drain", 0, &texts);
    let texts = [
        "8 of 12 machines can be switched off after 8 moves",
        "Then the cluster survives the loss of any one host.",
    ];
    says("host", files, "compact --drain --survive host", 0, &texts);
}

#[test]
fn the_machines_that_survive_a_rack_are_spread_over_the_racks() {
    let nodes = hosts(16, 4);
    let tasks = web(12, 2, "");
    let texts = ["8 of 16 machines", "survives the loss of any one rack."];
    says(
        "rack",
        [&nodes, &tasks],
        "compact --survive rack",
        0,
        &texts,
    );
    says("typo", [&nodes, &tasks], "compact --survive rak", 1, &[]);
}

/// `db` may run on only two hosts. The plan that drains the most machines fills both, and no other
/// host can be a spare for `db`, so capacity must be left free on these two.
#[test]
fn room_stays_free_where_a_task_has_its_only_other_place() {
    let nodes = hosts(8, 2);
    let db = "db0,1000,64,0,h0,db,rack:IS:r0\ndb1,1000,64,0,h1,db,rack:IS:r0\n";
    let tasks = web(8, 1, "") + db;
    let texts = ["4 of 8 machines"];
    says(
        "scarce",
        [&nodes, &tasks],
        "compact --survive host",
        0,
        &texts,
    );
}

#[test]
fn replicas_on_all_machines_that_stay_are_no_daemon() {
    let nodes = hosts(20, 1);
    let tasks = web(8, 1, "hostname:UNIQUE");
    let texts = ["11 of 20 machines"];
    says(
        "replicas",
        [&nodes, &tasks],
        "compact --survive host",
        0,
        &texts,
    );
}

#[test]
fn a_cluster_that_does_not_survive_now_saves_nothing() {
    let nodes = hosts(4, 1);
    let tasks = web(1, 1, "hostname:IS:h0");
    let texts = ["does not survive the loss of any one host now"];
    says(
        "never",
        [&nodes, &tasks],
        "compact --survive host",
        2,
        &texts,
    );
}
