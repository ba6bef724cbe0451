//! Why an account or a certificate cannot be obtained, with the cause and the fix.

use crate::AddressProblem;
use alloc::string::String;
use core::fmt;
use core::net::IpAddr;
use core::time::Duration;
use tepui_core::scheduler::replicated::Failure;

/// Why a call, an attempt or an enrollment has failed. The messages start in lower case, because
/// they follow what has failed. None contains a key.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The CA has reported a problem.
    #[error("{0}")]
    Refused(Refusal),
    /// The CA has not responded.
    #[error(
        "cannot reach the CA at {failure}. Check the directory's URL, and that the masters' hosts \
         can reach it, with https_proxy if they need a proxy"
    )]
    Unreachable {
        /// The server, and what has failed.
        failure: String,
        /// Whether the same request may succeed later.
        is_temporary: bool,
    },
    /// The CA's response is wrong in this way.
    #[error("the CA's response is not valid ACME: {0}. Check the directory's URL")]
    Protocol(String),
    /// A time limit of the client has passed. Drivers do not return this.
    #[error("the CA did not finish within {0} seconds. Check the CA's status page")]
    Timeout(u64),
    /// Has the URL of the terms.
    #[error("the CA requires agreement to its terms. Read {0} and then add --agree-to-terms")]
    NoAgreement(String),
    /// The message is complete.
    #[error("{0}")]
    Invalid(String),
    /// The self-check cannot resolve the domain, for this reason.
    #[error("it has no A or AAAA record ({0}). Add one with the public address of a load balancer")]
    NoRecord(String),
    /// The self-check has failed at one address.
    #[error("its {} record points to {address}, {problem}", record_type(*.address))]
    WrongRecord {
        /// The first wrong address.
        address: IpAddr,
        /// What is wrong with it.
        problem: AddressProblem,
    },
    /// The account's secret does not match the settings.
    #[error(
        "the secret tepui-acme/_account does not contain the key of the current ACME account. \
         Run `tepui acme enable --agree-to-terms` again"
    )]
    LostKey,
    /// The masters deny access to the secrets.
    #[error(
        "this instance of `tepui service` may not use the ACME account's secret, because it was \
         started with a token. Run all instances on masters' hosts, as `tepui init` and `tepui \
         join` do"
    )]
    NotOnMaster,
    /// A request for a secret has failed.
    #[error("cannot {action} at the masters: {why}")]
    Secrets {
        /// What was requested.
        action: String,
        /// What has failed.
        why: String,
        /// Whether the same request may succeed later.
        is_temporary: bool,
    },
    /// The scheduler has not answered.
    #[error(transparent)]
    Unavailable(Failure),
    /// The scheduler has rejected a change.
    #[error(transparent)]
    Rejected(#[from] tepui_apps::Error),
}

fn record_type(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "A" } else { "AAAA" }
}

/// An error that the CA has reported, in a response or inside a challenge.
#[derive(Debug, Default)]
pub struct Refusal {
    /// The HTTP status.
    pub status: Option<u16>,
    /// The problem's type without its namespace, such as `rateLimited`. Empty if there is none.
    pub kind: String,
    /// The CA's explanation.
    pub detail: String,
    /// A page with instructions for the operator.
    pub instance: Option<String>,
    /// The response's `Retry-After`.
    pub retry_after: Option<Duration>,
    /// Whether the problem concerns the validation of the domain instead of a request.
    pub is_of_challenge: bool,
}

impl Refusal {
    /// Whether the request may be repeated with the nonce from the response.
    #[must_use]
    pub fn is_bad_nonce(&self) -> bool {
        self.kind == "badNonce"
    }

    pub(crate) fn is_rate_limit(&self) -> bool {
        self.kind == "rateLimited" || self.status == Some(429)
    }

    fn is_server_error(&self) -> bool {
        !self.is_of_challenge && self.status.is_some_and(|status| status >= 500)
    }

    /// Whether the CA has deleted or deactivated the account, if the request concerned only that.
    pub(crate) fn is_account_gone(&self) -> bool {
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
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        match self {
            Error::Refused(refusal) => refusal.retry_after,
            _ => None,
        }
    }

    /// Whether the same request may succeed in a moment.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Error::Refused(refusal) => refusal.is_bad_nonce() || refusal.is_server_error(),
            Error::Unreachable { is_temporary, .. } | Error::Secrets { is_temporary, .. } => {
                *is_temporary
            }
            Error::Timeout(_) | Error::Unavailable(_) => true,
            Error::Protocol(_)
            | Error::NoAgreement(_)
            | Error::Invalid(_)
            | Error::NoRecord(_)
            | Error::WrongRecord { .. }
            | Error::LostKey
            | Error::NotOnMaster
            | Error::Rejected(_) => false,
        }
    }
}
