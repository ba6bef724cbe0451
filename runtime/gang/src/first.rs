//! The first member, which runs the script once all the others are up.

use crate::frame::{Frame, Host, unexpected};
use crate::member::{ANSWER_TIMEOUT, Connection, Member, STOPPED};
use crate::session::exit_code;
use crate::{cannot, mpi, note};
use std::ffi::OsString;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// How long the other members may take to start. They may have to pull an image first.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// After this time, the task's standard error names a member that has not started.
const NOTE_DELAY: Duration = Duration::from_secs(10);

/// The bounds of the pause between two attempts to connect, which doubles.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A member that is up.
struct Peer {
    rank: usize,
    connection: Connection,
    host: Host,
}

/// Returns the script's exit code.
pub async fn run(member: &Arc<Member>, script: &[OsString]) -> io::Result<u8> {
    let Some((program, arguments)) = script.split_first() else {
        return Err(io::Error::other("the job has no command"));
    };
    let directory = member.create_directory()?;
    let peers = tokio::select! {
        biased;
        () = member.stopped() => return Ok(STOPPED),
        peers = gather(member) => peers?,
    };
    let mut command = directory.command(program);
    let variables = mpi::prepare(
        &member.settings,
        directory,
        &hosts(&peers),
        &addresses(&peers),
    )?;
    for (name, value) in variables {
        if !mpi::is_overridden(name, |own| std::env::var_os(own).is_some()) {
            command.env(name, value);
        }
    }
    // The script stays in this process group, so the agent's signals reach it directly.
    let started = command.args(arguments).spawn();
    let mut child = started.map_err(cannot(format!("start {}", program.display())))?;
    let code = exit_code(child.wait().await?);
    let lost = tokio::select! {
        biased;
        () = member.stopped() => return Ok(code),
        lost = dismiss(peers) => lost,
    };
    match lost {
        // Even the code 0 proves nothing: a script can ignore that `mpirun` has failed.
        Some(rank) => member.await_stop(rank).await,
        None => Ok(code),
    }
}

/// Waits for all other members, and returns them in order.
async fn gather(member: &Arc<Member>) -> io::Result<Vec<Peer>> {
    let mut waiting = JoinSet::new();
    for rank in 1..member.settings.addresses.len() {
        let member = Arc::clone(member);
        waiting.spawn_boxed(async move { wait_for(&member, rank).await });
    }
    let mut peers = Vec::new();
    while let Some(joined) = waiting.join_next().await {
        peers.push(joined??);
    }
    peers.sort_by_key(|peer| peer.rank);
    Ok(peers)
}

async fn wait_for(member: &Member, rank: usize) -> io::Result<Peer> {
    let began = Instant::now();
    let mut pause = PAUSE_MIN;
    let mut is_noted = false;
    loop {
        let error = match greet(member, rank).await {
            Ok(peer) => return Ok(peer),
            Err(error) => error,
        };
        let other = member.settings.describe(rank);
        if began.elapsed() > START_TIMEOUT {
            return Err(io::Error::other(format!(
                "cannot connect to {other} within {} s: {error}. Check that the hosts can resolve \
                 each other's names, and reach the ports that their agents offer",
                START_TIMEOUT.as_secs()
            )));
        }
        if began.elapsed() > NOTE_DELAY && !is_noted {
            note(format!("waiting for {other}: {error}"));
            is_noted = true;
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

async fn greet(member: &Member, rank: usize) -> io::Result<Peer> {
    let mut connection = member.connect(rank).await?;
    match exchange(&mut connection, &Frame::Hello).await? {
        Frame::Ready(host) => Ok(Peer {
            rank,
            connection,
            host,
        }),
        _ => Err(unexpected()),
    }
}

async fn exchange(connection: &mut Connection, request: &Frame) -> io::Result<Frame> {
    request.send(connection).await?;
    timeout(ANSWER_TIMEOUT, Frame::receive(connection)).await?
}

/// The hosts of all members, beginning with this one.
fn hosts(peers: &[Peer]) -> Vec<Host> {
    let sockets = peers.iter().map(|peer| peer.connection.get_ref().0);
    let addresses = sockets.filter_map(|socket| socket.peer_addr().ok());
    let own = Host {
        shares_memory: false,
        interface: mpi::interface_to(&Vec::from_iter(addresses.map(|address| address.ip()))),
    };
    let others = peers.iter().map(|peer| peer.host.clone());
    [own].into_iter().chain(others).collect()
}

/// The addresses at both ends of the connections to the other members.
fn addresses(peers: &[Peer]) -> Vec<IpAddr> {
    let sockets = peers.iter().map(|peer| peer.connection.get_ref().0);
    let ends = sockets.flat_map(|socket| [socket.local_addr(), socket.peer_addr()]);
    ends.flatten().map(|end| end.ip()).collect()
}

/// Tells all other members to exit. Returns the rank of one that did not confirm.
async fn dismiss(peers: Vec<Peer>) -> Option<usize> {
    let mut confirming = JoinSet::new();
    for mut peer in peers {
        confirming.spawn_boxed(async move {
            match exchange(&mut peer.connection, &Frame::Done).await {
                Ok(Frame::Done) => None,
                _ => Some(peer.rank),
            }
        });
    }
    confirming.join_all().await.into_iter().flatten().min()
}
