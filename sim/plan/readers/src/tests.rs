//! Tests of the readers of Nomad, Slurm, Mesos' calls, Marathon and price lists.

use super::*;
use serde_json::{Value, json};
use tepui_plan::cluster::ModelNames;

fn document(text: &str) -> Document {
    Document::new("in", text.as_bytes().to_vec()).unwrap()
}

fn read_into(start: Given, texts: &[&str]) -> Result<Given, String> {
    let mut foreign: Vec<Vec<Document>> = READERS.iter().map(|_| Vec::new()).collect();
    for document in texts.iter().map(|text| document(text)) {
        let reader = READERS.iter().position(|reader| reader.0(&document));
        foreign[reader.expect("it is recognised")].push(document);
    }
    with_foreign(start, foreign, true).map_err(|error| error.to_string())
}

fn read(texts: &[&str]) -> Result<Given, String> {
    read_into(Given::default(), texts)
}

/// Each running task as `machine cpu_milli MiB GPUs`, sorted.
fn running(given: &Given) -> Vec<String> {
    let mut all: Vec<String> = given
        .snapshot
        .running
        .iter()
        .map(|one| {
            let on = &given.snapshot.machines[one.machine].name;
            let shape = one.task.shape;
            let cpus = shape.cpu_milli;
            let memory = shape.memory_mib;
            format!("{on} {cpus} {memory} {}", shape.gpus)
        })
        .collect();
    all.sort();
    all
}

fn rules(given: &Given, application: &str) -> Vec<String> {
    let all = given.snapshot.constraints[application].iter();
    all.map(ToString::to_string).collect()
}

const SINFO: &str = "NODELIST|CPUS(A/I/O/T)|MEMORY|ALLOCMEM|GRES|STATE|PARTITION
c01|16/0/0/16|64000|16000|(null)|alloc|all*
c02|4/12/0/16|64000|4000|(null)|mix|all*
g1|8/24/0/32|256000|32768|gpu:a100:4(S:0,1)|mix|all*
g1|8/24/0/32|256000|32768|gpu:a100:4(S:0,1)|mix|gpu
";

#[test]
fn a_job_on_several_nodes_is_divided_as_the_nodes_show() {
    let parsable = "JobID|JobName|Partition|State|NodeList|ReqTRES|AllocTRES|
1|my fold|gpu|RUNNING|g1||cpu=8,gres/gpu:a100=2,gres/gpu=2,mem=32G,node=1|
1.batch|batch||RUNNING|g1||cpu=8,mem=32G,node=1|
2|mpi|all|RUNNING|c[01-02]||cpu=20,mem=20000M,node=2|
3|old|all|CANCELLED by 7|c01||cpu=16,mem=1G,node=1|
4_[1-9:2]|sweep|all|PENDING|None assigned|cpu=1,mem=500M,node=1||
";
    let aligned = "\
JobID           JobName  Partition      State  AllocCPUS    ReqCPUS   ReqMem  NodeList ReqGRES
------------ ---------- ---------- ---------- ---------- ---------- -------- --------- -------
1               my fold        gpu    RUNNING          8          8     32Gn        g1   gpu:2
1.bat+            batch               RUNNING          8          8     32Gn        g1
2                   mpi        all    RUNNING         20         20   1000Mc  c[01-02]
3                   old        all CANCELLED+         16         16      1Gn       c01
4_[1-9:2]         sweep        all    PENDING          0          1    500Mn
";
    for jobs in [parsable, aligned] {
        let given = read(&[SINFO, jobs]).unwrap();
        let expected = ["c01 16000 16000 0", "c02 4000 4000 0", "g1 8000 32768 2"];
        assert_eq!(running(&given), expected);
        assert_eq!(
            (given.snapshot.machines.len(), given.arrivals.len()),
            (3, 5)
        );
        assert_eq!(rules(&given, "mpi-2"), ["hostname:UNIQUE"]);
        assert!(rules(&given, "my fold@gpu")[0].starts_with("partition:LIKE"));
    }
    let alone = read(&[SINFO]).unwrap();
    assert_eq!(running(&alone)[1..], ["c02 4000 4000 0", "g1 8000 32768 1"]);
    assert!(alone.snapshot.running.iter().all(|one| one.pinned));
}

