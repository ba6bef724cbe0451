//! Converts pods to tasks, and the scheduling rules of their owners to constraints.
//!
//! The planner's constraints belong to an application, and count only that application's instances.
//! So each owner (such as a Deployment) gets the rules of its newest pod, and rules between
//! different owners are reported as not modelled. If volumes tie an owner's pods to different zones
//! or nodes, they become separate applications, such as `shop/db@zone-a`.

use super::nodes::{Nodes, attribute};
use super::objects::{Object, Selector, Spec};
use super::{is_extended, is_gpu, requests};
use crate::inventory::Inventory;
use std::collections::{BTreeMap, BTreeSet};
use std::slice::from_ref;
use std::sync::Arc;
use tepui_core::words::counted;
use tepui_plan::cluster::{Constraint, Task, some_of};
use tepui_plan::input::Platform;

/// Priorities of at least this value are reserved for Kubernetes' system pods.
const SYSTEM_PRIORITY: i64 = 2_000_000_000;

/// The pods of one controller, or a pod without one.
struct Owner<'a> {
    name: String,
    kind: &'a str,
    pods: Vec<&'a Object>,
    newest: &'a Object,
}

impl Owner<'_> {
    /// Whether the pods are those of a `DaemonSet`, or static ones.
    fn is_daemon(&self) -> bool {
        matches!(self.kind, "DaemonSet" | "Node")
    }
}

/// The kind and the name of a pod's controller. The kind is empty if it has none.
fn controller(pod: &Object) -> (&str, &str) {
    let meta = &pod.metadata;
    let owner = meta.owner_references.iter().find(|one| one.controller);
    let (kind, name) = owner.map_or(("", &*meta.name), |one| (&*one.kind, &*one.name));
    let without = |name, end: &str| str::strip_suffix(name, end)?.strip_suffix('-');
    if kind == "Node" || meta.annotations.mirror.is_some() {
        let name = without(&meta.name, &pod.spec.node_name);
        return ("Node", name.unwrap_or(&meta.name));
    }
    // A Deployment names each ReplicaSet after itself and the hash of the template.
    let hashes = ["pod-template-hash", "rollouts-pod-template-hash"].iter();
    let mut hashes = hashes.filter_map(|label| meta.labels.get(*label));
    let deployment = hashes.find_map(|hash| without(name, hash));
    (
        kind,
        deployment.filter(|_| kind == "ReplicaSet").unwrap_or(name),
    )
}

pub(super) fn is_static(pod: &Object) -> bool {
    controller(pod).0 == "Node"
}

/// Whether a pod no longer needs capacity. A terminating pod has already been replaced, unless its
/// controller waits until it is gone.
pub(super) fn has_ended(pod: &Object) -> bool {
    let is_replaced = || !matches!(controller(pod).0, "StatefulSet" | "DaemonSet");
    matches!(&*pod.status.phase, "Succeeded" | "Failed" | "Completed")
        || pod.metadata.deletion_timestamp.is_some() && is_replaced()
}

fn owners(pods: &[Object]) -> Vec<Owner<'_>> {
    let mut all: BTreeMap<(&str, &str, &str), Vec<&Object>> = BTreeMap::new();
    for pod in pods {
        let (kind, name) = controller(pod);
        let key = (pod.metadata.namespace.as_str(), name, kind);
        all.entry(key).or_default().push(pod);
    }
    let mut names = BTreeSet::new();
    let owner = |((namespace, name, kind), pods): ((&str, &str, _), Vec<_>)| {
        let name = match names.insert(qualified(namespace, name)) {
            true => qualified(namespace, name),
            false => format!("{}.{kind}", qualified(namespace, name)),
        };
        let newest = pods
            .iter()
            .copied()
            .max_by(|left: &&Object, right| {
                let left = &left.metadata;
                let right = &right.metadata;
                (&left.creation_timestamp, &left.name)
                    .cmp(&(&right.creation_timestamp, &right.name))
            })
            .expect("an owner has a pod");
        Owner {
            name,
            kind,
            pods,
            newest,
        }
    };
    all.into_iter().map(owner).collect()
}

fn qualified(namespace: &str, name: &str) -> String {
    match namespace {
        "" => name.to_owned(),
        _ => format!("{namespace}/{name}"),
    }
}

