//! Tests lists in the formats of spreadsheets and inventories.

use std::path::{Path, PathBuf};
use tepui_plan::input::{Mapping, read_lists};

pub fn file(name: &str, text: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(std::process::id().to_string());
    std::fs::create_dir_all(&folder).unwrap();
    let path = folder.join(name);
    std::fs::write(&path, text).unwrap();
    path
}

/// New users made these mistakes in their first lists.
#[test]
fn lists_are_questioned_where_they_cannot_be_meant() {
    let header = "Server;Cores;RAM (GB)";
    let nodes = |rows: &str| file("odd.csv", &format!("{header}\n{rows}\n"));
    let said = |rows: &str| {
        let read = read_lists(&nodes(rows), None, &Mapping::default());
        read.unwrap_err().to_string()
    };
    for (rows, problem) in [
        ("a;64;256\na;64;256", "line 3: 'a' is on line 2 already"),
        ("a;64;256\nTotal;64;256", "'Total' seems to sum up"),
        ("a;;256", "line 2: Cores is empty"),
        ("a;64;1.024", "'1.024' may be 1024 or 1.024"),
    ] {
        assert!(said(rows).contains(problem), "{}", said(rows));
    }
    let empty = read_lists(&file("none.csv", "\n"), None, &Mapping::default());
    assert!(empty.unwrap_err().to_string().ends_with("it is empty"));

    let tasks = "Service;CPUs;RAM (GB);Qty;Runs on\nweb;0,5;1,5;2;a\ncart;1;2;1;\n";
    let read = |tasks: &str| {
        let tasks = file("services.csv", tasks);
        read_lists(&nodes("a;64;256"), Some(&tasks), &Mapping::default())
    };
    let given = read(tasks).unwrap();
    let running: Vec<&str> = given
        .snapshot
        .running
        .iter()
        .map(|r| r.task.name.as_str())
        .collect();
    assert_eq!(running, ["web-1", "web-2"]);
    let web = &given.snapshot.running[0].task;
    assert_eq!((&*web.application, web.shape.memory_mib), ("web", 1536));
    assert_eq!(given.arrivals.len(), 1);
    let unknown = read(&tasks.replace(";a\n", ";b\n")).unwrap_err();
    assert!(
        unknown
            .to_string()
            .contains("'b', which is no machine of --nodes")
    );
    let large = read(&tasks.replace("0,5", "40")).unwrap_err();
    assert!(
        large.to_string().contains("'web-2' does not fit on 'a'"),
        "{large}"
    );
}

#[test]
fn tasks_share_gpus_in_any_order() {
    let nodes = "sn,cpu_milli,memory_mib,gpu\nm,8000,8192,2\n";
    let nodes = file("gpus.csv", nodes);
    let read = |name: &str, shares: &[i32]| {
        let mut tasks = String::from("name,cpu_milli,memory_mib,num_gpu,gpu_milli,agent\n");
        for (number, share) in shares.iter().enumerate() {
            tasks += &format!("t{number},100,64,1,{share},m\n");
        }
        read_lists(&nodes, Some(&file(name, &tasks)), &Mapping::default())
    };
    // The tasks fit on two GPUs, but not if each gets the first GPU with room: then the last task
    // of `six` has no place, in the order of the list and also with the largest first.
    for (name, shares) in [
        ("four.csv", &[500, 400, 600, 500][..]),
        ("six.csv", &[440, 360, 320, 320, 280, 280]),
    ] {
        let given = read(name, shares).unwrap();
        assert_eq!(given.snapshot.free()[0].devices(), [0, 0]);
    }
    let said = read("three.csv", &[600, 300, 600, 600]).unwrap_err();
    let expected = "line 5: 't3' does not fit on 'm' beside the tasks of the lines before";
    assert!(said.to_string().contains(expected), "{said}");
}

/// A constraint counts the instances of an application, so each line with a constraint must name an
/// application.
#[test]
fn an_application_is_found_or_asked_for() {
    let nodes = file("hosts.csv", "Server;Cores;RAM (GB)\na;64;256\n");
    let read = |column: &str| {
        let text = format!("Task,{column},Cores,RAM_GiB,Constraints\ndb-1,db,1,2,host:UNIQUE\n");
        let tasks = file(&format!("{column}.csv"), &text);
        read_lists(&nodes, Some(&tasks), &Mapping::default())
    };
    let given = read("Service").unwrap();
    assert_eq!(&*given.arrivals[0].application, "db");
    let said = read("Team").unwrap_err().to_string();
    let flag = "say which column does, such as --column application=Team";
    assert!(said.ends_with(flag), "{said}");
    let tasks = file(
        "jobs.csv",
        "Job,Cores,RAM_GiB,Constraints\ndb,1,2,host:UNIQUE\n",
    );
    let said = read_lists(&nodes, Some(&tasks), &Mapping::default()).unwrap_err();
    assert!(
        said.to_string().ends_with("--column application=Job"),
        "{said}"
    );
}

#[test]
fn the_column_that_says_where_tasks_run_has_many_names() {
    let nodes = file("servers.csv", "Server,Cores,RAM (GB)\na,64,256\n");
    for name in ["Host", "Server", "Server name", "Machine"] {
        let tasks = format!("task,cpu,mem,{name}\nweb,0.5,512,a\n");
        let tasks = file("placed.csv", &tasks);
        let given = read_lists(&nodes, Some(&tasks), &Mapping::default()).unwrap();
        let notes = given.notes.join("\n");
        assert!(!notes.contains("does not read"), "{notes}");
    }
}
