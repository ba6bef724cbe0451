//! Tests lists in the formats of spreadsheets and inventories.

use std::path::{Path, PathBuf};
use tepui_plan::cluster::ModelNames;
use tepui_plan::input::files::{
    ListText, UNCALCULATED, decode, parse_growth, parse_types, read_texts,
};
use tepui_plan::input::{Given, Mapping, Wanted, read_lists};

pub fn file(name: &str, text: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(std::process::id().to_string());
    std::fs::create_dir_all(&directory).unwrap();
    let path = directory.join(name);
    std::fs::write(&path, text).unwrap();
    path
}

/// The cases are mistakes that new users typically make in their lists.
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
        ("a;64;256\nTotal;96;512", "'Total' seems to sum up"),
        (
            "a;64;256\nGrand total;96;512",
            "'Grand total' seems to sum up",
        ),
        ("a;64;256\nb;;", "line 3: Cores is empty"),
        ("a;64;256\nRack two\nb;1;4", "line 3: Cores is empty"),
        ("a;64 GB;256", "line 2: Cores is '64 GB'"),
        ("a;64;2 x 128GB", "line 2: RAM (GB) is '2 x 128GB'"),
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
            .contains("'b', which is not a machine of --nodes")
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
    // The tasks fit on two GPUs, but not by first fit. With first fit, the last task of the case
    // `six` cannot be placed, whether tasks are taken in list order or largest first.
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

fn list(text: &str) -> ListText<'_> {
    ListText { name: "f", text }
}

fn saved(nodes: &[u8], tasks: Option<&str>) -> Result<Given, String> {
    let read = decode("f", nodes.to_vec()).and_then(|nodes| {
        read_texts(
            Given::default(),
            Some(list(&nodes)),
            tasks.map(list),
            &Mapping::default(),
        )
    });
    read.map_err(|error| error.to_string())
}

