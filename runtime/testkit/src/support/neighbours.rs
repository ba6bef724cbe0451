//! Isolates tests from each other, and from the shell that started them. Tests run concurrently, as
//! threads of one or several processes.

use super::WAIT_TIMEOUT;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigSet, Signal};
use std::cell::RefCell;
use std::fs::{self, File, TryLockError};
use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, Once};
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};

/// The most ports that [`free_stretch`] returns.
const STRETCH: u16 = 64;

thread_local! {
    /// The shared lock that this thread's test holds, so that a test which calls [`alone`] has to
    /// wait. It is released when the thread exits.
    static SHARE: RefCell<Option<File>> = const { RefCell::new(None) };
}

/// Reserves `count` consecutive free ports and returns the first. No other test gets them while
/// this process lives. They are below 32768, so the kernel does not assign them automatically.
pub fn free_stretch(count: u16) -> u16 {
    static CLAIMS: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());
    assert!(count <= STRETCH, "a stretch has at most {STRETCH} ports");
    let claim = |first: u16| {
        // Use an abstract socket name as a lock: only one socket can bind it, and it is released
        // when the process exits.
        let name = SocketAddr::from_abstract_name(format!("tepui-ports-{first}")).ok()?;
        CLAIMS
            .lock()
            .ok()?
            .push(UnixDatagram::bind_addr(&name).ok()?);
        let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        (first..first + count).all(is_free).then_some(first)
    };
    let mut firsts = (11_000..30_000).step_by(STRETCH.into());
    firsts.find_map(claim).expect("a stretch of ports is free")
}

/// Waits until all other tests that use a [`Directory`](super::Directory) have finished, and blocks
/// new ones until the result is dropped. Use it for loads that would starve other tests, or be
/// starved by them. It also raises the process's open file limit to the host's maximum.
#[must_use]
pub fn alone() -> [File; 2] {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, most, most).unwrap();
    // Replace this thread's shared lock with a dummy file, so that creating a `Directory` in this
    // test does not wait for the test's own exclusive lock.
    SHARE.set(File::open("/dev/null").ok());
    lock(File::try_lock)
}

/// Waits while another test runs [`alone`].
pub(super) fn share_host() {
    SHARE.with_borrow_mut(|share| {
        share.get_or_insert_with(|| {
            let [_gate, host] = lock(File::try_lock_shared);
            host
        });
    });
}

/// Takes two locks: first a gate lock, so that later tests cannot overtake this one, and then the
/// host lock. All test programs of a build are in one directory, so that directory and its parent
/// serve as the lock files.
fn lock(take_host: fn(&File) -> Result<(), TryLockError>) -> [File; 2] {
    let program = std::env::current_exe().unwrap();
    let start = Instant::now();
    [(1, File::try_lock as fn(&File) -> _), (2, take_host)].map(|(up, take)| {
        let file = File::open(program.ancestors().nth(up).unwrap()).unwrap();
        // Give up after a timeout and continue without the lock, so that one hanging test does not
        // block all others.
        while matches!(take(&file), Err(TryLockError::WouldBlock)) && start.elapsed() < WAIT_TIMEOUT
        {
            std::thread::sleep(Duration::from_millis(20));
        }
        file
    })
}

/// Makes sure that processes which this thread starts neither block nor ignore signals. `nohup`
/// ignores SIGHUP, and a shell starts its background jobs with SIGINT and SIGQUIT ignored.
pub(super) fn reset_signals() {
    static HANDLERS: Once = Once::new();
    SigSet::empty().thread_set_mask().unwrap();
    // Child processes inherit ignored signals, but not signal handlers, so replace each ignored
    // signal with a handler that does nothing. Use a new thread, because this needs a tokio runtime
    // and the caller may already be inside one.
    HANDLERS.call_once(|| std::thread::spawn(handle_ignored).join().unwrap());
}

fn handle_ignored() {
    use Signal::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
    let ignored = signal_set("self", "SigIgn:");
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_io().build().unwrap();
    let _within = runtime.enter();
    for one in [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2] {
        if ignored >> (one as i32 - 1) & 1 == 1 {
            // Install a handler for the ignored signal. The returned stream can be dropped, because
            // tokio leaves the handler installed.
            drop(signal(SignalKind::from_raw(one as i32)).unwrap());
        }
    }
}

/// Reads a signal mask from a process's `status` file. The lowest bit stands for signal 1.
fn signal_set(process: &str, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let set = status.lines().find_map(|line| line.strip_prefix(name));
    u64::from_str_radix(set.unwrap().trim(), 16).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::needs::again;
    use crate::support::{Directory, Running};
    use std::process::Command;
    use std::sync::mpsc::channel;

    #[test]
    fn children_neither_ignore_nor_block_signals() {
        const HUP_INT_QUIT: u64 = 0b111;
        let outer = ["sh", "-c", "trap '' HUP INT QUIT; exec \"$0\" \"$@\""];
        if again(
            module_path!(),
            "children_neither_ignore_nor_block_signals",
            &outer,
        ) {
            assert_eq!(signal_set("self", "SigIgn:") & HUP_INT_QUIT, HUP_INT_QUIT);
            SigSet::from(Signal::SIGTERM).thread_block().unwrap();
            let directory = Directory::new();
            let log = directory.path().join("log");
            let sleep = Running::start(Command::new("sleep").arg("100"), &log);
            let pid = sleep.child.id().to_string();
            assert_eq!(signal_set(&pid, "SigIgn:") & HUP_INT_QUIT, 0);
            assert_eq!(signal_set(&pid, "SigBlk:"), 0);
            // The test process itself must still survive a signal that it previously ignored.
            nix::sys::signal::raise(Signal::SIGHUP).unwrap();
        }
    }

    #[test]
    fn no_directory_is_created_while_another_test_is_alone() {
        let (locks, (other, steps)) = (alone(), channel());
        let _own = Directory::new();
        let other = std::thread::spawn(move || {
            other.send("started").unwrap();
            drop(Directory::new());
            other.send("created").unwrap();
        });
        assert_eq!(steps.recv(), Ok("started"));
        assert!(steps.recv_timeout(Duration::from_millis(100)).is_err());
        drop(locks);
        assert_eq!(steps.recv(), Ok("created"));
        other.join().unwrap();
    }

    #[test]
    fn a_stretch_is_given_only_once() {
        assert!(free_stretch(STRETCH).abs_diff(free_stretch(1)) >= STRETCH);
    }
}
