//! Reports the progress of slow downloads in the sandbox.

use super::{FILE_BYTES_MAX, FetchError, Observer};
use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

/// How long a download runs before its first progress line is written. Most downloads finish
/// sooner.
const FIRST_LINE: Duration = Duration::from_secs(3);

/// The pause between two progress lines of a download.
pub(super) const LINES_PAUSE: Duration = Duration::from_secs(10);

/// Writes the progress of one fetch to the sandbox's `stderr`.
#[derive(Debug)]
pub(super) struct Lines {
    output: File,
    uri: String,
    began: Instant,
    next: Instant,
}

impl Lines {
    pub(super) fn new(output: File, uri: String) -> Lines {
        let began = Instant::now();
        Lines {
            output,
            uri,
            began,
            next: began + FIRST_LINE,
        }
    }

    fn write(&mut self, text: &str) {
        // Ignore errors: if the sandbox's disk is full, the fetch fails anyway.
        let _ = writeln!(self.output, "Fetching {}: {text}", self.uri);
        self.next = Instant::now() + LINES_PAUSE;
    }

    /// Writes a progress line, unless one was written recently.
    pub(super) fn progress(&mut self, bytes: u64, total: Option<u64>) {
        if Instant::now() >= self.next {
            let seconds = self.began.elapsed().as_secs();
            self.write(&format!("{} after {seconds} s", amount(bytes, total)));
        }
    }
}

/// Reports the progress of a download that goes directly into a sandbox.
impl Observer for Lines {
    fn reserve(&mut self, bytes: u64) -> Result<(), FetchError> {
        match bytes > FILE_BYTES_MAX {
            true => Err(FetchError::Failed(format!(
                "it is larger than {FILE_BYTES_MAX} bytes"
            ))),
            false => Ok(()),
        }
    }

    fn received(&mut self, bytes: u64, total: Option<u64>) {
        self.progress(bytes, total);
    }

    fn failed(&mut self, why: &str, pause: Duration) {
        self.write(&format!("{why}; trying again in {pause:?}"));
    }
}

fn amount(bytes: u64, total: Option<u64>) -> String {
    let megabytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    match total {
        Some(total) => format!("{:.1} of {:.1} MB", megabytes(bytes), megabytes(total)),
        None => format!("{:.1} MB", megabytes(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Seek};

    #[test]
    fn only_slow_downloads_are_reported() {
        let mut file = tempfile::tempfile().unwrap();
        let mut lines = Lines::new(file.try_clone().unwrap(), String::from("http://h/x"));
        lines.received(1, None);
        lines.next = Instant::now();
        lines.received(3 << 19, Some(1 << 30));
        lines.received(1 << 30, Some(1 << 30));
        lines.failed("refused", Duration::from_millis(500));
        let mut text = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut text).unwrap();
        let expected = "Fetching http://h/x: 1.5 of 1024.0 MB after 0 s\n\
                        Fetching http://h/x: refused; trying again in 500ms\n";
        assert_eq!(text, expected);
    }
}
