//! The name server of the cluster network. Each agent starts one for its own containers, and feeds
//! it as [`tepui_name_feed`] describes.

pub use tepui_name_feed::ARGUMENT;

use super::datagram::Datagrams;
use super::server::{self, Authority, Ends};
use super::wire::{self, Code, Data, Query, Response, Section};
use nix::errno::Errno;
use nix::unistd::{Gid, Uid, User, geteuid, setgid, setgroups, setuid};
use parking_lot::RwLock;
use socket2::{Domain, Socket, Type};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tepui_name_feed::{Changes, Client, Start};
use tepui_network::{Lookup, View};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::oneshot;
use tokio::time::sleep;

/// How long clients may cache an answer. An app keeps its address, but an instance gets another one
/// with each start.
const TTL_SECONDS: u32 = 5;

/// How often the server checks whether it was replaced.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long a replaced server keeps running, to answer the queries that it has forwarded.
const DRAIN: Duration = Duration::from_secs(2);

const BACKLOG: i32 = 256;

/// The conventional ID of the user `nobody` and its group.
const NOBODY: u32 = 65_534;

#[derive(Debug, Default)]
struct Names {
    apps: View,
    /// This host's containers.
    clients: BTreeMap<Ipv4Addr, Client>,
}

impl Names {
    fn apply(&mut self, changes: Changes) {
        if changes.replaces_apps {
            self.apps = View::default();
        }
        for change in &changes.apps {
            self.apps.apply(change);
        }
        for (address, client) in changes.containers {
            match client {
                Some(client) => self.clients.insert(address, client),
                None => self.clients.remove(&address),
            };
        }
    }
}

impl Authority for Arc<RwLock<Names>> {
    fn ttl(&self) -> u32 {
        TTL_SECONDS
    }

    fn answer(&self, query: &Query, ends: Ends, response: &mut Response<'_>) -> Option<Code> {
        let names = self.read();
        let client = match ends.client {
            IpAddr::V4(client) => names.clients.get(&client),
            IpAddr::V6(_) => None,
        };
        let Some(Client { group, segments }) = client else {
            return Some(Code::Refused);
        };
        if query.class != wire::INTERNET || query.name.is_empty() {
            return None;
        }
        let code = match names.apps.lookup_from(group, segments, &query.name) {
            Lookup::Addresses(addresses) => {
                if matches!(query.kind, wire::A | wire::ANY) {
                    add_addresses(&addresses, response);
                }
                Code::NoError
            }
            Lookup::Unknown => Code::NoSuchName,
            Lookup::Outside => return None,
        };
        response.flags |= wire::AUTHORITATIVE;
        Some(code)
    }
}

fn add_addresses(addresses: &[Ipv4Addr], response: &mut Response<'_>) {
    for address in addresses {
        if !response.add(Section::Answer, None, &Data::Address((*address).into())) {
            // The client repeats its query over TCP.
            response.flags |= wire::TRUNCATED;
            return;
        }
    }
}

/// The entry point of the process, which is started with [`ARGUMENT`].
///
/// # Errors
/// If the address cannot be used, or standard input is not an agent's socket.
pub fn run() -> Result<(), crate::Error> {
    let started = || {
        let agent = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let mut feed = BufReader::new(agent);
        let server = Server::start(&mut feed).and_then(|server| leave_root().map(|()| server));
        match server {
            Ok(server) => server.serve(feed),
            Err(error) => {
                writeln!(feed.get_ref(), "{error}")?;
                Err(error)
            }
        }
    };
    started().map_err(|error| crate::Error::Dns(format!("the name server has failed: {error}")))
}

struct Server {
    udp: std::net::UdpSocket,
    tcp: std::net::TcpListener,
    pid_file: File,
    resolvers: Vec<SocketAddr>,
    names: Arc<RwLock<Names>>,
}

