//! Tests the answers to questions of new users: what to buy, what fits, what a loss does, and what
//! can be switched off. Each case is small enough to count by hand.

use crate::pages::ask;

/// Runs a command of the planner, and checks its exit status and that its page contains `texts`.
/// Returns the page.
fn says(name: &str, files: &[(&str, &str)], command: &str, status: u8, texts: &[&str]) -> String {
    let (found, page) = ask(name, files, command);
    let page = page.replace("&#39;", "'").replace("&gt;", ">");
    for text in texts {
        assert!(page.contains(text), "{command}: no '{text}' in {page}");
    }
    assert_eq!(found, status, "{command}: {page}");
    page
}

/// Sixty machines of three sizes in three racks.
fn sixty_machines() -> String {
    let mut text = String::from("Hostname,Cores,RAM_GiB,Rack\n");
    for (rack, number) in ["A", "B", "C"]
        .iter()
        .flat_map(|rack| (0..20).map(move |n| (rack, n)))
    {
        let (cores, memory) = match number {
            0..10 => (16, 64),
            10..16 => (32, 96),
            _ => (48, 384),
        };
        text += &format!("srv-{rack}{number:02},{cores},{memory},{rack}\n");
    }
    text
}

const SERVICES: &str = "Service,Cores,RAM_GiB,Instances,Constraints
web,2,4,120,Rack:GROUP_BY:3
api,1,6,100,
batch,4,8,80,
cache,1,24,40,Hostname:UNIQUE
db,8,64,12,Hostname:UNIQUE
cron,0.5,1,48,
";

const TYPES: &str = "types: [ { name: small, cpus: 16, mem: 65536, price: 100 } ]";

#[test]
fn nothing_is_bought_where_another_policy_needs_nothing() {
    let machines = sixty_machines();
    let files = [
        ("m.csv", &*machines),
        ("w.csv", SERVICES),
        ("t.yaml", TYPES),
    ];
    let grow = "grow --nodes m.csv --tasks w.csv --types t.yaml --growth 0%,50%";
    let all = "180 of web, 150 of api, 120 of batch, 72 of cron, 60 of cache, 18 of db";
    let nothing = "There is nothing to buy at 50%.";
    says("policy", &files, grow, 0, &[nothing, all]);
    // Each instance of `cache` needs its own machine. FirstFit fills machines one at a time, so too
    // few have capacity for `cache` unless its instances are placed first.
    let first_fit = format!("{grow} --policy FirstFit");
    says("policy-named", &files, &first_fit, 0, &[nothing]);
    // At 100%, `cache` has twenty more instances than there are machines. So twenty machines must
    // be bought.
    let twice = grow.replace("0%,50%", "100%");
    says(
        "policy-twice",
        &files,
        &twice,
        0,
        &["Buy 20 small for 2,000 at 100%.", "No mix costs less."],
    );
    // The other subcommands must also find a placement for all tasks. `fit` has to place the tasks
    // from `--tasks` before it answers, and `compact` reports which policy fails to place them all.
    let placed = "60 machines with 400 tasks, placed by";
    let page = says(
        "policy-fit",
        &files,
        "fit --nodes m.csv --tasks w.csv",
        0,
        &[placed],
    );
    assert!(!page.contains("no place"), "{page}");
    let compact = "compact --nodes m.csv --tasks w.csv --seeds 1..3";
    let note = "Not all tasks fit if they are placed by FirstFit";
    says(
        "policy-compact",
        &files,
        compact,
        0,
        &["machines are enough", note],
    );
}

#[test]
fn a_workload_that_never_fits_is_an_answer() {
    let cluster = "
machines: [ { name: a, count: 2, resources: 'cpus:4;mem:4096' } ]
arrivals: [ { name: web, instances: 9, shape: 'cpus=1,mem=512' } ]";
    let verdict = "No machine can be switched off: 1 of 9 tasks has no place even on all 2";
    let files = [("c.yaml", cluster)];
    says("never", &files, "compact --cluster c.yaml", 2, &[verdict]);
    let drain = "compact --cluster c.yaml --drain --seed 3";
    says(
        "drain-seed",
        &files,
        drain,
        0,
        &["in an order that seed 3 draws"],
    );
}

/// Tests that the gap to the lower bound is shown as `-` when it is unknown. The bound accounts for
/// instances that need a host of their own, but not for instances that need another rack.
#[test]
fn an_unknown_gap_is_no_number() {
    let cluster = "
machines: [ { name: a, count: 2, resources: 'cpus:16;mem:16384', attributes: { rack: r1 } } ]
arrivals: [ { name: db, instances: 3, shape: 'cpus=1,mem=512', constraints: [hostname:UNIQUE] } ]";
    let types = TYPES.replace("price: 100", "price: 100, attributes: { rack: r2 }");
    let command = "grow --cluster c.yaml --types t.yaml";
    let files = [("c.yaml", cluster), ("t.yaml", &types)];
    let texts = ["Buy 1 small for 100.", "No mix costs less."];
    says("gap-none", &files, command, 0, &texts);
    let racks = cluster.replace("hostname:UNIQUE", "'rack:MAX_PER:2'");
    let files = [("c.yaml", racks.as_str()), ("t.yaml", &types)];
    let page = says(
        "gap",
        &files,
        command,
        0,
        &["Buy 1 small for 100.", "<td class=\"number\">-</td>"],
    );
    assert!(!page.contains("% above"), "{page}");
}

