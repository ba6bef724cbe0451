//! Which certificates a registry may have, and whether it needs TLS at all.

use crate::error::Error;
use crate::options::Options;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tepui_http::{Http, Proxies, Timeouts, TlsConnector, TlsError, Url, connector, unverified};

const ADVICE: &str = "trust it with --registry_certificates, or see --insecure_registries";

/// The operator's settings for TLS.
#[derive(Clone)]
pub(crate) struct Trust {
    /// For registries without settings of their own.
    usual: Arc<Http>,
    insecure: Vec<String>,
    certificates: Option<PathBuf>,
}

impl Trust {
    pub(crate) fn new(options: &Options) -> Result<Trust, Error> {
        Ok(Trust {
            usual: client(connector(None), options.timeouts)?,
            insecure: options.plain_http.clone(),
            certificates: options.certificates.clone(),
        })
    }

    /// The client for a pull from the registry `host`, whose address is `url`. As in Docker, its
    /// settings also apply to the token server and the storage that this registry points to.
    pub(super) fn http(&self, host: &str, url: &Url) -> Result<Arc<Http>, Error> {
        let own = self.certificates.as_ref().map(|path| match path.is_file() {
            true => path.clone(),
            false => path.join(host),
        });
        let own = own.filter(|path| path.exists());
        let tls = match (self.is_insecure(url), own.as_deref()) {
            (false, None) => return Ok(Arc::clone(&self.usual)),
            (false, own) => connector(own),
            (true, own) => unverified(own),
        };
        client(tls, *self.usual.timeouts())
    }

    pub(super) fn may_be_plain(&self, url: &Url) -> bool {
        url.is_loopback() || self.is_insecure(url)
    }

    fn is_insecure(&self, url: &Url) -> bool {
        self.insecure.iter().any(|entry| covers(entry, url))
    }
}

fn client(tls: Result<TlsConnector, TlsError>, timeouts: Timeouts) -> Result<Arc<Http>, Error> {
    let tls = tls.map_err(|TlsError { action, reason }| Error::Storage { action, reason })?;
    let http = Http::new(tls, timeouts, Proxies::of_environment());
    Ok(Arc::new(http.with_advice(ADVICE)))
}

/// Whether an entry of the insecure registries names this server.
fn covers(entry: &str, url: &Url) -> bool {
    // Docker ignores a scheme here, so copied settings may have one.
    let entry = entry.split_once("://").map_or(entry, |(_, rest)| rest);
    let entry = entry.trim_end_matches('/');
    if let Some((first, bits)) = entry.split_once('/') {
        return is_in_range(&url.host, first, bits).unwrap_or(false);
    }
    let with_port = format!("{}:{}", url.host, url.port);
    let names = [&url.host, &url.authority(), &with_port];
    names.iter().any(|name| entry.eq_ignore_ascii_case(name))
}

fn is_in_range(host: &str, first: &str, bits: &str) -> Option<bool> {
    let (difference, width) = match (host.parse().ok()?, first.parse().ok()?) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (u128::from(a.to_bits() ^ b.to_bits()), 32_u32),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits(), 128),
        _ => return None,
    };
    let free = width.checked_sub(bits.parse().ok()?)?;
    Some(difference.checked_shr(free).unwrap_or(0) == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insecure_registries_are_named_as_in_docker() {
        for (entry, host, expected) in [
            ("a.test", "A.test:5000", true),
            ("a.test:443", "a.test", true),
            ("http://a.test:5000/", "a.test:5000", true),
            ("a.test:5000", "a.test:5001", false),
            ("a.test", "b.a.test", false),
            ("10.1.0.0/16", "10.1.2.3:5000", true),
            ("10.1.0.0/16", "10.2.2.3", false),
            ("10.1.0.0/33", "10.1.0.0", false),
            ("0.0.0.0/0", "a.test", false),
            ("::/0", "[fd00::1]:5000", true),
        ] {
            let url = Url::new(true, host, "").unwrap();
            assert_eq!(covers(entry, &url), expected, "{entry} {host}");
        }
    }
}
