//! Reads the progress of a pull from the engine's messages.

use bollard::models::CreateImageInfo;
use tepui_images::{LayerProgress, Progress, Step};

/// The maximum number of layers that are counted. Docker itself allows 127.
const LAYERS_MAX: usize = 1_000;

/// The engine's ids of the layers in a [`Progress`], in the same order.
#[derive(Default)]
pub(super) struct LayerIds(Vec<String>);

impl LayerIds {
    /// Applies one progress message from the engine.
    pub(super) fn update(&mut self, progress: &mut Progress, message: &CreateImageInfo) {
        let (Some(id), Some(status)) = (&message.id, &message.status) else {
            return;
        };
        let step = match status.as_str() {
            "Pulling fs layer" | "Waiting" => Step::Waiting,
            "Downloading" => Step::Downloading,
            "Verifying Checksum" | "Download complete" | "Extracting" => Step::Unpacking,
            "Pull complete" | "Already exists" => Step::Ready,
            // Ignore messages that are not about a layer. Those about the whole image also have an
            // id, namely the image's tag.
            _ => return,
        };
        let known = self.0.iter().position(|known| known == id);
        let index = known.unwrap_or(self.0.len());
        if known.is_none() {
            if self.0.len() >= LAYERS_MAX {
                return;
            }
            self.0.push(id.clone());
            progress.layers.push(LayerProgress {
                received: 0,
                total: 0,
                step,
            });
        }
        let layer = &mut progress.layers[index];
        layer.step = step;
        let detail = message.progress_detail.as_ref();
        let bytes = |bytes: Option<i64>| bytes.and_then(|bytes| u64::try_from(bytes).ok());
        // Use the byte counts only during the download. While a layer is unpacked, the engine
        // counts its bytes again from zero.
        if step == Step::Downloading {
            layer.total = detail
                .and_then(|detail| bytes(detail.total))
                .unwrap_or(layer.total);
            layer.received = detail.and_then(|detail| bytes(detail.current)).unwrap_or(0);
        } else if step > Step::Downloading {
            layer.received = layer.total;
        }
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
        let mut ids = LayerIds::default();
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
            ids.update(&mut progress, &message(id, status, bytes));
        }
        assert_eq!(progress.to_string(), "1 of 3 layers, 5 of 7 MB");
        assert_eq!(progress.layers[1].step, Step::Unpacking);
    }
}
