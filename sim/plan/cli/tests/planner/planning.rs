//! Tests the planner on a small generated trace in this repository. The results are the same on
//! every machine, and reports are the same to the byte.

use crate::pages::ask;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use tepui_core::placement::Policy;
use tepui_core::rng::SplitMix64;
use tepui_plan::cluster::{Order, Workload};
use tepui_plan::input::{Mapping, read};
use tepui_plan::replay::replay;
use tepui_plan_cli::{cli, generate};
use tepui_render::{Cell, Table};

/// The seed and the sizes of the trace: `tepui plan generate --seed 4 --out scenarios/capacity`.
const SEED: u64 = 4;
const MACHINES: usize = 60;
const TASKS: usize = 600;

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../scenarios/capacity")
}

fn small() -> Workload {
    let [machines, tasks] = ["machines.csv", "tasks.csv"].map(|name| directory().join(name));
    read(&machines, &tasks, &Mapping::default()).unwrap()
}

/// Compares a string with a file of the repository, or writes the file if `TEPUI_REWRITE` is set.
fn is_kept(name: &str, found: &str) {
    let path = directory().join(name);
    if std::env::var_os("TEPUI_REWRITE").is_some() {
        fs::create_dir_all(directory()).unwrap();
        fs::write(&path, found).unwrap();
    }
    let kept = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        kept == found,
        "{} differs; if it should, TEPUI_REWRITE=1 cargo test -p tepui-plan-cli --test planner \
         writes it",
        path.display()
    );
}

#[test]
fn the_trace_is_the_one_that_its_seed_draws() {
    is_kept("machines.csv", &generate::machines(SEED, MACHINES).csv());
    is_kept("tasks.csv", &generate::tasks(SEED, TASKS).csv());
}

/// The random order of tasks and machines for `seed`. It is the same order that the command-line
/// tool uses for that seed.
fn order(workload: &Workload, seed: u64) -> Order {
    let mut random = SplitMix64::new(seed);
    Order {
        arrivals: random.shuffled(workload.tasks.len()),
        machines: random.shuffled(workload.machines.len()),
    }
}

#[test]
fn all_policies_replay_it_to_the_kept_figures() {
    let workload = small();
    let measure = workload.measure();
    let mut table = Table::new(&[
        "policy",
        "seed",
        "failed",
        "allocated_gpu_milli",
        "f_count",
        "alloc_pct_at_90",
        "frag_pct_at_90",
    ]);
    let mut allocated: BTreeMap<Policy, i64> = BTreeMap::new();
    for policy in Policy::all() {
        for seed in 1..=3 {
            let order = order(&workload, seed);
            let replayed = replay(&workload, &order, &measure, policy, seed);
            *allocated.entry(policy).or_default() += replayed.allocated_gpu_milli;
            // The tasks are so large that the load may jump over 90 %. Then the last load below it
            // counts.
            let (_, at) = replayed.loads.range(..=90).next_back().unwrap();
            table.row([
                Cell::from(policy.to_string()),
                Cell::from(seed as usize),
                Cell::from(replayed.failed),
                Cell::from(replayed.allocated_gpu_milli),
                Cell::from(replayed.f_count),
                Cell::number(at.alloc_pct, 2),
                Cell::number(at.frag_pct, 2),
            ]);
        }
    }
    assert_eq!(allocated.len(), 10);
    for policy in [Policy::Fgd, Policy::FgdX, Policy::FgdQ40] {
        assert!(allocated[&policy] > allocated[&Policy::Random], "{policy}");
        assert!(
            allocated[&policy] > allocated[&Policy::WorstFit],
            "{policy}"
        );
    }
    is_kept("expected.csv", &table.csv());
}

/// Runs a command of the planner on the trace, and returns the files of its report.
fn report(command: &[&str], run: &str) -> BTreeMap<String, Vec<u8>> {
    let out = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("planning-{}-{run}", command[0]));
    let mut typed: Vec<OsString> = command.iter().map(OsString::from).collect();
    for (flag, name) in [("--nodes", "machines.csv"), ("--tasks", "tasks.csv")] {
        typed.extend([OsString::from(flag), directory().join(name).into()]);
    }
    let _ = fs::remove_dir_all(&out);
    fs::create_dir_all(&out).unwrap();
    for (flag, name) in [("--html", "page.html"), ("--csv", ""), ("--png", "")] {
        typed.extend([OsString::from(flag), out.join(name).into()]);
    }
    let done = cli::run(typed, &|_, _| Err("no master is asked".to_owned()));
    assert_eq!(format!("{done:?}"), format!("{:?}", ExitCode::SUCCESS));
    let files = fs::read_dir(&out).unwrap().map(|file| file.unwrap().path());
    let read = |path: PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        (name, fs::read(path).unwrap())
    };
    files.map(read).collect()
}

