//! Collects the warnings about one request.
//!
//! Clients of both APIs fail on unknown keys and unexpected bodies, so hints are returned in
//! `Warning` headers. They never change the response's status.

use axum::http::{HeaderValue, header};
use axum::response::Response;
use parking_lot::Mutex;
use std::sync::Arc;

/// The size limit of all hint headers together. By default, nginx returns 502 for more than 4 KiB
/// of headers.
const HEADERS_BYTES_MAX: usize = 2 << 10;

/// The hints for one request. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Hints(Arc<Mutex<tepui_formats::Hints>>);

impl Hints {
    /// Adds a hint. `text` starts with the name of the app, group or job, and a colon.
    pub fn add(&self, text: &str) {
        self.0.lock().add(text);
    }

    /// Runs a parser, and collects the hints that it produces.
    pub fn collect<T>(&self, read: impl FnOnce(&mut tepui_formats::Hints) -> T) -> T {
        read(&mut self.0.lock())
    }

    pub fn list(&self) -> Vec<String> {
        self.0.lock().clone().into_list()
    }

    /// Logs each hint as a warning. Call this once the change is stored. The response carries the
    /// hints in `Warning` headers, but most clients do not show headers.
    pub fn log(&self) {
        for hint in self.list() {
            tracing::warn!("{hint}");
        }
    }

    /// Adds as many hints as fit to `answer`, as `Warning` headers in the format of RFC 7234.
    pub fn add_to(&self, answer: &mut Response) {
        let mut room = HEADERS_BYTES_MAX;
        for hint in self.list() {
            let text = hint.replace('\\', r"\\").replace('"', "\\\"");
            let text = format!(
                "299 tepui \"{}\"",
                text.replace(|c: char| !c.is_ascii(), "?")
            );
            let Some(left) = room.checked_sub(text.len()) else {
                break;
            };
            room = left;
            let value = HeaderValue::try_from(text).expect("the text is printable ASCII");
            answer.headers_mut().append(header::WARNING, value);
        }
    }
}
