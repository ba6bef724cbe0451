use super::objects::Quantity;
use super::*;
use serde_json::{Value, json};

const ZONE: &str = "topology.kubernetes.io/zone";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

fn node(name: &str, zone: &str, spec: &Value) -> Value {
    let has = json!({ "cpu": "3920m", "memory": "8Gi", "pods": "58" });
    json!({ "kind": "Node", "metadata": { "name": name, "labels": { ZONE: zone } },
            "spec": spec, "status": { "allocatable": has, "capacity": { "cpu": "4" } } })
}

fn pod(kind: &str, name: &str, spec: &Value) -> Value {
    let owner = json!({ "kind": kind, "name": name, "controller": true });
    json!({ "kind": "Pod", "spec": spec, "metadata": { "name": format!("{name}-1"),
            "namespace": "n", "labels": { "app": name }, "ownerReferences": [owner] } })
}

fn read_text(text: &str) -> Result<Given, PlanError> {
    let document = Document::new("input", text.into())?;
    assert!(recognises(&document), "{text}");
    let mut inventory = Inventory::default();
    read(&[document], &mut inventory)?;
    inventory.finish()
}

/// Nodes `a1`, `a2` and `b1`, the tainted `b2`, the cordoned `b3`, and these pods.
fn cluster(pods: &[Value]) -> Given {
    let taints = json!({ "taints": [{ "key": "gpu", "value": "x", "effect": "NoSchedule" }] });
    let soft = json!({ "taints": [{ "key": "spot", "effect": "PreferNoSchedule" }] });
    let nodes = [
        node("a1", "a", &json!({})),
        node("a2", "a", &soft),
        node("b1", "b", &json!({})),
        node("b2", "b", &taints),
        node("b3", "b", &json!({ "unschedulable": true })),
    ];
    let items = [&nodes[..], pods].concat();
    read_text(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()).unwrap()
}

/// Puts a pod with this spec on `a1`, and returns the nodes that would accept a second such pod.
fn allowed(mut spec: Value) -> String {
    spec["nodeName"] = json!("a1");
    let given = cluster(&[pod("ReplicaSet", "web", &spec)]);
    assert_eq!(given.unmodelled_sentence(), None);
    let snapshot = &given.snapshot;
    let rules = given.snapshot.rules();
    let tenant = rules.tenant(&tepui_plan::cluster::Demand::of(&snapshot.running[0].task));
    let all = snapshot.machines.iter().enumerate();
    let open = all.filter(|(place, one)| rules.allows(*place, &one.free(), &tenant));
    Vec::from_iter(open.map(|(_, one)| one.name.as_str())).join(" ")
}

#[test]
fn quantities_have_the_units_of_kubernetes() {
    let texts = ["0", "250m", "0.07", "1k", "1Ki", "12e6", "1n"];
    let milli = texts.map(|text| Quantity::parse(text).unwrap().0);
    assert_eq!(milli, [0, 250, 70, 1_000_000, 1_024_000, 12_000_000_000, 1]);
    for bad in ["", "-1", "1GB", "inf", "1 Gi"] {
        assert!(Quantity::parse(bad).is_err(), "{bad}");
    }
}

#[test]
fn a_pod_requests_its_peak_and_its_overhead() {
    let asks = |cpu: &str, memory: &str| json!({ "requests": { "cpu": cpu, "memory": memory } });
    let spec = json!({
        "initContainers": [
            { "resources": asks("100m", "64Mi"), "restartPolicy": "Always" },
            { "resources": asks("2", "128Mi") },
        ],
        "containers": [
            { "resources": asks("500m", "1Gi") },
            { "resources": { "limits": { "memory": "512Mi" } } },
        ],
        "overhead": { "cpu": "250m", "memory": "100Mi" },
    });
    let given = cluster(&[pod("Job", "job", &spec)]);
    let asked = given.arrivals[0].shape;
    let has = given.snapshot.machines[0].capacity;
    assert_eq!(
        (asked.cpu_milli, asked.memory_mib, asked.ports),
        (2350, 1700, 1)
    );
    assert_eq!((has.cpu_milli, has.memory_mib, has.ports), (3920, 8192, 58));
}

#[test]
fn taints_selectors_and_affinity_choose_nodes() {
    assert_eq!(allowed(json!({})), "a1 a2 b1");
    let tolerating = |value| json!({ "tolerations": [{ "key": "gpu", "value": value }] });
    assert_eq!(allowed(tolerating("x")), "a1 a2 b1 b2");
    assert_eq!(allowed(tolerating("y")), "a1 a2 b1");
    assert_eq!(allowed(json!({ "nodeSelector": { ZONE: "a" } })), "a1 a2");
    let part =
        |key, operator, value| json!([{ "key": key, "operator": operator, "values": [value] }]);
    let not_a = json!({ "matchExpressions": part(ZONE, "NotIn", "a") });
    let a2 = json!({ "matchFields": part("metadata.name", "In", "a2") });
    for (terms, nodes) in [(json!([not_a]), "b1"), (json!([not_a, a2]), "a2 b1")] {
        let affinity = json!({ "nodeAffinity": { REQUIRED: { "nodeSelectorTerms": terms } } });
        assert_eq!(allowed(json!({ "affinity": affinity })), nodes);
    }
}

