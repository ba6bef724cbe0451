//! Tests how commands watch an operation while the cluster changes.

use crate::world::{Place, end};
use tepui_api::sample::{self, Size};
use tepui_api::view::OperationNote;

const DRAIN: &str = "drain-3fa9c1d2";

#[test]
fn watching_prints_each_note_once_and_survives_an_outage() {
    let mut place = Place::new(Size::Small);
    place.fake.on_sleep = Some(|fake, number| match number {
        1 => fake.silent = 40,
        45 => fake.cluster.operations[2].notes.push(OperationNote {
            number: 3,
            at: sample::NOW,
            text: String::from("Replaced the last one."),
        }),
        50 => end(&mut fake.cluster, DRAIN, "succeeded", "Drained."),
        _ => {}
    });
    let ran = place.run(&["operations", "watch", DRAIN]);
    assert_eq!((ran.code, &*ran.out), (0, "Drained.\n"), "{}", ran.errors);
    for line in [
        "Moving 3 tasks.",
        "Replaced the last one.",
        "does not answer",
    ] {
        assert_eq!(ran.errors.matches(line).count(), 1, "{}", ran.errors);
    }
}

#[test]
fn after_a_long_outage_the_command_says_how_to_continue() {
    let mut place = Place::new(Size::Small);
    place.fake.on_sleep = Some(|fake, _| fake.silent = 1);
    let ran = place.run(&["operations", "watch", DRAIN]);
    assert_eq!(ran.code, 4, "{}", ran.errors);
    let advice = format!("The operation continues: see `tepui operations watch {DRAIN}`\n");
    assert!(ran.errors.ends_with(&advice), "{}", ran.errors);
}

#[test]
fn a_silent_scheduler_is_reported_and_satisfies_no_condition() {
    let mut place = Place::new(Size::Small);
    place.fake.unanswered = usize::MAX;
    let ran = place.run(&["operations"]);
    assert!(ran.out.contains(DRAIN), "{}", ran.out);
    assert!(
        ran.errors.contains("marathon does not answer"),
        "{}",
        ran.errors
    );
    let ran = place.run(&[
        "operations",
        "--until",
        "kind=move count=0",
        "--timeout",
        "3s",
    ]);
    assert_eq!(ran.code, 124, "{}", ran.errors);
}

#[test]
fn why_names_the_operation_of_an_app() {
    let mut place = Place::new(Size::Small);
    let mut names_it = |app| place.run(&["why", app]).out.contains("move-5be07a61");
    assert!(names_it("/shop/db"));
    assert!(!names_it("/shop/web"));
}

#[test]
fn a_failure_is_noted_until_the_operation_is_repeated() {
    let mut place = Place::new(Size::Small);
    let note = "The rebalance of /shop/search, /shop/web has timed out";
    assert!(place.run(&["status"]).out.contains(note));
    let mut again = place.fake.cluster.operations[1].clone();
    again.id = String::from("again");
    again.started_at = sample::NOW;
    place.fake.cluster.operations.push(again);
    end(&mut place.fake.cluster, "again", "succeeded", "");
    assert!(!place.run(&["status"]).out.contains(note));
}
