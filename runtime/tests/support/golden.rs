//! Answers and streams that were captured from a real Mesos.
//!
//! They are not part of the repository. They are searched for in the directory `TEPUI_SHARED`, and
//! beside the workspace. A test that does not find them is skipped.

use serde_json::Value;
use std::fs;
use std::path::PathBuf;

/// The directory of requests and responses that were captured from a real Mesos cluster.
pub struct Golden {
    directory: PathBuf,
}

/// A captured request, and its response.
#[derive(Debug)]
pub struct Exchange {
    /// The method, such as `POST`.
    pub method: String,
    /// The path, with its query.
    pub path: String,
    /// The request's headers.
    pub headers: Vec<(String, String)>,
    /// The request's body.
    pub body: Option<String>,
    /// The answer's status.
    pub status: u16,
    /// The answer's body, where it is text.
    pub text: Option<String>,
}

impl Exchange {
    /// The value of a header of the request.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self
            .headers
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }
}

impl Golden {
    /// Finds the directory with the messages that were captured from Mesos. Returns `None` if it is
    /// missing, in which case the test is skipped.
    pub fn find() -> Option<Golden> {
        tepui_needs::shared("golden").map(|directory| Golden { directory })
    }

    /// The names of all exchanges that start with `prefix`, sorted.
    pub fn exchanges(&self, prefix: &str) -> Vec<String> {
        self.names(prefix, ".meta.json")
    }

    /// The sorted names of all captured JSON bodies whose names start with `prefix`.
    pub fn bodies(&self, prefix: &str) -> Vec<String> {
        let mut names = self.names(prefix, ".json");
        names.retain(|name| !name.ends_with(".meta"));
        names
    }

    fn names(&self, prefix: &str, suffix: &str) -> Vec<String> {
        let entries = fs::read_dir(&self.directory).unwrap();
        let mut names: Vec<String> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .filter(|name| name.starts_with(prefix))
            .filter_map(|name| name.strip_suffix(suffix).map(str::to_owned))
            .collect();
        names.sort();
        names
    }

    /// A file's bytes.
    pub fn bytes(&self, file: &str) -> Vec<u8> {
        fs::read(self.directory.join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
    }

    /// Reads and parses the captured JSON body in the file `<name>.json`.
    pub fn json(&self, name: &str) -> Value {
        let bytes = self.bytes(&format!("{name}.json"));
        serde_json::from_slice(&bytes).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Loads the captured HTTP request called `name`, together with its captured response.
    pub fn exchange(&self, name: &str) -> Exchange {
        let meta = self.json(&format!("{name}.meta"));
        let request = &meta["request"];
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let headers = request["headers"].as_object().into_iter().flatten();
        Exchange {
            method: text(&request["method"]).unwrap_or_default(),
            path: text(&request["path"]).unwrap_or_default(),
            headers: headers
                .map(|(name, value)| (name.clone(), text(value).unwrap_or_default()))
                .collect(),
            body: text(&request["body"]),
            status: meta["status"].as_u64().unwrap_or(0) as u16,
            text: text(&meta["body_text"]),
        }
    }

    /// The records of a captured stream, without the headers and the framing of chunks and records.
    /// If the last record is incomplete, it is left out.
    pub fn records(&self, file: &str) -> Vec<Vec<u8>> {
        let bytes = self.bytes(file);
        let end = bytes.windows(4).position(|four| four == b"\r\n\r\n");
        let mut rest = &bytes[end.expect("headers") + 4..];
        let mut stream = Vec::new();
        while let Some((length, behind)) = line(rest, b"\r\n") {
            let length = usize::from_str_radix(length.trim(), 16).unwrap();
            let Some(chunk) = behind.get(..length) else {
                break;
            };
            stream.extend_from_slice(chunk);
            rest = behind.get(length + 2..).unwrap_or_default();
        }
        let mut rest = stream.as_slice();
        let mut records = Vec::new();
        while let Some((length, behind)) = line(rest, b"\n") {
            let Some(record) = behind.get(..length.parse().unwrap()) else {
                break;
            };
            records.push(record.to_vec());
            rest = &behind[record.len()..];
        }
        records
    }
}

/// The first line, and what follows it.
fn line<'a>(bytes: &'a [u8], end: &[u8]) -> Option<(&'a str, &'a [u8])> {
    let at = bytes.windows(end.len()).position(|window| window == end)?;
    let line = std::str::from_utf8(&bytes[..at]).unwrap();
    Some((line, &bytes[at + end.len()..]))
}
