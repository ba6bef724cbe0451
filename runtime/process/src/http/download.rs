//! File downloads. Files are read in steps, as fast as the client receives them.

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use std::fs::File;
use std::future::Future;
use std::io::{self, Read, Seek, SeekFrom};
use std::pin::Pin;
use std::task::{Context, Poll};

/// How many bytes of a downloaded file are read from disk at a time.
const STEP_BYTES: u64 = 256 << 10;

/// The content of `file` from byte `from` on, as a download with this name.
///
/// # Errors
/// If the file cannot be read.
pub fn answer(file: File, from: u64, name: &str) -> io::Result<Response> {
    let size = file.metadata()?.len();
    rest(file, from, size, name)
}

/// The response to a request with `Range: bytes=N-`, where N is `from`: 206, or 416 if the file has
/// no such byte.
///
/// # Errors
/// If the file cannot be read.
pub fn partial(file: File, from: u64, name: &str) -> io::Result<Response> {
    let size = file.metadata()?.len();
    Ok(as_range(rest(file, from, size, name)?, from, size))
}

/// Turns the download of a file of `size` bytes, starting at `from`, into the response of
/// [`partial`].
#[must_use]
pub fn as_range(download: Response, from: u64, size: u64) -> Response {
    let (mut answer, status, range) = if from < size {
        let range = format!("bytes {from}-{}/{size}", size - 1);
        (download, StatusCode::PARTIAL_CONTENT, range)
    } else {
        let status = StatusCode::RANGE_NOT_SATISFIABLE;
        (Response::default(), status, format!("bytes */{size}"))
    };
    *answer.status_mut() = status;
    let range = HeaderValue::from_str(&range).expect("numbers are valid in headers");
    answer.headers_mut().insert(header::CONTENT_RANGE, range);
    answer
}

/// Builds a download response with the content of `file` from the offset `from` to its end. `size`
/// is the size of the whole file.
fn rest(mut file: File, from: u64, size: u64, name: &str) -> io::Result<Response> {
    let from = file.seek(SeekFrom::Start(from.min(size)))?;
    Ok(stream(Box::new(file), size - from, name))
}

/// Builds a response that streams the next `bytes` bytes of `source` as a file download named
/// `name`. Reads of `source` are allowed to block.
#[must_use]
pub fn stream(source: Source, bytes: u64, name: &str) -> Response {
    let body = FileBody {
        left_bytes: bytes,
        state: State::Idle(source),
    };
    let mut answer = Response::new(Body::new(body));
    let headers = answer.headers_mut();
    let kind = HeaderValue::from_static("application/octet-stream");
    headers.insert(header::CONTENT_TYPE, kind);
    headers.insert(header::CONTENT_DISPOSITION, disposition(name));
    answer
}

/// Names the file as in RFC 6266. Tasks choose the names, so they can contain any character.
fn disposition(name: &str) -> HeaderValue {
    let encoded = tepui_http::encoded(name);
    let text = if encoded == name {
        // As Mesos writes it.
        format!("attachment; filename={name}")
    } else {
        // Some clients, such as curl, read only `filename`.
        let quoted = name.replace(|c: char| c.is_control() || c == '"' || c == '\\', "_");
        format!("attachment; filename=\"{quoted}\"; filename*=UTF-8''{encoded}")
    };
    // As bytes, because a header that is made from a string must be ASCII.
    HeaderValue::try_from(text.into_bytes()).expect("it has no control characters")
}

type Source = Box<dyn Read + Send>;

struct FileBody {
    left_bytes: u64,
    state: State,
}

enum State {
    Idle(Source),
    Reading(tepui_spawn::Blocking<io::Result<(Source, Vec<u8>)>>),
    Ended,
}

