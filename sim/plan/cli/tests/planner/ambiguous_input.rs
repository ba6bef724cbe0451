//! Tests that ambiguous input is rejected with a question, and never yields a confident wrong
//! number.

use crate::lists::file;
use crate::pages::ask;
use tepui_plan::input::{Given, Mapping, Pages, read_lists};

fn read(name: &str, nodes: &str, tasks: &str, columns: &[&str]) -> Result<Given, String> {
    let mut mapping = Mapping::default();
    for flag in columns {
        match flag.parse() {
            Ok(column) => mapping.columns.push(column),
            Err(_) => mapping.out_of_use.push(flag.to_string()),
        }
    }
    let nodes = file(&format!("{name}-nodes.csv"), nodes);
    let tasks = (!tasks.is_empty()).then(|| file(&format!("{name}-tasks.csv"), tasks));
    read_lists(&nodes, tasks.as_deref(), &mapping).map_err(|error| error.to_string())
}

fn open_cpus(given: &Given) -> i64 {
    let open = given.snapshot.machines.iter().filter(|one| !one.closed);
    open.map(|one| one.capacity.cpu_milli).sum::<i64>() / 1000
}

#[test]
fn lists_of_machines_give_the_right_number_of_cpus() {
    for (nodes, cpus) in [
        ("Host;# CPU;Cores per CPU;# Cores;RAM GB\na;2;16;32;512", 32),
        ("Host,CPUs,Cores per CPU,RAM GB\na,2,16,512\nb,1,8,64", 40),
        ("Host,Sockets,Cores/Socket,RAM GB,Note\na,2,2,16", 4),
        (
            "Host,CPU(s),Socket(s),Core(s) per socket,RAM GB\na,64,2,16,512",
            64,
        ),
        (
            "Host,# CPU,Cores per CPU,# Cores,# vCPUs,RAM GB\na,2,8,16,90,256",
            16,
        ),
        (
            "Host,Cores,RAM GB,Instance state\na,1,4,running\nb,2,4,stopped",
            1,
        ),
        ("Host,Cores,RAM GB,Remark\na,1,4,\nb,2,4,Retired", 1),
        ("Host,Cores,RAM GB,State\na,1,4,TX\nb,2,4,CA", 3),
        ("Host,CPU,CPU %,Cores,RAM GB\na,Xeon,20,8,64", 8),
        (
            "Name,Qty,Cores,RAM (GB)\nR640,12,32,256\nR750,4,64,512",
            640,
        ),
        ("Name,Number,Cores,RAM GB\na,1,1,4\nb,2,1,4\nc,3,1,4", 3),
        (
            "name,cpus,mem,status\na,1,4096,\"Ready,SchedulingDisabled\"\nb,2,4096,Ready",
            2,
        ),
        (
            "id,cpus,mem,taints\na,1,999,x:NoSchedule\nb,2,999,x:PreferNoSchedule\nc,4,999,<none>",
            6,
        ),
        (
            "name,cpus,mem,State\na,1,4096,idle+drain\nb,2,4096,mixed\nc,4,4096,down*",
            2,
        ),
        (
            "name,cpus,mem,Cordoned,Enabled\na,1,4096,TRUE,yes\nb,2,4096,,yes\nc,4,4096,no,no",
            2,
        ),
    ] {
        let given = read("right", nodes, "", &[]);
        assert_eq!(given.map(|given| open_cpus(&given)), Ok(cpus), "{nodes}");
    }
}

#[test]
fn an_ambiguous_column_gets_a_question_and_each_offered_answer_works() {
    for (nodes, answers) in [
        ("Host,CPUs,Cores,RAM GB\na,2,32,64", &[2, 32][..]),
        ("Host,Sockets,Cores,RAM GB\na,2,16,64", &[16]),
        ("Host,CPUs,RAM GB\na,2,512", &[2, 32]),
        ("Host,CPUs,Kerne pro Sockel,RAM GB\na,2,16,64", &[2, 32]),
        ("Host,Quantité,Cores,RAM GB\na,10,1,4", &[10, 1]),
        (
            "Host,Cores,RAM GB,Zustand\na,1,4,läuft\nb,2,4,списан",
            &[2, 1, 3],
        ),
        ("Host,Cores,RAM GB,State\na,1,4,idle\nb,2,4,idle*", &[1, 3]),
        ("Host,Cores,RAM GB,Active\na,1,4,x\nb,2,4,", &[1, 3]),
        ("Host,Cores,RAM\na,32,256", &[32; 4]),
        ("Host,Cores,Memory\na,32,263892416", &[32; 4]),
        ("Model name,Host,Units,Cores,RAM GB\nx,a,3,8,64", &[24, 8]),
        (
            "Host,Cores,RAM GB,Status\na,1,4,ok\nb,2,4,on order",
            &[1, 3],
        ),
        (
            "Host,Cores,RAM GB,in Maintenance Mode\na,1,4,False\nb,2,4,True",
            &[1, 3],
        ),
    ] {
        let question = read("unclear", nodes, "", &[]).expect_err(nodes);
        let flags = question
            .split("\n  ")
            .skip(1)
            .map(|rest| rest.split('\'').nth(1).unwrap());
        let cpus = flags.map(|flag| open_cpus(&read("unclear", nodes, "", &[flag]).unwrap()));
        assert_eq!(cpus.collect::<Vec<_>>(), answers, "{question}");
    }
}

