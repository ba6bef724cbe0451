//! Compares the shape of our responses with responses captured from a real Mesos master and agent.
//!
//! A small cluster of real processes receives the captured requests in their original order. The
//! status, media type and error text must match. JSON must have the same keys, with values of the
//! same types. `differences` lists the known differences with their reasons, and each of them must
//! actually occur. These tests are skipped if the captures are missing.

mod agents;
mod differences;
mod masters;
mod pages;
mod shape;
mod streams;

use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::{http_json, until};
use differences::{Difference, Kind};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use tepui_testkit::http::Response;

/// A captured request, and the response to it.
struct Capture {
    name: String,
    request: Request,
    status: u16,
    content_type: Option<String>,
    allow: Option<String>,
    text: Option<String>,
    body: Option<Value>,
}

impl Capture {
    fn read(directory: &Path, name: &str) -> Option<Capture> {
        let text = fs::read_to_string(directory.join(format!("{name}.meta.json"))).ok()?;
        let meta: Value = serde_json::from_str(&text).unwrap();
        let asked = &meta["request"];
        let header = |name: &str| {
            let headers = meta["headers"].as_array()?.iter();
            let mut found = headers.filter(|pair| pair[0] == name);
            Some(found.next()?[1].as_str()?.to_owned())
        };
        let file = directory.join(format!("{name}.json"));
        let body = fs::read_to_string(file).ok();
        let headers = asked["headers"].as_object().into_iter().flatten();
        Some(Capture {
            name: name.to_owned(),
            request: Request {
                method: asked["method"].as_str()?.to_owned(),
                path: asked["path"].as_str()?.to_owned(),
                headers: headers
                    .map(|(name, value)| (name.clone(), value.as_str().unwrap().to_owned()))
                    .collect(),
                body: body_of(&asked["body"]),
            },
            status: u16::try_from(meta["status"].as_u64()?).ok()?,
            content_type: header("Content-Type"),
            allow: header("Allow"),
            text: meta["body_text"].as_str().map(str::to_owned),
            body: body.and_then(|body| serde_json::from_str(&body).ok()),
        })
    }
}

/// Returns the bytes of a captured body. The capture stores a body that is not text as a Python
/// bytes literal.
fn body_of(body: &Value) -> Vec<u8> {
    match body.as_str() {
        None => Vec::new(),
        Some("b'\\xff\\xff'") => vec![0xff, 0xff],
        Some(text) => text.as_bytes().to_vec(),
    }
}

/// An HTTP request whose method, path, headers and body are sent exactly as given.
#[derive(Clone)]
struct Request {
    method: String,
    path: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

fn ask(address: &str, request: &Request) -> Response {
    let headers: Vec<_> = request
        .headers
        .iter()
        .map(|(name, value)| (&**name, &**value))
        .collect();
    Exchange::begin(
        address,
        &request.method,
        &request.path,
        &headers,
        &request.body,
    )
    .finish()
}

/// Starts a master and an agent that are configured like the Mesos cluster whose responses were
/// captured. `flags` are additional flags for the master.
fn start(flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(1, None);
    let webui = cluster.path("webui");
    fs::create_dir(&webui).unwrap();
    fs::write(webui.join("index.html"), "<html></html>").unwrap();
    let webui = format!("--webui_dir={}", webui.display());
    let of_mesos = ["--offer_timeout=none", "--hold_timeout=none"];
    cluster.start_masters(&[&[webui.as_str(), "--cluster=peer"], &of_mesos, flags].concat());
    cluster.add_agent(&[
        "--resources=cpus:4;mem:4096;disk:10000;ports:[31000-32000]",
        "--attributes=rack:r1;zone:a",
    ]);
    cluster
}

/// The sandbox of the running task.
fn sandbox(cluster: &Cluster) -> String {
    until("the agent shows the task's sandbox", || {
        let state = http_json(cluster.agent(), "/state")?;
        let executor = &state["frameworks"][0]["executors"][0];
        Some(executor["directory"].as_str()?.to_owned())
    })
}

/// A captured path, with our task's sandbox in place of the captured one.
fn here(path: &str, sandbox: &str) -> String {
    let Some((before, after)) = path.split_once("path=") else {
        return path.to_owned();
    };
    let Some(at) = after.find("%2Fruns%2F") else {
        return path.to_owned();
    };
    // Keep the part of the path after the 36-character container id.
    let rest = &after[at + "%2Fruns%2F".len() + 36..];
    format!("{before}path={}{rest}", sandbox.replace('/', "%2F"))
}

/// The differences between a capture and our answer: the kind of each, and its place.
fn compare(capture: &Capture, ours: &Response) -> BTreeSet<(Kind, String)> {
    let mut found = BTreeSet::new();
    if ours.status != capture.status {
        let both = format!("{} is {} here", capture.status, ours.status);
        found.insert((Kind::Status, both));
        return found;
    }
    let theirs = capture.content_type.as_deref().unwrap_or_default();
    let our = ours.header("content-type").unwrap_or_default();
    if theirs != our && capture.request.method != "HEAD" {
        found.insert((Kind::ContentType, format!("'{theirs}' is '{our}' here")));
    }
    if capture.allow.as_deref() != ours.header("allow") {
        found.insert((
            Kind::Allow,
            format!("{:?} is {:?} here", capture.allow, ours.header("allow")),
        ));
    }
    if ours.status >= 400 && capture.request.method != "HEAD" {
        let theirs = capture.text.clone().unwrap_or_default();
        let our = String::from_utf8_lossy(&ours.body).into_owned();
        if theirs != our {
            found.insert((Kind::Reason, format!("'{theirs}' is '{our}' here")));
        }
    }
    if let Some(theirs) = &capture.body
        && capture.request.method != "HEAD"
    {
        match serde_json::from_slice::<Value>(&ours.body) {
            Err(_) => {
                found.insert((Kind::Type, "no JSON".to_owned()));
            }
            Ok(our) => found.extend(shape::differences(theirs, &our)),
        }
    }
    found
}

fn captures(directory: &Path) -> Vec<Capture> {
    let index = fs::read_to_string(directory.join("INDEX.http.json")).unwrap();
    let index: Vec<Value> = serde_json::from_str(&index).unwrap();
    let names = index.iter().map(|entry| entry[0].as_str().unwrap());
    // Skip the names that the index lists but that have no file in the directory.
    names
        .filter_map(|name| Capture::read(directory, name))
        .collect()
}

fn is_listed(
    listed: &[Difference],
    (name, kind, what): (&str, Kind, &str),
    used: &mut BTreeSet<usize>,
) -> bool {
    let fits = |pattern: &str, text: &str| match pattern.strip_suffix('*') {
        Some(prefix) => text.starts_with(prefix),
        None => pattern == text,
    };
    let mut found = false;
    for (at, difference) in listed.iter().enumerate() {
        let same = difference.kind == kind
            && difference
                .captures
                .iter()
                .any(|pattern| fits(pattern, name))
            && difference.what.iter().any(|pattern| fits(pattern, what));
        if same {
            assert!(!difference.why.is_empty(), "{difference:?} has no reason");
            used.insert(at);
            found = true;
        }
    }
    found
}

fn is_of_agent(name: &str) -> bool {
    name.starts_with("agent.") || name.starts_with("err.agent")
}