#[test]
fn a_list_gives_the_same_machines_however_it_was_saved() {
    let clean = "sn,cpu_milli,memory_mib,gpu,rack\na,3500,1536,0,r 1\nb,32000,262144,2,\n";
    let expected = saved(clean.as_bytes(), None).unwrap().snapshot;
    let wide = clean.replace('\n', "\r\n");
    let wide: Vec<u8> = [0xfeff]
        .into_iter()
        .chain(wide.encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect();
    assert_eq!(saved(&wide, None).unwrap().snapshot, expected);
    for text in [
        "NAME,CPU,MEMORY,GPU,RACK\na,3500m,1572864Ki,<none>,r 1\nb,32,256G,2,",
        "Host,Cores,RAM (GB),GPUs,Rack\ra,3.5 vCPUs,1536MB,-,r 1\rb,32 cores,256,2 GPUs,\r",
        "\u{feff}sep=;\nOur hosts, December\n;;\n;Host;Cores;RAM;GPUs;Rack\n\
         ;a;3,5;1,5 GiB;0;r 1\n\n\
         ;b;32;0,25 TB;2\n;Total:;35,5;257,5 GiB;2\n;Exported on Monday",
        "Host,Cores,RAM GB,GPUs,Rack\na,3.5,1.5,0,r 1\nr1 Total,3.5,1.5\n\
         Host,Cores,RAM GB,GPUs,Rack\n\
         b,32,256,2\nSubtotal,32,256\nGrand Total,35.5,257.5",
        "Asset name  Cores   RAM (GB)   GPUs   Rack\n\
         a           3.5     1.5 GB            r 1\n\
         b           32      256        2",
        "Host,CPU,RAM,GPUs,Rack\n,(cores),[GB],#,\na,3.5,1536 MB,0,r 1\nb,32,256,2,",
        "sn,cpu_milli,memory_mib,gpu,rack\n,milli,MiB,count,\na,3500,1536,0,r 1\nb,32000,262144,2,",
        "```csv\nHost,Cores,RAM GB,GPUs,Rack\na,3.5,1.5,0,r 1\nb,32,256,2,\n```",
        "HOST CPUS MEMORY GPUS RACK\n---- ---- ------ ---- ----\n   a  3.5   1536      r 1\n\
         b      32 262144    2",
        "# Hosts\n\n| Host | Cores | RAM | GPUs | Rack |\n|:--|--:|--|--|--|\n\
         | a | 3.5 | 1.5G | 0 | r 1 |\n\
         | b | 32 | 256G | 2 | |\n(2 rows)",
        "┌──┬──┐\n│ Host │ Cores │ RAM │ GPUs │ Rack │\n├──┼──┤\n\
         │ a │ 3.5 │ 1.5G │ 0 │ r 1 │\n\
         │ b │ 32 │ 256G │ 2 │ │\n└──┴──┘",
    ] {
        let read = saved(text.as_bytes(), None).map(|given| given.snapshot);
        assert_eq!(read.as_ref(), Ok(&expected), "{text}");
    }
}

#[test]
fn a_list_that_may_be_misread_is_refused_with_the_cause() {
    let formula = format!("Host,Cores,RAM GB,Rack\na,8,32,{UNCALCULATED}");
    for (text, cause) in [
        (
            "Host\tCores\tRAM GB\na\t3,5\t1.024",
            "'1.024' may be 1024 or 1.024",
        ),
        (
            "Host,Cores,RAM\na,8,32GB\nb,8,32",
            "line 3: RAM is '32' here and '32GB' above",
        ),
        (
            "sn,cpu_milli,mem\na,500m,1G\nb,2,1G",
            "line 3: cpu_milli is '2' here",
        ),
        (
            "a,8,32\nHost,Cores,RAM GB\nb,8,32",
            "line 1: it is above the names",
        ),
        (
            "Our hosts\n\nHost,Cores,Speicher\na,8,32",
            "line 3: there is no column for the memory",
        ),
        (
            "host cpus mem gpus\nn1 32 256",
            "line 2: its cells are not below",
        ),
        (
            "Host,CPU,RAM\n,MHz,GB\na,8000,32",
            "line 2: the unit 'MHz' of CPU",
        ),
        ("h\0o\0s\0t\0", "UTF-16 without a byte order mark"),
        (&formula, "line 2: Rack is (a formula without"),
        (&",".repeat(2 << 20), "limit of 1 MiB"),
    ] {
        let error = saved(text.as_bytes(), None).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_total_is_skipped_and_named_but_a_task_with_such_a_name_stays() {
    let tasks = "App,CPU,RAM\nweb,500m,1Gi\norder total,500m,2Gi\ndb,1,4Gi";
    let nodes = b"Host,Cores,RAM\na,8,32G";
    assert_eq!(saved(nodes, Some(tasks)).unwrap().arrivals.len(), 3);
    let given = saved(nodes, Some("App,CPU,RAM\nweb,1,1G\ndb,1,4G\nSum,2,5G")).unwrap();
    assert_eq!(given.arrivals.len(), 2);
    assert_eq!(
        given.warnings,
        ["f: line 4 is skipped as a total or a remark"]
    );
}

#[test]
fn prices_forecasts_and_shapes_have_units_too() {
    let types = |prices: [&str; 2]| {
        let [one, other] = prices;
        let text = format!(
            "Name;Instance Memory;vCPUs;On Demand\na;8.0 GiB;2 vCPUs;{one}\nb;1T;64;{other}"
        );
        let types =
            parse_types(list(&text), &mut ModelNames::default()).map_err(|e| e.to_string())?;
        Ok::<Vec<_>, String>(
            types
                .iter()
                .filter_map(|(one, _)| one.price_milli)
                .collect(),
        )
    };
    assert_eq!(types(["$0.096 hourly", "$7.5 hourly"]), Ok(vec![96, 7500]));
    assert_eq!(
        types(["12,50 €/month", "1.200,00 €/month"]),
        Ok(vec![12_500, 1_200_000])
    );
    assert!(
        types(["$1 hourly", "$700 monthly"])
            .unwrap_err()
            .contains("the same unit")
    );
    assert!(
        types(["$1k", "$2k"])
            .unwrap_err()
            .contains("'$1k' is not a price")
    );
    let growth = parse_growth(list("Forecast\n\nWhen;Factor\nQ1;1,25\n")).unwrap();
    assert_eq!(growth, [("Q1".to_owned(), 1.25)]);
    assert!(parse_growth(list("when,factor,app\nQ1,2,web")).is_err());
    let shape = |text: &str| text.parse::<Wanted>().unwrap();
    assert_eq!(
        shape("cpu=500m,memory=1Gi,disk=2048Ki"),
        shape("cpus=0.5,mem=1024,disk=2")
    );
    assert_eq!(shape("cpus=4 vCPUs,mem=512m"), shape("cpus=4,mem=512"));
}
