//! Writes log lines to a file or to standard error. If many lines come at once, they are written
//! together.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// How long a line waits, so that later ones can be written with it. On a busy node, one write for
/// each line would cost more than most of the work that is logged.
const WAIT: Duration = Duration::from_millis(2);

/// If more bytes than this are waiting, the thread that logs the next line writes them all itself.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// Log lines that wait to be written. Clones share them.
#[derive(Clone)]
pub(super) struct LogLines {
    shared: Arc<Shared>,
    /// Whether the target is systemd's journal.
    pub(super) is_journal: bool,
    /// The prefix that tells systemd's journal a message's priority, as used by `journalctl
    /// --priority`.
    priority: &'static str,
}

struct Shared {
    waiting: Mutex<Vec<u8>>,
    first: Condvar,
    /// The destination of the log lines. Code that needs both mutexes locks `waiting` before this
    /// one, which keeps the lines in order.
    target: Mutex<Box<dyn Write + Send>>,
}

impl LogLines {
    /// Collects lines for `target`. A thread writes them, until the process ends.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub(super) fn start(target: Box<dyn Write + Send>) -> io::Result<LogLines> {
        let lines = LogLines {
            shared: Arc::new(Shared {
                waiting: Mutex::default(),
                first: Condvar::new(),
                target: Mutex::new(target),
            }),
            is_journal: false,
            priority: "",
        };
        let written = lines.clone();
        thread::Builder::new()
            .name(String::from("log"))
            .spawn(move || written.write_for_ever())?;
        Ok(lines)
    }

    /// Writes all waiting lines.
    pub(super) fn flush(&self) {
        self.write(self.waiting());
    }

    fn waiting(&self) -> MutexGuard<'_, Vec<u8>> {
        self.shared.waiting.lock()
    }

    fn write(&self, mut waiting: MutexGuard<'_, Vec<u8>>) {
        let mut target = self.shared.target.lock();
        let lines = std::mem::take(&mut *waiting);
        drop(waiting);
        // If the log cannot be written, there is no other place to report the error.
        let _ = target.write_all(&lines);
    }

    fn write_for_ever(&self) {
        loop {
            let mut waiting = self.waiting();
            self.shared
                .first
                .wait_while(&mut waiting, |lines| lines.is_empty());
            drop(waiting);
            thread::sleep(WAIT);
            self.flush();
        }
    }
}

/// Appends one message. Messages may contain client input, so control characters are escaped as in
/// JSON. Otherwise a client could forge a log line.
fn append_as_one_line(lines: &mut Vec<u8>, message: &[u8]) {
    let text = message.trim_suffix(b"\n");
    if text.iter().all(|byte| matches!(byte, b' '..=b'~')) {
        return lines.extend_from_slice(message);
    }
    let shown = String::from_utf8_lossy(text);
    for (at, c) in shown.char_indices() {
        // Writing to a vector cannot fail.
        let _ = match c {
            '\n' => write!(lines, "\\n"),
            '\x1b' if is_log_colour(&shown[at + 1..]) => write!(lines, "{c}"),
            c if c != '\t' && c.is_control() || matches!(c, '\u{2028}'..='\u{202e}') => {
                write!(lines, "\\u{:04x}", u32::from(c))
            }
            c => write!(lines, "{c}"),
        };
    }
    lines.extend_from_slice(&message[text.len()..]);
}

/// Whether `rest`, the text after an escape character, starts one of the color or style codes that
/// the logger itself emits on a terminal.
fn is_log_colour(rest: &str) -> bool {
    let styles = [
        "[0m", "[1m", "[2m", "[3m", "[31m", "[32m", "[33m", "[34m", "[35m",
    ];
    styles.iter().any(|style| rest.starts_with(style))
}

impl Write for LogLines {
    /// Treats the bytes of each call as one complete log message.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut waiting = self.waiting();
        if waiting.is_empty() {
            self.shared.first.notify_one();
        }
        waiting.extend_from_slice(self.priority.as_bytes());
        append_as_one_line(&mut waiting, line);
        if waiting.len() > WAITING_BYTES_MAX {
            LogLines::write(self, waiting);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogLines {
    type Writer = LogLines;

    fn make_writer(&'a self) -> LogLines {
        self.clone()
    }

    fn make_writer_for(&'a self, message: &Metadata<'_>) -> LogLines {
        let mut lines = self.clone();
        lines.priority = match *message.level() {
            Level::ERROR if self.is_journal => "<3>",
            Level::WARN if self.is_journal => "<4>",
            _ => "",
        };
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn a_name_cannot_begin_a_line_or_control_the_terminal() {
        let mut lines = Vec::new();
        let message = "\x1b[2mINFO\x1b[0m gr\u{fc}n\nERROR\r\x1b[2J\u{9b}\u{2028}\n";
        append_as_one_line(&mut lines, message.as_bytes());
        let expected = "\x1b[2mINFO\x1b[0m gr\u{fc}n\\nERROR\\u000d\\u001b[2J\\u009b\\u2028\n";
        assert_eq!(String::from_utf8(lines).unwrap(), expected);
    }

    #[test]
    fn lines_come_whole_in_order_and_all_of_them() {
        let (mut reader, writer) = io::pipe().unwrap();
        let lines = LogLines::start(Box::new(writer)).unwrap();
        let numbers = 0..100_000;
        let expected: String = numbers.clone().map(|n| format!("{n}\n")).collect();
        let mut mine = lines.clone();
        let length = expected.len();
        let reading = thread::spawn(move || {
            let mut read = vec![0; length];
            reader.read_exact(&mut read).map(|()| read)
        });
        for number in numbers {
            mine.write_all(format!("{number}\n").as_bytes()).unwrap();
        }
        lines.flush();
        let read = reading.join().unwrap().unwrap();
        assert!(read == expected.as_bytes(), "lines are missing or mixed");
    }
}
