//! Builds the image of a program from the directory of its name, beside this file. `setup.sh` there
//! lists the packages and prepares the directories, and `entrypoint.sh` starts the program.

use crate::installed::{Builder, Registry, run};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/host/programs");

/// Names a directory with replacements for the files that [`Image::copy`] adds.
const REPLACEMENTS: &str = "TEPUI_TEST_ENTRYPOINTS";

const ENTRYPOINT: &str = "/usr/local/bin/docker-entrypoint.sh";

/// The file in an image that contains its tag.
pub const VERSION: &str = "/etc/image-version";

/// The `PATH` of Debian's images.
pub const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// An image that starts as root, like the official ones.
pub struct Image {
    program: &'static str,
    builder: Builder,
}

/// Creates or updates the root file system of a program. The first call downloads its packages.
pub fn prepare(program: &str) {
    run(&format!("{SOURCES}/root.sh"), &[program, &root(program)]);
}

fn root(program: &str) -> String {
    format!("{}/programs/{program}", env!("CARGO_TARGET_TMPDIR"))
}

impl Image {
    /// Starts an image from the root file system that [`prepare`] has created.
    pub fn new(program: &'static str) -> Image {
        let builder = Builder::new();
        builder.insert(Path::new(&root(program)), "/");
        let image = Image { program, builder };
        image
            .copy("entrypoint.sh", ENTRYPOINT)
            .set("entrypoint", ENTRYPOINT)
            .set("env", PATH);
        image
    }

    /// Adds a file of the program's directory, or its replacement.
    pub fn copy(&self, name: &str, target: &str) -> &Image {
        let name = Path::new(self.program).join(name);
        let source = match std::env::var_os(REPLACEMENTS) {
            Some(directory) => PathBuf::from(directory).join(name),
            None => Path::new(SOURCES).join(name),
        };
        // The copy belongs to root, even if the source does not.
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::copy(&source, &file).unwrap_or_else(|error| panic!("{}: {error}", source.display()));
        fs::set_permissions(&file, Permissions::from_mode(0o755)).unwrap();
        self.builder.insert(file.path(), target);
        self
    }

    /// Sets a key of the image's configuration, as `umoci config` names it.
    pub fn set(&self, key: &str, value: &str) -> &Image {
        self.builder
            .configure(&[&format!("--config.{key}={value}")]);
        self
    }

    /// Pushes the image with the tags 1 and 2, and returns both names.
    pub fn push(&self, registry: &Registry) -> [String; 2] {
        ["1", "2"].map(|tag| {
            self.builder.write(VERSION, tag);
            registry.push(&self.builder, &format!("{}:{tag}", self.program), &[])
        })
    }
}
