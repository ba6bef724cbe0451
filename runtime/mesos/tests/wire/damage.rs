//! Tests that no input makes the decoders panic or use unbounded memory.

use crate::random;
use proptest::prelude::*;
use tepui_mesos::limits::DEPTH_MAX;
use tepui_mesos::protobuf::ProtobufError;
use tepui_mesos::recordio::Decoder;
use tepui_mesos::reflect::{self, FieldInfo, Reflect};
use tepui_mesos::v1::{ContainerId, TaskInfo, agent, executor, master, scheduler};
use tepui_mesos::{convert, json, protobuf};

fn read_as_everything(bytes: &[u8]) {
    let _ = protobuf::decode::<executor::Call>(bytes);
    let _ = protobuf::decode::<master::Call>(bytes);
    let _ = protobuf::decode::<agent::Call>(bytes);
    let _ = json::decode::<master::Call>(bytes);
    let _ = json::decode_list::<master::Call>(bytes);
    for call in [
        protobuf::decode::<scheduler::Call>(bytes).ok(),
        json::decode::<scheduler::Call>(bytes).ok(),
    ] {
        let _ = call.map(|call| convert::scheduler::call_to_core(&call));
    }
    let call = protobuf::decode::<executor::Call>(bytes);
    let _ = call.map(|call| convert::executor::call_to_core(&call));
}

fn damaged(mut bytes: Vec<u8>, at: usize, with: u8, cut: bool) -> Vec<u8> {
    if bytes.is_empty() {
        return bytes;
    }
    let at = at % bytes.len();
    match cut {
        true => bytes.truncate(at),
        false => bytes[at] = with,
    }
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn bytes_that_are_nothing(bytes: Vec<u8>) {
        read_as_everything(&bytes);
        let mut decoder = Decoder::new(1024);
        let _ = decoder.decode(&bytes);
    }

    #[test]
    fn messages_that_were_damaged(seed: u64, at: usize, with: u8, cut: bool) {
        let call: scheduler::Call = random::message(seed);
        read_as_everything(&damaged(protobuf::encode(&call), at, with, cut));
        read_as_everything(&damaged(json::encode(&call), at, with, cut));
    }

    #[test]
    fn the_summaries_of_a_message_agree_with_its_fields(seed: u64, cleared: usize) {
        let mut task: TaskInfo = random::message(seed);
        let number = task.fields()[cleared % task.fields().len()].number;
        task.field_mut(number).unwrap().clear();
        let is_present = |info: &FieldInfo| !task.field(info.number).unwrap().is_absent();
        let present = task.fields().iter().filter(|info| is_present(info));
        assert!(present.eq(reflect::present_fields(&task).map(|(info, _)| info)));
        let is_complete = reflect::missing(&task, 1).is_empty();
        assert_eq!(reflect::is_complete(&task), is_complete);
        let decoded = protobuf::decode::<TaskInfo>(&protobuf::encode(&task));
        assert_eq!(decoded.is_ok(), is_complete);
    }

    #[test]
    fn random_calls_mean_something_or_are_refused(seed: u64) {
        let _ = convert::scheduler::call_to_core(&random::message(seed));
        let _ = convert::executor::call_to_core(&random::message(seed));
        let _ = convert::agent::to_core(&random::message(seed));
    }
}

#[test]
fn a_required_field_may_come_in_a_later_part_of_its_message() {
    // A container `c` whose parent is given twice: first empty, then with its value.
    let bytes = [0x0a, 1, b'c', 0x12, 0, 0x12, 3, 0x0a, 1, b'p'];
    assert!(protobuf::decode::<ContainerId>(&bytes).is_ok());
    for incomplete in [&bytes[..5], &bytes[3..]] {
        let decoded = protobuf::decode::<ContainerId>(incomplete);
        assert_eq!(decoded, Err(ProtobufError::Missing));
    }
}

#[test]
fn a_nested_message_may_have_any_length() {
    for length in [0, 125, 126, 16_380, 16_381, 3 << 20] {
        let parent = ContainerId {
            value: Some("p".repeat(length)),
            parent: None,
        };
        let child = ContainerId {
            value: Some(String::from("c")),
            parent: Some(Box::new(parent)),
        };
        assert!(protobuf::decode(&protobuf::encode(&child)) == Ok(child));
    }
}

#[test]
fn messages_in_messages_end_somewhere() {
    let mut bytes = vec![0x0a, 1, b'c'];
    for _ in 0..=DEPTH_MAX {
        let inner = bytes;
        bytes = vec![0x0a, 1, b'c', 0x12];
        let mut length = inner.len();
        while length >= 0x80 {
            bytes.push(length as u8 | 0x80);
            length >>= 7;
        }
        bytes.push(length as u8);
        bytes.extend(inner);
    }
    let deep = protobuf::decode::<ContainerId>(&bytes);
    assert_eq!(deep, Err(ProtobufError::Deep));
    let groups = [0x7b; 1_000_000];
    assert_eq!(
        protobuf::decode::<ContainerId>(&groups),
        Err(ProtobufError::Deep)
    );
    let text = "{\"parent\":".repeat(100_000);
    assert!(json::decode::<ContainerId>(text.as_bytes()).is_err());
}

#[test]
fn small_bodies_do_not_become_large_messages() {
    // Each of these empty messages takes two bytes on the wire, but hundreds of bytes once decoded.
    let empty = [0x0a, 0x00].repeat(4 << 20);
    let launch = protobuf::decode::<tepui_mesos::v1::TaskGroupInfo>(&empty);
    assert_eq!(launch, Err(ProtobufError::Large));
    let text = format!("{{\"tasks\":[{}{{}}]}}", "{},".repeat(4 << 20));
    let launch = json::decode::<tepui_mesos::v1::TaskGroupInfo>(text.as_bytes());
    assert!(launch.unwrap_err().to_string().contains("memory"));
}