#[test]
fn shapes_without_a_count_are_tried_by_themselves() {
    let cluster = "machines: [ { name: a, count: 2, resources: 'cpus:8;mem:8192' } ]";
    let fit = |name: &str, shapes: &[&str], status: u8, verdict: &str| {
        let shapes: Vec<String> = shapes.iter().map(|one| format!(" --shape {one}")).collect();
        let command = format!("fit --cluster c.yaml{}", shapes.concat());
        says(name, &[("c.yaml", cluster)], &command, status, &[verdict]);
    };
    let small = "cpus=1,mem=1024";
    let large = "cpus=6,mem=1024";
    let both = "There is capacity for 16 of 1 cpu, 1 GiB, or for 2 of 6 cpus, 1 GiB.";
    fit("fit-both", &[small, large], 0, both);
    let none = "or for none of 9 cpus, 1 GiB.";
    fit("fit-none", &[small, "cpus=9,mem=1024"], 2, none);
    let beside = "It fits. Beside that, there is capacity for 1 of 6 cpus, 1 GiB.";
    fit("fit-beside", &["cpus=3,mem=1024,count=1", large], 0, beside);
    fit(
        "fit-one",
        &["cpus=9,mem=1024"],
        2,
        "Not one more task of this shape fits.",
    );
}

#[test]
fn what_was_not_understood_is_part_of_the_answer() {
    let machines = "Hostname,Cores,RAM_GiB,Rack\na,8,32,r1\nb,8,32,r2\n";
    let fit = |name: &str, tasks: &str, texts: &[&str]| {
        let files = [("m.csv", machines), ("t.csv", tasks)];
        says(name, &files, "fit --nodes m.csv --tasks t.csv", 0, texts)
    };
    // A column with constraints is recognised by its cells, whatever its name is.
    let rules = "Job,Cores,RAM_GiB,Replicas,Placement\ndb,1,1,2,host:UNIQUE\nweb,1,1,1,\n";
    let page = fit("rules", rules, &["'Placement' as constraints"]);
    assert!(
        page.contains("Alone, there is capacity for 1 of 2 kinds of tasks."),
        "{page}"
    );
    // If a column's name suggests that it may be a count, the planner asks the user instead of
    // guessing.
    let count = "Job,Cores,RAM_GiB,Tier\ndb,1,1,2\nweb,1,1,2\n";
    let texts = [
        "Note: ",
        "does not read 'Tier'",
        "--column 'tasks.count=Tier'",
    ];
    fit("count", count, &texts);
    let zone = "Job,Cores,RAM_GiB,Replicas,Constraints\ndb,1,1,2,zone:UNIQUE\n";
    let texts = [
        "No machine has the attribute 'zone'",
        "constraints of db",
        "hostname, rack",
    ];
    fit("zone", zone, &texts);
}

#[test]
fn a_full_host_has_room_for_the_usual_mix_though_its_daemon_runs_already() {
    let cluster = "
machines:
  - { name: m, count: 8, resources: 'cpus:4;mem:8192' }
running:
  - { name: agent, instances: 8, shape: 'cpus=0.5,mem=64', constraints: [hostname:UNIQUE] }
  - { name: web, instances: 16, shape: 'cpus=1,mem=512' }
";
    let files = [("c.yaml", cluster)];
    let texts = [
        "8 more tasks fit in your usual mix: 5",
        "every kind of task.",
    ];
    let page = says("usual-mix", &files, "fit --cluster c.yaml", 0, &texts);
    assert!(!page.contains("<td>agent"), "{page}");
    // The page must show the figure before the suggested commands, because on a small screen a long
    // command would push the answer out of view.
    let at = |text: &str| page.find(text).expect(text);
    assert!(at("<figure>") < at("What to do next"));
    assert!(at("What to do next") < at("<code>"));
}

/// Eight machines with four cpus, in two racks, full of tasks that are spread over both.
const TWO_RACKS: &str = "
machines:
  - { name: a, count: 4, resources: 'cpus:4;mem:8192', attributes: { rack: r1 } }
  - { name: b, count: 4, resources: 'cpus:4;mem:8192', attributes: { rack: r2 } }
running:
  - { name: web, instances: 4, shape: 'cpus=1,mem=512', constraints: ['rack:GROUP_BY:2'],
      on: [a-1, b-1] }
  - { name: batch, instances: 6, shape: 'cpus=3,mem=512', on: [a-2, b-2, a-3, b-3, a-4, b-4] }
";

