//! HTTP requests whose responses are read incrementally. A failed connection causes a panic.

use super::WAIT_TIMEOUT;
use crate::http::{self, Connection, Headers, IN_JSON, Response};
use crate::identity::Identity;
use serde_json::Value;
use std::io::{BufRead, ErrorKind};
use std::sync::mpsc::{Receiver, channel};

/// A request that was sent, and its response, of which only the head was read.
#[derive(Debug)]
pub struct Exchange {
    /// The status of the response.
    pub status: u16,
    response: Response,
    connection: Connection,
    /// The buffered start of a record that has not been read completely.
    records: Vec<u8>,
}

impl Exchange {
    /// Sends a request.
    pub fn begin(at: &str, method: &str, path: &str, headers: Headers, body: &[u8]) -> Exchange {
        let mut connection = Exchange::open(at, method, path, headers, Some(body.len()));
        // The server may reject the request before all of it was sent.
        let _ = connection.write_all(body);
        Exchange::answered(connection)
    }

    /// As [`Exchange::begin`], in a secure cluster.
    pub fn begin_as(
        who: &Identity,
        at: &str,
        method: &str,
        path: &str,
        headers: Headers,
        body: &[u8],
    ) -> Exchange {
        let mut connection = Connection::open_as(who, at, WAIT_TIMEOUT).unwrap();
        connection.send(method, path, headers, body);
        Exchange::answered(connection)
    }

    /// Sends a call in JSON.
    pub fn call(address: &str, path: &str, call: &Value) -> Exchange {
        Exchange::begin(address, "POST", path, IN_JSON, call.to_string().as_bytes())
    }

    /// Sends the head of a request. If the length of the body is unknown, it must follow in chunks.
    pub fn open(
        address: &str,
        method: &str,
        path: &str,
        headers: Headers,
        length: Option<usize>,
    ) -> Connection {
        let mut connection = Connection::open(address, WAIT_TIMEOUT).unwrap();
        let headers = [&[("Connection", "close")], headers].concat();
        let head = http::request_head(address, method, path, &headers, length);
        connection.write_all(head.as_bytes()).unwrap();
        connection
    }

    /// Reads the head of the response.
    pub fn answered(mut connection: Connection) -> Exchange {
        let response = Response::read_head(&mut connection.reader).unwrap();
        Exchange {
            status: response.status,
            response,
            connection,
            records: Vec::new(),
        }
    }

    /// A header of the response.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.response.header(name)
    }

    /// Reads the next chunk of the response's body. Returns `None` at the end of the body, or if
    /// reading fails.
    pub fn chunk(&mut self) -> Option<Vec<u8>> {
        let mut chunk = Vec::new();
        let more = http::append_chunk(&mut self.connection.reader, &mut chunk);
        more.ok()?.then_some(chunk)
    }

    /// Reads the rest of the response body, and returns the body.
    pub fn rest(&mut self) -> Vec<u8> {
        // Ignore a read error: the connection may break if the server responded before it had
        // received the whole request.
        let _ = self.response.read_body(&mut self.connection.reader);
        std::mem::take(&mut self.response.body)
    }

    /// The response with the rest of its body.
    pub fn finish(mut self) -> Response {
        self.response.body = self.rest();
        self.response
    }

    /// The next event of a stream in JSON; `None` at the end.
    pub fn event(&mut self) -> Option<Value> {
        event(&mut self.connection.reader)
    }

    /// The next record of a stream, however it is cut into chunks; `None` at the end.
    pub fn next_record(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(at) = self.records.iter().position(|byte| *byte == b'\n') {
                let length = std::str::from_utf8(&self.records[..at]).unwrap();
                let end = at + 1 + length.parse::<usize>().unwrap();
                if self.records.len() >= end {
                    return Some(self.records.drain(..end).skip(at + 1).collect());
                }
            }
            let chunk = self.chunk()?;
            self.records.extend(chunk);
        }
    }

    /// Reads all events with `next`, in a thread of its own. The channel closes with the stream.
    pub fn events(mut self, next: fn(&mut Exchange) -> Option<Value>) -> Receiver<Value> {
        let (sender, events) = channel();
        std::thread::spawn(move || {
            while next(&mut self).is_some_and(|event| sender.send(event).is_ok()) {}
        });
        events
    }
}

/// Reads the next event from a streamed response, and parses it as JSON. Returns `None` once the
/// stream is closed or cannot be read.
pub fn event(reader: &mut dyn BufRead) -> Option<Value> {
    match http::read_record(reader) {
        Ok(record) => Some(serde_json::from_slice(&record).unwrap()),
        Err(error) if error.kind() == ErrorKind::InvalidData => panic!("{error}"),
        Err(_) => None,
    }
}
