//! How fast the web interface of a large cluster answers while the cluster changes and other pages
//! are open.

use super::Figures;
use super::state::{call, get};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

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
    get(address, "GET /ui/ HTTP/1.1", "")?;
    let first_ms = start.elapsed().as_secs_f64() * 1e3;
    let open: io::Result<Vec<TcpStream>> = (0..OPEN).map(|_| listen(address)).collect();
    let open = open?;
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
        let line = format!("GET {path} HTTP/1.1");
        let read = |_| {
            let start = Instant::now();
            get(address, &line, "")?;
            Ok(start.elapsed())
        };
        let times: io::Result<Vec<Duration>> = (0..reads).map(read).collect();
        pages.insert(name.to_owned(), Figures::of(times?));
    }
    done.store(true, Ordering::Release);
    let during = calls.join();
    let during = during.map_err(|_| io::Error::other("a reader panicked"))??;
    drop(open);
    Ok(Pages {
        first_ms,
        pages,
        calls_idle: Figures::of(idle),
        calls_during_pages: Figures::of(during),
    })
}

/// Opens the stream of changes, and reads it in the background.
fn listen(address: &str) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    let head = format!("GET /tepui/v1/events HTTP/1.1\r\nHost: {address}\r\n\r\n");
    stream.write_all(head.as_bytes())?;
    let mut reader = stream.try_clone()?;
    std::thread::spawn(move || {
        let mut bytes = [0; 4096];
        while reader.read(&mut bytes).is_ok_and(|count| count > 0) {}
    });
    Ok(stream)
}
