//! Tests new masters in a cluster whose other nodes are older than the previous release.

use super::Old;
use crate::support::{Running, http_json, until};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use tepui_core::ids::MasterId;
use tepui_core::message::hello::{Hello, Kind};
use tepui_core::wire;

/// The first bytes that release 1cf39c78 sent on a connection, as master 1 and as an agent.
const MASTER_1: &[u8] = b"TEPUI\x00\x00\x01\x04\x00\x00\x00\xef\x88\xff\xee\x01\x00\x00\x01";
const AGENT: &[u8] = b"TEPUI\x00\x00\x01\x03\x00\x00\x00\xb3\x83\x84\x89\x01\x00\x01";

/// The first bytes that a node sends if it writes this version of the wire format.
fn opening(kind: Kind, version: u16) -> Vec<u8> {
    let mut hello = wire::encode(&Hello::from(kind));
    hello[..2].copy_from_slice(&version.to_le_bytes());
    let mut checksum = flate2::Crc::new();
    checksum.update(&hello);
    let header = [hello.len() as u32, checksum.sum()].map(u32::to_le_bytes);
    [&AGENT[..8], header.as_flattened(), &hello].concat()
}

/// Checks that the master refuses the connection, and names the release to install.
fn call(address: &str, opening: &[u8]) {
    let mut stream = until("the master listens", || TcpStream::connect(address).ok());
    let timeout = Some(Duration::from_secs(30));
    stream.set_read_timeout(timeout).unwrap();
    stream.write_all(opening).unwrap();
    let mut refusal = Vec::new();
    stream.read_to_end(&mut refusal).unwrap();
    let refusal = String::from_utf8_lossy(&refusal);
    assert!(refusal.contains("Install Tepui 0.4.0 or"), "{refusal}");
}

fn until_logged(node: &Running, text: &str) {
    until(text, || node.log_text().contains(text).then_some(()));
}

#[test]
fn both_sides_learn_of_the_other_version() {
    let old = Old::empty();
    let third = old.master(3);
    (0..3).for_each(|_| call(&old.addresses[2], MASTER_1));
    for kind in [Kind::Master(MasterId(2)), Kind::Agent, Kind::Scheduler] {
        call(&old.addresses[2], &opening(kind, wire::PREVIOUS - 1));
    }
    until_logged(&third, "a scheduler at");
    for who in ["master 1", "master 2", "an agent", "a scheduler"] {
        let warning = format!("{who} at 127.0.0.1 runs a release before 0.4.0");
        assert_eq!(third.log_text().matches(&warning).count(), 1, "{who}");
    }
}

#[test]
fn empty_masters_begin_no_cluster_once_an_old_agent_has_called() {
    let old = Old::empty();
    let first = old.master(1);
    call(&old.addresses[0], &opening(Kind::Agent, wire::PREVIOUS - 1));
    until_logged(&first, "an agent at");
    let others = [2, 3].map(|id| old.master(id));
    until_logged(&first, "not creating a new cluster");
    // Wait until masters 2 and 3 log that their replicas are starting, which is as far as they can
    // get without master 1.
    others
        .iter()
        .for_each(|other| until_logged(other, "replica is starting"));
    assert!(!first.log_text().contains("replica is starting"));
    for address in &old.addresses[..3] {
        let metrics = until("metrics", || http_json(address, "/metrics/snapshot"));
        assert_eq!(metrics["master/elected"], 0.0);
    }
    drop(first);
    let _first = old.master(1);
    assert!(old.weights().is_empty());
}

#[test]
fn an_empty_master_joins_converted_ones_while_old_agents_call() {
    let old = Old::unpack("busy");
    std::fs::remove_dir_all(old.path("master-3")).unwrap();
    let third = old.master(3);
    call(&old.addresses[2], AGENT);
    until_logged(&third, "an agent at");
    let [mut first, _second] = [1, 2].map(|id| old.master(id));
    until_logged(&third, "replica is voting");
    first.kill();
    assert_eq!(old.weights()["last"], 7.0);
}
