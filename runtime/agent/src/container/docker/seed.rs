//! Fills the new volumes of a task in Docker Engine from its image.

use crate::container::volumes::VolumeMount;
use rustix::process::geteuid;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use tepui_docker::{Container, Engine, SANDBOX};
use tepui_isolation::launch::{Numbering, Seed};
use tepui_mesos::v1::{self, volume};

/// A volume that has never been mounted.
#[derive(Clone, Debug)]
pub(super) struct NewVolume {
    staging: PathBuf,
    directory: PathBuf,
    /// The volume's absolute path in the container.
    target: String,
    /// Set for a named volume.
    numbering: Option<Numbering>,
}

impl NewVolume {
    /// Returns `None` unless the volume is new. `info` must already have the volume's mounts.
    pub(super) fn of(found: &VolumeMount<'_>, info: &v1::ContainerInfo) -> Option<NewVolume> {
        let staging = found.persistent(None).staging?;
        if !staging.exists() {
            return None;
        }
        let is_whole = |path: &String| Path::new(path) == found.directory;
        let mut mounts = info.volumes.iter();
        let first = mounts.find(|mount| {
            mount.host_path.as_ref().is_some_and(is_whole) && mount.mode == Some(volume::Mode::Rw)
        })?;
        let target = Path::new(SANDBOX).join(first.container_path.as_ref()?);
        Some(NewVolume {
            staging,
            directory: found.directory.clone(),
            target: target.display().to_string(),
            numbering: None,
        })
    }

    /// Like [`NewVolume::of`], for a named volume.
    pub(super) fn of_named(found: &VolumeMount<'_>, numbering: Numbering) -> Option<NewVolume> {
        let staging = found.persistent(None).staging?;
        if found.read_only || !staging.exists() {
            return None;
        }
        Some(NewVolume {
            staging,
            directory: found.directory.clone(),
            target: Path::new(SANDBOX).join(found.path).display().to_string(),
            numbering: Some(numbering),
        })
    }

    /// Gives the volume the owner, mode and files of the directory in the pulled image.
    pub(super) async fn fill(self, engine: &Engine, container: &Container) -> Result<(), String> {
        let failed =
            |error: String| format!("cannot copy the image's files into a new volume: {error}");
        let target = self.target.clone();
        let numbering = self.numbering;
        // A tuple drops its fields in order, so an incomplete copy is deleted under the lock.
        let Some(locked) = blocking(move || self.begin()).await.map_err(failed)? else {
            return Ok(());
        };
        let partial = locked.0.path();
        let copied = engine.copy_from_image(container, &target, &partial).await;
        copied.map_err(|error| failed(error.to_string()))?;
        let finish = move || {
            let (seed, lock) = locked;
            let committed = commit(seed, numbering);
            drop(lock);
            committed
        };
        blocking(finish).await.map_err(failed)
    }

    fn begin(&self) -> io::Result<Option<(Seed, File)>> {
        let Some(lock) = Seed::lock(&self.staging)? else {
            return Ok(None);
        };
        let Some(seed) = Seed::begin(&self.staging, &self.directory)? else {
            return Ok(None);
        };
        // This owner and this mode remain if the image has no such directory.
        let found = fs::metadata(&self.directory)?;
        fs::create_dir(seed.path())?;
        fs::set_permissions(seed.path(), fs::Permissions::from_mode(0o755))?;
        if self.numbering.is_none() {
            chown(seed.path(), Some(found.uid()), Some(found.gid()))?;
        }
        Ok(Some((seed, lock)))
    }
}

fn commit(seed: Seed, numbering: Option<Numbering>) -> io::Result<()> {
    if let Some(numbering) = numbering {
        if seed.is_blank(geteuid().as_raw())? {
            // Leave the volume to the image of another container.
            return Ok(());
        }
        numbering.convert(&seed.path())?;
    }
    seed.commit()
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    match tepui_spawn::spawn_blocking(work).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    }
}
