//! A client of Mesos' v1 scheduler API: one connection for events, and others for calls.
//! [`Subscription`] and [`Calls`] carry bytes in any codec, and serve executors too.

use crate::WAIT_TIMEOUT;
use crate::http::{Connection, JSON, Response, read_record, request_head};
use crate::identity::{Identity, Socket};
use serde_json::{Value, json};
use std::io::{self, BufReader};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::Sender;

/// The address, path and other settings with which a test sends calls to the v1 scheduler or
/// executor API.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// The address of the master or agent that serves the API, as `host:port`.
    pub address: String,
    /// The URL path to which all calls are sent.
    pub path: &'static str,
    /// The media type of calls and events.
    pub media: &'static str,
    /// The id of the subscription's stream, which [`Subscription::open`] sets. It stays `None` for
    /// an executor.
    pub stream_id: Option<String>,
    /// The TLS settings and the credential with which the calls are made.
    pub identity: Identity,
}

impl Endpoint {
    /// The scheduler API of the master at `address`.
    #[must_use]
    pub fn scheduler(address: &str, media: &'static str) -> Endpoint {
        Endpoint {
            address: address.to_owned(),
            path: "/api/v1/scheduler",
            media,
            stream_id: None,
            identity: Identity::default(),
        }
    }

    fn append_request(&self, call: &[u8], out: &mut Vec<u8>) {
        let mut headers = vec![("Content-Type", self.media), ("Accept", self.media)];
        headers.extend(self.stream_id.as_deref().map(|id| ("Mesos-Stream-Id", id)));
        let credential = self.identity.authorization.as_deref();
        headers.extend(credential.map(|value| ("Authorization", value)));
        let head = request_head(&self.address, "POST", self.path, &headers, Some(call.len()));
        out.extend_from_slice(head.as_bytes());
        out.extend_from_slice(call);
    }

    fn connect(&self) -> io::Result<Connection> {
        Connection::open_as(&self.identity, &self.address, WAIT_TIMEOUT)
    }

    /// Sends a call on a new connection.
    fn begin(&self, call: &[u8]) -> io::Result<Connection> {
        let mut connection = self.connect()?;
        let mut out = Vec::new();
        self.append_request(call, &mut out);
        connection.write_all(&out)?;
        Ok(connection)
    }
}

/// A framework's subscription, from which the master's events are read.
#[derive(Debug)]
pub struct Subscription {
    reader: BufReader<Socket>,
    /// Where the calls of this subscription are sent.
    pub endpoint: Endpoint,
}

impl Subscription {
    /// Sends a SUBSCRIBE call. Fails if it is rejected.
    pub fn open(mut endpoint: Endpoint, call: &[u8]) -> io::Result<Subscription> {
        let stream = endpoint.begin(call)?.reader.into_inner();
        let mut reader = BufReader::with_capacity(1 << 20, stream);
        let head = Response::read_head(&mut reader)?;
        if head.status != 200 {
            let why = format!("refused with status {}", head.status);
            return Err(io::Error::other(why));
        }
        reader.get_ref().tcp().set_read_timeout(None)?;
        endpoint.stream_id = head.header("mesos-stream-id").map(str::to_owned);
        Ok(Subscription { reader, endpoint })
    }

    /// Reads the next event from the subscription's stream. Fails if the stream has closed.
    pub fn read(&mut self) -> io::Result<Vec<u8>> {
        read_record(&mut self.reader)
    }

    /// Whether more data is already buffered, so that the next event can probably be read without
    /// waiting.
    #[must_use]
    pub fn has_more(&self) -> bool {
        !self.reader.buffer().is_empty()
    }

    /// Opens a connection for calls.
    pub fn calls(&self) -> io::Result<Calls> {
        Calls::open(&self.endpoint)
    }
}

/// A connection for calls, on which many calls can be pipelined.
#[derive(Debug)]
pub struct Calls {
    endpoint: Endpoint,
    connection: Connection,
    out: Vec<u8>,
}

impl Calls {
    fn open(endpoint: &Endpoint) -> io::Result<Calls> {
        Ok(Calls {
            endpoint: endpoint.clone(),
            connection: endpoint.connect()?,
            out: Vec::new(),
        })
    }

    /// Sends all these calls, and waits for all responses. Fails if a call is rejected.
    pub fn make(&mut self, calls: &[Vec<u8>]) -> io::Result<()> {
        self.send(calls)?;
        self.receive(calls)
    }

