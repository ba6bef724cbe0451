//! Receives queries over UDP and TCP. Slow resolvers and idle clients do not delay other queries.

use super::datagram::Datagrams;
use super::forward::{Resolver, forward, read_message, write_message};
use super::wire::{Code, Query, RECURSION_AVAILABLE, Response, Transport};
use ipnet::IpNet;
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Once};
use std::time::Duration;
use tepui_spawn::SpawnBoxed;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// The maximum number of concurrent forwarded queries. Each uses a file descriptor, and a process
/// often has only 1,024.
const FORWARDS_MAX: usize = 256;
const CONNECTIONS_MAX: usize = 256;
/// The time limit for one query and its answer on a TCP connection. After it, the connection is
/// closed.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The addresses between which a query has travelled.
#[derive(Clone, Copy)]
pub struct Ends {
    pub client: IpAddr,
    pub local: IpAddr,
}

/// The names for which a server answers itself.
pub trait Authority: Send + Sync + 'static {
    /// How many seconds clients may cache an answer.
    fn ttl(&self) -> u32;

    /// Fills in `response`. Returns `None` if the query is for the resolvers.
    fn answer(&self, query: &Query, ends: Ends, response: &mut Response<'_>) -> Option<Code>;
}

/// The clients whose queries are forwarded to the resolvers.
pub enum Clients {
    All,
    Only(Vec<IpNet>),
}

impl Clients {
    pub fn contains(&self, client: IpAddr) -> bool {
        match self {
            Clients::All => true,
            Clients::Only(subnets) => subnets.iter().any(|subnet| subnet.contains(&client)),
        }
    }
}

struct Server {
    authority: Box<dyn Authority>,
    resolvers: Vec<Arc<Resolver>>,
    clients: Clients,
    /// Only the first refused client is logged, so that others cannot fill the log.
    first_refusal: Once,
}

enum Outcome {
    Reply(Vec<u8>),
    Forward(Query),
}

pub async fn serve(
    udp: Datagrams,
    tcp: TcpListener,
    authority: impl Authority,
    resolvers: Vec<SocketAddr>,
    clients: Clients,
) {
    let resolvers = resolvers.into_iter().map(Resolver::new).collect();
    let server = Arc::new(Server {
        authority: Box::new(authority),
        resolvers,
        clients,
        first_refusal: Once::new(),
    });
    tokio::join!(serve_udp(&server, Arc::new(udp)), serve_tcp(&server, tcp));
}

impl Server {
    fn handle(&self, message: &[u8], ends: Ends, transport: Transport) -> Option<Outcome> {
        let query = Query::parse(message)?;
        let mut response = Response::new(&query, transport, self.authority.ttl());
        let may_forward = !self.resolvers.is_empty() && self.clients.contains(ends.client);
        if may_forward {
            response.flags |= RECURSION_AVAILABLE;
        }
        let answer = || self.authority.answer(&query, ends, &mut response);
        let code = match query.error.or_else(answer) {
            Some(code) => code,
            None if may_forward => return Some(Outcome::Forward(query)),
            None if self.resolvers.is_empty() => Code::Refused,
            None => {
                self.first_refusal.call_once(|| {
                    tracing::warn!(
                        "refused to forward a query from {}. If that client is yours, list the \
                         subnets of all your clients in --forward_for. Further refusals are not \
                         logged",
                        ends.client
                    );
                });
                Code::Refused
            }
        };
        Some(Outcome::Reply(response.finish(code)))
    }

    async fn forward(&self, query: &Query, message: &[u8], transport: Transport) -> Vec<u8> {
        let response = forward(&self.resolvers, query, message, transport).await;
        response.unwrap_or_else(|| failure(query))
    }

    /// Answers one query. Returns `None` if the connection must be closed.
    async fn exchange(&self, stream: &mut TcpStream) -> Option<()> {
        let message = read_message(stream).await.ok()?;
        let ends = Ends {
            client: stream.peer_addr().ok()?.ip().to_canonical(),
            local: stream.local_addr().ok()?.ip().to_canonical(),
        };
        let reply = match self.handle(&message, ends, Transport::Tcp)? {
            Outcome::Reply(reply) => reply,
            Outcome::Forward(query) => self.forward(&query, &message, Transport::Tcp).await,
        };
        write_message(stream, &reply).await.ok()
    }
}

/// The reply to a query that could not be forwarded.
fn failure(query: &Query) -> Vec<u8> {
    let mut response = Response::new(query, Transport::Udp, 0);
    response.flags |= RECURSION_AVAILABLE;
    response.finish(Code::ServerFailure)
}

async fn serve_udp(server: &Arc<Server>, socket: Arc<Datagrams>) {
    let mut forwards = JoinSet::new();
    let mut buffer = vec![0; 4096];
    loop {
        // An error affects only one datagram, and its client will retry.
        let Ok((length, path)) = socket.receive(&mut buffer).await else {
            continue;
        };
        while forwards.try_join_next().is_some() {}
        let ends = Ends {
            client: path.client_address(),
            local: path.local_address(),
        };
        let reply = match server.handle(&buffer[..length], ends, Transport::Udp) {
            None => continue,
            Some(Outcome::Reply(reply)) => reply,
            Some(Outcome::Forward(query)) if forwards.len() >= FORWARDS_MAX => failure(&query),
            Some(Outcome::Forward(query)) => {
                let server = Arc::clone(server);
                let socket = Arc::clone(&socket);
                let message = buffer[..length].to_vec();
                forwards.spawn_boxed(async move {
                    let reply = server.forward(&query, &message, Transport::Udp).await;
                    let _ = socket.send(&reply, path).await;
                });
                continue;
            }
        };
        let _ = socket.send(&reply, path).await;
    }
}

async fn serve_tcp(server: &Arc<Server>, listener: TcpListener) {
    let mut connections = JoinSet::new();
    let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            // Accepting fails when the process has run out of file descriptors. Wait and retry,
            // because open connections close within seconds.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        oldest_first.retain(|connection| !connection.is_finished());
        // Closing the oldest connection keeps idle clients from locking out new ones.
        if oldest_first.len() >= CONNECTIONS_MAX
            && let Some(oldest) = oldest_first.pop_front()
        {
            oldest.abort();
        }
        let server = Arc::clone(server);
        oldest_first.push_back(connections.spawn_boxed(async move {
            while let Ok(Some(())) = timeout(CONNECTION_TIMEOUT, server.exchange(&mut stream)).await
            {
            }
        }));
    }
}