/// Translates the pods of a Kubernetes cluster into tasks in the planner's inventory.
struct Translator<'a> {
    nodes: &'a mut Nodes,
    inventory: &'a mut Inventory,
    owners: &'a [Owner<'a>],
    /// The index of each machine, by its name.
    places: BTreeMap<String, usize>,
    /// Each persistent volume, by the namespace and name of its claim.
    volumes: BTreeMap<(&'a str, &'a str), &'a Object>,
    /// For each host port, how many owners use it.
    host_ports: BTreeMap<u16, usize>,
    /// The owners of pods that claim a persistent volume which is missing from the input.
    assumed: BTreeSet<&'a str>,
}

/// Adds the running and the waiting pods to the inventory.
pub(super) fn add(
    pods: &[Object],
    volumes: &[Object],
    nodes: &mut Nodes,
    inventory: &mut Inventory,
) -> Result<(), String> {
    let owners = owners(pods);
    let volumes = volumes.iter().filter_map(|volume| {
        let claim = volume.spec.claim_ref.as_ref()?;
        Some(((&*claim.namespace, &*claim.name), volume))
    });
    let mut translator = Translator {
        places: (nodes.machines.iter().map(|one| one.name.clone()).zip(0..)).collect(),
        nodes,
        inventory,
        owners: &owners,
        volumes: volumes.collect(),
        host_ports: BTreeMap::new(),
        assumed: BTreeSet::new(),
    };
    for port in owners.iter().flat_map(|one| host_ports(&one.newest.spec)) {
        *translator.host_ports.entry(port).or_default() += 1;
    }
    for owner in &owners {
        let added = translator.add(owner);
        added.map_err(|why| format!("{}: {why}", owner.name))?;
    }
    translator.keep_control_plane()?;
    let assumed = Vec::from_iter(translator.assumed);
    let inventory = translator.inventory;
    if !assumed.is_empty() {
        inventory.given.warnings.push(format!(
            "the volumes of {} are assumed to be usable in their pod's whole zone, and only there. \
             To check that, add the output of `kubectl get pv -o json` with --state.",
            some_of(&assumed)
        ));
    }
    let bare: Vec<&str> = owners
        .iter()
        .filter(|one| one.kind.is_empty() && !one.newest.is_row)
        .map(|one| one.name.as_str())
        .collect();
    if !bare.is_empty() {
        let pods = counted(&bare.len(), "pod");
        let names = some_of(&bare);
        let rule = "that a pod without a controller is not started again after a loss";
        let text = format!("{pods} without a controller cannot be moved: {names}.");
        inventory.given.warnings.push(text);
        for name in bare {
            inventory.given.unmodelled.add(rule, name, 1);
        }
    }
    Ok(())
}

fn host_ports(pod: &Spec) -> BTreeSet<u16> {
    let sidecars = pod
        .init_containers
        .iter()
        .filter(|one| one.restart_policy == "Always");
    let ports = pod
        .containers
        .iter()
        .chain(sidecars)
        .flat_map(|one| &one.ports);
    ports
        .map(|port| port.host_port)
        .filter(|port| *port > 0)
        .collect()
}

impl<'a> Translator<'a> {
    fn add(&mut self, owner: &'a Owner<'a>) -> Result<(), String> {
        self.count_unmodelled(owner);
        let selected = self.selected(owner);
        let selected = self.compile(selected)?;
        let tolerated = self.nodes.untolerated(&owner.newest.spec.tolerations);
        // The kubelet starts static pods, whatever taints its node has.
        let tolerated = self.compile(tolerated.filter(|_| owner.kind != "Node"))?;
        let spread = self.spread(owner, &selected, &tolerated)?;
        let common = [self.apart(owner)?, selected, tolerated].concat();
        let mut parts: BTreeMap<String, Arc<str>> = BTreeMap::new();
        for pod in &owner.pods {
            let (place, reach, is_local) = self.reach(owner, pod);
            if !parts.contains_key(&place) {
                let mut all = common.clone();
                // If volumes split the owner into several applications (`place` is not empty), a
                // spread constraint cannot be applied, because it would count only the pods of one
                // of them.
                match place.is_empty() {
                    true => all.extend_from_slice(&spread),
                    false if spread.iter().all(|one| &*one.field == "zone") => {}
                    false => self.unmodelled("topology spread of pods with volumes", owner),
                }
                all.extend(self.compile(reach)?);
                let name: Arc<str> = Arc::from(format!("{}{place}", owner.name));
                // On a cluster with taints, insert even an empty list. An application without an
                // entry would get the default constraints for new pods, which tolerate no taint.
                if !all.is_empty() || self.nodes.untolerated(&[]).is_some() {
                    let known = &mut self.inventory.given.snapshot.constraints;
                    known.insert(Arc::clone(&name), all);
                }
                parts.insert(place.clone(), name);
            }
            let task = Task {
                name: qualified(&pod.metadata.namespace, &pod.metadata.name),
                application: Arc::clone(&parts[&place]),
                shape: requests::shape(&requests::effective(pod)),
                ..Task::default()
            };
            let pinned = is_local || self.must_stay(owner, pod);
            self.inventory.add(task, &pod.spec.node_name, pinned);
        }
        Ok(())
    }

