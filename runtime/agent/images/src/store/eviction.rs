//! Deletes unused images, least recently used first.

use super::index::Index;
use super::{Store, staging};
use crate::digest::Digest;
use crate::error::Error;
use parking_lot::MutexGuard;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// Interrupted downloads are deleted after this time.
const DOWNLOAD_AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// What an eviction deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evicted {
    /// The digests of the deleted images.
    pub images: Vec<Digest>,
    /// The number of bytes of disk space that the eviction freed.
    pub bytes: u64,
}

/// The images and layers that were selected for eviction from the store.
#[derive(Debug, Default, PartialEq, Eq)]
struct Choice {
    images: Vec<Digest>,
    layers: Vec<Digest>,
    bytes: u64,
}

impl Store {
    /// Deletes all images that are neither in use, listed nor `excluded`.
    pub(crate) fn prune(&self, excluded: &BTreeSet<Digest>) -> Result<Evicted, Error> {
        let listed = self.index.lock().listed_images.clone();
        self.evict(&(excluded | &listed), u64::MAX)
    }

    /// Deletes the images that were not used since `idle_since` and are neither listed nor
    /// `excluded`.
    pub(crate) fn prune_idle(
        &self,
        excluded: &BTreeSet<Digest>,
        idle_since: SystemTime,
    ) -> Result<Evicted, Error> {
        let index = self.index.lock();
        let recent = index
            .images
            .iter()
            .filter(|(_, (_, used))| *used > idle_since);
        let mut kept: BTreeSet<Digest> = recent.map(|(digest, _)| *digest).collect();
        if kept.len() == index.images.len() {
            return Ok(Evicted::default());
        }
        kept.extend(excluded.iter().chain(&index.listed_images));
        let choice = choose(&index, &kept, u64::MAX);
        self.delete_chosen(index, choice)
    }

    /// Deletes old downloads, and evicts images if the store exceeds its size limit or the disk is
    /// too full.
    pub(crate) fn tidy(&self) -> Result<Evicted, Error> {
        self.remove_downloads(&self.index.lock(), 0);
        self.make_room(0)
    }

    /// Deletes the blobs that nothing has needed for long, and returns their size.
    pub(crate) fn collect_blobs(&self) -> u64 {
        self.remove_blobs(&self.index.lock(), 0)
    }

    /// Evicts images until `bytes` more bytes fit on the disk and within the store's size limit.
    ///
    /// # Errors
    /// If the disk has too little space. Exceeding only the store's size limit is not an error,
    /// because images in use may exceed it.
    pub(crate) fn make_room(&self, bytes: u64) -> Result<Evicted, Error> {
        let size: u64 = self
            .index
            .lock()
            .layers
            .values()
            .map(|layer| layer.bytes)
            .sum();
        let surplus = self
            .size_max
            .map_or(0, |max| (size + bytes).saturating_sub(max));
        let needed = self.free_min.saturating_add(bytes);
        let missing = needed.saturating_sub(self.free_bytes()?);
        if surplus.max(missing) == 0 {
            return Ok(Evicted::default());
        }
        let evicted = self.evict(&BTreeSet::new(), surplus.max(missing))?;
        let free = if missing > 0 {
            self.free_bytes()?
        } else {
            needed
        };
        if free < needed {
            let keep = self.free_min;
            let lacking = needed - free;
            return Err(Error::storage("make room")(format!(
                "the disk has {free} free bytes, {keep} of them reserved, and all other images are \
                 in use. Free {} MiB on the disk of the agent's work directory",
                lacking.div_ceil(1 << 20)
            )));
        }
        Ok(evicted)
    }

