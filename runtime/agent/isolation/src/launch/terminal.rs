//! Terminals for programs, for `tepui exec` and Mesos' `tty_info`.

use super::Explain;
use super::mounts::{Tree, set_owner};
use super::user::Account;
use crate::spec::{IdMap, Process, TerminalSize};
use rustix::fs::{Mode, OFlags, fchmod, fstatfs};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd, RawFd};

/// The two ends of a terminal.
pub(super) struct Terminal {
    pub(super) master: OwnedFd,
    pub(super) program_end: OwnedFd,
}

impl Terminal {
    /// Creates a terminal that the programs of a container can find in their `/dev/pts`.
    pub(super) fn open(
        tree: &Tree,
        size: TerminalSize,
        account: Option<&Account>,
        ids: Option<IdMap>,
    ) -> Result<Terminal, String> {
        let master = open_master(tree)?;
        unlockpt(&master).cannot("unlock a terminal")?;
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let program_end = ioctl_tiocgptpeer(&master, flags).cannot("open a terminal")?;
        if let Some(account) = account {
            let (user, _) = account.on_host(ids)?;
            set_owner(&program_end, user, None).cannot("give a terminal to its user")?;
        }
        fchmod(&program_end, Mode::from_raw_mode(0o620)).cannot("protect a terminal")?;
        resize(&master, size).cannot("set the size of a terminal")?;
        Ok(Terminal {
            master,
            program_end,
        })
    }
}

fn open_master(tree: &Tree) -> Result<OwnedFd, String> {
    /// The magic number of the `devpts` file system.
    const DEVPTS: u64 = 0x1cd1;
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let master = match tree.open("dev/pts/ptmx", flags) {
        // On most hosts only root may open `/dev/pts/ptmx`. Containers of an agent that is not root
        // use the host's terminals, through `/dev/ptmx`.
        Err(Errno::ACCESS) => return tree.open("dev/ptmx", flags).cannot("open a terminal"),
        master => master.cannot("open a terminal")?,
    };
    // Verify the file system, because a running container may have replaced `ptmx` with another
    // file.
    let kind = fstatfs(&master).cannot("open a terminal")?.f_type;
    match u64::try_from(kind) {
        Ok(DEVPTS) => Ok(master),
        _ => Err(String::from("the container's /dev/pts has no terminals")),
    }
}

/// Resizes a terminal. Its programs receive `SIGWINCH`.
///
/// # Errors
/// If the file is not a terminal.
pub fn resize(terminal: impl AsFd, size: TerminalSize) -> io::Result<()> {
    let size = Winsize {
        ws_row: size.rows,
        ws_col: size.columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    Ok(tcsetwinsize(terminal, size)?)
}

/// The master end of the terminal of a container that was started by a previous agent. `holder` is
/// the process that [`first_process`](super::first_process) returns.
///
/// # Errors
/// When the container has exited, or has no terminal.
pub fn terminal_of(holder: Process) -> io::Result<OwnedFd> {
    let pid = i32::try_from(holder.pid)
        .ok()
        .and_then(Pid::from_raw)
        .ok_or(io::ErrorKind::NotFound)?;
    let process = pidfd_open(pid, PidfdFlags::empty())?;
    if !holder.exists() {
        return Err(io::ErrorKind::NotFound.into());
    }
    for file in fs::read_dir(format!("/proc/{}/fd", holder.pid))? {
        let file = file?;
        let is_master = fs::read_link(file.path()).is_ok_and(|path| path.ends_with("ptmx"));
        let name = file.file_name();
        let number = name.to_str().and_then(|name| name.parse::<RawFd>().ok());
        if let (true, Some(number)) = (is_master, number) {
            return Ok(pidfd_getfd(&process, number, PidfdGetfdFlags::empty())?);
        }
    }
    Err(io::ErrorKind::NotFound.into())
}