    /// Ensures that control plane nodes are never proposed for switching off. If a daemon's pod
    /// runs on such a node, that pod keeps it on. k3s runs its control plane outside of pods, so
    /// such nodes get a placeholder task without requests.
    fn keep_control_plane(&mut self) -> Result<(), String> {
        let daemons = self.owners.iter().filter(|one| one.is_daemon());
        let pods = daemons.flat_map(|one| &one.pods);
        let kept: BTreeSet<&str> = pods.map(|pod| &*pod.spec.node_name).collect();
        let mut all = Vec::new();
        let mut bare = Vec::new();
        for node in (self.nodes.machines.iter_mut()).filter(|one| one.is_control_plane()) {
            all.push(node.name.clone());
            // If the input has no pods at all, add no placeholder task for the control plane. Such
            // a task would suppress the note which tells the user that pods are missing.
            if !kept.contains(&*node.name) && !self.owners.is_empty() {
                Platform::Kubernetes.equip(node);
                // The task that was just added to the node is not a pod, so it must not count
                // towards the node's pod limit. That limit is modelled as ports, so add one.
                node.capacity.ports += 1;
                bare.push(node.name.clone());
            }
        }
        if !all.is_empty() {
            self.inventory.given.warnings.push(format!(
                "the control plane's nodes stay on: {}. Its loss is not simulated: without a \
                 majority of them, no pod starts again.",
                some_of(&Vec::from_iter(all.iter().map(String::as_str)))
            ));
        }
        if bare.is_empty() {
            return Ok(());
        }
        let application: Arc<str> = Arc::from("control-plane");
        let (among, _) = (self.nodes).compile(self.nodes.among("metadata.name", &bare, true))?;
        let known = &mut self.inventory.given.snapshot.constraints;
        known.insert(Arc::clone(&application), vec![Constraint::daemon(), among]);
        for node in &bare {
            let task = Task {
                name: format!("{application}-{node}"),
                application: Arc::clone(&application),
                ..Task::default()
            };
            self.inventory.add(task, node, true);
        }
        Ok(())
    }

    /// Parses constraints, and leaves out duplicates and those that every machine always satisfies,
    /// because they would only slow down searches.
    fn compile(
        &mut self,
        texts: impl IntoIterator<Item = String>,
    ) -> Result<Vec<Constraint>, String> {
        let mut all = Vec::new();
        for text in texts {
            let (constraint, admits_all) = self.nodes.compile(text)?;
            if !(admits_all && constraint.is_fixed() || all.contains(&constraint)) {
                all.push(constraint);
            }
        }
        Ok(all)
    }

    fn unmodelled(&mut self, rule: &str, owner: &Owner<'_>) {
        let counts = self.inventory.given.unmodelled.0.entry(rule.to_owned());
        let counts = counts.or_default();
        counts.insert(owner.name.clone(), owner.pods.len());
    }

