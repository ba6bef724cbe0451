//! Hints: sentences about a definition that is accepted, but will not do what it says.
//!
//! Clients of both APIs fail on unknown keys or on unexpected bodies, so an answer has its hints in
//! `Warning` headers. They never change its status.

use axum::http::{HeaderValue, header};
use axum::response::Response;
use parking_lot::Mutex;
use std::fmt::Display;
use std::sync::Arc;
use tepui_workload::{Container, ContainerKind};

/// The most hints for one request.
const HINTS_MAX: usize = 100;

/// A longer hint is cut.
const HINT_CHARS_MAX: usize = 500;

/// The size of all hints in headers. By default, nginx answers 502 for more than 4 KiB of headers.
const HEADERS_BYTES_MAX: usize = 2 << 10;

/// The hints for one request. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Hints(Arc<Mutex<Vec<String>>>);

impl Hints {
    /// `text` begins with the name of the app, group or job, and a colon.
    pub fn add(&self, text: &str) {
        let plain = text.chars().map(|c| if c.is_control() { ' ' } else { c });
        let text: String = plain.take(HINT_CHARS_MAX).collect();
        let mut all = self.0.lock();
        if all.len() < HINTS_MAX && !all.contains(&text) {
            all.push(text);
        }
    }

    /// Adds what every agent will refuse. The rules are the agents' own.
    pub fn add_of_container(&self, owner: impl Display, container: &Container, maps_ports: bool) {
        let image = container.image.as_ref();
        let Some(image) = image.filter(|_| container.kind == ContainerKind::Docker) else {
            return;
        };
        for why in tepui_docker::obstacles(image, &container.parameters, maps_ports) {
            self.add(&format!("{owner}: its tasks cannot start: {why}."));
        }
    }

    pub fn list(&self) -> Vec<String> {
        self.0.lock().clone()
    }

    /// For a change that was stored: most clients do not show headers.
    pub fn log(&self) {
        for hint in self.list() {
            tracing::warn!("{hint}");
        }
    }

    /// Adds the first hints to `answer`, in the form of RFC 7234.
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