/// The command that a page suggests after the text `what`, without `tepui plan`.
fn suggested(page: &str, what: &str) -> String {
    let (_, rest) = page.split_once(what).expect(what);
    let (_, rest) = rest.split_once("<code>tepui plan ").expect("a command");
    let (command, _) = rest.split_once("</code>").expect("it ends");
    command.replace('\'', "")
}

#[test]
fn machines_are_recommended_only_if_they_help() {
    let files = [("c.yaml", TWO_RACKS)];
    let ask = |name: &str, command: &str, status: u8, texts: &[&str]| {
        let page = says(name, &files, command, status, texts);
        page.replace(&format!("{}/", directory(name)), "")
    };
    // After the loss of a rack, the constraint `rack:GROUP_BY:2` allows more tasks only on machines
    // in a new rack.
    let lose = "what-if --cluster c.yaml --lose rack=r2";
    let enough = "The cluster survives with these additional machines";
    let page = ask("lose", lose, 2, &["does not survive", enough, "rack=new*"]);
    ask(
        "fixed",
        &suggested(&page, enough),
        0,
        &["The cluster survives the loss of rack=r2."],
    );
    // If the constraint names the lost rack itself, no new machine helps.
    let tied = TWO_RACKS
        .replace("rack:GROUP_BY:2", "rack:LIKE:r2")
        .replace("[a-1, b-1]", "[b-1]");
    let files = [("c.yaml", tied.as_str())];
    let texts = [
        "No new machine helps 4 tasks, such as web-00001",
        "rack:LIKE:r2 forbids",
    ];
    says("tied", &files, lose, 2, &texts);
}

fn directory(name: &str) -> String {
    format!("{}/pages-{name}", env!("CARGO_TARGET_TMPDIR"))
}

/// Two roles have an application of the same name, but its tasks have different shapes.
#[test]
fn a_suggestion_names_the_role_and_its_shape() {
    let machines = "sn,cpu_milli,memory_mib,gpu\na,8000,8192,0\n";
    let tasks = "name,cpu_milli,memory_mib,num_gpu,role,application,agent\n\
                 t1,1000,1024,0,front,web,a\nt2,6000,2048,0,back,web,a\n";
    let files = [("m.csv", machines), ("t.csv", tasks)];
    let command = "what-if --nodes m.csv --tasks t.csv --grow-app web+4";
    let texts = [
        "--headroom-shape 'cpus=1,mem=1024,role=front,app=web,count=2'",
        "--headroom-shape 'cpus=6,mem=2048,role=back,app=web,count=2'",
    ];
    says("roles", &files, command, 2, &texts);
}

#[test]
fn a_constraint_is_not_taken_for_a_lack_of_cpus() {
    let files = [
        (
            "m.csv",
            "Hostname,Cores,RAM_GiB\na,16,64\nb,16,64\nc,16,64\n",
        ),
        (
            "w.csv",
            "Service,Cores,RAM_GiB,Instances,Constraints\ndb,1,1,2,Hostname:UNIQUE\n",
        ),
    ];
    let only = "Most often it is constraints or limits: in 100 % of all cases.";
    says(
        "constraint",
        &files,
        "fit --nodes m.csv --tasks w.csv",
        0,
        &[only],
    );
}

#[test]
fn one_loss_that_was_not_simulated_is_singular() {
    let cluster = "
machines:
  - { name: a, resources: 'cpus:8;mem:8192' }
  - { name: b, resources: 'cpus:4;mem:8192' }
running: [ { name: web, shape: 'cpus=8,mem=512', on: [a] } ]";
    let command = "what-if --cluster c.yaml --lose-any host --budget 1";
    let texts = [
        "before 1 more loss was simulated.",
        "1 of them was not simulated",
    ];
    says("one-loss", &[("c.yaml", cluster)], command, 2, &texts);
}

#[test]
fn the_best_policies_are_a_list_with_commas() {
    use tepui_plan::replay::{ReplayPolicy, Replayed};
    let policies = ["Random", "FirstFit", "BestFit", "DotProd"];
    let policies = policies.map(|name| name.parse::<ReplayPolicy>().unwrap());
    let verdict = |failed: [usize; 4]| {
        let run = |(policy, failed)| Replayed {
            policy,
            arrivals: 10,
            failed,
            allocated_gpu_milli: 0,
            f_count: 0,
            loads: Default::default(),
        };
        let runs = policies.into_iter().zip(failed).map(|one| (1, run(one)));
        let compared = tepui_plan_cli::report::replay::Compared {
            machines: 1,
            gpu_milli: 0,
            policies: &policies,
            runs: &Vec::from_iter(runs),
        };
        compared.verdict()
    };
    let rest = "the fewest tasks without a place: 0, against 2 under DotProd.";
    for (failed, best) in [
        ([0, 0, 0, 2], "Random, FirstFit and BestFit leave"),
        ([0, 0, 1, 2], "Random and FirstFit leave"),
        ([0, 1, 1, 2], "Random leaves"),
    ] {
        assert_eq!(verdict(failed), format!("{best} {rest}"));
    }
}
