//! Tests the masters' history of secret values, on which rollbacks rely.

use super::*;
use tepui_core::access::{self, Access, Bytes, SECRET_BYTES_MAX, SECRETS_BYTES_MAX, Sealed};
use tepui_core::time::Wall;

fn with_key() -> Access {
    Access {
        key: Some(1),
        ..Access::default()
    }
}

fn replace(state: &mut Access, name: &str, bytes: &Bytes, keep: u8) {
    let change = access::Change::ReplaceSecret {
        name: name.into(),
        value: Sealed {
            key: 1,
            bytes: bytes.clone(),
        },
        at: Wall(0),
        keep,
    };
    state.apply(&[change]).expect("accepted");
}

fn previous(state: &Access, name: &str) -> Vec<u64> {
    state.secrets[name].history.keys().copied().collect()
}

#[test]
fn a_history_has_a_bound_is_resealed_and_ends_with_its_secret() {
    let mut state = with_key();
    let bytes = Bytes::default();
    for _ in 0..4 {
        replace(&mut state, "db", &bytes, 2);
    }
    assert_eq!(previous(&state, "db"), [2, 3]);
    let reseal = access::Change::Reseal {
        name: "db".into(),
        version: 2,
        value: Sealed {
            key: 9,
            bytes: bytes.clone(),
        },
    };
    state.apply(&[reseal]).expect("accepted");
    let keys = state.secrets["db"].values().map(|(_, value)| value.key);
    assert_eq!(Vec::from_iter(keys), [9, 1, 1]);
    let delete = access::Change::DeleteSecret { name: "db".into() };
    state.apply(&[delete]).expect("accepted");
    replace(&mut state, "db", &bytes, 2);
    assert!(previous(&state, "db").is_empty());
}

#[test]
fn the_oldest_previous_values_make_room_for_new_ones() {
    let mut state = with_key();
    let large = Bytes::from(&vec![0; SECRET_BYTES_MAX][..]);
    for _ in 0..3 {
        replace(&mut state, "db", &large, 2);
    }
    for number in 2..SECRETS_BYTES_MAX / SECRET_BYTES_MAX {
        replace(&mut state, &format!("other-{number}"), &large, 2);
    }
    assert_eq!(previous(&state, "db"), [2]);
}
