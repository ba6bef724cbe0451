//! Root file systems of containers: an image, and a private layer for what the container writes.

use super::directory::open_directory;
use super::disk::trash::discard;
use super::locate;
use super::registry::DefaultRegistry;
use super::sandbox::WorkDir;
use super::stop::{DESTROYED, Stop};
use rustix::fs::CWD;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_images::{Credentials, Image, Images, Options, Pull, PullOptions, Reference, Step};
use tepui_isolation::spec::{IdMap, Root};
use tepui_mesos::secrets::name_of;
use tepui_mesos::v1;
use tepui_process::net::find::Masters;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};

/// The name of the directory that stores everything that a container writes outside its mounts.
const UPPER: &str = "upper";

/// The directory with the files that are mounted in a container's `/etc`.
const ETC: &str = "etc";

/// The longest time between two progress messages while an image is being pulled.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

/// The agent's images, and the root file systems of its containers.
#[derive(Clone)]
pub struct Roots {
    /// The agent's container images, or the reason why this agent cannot run images.
    images: Result<Images, String>,
    /// The parent directory that contains one subdirectory for each container with an image.
    directory: PathBuf,
    /// The trash directory, to which a container's directory is moved after the container has
    /// exited. It is in the same file system.
    trash: PathBuf,
    /// Images that are never deleted.
    kept: Vec<Reference>,
    registry: DefaultRegistry,
    masters: Masters,
}

/// The root file system of one container.
#[derive(Clone, Debug)]
pub(super) struct RootFs {
    pub(super) image: Image,
    /// The directory for the container's files that are not in its image.
    pub(super) directory: PathBuf,
}

impl std::fmt::Debug for Roots {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Roots")
            .field("folder", &self.directory)
            .finish_non_exhaustive()
    }
}

impl Roots {
    /// Opens the store of images. `kept` lists images that are never deleted. Blocks for seconds if
    /// an earlier agent stopped while it pulled images.
    #[must_use]
    pub fn open(
        options: Result<Options, String>,
        work_dir: &WorkDir,
        kept: Vec<Reference>,
        registry: DefaultRegistry,
        masters: Masters,
    ) -> Roots {
        let directory = work_dir.root().join("meta/roots");
        let images = options.and_then(|options| {
            let made = DirBuilder::new()
                .recursive(true)
                .mode(0o711)
                .create(&directory);
            made.map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
            Images::open(options).map_err(|error| error.to_string())
        });
        Roots {
            images,
            directory,
            trash: work_dir.trash(),
            kept,
            registry,
            masters,
        }
    }

    /// The full name of an image, as registries use it.
    ///
    /// # Errors
    /// If it is not a Docker image, or its name is invalid.
    pub(crate) fn reference_of(&self, image: &v1::Image) -> Result<Reference, String> {
        self.reference(image_name(image)?)
    }

    /// The full name of the image `name`.
    ///
    /// # Errors
    /// If the name is invalid.
    pub(crate) fn reference(&self, name: &str) -> Result<Reference, String> {
        self.registry.reference(name)
    }

    /// Starts to pull an image, from other agents if the cluster has it.
    pub(super) async fn start_pull(
        &self,
        name: &str,
        options: PullOptions,
    ) -> Result<Pull, String> {
        let reference = self.reference(name)?;
        locate::pull(self.images()?, &self.masters, name, &reference, options).await
    }

    /// The store of images.
    ///
    /// # Errors
    /// The error explains why the agent runs no images.
    pub(crate) fn images(&self) -> Result<&Images, String> {
        self.images.as_ref().map_err(Clone::clone)
    }

    /// The images that are never deleted.
    #[must_use]
    pub fn kept(&self) -> &[Reference] {
        &self.kept
    }