    pub(crate) fn free_bytes(&self) -> Result<u64, Error> {
        let disk =
            rustix::fs::statvfs(&self.directory).map_err(Error::storage("look at the disk"))?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    /// Deletes images that are neither in use nor `excluded`, until `wanted` bytes are freed or
    /// none is left.
    pub(crate) fn evict(&self, excluded: &BTreeSet<Digest>, wanted: u64) -> Result<Evicted, Error> {
        let index = self.index.lock();
        let mut freed = self.remove_downloads(&index, wanted);
        freed += self.remove_blobs(&index, wanted.saturating_sub(freed));
        let wanted = wanted.saturating_sub(freed);
        if wanted == 0 {
            return Ok(Evicted::default());
        }
        let choice = choose(&index, excluded, wanted);
        let mut evicted = self.delete_chosen(index, choice)?;
        evicted.bytes += freed;
        Ok(evicted)
    }

    fn delete_chosen(
        &self,
        mut index: MutexGuard<'_, Index>,
        choice: Choice,
    ) -> Result<Evicted, Error> {
        let deleted = self.delete(&mut index, &choice);
        drop(index);
        let directories = deleted.map_err(Error::storage("evict images"))?;
        // Deleting large directories takes seconds. The index is not locked in the meantime.
        directories
            .iter()
            .for_each(|directory| staging::remove(directory));
        Ok(Evicted {
            images: choice.images,
            bytes: choice.bytes,
        })
    }

    /// Deletes the records of the chosen images, and moves the chosen layers to `staging`. Returns
    /// the layers' new paths.
    fn delete(&self, index: &mut Index, choice: &Choice) -> std::io::Result<Vec<PathBuf>> {
        for digest in &choice.images {
            let named: Vec<String> = index
                .references
                .values()
                .filter(|record| record.image == *digest)
                .map(|record| record.reference.clone())
                .collect();
            for reference in named {
                self.references.remove(&reference)?;
                index.references.remove(&reference);
            }
            self.images.remove(&digest.to_string())?;
            index.images.remove(digest);
        }
        let mut directories = Vec::new();
        for layer in &choice.layers {
            let directory = self.staging_path();
            fs::rename(self.layer_directory(layer), &directory)?;
            index.layers.remove(layer);
            directories.push(directory);
        }
        Ok(directories)
    }

    /// Deletes all interrupted downloads that are old, and more recent ones until `wanted` bytes
    /// are freed. Returns the number of freed bytes.
    fn remove_downloads(&self, index: &Index, wanted: u64) -> u64 {
        let in_use = index.layers_in_use();
        let mut bytes = 0;
        let Ok(entries) = fs::read_dir(self.directory.join("downloads")) else {
            return 0;
        };
        for entry in entries.flatten() {
            let name = entry.file_name();
            let key = name.to_str().and_then(Digest::from_hex);
            if key.is_some_and(|key| in_use.contains(&key)) {
                continue;
            }
            let Ok(metadata) = entry.metadata() else {
                continue;
            };
            let age = metadata
                .modified()
                .ok()
                .and_then(|time| time.elapsed().ok());
            let old = age.is_some_and(|age| age > DOWNLOAD_AGE_MAX);
            if (old || wanted > bytes) && fs::remove_file(entry.path()).is_ok() {
                bytes += metadata.len();
            }
        }
        bytes
    }
}

/// Selects the stored layers and images to delete in order to free `wanted` bytes. Layers that
/// belong to no image are selected first, and then whole images. An image's layer is deleted only
/// together with the last image that contains it.
fn choose(index: &Index, excluded: &BTreeSet<Digest>, wanted: u64) -> Choice {
    let in_use = index.layers_in_use();
    let mut users: BTreeMap<Digest, usize> = BTreeMap::new();
    for layer in index.images.values().flat_map(|(image, _)| &image.layers) {
        *users.entry(*layer).or_default() += 1;
    }
    let mut choice = Choice::default();
    for (layer, record) in &index.layers {
        if choice.bytes >= wanted {
            return choice;
        }
        if !users.contains_key(layer) && !in_use.contains(layer) {
            choice.layers.push(*layer);
            choice.bytes += record.bytes;
        }
    }
    // Deleting an image whose layers are all in use would free nothing.
    let runs = |layers: &[Digest]| layers.iter().all(|layer| in_use.contains(layer));
    let mut unused: Vec<_> = index
        .images
        .values()
        .filter(|(image, _)| !runs(&image.layers) && !excluded.contains(&image.digest))
        .collect();
    let is_listed = |digest| index.listed_images.contains(digest);
    unused.sort_by_key(|(image, used)| (is_listed(&image.digest), *used, image.digest));
    for (image, _) in unused {
        if choice.bytes >= wanted {
            break;
        }
        choice.images.push(image.digest);
        for layer in &image.layers {
            let users = users.entry(*layer).or_default();
            *users = users.saturating_sub(1);
            if *users == 0 && !in_use.contains(layer) {
                choice.layers.push(*layer);
                choice.bytes += index.layers.get(layer).map_or(0, |layer| layer.bytes);
            }
        }
    }
    choice
}

#[cfg(test)]
mod tests;
