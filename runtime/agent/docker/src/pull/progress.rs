//! How far a pull is.

use bollard::models::CreateImageInfo;
use std::fmt;

/// The most layers that are counted. Docker itself allows 127.
const LAYERS_MAX: usize = 1_000;

/// The state of a pull. Empty until the registry has named the layers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The layers that are not on this host yet, or were not when the pull started.
    pub layers: Vec<LayerProgress>,
}

/// The state of one layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayerProgress {
    /// The start of the layer's digest.
    pub id: String,
    /// Compressed bytes that were downloaded.
    pub received: u64,
    /// All its compressed bytes. 0 before the download starts.
    pub total: u64,
    /// What is done with it now.
    pub step: Step,
}

/// What is done with a layer, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Its turn comes later.
    Waiting,
    /// Its bytes arrive.
    Downloading,
    /// It is complete, and unpacked or about to be.
    Unpacking,
    /// It can be used.
    Ready,
}

impl Progress {
    /// Takes in a message of the engine.
    pub(super) fn update(&mut self, message: &CreateImageInfo) {
        let (Some(id), Some(status)) = (&message.id, &message.status) else {
            return;
        };
        let step = match status.as_str() {
            "Pulling fs layer" | "Waiting" => Step::Waiting,
            "Downloading" => Step::Downloading,
            "Verifying Checksum" | "Download complete" | "Extracting" => Step::Unpacking,
            "Pull complete" | "Already exists" => Step::Ready,
            // Messages about the whole image have its tag as their id.
            _ => return,
        };
        let known = self.layers.iter().position(|layer| layer.id == *id);
        let index = known.unwrap_or(self.layers.len());
        if known.is_none() {
            if self.layers.len() >= LAYERS_MAX {
                return;
            }
            self.layers.push(LayerProgress {
                id: id.clone(),
                received: 0,
                total: 0,
                step,
            });
        }
        let layer = &mut self.layers[index];
        layer.step = step;
        let detail = message.progress_detail.as_ref();
        let bytes = |bytes: Option<i64>| bytes.and_then(|bytes| u64::try_from(bytes).ok());
        // While a layer is unpacked, the engine counts its bytes again.
        if step == Step::Downloading {
            layer.total = detail
                .and_then(|detail| bytes(detail.total))
                .unwrap_or(layer.total);
            layer.received = detail.and_then(|detail| bytes(detail.current)).unwrap_or(0);
        } else if step > Step::Downloading {
            layer.received = layer.total;
        }
    }

    /// Compressed bytes that were downloaded.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.layers.iter().map(|layer| layer.received).sum()
    }

    /// Compressed bytes of all layers whose size is known.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.layers.iter().map(|layer| layer.total).sum()
    }
}

/// Such as `3 of 5 layers, 120 of 300 MB`.
impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.layers.is_empty() {
            return f.write_str("waiting for the registry");
        }
        let ready = self
            .layers
            .iter()
            .filter(|layer| layer.step == Step::Ready)
            .count();
        let megabytes = |bytes: u64| bytes.div_ceil(1_000_000);
        let (received, total) = (megabytes(self.received()), megabytes(self.total()));
        let layers = self.layers.len();
        write!(f, "{ready} of {layers} layers, {received} of {total} MB")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bollard::models::ProgressDetail;

    fn message(id: &str, status: &str, bytes: Option<(i64, i64)>) -> CreateImageInfo {
        CreateImageInfo {
            id: Some(id.to_owned()),
            status: Some(status.to_owned()),
            progress_detail: bytes.map(|(current, total)| ProgressDetail {
                current: Some(current),
                total: Some(total),
            }),
            ..CreateImageInfo::default()
        }
    }

    #[test]
    fn the_bytes_of_all_layers_are_added() {
        let mut progress = Progress::default();
        assert_eq!(progress.to_string(), "waiting for the registry");
        for (id, status, bytes) in [
            ("latest", "Pulling from library/a", None),
            ("a", "Pulling fs layer", None),
            ("b", "Pulling fs layer", None),
            ("c", "Already exists", None),
            ("a", "Downloading", Some((1_000_000, 3_000_000))),
            ("b", "Downloading", Some((2_000_000, 4_000_000))),
            ("b", "Download complete", None),
            ("b", "Extracting", Some((65_536, 4_000_000))),
        ] {
            progress.update(&message(id, status, bytes));
        }
        assert_eq!(progress.to_string(), "1 of 3 layers, 5 of 7 MB");
        assert_eq!(progress.layers[1].step, Step::Unpacking);
    }
}
