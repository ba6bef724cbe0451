//! Basic authentication with one user name and password.

use crate::instance::Refuse;
use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};
use std::fmt;
use std::str::FromStr;
use tepui_network::POLL_PATH;
use tepui_process::access::Caller;

/// The value of `--http_credentials`. Only its hash is kept.
#[derive(Clone)]
pub struct Credentials(ring::digest::Digest);

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials")
    }
}

impl FromStr for Credentials {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Credentials, &'static str> {
        match text.split_once(':') {
            Some((user, password)) if !user.is_empty() && !password.is_empty() => {
                Ok(Credentials(digest(&SHA256, text.as_bytes())))
            }
            _ => Err("expected USER:PASSWORD, and neither may be empty"),
        }
    }
}

impl Credentials {
    /// Makes `router` return 401 for requests without these credentials, except for the polls of
    /// agents.
    pub fn require(self, router: Router, refuse: Refuse) -> Router {
        router.layer(from_fn(move |request: Request, next: Next| {
            // In a secure cluster, principals replace this password.
            let caller = request.extensions().get::<Caller>();
            let is_known =
                caller.is_some_and(|caller| !caller.is_open()) || self.are_in(request.headers());
            // Agents do not have the password, and an insecure cluster lets any agent join.
            let is_poll = request.uri().path() == POLL_PATH;
            async move {
                if is_known || is_poll {
                    return next.run(request).await;
                }
                let why = "Send the user name and password of --http_credentials.";
                let mut answer = refuse(StatusCode::UNAUTHORIZED, why);
                let scheme = HeaderValue::from_static("Basic realm=\"Mesosphere\"");
                let headers = answer.headers_mut();
                headers.insert(header::WWW_AUTHENTICATE, scheme);
                answer
            }
        }))
    }

    fn are_in(&self, headers: &HeaderMap) -> bool {
        let sent = headers
            .get(header::AUTHORIZATION)
            .and_then(|value| value.to_str().ok()?.split_once(' '))
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))
            .and_then(|(_, encoded)| STANDARD.decode(encoded.trim()).ok());
        // Compare hashes, so that the timing reveals nothing about the password.
        sent.is_some_and(|sent| digest(&SHA256, &sent).as_ref() == self.0.as_ref())
    }
}
