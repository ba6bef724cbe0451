//! Measures how fast three masters on one disk make appends durable. Only the log is measured, with
//! the journals, links and loops of real masters.

use super::{Figures, synced};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike};
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tepui_core::durable::WriteSequence;
use tepui_core::ids::MasterId;
use tepui_core::model::MasterInfo;
use tepui_core::time::Now;
use tepui_core_master::log::{self, Config, Effect, Input, Lane};
use tepui_harness::ports::free_ports;
use tepui_process::disk::{ReplacedFile, Wal};
use tepui_process::driver::{Clock, Ended, Handle, NodeLoop, Ports};
use tepui_process::net::listener::{Incoming, accept, listen};
use tepui_process::net::masters::{ClusterIdentity, LocalMaster, MasterLinks};
use tepui_process::net::{FrameReader, FrameRoom, Kind};
use tepui_process::node::fresh_rng;
use tokio::sync::{Notify, mpsc, oneshot};

/// How long the election of a leader may take.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The initial size of a journal file. It is large enough that journals are rotated during the
/// measurement without having to grow first.
const JOURNAL_BYTES: u64 = 64 << 20;

/// Appends that wait for their result, by token.
type Waiting = Arc<Mutex<BTreeMap<u64, oneshot::Sender<bool>>>>;

struct LogPorts {
    journal: Wal,
    snapshot: ReplacedFile,
    masters: MasterLinks<log::Message>,
    waiting: Waiting,
    leads: Arc<AtomicBool>,
    node: Handle<log::Node>,
    told: [WriteSequence; 2],
}

impl Ports<log::Node> for LogPorts {
    fn perform(&mut self, _now: Now, effect: Effect) -> ControlFlow<Ended> {
        match effect {
            Effect::Send { to, message } => self.masters.send(to, message),
            Effect::Persist {
                lane: Lane::Log,
                sequence,
                write,
            } => {
                let starts_over = write.is_checkpoint();
                self.journal.append(sequence, &write, starts_over);
            }
            Effect::Persist {
                lane: Lane::Snapshot,
                sequence,
                write,
            } => self.snapshot.replace(sequence, write),
            Effect::Elected { .. } => self.leads.store(true, Ordering::Release),
            Effect::Demoted { .. } => self.leads.store(false, Ordering::Release),
            Effect::Appended { token, .. } => self.answer(token, true),
            Effect::Rejected { token, .. } => self.answer(token, false),
            Effect::TakeSnapshot { through } => {
                // The values are not stored, since only the log is measured.
                let node = self.node.clone();
                tepui_spawn::spawn(async move {
                    let state = Arc::from(&b"nothing"[..]);
                    node.input(Input::SnapshotTaken { through, state }).await;
                });
            }
            Effect::Halt(fatal) => return ControlFlow::Break(Ended::Failed(format!("{fatal:?}"))),
            Effect::Apply { .. }
            | Effect::InstallSnapshot { .. }
            | Effect::LeaderChanged { .. }
            | Effect::Changed { .. }
            | Effect::Notice(_) => {}
        }
        ControlFlow::Continue(())
    }

    fn flush(&mut self) {
        self.journal.flush();
    }

    fn persisted(&mut self) -> Result<Option<Input>, Ended> {
        let failed = |error: tepui_process::disk::DiskError| Ended::Failed(error.to_string());
        let durable = [
            (Lane::Log, self.journal.durable().map_err(failed)?),
            (Lane::Snapshot, self.snapshot.durable().map_err(failed)?),
        ];
        for ((lane, up_to), told) in durable.into_iter().zip(&mut self.told) {
            if up_to > *told {
                *told = up_to;
                return Ok(Some(Input::Persisted { lane, up_to }));
            }
        }
        Ok(None)
    }
}

impl LogPorts {
    fn answer(&self, token: u64, done: bool) {
        let mut waiting = self.waiting.lock();
        if let Some(answer) = waiting.remove(&token) {
            // Ignore a failed send, because the writer may have stopped waiting for the result.
            let _ = answer.send(done);
        }
    }
}

