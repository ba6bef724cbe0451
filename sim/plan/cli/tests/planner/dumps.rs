//! Tests irregular cases in the output of Slurm and Kubernetes.

use crate::pages::ask;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

fn says(name: &str, files: &[(&str, &str)], command: &str, texts: &[&str]) -> String {
    let (status, page) = ask(&format!("dumps-{name}"), files, command);
    assert_eq!(status, 0, "{command}: {page}");
    for text in texts {
        assert!(page.contains(text), "{text}: {page}");
    }
    page
}

/// Runs the planner on a Slurm node with 16 cpus and these `jobs`, asks how many more cpus fit, and
/// checks that the answer contains `texts`.
fn slurm(name: &str, jobs: &str, texts: &[&str]) {
    let jobs = jobs.replace("TWO", "cpu=2,mem=1G,node=1");
    let jobs = format!("JobID|JobName|State|NodeList|Constraints|ReqTRES\n{jobs}\n");
    let files = [("n", "NODELIST CPUS MEMORY\nn1 16 64000\n"), ("t", &jobs)];
    says(
        name,
        &files,
        "fit --nodes n --tasks t --shape cpus=1",
        texts,
    );
}

#[test]
fn an_array_that_is_cut_off_counts_as_far_as_it_is_listed() {
    for id in ["7_[3,17-18,2...]", "7_[3,17-18,...%4]", "7_[3,5,7,9-1..."] {
        let jobs = format!("{id}|retry|PENDING|None assigned||TWO\n7_1.batch|b|RUNNING|n1||TWO");
        slurm("array", &jobs, &["8 more tasks", "SLURM_BITSTR_LEN=0"]);
    }
}

#[test]
fn names_of_jobs_may_contain_bars_and_quotes() {
    for name in ["a|b", "|a||", "\"my job", "a\"|\"b", "\"a|b\""] {
        let jobs = format!("1|{name}|RUNNING|n1||TWO\n2|b|RUNNING|n1||TWO");
        slurm("names", &jobs, &["12 more tasks"]);
    }
    slurm("features", "1|a|RUNNING|n1|amd|intel|TWO", &["14 more"]);
}

#[test]
fn a_new_state_of_a_job_is_no_error() {
    let jobs = "1|a|EXPEDITING|None assigned||TWO\n2|b|NEW_STATE|n1||TWO";
    slurm("states", jobs, &["12 more tasks", "the state NEW_STATE"]);
}

fn node(name: &str, labels: &Value) -> Value {
    json!({ "metadata": { "name": name, "labels": labels },
            "status": { "allocatable": { "cpu": "4", "memory": "16Gi" } } })
}

fn pod(name: &str, requests: &Value) -> Value {
    let owner = json!({ "kind": "ReplicaSet", "name": name, "controller": true });
    let containers = json!([{ "name": "c", "resources": { "requests": requests } }]);
    json!({ "metadata": { "name": name, "namespace": "d", "ownerReferences": [owner] },
            "spec": { "nodeName": "n1", "containers": containers, "tolerations": null } })
}

/// A Kubernetes list of these items, without any `kind` field.
fn list(items: &[Value]) -> String {
    json!({ "apiVersion": "v1", "items": items }).to_string()
}

#[test]
fn slices_of_gpus_do_not_stop_the_planner() {
    let mut sliced = node("n1", &Value::Null);
    sliced["status"]["allocatable"]["nvidia.com/gpu"] = json!("32");
    let requests = json!({ "cpu": "100m", "nvidia.com/gpu": "1" });
    let mut items = Vec::from_iter((0..20).map(|n| pod(&format!("p{n}"), &requests)));
    items.push(sliced);
    let texts = ["2 more tasks", "GPUs beyond 16 on one machine (4 pods"];
    let command = "fit --nodes n --shape cpus=1";
    says("sliced", &[("n", &list(&items))], command, &texts);

    let sinfo = "NODELIST|CPUS|MEMORY|GRES\ng1|8|64000|gpu:1g.10gb:28(S:0-1)\n";
    let sacct = "JobID|State|NodeList|AllocTRES\n1|RUNNING|g1|cpu=2,gres/gpu=20,mem=2G,node=1\n";
    let texts = ["6 more tasks", "GPUs of g1, only 16"];
    let files = [("n", sinfo), ("t", sacct)];
    says("mig", &files, &format!("{command} --tasks t"), &texts);

    let gpus =
        json!([{ "Type": "gpu", "Name": "a", "Instances": vec![json!({ "Healthy": true }); 28] }]);
    let nomad = json!([{ "ID": "1", "Name": "g2", "Datacenter": "dc1", "Status": "ready",
        "NodeResources": { "Cpu": { "CpuShares": 8000 }, "Devices": gpus } }]);
    let texts = ["8 more tasks", "GPUs of g2, only 16"];
    says("nomad", &[("n", &nomad.to_string())], command, &texts);
}

