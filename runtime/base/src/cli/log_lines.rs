//! Writes log lines to a file or to standard error. If many lines come at once, they are written
//! together.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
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
}

struct Shared {
    waiting: Mutex<Vec<u8>>,
    first: Condvar,
    /// When both mutexes are needed, `waiting` is locked first. So the lines stay in order.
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

impl Write for LogLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut waiting = self.waiting();
        if waiting.is_empty() {
            self.shared.first.notify_one();
        }
        waiting.extend_from_slice(line);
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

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
