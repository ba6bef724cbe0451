//! Tests commands on the output of other cluster managers, on Marathon's apps and on price lists.

use crate::pages::ask;

const HOSTS: &str = "name,cpus,mem_gb,rack\na,4,16,r1\nb,4,16,r2\n";

fn check(name: &str, files: &[(&str, &str)], command: &str, status: u8, texts: &[&str]) {
    let (actual, page) = ask(&format!("tools-{name}"), files, command);
    assert_eq!(actual, status, "{page}");
    for text in texts {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[test]
fn slurm_has_room_beside_the_jobs_that_run() {
    let sinfo = "NODELIST CPUS MEMORY GRES\ng[1-2] 8 64000 gpu:a100:4\n";
    let sacct = "JobID|State|NodeList|AllocTRES\n\
                 1|RUNNING|g[1-2]|cpu=2,gres/gpu=6,mem=2G,node=2\n\
                 2|COMPLETED|g1|cpu=8,mem=2G,node=1\n";
    let files = [("n", sinfo), ("t", sacct)];
    let command = "fit --nodes n --tasks t --shape cpus=1,gpus=1";
    let texts = ["2 more tasks", "all of its nodes at once", "has no STATE"];
    check("slurm", &files, command, 0, &texts);
    let squeue = "JOBID|STATE|NODELIST|TRES_ALLOC\n4|PENDING||cpu=1,mem=500M,node=1\n";
    let files = [("n", sinfo), ("t", squeue)];
    check("squeue", &files, command, 0, &["the size of arrays"]);
}

#[test]
fn nomad_has_room_beside_its_allocations() {
    let nodes = r#"[{"ID": "1", "Name": "a", "Datacenter": "dc1", "Status": "ready",
        "NodeResources": {"Cpu": {"CpuShares": 8000}, "Memory": {"MemoryMB": 8192}}}]"#;
    let allocations = r#"[{"ID": "2", "JobID": "web", "NodeID": "1", "ClientStatus": "running",
        "AllocatedResources": {"Tasks": {"main": {"Cpu": {"CpuShares": 3000}}}}}]"#;
    let files = [("n", nodes), ("t", allocations)];
    let command = "fit --nodes n --tasks t --shape cpus=1";
    check("nomad", &files, command, 0, &["5 more tasks", "1000 MHz"]);
    let files = [("n", nodes), ("t", "[]\n")];
    check("nomad-idle", &files, command, 0, &["8 more tasks"]);
}

#[test]
fn get_state_is_recognised_under_any_flag() {
    let state = r#"{"get_state": {"get_tasks": {}, "get_agents": {"agents": [{"active": true,
        "agent_info": {"id": {"value": "s"}, "hostname": "a"},
        "total_resources": [{"name": "cpus", "scalar": {"value": 3}}]}]}}}"#;
    for flag in ["--state", "--nodes"] {
        let command = format!("fit {flag} s --shape cpus=1");
        check("mesos", &[("s", state)], &command, 0, &["3 more tasks"]);
    }
}

