//! A minimal HTTP/1.1 client. It shares no code with the servers, can send invalid requests, and
//! adds little overhead to measurements.

use crate::identity::{Identity, Socket};
use serde_json::Value;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

/// HTTP headers, as pairs of name and value.
pub type Headers<'a> = &'a [(&'a str, &'a str)];

/// The media type of JSON.
pub const JSON: &str = "application/json";

/// The headers of a request that sends JSON and expects JSON in response.
pub const IN_JSON: Headers<'static> = &[("Content-Type", JSON), ("Accept", JSON)];

/// An HTTP response. The default value, with status 0, represents a failed connection.
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// The HTTP status, such as 200 or 503.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The body, without the framing of chunks.
    pub body: Vec<u8>,
}

impl Response {
    /// Reads a whole response. Fails if it is cut off.
    pub fn read(from: &mut dyn BufRead) -> io::Result<Response> {
        let mut response = Response::read_head(from)?;
        response.read_body(from)?;
        Ok(response)
    }

    /// Reads the status line and the headers.
    pub fn read_head(from: &mut dyn BufRead) -> io::Result<Response> {
        let mut head = String::with_capacity(256);
        while !head.ends_with("\r\n\r\n") {
            if from.read_line(&mut head)? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        match head.split(' ').nth(1).and_then(|code| code.parse().ok()) {
            None => Err(io::Error::other(format!("this is not HTTP: {head}"))),
            // `100 Continue` comes before the real response.
            Some(100) => Response::read_head(from),
            Some(status) => Ok(Response {
                status,
                head,
                body: Vec::new(),
            }),
        }
    }

    /// Reads the rest of the body. After an error, the body has what arrived before it.
    pub fn read_body(&mut self, from: &mut dyn BufRead) -> io::Result<()> {
        if let Some(length) = self.header("content-length") {
            let length = length.parse().map_err(io::Error::other)?;
            append(from, length, &mut self.body)?;
        } else if self.header("transfer-encoding") == Some("chunked") {
            while append_chunk(from, &mut self.body)? {}
        } else if ![204, 304].contains(&self.status) {
            from.read_to_end(&mut self.body)?;
        }
        Ok(())
    }

    /// The value of a header. The case of its name does not matter.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
    }

    /// The body as JSON; `Null` if it is not JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// The body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Panics unless the response has this status.
    #[track_caller]
    pub fn expect(self, status: u16) -> Response {
        assert_eq!(self.status, status, "{}{}", self.head, self.text());
        self
    }
}

fn append(from: &mut dyn BufRead, length: usize, to: &mut Vec<u8>) -> io::Result<()> {
    // Not directly into `to`: `take` would fill all its spare capacity with zeros for each chunk.
    let mut part = Vec::with_capacity(length);
    let read = from.take(length as u64).read_to_end(&mut part);
    to.append(&mut part);
    if read? < length {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

/// Appends the next chunk of a body. Returns false at the end of the body.
pub fn append_chunk(from: &mut dyn BufRead, to: &mut Vec<u8>) -> io::Result<bool> {
    let mut line = String::new();
    let mut end = [0; 2];
    if from.read_line(&mut line)? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let length = usize::from_str_radix(line.trim_end(), 16).map_err(io::Error::other)?;
    append(from, length, to)?;
    from.read_exact(&mut end)?;
    if end != *b"\r\n" {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            "a chunk is too long",
        ));
    }
    Ok(length > 0)
}

