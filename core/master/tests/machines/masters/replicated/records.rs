//! The registry's rules for the records of replicated schedulers.

use tepui_core::ballot::Ballot;
use tepui_core::ids::{FrameworkId, MasterId};
use tepui_core::message::replicated::{
    ENTRY_BYTES, PART_BYTES_MAX, Part, STATE_BYTES_MAX, TOTAL_BYTES_MAX, Transaction,
    VALUE_BYTES_MAX, Value, WRITES_MAX,
};
use tepui_core::model::MasterInfo;
use tepui_core::wire::{self, Format};
use tepui_core_master::registry::{
    Batch, Operation, Registry, Reject, SchedulerChange, SchedulerReject, Term, snapshot,
};

fn change(change: SchedulerChange) -> Operation {
    let name = "table".into();
    Operation::ChangeScheduler { name, change }
}

fn elect(number: u64, framework: &str) -> Operation {
    change(SchedulerChange::Elect(Term {
        number,
        instance: number,
        address: "here".into(),
        framework_id: FrameworkId::new(framework).unwrap(),
    }))
}

/// A transaction that stores these keys, in two parts with the numbers `first` and `first + 1`.
fn parts(term: u64, first: u64, keys: &[&str]) -> [Operation; 2] {
    let writes = keys
        .iter()
        .map(|key| ((*key).into(), Some(Value([1].into()))))
        .collect();
    let bytes = wire::encode(&Transaction { writes });
    let (head, tail) = bytes.split_at(bytes.len() / 2);
    [(head, false), (tail, true)].map(|(bytes, is_last)| {
        change(SchedulerChange::Write(Part {
            term,
            number: first + u64::from(is_last),
            bytes: bytes.into(),
            is_last,
        }))
    })
}

/// A registry in which term 1 has begun.
fn registry() -> Registry {
    let id = MasterId(1);
    let address = "master:5050".into();
    let master = MasterInfo { id, address };
    let ballot = Ballot {
        round: 1,
        proposer: id,
    };
    let mut registry = Registry::default();
    registry.apply(&Batch {
        expected_version: 0,
        ballot,
        operations: vec![Operation::SetLeader { master, ballot }, elect(1, "f1")],
    });
    registry
}

fn keys(registry: &Registry) -> Vec<&str> {
    let entries = registry.schedulers()["table"].entries();
    entries.keys().map(String::as_str).collect()
}

