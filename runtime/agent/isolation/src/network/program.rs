//! Runs a program with a timeout and a limit on its output.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{MemfdFlags, SeekFrom, memfd_create, seek};
use rustix::process::{Pid, Signal, kill_process_group};
use std::fmt;
use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::Command;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

/// The maximum size of a program's output. Exceeding it is an error.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// How often to check whether the program has exited while another process holds its output open.
const PAUSE: Duration = Duration::from_millis(20);

/// Spawns child processes. An agent that reaps all its children must supply its own implementation,
/// because no other code in that process may wait for a child.
pub trait Children: fmt::Debug + Send + Sync {
    /// Starts a program.
    ///
    /// # Errors
    /// When it cannot be started.
    fn start(&self, command: &mut Command) -> io::Result<Running>;
}

/// A running child process.
#[derive(Debug)]
pub struct Running {
    /// The child's PID.
    pub pid: u32,
    /// Receives its exit status: the exit code, or 128 + signal.
    pub exited: Receiver<i32>,
}

/// Starts children and waits for each in a thread.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnChildren;

impl Children for OwnChildren {
    fn start(&self, command: &mut Command) -> io::Result<Running> {
        let mut child = command.spawn()?;
        let pid = child.id();
        let (end, exited) = mpsc::channel();
        thread::Builder::new().spawn(move || {
            let status = child.wait().ok().and_then(|status| {
                let signal = status.signal().map(|signal| 128 + signal);
                status.code().or(signal)
            });
            // Sending fails if the caller has stopped waiting for the child.
            let _ = end.send(status.unwrap_or(-1));
        })?;
        Ok(Running { pid, exited })
    }
}

/// The exit status and output of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// The exit code, or 128 + signal.
    pub status: i32,
    /// The program's stdout.
    pub stdout: String,
    /// The program's stderr.
    pub stderr: String,
}

/// Runs a program with this standard input until it ends. After `timeout` it is killed, together
/// with the programs that it started.
///
/// # Errors
/// When it cannot be started, takes too long or writes too much.
pub(crate) fn run(
    children: &dyn Children,
    mut command: Command,
    input: &str,
    timeout: Duration,
) -> Result<Output, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let failed = |error: io::Error| format!("cannot run {name}: {error}");
    let (stdout, stdout_end) = io::pipe().map_err(failed)?;
    let (stderr, stderr_end) = io::pipe().map_err(failed)?;
    command
        .stdin(file_with(input).map_err(failed)?)
        .stdout(stdout_end)
        .stderr(stderr_end)
        .process_group(0);
    let running = children.start(&mut command).map_err(failed)?;
    // `command` holds copies of the pipes' write ends, which would keep the pipes open.
    drop(command);
    let mut streams = [Stream::new(stdout), Stream::new(stderr)];
    match finish(&running, &mut streams, timeout) {
        Ok(status) => {
            let [stdout, stderr] = streams.map(|stream| stream.text());
            Ok(Output {
                status,
                stdout,
                stderr,
            })
        }
        Err(reason) => {
            let group = i32::try_from(running.pid).ok().and_then(Pid::from_raw);
            if let Some(group) = group {
                // Ignore errors: the processes may already have exited.
                let _ = kill_process_group(group, Signal::KILL);
            }
            Err(format!("{name} {reason} and was killed"))
        }
    }
}

/// Runs a program with this standard input, and kills it after `timeout`.
///
/// # Errors
/// If it cannot be started, takes too long or writes more than 1 MiB.
pub fn run_program(
    children: &dyn Children,
    command: Command,
    input: &str,
    timeout: Duration,
) -> io::Result<Output> {
    run(children, command, input, timeout).map_err(io::Error::other)
}

