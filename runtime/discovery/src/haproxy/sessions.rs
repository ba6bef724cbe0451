//! Counts the open requests and connections in all of HAProxy's workers, and ends those that cannot
//! or may not continue.

use super::process::Process;
use super::sockets;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// How many workers that reloads have replaced may keep serving their connections.
pub const OLD_WORKERS_MAX: usize = 100;
/// After this many retransmissions, a peer has acknowledged nothing for at least 1.4 seconds.
const SILENT_RETRANSMISSIONS: u32 = 3;
/// How many sessions of an old worker are ended in one round.
const SHUTDOWNS_MAX: usize = 500;

/// What is open on one instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Open {
    pub requests: u64,
    /// WebSockets and TCP connections, which have no foreseeable end.
    pub connections: u64,
}

/// The counters of one server in one worker.
#[derive(Debug, PartialEq, Eq)]
struct Server {
    backend: String,
    name: String,
    /// `None` for a Unix socket.
    address: Option<SocketAddr>,
    sessions: u64,
    is_http: bool,
    is_up: bool,
}

impl Server {
    /// The name by which commands and the table `upgraded` refer to the server.
    fn full_name(&self) -> String {
        format!("{}/{}", self.backend, self.name)
    }
}

/// Splits a line of CSV. Quoted fields keep their quotes.
fn fields(line: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let is_separator = |letter: char| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    };
    line.split(is_separator).collect()
}

/// Parses the response to `show stat`. Leaves out the servers that have no session and are not
/// down.
fn parse_servers(response: &str) -> Option<Vec<Server>> {
    let mut lines = response.lines();
    let header = fields(lines.next()?.strip_prefix("# ")?);
    let column = |name| header.iter().position(|title| *title == name);
    let sessions_at = column("scur")?;
    let status_at = column("status")?;
    let address_at = column("addr")?;
    let mode_at = column("mode")?;
    let mut servers = Vec::new();
    for line in lines.filter(|line| !line.is_empty()) {
        // Most lines are skipped, so split only their beginning, which has no quoted field.
        let start = Vec::from_iter(line.split(',').take(sessions_at.max(status_at) + 1));
        let sessions = start.get(sessions_at)?.parse().ok()?;
        let status = start.get(status_at)?;
        let is_down = status.starts_with("DOWN");
        if sessions == 0 && !is_down {
            continue;
        }
        let all = fields(line);
        servers.push(Server {
            backend: start[0].to_owned(),
            name: start[1].to_owned(),
            address: all.get(address_at)?.parse().ok(),
            sessions,
            is_http: *all.get(mode_at)? == "http",
            is_up: !is_down && !status.starts_with("MAINT"),
        });
    }
    Some(servers)
}

/// Parses the response to `show table`, whose lines look like `0x1: key=web/a use=1 conn_cur=1`.
fn parse_upgraded(response: &str) -> BTreeMap<&str, u64> {
    fn entry(line: &str) -> Option<(&str, u64)> {
        let value = |key| (line.split(' ')).find_map(|word| word.strip_prefix(key));
        Some((value("key=")?, value("conn_cur=")?.parse().ok()?))
    }
    response.lines().filter_map(entry).collect()
}

async fn servers(process: &Process, pid: u32) -> Option<Vec<Server>> {
    parse_servers(&process.ask_worker(pid, "show stat -1 4 -1").await?)
}

/// What is open on each instance, in all workers. `None` if a worker does not answer. `forwarded`
/// lists the instances that each backend reaches through its waiting room.
pub async fn open(
    process: &Process,
    forwarded: &[(String, SocketAddr)],
) -> Option<BTreeMap<SocketAddr, Open>> {
    let mut all: BTreeMap<SocketAddr, Open> = BTreeMap::new();
    for pid in process.workers().await?.all() {
        // Read the WebSockets last. One that closes in between then counts as a request, instead of
        // hiding one.
        let servers = servers(process, pid).await?;
        let table = process.ask_worker(pid, "show table upgraded").await?;
        let upgraded = parse_upgraded(&table);
        for server in servers {
            let connections = if server.is_http {
                upgraded.get(&*server.full_name()).copied().unwrap_or(0)
            } else {
                server.sessions
            };
            let addresses = match server.address {
                Some(address) => vec![address],
                None => {
                    let own = forwarded.iter().filter(|(name, _)| *name == server.backend);
                    own.map(|(_, address)| *address).collect()
                }
            };
            for address in addresses {
                let open = all.entry(address).or_default();
                open.requests += server.sessions.saturating_sub(connections);
                open.connections += connections;
            }
        }
    }
    Some(all)
}

