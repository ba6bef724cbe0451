//! Tepui's HTTP client.
//!
//! [`Link`] is the one place that speaks HTTP/1. [`cluster`] builds on it for requests to masters,
//! agents, schedulers and tasks. These never go through a proxy. [`secure`] adds TLS to them.
//!
//! [`Http`] is for servers that are not trusted, such as image registries. Each step has a time
//! limit, TLS trusts the host's certificate authorities, and [`Proxies`] come from the environment.
//! A [`Failure`] says whether the same request may succeed later. The caller repeats it.
//!
//! [`server`] has what all HTTP servers of Tepui share.

mod client;
pub mod cluster;
mod dial;
mod failure;
mod link;
mod proxy;
pub mod secure;
pub mod server;
mod timeouts;
mod tls;
mod url;

pub use client::{Http, Request, Response};
pub use dial::dial;
pub use failure::{Failure, excerpt};
pub use link::{Link, Stream};
pub use proxy::Proxies;
pub use timeouts::Timeouts;
pub use tls::{TlsError, connector, provider, unverified};
pub use tokio_rustls::TlsConnector;
pub use url::{Url, UrlError, encoded, escaped, split_login};
