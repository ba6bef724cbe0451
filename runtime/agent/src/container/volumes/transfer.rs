//! Saves the volumes of an app instance to an archive, and restores an archive into empty volumes.

use super::backups::reserve_bytes;
use super::dump::Dump;
use super::removal::{DOOMED, create_numbered, delete_later};
use super::{directory_of, disk_root, seeds};
use crate::container::sandbox::create_passable;
use rustix::fs::syncfs;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use tepui_core::resources::{Resource, Value};
use tepui_images::volume::{Alias, Limit, Target, import, pack_copies, unpack};
use tepui_mesos::v1::NamedVolumeMount;

/// The number of wipes that are queued or running. A new volume is wiped after its creation, and
/// that must not delete data that was restored into it in the meantime.
static PENDING_WIPES: AtomicUsize = AtomicUsize::new(0);

/// Counts one more pending wipe of volumes. `is_wiping` returns true until `wipe_finished` was
/// called for each such wipe.
pub fn wipe_queued() {
    PENDING_WIPES.fetch_add(1, Ordering::SeqCst);
}

/// Records that a queued wipe has finished.
pub fn wipe_finished() {
    PENDING_WIPES.fetch_sub(1, Ordering::SeqCst);
}

/// Whether any volume is about to be wiped.
#[must_use]
pub fn is_wiping() -> bool {
    PENDING_WIPES.load(Ordering::SeqCst) > 0
}

/// Where a volume is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeLocation {
    /// The volume's directory name in an archive: its container path, escaped into one component.
    pub(super) name: String,
    id: String,
    directory: PathBuf,
    /// The volume's own directory, if `directory` is a copy of it.
    pub(super) original: Option<PathBuf>,
    disk: PathBuf,
    /// The volume's size. `None` if only its disk limits it.
    bytes: Option<u64>,
}

impl VolumeLocation {
    /// Returns the location of the volume `item`, or `None` if `item` is not a volume or its disk
    /// has no directory. `root` is the work directory.
    #[must_use]
    pub fn of(root: &Path, item: &Resource) -> Option<VolumeLocation> {
        let Value::Scalar(mebibytes) = &item.value else {
            return None;
        };
        let parts = item.kind.volume()?.container_path.split('/');
        let parts = Vec::from_iter(parts.filter(|part| !matches!(*part, "" | ".")));
        let name = parts.join("/").replace('%', "%25").replace('/', "%2F");
        if name.is_empty() || name == ".." {
            // An empty name or `..` cannot be the name of a directory in the archive.
            return None;
        }
        Some(VolumeLocation {
            name,
            id: item.kind.volume()?.id.to_string(),
            directory: directory_of(root, item)?,
            original: None,
            disk: disk_root(root, item.kind.disk.as_ref())?,
            bytes: Some((mebibytes.to_f64() * f64::from(1 << 20)) as u64),
        })
    }

    /// The volume's directory on the host.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// A directory on the volume's disk.
    #[must_use]
    pub fn disk(&self) -> &Path {
        &self.disk
    }

    /// Whether the volume has this persistence id.
    #[must_use]
    pub fn has_id(&self, id: &str) -> bool {
        self.id == id
    }

    /// Makes [`save`] archive the files in `directory` under this volume's name.
    pub fn read_from(&mut self, directory: PathBuf) {
        self.original = Some(std::mem::replace(&mut self.directory, directory));
    }

    /// Lets the volume take more data than its resource's size.
    pub fn remove_size(&mut self) {
        self.bytes = None;
    }

    /// Stands for this volume in the restore of a dump, which is staged in the directory `root`.
    #[must_use]
    pub fn for_dump(&self, root: &Path) -> VolumeLocation {
        VolumeLocation {
            disk: root.to_owned(),
            bytes: None,
            ..self.clone()
        }
    }

    /// Describes the volume to the unpacker. The names may differ between a named volume and the
    /// only volume of an app.
    fn target(&self, staging_dir: &Path, is_alone: bool) -> io::Result<Target> {
        let alias = if !is_alone {
            Alias::None
        } else if self.name == NamedVolumeMount::RESOURCE_PATH {
            Alias::Any
        } else {
            Alias::Only(NamedVolumeMount::RESOURCE_PATH)
        };
        Ok(Target {
            name: self.name.clone(),
            directory: staging_dir.join(DATA),
            alias,
            limit: match self.bytes {
                Some(size) => Limit::Size(size),
                None => Limit::Reserve(reserve_bytes(staging_dir)?),
            },
        })
    }

