//! The service whose response times the report measures. Its client runs in the same task, so that
//! the batch work delays both in the same way.

use crate::commands::{Error, at};
use std::fs::File;
use std::hint::black_box;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

/// The time between two requests.
pub(super) const INTERVAL: Duration = Duration::from_millis(5);

/// The CPU time of one request on an idle host.
pub(super) const WORK: Duration = Duration::from_millis(1);

/// Implements the hidden subcommand `colocated-service`. It appends each response time to `file`,
/// in microseconds, until it is stopped.
///
/// # Errors
/// If the file or the sockets fail.
pub fn serve(file: &Path) -> Result<(), Error> {
    let mut times = at(file.display(), File::create(file))?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    client.set_nodelay(true)?;
    let (server, _) = listener.accept()?;
    let steps = steps_per_request();
    thread::spawn(move || respond(server, steps));
    let mut due = Instant::now();
    loop {
        due += INTERVAL;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        client.write_all(b"?")?;
        client.read_exact(&mut [0])?;
        // Count from when the request was due, so that a stall also counts for the requests that
        // it has held up.
        times.write_all(format!("{}\n", due.elapsed().as_micros()).as_bytes())?;
    }
}

fn respond(mut stream: TcpStream, steps: u64) -> io::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        stream.read_exact(&mut [0])?;
        compute(steps);
        stream.write_all(b"!")?;
    }
}

fn compute(steps: u64) {
    let mut value = 1_u64;
    for _ in 0..steps {
        value = black_box(value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}

/// How many steps take [`WORK`], by the fastest of several trials.
fn steps_per_request() -> u64 {
    const STEPS: u64 = 100_000;
    let trial = |_| {
        let start = Instant::now();
        compute(STEPS);
        start.elapsed()
    };
    let fastest = (0..200).map(trial).min().unwrap_or(WORK);
    (STEPS as f64 * WORK.div_duration_f64(fastest)) as u64
}