/// One master's replica of the log.
struct Replica {
    node: Handle<log::Node>,
    waiting: Waiting,
    leads: Arc<AtomicBool>,
}

async fn start(me: MasterId, members: &[MasterInfo], directory: &Path) -> Result<Replica, String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let directory = directory.join(me.to_string());
    let progress = Arc::new(Notify::new());
    let (journal, _) =
        Wal::open(&directory, JOURNAL_BYTES, Arc::clone(&progress)).map_err(|e| text(&e))?;
    let (snapshot, _) = ReplacedFile::open(&directory.join("snapshot"), Arc::clone(&progress))
        .map_err(|e| text(&e))?;
    let config = Config::new(me, members.to_vec()).map_err(|e| text(&e))?;
    let (node, inputs) = Handle::queue();
    let (broken, mut was_broken) = mpsc::channel(64);
    let myself = LocalMaster {
        id: me,
        address: String::new(),
        cluster: ClusterIdentity::default(),
    };
    let mut masters = MasterLinks::new(myself, broken);
    masters.keep(members.iter().map(|m| (m.id, m.address.clone())));
    let waiting = Waiting::default();
    let leads = Arc::new(AtomicBool::new(false));
    let ports = LogPorts {
        journal,
        snapshot,
        masters,
        waiting: Arc::clone(&waiting),
        leads: Arc::clone(&leads),
        node: node.clone(),
        told: Default::default(),
    };
    let clock = Clock::start();
    let rng = fresh_rng("append").map_err(|e| text(&e))?;
    let recovered = log::Recovered::default();
    let mut node_loop = NodeLoop::built(ports, |fx| {
        log::Node::recover(config, rng, recovered, clock.now(), fx)
    });
    tepui_spawn::spawn(async move { node_loop.run(clock, inputs, progress).await });
    let reporter = node.clone();
    tepui_spawn::spawn(async move {
        while let Some(with) = was_broken.recv().await {
            reporter.input(Input::LinkBroken { with }).await;
        }
    });
    let port = port_of(members, me);
    let listener =
        listen(IpAddr::V4(Ipv4Addr::LOCALHOST), port).map_err(|error| error.to_string())?;
    let receiver = node.clone();
    tepui_spawn::spawn(accept(listener, FrameRoom::default(), move |incoming| {
        let node = receiver.clone();
        async move {
            if let Incoming::Native(hello, stream) = incoming
                && let Kind::Master(from) = hello.kind
            {
                receive(from, stream, node).await;
            }
        }
    }));
    Ok(Replica {
        node,
        waiting,
        leads,
    })
}

async fn receive<R: tokio::io::AsyncRead + Unpin>(
    from: MasterId,
    mut reader: FrameReader<R>,
    node: Handle<log::Node>,
) {
    while let Ok(Some(message)) = reader.next().await {
        node.input(Input::Received { from, message }).await;
    }
}

fn port_of(members: &[MasterInfo], me: MasterId) -> u16 {
    let address = members.iter().find(|member| member.id == me);
    let port = address.and_then(|member| member.address.rsplit(':').next()?.parse().ok());
    port.expect("the address was built from a valid IP and port")
}

/// The results of the append benchmark with a given number of concurrent writers.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The number of writers, each with one append in flight.
    pub writers: usize,
    /// The size of each value.
    pub value_bytes: usize,
    /// The number of appends that became durable per second.
    pub appends_per_second: f64,
    /// The time from an append until its writer was notified that the value is chosen.
    pub latency: Figures,
    /// CPU time in user mode for each append, of the three masters and the writers together.
    pub user_ms: f64,
    /// CPU time in the kernel for each append: for the disk, the sockets, and waking threads.
    pub kernel_ms: f64,
}

/// The results of measuring how fast the masters make appends to their log durable.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The time of one write of a block with `fdatasync`, into a preallocated file, without other
    /// load.
    pub fdatasync: Figures,
    /// The share of an append's latency that is due to the disk. Three threads each write and sync
    /// one block at the same moment, in separate files; this is the time until two of them are
    /// done. A real append also takes time for the network, and for passing data between the
    /// threads of a master.
    pub quorum_fdatasync: Figures,
    /// The results, with one row for each number of concurrent writers that was measured.
    pub rows: Vec<Row>,
}