    /// Sends all these calls without waiting for responses. Call [`Calls::receive`] with the same
    /// calls afterwards.
    pub fn send<'a>(&mut self, calls: impl IntoIterator<Item = &'a Vec<u8>>) -> io::Result<()> {
        self.out.clear();
        for call in calls {
            self.endpoint.append_request(call, &mut self.out);
        }
        self.connection.write_all(&self.out)
    }

    /// Waits for the responses to all these calls. Fails if a call is rejected.
    pub fn receive<'a>(&mut self, calls: impl IntoIterator<Item = &'a Vec<u8>>) -> io::Result<()> {
        for call in calls {
            let response = self.connection.response()?;
            if response.status != 202 {
                let call = String::from_utf8_lossy(call);
                let why = format!("{}: {}, to {call}", response.status, response.text());
                return Err(io::Error::other(why));
            }
        }
        Ok(())
    }
}

/// An event, with the number of the framework that received it.
pub type Received = (usize, Value);

/// Builds the Mesos JSON of a scalar resource with this name and amount.
#[must_use]
pub fn amount(name: &str, value: f64) -> Value {
    json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } })
}

/// Builds the body of the call that acknowledges a status. Returns `None` if the status needs no
/// acknowledgement.
#[must_use]
pub fn acknowledgement(status: &Value) -> Option<Value> {
    let uuid = status.get("uuid")?;
    Some(json!({ "agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": uuid }))
}

/// A subscribed framework that speaks JSON. It disconnects when it is dropped.
#[derive(Debug)]
pub struct Framework {
    /// The id that the master gave it.
    pub id: String,
    endpoint: Endpoint,
    events: TcpStream,
    calls: Option<Calls>,
}

impl Framework {
    /// Subscribes. All later events are sent to `events`, with the framework's `number`.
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
        Framework::subscribe_as(address, &info, number, events)
    }

    /// Subscribes a framework like [`Framework::subscribe`], but with the `FrameworkInfo` given in
    /// `info`.
    pub fn subscribe_as(
        address: &str,
        info: &Value,
        number: usize,
        events: Sender<Received>,
    ) -> io::Result<Framework> {
        Framework::subscribe_at(Endpoint::scheduler(address, JSON), info, number, events)
    }

    /// As [`Framework::subscribe_as`], at this endpoint.
    pub fn subscribe_at(
        endpoint: Endpoint,
        info: &Value,
        number: usize,
        events: Sender<Received>,
    ) -> io::Result<Framework> {
        let call = json!({
            "type": "SUBSCRIBE",
            "framework_id": info.get("id"),
            "subscribe": { "framework_info": info },
        });
        let mut stream = Subscription::open(endpoint, call.to_string().as_bytes())?;
        let first: Value = serde_json::from_slice(&stream.read()?)?;
        let id = first["subscribed"]["framework_id"]["value"]
            .as_str()
            .ok_or_else(|| io::Error::other(format!("not subscribed: {first}")))?;
        let framework = Framework {
            id: id.to_owned(),
            endpoint: stream.endpoint.clone(),
            events: stream.reader.get_ref().tcp().try_clone()?,
            calls: None,
        };
        std::thread::spawn(move || {
            let mut next = || serde_json::from_slice(&stream.read().ok()?).ok();
            while next().is_some_and(|event| events.send((number, event)).is_ok()) {}
        });
        Ok(framework)
    }

    fn encode(&self, kind: &str, part: Value) -> Vec<u8> {
        let mut call = json!({ "type": kind, "framework_id": { "value": self.id } });
        if !part.is_null() {
            call[kind.to_lowercase()] = part;
        }
        call.to_string().into_bytes()
    }

    /// Sends a call of type `kind`. `part` is the value of the field that is named after that type.
    /// Fails if the call is rejected.
    pub fn call(&mut self, kind: &str, part: Value) -> io::Result<()> {
        let call = self.encode(kind, part);
        match &mut self.calls {
            Some(calls) => calls.make(&[call]),
            none => none.insert(Calls::open(&self.endpoint)?).make(&[call]),
        }
    }

    /// As [`Framework::call`], on a connection of its own. A rejection is not an error here.
    pub fn ask(&self, kind: &str, part: Value) -> io::Result<Response> {
        self.endpoint.begin(&self.encode(kind, part))?.response()
    }

    /// Acknowledges a status, if it requires that.
    pub fn acknowledge(&mut self, status: &Value) -> io::Result<()> {
        acknowledgement(status).map_or(Ok(()), |part| self.call("ACKNOWLEDGE", part))
    }
}

impl Drop for Framework {
    fn drop(&mut self) {
        // This stops the reader thread. The connection may be closed already.
        let _ = self.events.shutdown(Shutdown::Both);
    }
}
