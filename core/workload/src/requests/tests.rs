use super::*;
use alloc::string::ToString;

fn key(caller: &str, text: &str) -> RequestKey {
    RequestKey::new(caller, text, b"scale").unwrap()
}

fn insert(results: &mut RequestResults<u32>, entries: &mut Entries, key: RequestKey, result: u32) {
    let mut step = Step::<()>::default();
    results.insert(key, result, &mut step);
    for (name, value) in step.writes {
        match value {
            Some(value) => entries.insert(name, value),
            None => entries.remove(&name),
        };
    }
}

#[test]
fn a_basis_is_read_back_from_its_text() {
    let basis = Basis::of(&("/web", 3_u32));
    assert_ne!(basis, Basis::of(&("/web", 4_u32)));
    assert_eq!(basis.to_string().parse(), Ok(basis));
    for text in ["", "12", "+123456789abcdef", "0123456789abcdef0"] {
        assert_eq!(text.parse::<Basis>(), Err(InvalidBasis), "{text}");
    }
}

#[test]
fn the_text_of_a_key_is_bounded() {
    let longest = "k".repeat(RequestKey::BYTES_MAX);
    assert!(RequestKey::new("", &longest, b"").is_ok());
    for text in ["", "a b", "é", &format!("{longest}k")] {
        assert_eq!(RequestKey::new("", text, b""), Err(KeyError::Invalid));
    }
}

#[test]
fn a_key_belongs_to_one_caller_and_one_request() {
    let mut results = RequestResults::default();
    insert(&mut results, &mut Entries::new(), key("ann", "k"), 7);
    assert_eq!(results.get(&key("ann", "k")), Ok(Some(&7)));
    assert_eq!(results.get(&key("bob", "k")), Ok(None));
    let other = RequestKey::new("ann", "k", b"destroy").unwrap();
    assert_eq!(results.get(&other), Err(KeyError::Reused));
}

#[test]
fn a_flood_displaces_only_its_own_oldest_results_also_under_a_new_leader() {
    let mut results = RequestResults::default();
    let mut entries = Entries::new();
    insert(&mut results, &mut entries, key("ann", "k"), 7);
    for index in 0..REQUEST_RESULTS_MAX + 10 {
        if index == 500 {
            results = RequestResults::restore(&entries).unwrap();
        }
        let flood = key("bob", &index.to_string());
        insert(&mut results, &mut entries, flood, 1);
    }
    assert_eq!(entries.len(), REQUEST_RESULTS_MAX);
    let results = RequestResults::<u32>::restore(&entries).unwrap();
    assert_eq!(results.get(&key("ann", "k")), Ok(Some(&7)));
    assert_eq!(results.get(&key("bob", "10")), Ok(None));
    assert_eq!(results.get(&key("bob", "11")), Ok(Some(&1)));
}