#[test]
fn reports_are_whole_and_the_same_to_the_byte() {
    let commands: [&[&str]; 4] = [
        &["replay", "--seeds", "1..2"],
        &["fit", "--load", "80"],
        &["fragmentation", "--load", "90"],
        &[
            "compact",
            "--load",
            "40",
            "--seeds",
            "1..3",
            "--policy",
            "FGD,FirstFit",
        ],
    ];
    for command in commands {
        let [first, again] = ["first", "again"].map(|run| report(command, run));
        assert!(first == again, "{command:?}: another report of the same");
        let page = String::from_utf8(first["page.html"].clone()).unwrap();
        assert!(
            page.contains("<svg") && page.contains("<table>"),
            "{command:?}"
        );
        assert!(
            page.contains(&format!("tepui plan {}", command[0])),
            "{command:?}"
        );
        // The SVG namespace looks like a URL, but browsers fetch nothing from it.
        let page = page.replace("http://www.w3.org/2000/svg", "");
        for fetched in [
            "http:", "https:", "src=", "url(", "@import", "<link", "<script",
        ] {
            assert!(!page.contains(fetched), "{command:?}: {fetched}");
        }
        let pictures = first.iter().filter(|(name, _)| name.ends_with(".png"));
        assert!(pictures.clone().count() > 0, "{command:?}");
        assert!(
            pictures
                .clone()
                .all(|(_, bytes)| bytes.starts_with(b"\x89PNG"))
        );
        let tables = first.iter().filter(|(name, _)| name.ends_with(".csv"));
        assert!(tables.clone().count() > 0, "{command:?}");
        for (name, bytes) in tables {
            let lines = bytes.split(|byte| *byte == b'\n').count();
            assert!(lines > 2, "{command:?}: {name} holds nothing");
        }
    }
}

#[test]
fn what_is_stranded_is_told_by_rack_and_zone_and_kind() {
    let files = report(&["fragmentation", "--load", "100"], "groups");
    let groups = String::from_utf8(files["groups.csv"].clone()).unwrap();
    for attribute in ["rack", "zone", "kind of machine"] {
        let rows = groups
            .lines()
            .map(|line| line.split(',').collect::<Vec<_>>());
        let own = rows.filter(|row| row[0] == attribute);
        let machines: usize = own.map(|row| row[2].parse::<usize>().unwrap()).sum();
        assert_eq!(machines, MACHINES, "{attribute}");
    }
    assert!(groups.contains("kind of machine,8 × A100,"));
    let page = String::from_utf8(files["page.html"].clone()).unwrap();
    assert!(page.contains("<h2>By rack</h2>") && page.contains("<h2>By zone</h2>"));
}

const TYPES: &str = "types: [ { name: small, cpus: 16, mem: 16384, price: 1 } ]";

#[test]
fn what_does_not_fit_is_bought_as_suggested() {
    let cluster = "machines: [ { name: a, resources: 'cpus:8;mem:8192' } ]";
    let reserved = "machines: [ { name: a, resources: 'cpus(db):8;mem(db):8192' } ]";
    let files = [("c.yaml", cluster), ("r.yaml", reserved), ("t.yaml", TYPES)];
    let ask = |command: &str| ask("suggested", &files, command);
    let unique = "cpus=1,mem=1024,app=db,constraint=hostname:UNIQUE,count=3";
    let (status, page) = ask(&format!("fit --cluster c.yaml --shape {unique}"));
    assert_eq!(status, 2);
    assert!(
        page.contains(&format!("--headroom-shape '{unique}'")),
        "{page}"
    );
    // The page must not suggest to move tasks to make room, because that command ignores
    // constraints.
    assert!(!page.contains("--for-shape"), "{page}");

    let buy = |cluster: &str, shape: &str| {
        let flags = format!("--cluster {cluster} --types t.yaml --headroom-shape {shape}");
        ask(&format!("grow {flags}"))
    };
    for (cluster, shape, verdict) in [
        ("c.yaml", unique, "Buy 2 small for 2."),
        ("r.yaml", "cpus=1,mem=1024", "Buy 1 small for 1."),
        (
            "r.yaml",
            "cpus=1,mem=1024,role=db",
            "There is nothing to buy.",
        ),
    ] {
        let (status, page) = buy(cluster, shape);
        assert!(status == 0 && page.contains(verdict), "{shape}: {page}");
    }
    // The constraint needs the rack r9, but neither the machines nor the types that can be bought
    // have it.
    assert_eq!(buy("c.yaml", "cpus=1,constraint=rack:LIKE:r9").0, 2);

    // `compact` honours a role, an app or a constraint in a shape. `what-if` cannot, so it must
    // reject such a shape.
    let room = "compact --cluster c.yaml --moves 3 --for-shape";
    let what_if = "what-if --cluster c.yaml --shape";
    for command in [room, what_if] {
        assert_eq!(ask(&format!("{command} cpus=1")).0, 0, "{command}");
        for rule in ["role=db", "app=db", "constraint=hostname:UNIQUE"] {
            assert_eq!(
                ask(&format!("{command} cpus=1,{rule}")).0,
                u8::from(command == what_if),
                "{command} {rule}"
            );
        }
    }
}

