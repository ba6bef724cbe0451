//! Selects the encoding (JSON or protobuf) of a request and of its response from the media types in
//! the request's headers.

use super::json;
use super::protobuf;
use super::reflect::Message;
use thiserror::Error;

/// The media type of JSON.
pub const JSON: &str = "application/json";
/// The media type of protobuf.
pub const PROTOBUF: &str = "application/x-protobuf";
/// The media type of a stream of records. A second header contains the media type of the records.
pub const RECORDIO: &str = "application/recordio";
/// The header with the media type of a request's records.
pub const MESSAGE_CONTENT_TYPE: &str = "Message-Content-Type";
/// The header with the media types that are accepted for a response's records.
pub const MESSAGE_ACCEPT: &str = "Message-Accept";

/// The encoding of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// The message is encoded as JSON.
    Json,
    /// The message is encoded as protobuf.
    Protobuf,
}

impl Codec {
    /// The HTTP media type of this encoding.
    #[must_use]
    pub const fn media_type(self) -> &'static str {
        match self {
            Codec::Json => JSON,
            Codec::Protobuf => PROTOBUF,
        }
    }

    /// The bytes of `message`.
    #[must_use]
    pub fn encode<M: Message>(self, message: &M) -> Vec<u8> {
        match self {
            Codec::Json => json::encode(message),
            Codec::Protobuf => protobuf::encode(message),
        }
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// 400 if the bytes are not a valid message.
    pub fn decode<M: Message>(self, bytes: &[u8]) -> Result<M, Refusal> {
        match self {
            Codec::Json => json::decode(bytes).map_err(|error| Refusal::bad(error.to_string())),
            Codec::Protobuf => protobuf::decode(bytes).map_err(|_| {
                let name = M::NAME;
                Refusal::bad(format!("Failed to parse body into {name} protobuf"))
            }),
        }
    }

    fn of(media_type: &str) -> Option<Codec> {
        match media_type {
            JSON => Some(Codec::Json),
            PROTOBUF => Some(Codec::Protobuf),
            _ => None,
        }
    }
}

/// An error response: an HTTP status, with the same text as in Mesos.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct Refusal {
    /// The HTTP status.
    pub status: u16,
    /// The body of the HTTP response that refuses the request.
    pub text: String,
    /// The header `Allow`, which status 405 requires: the methods that the endpoint supports.
    pub allow: Option<&'static str>,
}

impl Refusal {
    fn new(status: u16, text: impl Into<String>) -> Refusal {
        Refusal {
            status,
            text: text.into(),
            allow: None,
        }
    }

    /// 400: the request is invalid.
    #[must_use]
    pub fn bad(text: impl Into<String>) -> Refusal {
        Refusal::new(400, text)
    }

    /// 405: the endpoint does not support the method.
    #[must_use]
    pub fn method(allowed: &'static str, received: &str) -> Refusal {
        let text = format!(
            "405 Method Not Allowed. Expecting one of {{ '{allowed}' }}, but received '{received}'."
        );
        Refusal {
            allow: Some(allowed),
            ..Refusal::new(405, text)
        }
    }
}

/// The headers that select the codecs of a request and of its response.
#[derive(Clone, Copy, Debug, Default)]
pub struct Headers<'a> {
    /// `Content-Type`
    pub content_type: Option<&'a str>,
    /// `Accept`
    pub accept: Option<&'a str>,
    /// `Message-Content-Type`
    pub message_content_type: Option<&'a str>,
    /// The value of the `Message-Accept` header.
    pub message_accept: Option<&'a str>,
}

/// The codecs of a request and of its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Media {
    /// The codec of the call, or of each of its records.
    pub request: Codec,
    /// Whether the body is a stream of records. The first record is the call.
    pub request_streams: bool,
    /// The codec of the response, or of each of its records.
    pub answer: Codec,
    /// Whether a streaming response has the media type [`RECORDIO`].
    pub answer_streams: bool,
}

impl Media {
    /// The `Content-Type` of the response.
    #[must_use]
    pub const fn answer_type(self) -> &'static str {
        match self.answer_streams {
            true => RECORDIO,
            false => self.answer.media_type(),
        }
    }
}

