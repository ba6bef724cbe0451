//! Why an account or a certificate cannot be obtained, with the cause and the fix.

use crate::instance::Unavailable;
use instant_acme::Problem;
use std::fmt;
use std::time::Duration;
use tepui_http::{Failure, excerpt};

const PROBLEM_PREFIX: &str = "urn:ietf:params:acme:error:";

/// The link that unpauses an account at Let's Encrypt contains a signed token.
const LINK_BYTES_MAX: usize = 500;

/// The messages start in lower case, because they follow what has failed. None contains a key.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Refused(Refusal),
    #[error(
        "cannot reach the CA at {0}. Check the directory's URL, and that the masters' hosts can \
         reach it, with https_proxy if they need a proxy"
    )]
    Unreachable(Failure),
    #[error("the CA's response is not valid ACME: {0}. Check the directory's URL")]
    Protocol(String),
    #[error("the CA did not finish within {0} seconds. Check the CA's status page")]
    Timeout(u64),
    /// Has the URL of the terms.
    #[error("the CA requires agreement to its terms. Read {0} and then add --agree-to-terms")]
    NoAgreement(String),
    /// The message is complete.
    #[error("{0}")]
    Invalid(String),
    #[error(
        "this instance of `tepui service` may not use the ACME account's secret, because it was \
         started with a token. Run all instances on masters' hosts, as `tepui init` and `tepui \
         join` do"
    )]
    NotOnMaster,
    #[error("cannot {action} at the masters: {why}")]
    Secrets {
        action: String,
        why: String,
        is_temporary: bool,
    },
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Rejected(#[from] tepui_services::Error),
}

/// An error that the CA has reported, in a response or inside a challenge.
#[derive(Debug, Default)]
pub struct Refusal {
    pub status: Option<u16>,
    /// The problem's type without its namespace, such as `rateLimited`. Empty if there is none.
    pub kind: String,
    pub detail: String,
    /// A page with instructions for the operator.
    pub instance: Option<String>,
    pub retry_after: Option<Duration>,
    /// Whether the problem concerns the validation of the domain instead of a request.
    pub is_of_challenge: bool,
}

