//! Reads processes from `/proc`.

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use std::fs;
use std::io;
use std::time::Duration;
use tepui_isolation::launch::stat_line;
use tokio::io::unix::AsyncFd;

/// The environment variables of a process.
#[derive(Debug)]
pub struct Environment(Vec<u8>);

impl Environment {
    /// Whether the process has no environment variables.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The variable `name`, as `NAME=value`.
    #[must_use]
    pub fn variable(&self, name: &str) -> Option<Vec<u8>> {
        let mut variables = self.0.split(|byte| *byte == 0);
        let named = |variable: &&[u8]| {
            let value = variable.strip_prefix(name.as_bytes());
            value.is_some_and(|value| value.starts_with(b"="))
        };
        variables.find(named).map(<[u8]>::to_vec)
    }
}

/// One process. Its start time distinguishes it from a later one with the same pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    /// The process's pid.
    pub pid: u32,
    /// The pid of the parent process.
    pub parent: u32,
    /// The process group ID.
    pub group: u32,
    /// The session ID.
    pub session: u32,
    /// Whether the process has exited and only waits to be reaped.
    pub zombie: bool,
    /// When the process started, in clock ticks since the host's boot.
    pub start_ticks: u64,
}

impl Process {
    /// Reads `/proc/<pid>/stat`; `None` when there is no such process.
    #[must_use]
    pub fn read(pid: u32) -> Option<Process> {
        Process::parse(pid, &stat_line(pid)?)
    }

    /// Parses the content of `/proc/<pid>/stat`. The command's name may contain spaces and
    /// parentheses, so the fields are counted from the last closing parenthesis.
    fn parse(pid: u32, text: &str) -> Option<Process> {
        let (_, after_name) = text.rsplit_once(')')?;
        let fields: Vec<&str> = after_name.split_ascii_whitespace().collect();
        // Field 3 of proc(5) is the first after the name.
        let field = |number: usize| fields.get(number - 3).copied();
        Some(Process {
            pid,
            zombie: matches!(field(3)?, "Z" | "X"),
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            start_ticks: field(22)?.parse().ok()?,
        })
    }

    /// Every visible process.
    ///
    /// # Errors
    /// When `/proc` cannot be listed.
    pub fn all() -> io::Result<Vec<Process>> {
        let mut found = Vec::new();
        for entry in fs::read_dir("/proc")? {
            let name = entry?.file_name();
            let pid = name.to_str().and_then(|name| name.parse().ok());
            found.extend(pid.and_then(Process::read));
        }
        Ok(found)
    }

    /// The environment with which the process was started. It is empty for a moment while the
    /// process replaces its program.
    #[must_use]
    pub fn environment(&self) -> Environment {
        Environment(fs::read(format!("/proc/{}/environ", self.pid)).unwrap_or_default())
    }

    /// Whether the process has a handler for `signal`, or ignores it.
    #[must_use]
    pub fn handles(&self, signal: Signal) -> bool {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap_or_default();
        let bit = 1_u64 << (signal.as_raw() - 1);
        ["SigCgt:", "SigIgn:"].into_iter().any(|name| {
            let mask = status.lines().find_map(|line| line.strip_prefix(name));
            let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
            mask.is_some_and(|mask| mask & bit != 0)
        })
    }

    /// How long ago the process started.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        /// Linux reports times of processes in hundredths of a second.
        const TICK_MILLIS: u64 = 10;
        let text = fs::read_to_string("/proc/uptime").ok()?;
        let uptime = Duration::try_from_secs_f64(text.split(' ').next()?.parse().ok()?).ok()?;
        uptime.checked_sub(Duration::from_millis(self.start_ticks * TICK_MILLIS))
    }

    /// Signals exactly this process, never a later one with its pid. False if it is gone.
    #[must_use]
    pub fn signal(&self, signal: Signal) -> bool {
        let Some(pid) = i32::try_from(self.pid).ok().and_then(Pid::from_raw) else {
            return false;
        };
        // The descriptor always refers to the same process, so check the start time after opening
        // it.
        let Ok(descriptor) = pidfd_open(pid, PidfdFlags::empty()) else {
            return false;
        };
        let same = Process::read(self.pid).is_some_and(|now| now.start_ticks == self.start_ticks);
        same && pidfd_send_signal(&descriptor, signal).is_ok()
    }

    /// Waits until the process has exited. It need not be a child of this one.
    ///
    /// # Errors
    /// When the process cannot be observed.
    pub async fn gone(self) -> io::Result<()> {
        let raw = i32::try_from(self.pid).map_err(io::Error::other)?;
        let pid = Pid::from_raw(raw).ok_or(io::ErrorKind::InvalidInput)?;
        let descriptor = match pidfd_open(pid, PidfdFlags::NONBLOCK) {
            Ok(descriptor) => descriptor,
            Err(rustix::io::Errno::SRCH) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        // The pid may have been reused before the pidfd was opened, so compare the start time.
        if Process::read(self.pid).is_none_or(|now| now.start_ticks != self.start_ticks) {
            return Ok(());
        }
        #[expect(
            deprecated,
            reason = "sound for a descriptor that is owned; the new one is unsafe"
        )]
        let ended = AsyncFd::with_interest(descriptor, tokio::io::Interest::READABLE)?;
        ended.readable().await?.retain_ready();
        Ok(())
    }
}

/// Identifies this boot of the host: pids of another boot are meaningless.
///
/// # Errors
/// When the kernel does not provide it.
pub fn boot_id() -> io::Result<String> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    Ok(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_brackets_and_blanks_shifts_no_field() {
        let text = "42 (a) b (c)) S 7 42 9 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 987654 1 1";
        let process = Process::parse(42, text).unwrap();
        assert_eq!((process.parent, process.session), (7, 9));
        assert_eq!((process.start_ticks, process.zombie), (987_654, false));
        assert!(Process::parse(42, "42 (cut").is_none());
        assert!(Process::parse(42, "42 (cut) S 1 2").is_none());
    }

    #[test]
    fn this_process_is_found_and_a_stranger_with_its_number_is_not_signalled() {
        let me = Process::read(std::process::id()).unwrap();
        assert!(Process::all().unwrap().contains(&me));
        let stranger = Process {
            start_ticks: me.start_ticks + 1,
            ..me
        };
        assert!(!stranger.signal(Signal::KILL), "still alive to say so");
    }
}
