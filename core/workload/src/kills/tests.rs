use super::*;
use crate::pool::tests::{at, subscribed};
use std::{format, vec};

fn sent(kills: &mut Kills, millis: u64) -> usize {
    let mut calls = vec![];
    kills.settle(at(millis), &mut calls);
    calls.len()
}

#[test]
fn a_kill_is_repeated_until_the_task_has_ended() {
    let mut kills = Kills::default();
    let task_id = TaskId::new("t").unwrap();
    kills.add(task_id.clone(), None, at(1_000).mono);
    assert_eq!((sent(&mut kills, 0), kills.deadline()), (0, None));
    // Subscribing to a master must not cause the first kill to be sent before it is due.
    kills.on_event(&subscribed());
    let times = [999, 1_000, 5_999, 6_000, 15_999];
    assert_eq!(
        times.map(|millis| sent(&mut kills, millis)),
        [0, 1, 0, 1, 0]
    );
    kills.on_event(&subscribed());
    assert_eq!(sent(&mut kills, 15_999), 1);
    let task_ids = vec![task_id];
    kills.on_event(&Event::LaunchDropped { task_ids });
    assert_eq!((kills.tasks().count(), kills.deadline()), (0, None));
}

#[test]
fn many_kills_take_several_steps() {
    let mut kills = Kills::default();
    kills.on_event(&subscribed());
    for index in 0..1_500 {
        kills.add(TaskId::new(&format!("t{index}")).unwrap(), None, Time::ZERO);
    }
    assert_eq!(
        [0; 3].map(|millis| sent(&mut kills, millis)),
        [1_000, 500, 0]
    );
}
