//! What every member does: it runs commands for the other members, and forwards the connections of
//! its own remote shell.

use crate::directory::Directory;
use crate::frame::{Frame, Host, unexpected};
use crate::settings::{Address, Settings, name};
use crate::tls::Tls;
use crate::{cannot, first, mpi, note, session};
use std::ffi::{OsStr, OsString};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net as blocking;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream, lookup_host};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_rustls::{client, server};

/// The time limit for a handshake, and for an answer that needs no work.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a member waits to be stopped after it has lost another one. If it failed at once, the
/// queue could see this failure before its cause, such as a preemption, and use up a retry. The
/// time is longer than the masters need to notice a lost host.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// The exit code of a member that was stopped.
pub const STOPPED: u8 = 128 + 15;

/// The most connections that can be in their handshake at the same time.
const HANDSHAKES_MAX: usize = 128;

/// The most commands that a member runs for the others at the same time.
const SESSIONS_MAX: u32 = 256;

/// The pause after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub type Connection = client::TlsStream<TcpStream>;
type Accepted = server::TlsStream<TcpStream>;

pub struct Member {
    pub settings: Settings,
    tls: Tls,
    /// The first member creates its directory before all others, so that it gets the symlink.
    directory: OnceLock<Directory>,
    sessions: Semaphore,
    /// Becomes true with SIGTERM.
    stopping: watch::Sender<bool>,
}

/// Returns the task's exit code.
pub async fn run(script: &[OsString]) -> io::Result<u8> {
    let mut terminate = signal(SignalKind::terminate())?;
    let settings = Settings::read(|name| std::env::var(name).ok())?;
    let member = Arc::new(Member {
        tls: Tls::new(&settings.key, &name(settings.rank)).map_err(io::Error::other)?,
        settings,
        directory: OnceLock::new(),
        sessions: Semaphore::new(SESSIONS_MAX as usize),
        stopping: watch::Sender::new(false),
    });
    let members = listen(&member.settings.addresses[member.settings.rank]).await?;
    let shells = listen_for_shells(&member.settings).map_err(cannot("create a Unix socket"))?;
    let (greetings, greeted) = mpsc::channel(1);
    tepui_spawn::spawn(accept_members(Arc::clone(&member), members, greetings));
    tepui_spawn::spawn(accept_shells(Arc::clone(&member), shells));
    let stopping = member.stopping.clone();
    tepui_spawn::spawn(async move {
        terminate.recv().await;
        stopping.send_replace(true);
    });
    let result = match member.settings.rank {
        0 => first::run(&member, script).await,
        _ => member.follow(greeted).await,
    };
    if *member.stopping.borrow() {
        // Let the commands use the task's grace period. The agent kills them when it is over.
        drop(member.sessions.acquire_many(SESSIONS_MAX).await);
    }
    result
}

impl Member {
    pub fn create_directory(&self) -> io::Result<&Directory> {
        let directory = Directory::create(&self.settings)?;
        Ok(self.directory.get_or_init(|| directory))
    }

    /// Returns once the task has received SIGTERM.
    pub async fn stopped(&self) {
        // The sender is a field of `self`, so the channel cannot be closed.
        let _ = self.stopping.subscribe().wait_for(|stops| *stops).await;
    }

    /// Reports the loss of another member, and waits for the queue to stop this one.
    pub async fn await_stop(&self, lost: usize) -> io::Result<u8> {
        let lost = self.settings.describe(lost);
        note(format!("lost the connection to {lost}"));
        match timeout(STOP_TIMEOUT, self.stopped()).await {
            Ok(()) => Ok(STOPPED),
            Err(_) => Err(io::Error::other(format!("cannot continue without {lost}"))),
        }
    }

    pub async fn connect(&self, rank: usize) -> io::Result<Connection> {
        let Address { host, port } = &self.settings.addresses[rank];
        let connecting = async {
            let stream = TcpStream::connect((host.as_str(), *port)).await?;
            stream.set_nodelay(true)?;
            self.tls.connect(name(rank), stream).await
        };
        timeout(ANSWER_TIMEOUT, connecting).await?
    }

    /// The life of every member but the first. `greeted` yields the connections that have sent
    /// [`Frame::Hello`].
    async fn follow(&self, mut greeted: mpsc::Receiver<Accepted>) -> io::Result<u8> {
        let following = async {
            let mut next = greeted.recv().await.ok_or_else(unexpected)?;
            let directory = self.create_directory()?;
            loop {
                tokio::select! {
                    result = until_done(next, directory) => match result {
                        Ok(()) => return Ok(0),
                        Err(_) => tokio::select! {
                            result = self.await_stop(0) => return result,
                            Some(again) = greeted.recv() => next = again,
                        },
                    },
                    // The first member connects again if the answer took too long.
                    Some(again) = greeted.recv() => next = again,
                }
            }
        };
        tokio::select! {
            biased;
            () = self.stopped() => Ok(STOPPED),
            result = following => result,
        }
    }

