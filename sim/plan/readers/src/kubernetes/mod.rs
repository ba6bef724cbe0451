//! Reads what kubectl prints of nodes, pods and persistent volumes: JSON and tables.
//!
//! Labels and taints become attributes, and the rules of pods become constraints. A node's limit of
//! pods is its number of `ports`, of which each pod takes one, so that every search obeys it.

mod nodes;
mod objects;
mod pods;
mod requests;
mod tables;

use crate::Document;
use crate::inventory::Inventory;
use nodes::Nodes;
use objects::Object;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_plan::PlanError;
use tepui_plan::cluster::some_of;
use tepui_plan::input::{Given, Platform};

/// One MiB in the unit of parsed quantities, which is thousandths of a byte.
const MIB: i64 = 1000 << 20;

fn is_gpu(resource: &str) -> bool {
    resource.ends_with("/gpu")
}

fn is_extended(resource: &str) -> bool {
    resource.contains('/') || resource.starts_with("hugepages-")
}

pub(crate) fn recognises(document: &Document) -> bool {
    if !document.is_json() {
        return tables::recognises(document);
    }
    let has = |key| document.has_key(key);
    // Clients of the API and OpenShift's archives leave out `kind`, and often `apiVersion`.
    let is_node = || has("allocatable") || has("nodeInfo");
    let is_pod = || has("spec") && has("containers") && has("namespace");
    has("apiVersion") && has("kind")
        || has("items") && (has("apiVersion") || has("metadata"))
        || has("metadata") && (is_node() || is_pod())
}

/// The objects in a document, each with its kind.
fn objects(document: &Document) -> Result<Vec<Object>, PlanError> {
    if !document.is_json() {
        return tables::objects(document);
    }
    let all: Vec<Object> = if document.head().trim_start().starts_with('[') {
        document.json()?
    } else {
        // The outputs of several commands may follow each other.
        let stream = serde_json::Deserializer::from_str(document.text()).into_iter();
        let all: Result<_, serde_json::Error> = stream.collect();
        all.map_err(|error| document.wrong_at(error.line(), error))?
    };
    let mut objects = Vec::new();
    for mut object in all {
        if object.kind.is_empty() {
            object.kind = object.kind_by_fields().to_owned();
        }
        let Some(kind) = object.kind.strip_suffix("List") else {
            objects.push(object);
            continue;
        };
        // In lists that come directly from the API, only the list has a `kind`, and its items have
        // none.
        for item in object.items.iter_mut().filter(|one| one.kind.is_empty()) {
            item.kind = match kind {
                "" => item.kind_by_fields().to_owned(),
                kind => kind.to_owned(),
            };
        }
        match objects.is_empty() {
            true => objects = object.items,
            false => objects.append(&mut object.items),
        }
    }
    Ok(objects)
}