    /// Returns the constraints that restrict the pods of `owner` to certain nodes: those from the
    /// pods' node selectors, and those for resources that only some nodes have.
    fn selected(&mut self, owner: &Owner<'_>) -> Vec<String> {
        let pod = &owner.newest.spec;
        let labels = pod
            .node_selector
            .iter()
            .map(|(label, value)| self.nodes.among(label, from_ref(value), true));
        let mut all: Vec<String> = labels.collect();
        let terms = &pod.affinity.node_affinity.required.node_selector_terms;
        let hosts = || owner.pods.iter().map(|pod| pod.spec.node_name.clone());
        if !owner.is_daemon() {
            all.extend(self.nodes.selecting(terms, &owner.name));
        } else if owner.pods.len() * 2 <= self.places.len() && all.is_empty() {
            // The DaemonSet controller replaces each pod's affinity with the name of its node, so
            // the original affinity is unknown. If the daemon runs on at most half of the nodes,
            // assume that it is restricted to these nodes.
            let hosts = Vec::from_iter(hosts());
            if !hosts.contains(&String::new()) {
                all.push(self.nodes.among("metadata.name", &hosts, true));
            }
        }
        for (resource, amount) in requests::effective(owner.newest) {
            let is_counted = is_gpu(resource) && self.nodes.gpus.iter().all(|one| one == resource);
            if amount > 0 && is_extended(resource) && !is_counted {
                all.push(format!("has-{resource}:IS:yes"));
                if !is_gpu(resource) {
                    self.unmodelled(&format!("the amount of {resource}"), owner);
                }
            }
        }
        all
    }