#[test]
fn licenses_and_nodes_with_several_models_are_named() {
    let jobs = "JobID|State|ReqTRES\n1|PENDING|cpu=1,license/cad=2,mem=1G,node=1\n";
    let given = read(&[
        "NODELIST CPUS MEMORY GRES\ng 8 9000 gpu:t4:1,gpu:l4:1\n",
        jobs,
    ])
    .unwrap();
    assert!(given.unmodelled.0.contains_key("the resource license/cad"));
    assert!(given.warnings.concat().contains("several models are in g."));
}

#[test]
fn ranges_of_hosts_and_states_are_read() {
    let given = read(&[
        "NODELIST S:C:T MEMORY STATE\nn[09-10,7]x[1-2],a 2:4:2 900 idle~\n\
                        b 1:1:1 9 idle*\nc 1:1:1 9 drain\n",
    ]);
    let machines = given.unwrap().snapshot.machines;
    let open: Vec<&str> = machines
        .iter()
        .filter(|one| !one.closed)
        .map(|one| one.name.as_str())
        .collect();
    assert_eq!(open.join(" "), "a n09x1 n09x2 n10x1 n10x2 n7x1 n7x2");
    assert_eq!(
        (machines.len(), machines[0].capacity.cpu_milli),
        (9, 16_000)
    );
    for (text, problem) in [
        ("NODELIST CPUS MEMORY\nn[1-4 8 9", "cut off"),
        ("NODELIST CPUS MEMORY\nn[1-4] 8+ 9", "nodes that differ"),
        ("NODELIST CPUS MEMORY\nn[1-999999999] 8 9", "over the limit"),
        ("PARTITION NODES STATE NODELIST\na 1 idle n", "sinfo -N -O"),
        ("NodeName=n CPUTot=4", "only Slurm's tables"),
        ("JobID|State|AllocTRES\n1|RUNNING|cpu=1,me+", "cut off"),
        ("JobID|State|AllocCPUS\n1|RUNNING|1", "the memory of each"),
    ] {
        let error = read(&[text]).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
    assert!(!slurm::recognises(&document("NODELIST,CPUS,MEMORY,rack\n")));
}

fn node(name: &str, rack: &str, drain: bool) -> Value {
    json!({"ID": name, "Name": name, "Datacenter": "dc1", "Status": "ready", "Drain": drain,
        "Meta": {"rack": rack}, "Drivers": {"exec": {"Healthy": true}},
        "NodeResources": {"Cpu": {"CpuShares": 8000, "TotalCpuCores": 4}, "Devices": null,
            "Memory": {"MemoryMB": 8192}, "Disk": {"DiskMB": 9000}},
        "ReservedResources": {"Cpu": {"CpuShares": 500}, "Memory": {"MemoryMB": 192}}})
}

#[test]
fn nomad_counts_the_largest_phase_of_live_allocations() {
    let nodes = format!("{}\n{}", node("a", "r1", false), node("b", "r2", true));
    let task = |mhz, mib| json!({"Cpu": {"CpuShares": mhz}, "Memory": {"MemoryMB": mib}});
    let allocation = |id, job, kind, status| {
        json!({"ID": id, "Name": job, "JobID": job, "JobType": kind, "TaskGroup": "g",
            "NodeID": "a", "ClientStatus": status, "AllocatedResources": {
                "Tasks": {"init": task(1500, 100), "main": task(1000, 512)},
                "TaskLifecycles": {"init": {"Hook": "prestart"}, "main": null}}})
    };
    let mut allocations = json!([
        allocation("1", "web", "service", "running"),
        allocation("2", "web", "service", "failed"),
        allocation("3", "logs", "system", "running"),
        allocation("4", "web", "service", "unknown"),
    ]);
    allocations[3]["NextAllocation"] = json!("1");
    let job = json!({"Job": {"ID": "web", "Datacenters": ["dc*"], "Constraints": [
        {"Operand": "distinct_hosts"},
        {"LTarget": "${meta.rack}", "Operand": "=", "RTarget": "r1"},
        {"LTarget": "${attr.kernel.version}", "Operand": "semver", "RTarget": "> 5"}],
        "TaskGroups": [{"Name": "g", "Count": 3, "Tasks": [{"Driver": "exec"}]}]}});
    let given = read(&[&nodes, &allocations.to_string(), &job.to_string()]).unwrap();
    assert_eq!(running(&given), ["a 1500 512 0"; 2]);
    let machines = &given.snapshot.machines;
    assert_eq!(
        (machines[0].capacity.cpu_milli, machines[1].closed),
        (7500, true)
    );
    assert_eq!(given.arrivals.len(), 2);
    assert_eq!(rules(&given, "web.g"), ["hostname:UNIQUE", "rack:LIKE:r1"]);
    assert!(given.daemons().contains("logs.g") && !given.daemons().contains("web.g"));
    let named = given.unmodelled_sentence().unwrap();
    assert!(named.contains("'semver' on ${attr.kernel.version} (3 tasks"));
    let bare = r#"[{"Datacenter": "dc1", "SchedulingEligibility": "eligible"}]"#;
    assert!(read(&[bare]).unwrap_err().contains("nodes?resources=true"));
}

#[test]
fn a_job_of_nomad_needs_what_its_scheduler_would_give_it() {
    let mut nodes = json!([node("a", "r1", false), node("b", "r2", false)]);
    let job = |kind, group: &Value| json!({"ID": "j", "Type": kind, "TaskGroups": [group]});
    let mut group = json!({"Name": "g", "Scaling": {"Min": 3}, "EphemeralDisk": {"Sticky": true},
        "Constraints": [{"Operand": "distinct_hosts", "RTarget": "0"}],
        "Services": [{"Connect": {"SidecarService": {}}}, {"Connect": null}],
        "Tasks": [{"Driver": "exec", "Resources": {"CPU": 500, "MemoryMB": 64, "SecretsMB": 8}}]});
    let needs = |given: &Given| {
        let all = given.arrivals.iter().map(|one| one.shape);
        Vec::from_iter(all.map(|one| (one.cpu_milli, one.memory_mib, one.ports)))
    };
    let given = read(&[&nodes.to_string(), &job("service", &group).to_string()]).unwrap();
    assert_eq!(needs(&given), [(750, 200, 1); 3]);
    assert!(given.snapshot.constraints.is_empty());
    assert!(given.unmodelled.0.contains_key("data on sticky disks"));

    // Once a job has been submitted to Nomad, its Connect proxy is listed among its tasks.
    group["Tasks"][0]["Kind"] = json!("connect-proxy:web");
    let once = job("sysbatch", &group).to_string();
    let given = read(&[&nodes.to_string(), &once]).unwrap();
    assert_eq!(needs(&given), [(500, 72, 0); 2]);
    assert_eq!(rules(&given, "j.g"), ["hostname:UNIQUE"]);

    nodes[1]["NodePool"] = json!("gpu");
    let mut given = read(&[&nodes.to_string()]).unwrap();
    assert!(given.warnings.concat().contains("all node pools"));
    let error = read_release(&document(&once), &mut given).unwrap_err();
    assert!(error.to_string().ends_with("add it with --tasks"));
}

#[test]
fn a_masters_fault_domains_other_resources_and_pods_are_read() {
    let task = |id| {
        json!({"id": id, "name": "c", "slave_id": "s", "state": "TASK_RUNNING",
            "resources": {"cpus": 1, "fpgas": 1}})
    };
    let domain = json!({"fault_domain": {"region": {"name": "eu"}, "zone": {"name": "z"}}});
    let state = json!({"frameworks": [{"tasks": [task("p.instance-1.a"), task("p.instance-1.b")]}],
        "slaves": [{"id": "s", "domain": domain, "attributes": {"region": "own"}}]});
    let given = saved(&[document(&state.to_string())]).unwrap();
    let values = ["zone", "@zone", "region", "@region"];
    let values = values.map(|field| given.snapshot.machines[0].value(field));
    assert_eq!(values, ["z", "z", "own", "eu"].map(Some));
    assert_eq!(given.unmodelled.0["the resource fpgas"]["/c"], 2);
    let pod = r#"{"id": "/p", "scaling": {"instances": 2}, "containers": [{}, {}],
        "volumes": [{"persistent": {"type": "mount"}}]}"#;
    let given = read_into(given, &[pod]).unwrap();
    assert_eq!(given.arrivals.len(), 1);
    assert!(given.snapshot.running.iter().all(|one| one.pinned));
    assert!(given.unmodelled.0.contains_key("separate disks"));
}