/// The codec of a call to a master, or of a call from an executor.
///
/// # Errors
/// 400 if `Content-Type` is missing, 415 if it is not supported.
pub fn request_codec(headers: Headers<'_>) -> Result<Codec, Refusal> {
    match headers.content_type {
        None => Err(Refusal::bad("Expecting 'Content-Type' to be present")),
        Some(media_type) => Codec::of(media_type).ok_or_else(|| {
            let text = format!("Expecting 'Content-Type' of {JSON} or {PROTOBUF}");
            Refusal::new(415, text)
        }),
    }
}

/// The codec of the answer to a call to a master, or to a call from an executor. Of the calls of
/// schedulers and executors, only SUBSCRIBE has an answer, so Mesos checks `Accept` only there.
///
/// # Errors
/// 406 if neither codec is accepted.
pub fn answer_codec(headers: Headers<'_>) -> Result<Codec, Refusal> {
    accepted(headers.accept).ok_or_else(|| {
        let text = format!("Expecting 'Accept' to allow '{PROTOBUF}' or '{JSON}'");
        Refusal::new(406, text)
    })
}

/// The codecs for a call to a master. The call is one message. Whether the answer is one message or
/// a stream depends on the call, not on the headers.
///
/// # Errors
/// 400, 415 or 406, as in [`request_codec`] and [`answer_codec`].
pub fn negotiate(headers: Headers<'_>) -> Result<Media, Refusal> {
    Ok(Media {
        request: request_codec(headers)?,
        request_streams: false,
        answer: answer_codec(headers)?,
        answer_streams: false,
    })
}

/// The codecs for a call to an agent. Both the call and the answer may be streams of records.
///
/// # Errors
/// 400, 415 or 406, if a header is missing, not supported or not allowed.
pub fn negotiate_streaming(headers: Headers<'_>) -> Result<Media, Refusal> {
    let (request, request_streams) = streaming_request(headers)?;
    let (answer, answer_streams) = match accepted(headers.accept) {
        Some(answer) => (answer, false),
        None if accepts(headers.accept, RECORDIO) => {
            let answer = accepted(headers.message_accept).ok_or_else(|| {
                let text = format!("Expecting '{MESSAGE_ACCEPT}' to allow {JSON} or {PROTOBUF}");
                Refusal::new(406, text)
            })?;
            (answer, true)
        }
        None => {
            let text = format!("Expecting 'Accept' to allow {JSON} or {PROTOBUF} or {RECORDIO}");
            return Err(Refusal::new(406, text));
        }
    };
    if !answer_streams && headers.message_accept.is_some() {
        let text =
            format!("Expecting '{MESSAGE_ACCEPT}' to be not set for non-streaming responses");
        return Err(Refusal::new(406, text));
    }
    Ok(Media {
        request,
        request_streams,
        answer,
        answer_streams,
    })
}

fn streaming_request(headers: Headers<'_>) -> Result<(Codec, bool), Refusal> {
    let Some(content_type) = headers.content_type else {
        return Err(Refusal::bad("Expecting 'Content-Type' to be present"));
    };
    if content_type == RECORDIO {
        let Some(media_type) = headers.message_content_type else {
            let text =
                format!("Expecting '{MESSAGE_CONTENT_TYPE}' to be set for streaming requests");
            return Err(Refusal::bad(text));
        };
        let codec = Codec::of(media_type).ok_or_else(|| {
            let text = format!("Expecting '{MESSAGE_CONTENT_TYPE}' of {JSON} or {PROTOBUF}");
            Refusal::new(415, text)
        })?;
        return Ok((codec, true));
    }
    let codec = Codec::of(content_type).ok_or_else(|| {
        let text = format!("Expecting 'Content-Type' of {JSON} or {PROTOBUF} or {RECORDIO}");
        Refusal::new(415, text)
    })?;
    if headers.message_content_type.is_some() {
        let text =
            format!("Expecting '{MESSAGE_CONTENT_TYPE}' to be not set for non-streaming requests");
        return Err(Refusal::new(415, text));
    }
    Ok((codec, false))
}

