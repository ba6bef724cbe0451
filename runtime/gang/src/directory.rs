//! A member's files, and the path under which all members find their own sandboxes.
//!
//! `mpirun` enters its own working directory on every host, but each sandbox has a different path.
//! So each member creates a symlink to its sandbox, under a name that is the same on all hosts.
//! Both Open MPI and MPICH pass on `$PWD` without resolving symlinks.

use crate::settings::Settings;
use crate::{MEMBER, SHELL, cannot};
use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use tepui_core::agent::gang;
use tokio::process::Command;

/// The directory for the symlink. A container normally has its own.
const LINKS: &str = "/dev/shm";

pub struct Directory {
    /// The path of the sandbox: the symlink, unless another member has created that.
    sandbox: PathBuf,
    /// Whether the symlink leads to another member's sandbox. This happens if several agents on one
    /// host do not isolate their tasks. MPI's processes then all run in that sandbox.
    pub is_link_taken: bool,
    starts_in_sandbox: bool,
}

impl Directory {
    pub fn create(settings: &Settings) -> io::Result<Directory> {
        let current = std::env::current_dir()?;
        let real = match std::env::var_os("MESOS_SANDBOX") {
            Some(path) => fs::canonicalize(path).map_err(cannot("find the sandbox"))?,
            None => current.clone(),
        };
        let link = Path::new(LINKS).join(settings.gang_name());
        let is_link_taken = match symlink(&real, &link) {
            Ok(()) => false,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && is_ours(&link) => true,
            Err(error) => return Err(cannot(format!("create {}", link.display()))(error)),
        };
        let directory = Directory {
            starts_in_sandbox: current == real,
            sandbox: if is_link_taken { real } else { link },
            is_link_taken,
        };
        let temporary = directory.file("tmp");
        fs::create_dir_all(temporary).map_err(cannot("create a directory in the sandbox"))?;
        let shell = directory.write("rsh", &shell_script(settings)?)?;
        fs::set_permissions(shell, Permissions::from_mode(0o755))?;
        Ok(directory)
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.sandbox.join(gang::DIRECTORY).join(name)
    }

    pub fn write(&self, name: &str, contents: &[u8]) -> io::Result<PathBuf> {
        let path = self.file(name);
        fs::write(&path, contents).map_err(cannot(format!("write {}", path.display())))?;
        Ok(path)
    }

    /// A command with the task's variables, except for the gang's key.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.env_remove(gang::KEY);
        command.env("TEPUI_GANG_RSH", self.file("rsh"));
        if std::env::var_os("TMPDIR").is_none() {
            // Open MPI names its temporary files after the host and its pid. Containers on one host
            // can have the same of both.
            command.env("TMPDIR", self.file("tmp"));
        }
        if std::env::var_os("HOME").is_none() {
            // Open MPI 5 does not start without it, and enters it on the other hosts. Only images
            // set it.
            let home = std::env::home_dir().filter(|home| home.is_absolute() && home.is_dir());
            command.env("HOME", home.as_ref().unwrap_or(&self.sandbox));
        }
        if self.starts_in_sandbox {
            command.env("PWD", &self.sandbox);
        }
        command
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if !self.is_link_taken {
            // Ignore errors: the script may have removed the symlink.
            let _ = fs::remove_file(&self.sandbox);
        }
    }
}

fn is_ours(link: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    fs::symlink_metadata(link).is_ok_and(|found| found.uid() == user)
}

/// The remote shell as one executable file, because MPICH cannot pass arguments to it.
fn shell_script(settings: &Settings) -> io::Result<Vec<u8>> {
    // In an image, this program runs through the host's dynamic loader. Only the kernel's copy of
    // the command line still has the loader's arguments.
    let line = fs::read("/proc/self/cmdline").map_err(cannot("read /proc/self/cmdline"))?;
    let words = line.split(|byte| *byte == 0);
    let mut script = b"#!/bin/sh\nexec".to_vec();
    for word in words.take_while(|word| *word != MEMBER.as_bytes()) {
        script.push(b' ');
        let quoted = shlex::bytes::try_quote(word).expect("zero bytes separate the words");
        script.extend_from_slice(&quoted);
    }
    script.extend(format!(" {SHELL} {} \"$@\"\n", settings.socket_name()).bytes());
    Ok(script)
}
