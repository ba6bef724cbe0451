//! HTTP requests of Tepui's agents to servers that are not trusted: image registries, and servers
//! with the files of tasks.
//!
//! [`Http`] sends single requests. Each step has a time limit, TLS trusts the host's certificate
//! authorities, and [`Proxies`] come from the environment. A [`Failure`] says whether the same
//! request may succeed later; repeating it is the caller's part.
//!
//! [`server`] has what all HTTP servers of Tepui share.

mod client;
mod failure;
mod proxy;
pub mod server;
mod timeouts;
mod tls;
mod url;

pub use client::{Http, Request, Response, Stream};
pub use failure::{Failure, excerpt};
pub use proxy::Proxies;
pub use timeouts::Timeouts;
pub use tls::{TlsError, connector};
pub use tokio_rustls::TlsConnector;
pub use url::{Url, encoded, split_login};
