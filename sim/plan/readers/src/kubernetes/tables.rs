//! Reads the tables that `kubectl get` prints. Only those with `custom-columns` have resources.

use super::objects::{Container, Object, Quantities, Quantity, Reference};
use crate::Document;
use tepui_plan::PlanError;

/// Advice on which kubectl commands to run, for errors about output that lacks resources.
pub(super) const COMMANDS: &str = "save `kubectl get nodes -o json` for --nodes, and `kubectl get \
                                   pods -A -o json` for --tasks";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Column {
    Name,
    Namespace,
    Node,
    Status,
    OwnerKind,
    Owner,
    Unschedulable,
    Label(&'static str),
    Amount(&'static str),
    Irrelevant,
}

fn column(name: &str) -> Option<Column> {
    let parts = name.split(['_', '-']);
    let words = ["REQ", "REQUEST", "REQUESTS", "ALLOC", "ALLOCATABLE"];
    let name: String = parts.filter(|part| !words.contains(part)).collect();
    Some(match name.as_str() {
        "NAME" | "POD" => Column::Name,
        "NAMESPACE" | "NS" => Column::Namespace,
        "NODE" | "NODENAME" => Column::Node,
        "PHASE" | "STATUS" => Column::Status,
        "KIND" | "OWNERKIND" => Column::OwnerKind,
        "OWNER" => Column::Owner,
        "UNSCHEDULABLE" => Column::Unschedulable,
        "ZONE" => Column::Label("topology.kubernetes.io/zone"),
        "REGION" => Column::Label("topology.kubernetes.io/region"),
        "TYPE" | "INSTANCETYPE" => Column::Label("node.kubernetes.io/instance-type"),
        "CPU" => Column::Amount("cpu"),
        "MEM" | "MEMORY" => Column::Amount("memory"),
        "GPU" | "GPUS" => Column::Amount("nvidia.com/gpu"),
        "PODS" => Column::Amount("pods"),
        "AGE" | "VERSION" => Column::Irrelevant,
        _ if name.contains("LIM") => Column::Irrelevant,
        _ => return None,
    })
}

/// The non-blank lines of `text`, each with its line number, counted from 1.
fn lines(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let all = text.lines().zip(1..);
    all.filter(|(line, _)| !line.trim().is_empty())
}

fn header(document: &Document) -> Vec<&str> {
    let first = lines(document.head()).next();
    first.map_or(Vec::new(), |(line, _)| line.split_whitespace().collect())
}

/// Whether this is an output of kubectl that does not tell what is allocatable or requested: the
/// usual tables, `top` and `describe`. YAML is not read either.
fn lacks_resources(document: &Document) -> bool {
    let header = header(document);
    let has = |names: &[&str]| names.iter().all(|name| header.contains(name));
    let is_usual = has(&["NAME", "STATUS", "ROLES", "AGE"]) || has(&["NAME", "READY", "RESTARTS"]);
    is_usual && !header.iter().any(|name| name.contains("CPU"))
        || has(&["NAME", "CAPACITY", "RECLAIM", "CLAIM"])
        || header == ["apiVersion:", "v1"]
        || has(&["NAME", "CPU(cores)", "MEMORY(bytes)"])
        || header.first() == Some(&"Name:") && document.head().contains("\nAnnotations:")
}

/// Returns the table's columns if it is a Kubernetes table: all columns are known, and memory is in
/// Kubernetes' notation. Otherwise returns `None`, and the table is read as an ordinary list, in
/// which a memory value without a unit does not mean bytes.
fn columns(document: &Document) -> Option<Vec<Column>> {
    let columns: Vec<Column> = header(document)
        .into_iter()
        .map(column)
        .collect::<Option<_>>()?;
    let has = |wanted| columns.contains(&wanted);
    let has_all = has(Column::Amount("cpu")) && has(Column::Amount("memory"));
    let mut words = document.head().split([' ', ',', '\r', '\n']);
    let is_quantity = |word: &str| word.ends_with('i') && Quantity::parse(word).is_ok();
    (has_all && words.any(is_quantity)).then_some(columns)
}

pub(super) fn recognises(document: &Document) -> bool {
    lacks_resources(document) || columns(document).is_some()
}

/// Parses a table printed by `kubectl` into the nodes or pods that it lists.
pub(super) fn objects(document: &Document) -> Result<Vec<Object>, PlanError> {
    let Some(mut columns) = columns(document) else {
        let problem = "what is allocatable or requested cannot be read from this output of kubectl";
        if header(document).contains(&"RECLAIM") {
            let text = "this table does not show where volumes are: save `kubectl get pv -o json`";
            return Err(document.wrong(text));
        }
        return Err(document.wrong(format!("{problem}: {COMMANDS}")));
    };
    let names_node = columns.contains(&Column::Node) && columns.contains(&Column::Name);
    let are_pods = names_node || columns.contains(&Column::Namespace) || document.is_of_tasks;
    for column in columns
        .iter_mut()
        .filter(|one| !are_pods && **one == Column::Node)
    {
        *column = Column::Name;
    }
    let row = |(line, number): (&str, usize)| {
        let row = row(&columns, line, are_pods);
        row.map_err(|why| document.wrong_at(number, why))
    };
    lines(document.text()).skip(1).map(row).collect()
}

fn row(columns: &[Column], line: &str, is_pod: bool) -> Result<Object, String> {
    let cells: Vec<&str> = line.split_whitespace().collect();
    if cells.len() != columns.len() {
        let cells = cells.len();
        let columns = columns.len();
        return Err(format!(
            "it has {cells} cells for {columns} columns: {COMMANDS}"
        ));
    }
    let mut object = Object::default();
    let mut owner = Reference::default();
    let mut amounts = Quantities::new();
    for (column, cell) in columns
        .iter()
        .zip(cells)
        .filter(|(_, cell)| *cell != "<none>")
    {
        let text = cell.to_owned();
        match column {
            Column::Name => object.metadata.name = text,
            Column::Namespace => object.metadata.namespace = text,
            Column::Node => object.spec.node_name = text,
            Column::Status => object.status.phase = text,
            Column::OwnerKind => owner.kind = text,
            Column::Owner => owner.name = text,
            Column::Unschedulable => object.spec.unschedulable = cell == "true",
            Column::Label(label) => drop(object.metadata.labels.insert((*label).to_owned(), text)),
            // For a pod, this cell lists one amount for each container.
            Column::Amount(resource) => {
                let sum = amounts.entry((*resource).to_owned()).or_default();
                for part in cell.split(',') {
                    sum.0 = sum.0.saturating_add(Quantity::parse(part)?.0);
                }
            }
            Column::Irrelevant => {}
        }
    }
    object.is_row = true;
    if is_pod {
        let mut container = Container::default();
        container.resources.requests = amounts;
        object.spec.containers.push(container);
        if owner.name.is_empty() && !owner.kind.is_empty() {
            // The owner's name is missing, so derive it from the pod's name: a controller names its
            // pods with its own name plus a suffix.
            let name = &object.metadata.name;
            owner.name = name
                .rsplit_once('-')
                .map_or(&**name, |parts| parts.0)
                .to_owned();
        }
        owner.controller = !owner.name.is_empty();
        object.metadata.owner_references.push(owner);
    } else {
        object.spec.unschedulable |= !matches!(&*object.status.phase, "" | "Ready" | "True");
        object.status.allocatable = amounts;
    }
    object.kind = if is_pod { "Pod" } else { "Node" }.to_owned();
    Ok(object)
}
