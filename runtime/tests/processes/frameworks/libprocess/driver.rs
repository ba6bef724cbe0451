//! A fake scheduler driver that sends the messages that a test specifies, in libmesos' wire format.

use crate::support::WAIT_TIMEOUT;
use hmac::{Hmac, KeyInit, Mac};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::io::{BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::{io, thread};
use tepui_libprocess::messages::{AuthenticationStep, Call, FrameworkError, FrameworkRegistered};
use tepui_mesos::reflect::Message;
use tepui_mesos::{json as mesos_json, protobuf, v1};
use tepui_testkit::http::Response;

/// The path of a message, its sender, and its body.
type Received = (String, String, Vec<u8>);

pub struct Driver {
    /// The driver's libprocess pid. It deliberately contains a different loopback address than the
    /// driver uses, so every test also verifies that the master connects back to the sender's real
    /// address.
    pub pid: String,
    /// The address that the sender's pid must have in every received message.
    pub answered_by: String,
    master: String,
    links: Arc<Mutex<Vec<TcpStream>>>,
    received: Receiver<Received>,
}

fn encoded<M: Message>(value: &Value) -> Vec<u8> {
    protobuf::encode(&mesos_json::decode::<M>(value.to_string().as_bytes()).unwrap())
}

/// Encodes a call of type `kind`. `part` is the value of the field that is named after that type.
pub fn call(id: &str, kind: &str, part: &Value) -> Vec<u8> {
    let mut call = json!({ "framework_id": { "value": id }, "type": kind });
    call[kind.to_lowercase()] = part.clone();
    encoded::<v1::scheduler::Call>(&call)
}

pub fn subscription(info: &Value, force: Option<bool>) -> Vec<u8> {
    let part = json!({ "framework_info": info, "force": force });
    encoded::<Call>(&json!({ "framework_id": info["id"], "type": "SUBSCRIBE", "subscribe": part }))
}

fn read(link: TcpStream, received: &Sender<Received>) -> io::Result<()> {
    let mut reader = BufReader::new(link);
    loop {
        let mut first = String::new();
        io::BufRead::read_line(&mut reader, &mut first)?;
        // Apart from its first line, a request has the same format as a response, so reuse the
        // response parser.
        let rest = Response::read(&mut io::Read::chain(
            &b"HTTP/1.1 200 OK\r\n"[..],
            &mut reader,
        ))?;
        let path = first.split(' ').nth(1).unwrap().to_owned();
        let from = rest.header("libprocess-from").unwrap().to_owned();
        let _ = received.send((path, from, rest.body));
    }
}

impl Driver {
    pub fn new(master: &str) -> Driver {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let ((sender, received), links) = (channel(), Arc::<Mutex<Vec<_>>>::default());
        let accepted = Arc::clone(&links);
        thread::spawn(move || {
            for link in listener.incoming().flatten() {
                accepted.lock().push(link.try_clone().unwrap());
                let sender = sender.clone();
                thread::spawn(move || read(link, &sender));
            }
        });
        Driver {
            pid: format!("scheduler-{port}@127.0.0.9:{port}"),
            answered_by: master.to_owned(),
            master: master.to_owned(),
            links,
            received,
        }
    }

    /// How many times the master has connected to this driver.
    pub fn links(&self) -> usize {
        self.links.lock().len()
    }

    pub fn break_links(&self) {
        for link in &*self.links.lock() {
            link.shutdown(Shutdown::Both).unwrap();
        }
    }

    pub fn request(&self, name: &str, body: &[u8]) -> Vec<u8> {
        let head = format!(
            "POST /master/mesos.{name} HTTP/1.1\r\nUser-Agent: libprocess/{}\r\nHost: \r\n\
             Connection: Keep-Alive\r\n",
            self.pid
        );
        let chunk = format!("Transfer-Encoding: chunked\r\n\r\n{:x}\r\n", body.len());
        match body {
            [] => [head.as_bytes(), b"\r\n"].concat(),
            _ => [head.as_bytes(), chunk.as_bytes(), body, b"\r\n0\r\n\r\n"].concat(),
        }
    }

    /// Sends the message `name` with this body to the master, and returns the HTTP status of the
    /// response.
    pub fn send(&mut self, name: &str, body: &[u8]) -> u16 {
        let mut stream = TcpStream::connect(&self.master).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        stream.write_all(&self.request(name, body)).unwrap();
        Response::read(&mut BufReader::new(stream)).unwrap().status
    }

    pub fn call(&mut self, id: &str, kind: &str, part: &Value) {
        assert_eq!(self.send("scheduler.Call", &call(id, kind, part)), 202);
    }

    pub fn try_subscribe(&mut self, info: &Value) -> u16 {
        self.send("scheduler.Call", &subscription(info, None))
    }

    /// Subscribes the framework `info`, waits for the master's reply, whose message name must be
    /// `answer`, and returns the framework id from that reply.
    pub fn subscribe(&mut self, info: &Value, force: Option<bool>, answer: &str) -> String {
        assert_eq!(self.send("scheduler.Call", &subscription(info, force)), 202);
        let message = self.next::<FrameworkRegistered>(answer);
        message["framework_id"]["value"].as_str().unwrap().into()
    }

    /// The name and the body of the next message.
    fn receive(&self) -> (String, Vec<u8>) {
        let (path, from, body) = self.received.recv_timeout(WAIT_TIMEOUT).expect("a message");
        assert_eq!(from, format!("master@{}", self.answered_by));
        let start = format!("/{}/mesos.internal.", self.pid.split('@').next().unwrap());
        let name = path.strip_prefix(&start).expect(&path);
        (name.strip_suffix("Message").unwrap().to_owned(), body)
    }

    /// The next message with this name. Only offers and their rescissions may come before it.
    pub fn body(&self, name: &str) -> Vec<u8> {
        loop {
            let (found, body) = self.receive();
            if found == name {
                return body;
            }
            let text = String::from_utf8_lossy(&body);
            assert!(found.contains("Offer"), "{found} before {name}: {text}");
        }
    }

    pub fn next<M: Message>(&self, name: &str) -> Value {
        let message: M = protobuf::decode(&self.body(name)).unwrap();
        serde_json::from_slice(&mesos_json::encode(&message)).unwrap()
    }

    pub fn error(&self) -> String {
        let error = self.next::<FrameworkError>("FrameworkError");
        error["message"].as_str().unwrap().to_owned()
    }

    /// Authenticates with CRAM-MD5, and returns whether that succeeded.
    pub fn log_in(&mut self, principal: &str, secret: &str) -> bool {
        let other = self.pid.replace("scheduler", "crammd5-authenticatee(1)");
        let scheduler = std::mem::replace(&mut self.pid, other);
        let mut ask = |name: &str, text: &str| {
            let body = encoded::<AuthenticationStep>(&json!({ "data": text }));
            assert_eq!(self.send(&format!("internal.{name}Message"), &body), 202);
            let (name, body) = self.receive();
            let answer: AuthenticationStep = protobuf::decode(&body).unwrap();
            (name, answer.data.unwrap_or_default())
        };
        let (_, mechanism) = ask("Authenticate", &scheduler);
        let (_, challenge) = ask("AuthenticationStart", &mechanism);
        let hmac = Hmac::<md5::Md5>::new_from_slice(secret.as_bytes()).unwrap();
        let digest = hmac.chain_update(challenge).finalize().into_bytes();
        let answer = format!("{principal} {}", tepui_security::bytes::hex(&digest));
        let (verdict, _) = ask("AuthenticationStep", &answer);
        self.pid = scheduler;
        assert!(["AuthenticationCompleted", "AuthenticationFailed"].contains(&&*verdict));
        verdict == "AuthenticationCompleted"
    }
}