/// The codec for an answer: JSON if the client accepts it, otherwise protobuf. `None` if the client
/// accepts neither.
fn accepted(header: Option<&str>) -> Option<Codec> {
    [Codec::Json, Codec::Protobuf]
        .into_iter()
        .find(|codec| accepts(header, codec.media_type()))
}

/// Whether an `Accept` header allows `media_type`. Without the header, everything is allowed. As in
/// Mesos, weights are not compared, but a weight of 0 excludes a media type.
#[must_use]
pub fn accepts(header: Option<&str>, media_type: &str) -> bool {
    let Some(header) = header else { return true };
    header.split(',').any(|range| {
        let mut parts = range.split(';').map(str::trim);
        let range = parts.next().unwrap_or_default();
        let refused = parts.any(|part| {
            let weight = part.strip_prefix("q=");
            weight.is_some_and(|weight| weight.trim().parse() == Ok(0.0))
        });
        let directory = range.strip_suffix("/*");
        let within = |directory: &str| media_type.split('/').next() == Some(directory);
        let named = range == media_type || range == "*/*" || directory.is_some_and(within);
        named && !refused
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers<'a>(content_type: &'a str, accept: &'a str) -> Headers<'a> {
        Headers {
            content_type: (!content_type.is_empty()).then_some(content_type),
            accept: (!accept.is_empty()).then_some(accept),
            ..Headers::default()
        }
    }

    #[test]
    fn refusals_say_what_mesos_says() {
        let of = |content_type, accept| {
            let refusal = negotiate(headers(content_type, accept)).unwrap_err();
            (refusal.status, refusal.text)
        };
        let types = "Expecting 'Content-Type' of application/json or application/x-protobuf";
        let charset = "application/json; charset=utf-8";
        assert_eq!(of(charset, ""), (415, types.to_owned()));
        assert_eq!(of("text/plain", "text/html"), (415, types.to_owned()));
        let present = "Expecting 'Content-Type' to be present";
        assert_eq!(of("", ""), (400, present.to_owned()));
        let allow = "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'";
        assert_eq!(of(JSON, "text/html"), (406, allow.to_owned()));
        let method = Refusal::method("POST", "GET");
        let text = "405 Method Not Allowed. Expecting one of { 'POST' }, but received 'GET'.";
        assert_eq!((method.status, method.text.as_str()), (405, text));
    }

    #[test]
    fn json_is_preferred_where_both_are_accepted() {
        for accept in [
            "",
            "*/*",
            "application/*",
            "text/html, application/json;q=0.1",
        ] {
            let media = negotiate(headers(PROTOBUF, accept)).unwrap();
            assert_eq!(media.request, Codec::Protobuf);
            assert_eq!(media.answer, Codec::Json, "{accept}");
        }
        let both = "application/json;q=0, application/x-protobuf";
        assert_eq!(
            negotiate(headers(JSON, both)).unwrap().answer,
            Codec::Protobuf
        );
    }

    #[test]
    fn records_need_their_own_type() {
        let stream = Headers {
            content_type: Some(RECORDIO),
            accept: Some(RECORDIO),
            ..Headers::default()
        };
        assert_eq!(negotiate_streaming(stream).unwrap_err().status, 400);
        let stream = Headers {
            message_content_type: Some(PROTOBUF),
            message_accept: Some(PROTOBUF),
            ..stream
        };
        let media = negotiate_streaming(stream).unwrap();
        assert_eq!(
            (media.request, media.request_streams),
            (Codec::Protobuf, true)
        );
        assert_eq!(
            (media.answer, media.answer_type()),
            (Codec::Protobuf, RECORDIO)
        );
        let plain = Headers {
            content_type: Some(JSON),
            accept: Some(JSON),
            ..stream
        };
        assert_eq!(negotiate_streaming(plain).unwrap_err().status, 415);
        let plain = Headers {
            message_content_type: None,
            ..plain
        };
        assert_eq!(negotiate_streaming(plain).unwrap_err().status, 406);
    }
}
