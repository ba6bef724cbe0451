//! A small HTTP client whose requests can start in another network namespace.

use crate::network::Namespace;
use serde_json::Value;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

/// How many redirects are followed.
const REDIRECTS_MAX: usize = 5;

/// Sends requests to nodes.
#[derive(Clone, Debug)]
pub struct Client {
    /// The namespace in which connections start; `None` for that of this process.
    pub(crate) from: Option<Namespace>,
    /// How long a request may take, redirects included.
    pub timeout: Duration,
}

impl Default for Client {
    fn default() -> Client {
        Client {
            from: None,
            timeout: Duration::from_secs(10),
        }
    }
}

/// A response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The HTTP status, such as 200 or 503.
    pub status: u16,
    /// The body as it was received.
    pub body: Vec<u8>,
    location: Option<String>,
}

impl Response {
    /// The body as JSON; `Null` if it is not JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

impl Client {
    /// GET, following redirects.
    ///
    /// # Errors
    /// When no complete response comes in time.
    pub async fn get(&self, address: &str, path: &str) -> io::Result<Response> {
        self.request("GET", address, path, "").await
    }

    /// Sends a POST request with a JSON body, and follows redirects.
    ///
    /// # Errors
    /// When no complete response arrives in time. The request may have been handled nevertheless,
    /// or may still be handled later.
    pub async fn post(&self, address: &str, path: &str, body: &Value) -> io::Result<Response> {
        self.request("POST", address, path, &body.to_string()).await
    }

    /// Sends a request with any method, and follows redirects.
    ///
    /// # Errors
    /// As [`Client::post`].
    pub async fn request(
        &self,
        method: &str,
        address: &str,
        path: &str,
        body: &str,
    ) -> io::Result<Response> {
        let following = async {
            let (mut address, mut path) = (address.to_owned(), path.to_owned());
            for _ in 0..REDIRECTS_MAX {
                let response = self.once(method, &address, &path, body).await?;
                let Some(location) = &response.location else {
                    return Ok(response);
                };
                let rest = location.trim_start_matches("http:").trim_start_matches('/');
                let (host, tail) = rest.split_once('/').unwrap_or((rest, ""));
                (address, path) = (host.to_owned(), format!("/{tail}"));
            }
            Err(io::Error::other(format!("{address} redirects in a circle")))
        };
        let late = || io::Error::new(io::ErrorKind::TimedOut, format!("{address}: no response"));
        let response = tokio::time::timeout(self.timeout, following).await;
        response.unwrap_or_else(|_| Err(late()))
    }

    async fn once(
        &self,
        method: &str,
        address: &str,
        path: &str,
        body: &str,
    ) -> io::Result<Response> {
        let target: SocketAddr = address.parse().map_err(io::Error::other)?;
        let socket = match &self.from {
            Some(namespace) => namespace.enter(TcpSocket::new_v4)?,
            None => TcpSocket::new_v4()?,
        };
        let mut stream = socket.connect(target).await?;
        // With HTTP/1.0 the response has no chunks: its body ends when the server closes the
        // connection.
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\n\
             Accept: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).await?;
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).await?;
        parse(&bytes).ok_or_else(|| {
            let kind = io::ErrorKind::UnexpectedEof;
            io::Error::new(kind, format!("{address} closed before it had responded"))
        })
    }
}

/// Parses a response; `None` if it is incomplete.
fn parse(bytes: &[u8]) -> Option<Response> {
    let end = bytes.windows(4).position(|four| four == b"\r\n\r\n")?;
    let head = std::str::from_utf8(&bytes[..end]).ok()?;
    let body = &bytes[end + 4..];
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let header = |name: &str| {
        let mut lines = head.lines().filter_map(|line| line.split_once(": "));
        lines.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
    };
    let length = header("content-length").and_then(|length| length.parse().ok());
    if length.is_some_and(|length: usize| body.len() < length) {
        return None;
    }
    let redirected = (300..400).contains(&status);
    Some(Response {
        status,
        body: body.to_vec(),
        location: header("location").filter(|_| redirected).map(str::to_owned),
    })
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn a_response_that_was_cut_off_is_none() {
        let whole = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
        assert_eq!(parse(whole).unwrap().body, b"ok");
        for end in 0..whole.len() {
            assert!(parse(&whole[..end]).is_none(), "{end}");
        }
    }
}
