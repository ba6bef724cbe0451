//! The agent's side of a launch.

use super::report::Report;
use super::stage::send;
use super::{Error, HELPER};
use crate::spec::ContainerSpec;
use rustix::fs::{MemfdFlags, Mode, OFlags, SealFlags, fcntl_add_seals, memfd_create, openat};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsconfig_set_string, fsmount,
    fsopen,
};
use rustix::process::geteuid;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

/// The longest spec that is sent through the supervisor's socket, whose buffer must hold all of it.
/// A longer one is passed in a file in memory, which costs more.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// The binary from which the helper processes of containers are started. Create this value once,
/// when the agent starts.
#[derive(Debug)]
pub struct Helper {
    path: PathBuf,
    /// The open file that `path` refers to, if `path` is in `/proc`. It must stay open.
    _file: Option<OwnedFd>,
    /// The connection to the launcher, once it was started.
    pub(super) launcher: Mutex<Option<Arc<OwnedFd>>>,
}

/// A container that is prepared but not started yet: the command that starts it, and the means to
/// learn whether the start succeeded.
#[derive(Debug)]
pub struct Launch {
    /// The command that starts the container's supervisor. Its stdin is already in use. Its stdout
    /// and stderr become the program's; redirect both, because the program's user becomes the owner
    /// of those files. Its environment starts empty. The agent may add variables that are harmless
    /// to a root process: the helper processes see them, but the program does not.
    pub command: Command,
    /// Tells when the program was started, or why it was not.
    pub report: Report,
}

/// A supervisor that has not received its spec yet. It exits if this value is dropped.
#[derive(Debug)]
pub struct Waiting(pub(super) UnixStream);

impl Helper {
    /// Uses the current binary as the helper. Its `main` must handle [`HELPER`].
    #[must_use]
    pub fn own() -> Helper {
        Helper::at(Path::new("/proc/self/exe"))
    }

    /// Uses another binary whose `main` handles [`HELPER`]. A small binary saves memory, because
    /// the kernel cannot share all pages of a large one between containers.
    #[must_use]
    pub fn at(path: &Path) -> Helper {
        // Run the helper from a write-protected file. A program in a container can reach the
        // helper's binary through /proc, so root in the container could otherwise overwrite it and
        // take over the host (CVE-2019-5736).
        match write_protected(path).or_else(|_| sealed_copy(path)) {
            Ok(file) => Helper {
                path: PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd())),
                _file: Some(file),
                launcher: Mutex::default(),
            },
            // Fall back to the binary's plain path. An unprivileged agent cannot protect the binary
            // from writes, but its containers lack the privileges to modify the binary anyway.
            Err(_) => Helper {
                path: path.to_owned(),
                _file: None,
                launcher: Mutex::default(),
            },
        }
    }

    /// Prepares the launch of a container. `stdin` is the program's input, which is empty by
    /// default.
    ///
    /// Spawn the returned command with the agent's own reaper, and drop the command before waiting
    /// for the report. The child's exit status is the program's exit code, or 128 + signal.
    ///
    /// # Errors
    /// If the spec is inconsistent, or the host has run out of file descriptors.
    pub fn launch(&self, spec: &ContainerSpec, stdin: Option<OwnedFd>) -> Result<Launch, Error> {
        let (ours, theirs) = UnixStream::pair().map_err(Error::host("create a socket"))?;
        let report = Waiting(ours).send(spec, stdin)?;
        let command = self.command(theirs.into());
        Ok(Launch { command, report })
    }

    /// The command of a helper process that receives its work over `socket`.
    pub(super) fn command(&self, socket: OwnedFd) -> Command {
        let mut command = Command::new(&self.path);
        command.arg0("tepui").arg(HELPER);
        command.env_clear().stdin(socket);
        command
    }
}

impl Waiting {
    /// Sends the spec and the program's input, as [`Helper::launch`] does.
    ///
    /// # Errors
    /// As for [`Helper::launch`], and when the supervisor has exited.
    pub fn send(self, spec: &ContainerSpec, stdin: Option<OwnedFd>) -> Result<Report, Error> {
        spec.check()?;
        let record =
            postcard::to_vec(spec).map_err(Error::host("encode the container's record"))?;
        let stdin = match stdin {
            Some(stdin) => stdin,
            None => File::open("/dev/null")
                .map_err(Error::host("open /dev/null"))?
                .into(),
        };
        let agent = std::process::id().to_le_bytes();
        let length = u32::try_from(record.len()).unwrap_or(u32::MAX);
        let mut message = [agent, length.to_le_bytes()].concat();
        let sent = if record.len() <= INLINE_BYTES_MAX {
            message.extend(record);
            send(&self.0, &message, &[stdin.as_fd()])
        } else {
            let file = in_memory(&record).map_err(Error::host("write the container's record"))?;
            send(&self.0, &message, &[stdin.as_fd(), file.as_fd()])
        };
        sent.map_err(Error::host("pass on the container's record"))?;
        Ok(Report::new(self.0))
    }
}

/// A file in memory with these contents. Its position is at the start.
fn in_memory(contents: &[u8]) -> io::Result<File> {
    let file = File::from(memfd_create("container", MemfdFlags::CLOEXEC)?);
    file.write_all_at(contents, 0)?;
    Ok(file)
}

/// Copies a binary into a sealed in-memory file, which cannot be modified. This is the fallback for
/// hosts on which [`write_protected`] fails. It uses as much memory as the binary's size.
fn sealed_copy(path: &Path) -> io::Result<OwnedFd> {
    if !geteuid().is_root() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    let mut copy = File::from(memfd_create("tepui", flags)?);
    io::copy(&mut File::open(path)?, &mut copy)?;
    let seals = SealFlags::SEAL | SealFlags::SHRINK | SealFlags::GROW | SealFlags::WRITE;
    fcntl_add_seals(&copy, seals)?;
    Ok(copy.into())
}

/// Opens a binary through a file system that cannot be written: an overlay that has no upper layer
/// and is not attached to any mount point.
fn write_protected(path: &Path) -> io::Result<OwnedFd> {
    let real = fs::canonicalize(path)?;
    let (Some(directory), Some(name)) = (real.parent(), real.file_name()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    // An overlay needs two lower layers, so add `/dev` as a dummy. It exists on every host, and is
    // never searched because the binary is in the first layer. The kernel refuses a directory whose
    // path contains a colon or is longer than 250 bytes.
    let mut layers = directory.as_os_str().to_owned();
    layers.push(":/dev");
    let overlay = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_set_string(&overlay, "lowerdir", &layers)?;
    // Turn `xino` off, so that the file keeps its original inode number, which is checked below.
    fsconfig_set_string(&overlay, "xino", "off")?;
    fsconfig_create(&overlay)?;
    let attributes = MountAttrFlags::MOUNT_ATTR_RDONLY;
    let mount = fsmount(&overlay, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?;
    let flags = OFlags::PATH | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let file = File::from(openat(&mount, name, flags, Mode::empty())?);
    // Check that this is still the same file. The binary may have been replaced by another version
    // since this process started.
    let found = file.metadata()?;
    let expected = fs::metadata(path)?;
    match (found.ino(), found.len()) == (expected.ino(), expected.len()) {
        true => Ok(file.into()),
        false => Err(io::ErrorKind::NotFound.into()),
    }
}