#[test]
fn definitions_of_marathon_add_to_the_tasks_in_get_state() {
    let has = |cpus, role| {
        json!([{"name": "cpus", "scalar": {"value": cpus}, "role": role},
               {"name": "mem", "scalar": {"value": 128 * cpus}, "role": "*"}])
    };
    let state = json!({"get_state": {
        "get_agents": {"agents": [{"active": true, "total_resources": has(4, "shop"),
            "allocated_resources": has(1, "shop"), "agent_info": {"id": {"value": "s"},
                "attributes": [{"name": "rack", "text": {"value": "r1"}}]}}]},
        "get_tasks": {"tasks": [{"task_id": {"value": "shop_web.1"}, "state": "TASK_RUNNING",
            "agent_id": {"value": "s"}, "resources": [{"name": "cpus", "scalar": {"value": 1},
                "allocation_info": {"role": "shop"}}, {"name": "mem", "scalar": {"value": 128}}]}]},
    }});
    let state = document(&state.to_string());
    assert!(!READERS.iter().any(|reader| reader.0(&state)));
    let mut given = saved(&[state]).unwrap();
    assert_eq!(running(&given), ["s 1000 128 0"]);
    let machine = &given.snapshot.machines[0];
    assert_eq!(machine.value("rack"), Some("r1"));
    assert!(machine.capacity.cpu_milli == 4000 && machine.reserved.contains_key("shop"));

    let group = r#"{"id": "/shop", "groups": [{"id": "db", "apps": [{"id": "pg", "mem": "64"}]}],
        "apps": [{"id": "web", "instances": 3, "constraints": [["rack", "IS", "r1"]]}]}"#;
    let release = read_release(&document(group), &mut given).unwrap().unwrap();
    let flags = Vec::from_iter(release.iter().map(input::Wanted::flag_with_count));
    let web = "cpus=1,mem=128,app=/shop/web,constraint=rack:IS:r1,count=3";
    assert_eq!(flags, ["cpus=1,mem=64,app=/shop/db/pg,count=1", web]);
    assert!(
        given
            .unmodelled
            .0
            .contains_key("ports, which no machine lists")
    );
    let given = read_into(given, &[group]).unwrap();
    assert_eq!(&*given.snapshot.running[0].task.application, "/shop/web");
    assert_eq!(given.arrivals.len(), 3);
}

