//! How fast the web interface of a large cluster answers while the cluster changes and other pages
//! are open.

use super::Figures;
use super::state::{ask, call};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_harness::http::Connection;

/// How many pages are open. Each receives the stream of changes.
const OPEN: usize = 50;

/// How long small calls are timed before pages are read.
const IDLE: Duration = Duration::from_secs(5);

/// What is read again and again.
const PAGES: [(&str, &str); 6] = [
    ("overview", "/ui/"),
    ("tasks that run", "/ui/tasks?q=state:running"),
    ("tasks by a word", "/ui/tasks?q=task-0999"),
    ("search", "/ui/search?q=task-0999"),
    ("agents of a rack", "/ui/agents?q=r7"),
    ("tasks as JSON", "/tepui/v1/tasks?limit=100"),
];

/// The results.
#[derive(Clone, Debug, Serialize)]
pub struct Pages {
    /// The first page, for which the master copies the leader's state.
    pub first_ms: f64,
    /// The time from the request for a page to the last byte of the answer.
    pub pages: BTreeMap<String, Figures>,
    /// The duration of a small call that the master's state machine answers while the cluster
    /// changes, without a reader.
    pub calls_idle: Figures,
    /// The duration of this call while pages are read and open.
    pub calls_during_pages: Figures,
}

/// Reads each page this often.
///
/// # Errors
/// If the master does not answer.
pub fn measure(address: &str, reads: usize) -> io::Result<Pages> {
    let start = Instant::now();
    let mut idle = Vec::new();
    while start.elapsed() < IDLE {
        idle.push(call(address)?);
        std::thread::sleep(Duration::from_millis(1));
    }
    let start = Instant::now();
    ask(address, "GET", "/ui/", "")?;
    let first_ms = start.elapsed().as_secs_f64() * 1e3;
    (0..OPEN).try_for_each(|_| listen(address))?;
    let done = Arc::new(AtomicBool::new(false));
    let (at, until) = (address.to_owned(), Arc::clone(&done));
    let calls = std::thread::spawn(move || {
        let mut during = Vec::new();
        while !until.load(Ordering::Acquire) {
            during.push(call(&at)?);
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok::<_, io::Error>(during)
    });
    let mut pages = BTreeMap::new();
    for (name, path) in PAGES {
        let read = |_| {
            let start = Instant::now();
            ask(address, "GET", path, "")?;
            Ok(start.elapsed())
        };
        let times: io::Result<Vec<Duration>> = (0..reads).map(read).collect();
        pages.insert(name.to_owned(), Figures::of(times?));
    }
    done.store(true, Ordering::Release);
    let during = calls.join();
    let during = during.map_err(|_| io::Error::other("a reader panicked"))??;

    Ok(Pages {
        first_ms,
        pages,
        calls_idle: Figures::of(idle),
        calls_during_pages: Figures::of(during),
    })
}

/// Opens the stream of changes, and reads it in the background until the master ends.
fn listen(address: &str) -> io::Result<()> {
    let mut stream = Connection::open(address, tepui_harness::PATIENCE)?;
    stream.send("GET", "/tepui/v1/events", &[], b"");
    std::thread::spawn(move || io::copy(&mut stream.reader, &mut io::sink()));
    Ok(())
}
