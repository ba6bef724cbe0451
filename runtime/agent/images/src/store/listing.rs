//! Lists the images in the store.

use super::{Store, image_bytes};
use crate::digest::Digest;
use std::time::SystemTime;

/// An image on this host's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredImage {
    /// The image's digest.
    pub digest: Digest,
    /// The names that resolved to this image when they were last pulled. Empty if all those tags
    /// have since moved to other images.
    pub references: Vec<String>,
    /// The total size of the image's unpacked layers in bytes, including layers that it shares with
    /// other images.
    pub bytes: u64,
    /// The number of its layers.
    pub layers: usize,
    /// When the image was last requested, or when its last container exited.
    pub last_used: SystemTime,
    /// The containers that hold a lease on this image.
    pub containers: Vec<String>,
}

impl Store {
    /// All images, most recently used first.
    pub(crate) fn list(&self) -> Vec<StoredImage> {
        let index = self.index.lock();
        let bytes = image_bytes(&index);
        let describe = |(digest, (image, used)): (&Digest, &(super::ImageRecord, SystemTime))| {
            let named = index
                .references
                .values()
                .filter(|record| record.image == *digest);
            let using = index
                .leases
                .values()
                .filter(|lease| lease.images.contains(digest));
            StoredImage {
                digest: *digest,
                references: named.map(|record| record.reference.clone()).collect(),
                bytes: bytes[digest],
                layers: image.layers.len(),
                last_used: *used,
                containers: using.map(|lease| lease.container.clone()).collect(),
            }
        };
        let mut images: Vec<StoredImage> = index.images.iter().map(describe).collect();
        images.sort_by_key(|image| std::cmp::Reverse(image.last_used));
        images
    }
}