#[test]
fn tasks_that_have_ended_are_no_load() {
    let nodes = "name,cpus,mem\nn,8,8192";
    let tasks = "name,cpus,mem,State\na,1,64,RUNNING\nb,1,64,COMPLETED\nc,1,64,CANCELLED by 7";
    let count = |tasks, columns| read("ended", nodes, tasks, columns).map(|all| all.arrivals.len());
    assert_eq!(count(tasks, &[]), Ok(1));
    assert_eq!(count(tasks, &["tasks.status="]), Ok(3));
    let restarting = tasks.replace("COMPLETED", "OOMKilled");
    assert!(
        count(&restarting, &[])
            .unwrap_err()
            .contains("--out-of-use 'OOMKilled'")
    );
    let history = tasks.replace("RUNNING", "FAILED");
    assert!(
        count(&history, &[])
            .unwrap_err()
            .contains("all of its tasks have ended")
    );
}

const SLAVES: &str = r#""slaves": [
    {"id": "1", "hostname": "h1", "active": true, "resources": {"cpus": 8, "mem": 8192},
     "used_resources": {"cpus": 7, "mem": 7168}},
    {"id": "2", "hostname": "h2", "active": true, "resources": {"cpus": 8, "mem": 8192}}]"#;

#[test]
fn pages_without_tasks_say_only_what_is_free() {
    for more in ["", r#", "frameworks": [{"name": "summary"}]"#] {
        let page = format!("{{ {SLAVES} {more} }}");
        let status = |command| ask("unnamed", &[("s.json", &page)], command).0;
        assert_eq!(status("compact --state s.json --drain"), 1);
        assert_eq!(status("what-if --state s.json --lose-any host"), 1);
        assert_eq!(
            status("fit --state s.json --shape cpus=1,mem=512,count=9"),
            0
        );
        assert_eq!(
            status("fit --state s.json --shape cpus=1,mem=512,count=10"),
            2
        );
    }
}

#[test]
fn an_executor_moves_with_its_task_and_other_use_stays() {
    let state = format!(
        r#"{{ {SLAVES}, "frameworks": [{{
            "executors": [{{"executor_id": "e", "slave_id": "1", "resources": {{"cpus": 4}}}}],
            "tasks": [{{"id": "a", "executor_id": "e", "slave_id": "1", "state": "TASK_RUNNING",
                        "resources": {{"cpus": 1}}}}] }}] }}"#
    );
    let mut pages = Pages::default();
    pages.add("state", state.as_bytes()).unwrap();
    let given = Given::from(pages.state().unwrap());
    let running: Vec<_> = given
        .snapshot
        .running
        .iter()
        .map(|one| (one.task.shape.cpu_milli, one.pinned))
        .collect();
    assert_eq!(running, [(5000, false), (2000, true)]);
    assert_eq!(given.snapshot.free()[0].cpu_milli, 1000);
}

#[test]
fn a_verdict_does_not_depend_on_machines_without_a_clear_rack() {
    let lose = |racks: [&str; 4], tasks: u32, flag: &str| {
        let rows = racks
            .iter()
            .enumerate()
            .map(|(n, rack)| format!("n{n},8,8192,{rack}\n"));
        let nodes = format!("host,cpus,mem,rack\n{}", rows.collect::<String>());
        let tasks = format!("name,cpus,mem,count\nweb,8,1024,{tasks}\n");
        let files = [("n.csv", &*nodes), ("t.csv", &*tasks)];
        ask(
            "racks",
            &files,
            &format!("what-if --nodes n.csv --tasks t.csv {flag}"),
        )
    };
    assert_eq!(lose(["a", "b", "c", "d"], 3, "--lose-any rack").0, 0);
    for second in ["", "-", "N/A", "unassigned", "A", "a-"] {
        for flag in ["--lose-any rack", "--lose rack=a"] {
            assert_eq!(
                lose(["a", second, "c", "d"], 3, flag).0,
                1,
                "{second} {flag}"
            );
        }
    }
    let (status, page) = lose(["a", "", "c", "d"], 2, "--lose-any rack");
    assert!(
        status == 0 && page.contains("The rack of n1 is missing"),
        "{page}"
    );
}

#[test]
fn input_over_a_limit_is_refused_before_it_is_read() {
    let huge = file("huge.csv", "");
    std::fs::File::create(&huge)
        .unwrap()
        .set_len(1 << 30)
        .unwrap();
    let error = read_lists(&huge, None, &Mapping::default()).unwrap_err();
    std::fs::remove_file(huge).unwrap();
    assert!(error.to_string().contains("limit of 512 MiB"), "{error}");
    let many = "name,cpus,mem,qty\na,1,1024,9000000\nb,1,1024,9000000";
    let error = read("many", many, "", &[]).unwrap_err();
    assert!(
        error.contains("18000000 machines are over the limit"),
        "{error}"
    );
}

#[test]
fn an_empty_cluster_is_not_called_full() {
    let files = [("n.csv", "name,cpus,mem\nn,8,8192")];
    let (_, page) = ask("empty", &files, "fit --nodes n.csv");
    assert!(
        page.contains("No task runs") && !page.contains("is full"),
        "{page}"
    );
}