/// Reads all output and returns the exit status. The error describes why the program must be
/// killed.
fn finish(running: &Running, streams: &mut [Stream; 2], timeout: Duration) -> Result<i32, String> {
    let deadline = Instant::now() + timeout;
    let late = || format!("did not end within {} s", timeout.as_secs_f64());
    loop {
        // Check for the exit before reading, so that all output written before the exit is read.
        let ended = match running.exited.try_recv() {
            Ok(status) => Some(status),
            Err(mpsc::TryRecvError::Empty) => None,
            Err(mpsc::TryRecvError::Disconnected) => return Err(String::from("got lost")),
        };
        for stream in streams.iter_mut() {
            stream.read_available()?;
        }
        if let Some(status) = ended {
            return Ok(status);
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(late());
        }
        if streams.iter().all(|stream| !stream.is_open) {
            return running
                .exited
                .recv_timeout(left)
                .map_err(|error| match error {
                    RecvTimeoutError::Timeout => late(),
                    RecvTimeoutError::Disconnected => String::from("got lost"),
                });
        }
        wait_for_output(streams, left.min(PAUSE));
    }
}

fn wait_for_output(streams: &[Stream; 2], timeout: Duration) {
    let open = streams.iter().filter(|stream| stream.is_open);
    let polled = open.map(|stream| PollFd::new(&stream.pipe, PollFlags::IN));
    let timeout = Timespec::try_from(timeout).ok();
    // Ignore errors: an interrupted `poll` is handled in the same way as one that timed out.
    let _ = poll(&mut polled.collect::<Vec<_>>(), timeout.as_ref());
}

/// The output of a running program.
struct Stream {
    pipe: PipeReader,
    data: Vec<u8>,
    is_open: bool,
}

impl Stream {
    fn new(pipe: PipeReader) -> Stream {
        // Without non-blocking mode, a read would hang on a program that holds the pipe open but
        // writes nothing.
        let is_open = rustix::io::ioctl_fionbio(&pipe, true).is_ok();
        Stream {
            pipe,
            data: Vec::new(),
            is_open,
        }
    }

    fn read_available(&mut self) -> Result<(), String> {
        let mut buffer = [0; 4_096];
        while self.is_open {
            match self.pipe.read(&mut buffer) {
                Ok(0) => self.is_open = false,
                Ok(count) => self.data.extend_from_slice(&buffer[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => self.is_open = false,
            }
            if self.data.len() > OUTPUT_BYTES_MAX {
                return Err(format!("wrote more than {OUTPUT_BYTES_MAX} bytes"));
            }
        }
        Ok(())
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.data).into_owned()
    }
}

/// Returns an in-memory file that contains `input`. Unlike a pipe, it holds any amount of data
/// without a reader.
fn file_with(input: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
    file.write_all(input.as_bytes())?;
    seek(&file, SeekFrom::Start(0))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str, timeout: Duration) -> Result<Output, String> {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        run(&OwnChildren, command, "the input", timeout)
    }

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn output_and_status_are_returned() {
        let output = shell("cat; echo oops >&2; exit 3", LONG).unwrap();
        assert_eq!((output.status, &output.stdout[..]), (3, "the input"));
        assert_eq!(output.stderr, "oops\n");
        assert_eq!(shell("kill -9 $$", LONG).unwrap().status, 137);
    }

    #[test]
    fn a_program_that_hangs_is_killed_with_its_children() {
        let script = "sleep 1000 & echo $! >&2; sleep 1000";
        let error = shell(script, Duration::from_millis(100)).unwrap_err();
        assert_eq!(error, "sh did not end within 0.1 s and was killed");
    }

    #[test]
    fn a_daemon_that_keeps_the_output_open_delays_nothing() {
        let output = shell("sleep 1000 & echo $!", LONG).unwrap();
        let daemon: i32 = output.stdout.trim().parse().unwrap();
        let daemon = Pid::from_raw(daemon).unwrap();
        rustix::process::kill_process(daemon, Signal::KILL).unwrap();
    }

    #[test]
    fn endless_output_is_an_error() {
        let error = shell("yes", LONG).unwrap_err();
        assert_eq!(error, "sh wrote more than 1048576 bytes and was killed");
    }
}
