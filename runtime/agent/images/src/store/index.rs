//! The store's contents, in memory.

use crate::config::Config;
use crate::digest::Digest;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ImageRecord {
    pub(super) digest: Digest,
    /// The `diff_id` of each layer, lowest first, without duplicates.
    pub(super) layers: Vec<Digest>,
    pub(super) config: Config,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReferenceRecord {
    pub(super) reference: String,
    pub(super) image: Digest,
    /// All tasks of this agent may use the image.
    pub(super) public: bool,
    /// Fingerprints of credentials that may use the image.
    pub(super) callers: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LayerRecord {
    pub(super) bytes: u64,
    pub(super) opaque: bool,
    /// See [`Unpacked::implied_directories`](crate::layer::Unpacked::implied_directories).
    #[serde(rename = "implied_folders")]
    pub(super) implied_directories: Vec<String>,
}

/// The images that a container uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseRecord {
    pub(super) container: String,
    pub(super) images: BTreeSet<Digest>,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    /// The images, each with the time of its last use.
    pub(super) images: BTreeMap<Digest, (ImageRecord, SystemTime)>,
    pub(super) references: BTreeMap<String, ReferenceRecord>,
    pub(super) layers: BTreeMap<Digest, LayerRecord>,
    pub(super) leases: BTreeMap<String, LeaseRecord>,
    /// The keys of the blobs that the schedulers' lists need.
    pub(super) listed_blobs: BTreeSet<Digest>,
    /// The images in those lists. They are evicted only if the disk is full, and last.
    pub(super) listed_images: BTreeSet<Digest>,
    /// How many [`super::Hold`]s there are for a layer, a blob or a download.
    holds: BTreeMap<Digest, usize>,
}

impl Index {
    pub(super) fn hold(&mut self, layers: &[Digest]) {
        for layer in layers {
            *self.holds.entry(*layer).or_default() += 1;
        }
    }

    pub(super) fn release(&mut self, layers: &[Digest]) {
        for layer in layers {
            let holds = self
                .holds
                .get_mut(layer)
                .expect("each hold is released once");
            *holds -= 1;
            if *holds == 0 {
                self.holds.remove(layer);
            }
        }
    }

    pub(super) fn needs_blob(&self, key: &Digest) -> bool {
        self.listed_blobs.contains(key) || self.holds.contains_key(key)
    }

    /// Layers of leased images, running pulls and existing [`Image`](crate::Image) values.
    pub(super) fn layers_in_use(&self) -> BTreeSet<Digest> {
        let leased = self
            .leases
            .values()
            .flat_map(|lease| &lease.images)
            .filter_map(|image| self.images.get(image))
            .flat_map(|(image, _)| &image.layers);
        leased.chain(self.holds.keys()).copied().collect()
    }

    /// The layers to mount, lowest first. Omits all layers below an opaque one.
    pub(super) fn visible(&self, layers: &[Digest]) -> Vec<Digest> {
        let opaque = |layer: &Digest| self.layers.get(layer).is_some_and(|layer| layer.opaque);
        let lowest = layers.iter().rposition(opaque).unwrap_or_default();
        layers[lowest..].to_vec()
    }
}

/// Removes duplicate layers, keeping the highest copy of each. overlayfs cannot mount the same
/// directory twice, and the lower copies have no effect, because the highest one contains the same
/// files and whiteouts.
pub(crate) fn without_repetition<T>(layers: Vec<T>, key: impl Fn(&T) -> Digest) -> Vec<T> {
    let mut seen = BTreeSet::new();
    let mut kept: Vec<T> = layers
        .into_iter()
        .rev()
        .filter(|layer| seen.insert(key(layer)))
        .collect();
    kept.reverse();
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schema_only_grows() {
        let mut tracer = tepui_schema::Tracer::json(format!("sha256:{:064}", 0).leak());
        tracer.trace::<ImageRecord>("image");
        tracer.trace::<ReferenceRecord>("reference");
        tracer.trace::<LayerRecord>("layer");
        tracer.trace::<LeaseRecord>("lease");
        tracer.trace::<crate::kept::ListRecord>("list");
        tracer.schema(None).pin(env!("CARGO_MANIFEST_DIR"));
    }
}
