//! Real processes with disks that lose acknowledged writes, and with frames that no master sends.

use crate::support::client::{Request, ask};
use crate::support::{PATIENCE, flip};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tepui_base::net::Kind;
use tepui_base::net::dial::connect;
use tepui_base::net::framing::encode_frame;
use tepui_core::ids::MasterId;
use tepui_core::log::{Ballot, Message, Position};
use tepui_measure::cluster::{Cluster, Plan};
use tokio::io::AsyncWriteExt;

fn three(folder: &Path) -> Cluster {
    Cluster::start(Plan {
        binary: env!("CARGO_BIN_EXE_tepui").into(),
        folder: folder.to_owned(),
        masters: 3,
        agents: 0,
        resources: String::new(),
        master_flags: Vec::new(),
        agent_flags: Vec::new(),
    })
    .unwrap()
}

fn work_dir(folder: &Path, master: usize) -> PathBuf {
    folder.join(format!("master-{}", master + 1))
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(status.unwrap().success());
}

/// Writes a weight and returns once it is acknowledged.
async fn write(cluster: &Cluster, weight: u32) {
    let (leader, _) = cluster.wait_for_leader(PATIENCE).await.unwrap();
    let body = format!(r#"[{{"role":"r","weight":{weight}}}]"#);
    let request = Request {
        method: String::from("PUT"),
        path: String::from("/weights"),
        headers: Vec::new(),
        body: body.into_bytes(),
    };
    let address = cluster.address(leader).to_owned();
    let answer = tokio::task::spawn_blocking(move || ask(&address, &request));
    assert_eq!(answer.await.unwrap().status, 200);
}

/// The weight that the leader returns.
async fn read(cluster: &Cluster) -> f64 {
    let (leader, _) = cluster.wait_for_leader(PATIENCE).await.unwrap();
    let weights = cluster.ask(leader, "/weights").await.unwrap();
    weights[0]["weight"].as_f64().unwrap()
}

async fn until_logged(cluster: &Cluster, text: &str) {
    let start = Instant::now();
    while !cluster.logs().contains(text) {
        assert!(
            start.elapsed() < PATIENCE,
            "no '{text}' in {}",
            cluster.logs()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The third master misses twenty writes, and the disk of the first is replaced by a copy without
/// them. So these two are a majority that lacks acknowledged writes.
async fn set_back(folder: &Path) -> Cluster {
    let mut cluster = three(folder);
    write(&cluster, 1).await;
    cluster.wait_for_replicas(PATIENCE).await.unwrap();
    cluster.kill(2).unwrap();
    let (first, saved) = (work_dir(folder, 0), folder.join("saved"));
    copy(&first, &saved);
    for weight in 2..=21 {
        write(&cluster, weight).await;
    }
    cluster.kill(0).unwrap();
    cluster.kill(1).unwrap();
    fs::remove_dir_all(&first).unwrap();
    copy(&saved, &first);
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_is_noticed_by_its_mark_and_nothing_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = set_back(folder.path()).await;
    cluster.restart(0).unwrap();
    cluster.restart(2).unwrap();
    until_logged(&cluster, "an older copy was put in its place").await;
    assert_eq!(
        cluster.leader().await,
        None,
        "nobody leads without the writes"
    );
    cluster.restart(1).unwrap();
    assert_eq!(read(&cluster).await, 21.0);
    cluster.wait_for_replicas(PATIENCE).await.unwrap();

    // The first master is a full member again.
    cluster.kill(1).unwrap();
    assert_eq!(read(&cluster).await, 21.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_marks_two_histories_stop_the_leader_until_one_is_discarded() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = set_back(folder.path()).await;
    fs::remove_dir_all(folder.path().join("state")).unwrap();
    cluster.restart(0).unwrap();
    cluster.restart(2).unwrap();
    assert_eq!(
        read(&cluster).await,
        1.0,
        "nobody is there who could notice"
    );
    write(&cluster, 50).await;
    cluster.restart(1).unwrap();
    until_logged(&cluster, "two histories of the registry exist").await;

    // As the error message says: discard one of the two histories.
    for master in 0..3 {
        cluster.kill(master).unwrap();
    }
    fs::remove_dir_all(work_dir(folder.path(), 1)).unwrap();
    for master in 0..3 {
        cluster.restart(master).unwrap();
    }
    cluster.wait_for_replicas(PATIENCE).await.unwrap();
    assert_eq!(read(&cluster).await, 50.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_in_two_masters_is_repaired_from_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = three(folder.path());
    for weight in 1..=40 {
        write(&cluster, weight).await;
    }
    cluster.wait_for_replicas(PATIENCE).await.unwrap();
    for master in 0..3 {
        cluster.kill(master).unwrap();
    }
    flip(&work_dir(folder.path(), 0), 1, 5);
    flip(&work_dir(folder.path(), 1), 2, 5);
    // The third, intact master is not needed.
    cluster.restart(0).unwrap();
    cluster.restart(1).unwrap();
    assert_eq!(read(&cluster).await, 40.0);
    cluster.restart(2).unwrap();
    cluster.wait_for_replicas(PATIENCE).await.unwrap();
    assert!(cluster.logs().contains("is repaired from peers"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_with_the_highest_ballot_of_all_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = three(folder.path());
    write(&cluster, 1).await;
    cluster.wait_for_replicas(PATIENCE).await.unwrap();
    let proposer = MasterId(2);
    let prepare = Message::Prepare {
        ballot: Ballot {
            round: u64::MAX,
            proposer,
        },
        first: Position(1),
    };
    let mut frame = Vec::new();
    encode_frame(&prepare, &mut frame).unwrap();
    for master in [0, 2] {
        let address = cluster.address(master).to_owned();
        let start = Instant::now();
        loop {
            // The real master 2 connects again, and may replace this link before the frame is read.
            let mut stream = connect(&address, Kind::Master(proposer)).await.unwrap();
            stream.write_all(&frame).await.unwrap();
            stream.flush().await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
            if cluster.logs().contains("whose ballot is far beyond") {
                break;
            }
            assert!(start.elapsed() < PATIENCE, "{}", cluster.logs());
        }
    }
    for master in 0..3 {
        cluster.kill(master).unwrap();
    }
    for master in 0..3 {
        cluster.restart(master).unwrap();
    }
    write(&cluster, 2).await;
    assert_eq!(read(&cluster).await, 2.0);
}
