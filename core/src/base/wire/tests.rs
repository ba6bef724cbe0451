use super::*;
use alloc::string::{String, ToString};
use alloc::vec;
use serde::Deserialize;

mod former;
mod properties;
mod speed;

#[test]
fn what_is_encoded_is_decoded() {
    let value = (7_u32, vec![1_u8, 2, 3], String::from("x"));
    assert_eq!(decode::<(u32, Vec<u8>, String)>(&encode(&value)), Ok(value));
}

#[test]
fn every_cut_of_an_envelope_is_refused() {
    let bytes = encode(&(7_u32, vec![1_u8, 2, 3]));
    for end in 0..bytes.len() {
        assert!(
            decode::<(u32, Vec<u8>)>(&bytes[..end]).is_err(),
            "cut at {end}"
        );
    }
}

#[test]
fn an_old_version_says_what_to_do() {
    let mut bytes = encode(&1_u8);
    bytes[0] = 1;
    let error = decode::<u8>(&bytes).unwrap_err();
    assert_eq!(error, DecodeError::Version { found: 1 });
    assert!(error.to_string().contains("upgrade"));
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Today {
    Shared { x: u8 },
}

#[derive(Serialize)]
enum Tomorrow {
    Shared { x: u8, more: Vec<u8> },
    Added,
}

/// Encodes `value`, and marks it with the next wire version, as if a newer build had written it.
fn from_tomorrow(value: &Tomorrow) -> Vec<u8> {
    let mut bytes = encode(value);
    bytes[..2].copy_from_slice(&(VERSION + 1).to_le_bytes());
    bytes
}

#[test]
fn an_unknown_variant_is_an_error_of_its_own_if_a_newer_build_wrote_it() {
    let newer = from_tomorrow(&Tomorrow::Added);
    let error = decode::<Today>(&newer).unwrap_err();
    assert!(matches!(error, DecodeError::Newer { found, .. } if found == VERSION + 1));
    assert!(error.to_string().contains("variant 1 of Today"), "{error}");
    assert!(error.to_string().contains("upgrade this node"), "{error}");
    let ours = decode::<Today>(&encode(&Tomorrow::Added));
    assert!(matches!(ours, Err(DecodeError::Malformed { .. })));
}

#[test]
fn short_input_cannot_take_much_memory() {
    let honest = vec![String::from("task"); 1_000_000];
    assert_eq!(decode(&encode(&honest)), Ok(honest));
    let empty = encode(&vec![String::new(); 8_000_000]);
    let error = decode::<Vec<String>>(&empty).unwrap_err();
    assert!(error.to_string().contains("memory"), "{error}");
}

#[test]
fn states_that_must_be_equal_lose_only_defaults() {
    let known = |more| from_tomorrow(&Tomorrow::Shared { x: 7, more });
    for bytes in [known(vec![]), known(vec![9])] {
        assert_eq!(decode(&bytes), Ok(Today::Shared { x: 7 }));
    }
    assert_eq!(decode_exact(&known(vec![])), Ok(Today::Shared { x: 7 }));
    let error = decode_exact::<Today>(&known(vec![9])).unwrap_err();
    assert!(matches!(error, DecodeError::Newer { .. }), "{error}");
}

#[test]
fn a_struct_may_begin_and_end_with_fields_that_take_no_bytes() {
    type Empty = ((), [u8; 0]);
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Hollow {
        first: Empty,
        x: u8,
        last: Empty,
    }
    let hollow = Hollow {
        first: Empty::default(),
        x: 3,
        last: Empty::default(),
    };
    assert_eq!(encode(&hollow)[2..], [1, 3]);
    assert_eq!(decode(&encode(&hollow)), Ok(hollow));
}

#[test]
fn a_few_bytes_cannot_claim_much() {
    let claim = |count: u64| encode(&count);
    for count in [1, 1_000, u64::from(u32::MAX), u64::MAX] {
        assert!(decode::<Vec<u64>>(&claim(count)).is_err());
        assert!(decode::<Vec<()>>(&claim(count)).is_err());
        assert!(decode::<String>(&claim(count)).is_err());
        assert!(decode::<Today>(&claim(count)).is_err());
    }
}

#[test]
fn bytes_after_the_message_are_refused() {
    let mut bytes = encode(&1_u8);
    bytes.push(0);
    assert_eq!(decode::<u8>(&bytes), Err(DecodeError::Trailing(1)));
}