/// Shortens a CA's explanation, but keeps the link that it ends with.
fn shortened_detail(detail: &str) -> String {
    let is_link = |word: &&str| {
        word.starts_with("https://")
            && word.len() <= LINK_BYTES_MAX
            && word.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let last_word = detail.split_whitespace().next_back();
    let Some(link) = last_word.filter(is_link) else {
        return excerpt(detail);
    };
    let before = &detail[..detail.trim_end().len() - link.len()];
    // The last space keeps punctuation out of the link.
    format!("{} {link} ", excerpt(before.trim_end()))
}

impl Refusal {
    pub fn of(problem: &Problem) -> Refusal {
        // An order has one domain, so its subproblem is the more specific cause.
        let (kind, detail) = match problem.subproblems.first() {
            Some(part) => (&part.r#type, &part.detail),
            None => (&problem.r#type, &problem.detail),
        };
        let kind = kind.as_deref().unwrap_or_default();
        Refusal {
            status: problem.status,
            kind: excerpt(kind.strip_prefix(PROBLEM_PREFIX).unwrap_or(kind)),
            detail: shortened_detail(detail.as_deref().unwrap_or_default()),
            ..Refusal::default()
        }
    }

    pub fn is_bad_nonce(&self) -> bool {
        self.kind == "badNonce"
    }

    pub fn is_rate_limit(&self) -> bool {
        self.kind == "rateLimited" || self.status == Some(429)
    }

    fn is_server_error(&self) -> bool {
        !self.is_of_challenge && self.status.is_some_and(|status| status >= 500)
    }

    /// Whether the CA has deleted or deactivated the account, if the request concerned only that.
    pub fn is_account_gone(&self) -> bool {
        !self.is_of_challenge && matches!(&*self.kind, "accountDoesNotExist" | "unauthorized")
    }

    /// The cause, and the fix.
    fn explanation(&self) -> (&'static str, &'static str) {
        match &*self.kind {
            _ if self.is_rate_limit() && self.detail.contains("unpause") => (
                "the CA has paused the cluster's account for this domain",
                "Fix the cause of the failed orders, open the link, and run `tepui acme retry`",
            ),
            _ if self.is_rate_limit() => (
                "the CA's rate limit is reached",
                "Wait for the next attempt, because earlier ones fail too",
            ),
            _ if self.is_account_gone() => (
                "the CA does not accept the cluster's account",
                "Run `tepui acme enable --agree-to-terms` to create a new one",
            ),
            "rejectedIdentifier" | "unsupportedIdentifier" => (
                "the CA does not issue certificates for this domain",
                "Correct the domain, or set `tls` to `none` or to a secret with a certificate",
            ),
            "caa" => (
                "a CAA record of the domain forbids this CA",
                "Add the CA to the CAA records of the domain or its parent, or remove them",
            ),
            "dns" => (
                "the CA cannot resolve the domain",
                "Check its A, AAAA and CAA records in the public DNS, and its DNSSEC signatures",
            ),
            "connection" | "tls" => (
                "the CA cannot connect to the domain",
                "Open port 80 of the load balancers to everyone, on every A and AAAA address: a CA \
                 connects from several networks",
            ),
            "unauthorized" | "incorrectResponse" => (
                "the CA got a wrong response to its challenge",
                "Point the domain's public A and AAAA records to this cluster's load balancers",
            ),
            "userActionRequired" => (
                "the CA requires an action, such as agreeing to changed terms",
                "Follow its instructions, and then run `tepui acme retry` for each domain",
            ),
            "invalidContact" | "unsupportedContact" => (
                "the CA rejects the email address",
                "Give another one with --email",
            ),
            "externalAccountRequired" => (
                "the CA requires an external account binding, which Tepui does not support",
                "Choose another CA with --directory",
            ),
            "badNonce" => (
                "the CA keeps rejecting its own nonces",
                "Check that all requests to the CA leave from one IP address",
            ),
            _ if self.is_server_error() => ("the CA has a failure", "Check the CA's status page"),
            _ => (
                "the CA refuses the request",
                "Check the directory's URL and the CA's documentation",
            ),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cause, fix) = self.explanation();
        match self.status {
            Some(status) if self.kind.is_empty() => write!(f, "{cause} (HTTP {status})")?,
            _ => write!(f, "{cause} ({}: {})", self.kind, self.detail)?,
        }
        if let Some(page) = &self.instance {
            write!(f, ". See {page}")?;
        }
        write!(f, ". {fix}")
    }
}

impl Error {
    /// How long the CA wants the client to wait.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Error::Refused(refusal) => refusal.retry_after,
            _ => None,
        }
    }

    /// Whether the same request may succeed in a moment.
    pub fn is_temporary(&self) -> bool {
        match self {
            Error::Refused(refusal) => refusal.is_bad_nonce() || refusal.is_server_error(),
            Error::Unreachable(failure) => failure.temporary,
            Error::Secrets { is_temporary, .. } => *is_temporary,
            Error::Timeout(_) | Error::Unavailable(_) => true,
            Error::Protocol(_)
            | Error::NoAgreement(_)
            | Error::Invalid(_)
            | Error::NotOnMaster
            | Error::Rejected(_) => false,
        }
    }

    pub fn protocol(why: impl fmt::Display) -> Error {
        Error::Protocol(excerpt(&why.to_string()))
    }
}

impl From<instant_acme::Error> for Error {
    fn from(error: instant_acme::Error) -> Error {
        match error {
            instant_acme::Error::Api(problem) => Error::Refused(Refusal::of(&problem)),
            // The HTTP client's errors pass through the crate in this variant.
            instant_acme::Error::Other(other) => match other.downcast::<Error>() {
                Ok(own) => *own,
                Err(other) => Error::protocol(other),
            },
            other => Error::protocol(other),
        }
    }
}
