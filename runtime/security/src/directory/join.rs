//! Requests that obtain an identity from the masters. They use their own TLS setup, because the
//! process may not have one yet.

use super::{Directory, DirectoryError, host_id, json};
use crate::api::{self, HostIdentity, Join, Joined};
use crate::bytes::hex;
use crate::certificates::{self, Authority, CertificateError, Key, Subject, key_digest};
use crate::seal::ClusterKey;
use crate::token::Token;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::{Request, Response, StatusCode, header};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::ErrorKind;
use std::time::{Duration, Instant};
use tepui_http::Link;
use tepui_http::secure::{Context, Expect, Name, Setup};

const ANSWER_BYTES_MAX: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(10);
const REDIRECTS_MAX: usize = 4;

/// How long a join waits for a leader, and the pause between its attempts.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
const JOIN_PAUSE: Duration = Duration::from_millis(200);

/// How long a host that has joined waits to learn whether the masters still accept it.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the masters have not granted a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Refused {
    /// A message for the user: why the request failed, and how to fix that.
    pub why: String,
    /// Whether the same request would fail again.
    pub is_final: bool,
}

/// Local errors are final: a retry would not help.
impl From<String> for Refused {
    fn from(why: String) -> Refused {
        let is_final = true;
        Refused { why, is_final }
    }
}

impl From<CertificateError> for Refused {
    fn from(error: CertificateError) -> Refused {
        error.to_string().into()
    }
}

impl From<DirectoryError> for Refused {
    fn from(error: DirectoryError) -> Refused {
        error.to_string().into()
    }
}

fn temporary(why: impl std::fmt::Display) -> Refused {
    let why = why.to_string();
    let is_final = false;
    Refused { why, is_final }
}

/// Returns the public part of `key` in hexadecimal, as requests to the masters carry it.
#[must_use]
pub fn public_key(key: &Key) -> String {
    hex(&key.public())
}

/// Posts `request` over TLS to the leader, which is found through any of `masters`.
pub async fn ask<T: DeserializeOwned>(
    setup: Setup,
    masters: &[String],
    path: &str,
    request: &impl Serialize,
    token: Option<&Token>,
) -> Result<T, Refused> {
    let context = Context::new(setup).map_err(CertificateError::from)?;
    let body = Bytes::from(json(request));
    let mut failure: Option<Refused> = None;
    for first in masters {
        let mut address = first.clone();
        let mut refused = temporary("the masters redirect in a loop");
        for _ in 0..REDIRECTS_MAX {
            let posted = post(&context, &address, path, body.clone(), token);
            let answer = tokio::time::timeout(TIMEOUT, posted).await;
            match answer.unwrap_or_else(|_| Err(temporary("it does not answer"))) {
                Ok(answer) if answer.status().is_success() => {
                    let read = serde_json::from_slice(answer.body());
                    return read.map_err(|_| format!("{address} sends an invalid answer").into());
                }
                Ok(answer) if answer.status().is_client_error() => {
                    let why = String::from_utf8_lossy(answer.body());
                    return Err(format!("{address} refuses: {}", why.trim()).into());
                }
                Ok(answer) => match leader(&answer) {
                    Some(leader) => {
                        address = leader;
                        continue;
                    }
                    None => refused = temporary(String::from_utf8_lossy(answer.body())),
                },
                Err(why) => refused = why,
            }
            break;
        }
        // Prefer a temporary failure to a final one: one master with a bad certificate must not
        // hide that the others are only busy.
        if failure.as_ref().is_none_or(|previous| previous.is_final) {
            refused.why = format!("cannot query {address}: {refused}");
            failure = Some(refused);
        }
    }
    Err(failure.unwrap_or_else(|| temporary("no master is known")))
}

/// Repeats a request for half a minute, unless the refusal is final.
pub async fn with_retries<T, F>(ask: impl Fn() -> F) -> Result<T, Refused>
where
    F: Future<Output = Result<T, Refused>>,
{
    let started = Instant::now();
    loop {
        match ask().await {
            Err(why) if !why.is_final && started.elapsed() < JOIN_TIMEOUT => {}
            answer => return answer,
        }
        tokio::time::sleep(JOIN_PAUSE).await;
    }
}