impl Server {
    /// Reads the first message, opens the sockets, and replaces the previous server.
    fn start(feed: &mut BufReader<UnixStream>) -> io::Result<Server> {
        let mut line = String::new();
        feed.read_line(&mut line)?;
        let start: Start = serde_json::from_str(&line)?;
        let mut names = Names::default();
        names.apply(start.state);
        let address = start.address;
        let unusable = |error: io::Error| {
            let message = format!("cannot listen on {address}: {error}");
            io::Error::new(error.kind(), message)
        };
        let tcp = bind(address, Type::STREAM).map_err(unusable)?;
        let udp = bind(address, Type::DGRAM).map_err(unusable)?;
        tcp.listen(BACKLOG).map_err(unusable)?;
        Ok(Server {
            udp: udp.into(),
            tcp: tcp.into(),
            pid_file: replace_pid_file(&start.pid_file)?,
            resolvers: start.resolvers,
            names: Arc::new(RwLock::new(names)),
        })
    }

    /// Answers queries until this server is replaced, or no longer needed.
    fn serve(self, feed: BufReader<UnixStream>) -> io::Result<()> {
        let names = Arc::clone(&self.names);
        let (unneeded, is_unneeded) = oneshot::channel();
        std::thread::Builder::new().spawn(move || {
            // However the feed ends, the last state is the best that this process has.
            let _ = follow(feed, &names);
            if names.read().clients.is_empty() {
                let _ = unneeded.send(());
            }
        })?;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(async {
            let udp = Datagrams::new(UdpSocket::from_std(self.udp.try_clone()?)?)?;
            let tcp = TcpListener::from_std(self.tcp)?;
            // The cluster network may use any subnet.
            let clients = server::Clients::All;
            tokio::select! {
                () = server::serve(udp, tcp, self.names, self.resolvers, clients) => Ok(()),
                Ok(()) = is_unneeded => Ok(()),
                drained = drain_when_replaced(&self.pid_file, &self.udp) => drained,
            }
        })
    }
}

/// Opens a socket that shares its port with the previous and the next server. The kernel allows
/// that only among sockets of one user, so they must be opened as root: a task may run as `nobody`.
fn bind(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    socket.set_reuse_port(true)?;
    if kind == Type::STREAM {
        socket.set_reuse_address(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn replace_pid_file(path: &Path) -> io::Result<File> {
    let fresh = path.with_extension("new");
    let replace = || {
        fs::write(&fresh, std::process::id().to_string())?;
        let file = File::open(&fresh)?;
        fs::rename(&fresh, path)?;
        Ok(file)
    };
    replace().map_err(|error: io::Error| {
        let message = format!("cannot write {}: {error}", path.display());
        io::Error::new(error.kind(), message)
    })
}

fn leave_root() -> io::Result<()> {
    if !geteuid().is_root() {
        return Ok(());
    }
    let (uid, gid) = match User::from_name("nobody") {
        Ok(Some(user)) => (user.uid, user.gid),
        _ => (Uid::from_raw(NOBODY), Gid::from_raw(NOBODY)),
    };
    match setgid(gid) {
        // A user namespace that maps only root has no other account to switch to.
        Err(Errno::EINVAL) => return Ok(()),
        result => result?,
    }
    setgroups(&[])?;
    Ok(setuid(uid)?)
}

/// Confirms the start, and then applies and confirms the agent's changes until the agent exits.
fn follow(mut feed: BufReader<UnixStream>, names: &RwLock<Names>) -> io::Result<()> {
    loop {
        writeln!(feed.get_ref())?;
        let mut line = String::new();
        if feed.read_line(&mut line)? == 0 {
            return Ok(());
        }
        let changes = serde_json::from_str(&line)?;
        names.write().apply(changes);
    }
}

async fn drain_when_replaced(pid_file: &File, udp: &std::net::UdpSocket) -> io::Result<()> {
    while pid_file.metadata()?.nlink() > 0 {
        sleep(CHECK_INTERVAL).await;
    }
    // A connected socket receives only from its peer, so all new queries go to the successor. The
    // socket can still send the answers that are pending.
    udp.connect(udp.local_addr()?)?;
    sleep(DRAIN).await;
    Ok(())
}

#[cfg(test)]
mod tests;
