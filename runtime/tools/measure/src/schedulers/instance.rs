//! An instance of a scheduler as a process, and a client of its API. These functions have no
//! timeouts, because the whole measurement has one.

use crate::cluster::own_binary;
use crate::observer::Observer;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::{Request, StatusCode};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tepui_harness::ports::free_ports;
use tepui_process::http::client;
use tokio::time::sleep;

/// The pause between two requests while the benchmark polls the scheduler for a change.
const POLL: Duration = Duration::from_millis(5);

/// A running scheduler process and a client for its API. The process is killed when this value is
/// dropped.
pub struct Instance {
    pub api: Api,
    process: Child,
}

impl Drop for Instance {
    fn drop(&mut self) {
        // Ignore errors: the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Instance {
    /// Starts `tepui service` or `tepui cron`, and waits until it reports a leader.
    pub(crate) async fn start(command: &str, masters: &str) -> Result<Instance, String> {
        let port = free_ports(1).map_err(|error| error.to_string())?[0];
        let identity = crate::secure::hosts().map(|hosts| hosts.security_dir(0));
        let process = Command::new(own_binary())
            .args([command, "--logging_level=ERROR", "--end_with_parent"])
            .arg(format!("--master={masters}"))
            .arg(format!("--http_port={port}"))
            .args(identity.map(|directory| format!("--security_dir={}", directory.display())))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn();
        let mut instance = Instance {
            api: Api(format!("127.0.0.1:{port}")),
            process: process.map_err(|error| error.to_string())?,
        };
        while instance.api.get("/leader").await.is_err() {
            if let Ok(Some(status)) = instance.process.try_wait() {
                return Err(format!("tepui {command} exited: {status}"));
            }
            sleep(POLL).await;
        }
        Ok(instance)
    }

    /// Sends `signal` to the scheduler's process, and returns the time at which it was sent.
    pub(crate) fn signal(&self, signal: Signal) -> Result<Instant, String> {
        let pid = self.process.id().cast_signed();
        let at = Instant::now();
        kill(Pid::from_raw(pid), signal).map_err(|error| error.to_string())?;
        Ok(at)
    }
}

/// Removes the leader from `instances`, and returns it.
pub async fn take_leader(instances: &mut Vec<Instance>) -> Instance {
    loop {
        for index in 0..instances.len() {
            if instances[index].api.get("/v2/leader/self").await.is_ok() {
                return instances.remove(index);
            }
        }
        sleep(POLL).await;
    }
}

/// The address of a scheduler's REST API, as `host:port`.
#[derive(Clone)]
pub struct Api(pub String);

impl Api {
    /// Sends an HTTP request to the scheduler's API, and returns the status and body of the
    /// response.
    async fn exchange(
        &self,
        method: &str,
        path: &str,
        body: String,
    ) -> Result<(StatusCode, Bytes), String> {
        let request = Request::builder().method(method).uri(path);
        let request = request
            .header("Host", &self.0)
            .header("Connection", "close")
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| error.to_string())?;
        let (head, body) = client::Expect::Scheduler
            .send(&self.0, request)
            .await
            .map_err(|error| error.to_string())?
            .into_parts();
        let body = body.collect().await.map_err(|error| error.to_string())?;
        Ok((head.status, body.to_bytes()))
    }

    /// Sends a request with a JSON body, and discards the response body. Fails unless the
    /// response's status indicates success.
    pub(crate) async fn send(&self, method: &str, path: &str, body: &Value) -> Result<(), String> {
        let answer = self.exchange(method, path, body.to_string()).await?;
        successful(path, answer).map(drop)
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Bytes, String> {
        successful(path, self.exchange("GET", path, String::new()).await?)
    }

    /// Sends a PUT request, and repeats it as long as the scheduler returns 503 because no leader
    /// is available.
    pub(crate) async fn put_until_stored(&self, path: &str, body: &Value) -> Result<(), String> {
        loop {
            match self.exchange("PUT", path, body.to_string()).await? {
                (StatusCode::SERVICE_UNAVAILABLE, _) => sleep(POLL).await,
                answer => return successful(path, answer).map(drop),
            }
        }
    }

    /// Polls `path` until the predicate `holds` returns true for the JSON in the response.
    pub(crate) async fn until(
        &self,
        path: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> Result<(), String> {
        let mut observer = Observer::of(&self.0);
        loop {
            let start = Instant::now();
            if holds(&observer.get(path).await?) {
                return Ok(());
            }
            // Poll less often when requests are slow, so that polling does not distort the result.
            sleep(POLL.max(start.elapsed() * 2)).await;
        }
    }

    /// Waits until no deployment runs.
    pub(crate) async fn until_deployed(&self) -> Result<(), String> {
        let is_done =
            |all: &Value| all["gauges"]["marathon.deployments.active.gauge"]["value"] == 0;
        self.until("/metrics", is_done).await
    }
}

fn successful(path: &str, (status, body): (StatusCode, Bytes)) -> Result<Bytes, String> {
    if status.is_success() {
        return Ok(body);
    }
    let text = tepui_http::excerpt(&String::from_utf8_lossy(&body));
    Err(format!("{path} returned {status}: {text}"))
}