fn step(mut file: Source, bytes: u64) -> io::Result<(Source, Vec<u8>)> {
    let mut read = Vec::with_capacity(bytes as usize);
    Read::by_ref(&mut file).take(bytes).read_to_end(&mut read)?;
    match read.is_empty() {
        // The file shrank after its length was announced. Fail, so that the client does not mistake
        // the response for the whole file.
        true => Err(io::ErrorKind::UnexpectedEof.into()),
        false => Ok((file, read)),
    }
}

impl HttpBody for FileBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.left_bytes == 0 {
            return Poll::Ready(None);
        }
        let mut reading = match std::mem::replace(&mut self.state, State::Ended) {
            State::Ended => return Poll::Ready(None),
            State::Reading(reading) => reading,
            State::Idle(file) => {
                let bytes = self.left_bytes.min(STEP_BYTES);
                tepui_spawn::spawn_blocking(move || step(file, bytes))
            }
        };
        let Poll::Ready(read) = Pin::new(&mut reading).poll(context) else {
            self.state = State::Reading(reading);
            return Poll::Pending;
        };
        let (file, bytes) = match read.map_err(io::Error::other).and_then(|read| read) {
            Err(error) => return Poll::Ready(Some(Err(error))),
            Ok(read) => read,
        };
        self.state = State::Idle(file);
        self.left_bytes = self.left_bytes.saturating_sub(bytes.len() as u64);
        Poll::Ready(Some(Ok(Frame::data(bytes.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.left_bytes == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;
    use std::io::Write;

    fn file(bytes: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file
    }

    #[tokio::test]
    async fn a_download_keeps_a_name_with_any_characters() {
        for (name, quoted, encoded) in [
            ("résumé.pdf", "résumé.pdf", "r%C3%A9sum%C3%A9.pdf"),
            ("a, b; c.txt", "a, b; c.txt", "a%2C%20b%3B%20c.txt"),
            ("\"a\\\n", "_a__", "%22a%5C%0A"),
        ] {
            let answer = answer(file(b""), 0, name).unwrap();
            let named = &answer.headers()[header::CONTENT_DISPOSITION];
            let expected = format!("attachment; filename=\"{quoted}\"; filename*=UTF-8''{encoded}");
            assert_eq!(named, &expected);
        }
    }

    #[tokio::test]
    async fn a_file_of_many_steps_is_sent_whole() {
        let length = 3 * STEP_BYTES as usize + 7;
        let bytes: Vec<u8> = (0..length).map(|n| (n % 251) as u8).collect();
        for from in [0, 5, length as u64, length as u64 + 9] {
            let answer = answer(file(&bytes), from, "core").unwrap();
            let named = &answer.headers()[header::CONTENT_DISPOSITION];
            assert_eq!(named, "attachment; filename=core");
            let rest = &bytes[(from as usize).min(length)..];
            assert_eq!(answer.body().size_hint().exact(), Some(rest.len() as u64));
            let sent = answer.into_body().collect().await.unwrap().to_bytes();
            assert_eq!(sent, rest);
        }
    }

    #[tokio::test]
    async fn a_part_is_named_as_a_part() {
        for (from, status, range, rest) in [
            (0, 206, "bytes 0-4/5", "hello"),
            (3, 206, "bytes 3-4/5", "lo"),
            (5, 416, "bytes */5", ""),
        ] {
            let answer = partial(file(b"hello"), from, "log").unwrap();
            assert_eq!(answer.status(), status);
            assert_eq!(answer.headers()[header::CONTENT_RANGE], range);
            let sent = answer.into_body().collect().await.unwrap().to_bytes();
            assert_eq!(sent, rest);
        }
    }

    #[tokio::test]
    async fn a_file_that_shrinks_meanwhile_is_not_taken_for_a_whole_one() {
        let shrinking = file(&[1; 100]);
        let other = shrinking.try_clone().unwrap();
        let answer = answer(shrinking, 0, "log").unwrap();
        other.set_len(0).unwrap();
        assert!(answer.into_body().collect().await.is_err());
    }
}
