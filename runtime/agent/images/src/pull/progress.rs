//! The types that report the progress of an image pull, layer by layer.

use std::fmt;

/// The progress of a pull. Empty until the manifest is received.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// All layers of the image, lowest first.
    pub layers: Vec<LayerProgress>,
}

/// How far the pull of one image layer has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LayerProgress {
    /// Compressed bytes received so far.
    pub received: u64,
    /// Compressed size in bytes. Docker Engine reports it only when the download starts.
    pub total: u64,
    /// The step that the pull of this layer has reached, such as waiting or downloading.
    pub step: Step,
}

/// The stages that an image layer passes through during a pull, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Not started, or another pull is fetching the same layer.
    Waiting,
    /// The blob is being downloaded.
    Downloading,
    /// The blob is complete and is being unpacked, or waits for that.
    Unpacking,
    /// The layer is in the store.
    Ready,
}

impl Progress {
    /// Compressed bytes received so far.
    pub fn received(&self) -> u64 {
        self.layers.iter().map(|layer| layer.received).sum()
    }

    /// Compressed size of the image in bytes.
    pub fn total(&self) -> u64 {
        self.layers.iter().map(|layer| layer.total).sum()
    }
}

/// Formats the progress like `3 of 5 layers, 120 of 300 MB`.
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
        let received = megabytes(self.received());
        let total = megabytes(self.total());
        write!(
            f,
            "{ready} of {} layers, {received} of {total} MB",
            self.layers.len()
        )
    }
}