/// The policy DotProd uses up the cpus beside the only GPUs. Then the second `train` task has no
/// place, and the plan for the other tasks is cheaper.
#[test]
fn a_plan_for_all_tasks_is_better_than_a_cheaper_one() {
    let cluster = "
machines:
  - { name: a-h, resources: 'cpus:56;mem:57344' }
  - { name: z-gpu, resources: 'cpus:16;mem:16384;gpus:2' }
running: [ { name: train, shape: 'cpus=8,mem=1024,gpus=1', on: [z-gpu] } ]
arrivals: [ { name: web, instances: 7, shape: 'cpus=8,mem=1024' } ]";
    let files = [("c.yaml", cluster), ("t.yaml", TYPES)];
    let command = "grow --cluster c.yaml --types t.yaml --growth 0%,100%";
    let (status, page) = ask("all", &files, command);
    assert!(page.contains("Buy 4 small for 4 at 100%."), "{page}");
    assert_eq!(status, 0);
}

#[test]
fn tasks_that_no_purchase_helps_are_left_out() {
    let plan = |name: &str, cluster: &str| {
        let files = [("c.yaml", cluster), ("t.yaml", TYPES)];
        ask(name, &files, "grow --cluster c.yaml --types t.yaml")
    };
    let says = |(status, page): (u8, String), texts: &[&str]| {
        assert_eq!(status, 2);
        for text in texts {
            assert!(page.contains(text), "{text}: {page}");
        }
    };
    let no_rack = "
machines: [ { name: a, resources: 'cpus:16;mem:16384' } ]
arrivals:
  - { name: web, instances: 40, shape: 'cpus=1,mem=64' }
  - { name: db, shape: 'cpus=1,mem=64', constraints: ['rack:LIKE:r9'] }";
    let why = "the constraint rack:LIKE:r9 forbids";
    says(
        plan("rack", no_rack),
        &["Buy 2 small for 2. 1 task has", "db-00001", why],
    );
    let above_limit = "
machines: [ { name: a, resources: 'cpus:16;mem:16384' } ]
roles: { web: { limit: 'cpus:20' } }
arrivals: [ { name: web, role: web, instances: 24, shape: 'cpus=1,mem=64' } ]";
    let why = "the limit of role web on cpus is reached";
    says(
        plan("limit", above_limit),
        &["Buy 1 small for 1. 4 tasks have", why],
    );
    // Only one machine is large enough for such a task, and the first task uses it.
    let too_large = "
machines: [ { name: a, resources: 'cpus:32;mem:16384' } ]
arrivals: [ { name: web, instances: 2, shape: 'cpus=20,mem=1024' } ]";
    let why = "it asks for 20 cpus, and no machine has more than 16";
    says(
        plan("size", too_large),
        &["the 1 task that has no place", why],
    );
}

#[test]
fn only_gpus_of_the_model_count() {
    let cluster = "
machines:
  - { name: a, resources: 'cpus:16;mem:16384;gpus:4', gpu_model: T4 }
  - { name: b, resources: 'cpus:16;mem:16384;gpus:4', gpu_model: A100 }";
    let command = "what-if --cluster c.yaml --shape cpus=1,mem=1024,gpus=1,model=A100";
    let (status, page) = ask("model", &[("c.yaml", cluster)], command);
    assert_eq!(status, 0);
    assert!(
        page.contains("1 GPU</td><td class=\"number\">4</td>"),
        "{page}"
    );
}