#[test]
fn prices_of_other_systems_and_regions_are_not_mixed() {
    let types = |text: &str| {
        let read = read_prices(&document(text), &mut ModelNames::default());
        let (types, _) = read.map_err(|error| error.to_string())?.unwrap();
        let sizes = types
            .iter()
            .map(|one| (one.capacity.memory_mib, one.price_milli));
        Ok::<Vec<(i64, i64)>, String>(sizes.collect())
    };
    let aws = "FormatVersion,v1.0
TermType,PricePerUnit,Location,Instance Type,vCPU,Memory,Operating System
OnDemand,0.2,Here,x,2,\"1,952 GiB\",Windows
Reserved,0.05,Here,x,2,\"1,952 GiB\",Linux
OnDemand,0.1,Here,x,2,\"1,952 GiB\",Linux
";
    assert_eq!(types(aws).unwrap(), [(1952 * 1024, 100)]);
    let more = |line: &str| types(&format!("{aws}OnDemand,0.3,{line},2,8 GiB,Linux")).unwrap_err();
    assert!(more("There,y").contains("prices for Here and There"));
    assert!(more("Here,x").contains("another price or size on line 5"));
    let vantage = "API Name,Instance Memory,vCPUs,GPUs,On Demand
a,0.5 GiB,2 vCPUs for a 1h 12m burst,0,$0.096 hourly
b,8 GiB,2 vCPUs,0,unavailable
c,8 GiB,2 vCPUs,1/6X A10,$1 hourly";
    assert_eq!(types(vantage).unwrap(), [(512, 96)]);
    let head = "InstanceType;vCPUs;MemoryGiB;AcceleratorName;AcceleratorCount;Price\n";
    let commas = types(&format!("{head}a;2;0,5;;;0,096\nb;64;256;;;1,536"));
    assert_eq!(commas.unwrap(), [(512, 96), (256 * 1024, 1536)]);
    let loose = types(&format!("{head};;;A100;1;2.9")).unwrap_err();
    assert!(loose.contains("GPUs on lines without a type"), "{loose}");
}