/// Asserts that the operation is rejected and changes nothing.
fn rejected(registry: &mut Registry, operation: &Operation) -> SchedulerReject {
    let before = registry.clone();
    let result = operation.apply(registry);
    assert_eq!(*registry, before);
    match result {
        Err(Reject::Scheduler(why)) => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn staged_parts_survive_a_snapshot_and_repeated_parts_do_nothing() {
    let mut registry = registry();
    let [head, tail] = parts(1, 1, &["a", "b"]);
    head.apply(&mut registry).unwrap();
    assert!(keys(&registry).is_empty());
    let bytes = snapshot::encode(&registry, &Format::PRESENT);
    let mut registry = snapshot::decode(&bytes, &Format::PRESENT).unwrap();
    for part in [&head, &tail, &head, &tail] {
        part.apply(&mut registry).unwrap();
    }
    assert_eq!(keys(&registry), ["a", "b"]);
    assert_eq!(registry.schedulers()["table"].bytes(), 2 * (128 + 2));
}

#[test]
fn an_election_discards_staged_parts_and_ends_the_previous_term() {
    let mut registry = registry();
    let [head, tail] = parts(1, 1, &["old"]);
    head.apply(&mut registry).unwrap();
    elect(2, "f1").apply(&mut registry).unwrap();
    let stale = |term| SchedulerReject::Term { term, current: 2 };
    assert_eq!(rejected(&mut registry, &tail), stale(1));
    assert_eq!(rejected(&mut registry, &elect(2, "f1")), stale(2));
    for part in parts(2, 1, &["new"]) {
        part.apply(&mut registry).unwrap();
    }
    assert_eq!(keys(&registry), ["new"]);
}

#[test]
fn gaps_and_invalid_transactions_are_rejected() {
    let mut registry = registry();
    let [head, tail] = parts(1, 1, &["b", "a"]);
    let number = 2;
    let stored = 0;
    assert_eq!(
        rejected(&mut registry, &tail),
        SchedulerReject::Gap { number, stored }
    );
    let [_, only_the_end] = parts(1, 0, &["a"]);
    let why = rejected(&mut registry, &only_the_end);
    assert!(matches!(why, SchedulerReject::Invalid(_)), "{why}");
    head.apply(&mut registry).unwrap();
    let why = rejected(&mut registry, &tail);
    assert!(why.to_string().contains("ascending"), "{why}");
}

#[test]
fn a_framework_is_replaced_only_after_it_has_ended() {
    let mut registry = registry();
    let framework_id = FrameworkId::new("f1").unwrap();
    let why = rejected(&mut registry, &elect(2, "f2"));
    assert_eq!(why, SchedulerReject::HasFramework(framework_id.clone()));
    let remove = Operation::RemoveFramework { framework_id };
    remove.apply(&mut registry).unwrap();
    assert_eq!(elect(2, "f2").apply(&mut registry), Ok(()));
}

#[test]
fn the_previous_release_reads_a_snapshot_with_a_replicated_scheduler() {
    let bytes = snapshot::encode(&registry(), &Format::PRESENT);
    assert_eq!(snapshot::decode(&bytes, &Format::former()), Ok(registry()));
}

/// An early build of wire version 5 wrote this snapshot. It counted entries without their overhead,
/// and did not count staged parts.
#[test]
fn a_snapshot_of_the_first_builds_with_replicated_schedulers_is_read() {
    let mut same = registry();
    for operation in parts(1, 1, &["a"]).iter().chain(&parts(1, 3, &["b"])[..1]) {
        assert_eq!(operation.apply(&mut same), Ok(()));
    }
    let mut read =
        snapshot::decode(include_bytes!("early_snapshot.bin"), &Format::PRESENT).unwrap();
    assert_eq!(read.schedulers()["table"].bytes(), ENTRY_BYTES + 2);
    for registry in [&mut read, &mut same] {
        assert_eq!(parts(1, 3, &["b"])[1].apply(registry), Ok(()));
    }
    assert_eq!(read, same);
    assert_eq!(keys(&read), ["a", "b"]);
}

/// Stores a transaction of the scheduler `name` in term 1, in parts of this size.
fn store(
    registry: &mut Registry,
    name: &str,
    writes: Vec<(String, Option<Value>)>,
    part_bytes: usize,
) -> Result<(), Reject> {
    let bytes = wire::encode(&Transaction { writes });
    let mut pieces = bytes.chunks(part_bytes).peekable();
    while let Some(piece) = pieces.next() {
        let change = SchedulerChange::Write(Part {
            term: 1,
            number: registry.schedulers()[name].stored() + 1,
            bytes: piece.into(),
            is_last: pieces.peek().is_none(),
        });
        let name = name.into();
        Operation::ChangeScheduler { name, change }.apply(registry)?;
    }
    Ok(())
}

#[test]
#[ignore = "it needs 1 GiB of memory: run it with --ignored"]
fn all_schedulers_share_one_budget_and_a_full_store_can_be_emptied() {
    let mut registry = registry();
    let mut other = elect(1, "f2");
    if let Operation::ChangeScheduler { name, .. } = &mut other {
        *name = "other".into();
    }
    other.apply(&mut registry).unwrap();
    let value = Value(vec![0; VALUE_BYTES_MAX - 2 - ENTRY_BYTES as usize].into());
    let mut fill = |name: &str| {
        let write = |key: u32| vec![(key.to_string(), Some(value.clone()))];
        let why = (10..).find_map(|key| store(&mut registry, name, write(key), usize::MAX).err());
        assert!(matches!(
            why,
            Some(Reject::Scheduler(SchedulerReject::Full { .. }))
        ));
        registry.schedulers()[name].bytes()
    };
    assert_eq!(fill("table"), STATE_BYTES_MAX);
    assert_eq!(fill("other"), TOTAL_BYTES_MAX - STATE_BYTES_MAX);

    let large = vec![("10".into(), Some(value))];
    assert!(store(&mut registry, "table", large, PART_BYTES_MAX).is_err());
    let deletions: std::collections::BTreeMap<_, _> =
        (10..200_000).map(|key| (key.to_string(), None)).collect();
    let deletions = deletions.into_iter().collect();
    store(&mut registry, "other", deletions, PART_BYTES_MAX).unwrap();
    assert_eq!(registry.schedulers()["other"].bytes(), 0);
}

#[test]
fn a_transaction_with_too_many_writes_is_not_decoded() {
    let writes = vec![(String::new(), None); WRITES_MAX as usize + 1];
    let why = store(&mut registry(), "table", writes, PART_BYTES_MAX).unwrap_err();
    assert!(why.to_string().contains("1048577 writes"), "{why}");
}

#[test]
fn a_transaction_with_a_field_of_a_later_release_is_rejected() {
    #[derive(serde::Serialize)]
    struct Later {
        writes: Vec<u8>,
        field: u8,
    }
    for (field, is_accepted) in [(0, true), (1, false)] {
        let writes = Vec::new();
        let write = change(SchedulerChange::Write(Part {
            term: 1,
            number: 1,
            bytes: wire::encode(&Later { writes, field }).into(),
            is_last: true,
        }));
        assert_eq!(write.apply(&mut registry()).is_ok(), is_accepted);
    }
}

#[test]
fn a_record_is_removed_only_in_the_term_that_the_operator_saw() {
    let mut registry = registry();
    elect(2, "f1").apply(&mut registry).unwrap();
    let remove = |term| change(SchedulerChange::Remove(term));
    let term = 1;
    let current = 2;
    let why = rejected(&mut registry, &remove(1));
    assert_eq!(why, SchedulerReject::Term { term, current });
    remove(2).apply(&mut registry).unwrap();
    assert!(registry.schedulers().is_empty());
}
