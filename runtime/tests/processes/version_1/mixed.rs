//! Tests new masters in a cluster whose other nodes still run release 1cf39c78.

use super::Old;
use crate::support::{Running, http_json, until};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

/// The first bytes that the old release sent on a connection, as master 1 and as an agent.
const MASTER_1: &[u8] = b"TEPUI\x00\x00\x01\x04\x00\x00\x00\xef\x88\xff\xee\x01\x00\x00\x01";
const AGENT: &[u8] = b"TEPUI\x00\x00\x01\x03\x00\x00\x00\xb3\x83\x84\x89\x01\x00\x01";

fn call(address: &str, opening: &[u8]) {
    let mut stream = until("the master listens", || TcpStream::connect(address).ok());
    stream.write_all(opening).unwrap();
    assert_eq!(
        stream.read(&mut [0]).unwrap_or(0),
        0,
        "the master closes it"
    );
}

fn until_logged(node: &Running, text: &str) {
    until(text, || node.log_text().contains(text).then_some(()));
}

#[test]
fn both_sides_learn_of_the_other_version() {
    let old = Old::empty();
    let first = TcpListener::bind(&old.addresses[0]).unwrap();
    first.set_nonblocking(true).unwrap();
    let third = old.master(3);
    (0..3).for_each(|_| call(&old.addresses[2], MASTER_1));
    until_logged(
        &third,
        "refused master 1 at 127.0.0.1: it runs a release before 0.2.0",
    );
    let greeting = until("a hello of version 1 arrives", || {
        let (stream, _) = first.accept().ok()?;
        let mut bytes = Vec::new();
        // Read the preface, a hello with a four-byte payload, and an empty envelope.
        stream.take(8 + 12 + 10).read_to_end(&mut bytes).ok()?;
        Some(bytes).filter(|bytes| bytes.get(16) == Some(&1))
    });
    assert_eq!(greeting[16..20], [1, 0, 0, 3]);
    assert_eq!(greeting[28..], tepui_core::wire::VERSION.to_le_bytes());
    assert_eq!(third.log_text().matches("refused master 1").count(), 1);
}

#[test]
fn empty_masters_begin_no_cluster_once_an_old_agent_has_called() {
    let old = Old::empty();
    let first = old.master(1);
    call(&old.addresses[0], AGENT);
    until_logged(&first, "refused an agent");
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
    until_logged(&third, "refused an agent");
    let [mut first, _second] = [1, 2].map(|id| old.master(id));
    until_logged(&third, "replica is voting");
    first.kill();
    assert_eq!(old.weights()["last"], 7.0);
}