    /// Whether the volume has no files.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match fs::read_dir(&self.directory) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }
}

/// Writes an archive of the volumes.
///
/// # Errors
/// When a file cannot be read, or `sink` fails.
pub fn save(volumes: &[VolumeLocation], sink: impl Write) -> io::Result<()> {
    let directories = volumes
        .iter()
        .map(|one| (one.name.clone(), one.directory.clone()));
    let originals = volumes
        .iter()
        .filter_map(|one| Some((one.name.clone(), one.original.clone()?)));
    pack_copies(
        &Vec::from_iter(directories),
        &BTreeMap::from_iter(originals),
        sink,
    )
}

/// Which program has written an archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// An agent, with [`save`].
    Saved,
    /// Any tar program. The archive fills one volume.
    Tar,
}

/// An archive that is fully unpacked on disk, but not yet moved into its volumes. It is staged
/// among the destroyed volumes, so if the agent stops now, its next start deletes the data.
#[derive(Debug, Default)]
pub struct Staged(Vec<(PathBuf, VolumeLocation)>);

/// The name of a volume's data in its temporary directory.
const DATA: &str = "data";

impl Staged {
    /// Reads a whole archive from `source` into temporary directories, one for each volume.
    ///
    /// # Errors
    /// When the archive is invalid or too large, or an I/O operation fails.
    pub fn read(
        volumes: &[VolumeLocation],
        source: Box<dyn Read>,
        format: Format,
        is_trusted: bool,
    ) -> io::Result<Staged> {
        Staged::fill(volumes, |targets| match (format, targets) {
            (Format::Saved, _) => unpack(source, targets, is_trusted),
            (Format::Tar, [target]) => import(source, target, is_trusted),
            (Format::Tar, _) => {
                let why = "a tar file can be imported into only one volume";
                Err(io::Error::new(io::ErrorKind::InvalidData, why))
            }
        })
    }

    /// Lets `write` create the directories of the targets, which are in the order of the app's
    /// definition. Each one's parent is private, and is deleted afterwards.
    pub(super) fn fill(
        volumes: &[VolumeLocation],
        write: impl FnOnce(&[Target]) -> io::Result<()>,
    ) -> io::Result<Staged> {
        let mut staged = Staged::default();
        // An id ends with the volume's index in its app's definition.
        let mut volumes = Vec::from_iter(volumes);
        volumes.sort_by_key(|volume| (volume.id.len(), volume.id.clone()));
        for volume in volumes {
            let staging_dir = create_numbered(&volume.disk.join(DOOMED))?;
            staged.0.push((staging_dir, volume.clone()));
        }
        let mut targets = Vec::new();
        for (staging_dir, volume) in &staged.0 {
            targets.push(volume.target(staging_dir, staged.0.len() == 1)?);
        }
        // Open the staging directories before writing to them, because `syncfs` reports only write
        // errors that occur after its file was opened.
        let disks = staged
            .0
            .iter()
            .map(|(staging_dir, _)| File::open(staging_dir))
            .collect::<io::Result<Vec<File>>>()?;
        write(&targets)?;
        disks.iter().try_for_each(syncfs)?;
        Ok(staged)
    }

    /// Moves the data of the only volume into a sandbox instead.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn hand_over(self, dump: &mut Dump) -> io::Result<()> {
        let mut all = self.0.iter();
        all.try_for_each(|(staging_dir, _)| dump.receive(&staging_dir.join(DATA)))
    }

    /// Moves the data into the volumes, and returns once that is durable.
    ///
    /// # Errors
    /// If a volume is not empty, or an I/O operation fails.
    pub fn commit(self) -> io::Result<()> {
        for (staging_dir, volume) in &self.0 {
            if !staging_dir.join(DATA).try_exists()? {
                // The app has gained this volume since the archive was made.
                continue;
            }
            volume.directory.parent().map_or(Ok(()), create_passable)?;
            // A restored volume is never filled from an image, even if it is empty.
            seeds::unmark(&volume.directory)?;
            // `rename` replaces a directory only if it is empty, so this cannot overwrite any data.
            fs::rename(staging_dir.join(DATA), &volume.directory)?;
            syncfs(File::open(staging_dir)?)?;
        }
        Ok(())
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        delete_later(
            self.0
                .drain(..)
                .map(|(staging_dir, _)| staging_dir)
                .collect(),
        );
    }
}