    async fn serve_member(
        &self,
        stream: TcpStream,
        handshake: OwnedSemaphorePermit,
        greetings: &mpsc::Sender<Accepted>,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut stream = timeout(ANSWER_TIMEOUT, self.tls.accept(stream)).await??;
        drop(handshake);
        match timeout(ANSWER_TIMEOUT, Frame::receive(&mut stream)).await?? {
            Frame::Hello => greetings.try_send(stream).map_err(|_| unexpected()),
            Frame::Run(line) => {
                let directory = self.directory.get().ok_or_else(unexpected)?;
                let Ok(_session) = self.sessions.try_acquire() else {
                    let why = format!("a member runs at most {SESSIONS_MAX} commands at a time");
                    return session::refuse(stream, &why).await;
                };
                let mut command = directory.command("/bin/sh");
                command.arg("-c").arg(OsStr::from_bytes(&line));
                session::serve(stream, command, self.stopping.subscribe()).await
            }
            _ => Err(unexpected()),
        }
    }

    async fn serve_shell(&self, mut shell: UnixStream) -> io::Result<()> {
        // Every process on the host's network can reach an abstract socket. Other tasks can have
        // the same user, but the kernel shows the pid 0 for processes outside this PID namespace.
        let peer = shell.peer_cred()?;
        if peer.pid().is_none_or(|pid| pid == 0) {
            return Ok(());
        }
        if peer.uid() != rustix::process::geteuid().as_raw() {
            let why = "only the job's own user can use the remote shell: submit the job as the \
                       user that runs mpirun";
            return session::refuse(shell, why).await;
        }
        let Frame::Connect(host) = Frame::receive(&mut shell).await? else {
            return Err(unexpected());
        };
        let host = String::from_utf8_lossy(&host);
        let Some(rank) = self.settings.find(&host) else {
            let last = self.settings.addresses.len() - 1;
            let why = format!("'{host}' is not a host of this job: use a number from 0 to {last}");
            return session::refuse(shell, &why).await;
        };
        match self.connect(rank).await {
            Ok(remote) => forward(shell, remote).await,
            Err(error) => {
                let member = self.settings.describe(rank);
                session::refuse(shell, &format!("cannot connect to {member}: {error}")).await
            }
        }
    }
}

/// Answers the first member, and waits until the script has exited.
async fn until_done(mut first: Accepted, directory: &Directory) -> io::Result<()> {
    let host = Host {
        shares_memory: directory.is_link_taken,
        interface: mpi::interface_to(&[first.get_ref().0.peer_addr()?.ip()]),
    };
    Frame::Ready(host).send(&mut first).await?;
    match Frame::receive(&mut first).await? {
        Frame::Done => Frame::Done.send(&mut first).await,
        _ => Err(unexpected()),
    }
}

/// Copies in both directions until one of them ends. Neither side closes only one direction.
async fn forward(mut shell: UnixStream, remote: Connection) -> io::Result<()> {
    let (mut from_shell, mut to_shell) = shell.split();
    let (mut from_remote, mut to_remote) = tokio::io::split(remote);
    tokio::select! {
        sent = tokio::io::copy(&mut from_shell, &mut to_remote) => sent.map(drop),
        received = tokio::io::copy(&mut from_remote, &mut to_shell) => received.map(drop),
    }
}

async fn listen(Address { host, port }: &Address) -> io::Result<TcpListener> {
    if let Ok(ip) = host.parse::<IpAddr>()
        && let Ok(listener) = TcpListener::bind((ip, *port)).await
    {
        return Ok(listener);
    }
    // A host's name can resolve to another address on the host itself, and an address can be
    // behind NAT. So listen on all interfaces.
    let found = lookup_host((host.as_str(), *port)).await;
    let any = match found.map(|mut all| all.all(|one| one.is_ipv6())) {
        Ok(true) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
        _ => IpAddr::from(Ipv4Addr::UNSPECIFIED),
    };
    let bound = TcpListener::bind((any, *port)).await;
    bound.map_err(cannot(format!("listen on port {port}")))
}

fn listen_for_shells(settings: &Settings) -> io::Result<UnixListener> {
    let address = blocking::SocketAddr::from_abstract_name(settings.socket_name())?;
    let listener = blocking::UnixListener::bind_addr(&address)?;
    listener.set_nonblocking(true)?;
    UnixListener::from_std(listener)
}

async fn accept_members(
    member: Arc<Member>,
    listener: TcpListener,
    greetings: mpsc::Sender<Accepted>,
) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    while let Ok(handshake) = Arc::clone(&handshakes).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let member = Arc::clone(&member);
        let greetings = greetings.clone();
        // Errors are not logged: the client reports its own, and strangers must not fill the log.
        tepui_spawn::spawn(async move { member.serve_member(stream, handshake, &greetings).await });
    }
}

async fn accept_shells(member: Arc<Member>, listener: UnixListener) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let member = Arc::clone(&member);
        tepui_spawn::spawn(async move { member.serve_shell(stream).await });
    }
}