#[test]
fn a_pod_that_is_resized_holds_what_the_scheduler_counts() {
    let infeasible = json!({ "type": "PodResizePending", "reason": "Infeasible" });
    let deferred = json!({ "type": "PodResizePending", "reason": "Deferred" });
    for (wanted, held, mut status, room) in [
        ("500m", "3", json!({}), "One more task"),
        ("2", "1", json!({ "conditions": [deferred] }), "2 more"),
        ("40", "1", json!({ "conditions": [infeasible] }), "3 more"),
        ("40", "1", json!({ "resize": "Infeasible" }), "3 more"),
    ] {
        let mut pod = pod("web", &json!({ "cpu": wanted }));
        let resources = json!({ "requests": { "cpu": held } });
        status["containerStatuses"] = json!([{ "name": "c", "resources": resources }]);
        pod["status"] = status;
        let text = list(&[node("n1", &json!({})), pod]);
        let command = "fit --nodes n --shape cpus=1";
        says("resize", &[("n", &text)], command, &[room]);
    }
}

#[test]
fn a_dump_is_read_as_a_directory_or_as_several_files() {
    let [a, b] = ["a", "b"].map(|name| list(&[pod(name, &json!({ "cpu": "1" }))]));
    let nodes = json!({ "metadata": {}, "items": [node("n1", &json!({}))] }).to_string();
    let empty = r#"{"kind":"PodList","apiVersion":"v1","metadata":{},"items":null}"#;
    let files = [("n", &*nodes), ("a", &*a), ("b", &*b), ("e", empty)];
    let command = "fit --nodes n --tasks a b e --shape cpus=1";
    says("files", &files, command, &["2 more tasks"]);

    let dump = Path::new(env!("CARGO_TARGET_TMPDIR")).join("dump");
    for (name, text) in files.into_iter().chain([("other", "{\"level\": 1}")]) {
        fs::create_dir_all(dump.join(name)).unwrap();
        fs::write(dump.join(name).join("objects.json"), text).unwrap();
        fs::write(dump.join(name).join("logs.txt"), "started").unwrap();
    }
    let command = format!("fit --tasks {} --shape cpus=1", dump.display());
    says("directory", &[], &command, &["2 more tasks"]);

    let [a, b] = ["a", "b"].map(|name| format!("name,cpus,mem_gb\n{name},1,1\n"));
    let files = [("n", "name,cpus,mem_gb\nn,4,16\n"), ("a", &a), ("b", &b)];
    let command = "fit --nodes n --tasks a b --shape cpus=1";
    says("lists", &files, command, &["2 more tasks"]);
}

const PRICES: &str = "API Name,Instance Memory,vCPUs,On Demand\n\
                      t3.nano,0.5 GiB,2 vCPUs,$0.005 hourly\n\
                      m6g.xlarge,16 GiB,4 vCPUs,$0.15 hourly\n\
                      m5.xlarge,16 GiB,4 vCPUs,$0.2 hourly\n";

#[test]
fn a_new_cluster_is_sized_from_pods_alone() {
    let pods = ["a", "b", "c"].map(|name| pod(name, &json!({ "cpu": "2" })));
    let lists = [list(&pods), "name,cpus,mem_gb,count\nweb,2,6,3\n".into()];
    for (tasks, bought) in lists.iter().zip(["Buy 2 m5.xlarge", "Buy 2 m6g.xlarge"]) {
        let files = [("t", tasks.as_str()), ("p", PRICES)];
        says("new", &files, "grow --tasks t --types p", &[bought]);
        let (status, _) = ask("dumps-none", &files, "fit --tasks t");
        assert_eq!(status, 1);
    }
}

#[test]
fn bought_nodes_are_like_the_workers() {
    for role in ["node-role.kubernetes.io/master", "dedicated"] {
        let mut special = node("n2", &json!({ "kubernetes.io/arch": "amd64", role: "" }));
        special["spec"] = json!({ "taints": [{ "key": role, "effect": "NoSchedule" }] });
        let worker = node("n1", &json!({ "kubernetes.io/arch": "amd64" }));
        let text = list(&[special, worker, pod("web", &json!({ "cpu": "2" }))]);
        let files = [("n", text.as_str()), ("p", PRICES)];
        let command = "grow --nodes n --types p --growth 300%";
        let texts = ["Buy 1 m5.xlarge", "another architecture than amd64: m6g"];
        let page = says("workers", &files, command, &texts);
        assert!(!page.contains("Where to put them"), "{page}");
    }
}
