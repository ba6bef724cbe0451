//! Network namespaces, and clients and servers in them.

use nix::sched::{CloneFlags, unshare};
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::{self, Command};
use std::thread;
use std::time::{Duration, Instant};
use tepui_isolation::network::{OwnChildren, run_program, search_path, within};

/// For what must happen. It is long enough for an emulated processor.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The TCP and UDP port of [`Namespace::serve`].
pub const PORT: u16 = 5_432;

#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// It has no name, so nothing is left when the test's process ends.
pub struct Namespace(File);

impl Namespace {
    pub fn new() -> Namespace {
        let created = thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            File::open("/proc/thread-self/ns/net").unwrap()
        });
        let namespace = Namespace(created.join().unwrap());
        namespace.shell("ip link set lo up");
        namespace
    }

    pub fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/fd/{}", process::id(), self.0.as_raw_fd()))
    }

    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        within(&self.path(), work).unwrap()
    }

    /// Runs a program that must succeed, and returns its stdout.
    pub fn run(&self, mut command: Command, input: &str) -> String {
        command.env("PATH", search_path());
        let description = format!("{command:?}");
        let output = self.enter(|| run_program(&OwnChildren, command, input, TIMEOUT).unwrap());
        assert_eq!(output.status, 0, "{description}: {output:?}");
        output.stdout
    }

    pub fn shell(&self, script: &str) -> String {
        let mut command = Command::new("sh");
        command.args(["-ec", script]);
        self.run(command, "")
    }

    /// Answers each line and each datagram with `name` and the client's address.
    pub fn serve(&self, name: &'static str, port: u16) {
        let address = (Ipv4Addr::UNSPECIFIED, port);
        let listener = self.enter(|| TcpListener::bind(address).unwrap());
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(move || answer_lines(name, &stream));
            }
        });
        let socket = self.enter(|| UdpSocket::bind(address).unwrap());
        thread::spawn(move || {
            while let Ok((_, client)) = socket.recv_from(&mut [0; 16]) {
                let answer = format!("{name} sees {}", client.ip());
                // The client repeats its request.
                let _ = socket.send_to(answer.as_bytes(), client);
            }
        });
    }

    pub fn connect(&self, address: Ipv4Addr, port: u16) -> io::Result<Connection> {
        self.enter(|| Connection::open(address, port))
    }

    /// The answer on a new connection to [`PORT`].
    #[track_caller]
    pub fn ask(&self, address: Ipv4Addr) -> String {
        self.connect(address, PORT).unwrap().ask()
    }

    /// Whether a connection to [`PORT`] is refused, as opposed to accepted or dropped.
    pub fn is_refused(&self, address: Ipv4Addr) -> bool {
        let connection = self.connect(address, PORT);
        connection.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    }

    pub fn flow(&self, address: Ipv4Addr, port: u16) -> Flow {
        let socket = self.enter(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap());
        socket.connect((address, port)).unwrap();
        let timeout = Duration::from_millis(500);
        socket.set_read_timeout(Some(timeout)).unwrap();
        Flow(socket)
    }
}

fn answer_lines(name: &str, mut stream: &TcpStream) -> io::Result<()> {
    let answer = format!("{name} sees {}\n", stream.peer_addr()?.ip());
    for line in BufReader::new(stream).lines() {
        line?;
        stream.write_all(answer.as_bytes())?;
    }
    Ok(())
}

pub struct Connection(TcpStream);

impl Connection {
    pub fn open(address: Ipv4Addr, port: u16) -> io::Result<Connection> {
        let stream = TcpStream::connect_timeout(&SocketAddr::from((address, port)), TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Connection(stream))
    }

    /// The request fills several packets.
    #[track_caller]
    pub fn ask(&self) -> String {
        let request = "x".repeat(5_000) + "\n";
        (&self.0).write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        BufReader::new(&self.0).read_line(&mut answer).unwrap();
        answer.trim_end().to_owned()
    }
}

/// UDP datagrams between one pair of ports.
pub struct Flow(UdpSocket);

impl Flow {
    pub fn wait_for(&self, answer: &str) {
        wait_until(&format!("UDP is answered with '{answer}'"), || {
            let mut buffer = [0; 64];
            let received = self.0.send(b"?").and_then(|_| self.0.recv(&mut buffer));
            received.is_ok_and(|length| buffer[..length].starts_with(answer.as_bytes()))
        });
    }
}
