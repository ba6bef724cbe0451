//! Tests that answers give the reasons: why resources are stranded, machines must stay on, or tasks
//! wait after a loss, and which columns were misread.

use crate::pages::ask;
use std::fs;
use std::path::Path;
use tepui_plan::input::{Mapping, read_lists};

/// Runs a command of the planner, and checks its exit status and that its page contains `texts`.
fn says(name: &str, cluster: &str, command: &str, status: u8, texts: &[&str]) {
    let (found, page) = ask(name, &[("c.yaml", cluster)], command);
    let page = page.replace("&#39;", "'");
    for text in texts {
        assert!(page.contains(text), "{command}: no '{text}' in {page}");
    }
    assert_eq!(found, status, "{command}: {page}");
}

/// Only one task uses a GPU, but more tasks like it could use all idle GPUs, so these are not
/// stranded.
#[test]
fn what_a_rare_task_can_use_is_not_stranded() {
    let cluster = "
machines:
  - { name: w, count: 2, resources: 'cpus:32;mem:65536' }
  - { name: g, resources: 'cpus:32;mem:65536;gpus:4' }
running:
  - { name: web, instances: 40, shape: 'cpus=1,mem=1024', on: [w-1, w-2] }
  - { name: train, shape: 'cpus=4,mem=8192,gpus=1', on: [g] }";
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("pages-rare");
    let command = format!(
        "fragmentation --cluster c.yaml --csv {}",
        directory.display()
    );
    says("rare", cluster, &command, 0, &["0.0 of 3.0 GPUs"]);
    let machines = fs::read_to_string(directory.join("machines.csv")).unwrap();
    let fragments = machines
        .lines()
        .skip(1)
        .map(|line| line.rsplit(',').next().unwrap().parse());
    assert_eq!(fragments.collect::<Result<Vec<f64>, _>>(), Ok(vec![0.0; 3]));
}

#[test]
fn a_rest_of_the_stranded_resource_itself_is_called_too_small() {
    let cluster = "
machines: [ { name: a, resources: 'cpus:4;mem:1024' } ]
running: [ { name: web, shape: 'cpus=3,mem=64MB', on: [a] } ]";
    let texts = ["stranded cpus are on machines where the rest is too small"];
    says("rest", cluster, "fragmentation --cluster c.yaml", 0, &texts);
}

/// Two racks that are alike.
const ALIKE: &str = "
machines:
  - { name: a, resources: 'cpus:4;mem:8192', attributes: { rack: r1 } }
  - { name: b, resources: 'cpus:4;mem:8192', attributes: { rack: r2 } }
running: [ { name: web, instances: 2, shape: 'cpus=4,mem=1024', on: [a, b] } ]";

#[test]
fn racks_with_as_much_stranded_are_named_together() {
    let texts = [
        "memory is on r1 and r2 each: 7.0 GiB, 50 % of all",
        "machines where cpus run out first",
    ];
    says("tie", ALIKE, "fragmentation --cluster c.yaml", 0, &texts);
    let page = Path::new(env!("CARGO_TARGET_TMPDIR")).join("pages-tie/page.html");
    let page = fs::read_to_string(page).unwrap();
    // The first picture comes after the headline, is about the same resource as the headline, and
    // names machines.
    let (before, rest) = page.split_once("<svg").unwrap();
    let (picture, _) = rest.split_once("</svg>").unwrap();
    assert!(
        before.contains("of the idle memory is stranded") && before.matches("<h2>").count() == 1
    );
    assert!(picture.contains("The machines with the most stranded memory"));
    let texts: Vec<&str> = picture.split(['<', '>']).map(str::trim).collect();
    assert!(texts.contains(&"a") && texts.contains(&"b"), "{picture}");
    assert!(!page.to_lowercase().contains("fragments"));
}

/// A cluster of two racks. If the tasks of `large` are placed first, they fill rack r1, and then
/// `spread`, which needs both racks, has no place.
fn release(cpus: u32) -> String {
    format!(
        "
machines:
  - {{ name: a, resources: 'cpus:4;mem:8192', attributes: {{ rack: r1 }} }}
  - {{ name: b, resources: 'cpus:{cpus};mem:8192', attributes: {{ rack: r2 }} }}"
    )
}

#[test]
fn several_orders_are_tried_for_a_release() {
    let fit = "fit --cluster c.yaml --shape cpus=2,mem=64,app=large,count=3 \
               --shape cpus=1,mem=64,app=spread,constraint=rack:UNIQUE,count=2";
    says("order", &release(6), fit, 0, &["All of it fits."]);
    let none = "No place was found for 1 of 5 tasks, in 2 orders that were tried.";
    says("no-order", &release(4), fit, 2, &[none]);
    // The tasks request more cpus than there are, so no order can help.
    let texts = ["It does not fit: 1 of 5 tasks has no place."];
    says("too-much", &release(3), fit, 2, &texts);
}