#[test]
fn an_app_of_marathon_is_a_release() {
    for operator in ["IS", "EQUALS"] {
        let rule = format!(r#"["rack", "{operator}", "r1"]"#);
        let app = format!(r#"{{"id": "web", "instances": 5, "constraints": [{rule}]}}"#);
        let files = [("n", HOSTS), ("r", &app)];
        let texts = ["1 of 5 tasks has no place", "ports, which no machine lists"];
        check("marathon", &files, "fit --nodes n --release r", 2, &texts);
    }
}

#[test]
fn machines_are_bought_from_a_price_list() {
    let prices = "Name,API Name,Instance Memory,vCPUs,On Demand\n\
                  Small,s.1,8.0 GiB,2 vCPUs,$0.1 hourly\n\
                  Large,l.1,32.0 GiB,8 vCPUs,$0.3 hourly\n";
    let tasks = "name,cpus,mem_gb,count\nweb,2,4,8\n";
    let growth = "Forecast\nwhen;factor\nnow;1,0\n";
    let files = [("n", HOSTS), ("t", tasks), ("p", prices), ("g", growth)];
    let command = "grow --nodes n --tasks t --types p --growth g";
    check("prices", &files, command, 0, &["1 l.1", "0.300"]);
}

/// Builds kubectl's output for a cluster with two nodes: a control plane node without pods, and a
/// worker that runs one pod. A second pod is pending, and has the given `spec`.
fn kubernetes(spec: &serde_json::Value) -> String {
    use serde_json::json;
    let node = |name: &str, labels| {
        let has = json!({ "cpu": "3920m", "memory": "14Gi", "pods": "58" });
        json!({ "kind": "Node", "metadata": { "name": name, "labels": labels },
                "status": { "allocatable": has } })
    };
    let pod = |name: &str, spec: &serde_json::Value| {
        let owner = json!({ "kind": "ReplicaSet", "name": name, "controller": true });
        json!({ "kind": "Pod", "spec": spec, "metadata": { "name": format!("{name}-1"),
                "namespace": "shop", "ownerReferences": [owner] } })
    };
    let asks = json!([{ "resources": { "requests": { "cpu": "3" } } }]);
    let items = [
        node(
            "srv",
            json!({ "node-role.kubernetes.io/control-plane": "true" }),
        ),
        node("w", json!({ "node.kubernetes.io/instance-type": "xl" })),
        pod("api", &json!({ "nodeName": "w", "containers": asks })),
        pod("new", spec),
    ];
    json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()
}

#[test]
fn a_control_plane_without_pods_stays_on() {
    let text = kubernetes(&serde_json::json!({ "nodeName": "w" }));
    let texts = ["--ignore-daemonsets", "for id in w;", "nodes stay on: srv."];
    check(
        "k3s",
        &[("k", &text)],
        "compact --nodes k --drain",
        0,
        &texts,
    );
}

#[test]
fn an_owner_that_is_not_there_is_named() {
    let text = kubernetes(&serde_json::json!({}));
    let command = "fit --nodes k --shape cpu=1,app=api";
    let texts = ["pod belongs to", "app=shop/api"];
    check("owner", &[("k", &text)], command, 0, &texts);
}

#[test]
fn a_bought_node_has_its_type_and_what_the_kubelet_leaves() {
    use serde_json::json;
    let types = "name,cpus,mem_gb,price\nl,2,8,1\nxl,4,16,2\nxxl,8,32,4\n";
    let asks = |cpu| json!([{ "resources": { "requests": { "cpu": cpu } } }]);
    let of_type = json!({ "node.kubernetes.io/instance-type": "xl" });
    let selects = json!({ "containers": asks("1"), "nodeSelector": of_type });
    let large = json!({ "containers": asks("4") });
    for (name, spec, bought) in [("type", selects, "1 xl"), ("all", large, "1 xxl")] {
        let text = kubernetes(&spec);
        let files = [("k", text.as_str()), ("types.csv", types)];
        let texts = [&format!("Buy {bought}"), "is of the type l, xxl."];
        check(name, &files, "grow --nodes k --types types.csv", 0, &texts);
    }
}

#[test]
fn no_drain_is_suggested_while_a_rule_is_not_modelled() {
    let apart = serde_json::json!({ "topologyKey": "kubernetes.io/hostname",
        "namespaceSelector": {}, "labelSelector": {} });
    let text = kubernetes(&serde_json::json!({ "nodeName": "w", "affinity": {
        "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [apart] } } }));
    let (status, page) = ask("tools-apart", &[("k", &text)], "compact --nodes k --drain");
    assert_eq!(status, 7);
    assert!(page.contains(">Cannot tell (not modelled: "), "{page}");
    assert!(!page.contains("kubectl drain") && !page.contains("can go:"));
}

#[test]
fn the_usage_of_nodes_does_not_tell_what_is_stranded() {
    let sinfo = "NODELIST|STATE|CPUS(A/I/O/T)|MEMORY|ALLOCMEM|GRES|GRES_USED\n\
                 g1|mixed|6/2/0/8|64000|2048|gpu:4|gpu:2\n";
    let command = "fragmentation --nodes n";
    check("totals", &[("n", sinfo)], command, 7, &[">Cannot tell"]);
    let sacct = "JobID|State|NodeList|AllocTRES\n1|RUNNING|g1|cpu=6,gres/gpu=2,mem=2G,node=1\n";
    let files = [("n", sinfo), ("t", sacct)];
    let command = "fragmentation --nodes n --tasks t";
    check("shapes", &files, command, 0, &["stranded"]);
}