/// Ends the requests that were sent to a lost host over a reused connection. The kernel does not
/// probe a connection with unacknowledged data, so they would wait for the response timeout.
///
/// A failed health check alone is not enough, because an overloaded or stopping instance fails it
/// too, and still answers the requests that it has.
pub async fn end_requests_to_lost_hosts(process: &Process) -> Option<()> {
    let workers = process.workers().await?;
    let current = *workers.current.first()?;
    let mut suspects = servers(process, current).await?;
    suspects.retain(|server| server.is_http && !server.is_up);
    if suspects.is_empty() {
        return Some(());
    }
    let mut sockets = sockets::established().await;
    sockets.retain(|socket| socket.retransmissions >= SILENT_RETRANSMISSIONS);
    let silent = BTreeSet::from_iter(sockets.iter().map(|socket| socket.peer));
    suspects.retain(|server| server.address.is_some_and(|one| silent.contains(&one)));
    if suspects.is_empty() {
        return Some(());
    }
    for server in suspects.iter().filter(|server| server.sessions > 0) {
        let name = server.full_name();
        tracing::warn!("ending the requests to {name}: its host does not answer");
        let command = format!("shutdown sessions server {name}");
        process.ask_worker(current, &command).await;
    }
    // An old worker refuses that command, because its backends are stopped.
    let words = |server: &Server| format!(" be={} srv={} ", server.backend, server.name);
    let lost = Vec::from_iter(suspects.iter().map(words));
    for pid in workers.old {
        let sessions = process.ask_worker(pid, "show sess").await?;
        let is_lost = |line: &&str| lost.iter().any(|words| line.contains(words));
        for line in sessions.lines().filter(is_lost).take(SHUTDOWNS_MAX) {
            let (id, _) = line.split_once(':')?;
            (process.ask_worker(pid, &format!("shutdown session {id}"))).await?;
        }
    }
    Some(())
}

/// If there are more than `max` old workers, stops those with the fewest connections.
pub async fn limit_old_workers(process: &Process, max: usize) -> Option<()> {
    let old = process.workers().await?.old;
    if old.len() <= max {
        return Some(());
    }
    let mut counted = Vec::new();
    for pid in old {
        let info = process.ask_worker(pid, "show info").await;
        let count = info.as_deref().and_then(|info| {
            let mut lines = info.lines();
            lines.find_map(|line| line.strip_prefix("CurrConns: ")?.parse::<u64>().ok())
        });
        // A worker that does not answer has probably exited, and its ID may be in use again.
        counted.extend(count.map(|count| (count, pid)));
    }
    counted.sort_unstable();
    counted.truncate(counted.len().saturating_sub(max));
    for (count, pid) in counted {
        tracing::warn!(
            "stopping an old HAProxy worker with {count} connections: more than {max} are running"
        );
        let _ = kill_process(Pid::from_raw(pid.try_into().ok()?)?, Signal::TERM);
    }
    Some(())
}

#[test]
fn only_busy_and_failed_servers_are_read() {
    let response = "# pxname,svname,scur,status,last_chk,addr,mode\n\
        web,idle,0,UP,,10.0.0.1:80,http\n\
        web,gone,0,MAINT,,10.0.0.2:80,http\n\
        db,lost,2,DOWN 1/2,\"refused, twice\",[::1]:5432,tcp\n\n";
    let expected = Server {
        backend: "db".into(),
        name: "lost".into(),
        address: "[::1]:5432".parse().ok(),
        sessions: 2,
        is_http: false,
        is_up: false,
    };
    assert_eq!(parse_servers(response), Some(vec![expected]));
    assert_eq!(parse_servers("Can't find the target PID\n"), None);
}