    /// Returns two flags: whether `selector` matches the pods of `owner`, and whether it matches
    /// the pods of any other owner. Only pods in namespaces for which `counts` returns true can
    /// match.
    fn matches(
        &self,
        owner: &Owner<'_>,
        selector: Option<&Selector>,
        counts: impl Fn(&String) -> bool,
    ) -> (bool, bool) {
        let matches = |one: &Owner<'_>| {
            let meta = &one.newest.metadata;
            counts(&meta.namespace) && selector.is_some_and(|own| own.matches(&meta.labels))
        };
        let mut all = self.owners.iter();
        let others = all.any(|other| matches(other) && other.name != owner.name);
        (matches(owner), others)
    }

    /// The constraints that keep an owner's pods apart: anti-affinity, and ports of the host.
    fn apart(&mut self, owner: &Owner<'_>) -> Result<Vec<Constraint>, String> {
        let pod = &owner.newest.spec;
        let own = &owner.newest.metadata.namespace;
        let ports = host_ports(pod);
        let mut fields = BTreeSet::new();
        for term in &pod.affinity.pod_anti_affinity.required {
            // The labels of namespaces are not in the input, so a selector may match any of them.
            let counts = |namespace: &String| {
                term.namespace_selector.is_some()
                    || term.namespaces.contains(namespace)
                    || term.namespaces.is_empty() && namespace == own
            };
            let (itself, others) = self.matches(owner, term.label_selector.as_ref(), counts);
            fields.extend(itself.then(|| attribute(&term.topology_key)));
            if others {
                self.unmodelled("anti-affinity to other applications", owner);
            }
        }
        if !owner.is_daemon() && ports.iter().any(|port| self.host_ports[port] > 1) {
            self.unmodelled("a hostPort that another application uses too", owner);
        }
        let one_per_host = fields.remove("hostname") || !ports.is_empty();
        let mut all = self.compile(fields.iter().map(|field| format!("{field}:UNIQUE")))?;
        match owner.is_daemon() {
            true => all.push(Constraint::daemon()),
            false => all.extend(one_per_host.then(Constraint::replicas)),
        }
        Ok(all)
    }

    /// Translates topology spread constraints to `GROUP_BY` with the number of eligible domains.
    /// That matches the Kubernetes scheduler: the smallest domain counts as having 0 pods until
    /// every eligible domain has one.
    fn spread(
        &mut self,
        owner: &Owner<'_>,
        selected: &[Constraint],
        tolerated: &[Constraint],
    ) -> Result<Vec<Constraint>, String> {
        let mut texts = Vec::new();
        let all = owner.newest.spec.topology_spread_constraints.iter();
        for spread in all.filter(|one| one.when_unsatisfiable != "ScheduleAnyway") {
            let counts = |namespace: &String| *namespace == owner.newest.metadata.namespace;
            let (itself, others) = self.matches(owner, spread.label_selector.as_ref(), counts);
            if others {
                self.unmodelled("topology spread together with other applications", owner);
            }
            let selected = selected
                .iter()
                .filter(|_| spread.node_affinity_policy != "Ignore");
            let tolerated = tolerated
                .iter()
                .filter(|_| spread.node_taints_policy == "Honor");
            let eligible: Vec<&Constraint> = selected.chain(tolerated).collect();
            let field = attribute(&spread.topology_key);
            let skew = spread.max_skew.max(1);
            let domains = self.nodes.domains(field, &eligible).max(spread.min_domains);
            // The pod may run only on nodes that have the topology label, even if the spread's
            // selector does not match the pod itself.
            texts.push(format!("{field}:LIKE:.*"));
            texts.extend(itself.then(|| format!("{field}:GROUP_BY:{domains}:{skew}")));
            if itself && spread.node_taints_policy == "Honor" {
                self.unmodelled("that lost nodes leave a spread that honors taints", owner);
            }
        }
        self.compile(texts)
    }

    /// Determines where a pod's volumes allow it to run. Returns a suffix for the name of its
    /// application, the constraints, and whether a volume is local to the node.
    fn reach(&mut self, owner: &'a Owner<'a>, pod: &'a Object) -> (String, Vec<String>, bool) {
        let mut all = BTreeSet::new();
        let mut is_local = false;
        let claims = pod
            .spec
            .volumes
            .iter()
            .filter_map(|one| one.persistent_volume_claim.as_ref());
        for claim in claims.filter(|_| !owner.is_daemon()) {
            let key = (&*pod.metadata.namespace, &*claim.claim_name);
            if let Some(&volume) = self.volumes.get(&key) {
                let (texts, is_on_node) = self.nodes.reaching(volume, &owner.name);
                is_local |= is_on_node;
                all.extend(texts);
                if volume.spec.host_path.is_some() && !is_on_node {
                    self.unmodelled("data in hostPath volumes", owner);
                }
            } else if let Some(place) = self.places.get(&pod.spec.node_name) {
                self.assumed.insert(&owner.name);
                let zone = self.nodes.machines[*place].attributes.get("zone");
                let label = "topology.kubernetes.io/zone";
                all.extend(zone.map(|zone| self.nodes.among(label, from_ref(zone), true)));
            } else {
                self.unmodelled("where the volumes of pending pods are", owner);
            }
        }
        let short = |text: &String| match text.split_once(":IS:") {
            Some((field, "yes")) => format!("@{field}"),
            Some((_, value)) => format!("@{value}"),
            None => format!("@{text}"),
        };
        (
            all.iter().map(short).collect(),
            Vec::from_iter(all),
            is_local,
        )
    }

    /// Whether a pod keeps its node from being switched off.
    fn must_stay(&self, owner: &Owner<'_>, pod: &Object) -> bool {
        if owner.is_daemon() {
            let place = self.places.get(&pod.spec.node_name);
            return place.is_some_and(|place| self.nodes.machines[*place].is_control_plane());
        }
        let annotations = &pod.metadata.annotations;
        owner.kind.is_empty() && !pod.is_row
            || annotations.safe_to_evict.as_deref() == Some("false")
            || annotations.do_not_disrupt.as_deref() == Some("true")
    }

    fn count_unmodelled(&mut self, owner: &Owner<'_>) {
        let pod = &owner.newest.spec;
        let moves = !owner.is_daemon();
        let differs = |other: &&Object| {
            let other = &other.spec;
            (&other.node_selector, &other.affinity, &other.tolerations)
                != (&pod.node_selector, &pod.affinity, &pod.tolerations)
        };
        let is_default = matches!(&*pod.scheduler_name, "" | "default-scheduler");
        let has_priority = pod.priority != 0 && pod.priority < SYSTEM_PRIORITY;
        let has_path = pod.volumes.iter().any(|one| one.host_path.is_some());
        let rules = [
            (
                owner.newest.is_row,
                "placement rules, which tables do not show",
            ),
            (
                !pod.affinity.pod_affinity.required.is_empty(),
                "pod affinity",
            ),
            (!pod.resource_claims.is_empty(), "resource claims"),
            (!pod.scheduling_gates.is_empty(), "scheduling gates"),
            (!is_default, "the rules of another scheduler"),
            (moves && has_priority, "priority and preemption"),
            (moves && has_path, "data in hostPath volumes"),
            (
                moves && owner.pods.iter().any(differs),
                "rules that the newest pod does not have",
            ),
        ];
        for (_, rule) in rules.into_iter().filter(|(applies, _)| *applies) {
            self.unmodelled(rule, owner);
        }
    }
}
