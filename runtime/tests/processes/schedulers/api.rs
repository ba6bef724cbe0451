//! Clients of the two REST APIs: a small one of our own, curl, and Python with the public clients.
#![allow(dead_code)]

use crate::support::{PATIENCE, until};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// An answer. The status is 0 if the connection failed.
#[derive(Clone, Debug, Default)]
pub struct Reply {
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    pub body: String,
}

impl Reply {
    /// The body as JSON, or `null`.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        let found = headers.find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value)
    }

    /// Fails the test unless the answer has this status.
    #[track_caller]
    pub fn expect(self, status: u16) -> Reply {
        assert_eq!(self.status, status, "{}\n\n{}", self.head, self.body);
        self
    }

    /// Reads an answer that ends with its connection.
    pub fn read(mut stream: impl Read) -> Reply {
        let mut bytes = Vec::new();
        // What arrived before a connection broke still counts.
        let _ = stream.read_to_end(&mut bytes);
        let text = String::from_utf8_lossy(&bytes);
        let text = text.trim_start_matches("HTTP/1.1 100 Continue\r\n\r\n");
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or_default();
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        Reply {
            status: status.unwrap_or(0),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }
}

/// The REST API at `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api(pub String);

impl Api {
    /// Sends a request, and does not wait for the answer. It uses HTTP/1.0, whose answers have no
    /// chunks.
    pub fn begin(
        &self,
        method: &str,
        path: &str,
        headers: &[&str],
        body: &str,
    ) -> std::io::Result<TcpStream> {
        let mut stream = TcpStream::connect(&self.0)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut request = format!("{method} {path} HTTP/1.0\r\n");
        for header in headers {
            request += &format!("{header}\r\n");
        }
        request += &format!("Host: {}\r\nContent-Type: application/json\r\n", self.0);
        request += &format!("Content-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes())?;
        Ok(stream)
    }

    /// `headers` are lines such as `Accept: text/plain`.
    pub fn send(&self, method: &str, path: &str, headers: &[&str], body: &str) -> Reply {
        let stream = self.begin(method, path, headers, body);
        stream.map(Reply::read).unwrap_or_default()
    }

    pub fn get(&self, path: &str) -> Reply {
        self.send("GET", path, &[], "")
    }

    pub fn post(&self, path: &str, body: &Value) -> Reply {
        self.send("POST", path, &[], &body.to_string())
    }

    pub fn put(&self, path: &str, body: &Value) -> Reply {
        self.send("PUT", path, &[], &body.to_string())
    }

    pub fn delete(&self, path: &str) -> Reply {
        self.send("DELETE", path, &[], "")
    }

    /// Waits until the JSON at `path` satisfies `holds`, and returns it.
    pub fn until(&self, path: &str, what: &str, mut holds: impl FnMut(&Value) -> bool) -> Value {
        /// Shows the last answer if the wait fails.
        struct Last(Reply);
        impl Drop for Last {
            fn drop(&mut self) {
                if std::thread::panicking() {
                    eprintln!("the last answer: {} {}", self.0.status, self.0.body);
                }
            }
        }
        let mut last = Last(Reply::default());
        until(what, || {
            last.0 = self.get(path);
            let found = (last.0.status == 200).then(|| last.0.json());
            let found = found.filter(|json| holds(json));
            if found.is_none() {
                std::thread::sleep(std::time::Duration::from_millis(40));
            }
            found
        })
    }

    /// Runs `curl ARGUMENTS host:port/PATH`.
    pub fn curl(&self, arguments: &[&str], path: &str) -> Reply {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--include", "--noproxy", "*"]);
        curl.args(arguments).arg(format!("{}{path}", self.0));
        Reply::read(&curl.stdin(Stdio::null()).output().unwrap().stdout[..])
    }
}

/// Whether curl is installed. If not, prints a message.
pub fn has_curl() -> bool {
    let found = Command::new("curl").arg("--version").output().is_ok();
    if !found {
        println!("skipped: curl is not installed");
    }
    found
}

/// A Python that can import `module`, from `TEPUI_ACCEPT_VENV` or from `accept-venv` in the build's
/// target folder, as `.ci/run` creates it. If there is none, prints a message.
pub fn python_with(module: &str) -> Option<Command> {
    let target = Path::new(env!("CARGO_BIN_EXE_tepui")).ancestors().nth(2)?;
    let named = std::env::var_os("TEPUI_ACCEPT_VENV").map(PathBuf::from);
    let python = named
        .unwrap_or(target.join("accept-venv"))
        .join("bin/python");
    let import = format!("import {module}");
    let imported = Command::new(&python).args(["-c", &import]).output();
    if imported.is_ok_and(|output| output.status.success()) {
        let mut command = Command::new(python);
        command.env("no_proxy", "*").stdin(Stdio::null());
        return Some(command);
    }
    println!("skipped: {} cannot {import}", python.display());
    None
}