pub(crate) fn read(documents: &[Document], inventory: &mut Inventory) -> Result<(), PlanError> {
    let mut nodes = Nodes::default();
    let mut pods = Vec::new();
    let mut volumes = Vec::new();
    nodes.machines = std::mem::take(&mut inventory.given.snapshot.machines);
    let mut unread = BTreeSet::new();
    let mut seen = BTreeSet::new();
    for document in documents {
        for object in objects(document)? {
            let kind = object.kind.as_str();
            let meta = &object.metadata;
            let name = format!("{kind} {}/{}", meta.namespace, meta.name);
            if meta.name.is_empty() {
                return Err(document.wrong(format!("an object of the kind '{kind}' has no name")));
            }
            // Skip duplicates, because the outputs of two commands may overlap. Table rows are
            // exempt: without a namespace column, equal names can be different objects.
            if !seen.insert(name) && !object.is_row {
                continue;
            }
            match kind {
                "Node" => {
                    add_node(&object, &mut nodes, inventory).map_err(|why| document.wrong(why))?;
                }
                "Pod" if pods::has_ended(&object) => {}
                "Pod" => pods.push(object),
                // A released volume still refers to its previous claim, and a new claim may have
                // the same name.
                "PersistentVolume" if matches!(&*object.status.phase, "Released" | "Failed") => {}
                "PersistentVolume" => volumes.push(object),
                _ => drop(unread.insert(object.kind)),
            }
        }
    }
    if nodes.machines.is_empty() && !inventory.may_lack_machines {
        let problem = format!("there is no node in the input: {}", tables::COMMANDS);
        return Err(documents[0].wrong(problem));
    }
    if nodes.machines.is_empty() {
        // The input has no nodes, so a new cluster is being sized. Drop static pods, which belong
        // to specific nodes: otherwise each new node would run a control plane.
        pods.retain(|pod| !pods::is_static(pod));
    }
    pods::add(&pods, &volumes, &mut nodes, inventory).map_err(PlanError::Mismatch)?;
    let given = &mut inventory.given;
    if let Some(text) = nodes.untolerated(&[]) {
        let (untainted, _) = nodes.compile(text).map_err(PlanError::Mismatch)?;
        (given.snapshot.constraints).insert(Arc::default(), vec![untainted]);
    }
    if !unread.is_empty() {
        let kinds = some_of(&Vec::from_iter(unread.iter().map(String::as_str)));
        given
            .warnings
            .push(format!("objects of these kinds are not read: {kinds}."));
    }
    given.platform = Platform::Kubernetes;
    for machine in &mut nodes.machines {
        Platform::Kubernetes.equip(machine);
    }
    given.snapshot.machines = nodes.machines;
    Ok(())
}

fn add_node(node: &Object, nodes: &mut Nodes, inventory: &mut Inventory) -> Result<(), String> {
    let has_surplus_gpus = nodes.add(node, &mut inventory.models)?;
    if has_surplus_gpus {
        inventory.note_surplus_gpus(&node.metadata.name);
    }
    let taints =
        "a table does not show the taints of nodes, so their capacity counts for all pods.";
    let warnings = &mut inventory.given.warnings;
    if node.is_row && !warnings.iter().any(|warning| warning == taints) {
        warnings.push(taints.to_owned());
    }
    Ok(())
}

/// Finishes the description of a Kubernetes cluster after all inputs were read. Tasks that came
/// from other inputs are treated as pods that tolerate no taint. `pods` has the names of the
/// applications that kubectl listed.
pub(crate) fn complete(given: &mut Given, pods: &BTreeSet<Arc<str>>) {
    let snapshot = &mut given.snapshot;
    let usual = snapshot.constraints.get("").cloned().unwrap_or_default();
    let running = snapshot.running.iter_mut().map(|one| &mut one.task);
    let mut adopted = BTreeSet::new();
    let mut any = false;
    for task in running.chain(&mut given.arrivals) {
        (task.shape.ports, any) = (1, true);
        let is_new = !task.application.is_empty() && !pods.contains(&task.application);
        if is_new && !usual.is_empty() && adopted.insert(Arc::clone(&task.application)) {
            let own = snapshot.constraints.entry(Arc::clone(&task.application));
            own.or_default().extend_from_slice(&usual);
        }
    }
    let mut counts = vec![0; snapshot.machines.len()];
    for running in &snapshot.running {
        // Raise the node's pod limit (stored as `ports`) to at least the number of pods on it, as
        // is done for other resources.
        counts[running.machine] += 1;
        let limit = &mut snapshot.machines[running.machine].capacity.ports;
        *limit = counts[running.machine].max(*limit);
    }
    if !any {
        let text = "the input has no pods, so all nodes count as empty. Add the output of \
                    `kubectl get pods -A -o json` with --tasks.";
        given.warnings.push(text.to_owned());
    }
    let text = "'ports' stands for a node's limit of pods: each pod takes one.";
    given.warnings.push(text.to_owned());
}

#[cfg(test)]
mod tests;
