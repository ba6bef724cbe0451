//! A framework that speaks Mesos' v1 scheduler API in JSON, over two connections: one for events,
//! and one for calls.

use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::Sender;

const PATH: &str = "/api/v1/scheduler";

/// An event, with the number of the framework that received it.
pub type Received = (usize, Value);

/// A scalar resource.
#[must_use]
pub fn amount(name: &str, value: f64) -> Value {
    json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } })
}

/// A subscribed framework.
#[derive(Debug)]
pub struct Framework {
    /// Its id.
    pub id: String,
    address: String,
    stream_id: String,
    events: TcpStream,
    calls: BufReader<TcpStream>,
}

impl Framework {
    /// Subscribes. All later events are sent to `events`, with the framework's `number`.
    ///
    /// # Errors
    /// When the master does not accept the subscription.
    pub fn subscribe(
        address: &str,
        number: usize,
        checkpoint: bool,
        events: Sender<Received>,
    ) -> io::Result<Framework> {
        let info = json!({
            "user": "root",
            "name": format!("containers-{number}"),
            "checkpoint": checkpoint,
            "failover_timeout": 600.0,
            "capabilities": [{ "type": "PARTITION_AWARE" }],
        });
        let call = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info } });
        let mut stream = BufReader::new(TcpStream::connect(address)?);
        send(&mut stream, address, None, &call)?;
        let head = Head::read(&mut stream)?;
        head.expect(200, "SUBSCRIBE")?;
        let subscribed = event(&mut stream)?;
        let id = &subscribed["subscribed"]["framework_id"]["value"];
        let framework = Framework {
            id: id.as_str().unwrap_or_default().to_owned(),
            address: address.to_owned(),
            stream_id: head.stream_id,
            events: stream.get_ref().try_clone()?,
            calls: BufReader::new(TcpStream::connect(address)?),
        };
        std::thread::spawn(move || {
            while let Ok(event) = event(&mut stream) {
                if events.send((number, event)).is_err() {
                    return;
                }
            }
        });
        Ok(framework)
    }

    /// Sends a call. `part` is the field that has the name of its type.
    ///
    /// # Errors
    /// When the master rejects it, or does not answer.
    pub fn call(&mut self, kind: &str, part: Value) -> io::Result<()> {
        let mut call = json!({ "type": kind, "framework_id": { "value": self.id } });
        call[kind.to_lowercase()] = part;
        send(&mut self.calls, &self.address, Some(&self.stream_id), &call)?;
        Head::read(&mut self.calls)?.expect(202, kind)
    }

    /// Acknowledges a status, if it requires that.
    ///
    /// # Errors
    /// As for [`Framework::call`].
    pub fn acknowledge(&mut self, status: &Value) -> io::Result<()> {
        if status["uuid"].is_null() {
            return Ok(());
        }
        let part = json!({
            "agent_id": status["agent_id"],
            "task_id": status["task_id"],
            "uuid": status["uuid"],
        });
        self.call("ACKNOWLEDGE", part)
    }
}

impl Drop for Framework {
    fn drop(&mut self) {
        // This ends the thread that reads. The connection may be closed already.
        let _ = self.events.shutdown(Shutdown::Both);
    }
}

fn send(
    to: &mut BufReader<TcpStream>,
    address: &str,
    stream_id: Option<&str>,
    call: &Value,
) -> io::Result<()> {
    let body = call.to_string();
    let stream_id = stream_id.map(|id| format!("Mesos-Stream-Id: {id}\r\n"));
    let request = format!(
        "POST {PATH} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Accept: application/json\r\nContent-Length: {}\r\n{}\r\n{body}",
        body.len(),
        stream_id.unwrap_or_default()
    );
    to.get_mut().write_all(request.as_bytes())
}

/// The head of a response, and the body unless it is a stream.
struct Head {
    status: u16,
    stream_id: String,
    body: String,
}

impl Head {
    fn read(from: &mut BufReader<TcpStream>) -> io::Result<Head> {
        let first = line(from)?;
        let status = first.split(' ').nth(1).and_then(|text| text.parse().ok());
        let mut head = Head {
            status: status.ok_or(io::ErrorKind::InvalidData)?,
            stream_id: String::new(),
            body: String::new(),
        };
        let mut length = 0;
        while let Some((name, value)) = line(from)?.split_once(": ") {
            match name.to_ascii_lowercase().as_str() {
                "mesos-stream-id" => value.clone_into(&mut head.stream_id),
                "content-length" => length = value.parse().map_err(io::Error::other)?,
                _ => {}
            }
        }
        from.take(length).read_to_string(&mut head.body)?;
        Ok(head)
    }

    fn expect(&self, status: u16, kind: &str) -> io::Result<()> {
        match self.status == status {
            true => Ok(()),
            false => {
                let why = format!("{kind} was rejected: {} {}", self.status, self.body);
                Err(io::Error::other(why))
            }
        }
    }
}

/// The next line without its end.
fn line(from: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    if from.read_line(&mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    line.truncate(line.trim_end().len());
    Ok(line)
}

/// The next event. The master sends each in a chunk of its own, after its length.
fn event(from: &mut impl BufRead) -> io::Result<Value> {
    let length = usize::from_str_radix(&line(from)?, 16).map_err(io::Error::other)?;
    let mut chunk = vec![0; length + 2];
    from.read_exact(&mut chunk)?;
    let start = chunk.iter().position(|byte| *byte == b'\n');
    let start = start.ok_or(io::ErrorKind::InvalidData)? + 1;
    Ok(serde_json::from_slice(&chunk[start..length])?)
}