#[test]
fn pods_of_one_owner_stay_apart() {
    let own = json!({ "matchLabels": { "app": "web" } });
    for (key, nodes) in [("kubernetes.io/hostname", "a2 b1"), (ZONE, "b1")] {
        let terms = json!({ REQUIRED: [{ "labelSelector": own, "topologyKey": key }] });
        assert_eq!(
            allowed(json!({ "affinity": { "podAntiAffinity": terms } })),
            nodes
        );
    }
    for (skew, when, nodes) in [
        (1, "DoNotSchedule", "b1"),
        (2, "DoNotSchedule", "a1 a2 b1"),
        (1, "ScheduleAnyway", "a1 a2 b1"),
    ] {
        let spread = json!({ "labelSelector": own, "topologyKey": ZONE, "maxSkew": skew,
                             "whenUnsatisfiable": when });
        assert_eq!(
            allowed(json!({ "topologySpreadConstraints": [spread] })),
            nodes
        );
    }
    let port = json!({ "containers": [{ "ports": [{ "hostPort": 80 }] }] });
    assert_eq!(allowed(port), "a2 b1");
    let claim = json!({ "volumes": [{ "persistentVolumeClaim": { "claimName": "data" } }] });
    assert_eq!(allowed(claim), "a1 a2");
}

#[test]
fn a_pod_stays_where_its_bound_volume_is() {
    let volume = |name, phase, labels: Value, mut spec: Value| {
        spec["claimRef"] = json!({ "namespace": "n", "name": "data" });
        json!({ "kind": "PersistentVolume", "metadata": { "name": name, "labels": labels },
                "spec": spec, "status": { "phase": phase } })
    };
    let mut spec = json!({ "volumes": [{ "persistentVolumeClaim": { "claimName": "data" } }] });
    let named = |given: Given| given.unmodelled_sentence().unwrap();
    assert!(named(cluster(&[pod("Job", "db", &spec)])).contains("volumes of pending pods"));
    spec["nodeName"] = json!("a1");
    let db = pod("StatefulSet", "db", &spec);
    let bound = |spec| cluster(&[db.clone(), volume("v", "Bound", json!({}), spec)]);
    assert!(named(bound(json!({ "hostPath": {} }))).contains("hostPath"));
    for (hosts, is_pinned) in [(json!(["a1"]), true), (json!(["a1", "a2"]), false)] {
        let part = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": hosts });
        let terms = json!({ "nodeSelectorTerms": [{ "matchExpressions": [part] }] });
        let given = bound(json!({ "nodeAffinity": { "required": terms } }));
        assert_eq!(given.snapshot.running[0].pinned, is_pinned);
    }
    let new = volume("new", "Bound", json!({ ZONE: "a" }), json!({}));
    let old = volume("old", "Released", json!({ ZONE: "b" }), json!({}));
    let given = cluster(&[db, new, old]);
    assert_eq!(&*given.snapshot.running[0].task.application, "n/db@a");
    let table = read_text("NAME CAPACITY ACCESS MODES RECLAIM POLICY STATUS CLAIM\n");
    assert!(table.unwrap_err().to_string().contains("get pv -o json"));
}

#[test]
fn finished_pods_are_left_out_and_other_rules_are_named() {
    let bound = json!({ "nodeName": "a1" });
    let mut done = pod("Job", "done", &bound);
    done["status"] = json!({ "phase": "Succeeded" });
    let near = json!({ "affinity": { "podAffinity": { REQUIRED: [{ "topologyKey": ZONE }] } } });
    let given = cluster(&[
        done,
        pod("DaemonSet", "logs", &bound),
        pod("Job", "near", &near),
    ]);
    assert_eq!((given.snapshot.running.len(), given.arrivals.len()), (1, 1));
    assert!(given.daemons().contains("n/logs"));
    let sentence = given.unmodelled_sentence().unwrap();
    assert_eq!(sentence, "Not modelled: pod affinity (1 pod of n/near).");
}

#[test]
fn tables_are_read_if_they_have_resources() {
    let given =
        read_text("NAME  CPU    MEMORY     ZONE\nn1    3920m  2097152Ki  <none>\n").unwrap();
    let has = given.snapshot.machines[0].capacity;
    assert_eq!(
        (has.cpu_milli, has.memory_mib, has.ports),
        (3920, 2048, 110)
    );
    for text in [
        "NAME STATUS ROLES AGE VERSION\n",
        "apiVersion: v1\nitems: []\n",
    ] {
        let error = read_text(text).unwrap_err().to_string();
        assert!(error.contains("kubectl get nodes -o json"), "{error}");
    }
}
