//! Real processes with disks that lose acknowledged writes, and with frames that no master sends.

use crate::support::cluster::{Cluster, leads};
use crate::support::{WAIT_TIMEOUT, flip, until};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tepui_core::ballot::Ballot;
use tepui_core::ids::MasterId;
use tepui_core_master::log::{Message, Position};
use tepui_process::net::Kind;
use tepui_process::net::dial::connect;
use tepui_process::net::framing::encode_frame;
use tokio::io::AsyncWriteExt;

/// Starts three masters that keep their marks, the files that reveal lost writes, in the cluster's
/// `state` directory.
fn three() -> Cluster {
    let mut cluster = Cluster::new(3, None);
    cluster.start_masters(&[&format!("--state_dir={}", cluster.path("state").display())]);
    cluster
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").arg(from).arg(to).status();
    assert!(status.unwrap().success());
}

/// Writes a weight and returns once it is acknowledged.
fn write(cluster: &Cluster, weight: u32) {
    let weights = serde_json::json!([{ "role": "r", "weight": weight }]);
    let leader = &cluster.masters[cluster.leader()];
    leader.api.put("/weights", &weights).expect(200);
}

/// Reads the first role weight from the leader's `/weights` endpoint.
fn read(cluster: &Cluster) -> f64 {
    let leader = cluster.leader();
    let weights = cluster.get(leader, "/weights").unwrap();
    weights[0]["weight"].as_f64().unwrap()
}

fn until_logged(cluster: &Cluster, text: &str) {
    until(&format!("'{text}' is logged"), || cluster.logs().find(text));
}

/// Builds a cluster in which a majority lacks acknowledged writes: the third master misses twenty
/// writes, and the first master's disk is replaced by an older copy without them.
fn set_back() -> Cluster {
    let mut cluster = three();
    write(&cluster, 1);
    cluster.until_replicated();
    cluster.masters[2].kill();
    let first = cluster.work_dir("master", 0);
    let saved = cluster.path("saved");
    copy(&first, &saved);
    for weight in 2..=21 {
        write(&cluster, weight);
    }
    cluster.masters[0].kill();
    cluster.masters[1].kill();
    fs::remove_dir_all(&first).unwrap();
    copy(&saved, &first);
    cluster
}

#[test]
fn an_older_copy_is_noticed_by_its_mark_and_nothing_is_lost() {
    let mut cluster = set_back();
    cluster.masters[0].start();
    cluster.masters[2].start();
    until_logged(&cluster, "an older copy was put in its place");
    assert_eq!(
        cluster
            .masters
            .iter()
            .position(|master| leads(&master.api.0)),
        None,
        "nobody leads without the writes"
    );
    cluster.masters[1].start();
    assert_eq!(read(&cluster), 21.0);
    cluster.until_replicated();

    // Check that the first master is a full member again: the cluster must keep working when
    // another master is killed.
    cluster.masters[1].kill();
    assert_eq!(read(&cluster), 21.0);
}

#[test]
fn without_marks_two_histories_stop_the_leader_until_one_is_discarded() {
    let mut cluster = set_back();
    fs::remove_dir_all(cluster.path("state")).unwrap();
    cluster.masters[0].start();
    cluster.masters[2].start();
    assert_eq!(read(&cluster), 1.0, "nobody is there who could notice");
    write(&cluster, 50);
    cluster.masters[1].start();
    // Whichever master notices first, its message has these words.
    until_logged(&cluster, "has learned another value at position");

    // Follow the advice in the error message, and discard one of the two histories.
    for master in &mut cluster.masters {
        master.kill();
    }
    fs::remove_dir_all(cluster.work_dir("master", 1)).unwrap();
    for master in &mut cluster.masters {
        master.start();
    }
    cluster.until_replicated();
    assert_eq!(read(&cluster), 50.0);
}

#[test]
fn damage_in_two_masters_is_repaired_from_each_other() {
    let mut cluster = three();
    for weight in 1..=40 {
        write(&cluster, weight);
    }
    cluster.until_replicated();
    for master in &mut cluster.masters {
        master.kill();
    }
    flip(&cluster.work_dir("master", 0), 1, 5);
    flip(&cluster.work_dir("master", 1), 2, 5);
    // The two masters with damaged journals must recover the value on their own, so the intact
    // third master is started only later.
    cluster.masters[0].start();
    cluster.masters[1].start();
    assert_eq!(read(&cluster), 40.0);
    cluster.masters[2].start();
    cluster.until_replicated();
    assert!(cluster.logs().contains("is repaired from peers"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_with_the_highest_ballot_of_all_changes_nothing() {
    let mut cluster = three();
    write(&cluster, 1);
    cluster.until_replicated();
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
            // Retry in a loop, because the real master 2 reconnects and may replace this connection
            // before the frame is read.
            let mut stream = connect(&address, Kind::Master(proposer)).await.unwrap();
            stream.write_all(&frame).await.unwrap();
            stream.flush().await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
            if cluster.logs().contains("whose ballot is far beyond") {
                break;
            }
            assert!(start.elapsed() < WAIT_TIMEOUT, "{}", cluster.logs());
        }
    }
    for master in &mut cluster.masters {
        master.kill();
    }
    for master in &mut cluster.masters {
        master.start();
    }
    write(&cluster, 2);
    assert_eq!(read(&cluster), 2.0);
}