    /// Deletes all images that no container uses, except `excluded` and those that are always kept.
    /// Blocks. Does nothing if the agent runs no images.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub(crate) fn prune(&self, excluded: &[Reference]) -> Result<(), String> {
        let Ok(images) = &self.images else {
            return Ok(());
        };
        let kept = [&self.kept, excluded].concat();
        let evicted = images.prune(&kept).map_err(|error| error.to_string())?;
        let images = evicted.images.len();
        let bytes = evicted.bytes;
        tracing::info!(images, bytes, "deleted unused images");
        Ok(())
    }

    /// Whether a container can start with this image without waiting for a registry.
    pub(super) fn is_stored(&self, wanted: &v1::Image) -> bool {
        let found = self.images().and_then(|images| {
            let reference = self.reference_of(wanted)?;
            Ok(images.has(&reference))
        });
        // If the agent cannot run images at all, return true: the start then fails quickly, without
        // waiting for a registry.
        wanted.cached != Some(false) && found.unwrap_or(true)
    }

    /// Pulls an image, unless it is on the disk. Blocks for as long as that takes. The progress
    /// goes to `output`. A login in `fetched` is tried before the agent's.
    pub(super) fn pull(
        &self,
        wanted: &v1::Image,
        fetched: Option<Credentials>,
        output: &File,
        stop: &Stop,
    ) -> Result<Image, String> {
        let reference = self.reference_of(wanted)?;
        let pull = |credentials| self.pull_with(wanted, credentials, output, stop);
        if let Some(fetched) = fetched.filter(|all| all.stored(&reference).is_some()) {
            // If the pull fails, retry with the agent's login: the task's login may have expired
            // while the agent's is still valid.
            return pull(Some(fetched)).or_else(|first| pull(None).map_err(|_| first));
        }
        let docker = wanted.docker.as_ref();
        let secret = docker.and_then(|docker| docker.config.as_ref()?.value.as_ref());
        let config = secret.and_then(|value| value.data.as_deref());
        let credentials = config.map(Credentials::parse).transpose();
        pull(credentials.map_err(|error| error.to_string())?)
    }

    fn pull_with(
        &self,
        wanted: &v1::Image,
        credentials: Option<Credentials>,
        mut output: &File,
        stop: &Stop,
    ) -> Result<Image, String> {
        let name = image_name(wanted)?;
        let secret = wanted.docker.as_ref().and_then(|own| own.config.as_ref());
        let options = PullOptions {
            credentials,
            refresh: wanted.cached == Some(false),
            login: secret.and_then(|own| own.reference.as_ref()).map(name_of),
            copies: None,
        };
        Handle::current().block_on(async {
            let pull = tokio::select! {
                pull = self.start_pull(name, options) => pull?,
                () = stop.requested() => return Err(String::from(DESTROYED)),
            };
            let mut progress = pull.progress();
            let mut image = std::pin::pin!(pull.image());
            let mut ready = None;
            let mut due = Instant::now() + PROGRESS_INTERVAL;
            loop {
                tokio::select! {
                    biased;
                    image = &mut image => return image.map_err(|error| error.to_string()),
                    () = stop.requested() => return Err(String::from(DESTROYED)),
                    () = sleep_until(due) => {}
                    Ok(()) = progress.changed() => {
                        let now = progress.borrow_and_update();
                        let done = now.layers.iter().filter(|layer| layer.step == Step::Ready);
                        let done = Some(done.count());
                        if now.layers.is_empty() || done == ready {
                            continue;
                        }
                        ready = done;
                    }
                }
                let now = progress.borrow().clone();
                // The sandbox's disk may be full, in which case the pull fails anyway.
                let _ = writeln!(output, "Pulling {name}: {now}");
                due = Instant::now() + PROGRESS_INTERVAL;
            }
        })
    }

    /// Creates the private layer of the container `id`, and keeps its image until
    /// [`Roots::remove`].
    pub(super) fn make(&self, id: &str, image: Image) -> Result<RootFs, String> {
        let directory = self.directory.join(id);
        let failed = |error: io::Error| format!("cannot create {}: {error}", directory.display());
        for name in [UPPER, ETC, "work"] {
            let made = DirBuilder::new()
                .recursive(true)
                .mode(0o755)
                .create(directory.join(name));
            made.map_err(failed)?;
        }
        self.images()?
            .lease(id, &image)
            .map_err(|error| error.to_string())?;
        Ok(RootFs { image, directory })
    }

    /// Whether the container `id` has its own root file system.
    pub(super) fn has(&self, id: &str) -> bool {
        self.directory.join(id).exists()
    }

    /// The directories with what the container `id` has written outside of its sandbox and volumes,
    /// if it has its own root file system.
    pub(super) fn written(&self, id: &str) -> Vec<PathBuf> {
        let directories = [UPPER, ETC].map(|name| self.directory.join(id).join(name));
        directories
            .into_iter()
            .filter(|directory| directory.exists())
            .collect()
    }

    /// Discards what the container `id` has written outside of its mounts. Its processes must have
    /// exited.
    pub(super) fn remove(&self, id: &str) {
        let around = open_directory(CWD, &self.directory).map_err(io::Error::from);
        let removed = around.and_then(|around| discard(&around, id.as_ref(), &self.trash));
        if let Err(error) = removed.or_else(unless_missing) {
            tracing::warn!(%id, "cannot delete the root file system of a container: {error}");
        }
        if let Ok(images) = &self.images
            && let Err(error) = images.release(id)
        {
            tracing::warn!(%id, "{error}");
        }
    }

    /// Removes the root file system directories and image leases that containers left behind before
    /// the agent restarted. Skips the containers whose ids are in `running`.
    pub fn sweep(&self, running: &BTreeSet<String>) {
        let directories = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        let mut found: BTreeSet<String> = directories
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect();
        if let Ok(images) = &self.images {
            found.extend(images.leases());
        }
        found.difference(running).for_each(|id| self.remove(id));
    }
}

/// The name of an image, as the task specified it.
///
/// # Errors
/// If it is not a Docker image.
pub(crate) fn image_name(image: &v1::Image) -> Result<&str, String> {
    if image
        .r#type
        .is_some_and(|kind| kind != v1::image::Type::Docker)
    {
        return Err(String::from("only Docker images are supported"));
    }
    let docker = image.docker.as_ref().ok_or("the image has no name")?;
    Ok(docker.name.as_deref().unwrap_or_default())
}

impl RootFs {
    /// Describes this root file system as an overlay mount, for the container's spec.
    pub(super) fn record(&self) -> Root {
        Root::Overlay {
            layers: self.image.layers.clone(),
            upper: self.directory.join(UPPER),
            work: self.directory.join("work"),
            read_only: false,
        }
    }

    /// Writes a file that every program in the container can read, and that the container's root
    /// user can change. `ids` is the container's id map. Returns the file's path.
    pub(super) fn write(
        &self,
        name: &str,
        contents: &[u8],
        ids: Option<IdMap>,
    ) -> Result<PathBuf, String> {
        let path = self.directory.join(ETC).join(name);
        let root = ids.map(|ids| ids.first);
        let written = fs::write(&path, contents)
            .and_then(|()| readable(&path))
            .and_then(|()| chown(&path, root, root));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        Ok(path)
    }
}

fn readable(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(path, fs::Permissions::from_mode(0o644))
}

fn unless_missing(error: io::Error) -> io::Result<()> {
    match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    }
}