/// The application `agent` runs on every machine.
const AGENTS: &str = "
machines: [ { name: a, count: 4, resources: 'cpus:4;mem:8192' } ]
running:
  - { name: agent, instances: 4, shape: 'cpus=0.5,mem=64', constraints: [hostname:UNIQUE] }
  - { name: web, instances: 4, shape: 'cpus=1,mem=1024', on: [a-1, a-2, a-3, a-4] }";

#[test]
fn what_keeps_machines_on_is_named() {
    let texts = [
        "No machine can be switched off now.",
        "4 machines stay on because a task of agent (hostname:UNIQUE) has no other place.",
        "--drain --soft-constraints",
    ];
    let drain = "compact --cluster c.yaml --drain";
    says("agents", AGENTS, drain, 0, &texts);
    let texts = [
        "2 of 4 machines can be switched off",
        "<th>task</th><th>from</th><th>to</th><th>shape</th>",
    ];
    says(
        "soft",
        AGENTS,
        &format!("{drain} --soft-constraints"),
        0,
        &texts,
    );
    // The lower bound also takes into account that each `agent` needs a host of its own.
    let compact = "compact --cluster c.yaml --seeds 1..3";
    let least = "<td class=\"number\">4</td><td class=\"number\">4</td><td class=\"number\">4</td>";
    let texts = [
        "All 4 machines are needed, if some are taken away at random",
        least,
    ];
    says("bound", AGENTS, compact, 0, &texts);
    let soft = format!("{compact} --soft-constraints");
    says(
        "bound-soft",
        AGENTS,
        &soft,
        0,
        &["--drain --soft-constraints"],
    );
}

#[test]
fn every_kind_that_waits_is_named() {
    let kinds = ["api", "batch", "cache", "db", "etl"];
    let kind = |name: &&str| format!("\n  - {{ name: {name}, shape: 'cpus=2,mem=64', on: [b] }}");
    let kinds: String = kinds.iter().map(kind).collect();
    let cluster = format!(
        "
machines:
  - {{ name: a, resources: 'cpus:1;mem:8192', attributes: {{ rack: r1 }} }}
  - {{ name: b, resources: 'cpus:10;mem:8192', attributes: {{ rack: r2 }} }}
running:{kinds}"
    );
    let lose = "what-if --cluster c.yaml --lose rack=r2";
    says("kinds", &cluster, lose, 2, &["1 more task waits, of etl."]);
}

/// Parses a CSV list of machines and a CSV list of tasks. Returns the warnings on success, or else
/// the error message.
fn read(name: &str, machines: &str, tasks: &str) -> Result<String, String> {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("reasons-{name}"));
    fs::create_dir_all(&directory).unwrap();
    let [m, t] = ["m.csv", "t.csv"].map(|file| directory.join(file));
    fs::write(&m, machines).unwrap();
    fs::write(&t, tasks).unwrap();
    let given = read_lists(&m, Some(&t), &Mapping::default());
    given
        .map(|given| given.warnings.join("\n"))
        .map_err(|error| error.to_string())
}

const MACHINES: &str = "Server;Cores;RAM GiB;GPUs\na;8;32;2\n";

#[test]
fn a_cell_without_quotes_is_an_error() {
    let header = "Task;Cores;RAM GiB;Application;Rules\n";
    let rules = |rules: &str| format!("{header}db-1;1;1;db;{rules}\n");
    let error = read("cells", MACHINES, &rules("hostname:UNIQUE;rack:UNIQUE")).unwrap_err();
    assert!(
        error.contains("line 2: it has 6 cells") && error.contains("double quotes"),
        "{error}"
    );
    assert!(
        read(
            "quoted",
            MACHINES,
            &rules("\"hostname:UNIQUE;rack:UNIQUE\"")
        )
        .is_ok()
    );
    // Spreadsheets may write empty cells at the end of a line.
    assert!(read("empty", MACHINES, &rules("hostname:UNIQUE;;")).is_ok());
}

#[test]
fn a_task_that_is_listed_twice_is_noted() {
    let tasks = "Task;Cores;RAM GiB;Host\nweb-1;1;1;a\nweb-2;1;1;a\nweb-1;1;1;a\n";
    let warnings = read("twice", MACHINES, tasks).unwrap();
    assert!(
        warnings.contains("'web-1' is on line 2 and again on line 4"),
        "{warnings}"
    );
}

#[test]
fn an_error_says_how_the_lists_were_read() {
    let tasks = "Task;Cores;RAM GiB;GPUs;Host\ntrain-1;1;1;1;a\n";
    let error = read("gpus", &MACHINES.replace("GPUs", "GPSu"), tasks).unwrap_err();
    for text in [
        "it asks for 1 GPU, and 0 of 0 are left",
        "does not read 'GPSu'",
    ] {
        assert!(error.contains(text), "{text}: {error}");
    }
    let error = read("ram", &MACHINES.replace("RAM GiB", "RAM MiB"), tasks).unwrap_err();
    for text in [
        "it asks for 1 GiB of memory, and 32 MiB of 32 MiB are left",
        "'nodes.memory_mib=RAM MiB*1024'",
    ] {
        assert!(error.contains(text), "{text}: {error}");
    }
}
