//! Measures how fast the web UI of a large cluster responds while the cluster changes and other
//! pages are open.

use super::Figures;
use super::state::{ask, calls_during, calls_idle, timed_reads};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};
use tepui_harness::http::Connection;

/// How many open browser pages are simulated. Each receives the stream of changes.
const OPEN: usize = 50;

/// The pause between two of the small API calls whose latency is measured.
const PAUSE: Duration = Duration::from_millis(1);

/// The name and the path of each page that is timed.
const PAGES: [(&str, &str); 6] = [
    ("overview", "/ui/"),
    ("tasks that run", "/ui/tasks?q=state:running"),
    ("tasks by a word", "/ui/tasks?q=task-0999"),
    ("search", "/ui/search?q=task-0999"),
    ("agents of a rack", "/ui/agents?q=r7"),
    ("tasks as JSON", "/tepui/v1/tasks?limit=100"),
];

/// The results of measuring the web UI's pages: their response times, and their effect on the
/// latency of API calls.
#[derive(Clone, Debug, Serialize)]
pub struct Pages {
    /// The response time of the first page, in milliseconds. It includes the time that the master
    /// needs to copy its state.
    pub first_ms: f64,
    /// The time from the request for a page to the last byte of the answer.
    pub pages: BTreeMap<String, Figures>,
    /// The latency of a small API call that goes through the master's state machine, while the
    /// cluster changes but no page is being read.
    pub calls_idle: Figures,
    /// The latency of the same small API call while pages are open and being read.
    pub calls_during_pages: Figures,
}

/// Reads each page `reads` times.
///
/// # Errors
/// If the master does not respond.
pub fn measure(address: &str, reads: usize) -> io::Result<Pages> {
    let calls_idle = calls_idle(address, PAUSE)?;
    let start = Instant::now();
    ask(address, "GET", "/ui/", "")?;
    let first_ms = start.elapsed().as_secs_f64() * 1e3;
    (0..OPEN).try_for_each(|_| listen(address))?;
    let read = |(name, path): (&str, _)| Ok((name.into(), timed_reads(address, path, reads)?.1));
    let read_all = || PAGES.into_iter().map(read).collect();
    let (pages, calls_during_pages) = calls_during(address, PAUSE, read_all)?;
    Ok(Pages {
        first_ms,
        pages,
        calls_idle,
        calls_during_pages,
    })
}

/// Opens the stream of changes, and reads it in the background until the master exits.
fn listen(address: &str) -> io::Result<()> {
    let mut stream = Connection::open_as(
        &crate::secure::identity(),
        address,
        tepui_harness::WAIT_TIMEOUT,
    )?;
    stream.send("GET", "/tepui/v1/events", &[], b"");
    std::thread::spawn(move || io::copy(&mut stream.reader, &mut io::sink()));
    Ok(())
}
