//! Which certificates a registry may have, and whether it needs TLS at all.

use crate::error::Error;
use crate::options::Options;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tepui_http::{
    BlockedAddresses, Http, Proxies, Timeouts, TlsConnector, TlsError, Url, connector,
    parse_subnet, unverified,
};

const ADVICE: &str = "trust it with --registry_certificates, or see --insecure_registries";
const ADVICE_IF_DAMAGED: &str =
    "a file for it in --registry_certificates cannot be used: see the agent's log";

/// The operator's TLS settings for connections to image registries.
#[derive(Clone)]
pub(crate) struct Trust {
    /// The HTTP client for registries that have no TLS settings of their own.
    usual: Arc<Http>,
    insecure: Vec<String>,
    certificates: Option<PathBuf>,
    blocked: BlockedAddresses,
}

impl Trust {
    pub(crate) fn new(options: &Options) -> Result<Trust, Error> {
        Ok(Trust {
            usual: client(connector(None), options.timeouts, &options.blocked, ADVICE)?,
            insecure: options.plain_http.clone(),
            certificates: options.certificates.clone(),
            blocked: options.blocked.clone(),
        })
    }

    /// The client for a pull from the registry `host`, whose address is `url`.
    pub(super) fn http(&self, host: &str, url: &Url) -> Result<Arc<Http>, Error> {
        let directory = self.directory_of(host);
        let file = self.certificates.as_deref().filter(|path| path.is_file());
        let own = directory.as_deref().or(file);
        let prepare = match (self.is_insecure(url), own) {
            (false, None) => return Ok(Arc::clone(&self.usual)),
            (false, Some(_)) => connector,
            (true, _) => unverified,
        };
        let timeouts = *self.usual.timeouts();
        match prepare(own) {
            // Do not fail on errors in Docker's certificate directory. Other programs also write to
            // it and sometimes leave broken symlinks, and the registry may not need these files.
            Err(error) if directory.is_some() => {
                tracing::warn!("the certificates for {host} are not used: {error}");
                client(prepare(None), timeouts, &self.blocked, ADVICE_IF_DAMAGED)
            }
            tls => client(tls, timeouts, &self.blocked, ADVICE),
        }
    }

    /// Whether the operator has listed this server as insecure, or has provided a certificate
    /// directory for it.
    pub(super) fn has_settings_for(&self, url: &Url) -> bool {
        self.is_insecure(url) || self.directory_of(&url.authority()).is_some()
    }

    fn directory_of(&self, host: &str) -> Option<PathBuf> {
        let directory = self.certificates.as_ref()?.join(host);
        directory.exists().then_some(directory)
    }

    pub(super) fn may_be_plain(&self, url: &Url) -> bool {
        url.is_loopback() || self.is_insecure(url)
    }

    fn is_insecure(&self, url: &Url) -> bool {
        self.insecure.iter().any(|entry| covers(entry, url))
    }
}

fn client(
    tls: Result<TlsConnector, TlsError>,
    timeouts: Timeouts,
    blocked: &BlockedAddresses,
    advice: &'static str,
) -> Result<Arc<Http>, Error> {
    let tls = tls.map_err(|TlsError { action, reason }| Error::Storage { action, reason })?;
    let http = Http::new(tls, timeouts, Proxies::of_environment()).with_blocked(blocked.clone());
    Ok(Arc::new(http.with_advice(advice)))
}

/// Whether `entry`, from the list of insecure registries, matches the server of `url`.
fn covers(entry: &str, url: &Url) -> bool {
    // Docker ignores a scheme here, so copied settings may have one.
    let entry = entry.split_once("://").map_or(entry, |(_, rest)| rest);
    let entry = entry.trim_end_matches('/');
    if entry.contains('/') {
        return match (parse_subnet(entry), url.host.parse::<IpAddr>()) {
            (Some(subnet), Ok(address)) => subnet.contains(&address),
            _ => false,
        };
    }
    let with_port = format!("{}:{}", url.host, url.port);
    let names = [&url.host, &url.authority(), &with_port];
    names.iter().any(|name| entry.eq_ignore_ascii_case(name))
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
