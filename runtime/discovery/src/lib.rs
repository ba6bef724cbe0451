//! Service discovery: DNS names and HAProxy's configuration.
//!
//! `source` follows the event stream of the masters or of Marathon's API, and publishes a `catalog`
//! of the running tasks. [`dns`] turns that catalog into DNS records, and [`haproxy`] into a
//! configuration. While the source is unavailable, both keep the last catalog.

mod catalog;
pub mod dns;
pub mod haproxy;
mod source;

/// Why a discovery service could not start, or has stopped. Each variant has the reason.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The DNS server failed.
    #[error("{0}")]
    Dns(String),
    /// The load balancer failed.
    #[error("{0}")]
    Haproxy(String),
}

/// Parses one entry of a flag that lists subnets.
fn subnet(text: &str) -> Result<ipnet::IpNet, &'static str> {
    tepui_http::parse_subnet(text).ok_or("use an IP address or a subnet, such as 10.0.0.0/24")
}
