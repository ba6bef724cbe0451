//! The registry's rules for the records of replicated schedulers.

use tepui_core::ids::{FrameworkId, MasterId};
use tepui_core::log::Ballot;
use tepui_core::message::replicated::{Part, Transaction, Value};
use tepui_core::model::MasterInfo;
use tepui_core::registry::{
    Batch, Operation, Registry, Reject, SchedulerChange, SchedulerReject, Term, snapshot,
};
use tepui_core::wire::{self, Format};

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
        .map(|key| ((*key).into(), Some(Value([1].into()))));
    let writes = writes.collect();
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
    let (id, address) = (MasterId(1), "master:5050".into());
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
    let (number, stored) = (2, 0);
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
fn the_former_release_reads_a_snapshot_only_while_there_is_no_replicated_scheduler() {
    let reads = |registry: &Registry| {
        let bytes = snapshot::encode(registry, &Format::PRESENT);
        snapshot::decode(&bytes, &Format::former()).is_ok()
    };
    assert!(reads(&Registry::default()));
    assert!(!reads(&registry()));
}
