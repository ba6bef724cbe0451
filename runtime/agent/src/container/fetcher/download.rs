//! Downloads files over HTTP.

use super::programs::Files;
use super::{ATTEMPTS, FetchError, Observer};
use hyper::StatusCode;
use hyper::header::{
    ACCEPT, AUTHORIZATION, ETAG, HeaderMap, HeaderValue, IF_RANGE, LAST_MODIFIED, RANGE,
};
use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use tepui_http::{Failure, Http, Request, Response, Url};
use tokio::time::sleep;

/// The count of consecutive failures resets after a request that received at least this many bytes.
const PROGRESS_MIN: u64 = 1 << 20;

const REDIRECTS_MAX: usize = 20;

/// The URL of a file, and the login that was part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Address {
    url: Url,
    authorization: Option<HeaderValue>,
}

impl Address {
    pub(super) fn parse(text: &str) -> Result<Address, String> {
        let (url, authorization) = Url::with_login(text).map_err(|error| error.to_string())?;
        Ok(Address { url, authorization })
    }
}

/// A file that is not complete yet.
#[derive(Debug)]
pub(super) struct Partial {
    file: File,
    /// How many bytes were received.
    length: u64,
    total: Option<u64>,
    /// The validator, such as an ETag, that identifies this version of the file. Set only if the
    /// server can resume a download.
    version: Option<HeaderValue>,
}

/// Why a transfer ended early.
enum Interrupted {
    /// A server or network failure. The next request may succeed.
    Failure(Failure),
    Ended(FetchError),
}

impl From<Failure> for Interrupted {
    fn from(failure: Failure) -> Interrupted {
        Interrupted::Failure(failure)
    }
}

impl From<FetchError> for Interrupted {
    fn from(error: FetchError) -> Interrupted {
        Interrupted::Ended(error)
    }
}

// Takes the error by value, so that it can be passed to `map_err`.
#[allow(clippy::needless_pass_by_value)]
fn cannot_write(error: io::Error) -> FetchError {
    FetchError::Failed(format!("cannot write the file: {error}"))
}

impl Partial {
    /// Starts an empty download into `file`, which must be empty and open for reading and writing.
    pub(super) fn new(file: File) -> Partial {
        Partial {
            file,
            length: 0,
            total: None,
            version: None,
        }
    }

    /// The complete file, to be read from its start.
    pub(super) fn into_file(mut self) -> Result<File, String> {
        let rewound = self.file.seek(SeekFrom::Start(0));
        rewound.map_err(|error| error.to_string())?;
        Ok(self.file)
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    /// How many bytes the file has.
    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// The file as the stdout of an external download program, which appends to it.
    pub(super) fn as_output(&self) -> Result<Files, FetchError> {
        Ok(Files {
            output: Some(self.file.try_clone().map_err(cannot_write)?),
            ..Files::default()
        })
    }

    /// Updates the length after an external program has appended to the file.
    pub(super) fn sync(&mut self) -> Result<u64, FetchError> {
        self.length = self.file.metadata().map_err(cannot_write)?.len();
        Ok(self.length)
    }

    /// The headers of the request for the missing bytes.
    fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, HeaderValue::from_static("*/*"));
        if self.length > 0
            && let Some(version) = &self.version
        {
            let range = HeaderValue::try_from(format!("bytes={}-", self.length));
            headers.insert(RANGE, range.expect("digits are valid in a header"));
            // With `If-Range`, the server sends the whole file if it has changed since the first
            // request.
            headers.insert(IF_RANGE, version.clone());
        }
        headers
    }

    /// Prepares the file for the body of a response, which either continues the download or starts
    /// again from the beginning.
    fn accept(&mut self, response: &Response) -> Result<(), Interrupted> {
        if response.status == StatusCode::PARTIAL_CONTENT {
            return match response.first_byte() == Some(self.length) {
                true => Ok(()),
                false => {
                    self.version = None;
                    Err(response
                        .interruption("it sent another part of the file than requested")
                        .into())
                }
            };
        }
        if response.status == StatusCode::RANGE_NOT_SATISFIABLE && self.version.take().is_some() {
            let reason = "the file has become shorter during the download";
            return Err(response.interruption(reason).into());
        }
        if response.status != StatusCode::OK {
            let reason = format!("the server returned {}", response.status);
            return Err(response.failure(&reason).into());
        }
        let emptied = self.file.set_len(0).and_then(|()| self.file.rewind());
        emptied.map_err(cannot_write)?;
        self.length = 0;
        self.total = response
            .header("content-length")
            .and_then(|text| text.parse().ok());
        self.version = version(response);
        Ok(())
    }
}

/// The validator that identifies the version of a file. `None` if the server sent no reliable one.
fn version(response: &Response) -> Option<HeaderValue> {
    let tag = response.headers.get(ETAG);
    let tag = tag.filter(|tag| !tag.as_bytes().starts_with(b"W/"));
    tag.or(response.headers.get(LAST_MODIFIED)).cloned()
}

/// Downloads a file, or resumes a partial download. Retries after temporary failures. Blocks while
/// writing to disk.
pub(super) async fn download(
    http: &Http,
    address: &Address,
    partial: &mut Partial,
    observer: &mut impl Observer,
) -> Result<(), FetchError> {
    let mut failures = 0;
    let mut attempts = 0;
    loop {
        let before = partial.length;
        let failure = match transfer(http, address, partial, observer).await {
            Ok(()) => return Ok(()),
            Err(Interrupted::Ended(error)) => return Err(error),
            Err(Interrupted::Failure(failure)) => failure,
        };
        attempts += 1;
        if partial.length >= before + PROGRESS_MIN {
            failures = 0;
        }
        failures += 1;
        if !failure.temporary || failures == ATTEMPTS {
            let tried = match attempts {
                1 => String::new(),
                _ => format!(" ({attempts} attempts)"),
            };
            return Err(FetchError::Failed(format!("{failure}{tried}")));
        }
        let pause = http.timeouts().pause(failures, failure.delay);
        observer.failed(&failure.to_string(), pause);
        sleep(pause).await;
    }
}

/// Sends one HTTP request for the file, and appends the response body to the partial download.
async fn transfer(
    http: &Http,
    address: &Address,
    partial: &mut Partial,
    observer: &mut impl Observer,
) -> Result<(), Interrupted> {
    let mut response = follow(http, address, &partial.headers()).await?;
    partial.accept(&response)?;
    observer.reserve(partial.total.unwrap_or_default())?;
    while let Some(piece) = response.chunk().await? {
        let length = partial.length + piece.len() as u64;
        observer.reserve(length)?;
        partial.file.write_all(&piece).map_err(cannot_write)?;
        partial.length = length;
        observer.received(length, partial.total);
    }
    match partial.total {
        Some(total) if total != partial.length => {
            let reason = format!("it sent {} of {total} bytes", partial.length);
            Err(response.interruption(&reason).into())
        }
        _ => Ok(()),
    }
}

async fn follow(http: &Http, address: &Address, headers: &HeaderMap) -> Result<Response, Failure> {
    let mut request = Request::get(headers.clone());
    if let Some(login) = &address.authorization {
        request.headers.insert(AUTHORIZATION, login.clone());
    }
    let response = http.follow(&address.url, &request, REDIRECTS_MAX).await?;
    response.ok_or_else(|| Failure::permanent(&address.url, "it redirects in a loop"))
}

#[cfg(test)]
mod tests;