fn leader(answer: &Response<Bytes>) -> Option<String> {
    let location = answer.headers().get(header::LOCATION)?.to_str().ok()?;
    let address = location.split_once("//")?.1.split('/').next()?;
    (answer.status() == StatusCode::TEMPORARY_REDIRECT).then(|| address.to_owned())
}

async fn post(
    context: &Context,
    address: &str,
    path: &str,
    body: Bytes,
    token: Option<&Token>,
) -> Result<Response<Bytes>, Refused> {
    let wire = context.connect(address, &Expect::Master).await;
    let wire = wire.map_err(|error| Refused {
        is_final: error.kind() == ErrorKind::PermissionDenied,
        why: error.to_string(),
    })?;
    let mut request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
    if let Some(token) = token {
        request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.reveal()));
    }
    let request = request.body(Full::new(body)).map_err(temporary)?;
    let link = Link::over(wire, address).await.map_err(temporary)?;
    let (head, body) = link.send(request).await.map_err(temporary)?.into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
    Ok(Response::from_parts(
        head,
        body.map_err(temporary)?.to_bytes(),
    ))
}

/// Renews the identity of a host that has joined before, to find out whether the host was revoked.
/// If there is no leader, this returns the current identity `own`, because the host may be needed
/// to elect a leader.
pub async fn confirm(
    directory: &Directory,
    own: HostIdentity,
    masters: &[String],
) -> Result<HostIdentity, Refused> {
    let key = directory.key()?;
    let request = api::Renew {
        public_key: public_key(&key),
    };
    let asked = ask::<HostIdentity>(own.setup(&key)?, masters, api::RENEW, &request, None);
    match tokio::time::timeout(CONFIRM_TIMEOUT, asked).await {
        Ok(Ok(mut new)) => {
            // Never lower the mode: a master without a leader may respond from stale state.
            new.mode = new.mode.max(own.mode);
            directory.replace(Some(&own), &new)?;
            Ok(new)
        }
        Ok(Err(refused)) if refused.is_final => Err(format!(
            "{} is from an earlier join, so the token is not used, and {refused}",
            directory.path().display()
        )
        .into()),
        Ok(Err(_)) | Err(_) => Ok(own),
    }
}

/// Joins the cluster of `token`, as a master if it is a master's token. `address` is the
/// `HOST:PORT` of that master, and `names` are the host's IP addresses and DNS names. For a new
/// master, the caller must then add it to the cluster's members.
///
/// Repeating an interrupted call does not consume another use of the token. On a host that has
/// already joined, this only calls [`confirm`].
pub async fn join(
    directory: &Directory,
    masters: &[String],
    token: &Token,
    address: &str,
    names: &[String],
) -> Result<HostIdentity, Refused> {
    if let Some(identity) = directory.identity()? {
        return confirm(directory, identity, masters).await;
    }
    let key = directory.ensure_key()?;
    // The handshake only has to prove that this host has the key, so a throwaway CA signs the
    // certificate.
    let now = certificates::now();
    let public = key.public();
    let host = host_id(&key_digest(&public)).0;
    let subject = Subject {
        public_key: &public,
        name: &Name::Agent { host },
        hosts: &[],
    };
    let unsigned = Authority::new(now)?.issue(&subject, now, JOIN_TIMEOUT)?;
    let setup = Setup {
        pin: Some(token.pin),
        own: Some((vec![unsigned], key.to_der())),
        ..Setup::default()
    };
    let request = Join {
        token: Some(token.reveal()),
        public_key: public_key(&key),
        names: names.to_vec(),
        address: address.to_owned(),
    };

    let joined: Joined =
        with_retries(|| ask(setup.clone(), masters, api::JOIN, &request, None)).await?;
    let keys = joined.keys.keys.iter();
    for key in keys.filter_map(|text| ClusterKey::read(text)) {
        directory.add_cluster_key(&key)?;
    }
    // Store the identity unless another process on this host has already joined and stored one.
    // That process got the same result, so this is not an error.
    directory.replace(None, &joined.identity)?;
    Ok(joined.identity)
}
