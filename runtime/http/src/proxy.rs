//! HTTP proxies, configured by the same environment variables as for `curl` and Docker Engine.

use crate::failure::Failure;
use crate::url::{Url, split_login};
use hyper::header::HeaderValue;
use ipnet::IpNet;
use std::net::IpAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The limit for the headers of a proxy's response.
const HEAD_MAX: usize = 16 * 1024;

/// The proxies for requests to other hosts. Requests to this host use none.
#[derive(Clone, Default)]
pub struct Proxies {
    plain: Option<ParsedProxy>,
    secure: Option<ParsedProxy>,
    exceptions: Vec<Exception>,
}

/// A proxy, or the reason why it cannot be used. Requests that need an unusable proxy fail instead
/// of bypassing it.
type ParsedProxy = Result<Proxy, String>;

/// An HTTP proxy.
#[derive(Clone)]
pub(crate) struct Proxy {
    pub(crate) url: Url,
    /// The value of the header `Proxy-Authorization`.
    pub(crate) authorization: Option<String>,
}

/// Hosts that are reached without a proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Exception {
    All,
    /// A host, and all hosts in its domain.
    Name(String),
    Network(IpNet),
}

impl Proxies {
    /// Reads `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy`, in lower or upper case.
    #[must_use]
    pub fn of_environment() -> Proxies {
        Proxies::new(|name| std::env::var(name).ok())
    }

    fn new(variable: impl Fn(&str) -> Option<String>) -> Proxies {
        let set = |name: &str| {
            let value = variable(name).or_else(|| variable(&name.to_ascii_uppercase()));
            value.filter(|value| !value.trim().is_empty())
        };
        let all = set("all_proxy");
        let proxy = |name| {
            set(name)
                .or_else(|| all.clone())
                .map(|text| Proxy::parse(text.trim()))
        };
        let exceptions = set("no_proxy").unwrap_or_default();
        Proxies {
            plain: proxy("http_proxy"),
            secure: proxy("https_proxy"),
            exceptions: exceptions.split([',', ' ']).filter_map(exception).collect(),
        }
    }

    /// Returns the proxy through which a request to `url` must go, or `None` for a direct
    /// connection.
    pub(crate) fn of(&self, url: &Url) -> Result<Option<&Proxy>, Failure> {
        let is_direct = |exception: &Exception| exception.covers(&url.host);
        if url.is_loopback() || self.exceptions.iter().any(is_direct) {
            return Ok(None);
        }
        let found = if url.secure {
            &self.secure
        } else {
            &self.plain
        };
        let found = found.as_ref().map(Result::as_ref).transpose();
        found.map_err(|reason| Failure::permanent(url, reason))
    }
}

impl Proxy {
    fn parse(text: &str) -> Result<Proxy, String> {
        let with_scheme = match text.contains("://") {
            true => text.to_owned(),
            false => format!("http://{text}"),
        };
        let (address, authorization) = split_login(&with_scheme);
        if !address.starts_with("http://") {
            return Err(format!("the proxy {address} is not an HTTP proxy"));
        }
        let url = Url::parse(&address).map_err(|error| format!("invalid proxy: {error}"))?;
        Ok(Proxy { url, authorization })
    }

    pub(crate) fn header(&self) -> Option<HeaderValue> {
        let value = self.authorization.as_deref()?;
        // `split_login` encodes the login in Base64, so it is always a valid header value.
        HeaderValue::from_str(value).ok()
    }

    /// Asks the proxy to connect `stream` to the server of `url`.
    pub(crate) async fn connect(&self, stream: &mut TcpStream, url: &Url) -> Result<(), Failure> {
        let target = url.host_and_port();
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
        if let Some(authorization) = &self.authorization {
            request += &format!("Proxy-Authorization: {authorization}\r\n");
        }
        request += "\r\n";
        let failed = |reason: String| {
            let reason = format!("the proxy {} failed: {reason}", self.url.authority());
            Failure::temporary(url, &reason)
        };
        let written = stream.write_all(request.as_bytes()).await;
        written.map_err(|error| failed(error.to_string()))?;
        // Read the proxy's response one byte at a time, so that nothing after its headers is
        // consumed. Those later bytes belong to the tunnelled connection.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            if head.len() == HEAD_MAX {
                return Err(failed(String::from("its response has no end")));
            }
            let byte = stream.read_u8().await;
            head.push(byte.map_err(|error| failed(error.to_string()))?);
        }
        let head = String::from_utf8_lossy(&head);
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        match status.unwrap_or(0_u16) {
            200..300 => Ok(()),
            // Only a 5xx status is worth a retry. After other statuses, such as 403 and 407, the
            // proxy would reject the next request too.
            code => Err(Failure {
                temporary: code >= 500,
                ..failed(head.lines().next().unwrap_or_default().to_owned())
            }),
        }
    }
}

fn exception(text: &str) -> Option<Exception> {
    let text = text.trim();
    if text.is_empty() {
        return None;
    }
    if text == "*" {
        return Some(Exception::All);
    }
    if let Some(network) = crate::parse_subnet(text) {
        return Some(Exception::Network(network));
    }
    let name = text.trim_start_matches("*.").trim_start_matches('.');
    Some(Exception::Name(name.to_ascii_lowercase()))
}

impl Exception {
    fn covers(&self, host: &str) -> bool {
        match self {
            Exception::All => true,
            Exception::Name(name) => {
                let domain = host.strip_suffix(name.as_str());
                domain.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            }
            Exception::Network(network) => {
                host.parse().is_ok_and(|ip: IpAddr| network.contains(&ip))
            }
        }
    }
}

#[cfg(test)]
mod tests;
