//! HTTP clients that open a new connection for each request.

use crate::http::{Connection, IN_JSON, JSON, Response};
use crate::identity::Identity;
use crate::network::Namespace;
use crate::{WAIT_TIMEOUT, until};
use serde_json::Value;
use std::io;
use std::time::Duration;

/// How many redirects are followed.
const REDIRECTS_MAX: usize = 5;

/// Sends requests to nodes, wherever they run, and follows redirects.
#[derive(Clone, Debug)]
pub struct Client {
    /// The network namespace from which connections are made. `None` means this process's own
    /// namespace.
    pub from: Option<Namespace>,
    /// The timeout for each read and write.
    pub timeout: Duration,
    /// The CAs that the client trusts, and the credential that it sends to every node.
    pub identity: Identity,
}

impl Default for Client {
    fn default() -> Client {
        Client {
            from: None,
            timeout: Duration::from_secs(10),
            identity: Identity::default(),
        }
    }
}

impl Client {
    /// Sends a GET request or, with a body, a POST request.
    ///
    /// # Errors
    /// When no complete response arrives in time. The request may have been handled nevertheless,
    /// or may still be handled later.
    pub fn ask(&self, address: &str, path: &str, body: Option<&Value>) -> io::Result<Response> {
        let method = if body.is_some() { "POST" } else { "GET" };
        self.request(method, address, path, body)
    }

    fn request(
        &self,
        method: &str,
        address: &str,
        path: &str,
        body: Option<&Value>,
    ) -> io::Result<Response> {
        let mut address = address.to_owned();
        let mut path = path.to_owned();
        for _ in 0..REDIRECTS_MAX {
            let open = || Connection::open_as(&self.identity, &address, self.timeout);
            let mut connection = self.from.as_ref().map_or_else(open, |at| at.enter(open))?;
            let response = match body {
                Some(body) => connection.ask(method, &path, IN_JSON, body.to_string().as_bytes()),
                None => connection.ask(method, &path, &[], b""),
            }?;
            let (300..400, Some(location)) = (response.status, response.header("location")) else {
                return Ok(response);
            };
            match location.split_once("//") {
                Some((_, rest)) => {
                    let (host, tail) = rest.split_once('/').unwrap_or((rest, ""));
                    (address, path) = (host.to_owned(), format!("/{tail}"));
                }
                None => path = location.to_owned(),
            }
        }
        Err(io::Error::other(format!("{address} redirects in a circle")))
    }

    /// As [`Client::ask`], for asynchronous callers.
    pub async fn get(&self, address: &str, path: &str) -> io::Result<Response> {
        self.send("GET", address, path, None).await
    }

    /// As [`Client::ask`], for asynchronous callers.
    pub async fn post(&self, address: &str, path: &str, body: &Value) -> io::Result<Response> {
        self.send("POST", address, path, Some(body.clone())).await
    }

    /// As [`Client::ask`], with any method, for asynchronous callers.
    pub async fn send(
        &self,
        method: &'static str,
        at: &str,
        path: &str,
        body: Option<Value>,
    ) -> io::Result<Response> {
        let client = self.clone();
        let at = at.to_owned();
        let path = path.to_owned();
        tokio::task::spawn_blocking(move || client.request(method, &at, &path, body.as_ref()))
            .await?
    }
}

/// The JSON API at `host:port`. It follows no redirect. If a connection fails, the status is 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api(pub String);

impl Api {
    /// Sends a request, and does not wait for the response. `headers` are lines such as
    /// `Accept: text/plain`.
    pub fn begin(
        &self,
        method: &str,
        path: &str,
        headers: &[&str],
        body: &str,
    ) -> io::Result<Connection> {
        let mut all = vec![("Content-Type", JSON), ("Connection", "close")];
        all.extend(headers.iter().filter_map(|line| line.split_once(": ")));
        let mut connection = Connection::open(&self.0, WAIT_TIMEOUT)?;
        connection.send(method, path, &all, body.as_bytes());
        Ok(connection)
    }

    /// Sends a request like [`Api::begin`], and also reads the response. Returns a default response
    /// if either step fails.
    pub fn send(&self, method: &str, path: &str, headers: &[&str], body: &str) -> Response {
        let begun = self.begin(method, path, headers, body);
        begun.and_then(|mut it| it.response()).unwrap_or_default()
    }

    /// Sends a GET request.
    pub fn get(&self, path: &str) -> Response {
        self.send("GET", path, &[], "")
    }

    /// Sends a POST request.
    pub fn post(&self, path: &str, body: &Value) -> Response {
        self.send("POST", path, &[], &body.to_string())
    }

    /// Sends a PUT request.
    pub fn put(&self, path: &str, body: &Value) -> Response {
        self.send("PUT", path, &[], &body.to_string())
    }

    /// Sends a DELETE request.
    pub fn delete(&self, path: &str) -> Response {
        self.send("DELETE", path, &[], "")
    }

    /// Waits until the JSON at `path` satisfies `holds`, and returns it.
    pub fn until(&self, path: &str, what: &str, mut holds: impl FnMut(&Value) -> bool) -> Value {
        // Prints the last response during a panic, such as when the wait times out.
        let mut last = std::mem::DropGuard::new(Response::default(), |last| {
            if std::thread::panicking() {
                eprintln!("the last response: {} {}", last.status, last.text());
            }
        });
        until(what, || {
            *last = self.get(path);
            let found = (last.status == 200)
                .then(|| last.json())
                .filter(|json| holds(json));
            if found.is_none() {
                // Poll slowly, because large lists are expensive and the server has other work.
                std::thread::sleep(Duration::from_millis(40));
            }
            found
        })
    }
}