/// Reads the next record of an event stream. Fails at the end of the stream. Also fails, with
/// `InvalidData`, unless the record fills exactly one HTTP chunk, because some Mesos clients depend
/// on that.
pub fn read_record(from: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::new();
    if !append_chunk(from, &mut chunk)? {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let end = chunk.iter().position(|byte| *byte == b'\n');
    let length = end.and_then(|end| std::str::from_utf8(&chunk[..end]).ok()?.parse().ok());
    match end.map(|end| chunk.split_off(end + 1)) {
        Some(record) if length == Some(record.len()) => Ok(record),
        _ => Err(io::Error::new(
            ErrorKind::InvalidData,
            "a chunk is not one record",
        )),
    }
}

/// The head of a request. Without a `length`, the body must follow in chunks.
#[must_use]
pub fn request_head(
    address: &str,
    method: &str,
    path: &str,
    headers: Headers<'_>,
    length: Option<usize>,
) -> String {
    let mut head = format!("{method} {path} HTTP/1.1\r\n");
    let has_host = headers.iter().any(|(name, _)| *name == "Host");
    let host = (!has_host).then_some(("Host", address));
    for (name, value) in host.iter().chain(headers) {
        head.extend([*name, ": ", *value, "\r\n"]);
    }
    match length {
        Some(length) => head + "Content-Length: " + &length.to_string() + "\r\n\r\n",
        None => head + "Transfer-Encoding: chunked\r\n\r\n",
    }
}

/// A connection to a server. It can be reused for sequential requests.
#[derive(Debug)]
pub struct Connection {
    address: String,
    identity: Identity,
    /// The socket.
    pub reader: BufReader<Socket>,
}

impl Connection {
    /// Connects to `host:port`. `timeout` limits this, and each later read and write.
    pub fn open(address: &str, timeout: Duration) -> io::Result<Connection> {
        Connection::open_as(&Identity::default(), address, timeout)
    }

    /// Like [`Connection::open`], but connects as the client `who`, as a secure cluster requires.
    pub fn open_as(who: &Identity, address: &str, timeout: Duration) -> io::Result<Connection> {
        let mut stream = Err(ErrorKind::NotFound.into());
        for target in address.to_socket_addrs()? {
            stream = stream.or_else(|_| TcpStream::connect_timeout(&target, timeout));
        }
        let stream = stream?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Connection {
            address: address.to_owned(),
            identity: who.clone(),
            reader: BufReader::new(who.wrap(address, stream)?),
        })
    }

    /// The head of a request on this connection, with its credential. See [`request_head`].
    #[must_use]
    pub fn head(
        &self,
        method: &str,
        path: &str,
        headers: Headers<'_>,
        length: Option<usize>,
    ) -> String {
        let has_own = |(name, _): &(&str, &str)| name.eq_ignore_ascii_case("authorization");
        match &self.identity.authorization {
            Some(value) if !headers.iter().any(has_own) => {
                let headers = [headers, &[("Authorization", value)]].concat();
                request_head(&self.address, method, path, &headers, length)
            }
            _ => request_head(&self.address, method, path, headers, length),
        }
    }

    /// Sends these bytes as they are.
    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.reader.get_mut().write_all(bytes)?;
        self.reader.get_mut().flush()
    }

    /// Sends a request, and does not wait for the response.
    pub fn send(&mut self, method: &str, path: &str, headers: Headers<'_>, body: &[u8]) {
        let head = self.head(method, path, headers, Some(body.len()));
        // Ignore write errors, because a server may respond and close the connection before the
        // whole request is sent. Reading the response shows what happened.
        let _ = self.write_all(&[head.as_bytes(), body].concat());
    }

    /// Reads the next response.
    pub fn response(&mut self) -> io::Result<Response> {
        Response::read(&mut self.reader)
    }

    /// Sends a request, and reads its response.
    pub fn ask(
        &mut self,
        method: &str,
        path: &str,
        headers: Headers<'_>,
        body: &[u8],
    ) -> io::Result<Response> {
        self.send(method, path, headers, body);
        self.response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_that_was_cut_off_is_an_error() {
        for rest in [
            "Content-Length: 2\r\n\r\nok",
            "Transfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n",
        ] {
            let whole = format!("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n{rest}");
            let read = |end: usize| Response::read(&mut &whole.as_bytes()[..end]);
            assert_eq!(read(whole.len()).unwrap().body, b"ok");
            for end in 0..whole.len() {
                assert!(read(end).is_err(), "{end}");
            }
        }
    }

    #[test]
    fn a_chunk_must_be_one_record() {
        let read = |chunk: &str| read_record(&mut chunk.as_bytes()).map_err(|error| error.kind());
        assert_eq!(read("4\r\n2\nok\r\n").unwrap(), b"ok");
        assert_eq!(read("6\r\n1\na1\nb\r\n"), Err(ErrorKind::InvalidData));
        assert_eq!(read("0\r\n\r\n"), Err(ErrorKind::UnexpectedEof));
    }
}
