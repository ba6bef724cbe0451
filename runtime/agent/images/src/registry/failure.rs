use crate::error::Error;
use std::time::Duration;
use tepui_http::Url;

/// Why a request failed, and whether it should be repeated.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    pub(crate) temporary: bool,
    /// How long to wait before retrying, from the response's `Retry-After` header, if it has one.
    pub(crate) delay: Option<Duration>,
}

impl Failure {
    pub(crate) fn permanent(url: &Url, reason: &(impl ToString + ?Sized)) -> Failure {
        tepui_http::Failure::permanent(url, reason).into()
    }
}

impl From<tepui_http::Failure> for Failure {
    fn from(failure: tepui_http::Failure) -> Failure {
        Failure {
            error: Error::Registry {
                registry: failure.server,
                reason: failure.reason,
            },
            temporary: failure.temporary,
            delay: failure.delay,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure {
            error,
            temporary: false,
            delay: None,
        }
    }
}