/// Runs the measurement for `seconds` with each number of writers. The logs are stored in a
/// directory on the disk under test.
///
/// # Errors
/// When the logs cannot start, or no leader is elected.
pub(crate) async fn measure(
    writers: &[usize],
    seconds: u64,
    value_bytes: usize,
    directory: &Path,
) -> Result<Report, String> {
    let directory = tempfile::tempdir_in(directory).map_err(|error| error.to_string())?;
    let text = |error: std::io::Error| error.to_string();
    let alone = synced::by_threads(1, directory.path()).map_err(text)?;
    let together = synced::by_threads(3, directory.path()).map_err(text)?;
    let ports = free_ports(3).map_err(|error| error.to_string())?;
    let members: Vec<MasterInfo> = (1..)
        .zip(&ports)
        .map(|(id, port)| MasterInfo {
            id: MasterId(id),
            address: format!("127.0.0.1:{port}"),
        })
        .collect();
    let mut replicas = Vec::new();
    for member in &members {
        replicas.push(start(member.id, &members, directory.path()).await?);
    }
    let started = Instant::now();
    let leader = loop {
        if let Some(leader) = replicas.iter().find(|r| r.leads.load(Ordering::Acquire)) {
            break leader;
        }
        if started.elapsed() > TIMEOUT {
            return Err(String::from("there is no leader"));
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    let mut rows = Vec::new();
    let tokens = Arc::new(AtomicU64::new(0));
    for count in writers {
        rows.push(row(leader, *count, seconds, value_bytes, &tokens).await?);
    }
    Ok(Report {
        fdatasync: Figures::of(alone),
        quorum_fdatasync: Figures::of(together),
        rows,
    })
}

async fn row(
    leader: &Replica,
    writers: usize,
    seconds: u64,
    value_bytes: usize,
    tokens: &Arc<AtomicU64>,
) -> Result<Row, String> {
    let before = cpu_ms()?;
    let start = Instant::now();
    let end = start + Duration::from_secs(seconds);
    let mut tasks = Vec::new();
    for _ in 0..writers {
        let node = leader.node.clone();
        let waiting = Arc::clone(&leader.waiting);
        let tokens = Arc::clone(tokens);
        let value: Arc<[u8]> = Arc::from(vec![7; value_bytes]);
        tasks.push(tepui_spawn::spawn(async move {
            let mut latencies = Vec::new();
            while Instant::now() < end {
                let token = tokens.fetch_add(1, Ordering::Relaxed);
                let (done, is_done) = oneshot::channel();
                waiting.lock().insert(token, done);
                let asked = Instant::now();
                let value = Arc::clone(&value);
                node.input(Input::Append { token, value }).await;
                if is_done.await != Ok(true) {
                    return Err(String::from("an append was refused: the leader changed"));
                }
                latencies.push(asked.elapsed());
            }
            Ok(latencies)
        }));
    }
    let mut all = Vec::new();
    for task in tasks {
        all.extend(task.await.map_err(|error| error.to_string())??);
    }
    let elapsed = start.elapsed().as_secs_f64();
    let after = cpu_ms()?;
    let each = |before: f64, after: f64| (after - before) / all.len().max(1) as f64;
    Ok(Row {
        writers,
        value_bytes,
        appends_per_second: all.len() as f64 / elapsed,
        user_ms: each(before.0, after.0),
        kernel_ms: each(before.1, after.1),
        latency: Figures::of(all),
    })
}

/// The CPU time of this process so far in milliseconds, in user mode and in the kernel.
fn cpu_ms() -> Result<(f64, f64), String> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).map_err(|error| error.to_string())?;
    let ms = |time: TimeVal| time.num_microseconds() as f64 / 1e3;
    Ok((ms(usage.user_time()), ms(usage.system_time())))
}
