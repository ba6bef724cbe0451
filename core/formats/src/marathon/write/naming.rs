//! Writes `stableIdentity`, `aliases` and `segments`. A setting that has its default is omitted.

use super::Object;
use crate::marathon::read::{ALIASES_LABEL, IDENTITY_LABEL, SEGMENTS_LABEL};
use alloc::vec::Vec;
use tepui_apps::Naming;

/// Writes the settings as keys of an app or a pod.
pub fn keys(json: &mut Object<'_>, naming: &Naming) {
    if naming.has_identity {
        json.put("stableIdentity", true);
    }
    if !naming.aliases.is_empty() {
        json.put("aliases", &naming.aliases);
    }
    if !naming.segments.is_empty() {
        json.put("segments", &naming.segments.0);
    }
}

/// The labels that stand for the settings, each with its JSON.
pub fn labels(naming: &Naming) -> Vec<(&'static str, Vec<u8>)> {
    let mut labels = Vec::new();
    if naming.has_identity {
        labels.push((IDENTITY_LABEL, b"true".to_vec()));
    }
    if !naming.aliases.is_empty() {
        let text = serde_json::to_vec(&naming.aliases).expect("a list of strings is valid JSON");
        labels.push((ALIASES_LABEL, text));
    }
    if !naming.segments.is_empty() {
        let text = serde_json::to_vec(&naming.segments).expect("a list of strings is valid JSON");
        labels.push((SEGMENTS_LABEL, text));
    }
    labels
}
