//! A small HTTP server whose responses are controlled by the test.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

#[derive(Clone, Debug, Default)]
pub struct Request {
    pub method: String,
    /// The request's path, including the query.
    pub path: String,
    headers: BTreeMap<String, String>,
    pub body: String,
}

impl Request {
    pub fn get(path: &str) -> Request {
        Request {
            path: path.to_owned(),
            ..Request::default()
        }
    }

    /// Returns the value of the header `name`, or an empty string if the request has no such
    /// header.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

/// What the server does after it has sent a reply's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Close,
    /// The connection stays open, but sends nothing.
    Stall,
    /// Keeps sending more bytes until the client closes the connection.
    Endless,
    /// Sends no response at all, and keeps the connection open.
    Silent,
}

#[derive(Clone, Debug)]
pub struct Reply {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// The `Content-Length` to announce instead of the body's real length.
    pub length: Option<u64>,
    pub end: End,
}

impl Reply {
    pub fn status(status: u16) -> Reply {
        Reply {
            status,
            headers: Vec::new(),
            body: Vec::new(),
            length: None,
            end: End::Close,
        }
    }

    pub fn ok(body: impl Into<Vec<u8>>) -> Reply {
        let mut reply = Reply::status(200);
        reply.body = body.into();
        reply
    }

    pub fn with(mut self, name: &str, value: &str) -> Reply {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sends only the first bytes of the body, but announces all of them.
    pub fn cut(mut self, length: usize, end: End) -> Reply {
        self.length = Some(self.body.len() as u64);
        self.body.truncate(length);
        self.end = end;
        self
    }

    pub fn then(mut self, end: End) -> Reply {
        self.end = end;
        if end == End::Endless {
            self.length = Some(1 << 50);
        }
        self
    }

    /// Overwrites the response body with `bytes`, starting at the offset `place`.
    pub fn replace(mut self, place: usize, bytes: &[u8]) -> Reply {
        self.body[place..place + bytes.len()].copy_from_slice(bytes);
        self
    }

    fn send(&self, mut stream: TcpStream, with_body: bool) -> std::io::Result<()> {
        if self.end == End::Silent {
            return stream.read(&mut [0]).map(drop);
        }
        let length = self.length.unwrap_or(self.body.len() as u64);
        let mut head = format!("HTTP/1.1 {} x\r\nContent-Length: {length}\r\n", self.status);
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        stream.write_all(format!("{head}\r\n").as_bytes())?;
        if with_body {
            stream.write_all(&self.body)?;
        }
        match self.end {
            End::Close => Ok(()),
            // This read blocks until the client closes the connection.
            End::Stall | End::Silent => stream.read(&mut [0]).map(drop),
            End::Endless => loop {
                stream.write_all(&[b'x'; 4096])?;
            },
        }
    }
}

type Handler = dyn FnMut(&Request) -> Reply + Send;

/// A test HTTP server, which runs until this value is dropped.
pub struct Server {
    pub address: String,
    requests: Arc<Mutex<Vec<Request>>>,
    stopped: Arc<AtomicBool>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
        let _ = TcpStream::connect(&self.address);
    }
}

impl Server {
    pub fn start(handler: impl FnMut(&Request) -> Reply + Send + 'static) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server {
            address: listener.local_addr().unwrap().to_string(),
            requests: Arc::default(),
            stopped: Arc::default(),
        };
        let handler: Arc<Mutex<Handler>> = Arc::new(Mutex::new(handler));
        let requests = Arc::clone(&server.requests);
        let stopped = Arc::clone(&server.stopped);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if stopped.load(Ordering::Relaxed) {
                    return;
                }
                let handler = Arc::clone(&handler);
                let requests = Arc::clone(&requests);
                thread::spawn(move || serve(stream, &handler, &requests));
            }
        });
        server
    }

    /// All requests so far.
    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }
}

fn serve(stream: TcpStream, handler: &Mutex<Handler>, requests: &Mutex<Vec<Request>>) {
    let Some(request) = read(&stream) else {
        return;
    };
    requests.lock().unwrap().push(request.clone());
    let reply = handler.lock().unwrap()(&request);
    // The client may close the connection at any time.
    let _ = reply.send(stream, request.method != "HEAD");
}

fn read(stream: &TcpStream) -> Option<Request> {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line).ok()?;
    let mut words = line.split(' ');
    let mut request = Request {
        method: words.next()?.to_owned(),
        path: words.next()?.to_owned(),
        ..Request::default()
    };
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let Some((name, value)) = line.trim_end().split_once(": ") else {
            break;
        };
        request
            .headers
            .insert(name.to_lowercase(), value.to_owned());
    }
    let mut body = vec![0; request.header("content-length").parse().unwrap_or(0)];
    reader.read_exact(&mut body).ok()?;
    request.body = String::from_utf8(body).ok()?;
    Some(request)
}
