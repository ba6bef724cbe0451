//! Waits for the cluster to change. The event stream signals when to repeat a query.

use crate::failure::{Failure, code};
use crate::session::{API, Session, encoded};
use crate::world::Request;
use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::time::Duration;
use tepui_api::query::natural;
use tepui_api::time::Moment;

/// The minimum time between two queries, since a busy cluster changes constantly.
const PAUSE: Duration = Duration::from_secs(1);

/// The escape sequence that moves the cursor to the top left and clears the terminal.
pub const CLEAR: &str = "\x1b[H\x1b[2J";

/// The stream of notifications that the cluster has changed. It is opened on first use, and
/// reopened when it breaks.
#[derive(Default)]
pub struct Changes {
    lines: Option<BufReader<Box<dyn Read>>>,
    /// The position in the cluster's history that was read last. The stream starts there, so that
    /// no change is missed between a query and the stream.
    pub at: Option<String>,
    /// Whether to only pause, because the stream does not report the changes of interest.
    pub polls: bool,
    /// The time at which waiting fails with [`code::TIMEOUT`].
    deadline: Option<Moment>,
    /// Whether the warning that no master is responding has already been printed.
    has_complained: bool,
}

/// Returns `now` plus `timeout`.
pub fn after(now: Moment, timeout: Duration) -> Moment {
    Moment(now.0.saturating_add(timeout.as_millis() as u64))
}

impl Changes {
    pub fn new(session: &Session<'_, '_>, timeout: Option<Duration>) -> Changes {
        Changes {
            deadline: timeout.map(|timeout| after(session.now(), timeout)),
            ..Changes::default()
        }
    }

    /// Waits until something may have changed.
    ///
    /// # Errors
    /// If the deadline passes.
    pub fn wait(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        self.pause(session)?;
        if self.polls {
            return Ok(());
        }
        if self.lines.is_none() {
            let path = match &self.at {
                Some(at) => format!("{API}events?after={}", encoded(at)),
                None => format!("{API}events"),
            };
            let timeout = self.left(session)?;
            let request = Request::new(&path, None, timeout);
            match session.open(&request) {
                Ok(body) => self.lines = Some(BufReader::new(body)),
                Err(failure) => return self.excuse(session, failure),
            }
        }
        let lines = self.lines.as_mut().expect("it was opened above");
        let mut line = Vec::new();
        let mut is_old = false;
        loop {
            line.clear();
            match lines.read_until(b'\n', &mut line) {
                Ok(1..) => {
                    let text = String::from_utf8_lossy(&line);
                    if let Some(id) = text.strip_prefix("id:") {
                        // A busy cluster sends changes faster than they are read. Skip those that
                        // the last response already included.
                        let read = self.at.as_deref();
                        is_old = read.is_some_and(|read| natural(id.trim(), read).is_le());
                    }
                    // A new leader restarts the stream with `event: reset`.
                    if text.starts_with("event:") || text.starts_with("data:") && !is_old {
                        return Ok(());
                    }
                }
                Err(error) if error.kind() == ErrorKind::TimedOut => break,
                // The connection to the leader has closed or failed. Stop reading, so that the next
                // call connects to another master.
                Ok(0) | Err(_) => break,
            }
        }
        self.lines = None;
        self.left(session).map(|_| ())
    }

    /// Ignores a transient failure, such as one during an election, so that the caller retries.
    /// Returns all other failures.
    pub fn excuse(
        &mut self,
        session: &mut Session<'_, '_>,
        failure: Failure,
    ) -> Result<(), Failure> {
        if failure.code != code::NO_MASTER {
            return Err(failure);
        }
        if !self.has_complained {
            self.has_complained = true;
            session.hint(format_args!("tepui: {}; trying again", failure.message));
        }
        self.lines = None;
        self.pause(session)
    }

    fn pause(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let left = self.left(session)?;
        session
            .around
            .world
            .sleep(left.map_or(PAUSE, |left| left.min(PAUSE)));
        Ok(())
    }

    /// The time left until the deadline. Fails if it has passed.
    fn left(&self, session: &Session<'_, '_>) -> Result<Option<Duration>, Failure> {
        let Some(deadline) = self.deadline else {
            return Ok(None);
        };
        match deadline.since(session.now()) {
            0 => Err(Failure::new(code::TIMEOUT, "--timeout expired")),
            left => Ok(Some(Duration::from_millis(left))),
        }
    }
}
