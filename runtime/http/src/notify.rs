//! Posts a message for people to a webhook, to Slack or to ntfy.

use crate::{Http, Proxies, Request, Response, Timeouts, Url, connector, encoded};
use axum::http::{HeaderMap, HeaderValue, Method, header};
use serde_json::{Value, json};
use std::fmt;

/// A longer answer to a ping is not examined.
const PING_ANSWER_BYTES_MAX: usize = 64;

/// Why a message cannot be sent. It never contains the URL's path or login.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// The form that a receiver expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// [`Note::fields`].
    Json,
    /// An incoming webhook of Slack or Mattermost, which takes `{"text": ..}`.
    Chat,
    /// A topic of ntfy, which takes plain text.
    Ntfy,
}

/// A message in all forms.
#[derive(Clone, Debug)]
pub struct Note {
    /// One line.
    pub subject: String,
    /// Plain text.
    pub text: String,
    /// Whether a phone should interrupt its owner.
    pub is_urgent: bool,
    /// The message for programs.
    pub fields: Value,
}

/// A URL to which messages are posted.
#[derive(Clone)]
pub struct Receiver {
    format: Format,
    url: Url,
    headers: HeaderMap,
}

/// Hides the URL, because the URL of a webhook is a secret.
impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Receiver").field(&self.format).finish()
    }
}

/// A client for receivers, which uses the host's CAs and proxies.
///
/// # Errors
/// If the CAs cannot be read.
pub fn client(timeouts: Timeouts) -> Result<Http, Error> {
    let tls = connector(None).map_err(|error| Error(error.to_string()))?;
    Ok(Http::new(tls, timeouts, Proxies::of_environment()))
}

/// Keeps a task's output from becoming a disguised link, or a mention of a user or a channel.
fn for_chat(text: &str) -> String {
    let text = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        // Mattermost reads Markdown: `[text](URL)`, and `[text]: URL` on a line of its own.
        .replace("](", "]\u{200b}(")
        .replace("]:", "]\u{200b}:");
    // Mattermost needs no brackets for a mention, and ignores its case.
    let mut parts = text.split('@');
    let mut safe = String::from(parts.next().unwrap_or_default());
    for part in parts {
        let starts_with = |name: &str| {
            let start = part.get(..name.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(name))
        };
        // Within a word, as in an email address or before an image's digest, it names no user.
        let starts_word = !safe.ends_with(|c: char| c.is_ascii_alphanumeric());
        let is_mention = starts_word || ["channel", "all", "here"].into_iter().any(starts_with);
        safe += if is_mention { "@\u{200b}" } else { "@" };
        safe += part;
    }
    safe
}

impl Receiver {
    /// If the URL contains `user:password@`, that login is sent in the `Authorization` header.
    ///
    /// # Errors
    /// If `url` is not an HTTP or HTTPS URL.
    pub fn new(format: Format, url: &str) -> Result<Receiver, Error> {
        let (url, login) = Url::with_login(url).map_err(|error| Error(error.to_string()))?;
        let headers = HeaderMap::from_iter(login.map(|login| (header::AUTHORIZATION, login)));
        Ok(Receiver {
            format,
            url,
            headers,
        })
    }

    /// The host and the port, which are no secret.
    #[must_use]
    pub fn host(&self) -> String {
        self.url.authority()
    }

    /// Makes one attempt to deliver `note`.
    ///
    /// # Errors
    /// Why it has failed, without the URL's path.
    pub async fn send(&self, http: &Http, note: &Note) -> Result<(), Error> {
        let mut url = self.url.clone();
        let (kind, body) = match self.format {
            Format::Json => ("application/json", note.fields.to_string()),
            Format::Chat => {
                let text = for_chat(&format!("{}\n{}", note.subject, note.text));
                ("application/json", json!({ "text": text }).to_string())
            }
            Format::Ntfy => {
                // Unlike a header, a parameter can have any character.
                let separator = if url.target.contains('?') { '&' } else { '?' };
                let priority = if note.is_urgent { "high" } else { "default" };
                let title = encoded(&note.subject);
                url.target += &format!("{separator}title={title}&priority={priority}");
                ("text/plain; charset=utf-8", note.text.clone())
            }
        };
        let mut headers = self.headers.clone();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        let request = Request {
            method: Method::POST,
            headers,
            body: body.into(),
        };
        deliver(http, &url, request).await.map(drop)
    }

    /// Sends a `GET` request, as services expect that watch for signs of life.
    ///
    /// # Errors
    /// As for [`Receiver::send`].
    pub async fn ping(&self, http: &Http) -> Result<(), Error> {
        let mut answer = deliver(http, &self.url, Request::get(self.headers.clone())).await?;
        // Healthchecks answers with the status 200 for a check that does not exist.
        match answer.read(PING_ANSWER_BYTES_MAX).await {
            Ok(body) if body.starts_with(b"OK (not found)") => {
                Err(Error(String::from("the receiver does not know this check")))
            }
            _ => Ok(()),
        }
    }
}

async fn deliver(http: &Http, url: &Url, request: Request) -> Result<Response, Error> {
    match http.send(url, request).await {
        Ok(answer) if answer.status.is_success() => Ok(answer),
        Ok(answer) => Err(Error(format!("the receiver returned {}", answer.status))),
        Err(failure) => Err(Error(failure.reason)),
    }
}

#[test]
fn the_output_of_a_task_stays_text_in_a_chat() {
    let text = for_chat("<!channel> <http://a|b> & @Here");
    assert_eq!(
        text,
        "&lt;!channel&gt; &lt;http://a|b&gt; &amp; @\u{200b}Here"
    );
    assert_eq!(
        for_chat("[click](http://a) @ana\n[b]: http://b db@sha256"),
        "[click]\u{200b}(http://a) @\u{200b}ana\n[b]\u{200b}: http://b db@sha256"
    );
}
