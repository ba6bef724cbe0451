//! Chooses the types of a cloud's price list that can join a cluster.

use std::collections::BTreeSet;
use tepui_core::words::counted;
use tepui_plan::cluster::{Machine, some_of};
use tepui_plan::grow::MachineType;
use tepui_plan::input::Platform;
use tepui_plan_readers::ARCHITECTURE;

/// The attributes in which machines state their architecture.
const ATTRIBUTES: [&str; 4] = [ARCHITECTURE, "attr.cpu.arch", "arch", "architecture"];

/// The minimum memory of a usable Kubernetes node. On a smaller node, the kubelet and the system
/// leave almost no memory for pods.
const NODE_MIB_MIN: i64 = 2048;

/// Removes the types that cannot run the existing tasks. Returns a note for each reason.
pub(super) fn keep_usable(
    types: &mut Vec<MachineType>,
    machines: &[Machine],
    platform: Platform,
) -> Vec<String> {
    let mut notes = Vec::new();
    let mut present: BTreeSet<&str> = machines.iter().filter_map(architecture).collect();
    if platform == Platform::Kubernetes {
        let is_large = |kind: &MachineType| kind.capacity.memory_mib >= NODE_MIB_MIN;
        notes.extend(keep(types, is_large, "with less than 2 GiB for a node"));
        if machines.is_empty() {
            present.insert("amd64");
        }
    }
    if present.is_empty() {
        let text = "the machines have no attribute `arch`, so types of all architectures count.";
        notes.push(text.to_owned());
        return notes;
    }
    let is_present = |kind: &MachineType| present.contains(&*kind.attributes[ARCHITECTURE]);
    let names = Vec::from_iter(present.iter().copied()).join(" or ");
    let why = format!("of another architecture than {names}");
    notes.extend(keep(types, is_present, &why));
    notes
}

fn architecture(machine: &Machine) -> Option<&str> {
    let value = ATTRIBUTES.iter().find_map(|name| machine.value(name))?;
    match value.to_lowercase().as_str() {
        "amd64" | "x86_64" | "x86-64" | "x64" | "x86" => Some("amd64"),
        "arm64" | "aarch64" | "arm" => Some("arm64"),
        _ => None,
    }
}

fn keep(
    types: &mut Vec<MachineType>,
    is_usable: impl Fn(&MachineType) -> bool,
    why: &str,
) -> Option<String> {
    let others: Vec<&str> = types
        .iter()
        .filter(|kind| !is_usable(kind))
        .map(|kind| kind.name.as_str())
        .collect();
    // Remove nothing if this would remove every type: the user then chose these types deliberately.
    if others.is_empty() || others.len() == types.len() {
        return None;
    }
    let number = counted(&others.len(), "type");
    let names = some_of(&others);
    let note = format!("left out {number} {why}: {names}. A list of your own may have them.");
    types.retain(is_usable);
    Some(note)
}
