//! One run of a command: the cluster that it connects to, and where its output goes.

use crate::contexts::Target;
use crate::credentials;
use crate::earlier_release;
use crate::failure::{Failure, code};
use crate::text::{cut, plain};
use crate::world::{Environment, Reply, Request};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt::Arguments;
use std::io::Read;
use std::time::Duration;
use tepui_api::error::{ErrorBody, ErrorCode};
use tepui_api::time::Moment;

pub use tepui_api::encoded;

/// The path prefix of the API.
pub const API: &str = "/tepui/v1/";

/// The default request timeout.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum length that is shown of an error response that is not in the API's error format.
const SHOWN: usize = 600;

/// The maximum length of untrusted text within a sentence on a terminal, in columns.
const TEXT_MAX: usize = 400;

#[derive(Debug)]
pub struct Session<'a, 'w> {
    pub around: &'a mut Environment<'w>,
    pub target: Target,
    /// The timeout for requests other than streams.
    pub timeout: Duration,
}

impl Session<'_, '_> {
    pub fn now(&self) -> Moment {
        self.around.world.now()
    }

    /// Writes a line of output.
    pub fn say(&mut self, text: Arguments<'_>) -> Result<(), Failure> {
        Ok(writeln!(self.around.out, "{text}")?)
    }

    /// Writes a line to standard error, so that scripts do not read it as output.
    pub fn hint(&mut self, text: Arguments<'_>) {
        // The command still does its work if standard error is closed.
        let _ = writeln!(self.around.errors, "{text}");
    }

    /// Escapes untrusted text from a task or framework. On a terminal, also shortens it so that it
    /// cannot hide what follows.
    pub fn shown(&self, text: &str) -> String {
        let longest = self.around.screen.map_or(usize::MAX, |_| TEXT_MAX);
        plain(&cut(text, longest)).into_owned()
    }

    /// Sends a request and returns the response, even if its status is an error.
    pub fn send(&mut self, request: &Request<'_>) -> Result<Reply, Failure> {
        Ok(self.around.world.send(&self.target.masters, request)?)
    }

    /// Sends a request and returns the response body. Fails if the status is an error.
    pub fn open(&mut self, request: &Request<'_>) -> Result<Box<dyn Read>, Failure> {
        let mut reply = self.send(request)?;
        if (200..300).contains(&reply.status) {
            return Ok(reply.body);
        }
        let mut body = Vec::new();
        // Ignore read errors, so that a broken connection does not hide the status.
        let _ = reply.body.by_ref().take(1 << 20).read_to_end(&mut body);
        Err(refused(reply.status, &body, &self.target.masters))
    }

    pub fn read(&mut self, path: &str, body: Option<&str>) -> Result<Vec<u8>, Failure> {
        let timeout = Some(self.timeout);
        let mut body = self.open(&Request::new(path, body, timeout))?;
        let mut bytes = Vec::new();
        match body.read_to_end(&mut bytes) {
            Ok(_) => Ok(bytes),
            Err(error) => Err(self.broken(&error)),
        }
    }

    /// Builds the error to report when a master's response was cut off before its end.
    pub fn broken(&self, error: &std::io::Error) -> Failure {
        let masters = &self.target.masters;
        Failure::new(
            code::NO_MASTER,
            format!("the response from {masters} was cut off: {error}"),
        )
    }

    /// Reads an API path and returns the raw body.
    pub fn get(&mut self, path: &str) -> Result<Vec<u8>, Failure> {
        let body = self.read(&format!("{API}{path}"), None);
        let first = path.split(['/', '?']).next();
        if let Some(list) = ["apps", "jobs"]
            .into_iter()
            .find(|list| first == Some(list))
        {
            let unanswered = &mut self.around.unanswered;
            match &body {
                Err(failure) if [code::FAILED, code::NO_MASTER].contains(&failure.code) => {
                    *unanswered = Some((list, failure.clone()));
                }
                _ => drop(unanswered.take_if(|(earlier, _)| *earlier == list)),
            }
        }
        body
    }

    /// Sends a GET request for an API path, and parses the JSON response.
    pub fn view<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Failure> {
        let body = self.get(path)?;
        self.parsed(&body)
    }

    /// Sends JSON to a path of the API.
    pub fn post<T: DeserializeOwned>(&mut self, path: &str, json: &str) -> Result<T, Failure> {
        let body = self.read(&format!("{API}{path}"), Some(json))?;
        self.parsed(&body)
    }

    /// Sends a request to any path on the leader: a GET, or a POST of `body` as JSON. An empty
    /// response is parsed as `null`.
    pub fn call<T: DeserializeOwned>(
        &mut self,
        path: &str,
        body: Option<&impl Serialize>,
    ) -> Result<T, Failure> {
        let json = body.map(|body| serde_json::to_string(body).expect("keys are strings"));
        let answer = self.read(path, json.as_deref())?;
        self.parsed(if answer.is_empty() { b"null" } else { &answer })
    }

    pub fn parsed<'b, T: Deserialize<'b>>(&self, body: &'b [u8]) -> Result<T, Failure> {
        serde_json::from_slice(body).map_err(|error| {
            let masters = &self.target.masters;
            let text = format!(
                "{masters} sent a response that this version of tepui cannot read: {error}"
            );
            Failure::new(code::FAILED, text)
        })
    }
}

pub fn refused(status: u16, body: &[u8], masters: &str) -> Failure {
    let code = match status {
        400 => code::USAGE,
        401 | 403 => code::REFUSED,
        404 => code::MISSING,
        503 => code::NO_MASTER,
        _ => code::FAILED,
    };
    let (cause, message) = match serde_json::from_slice::<ErrorBody>(body) {
        Ok(body) => {
            let cause = body.code_at(status);
            let next = body.next.unwrap_or_default();
            let message = match earlier_release::explain(masters, cause, &body.error) {
                Some(message) => message,
                // Omit advice about forms, which is meant for browser users.
                None if status == 400 || next.is_empty() => plain(&body.error).into_owned(),
                None => format!("{} {}", plain(&body.error), plain(&next)),
            };
            (cause, message)
        }
        Err(_) => {
            let text = String::from_utf8_lossy(&body[..body.len().min(SHOWN)]);
            let text = plain(text.trim()).into_owned();
            let cause = ErrorCode::of_message(status, &text);
            let explained = match cause {
                ErrorCode::Unsupported => earlier_release::explain(masters, cause, &text),
                _ => credentials::refusal(masters, status, body).map(|refused| refused.message),
            };
            let returned = || format!("{masters} returned {status}: {text}");
            (cause, explained.unwrap_or_else(returned))
        }
    };
    Failure {
        message,
        code,
        cause: Some(cause),
    }
}
