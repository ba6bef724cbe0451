//! Tepui's HTTP client.
//!
//! [`Link`] implements HTTP/1 for all clients. [`cluster`] builds on it for requests to masters,
//! agents, schedulers and tasks, which never go through a proxy. [`secure`] adds TLS to them.
//!
//! [`Http`] is for untrusted servers, such as image registries. Each step has a timeout, TLS trusts
//! the host's CAs, and [`Proxies`] come from the environment. A [`Failure`] tells the caller
//! whether a retry may succeed.
//!
//! [`server`] contains the code that all of Tepui's HTTP servers share.

mod blocked;
mod client;
pub mod cluster;
mod dial;
mod failure;
mod link;
pub mod notify;
mod proxy;
pub mod secure;
pub mod server;
mod subnet;
mod timeouts;
mod tls;
mod url;

pub use blocked::BlockedAddresses;
pub use client::{Http, Request, Response};
pub use dial::dial;
pub use failure::{Failure, excerpt};
pub use link::{Link, Stream};
pub use proxy::Proxies;
pub use subnet::parse_subnet;
pub use timeouts::Timeouts;
pub use tls::{TlsError, connector, provider, trusting_only, unverified};
pub use tokio_rustls::TlsConnector;
pub use url::{Url, UrlError, encoded, escaped, split_login};
