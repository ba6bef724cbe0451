//! Tests `tepui haproxy`: its TLS support, and how the traffic that it reports scales apps and
//! wakes sleeping ones.

mod acme;
mod certificates;
mod draining;
mod published;
mod scaling;
mod sites;
mod usage;

use crate::support::needs::available;
use crate::support::{Running, WAIT_TIMEOUT, free_ports, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;
use tepui_testkit::http::{Connection, Response};
use tepui_testkit::identity::Identity;

/// Responds with its version, its port and the request. SIGTERM stops it immediately. The version
/// `broken` returns 500, and `/burn` makes it use a CPU until `/rest`.
const SERVER: &str = r#"
import _socket, _thread, os, sys, time
def serve(client):
    global burns
    request = client.recv(4096).decode()
    if " /rest " in request:
        burns = False
    body = f"{sys.argv[1]} {port} {request}"
    status = 500 if sys.argv[1] == "broken" else 200
    client.sendall(f"HTTP/1.0 {status} X\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    client.close()
    if " /burn " in request:
        burns = True
        while burns:
            end = time.thread_time() + 0.003
            while time.thread_time() < end:
                pass
            time.sleep(0.01)
port = int(os.environ["PORT"])
listener = _socket.socket()
listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 1)
listener.bind(("", port))
listener.listen(64)
while True:
    _thread.start_new_thread(serve, (_socket.socket(fileno=listener._accept()[0]),))
"#;

fn has_programs() -> bool {
    // Check `/usr/sbin` too: Debian installs HAProxy there, outside the `PATH` of ordinary users.
    let has_haproxy = Path::new("/usr/sbin/haproxy").exists() || available(&["haproxy"]);
    has_haproxy && available(&["/usr/bin/python3", "openssl", "curl"])
}

/// Builds the definition of a test web server with this `version`, and adds the keys in `more` to
/// it.
fn app(version: &str, more: Value) -> Value {
    let mut app = json!({
        "cpus": 0.1, "mem": 64, "args": ["/usr/bin/python3", "-IS", "-c", SERVER, version],
        "portDefinitions": [{ "port": free_ports(1)[0] }],
        "healthChecks": [{ "protocol": "HTTP", "intervalSeconds": 1, "timeoutSeconds": 20 }],
    });
    let Value::Object(more) = more else {
        panic!("{more} is no object");
    };
    app.as_object_mut().unwrap().extend(more);
    app
}

/// A self-signed certificate, and its key.
fn certificate(subject: &str, hosts: &[&str]) -> (String, String) {
    let mut openssl = Command::new("openssl");
    openssl.args("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split(' '));
    openssl.args(["-keyout", "-", "-subj", &format!("/CN={subject}")]);
    let names = format!("subjectAltName=DNS:{}", hosts.join(",DNS:"));
    openssl.args(["-addext", "basicConstraints=CA:FALSE", "-addext", &names]);
    let mut key = String::from_utf8(openssl.output().unwrap().stdout).unwrap();
    (key.split_off(key.find("-----BEGIN CERT").unwrap()), key)
}

struct Proxy {
    running: Running,
    http: u16,
    https: u16,
    output: PathBuf,
    command: Command,
}

impl Proxy {
    fn start(mut command: Command, service: &str, directory: &Path, flags: &[&str]) -> Proxy {
        let ports = free_ports(3);
        let output = directory.join("haproxy.cfg");
        command.args(["haproxy", "--ip=127.0.0.1", "--marathon", service]);
        for (name, port) in ["http", "https", "health"].iter().zip(&ports) {
            command.arg(format!("--{name}_port={port}"));
        }
        if !flags.contains(&"--managed") {
            command.arg("--group=*");
        }
        command.args(flags).arg("--output").arg(&output);
        Proxy {
            running: Running::start(&mut command, &directory.join("haproxy.log")),
            http: ports[0],
            https: ports[1],
            output,
            command,
        }
    }

    fn until_logged(&self, text: &str) {
        until(text, || {
            self.running.log_text().contains(text).then_some(())
        });
    }
}

/// Stops `tepui haproxy` gracefully, because HAProxy would keep running after a SIGKILL.
impl Drop for Proxy {
    fn drop(&mut self) {
        if let Ok(None) = self.running.child.try_wait() {
            self.running.signal(Signal::SIGTERM);
            self.running.wait();
        }
    }
}

/// Clients that each send up to 50 requests per second over persistent connections. They use POST,
/// which HAProxy does not retry once an instance has received it.
struct Load {
    answers: Arc<Mutex<Vec<Response>>>,
    is_over: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
}

impl Load {
    /// Waits until `localhost` is served on this port, and starts the clients.
    fn start(identity: &Identity, port: u16) -> Load {
        let address = format!("localhost:{port}");
        until("HAProxy serves", || {
            (identity.get(&address, "/").status == 200).then_some(())
        });
        let answers = Arc::<Mutex<Vec<_>>>::default();
        let is_over = Arc::<AtomicBool>::default();
        let client = |_| {
            let identity = identity.clone();
            let address = address.clone();
            let answers = answers.clone();
            let is_over = is_over.clone();
            std::thread::spawn(move || {
                let mut kept = None;
                while !is_over.load(Ordering::Relaxed) {
                    let open = || Connection::open_as(&identity, &address, WAIT_TIMEOUT).unwrap();
                    let mut connection = kept.take().unwrap_or_else(open);
                    let answer = connection.ask("POST", "/", &[], b"").unwrap();
                    if answer.header("connection") == Some("keep-alive") {
                        kept = Some(connection);
                    }
                    answers.lock().unwrap().push(answer);
                    std::thread::sleep(Duration::from_millis(20));
                }
            })
        };
        Load {
            clients: (0..2).map(client).collect(),
            answers,
            is_over,
        }
    }

    /// Waits until one of the clients receives a new response whose body begins with `start`.
    fn until_served_by(&self, start: &str) {
        let before = self.answers.lock().unwrap().len();
        until(&format!("{start} answers"), || {
            assert!(!self.clients.iter().any(JoinHandle::is_finished));
            let answers = self.answers.lock().unwrap();
            let mut bodies = answers[before..].iter().map(Response::text);
            bodies.any(|body| body.starts_with(start)).then_some(())
        });
    }

    /// Checks that no request has failed.
    fn finish(mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            client.join().unwrap();
        }
        let answers = self.answers.lock().unwrap();
        println!("{} requests", answers.len());
        let failed = Vec::from_iter(answers.iter().filter(|answer| answer.status != 200));
        assert!(failed.is_empty(), "{failed:?}");
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}
