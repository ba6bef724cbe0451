//! The flags that limit how much a master or an agent accepts from its clients at once.

use crate::http::browser::Guard;
use crate::http::connections::Connections;
use crate::http::{Served, body::Bodies};
use crate::net::FrameRoom;
use axum::Router;
use clap::Args;
use rustix::process::{Resource, getrlimit};

/// How much a master or an agent accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Args)]
pub struct Limits {
    /// The maximum size of a request body, in bytes. A call that launches 10,000 tasks is about 10
    /// MB.
    #[arg(long = "max_request_bytes", env = "TEPUI_MAX_REQUEST_BYTES",
          default_value_t = 64 << 20)]
    pub body_bytes: usize,
    /// The maximum total size of all request bodies in progress, in bytes. Further requests get
    /// status 503.
    #[arg(long = "max_requests_bytes", env = "TEPUI_MAX_REQUESTS_BYTES",
          default_value_t = 512 << 20)]
    pub bodies_bytes: usize,
    /// The maximum size of a request's first line and headers together, in bytes.
    #[arg(long = "max_request_head_bytes", env = "TEPUI_MAX_REQUEST_HEAD_BYTES",
          default_value_t = tepui_http::server::HEAD_BYTES_MAX,
          value_parser = head_bytes)]
    pub head_bytes: usize,
    /// The maximum size of a record in a stream that a client sends, in bytes.
    #[arg(long = "max_record_bytes", env = "TEPUI_MAX_RECORD_BYTES",
          default_value_t = 16 << 20)]
    pub record_bytes: usize,
    /// How many bytes of events may wait for a slow client before it is disconnected.
    #[arg(long = "max_stream_backlog_bytes", env = "TEPUI_MAX_STREAM_BACKLOG_BYTES",
          default_value_t = 64 << 20)]
    pub backlog_bytes: usize,
    /// The maximum number of HTTP connections. At the limit, a new connection replaces the one that
    /// has been idle longest.
    #[arg(long = "max_http_connections", env = "TEPUI_MAX_HTTP_CONNECTIONS",
          default_value_t = 16_384,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub connections: u32,
}

impl Limits {
    /// Creates the reader for the request bodies of this process, which enforces the limits on the
    /// size of one body and of all bodies together.
    #[must_use]
    pub fn bodies(&self) -> Bodies {
        Bodies::new(self.body_bytes, self.bodies_bytes)
    }

    /// The memory budget for incoming messages on native connections. It is as large as the budget
    /// for request bodies.
    #[must_use]
    pub fn frames(&self) -> FrameRoom {
        FrameRoom::new(self.bodies_bytes)
    }

    /// Serves `router` within these limits.
    #[must_use]
    pub fn serve(&self, router: Router, guard: Guard) -> Served {
        Served {
            router,
            guard,
            connections: Connections::new(self.http_connections()),
            head_bytes_max: self.head_bytes,
        }
    }

    /// How many HTTP connections this process serves at once: as many as the flag allows, but at
    /// most half of the files that it may open. The rest is for connections to masters and agents.
    fn http_connections(&self) -> usize {
        let wanted = self.connections as usize;
        match getrlimit(Resource::Nofile).current {
            Some(files) => wanted.min(usize::try_from(files / 2).unwrap_or(wanted)),
            None => wanted,
        }
    }
}

/// The smallest header limit that the HTTP parser supports.
const HEAD_BYTES_MIN: usize = 8 << 10;

fn head_bytes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(bytes) if bytes >= HEAD_BYTES_MIN => Ok(bytes),
        _ => Err(format!(
            "'{text}' must be a number of at least {HEAD_BYTES_MIN}"
        )),
    }
}
