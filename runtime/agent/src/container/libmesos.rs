//! Provides `libmesos.so`, which frameworks that use Mesos' Java binding load in their executors
//! and tasks.

use super::start::Order;
use rustix::fs::lstat;
use std::path::{Path, PathBuf};
use tepui_core::model::CommandInfo;
use tepui_isolation::spec::{Bind, ContainerSpec, Mount};
use tepui_mesos::v1::ContainerInfo;

/// Where the package installs the library, and where containers with an image find it.
pub(super) const INSTALLED: &str = "/usr/lib/tepui/libmesos.so";

const VARIABLE: &str = "MESOS_NATIVE_JAVA_LIBRARY";

/// The older variable for the library's path. The Java binding reads it only if [`VARIABLE`] is
/// unset. Mesos' agent also sets it for programs in other languages, which this library does not
/// support.
const LEGACY_VARIABLE: &str = "MESOS_NATIVE_LIBRARY";

/// Where the agent looks for the library. It looks at each launch, so that a package that is
/// installed later needs no restart.
#[derive(Clone, Debug)]
pub enum Libmesos {
    /// The library is disabled.
    Off,
    /// Use the library at this absolute path, which the operator gave with `--libmesos`.
    Named(PathBuf),
    /// Look next to the agent's binary first, and then where the package installs the library.
    /// Contains the binary's path and its owner.
    Near(PathBuf, u32),
}

impl Libmesos {
    /// Reads the value of `--libmesos`.
    ///
    /// # Errors
    /// When it names no file.
    pub(crate) fn new(flag: Option<&Path>) -> Result<Libmesos, String> {
        let Some(path) = flag else {
            let binary = std::env::current_exe().unwrap_or_default();
            return Ok(match lstat(&binary) {
                Ok(found) => Libmesos::Near(binary, found.st_uid),
                // The agent's binary is gone, because it was replaced a moment ago. Use the
                // package's location.
                Err(_) => Libmesos::Named(PathBuf::from(INSTALLED)),
            });
        };
        if path == Path::new("off") {
            return Ok(Libmesos::Off);
        }
        let file = path.canonicalize().ok().filter(|path| path.is_file());
        file.map(Libmesos::Named).ok_or_else(|| {
            let path = path.display();
            format!("--libmesos={path} is not a file: give the path of libmesos.so, or off")
        })
    }

    fn find(&self) -> Option<PathBuf> {
        match self {
            Libmesos::Off => None,
            Libmesos::Named(path) => path.is_file().then(|| path.clone()),
            Libmesos::Near(binary, owner) => {
                let directory = binary.parent()?;
                let near = match directory.ends_with("usr/bin") {
                    // In an unpacked release archive, the binary is in `usr/bin` and the library in
                    // `usr/lib/tepui`.
                    true => directory.with_file_name("lib/tepui/libmesos.so"),
                    false => directory.join("libmesos.so"),
                };
                // Use the file only if root or the binary's owner owns it. In a directory such as
                // /tmp, any user could otherwise plant code that other users' tasks would load.
                let is_trusted = lstat(&near).is_ok_and(|file| [0, *owner].contains(&file.st_uid));
                let paths = is_trusted.then_some(near).into_iter();
                paths.chain([INSTALLED.into()]).find(|path| path.is_file())
            }
        }
    }

    /// The file to mount at [`INSTALLED`] in a command's image. The command must opt in by
    /// specifying that path, because an image may have its own library, or an incompatible libc.
    pub(super) fn for_image(
        &self,
        command: &CommandInfo,
        container: Option<&ContainerInfo>,
    ) -> Option<PathBuf> {
        // If a variable is set more than once, the last value wins.
        let (_, path) = (command.environment.iter()).rfind(|(name, _)| name == VARIABLE)?;
        // Skip the mount if the task has its own volume at that path. Docker Engine refuses two
        // mounts at one path.
        let mut volumes = container.iter().flat_map(|info| &info.volumes);
        let is_taken = volumes.any(|volume| volume.container_path.as_deref() == Some(INSTALLED));
        (path == INSTALLED && !is_taken).then(|| self.find())?
    }

    /// Makes libmesos available in a container that the agent starts itself, without Docker Engine.
    /// `spec.program` and `spec.root` must already be set.
    pub(super) fn add_to(&self, spec: &mut ContainerSpec, order: &Order<'_>) {
        if spec.root.is_some() {
            let file = self.for_image(order.command, order.container);
            return spec.mounts.extend(file.map(|source| {
                Mount::Bind(Bind {
                    source,
                    target: PathBuf::from(INSTALLED),
                    read_only: true,
                    ..Bind::default()
                })
            }));
        }
        let variables = &mut spec.program.environment;
        let mut names = variables.iter().map(|(name, _)| name);
        if !names.any(|name| name == VARIABLE || name == LEGACY_VARIABLE)
            && let Some(path) = self.find()
        {
            variables.push((String::from(VARIABLE), path.display().to_string()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, chown};

    #[test]
    fn the_library_is_found_near_the_binary_unless_a_stranger_owns_it() {
        let top = tempfile::tempdir().unwrap();
        let me = top.path().metadata().unwrap().uid();
        let installed = Some(PathBuf::from(INSTALLED)).filter(|path| path.is_file());
        for (binary, library) in [
            ("release/tepui", "release/libmesos.so"),
            ("usr/bin/tepui", "usr/lib/tepui/libmesos.so"),
        ] {
            let near = |owner| Libmesos::Near(top.path().join(binary), owner).find();
            assert_eq!(near(me), installed);
            let library = top.path().join(library);
            fs::create_dir_all(library.parent().unwrap()).unwrap();
            fs::write(&library, "").unwrap();
            assert_eq!(near(me), Some(library.clone()));
            if me == 0 {
                chown(&library, Some(7), None).unwrap();
            }
            assert_eq!(near(me + 1), installed);
        }
    }

    #[test]
    fn the_flag_names_a_file_or_is_off() {
        let new = |path: &str| Libmesos::new(Some(Path::new(path)));
        assert_eq!(new("off").unwrap().find(), None);
        assert!(new("Cargo.toml").unwrap().find().unwrap().is_absolute());
        let why = new("/usr/lib").unwrap_err();
        assert!(
            why.starts_with("--libmesos=/usr/lib is not a file"),
            "{why}"
        );
    }
}
