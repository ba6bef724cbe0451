//! Compresses answers for clients that accept gzip, and decompresses requests.

use axum::Router;
use axum::http::{Response, header};
use hyper::body::Body;
use tower_http::CompressionLevel;
use tower_http::compression::{Compression, Predicate};
use tower_http::decompression::RequestDecompression;

/// Shorter answers are sent uncompressed, as in Mesos.
const COMPRESSED_BYTES_MIN: u64 = 1_024;

/// A request is decompressed while its handler reads it, so limits apply to the decompressed size.
pub(super) fn around(router: Router) -> Compression<RequestDecompression<Router>, LongAnswers> {
    let decompressing = RequestDecompression::new(router).pass_through_unaccepted(true);
    let compressing = Compression::new(decompressing).quality(CompressionLevel::Fastest);
    compressing.compress_when(LongAnswers)
}

/// Excludes streams, whose clients wait for each event, and downloads, whose clients need the
/// file's length.
#[derive(Clone, Copy)]
pub(super) struct LongAnswers;

impl Predicate for LongAnswers {
    fn should_compress<B: Body>(&self, answer: &Response<B>) -> bool {
        let length = answer.body().size_hint().exact().unwrap_or(0);
        let is_download = answer.headers().contains_key(header::CONTENT_DISPOSITION);
        length >= COMPRESSED_BYTES_MIN && !is_download
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::body::Bodies;
    use axum::body::Body;
    use axum::http::{Request, StatusCode};
    use axum::routing::post;
    use flate2::read::{GzDecoder, GzEncoder};
    use http_body_util::BodyExt;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;
    use std::io::Read;
    use std::time::Duration;

    fn read(mut source: impl Read) -> Vec<u8> {
        let mut bytes = Vec::new();
        source.read_to_end(&mut bytes).unwrap();
        bytes
    }

    fn compressed(bytes: &[u8]) -> Vec<u8> {
        read(GzEncoder::new(bytes, flate2::Compression::fast()))
    }

    /// Sends a compressed body to a server that returns bodies of up to 1 MiB.
    async fn ask(path: &str, accepted: &str, body: Vec<u8>) -> Response<Vec<u8>> {
        async fn echo(body: Body) -> Result<axum::body::Bytes, axum::response::Response> {
            let bodies = Bodies::new(1 << 20, 512 << 20);
            bodies.read(body, Duration::from_secs(60)).await
        }
        let attached = [(header::CONTENT_DISPOSITION, "attachment")];
        let router = Router::new()
            .route("/", post(echo))
            .route(
                "/file",
                post(|body: Body| async { (attached, echo(body).await) }),
            )
            .route("/stream", post(|body: Body| async { body }));
        let request = Request::post(path)
            .header(header::ACCEPT_ENCODING, accepted)
            .header(header::CONTENT_ENCODING, "gzip");
        let request = request.body(Body::from(body)).unwrap();
        let service = TowerToHyperService::new(around(router));
        let (head, body) = service.call(request).await.unwrap().into_parts();
        Response::from_parts(head, body.collect().await.unwrap().to_bytes().into())
    }

    #[tokio::test]
    async fn long_answers_are_compressed_if_the_client_accepts_that() {
        for (path, accepted, length, is_compressed) in [
            ("/", "gzip", 1_023, false),
            ("/", "gzip", 1_024, true),
            ("/", "deflate, GZIP;q=0.5", 100_000, true),
            ("/", "*", 2_000, true),
            ("/", "", 2_000, false),
            ("/", "gzip;q=0.0, *", 2_000, false),
            ("/file", "gzip", 2_000, false),
            ("/stream", "gzip", 2_000, false),
        ] {
            let text = vec![b'a'; length];
            let answer = ask(path, accepted, compressed(&text)).await;
            let is_encoded = answer.headers().contains_key(header::CONTENT_ENCODING);
            assert_eq!(is_encoded, is_compressed, "{path} {accepted} {length}");
            if is_compressed {
                assert!(answer.body().len() < length / 2);
                assert_eq!(read(GzDecoder::new(&answer.body()[..])), text);
            } else {
                assert_eq!(*answer.body(), text);
            }
        }
    }

    #[tokio::test]
    async fn a_small_body_that_would_become_a_huge_one_is_refused() {
        let bomb = compressed(&vec![0; 64 << 20]);
        assert!(bomb.len() < 1 << 20);
        let refused = ask("/", "", bomb).await;
        assert_eq!(refused.status(), StatusCode::PAYLOAD_TOO_LARGE);
        for bad in [
            b"no gzip at all".to_vec(),
            compressed(b"cut off")[..12].to_vec(),
        ] {
            assert_eq!(ask("/", "", bad).await.status(), StatusCode::BAD_REQUEST);
        }
    }
}
