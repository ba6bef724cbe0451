use crate::masters::cluster::{Masters, has_weight, set_weight, text};
use crate::support::cluster::free_address;
use crate::support::{journal_of, tepui, until};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_core::{journal, wire};
use tepui_core_master::log::{Position, Write};

#[test]
fn all_masters_may_move_to_other_ports() {
    let mut masters = Masters::new(3);
    (1..=3).for_each(|id| masters.start(id, &[1, 2, 3]));
    masters.set_weight("before");
    (1..=3).for_each(|id| masters.kill(id));
    for master in &mut masters.0.masters {
        master.api.0 = free_address();
    }
    (1..=3).for_each(|id| masters.start(id, &[1, 2, 3]));
    assert!(has_weight(&masters.weights(), "before"));

    // Only one master moves: the others receive its new address when it connects.
    masters.kill(2);
    masters.0.masters[1].api.0 = free_address();
    masters.start(2, &[1, 2, 3]);
    until("the leader has its new address", || {
        let list = masters.masters(&["list", &masters.asked()]);
        let line = list
            .lines()
            .find(|line| line.contains(masters.address(2)))?;
        (!line.contains("does not answer")).then_some(())
    });
}

/// Sets weights, one at a time, until `stop` is set. Returns the roles that were acknowledged.
fn write_on(addresses: &[String], stop: &AtomicBool) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let role = format!("role-{number}");
        if addresses.iter().any(|address| set_weight(address, &role)) {
            acknowledged.push(role);
        }
    }
    acknowledged
}

#[test]
fn a_cluster_grows_from_one_to_five_and_back_and_loses_nothing() {
    let mut masters = Masters::new(5);
    masters.start(1, &[1]);
    masters.set_weight("first");
    let stop = Arc::new(AtomicBool::new(false));
    let addresses: Vec<String> = (1..=5).map(|id| masters.address(id).to_owned()).collect();
    let told = Arc::clone(&stop);
    let writer = std::thread::spawn(move || write_on(&addresses, &told));

    for (with, new) in [(&[1, 2, 3][..], [2, 3]), (&[1, 2, 3, 4, 5], [4, 5])] {
        new.iter().for_each(|id| masters.start(*id, with));
        let asked = masters.asked();
        let [a, b] = new.map(|id| masters.member(id));
        let shown = masters.masters(&["add", &a, &b, &asked]);
        let flag = format!("--masters={}", masters.0.members(with));
        assert!(shown.contains(&flag), "{shown}");
    }
    let asked = masters.asked();
    masters.masters(&["add", &masters.member(5), &asked]);
    masters.masters(&["remove", "1", "2", &asked]);
    for id in [1, 2] {
        let (status, log) = masters.ended(id);
        assert_eq!(status, 0, "{log}");
        assert!(log.contains("removed from the cluster"), "{log}");
    }
    masters.masters(&["remove", "3", "4", &masters.asked()]);
    stop.store(true, Ordering::Relaxed);
    let acknowledged = writer.join().unwrap();
    let weights = masters.weights();
    let lost = acknowledged.iter().find(|role| !has_weight(&weights, role));
    assert_eq!(lost, None, "of {}", acknowledged.len());
    assert!(has_weight(&weights, "first"));
    assert!(acknowledged.len() > 10, "{}", acknowledged.len());
}

#[test]
fn a_dead_master_is_replaced_and_does_no_harm_when_it_returns() {
    let mut masters = Masters::new(4);
    (1..=3).for_each(|id| masters.start(id, &[1, 2, 3]));
    masters.set_weight("before");
    masters.kill(2);
    masters.start(4, &[1, 2, 3, 4]);
    // The second run of the command has nothing left to do.
    for _ in 0..2 {
        masters.masters(&["replace", "2", &masters.member(4), &masters.asked()]);
    }

    masters.start(2, &[1, 2, 3]);
    let (status, log) = masters.ended(2);
    assert_eq!(status, 0, "{log}");
    assert!(log.contains("removed from the cluster"), "{log}");
    let again = masters.try_masters(&["add", &masters.member(2), &masters.asked()]);
    assert!(text(&again.stderr).contains("choose a new number"));

    // The new master has a vote: it and one other master can elect a leader.
    masters.kill(1);
    masters.set_weight("after");
    assert!(has_weight(&masters.weights(), "before"));
}

/// Whether a master's journal shows that the first entry of the log, the membership, is learned.
fn has_learned_members(work_dir: &Path) -> bool {
    let (path, file) = journal_of(work_dir);
    let records = journal::scan(&std::fs::read(path).unwrap(), file).records;
    records
        .iter()
        .any(|record| match wire::decode(&record.payload) {
            Ok(Write::Accept {
                learned_through, ..
            }) => learned_through >= Position::FIRST,
            Ok(Write::Learn { .. } | Write::Learned { .. }) => true,
            _ => false,
        })
}

#[test]
fn a_wrong_list_is_refused_with_the_right_one() {
    let mut masters = Masters::new(4);
    (1..=3).for_each(|id| masters.start(id, &[1, 2, 3]));
    masters.set_weight("before");
    // Wait for the third master, which was not needed to store the weight. Until it has stored the
    // membership, it would accept any `--masters` list.
    until("the third master has stored the membership", || {
        has_learned_members(&masters.work_dir(3)).then_some(())
    });
    masters.kill(3);
    masters.start(3, &[1, 2, 3, 4]);
    let (status, log) = masters.ended(3);
    assert_eq!(status, 2, "{log}");
    let right = format!("--masters={}", masters.0.members(&[1, 2, 3]));
    assert!(log.contains(&right), "{log}");
}

#[test]
fn flags_that_cannot_work_are_refused_before_anything_starts() {
    let refused = |flags: &[&str]| {
        let output = tepui()
            .args(["master", "--work_dir=/nowhere/at/all"])
            .args(flags)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(2));
        text(&output.stderr)
    };
    let alone = refused(&["--quorum=2", "--port=6001"]);
    assert!(
        alone.contains("--masters=1=127.0.0.1:6001,2=HOST:PORT,3=HOST:PORT"),
        "{alone}"
    );
    let elsewhere = refused(&["--port=6001", "--masters=1=127.0.0.1:6002"]);
    assert!(elsewhere.contains("--port=6001"), "{elsewhere}");
}

#[test]
fn mistyped_numbers_and_addresses_change_nothing() {
    let mut masters = Masters::new(2);
    masters.start(1, &[1]);
    let moved = "1=127.0.0.1:1";
    let new = masters.member(2);
    let known = masters.member(1);
    for (wrong, why) in [
        (&["remove", "9"][..], "there is no master 9"),
        (&["replace", "9", &new], "there is no master 9"),
        (&["replace", "9", &known], "there is no master 9"),
        (
            &["replace", "1", moved],
            "is already a member of this cluster",
        ),
        (&["add", moved], "is already a member of this cluster"),
    ] {
        let output = masters.try_masters(&[wrong, &[&masters.asked()]].concat());
        assert!(!output.status.success(), "{wrong:?}");
        let error = text(&output.stderr);
        assert!(error.contains(why), "{wrong:?}: {error}");
    }
    assert!(
        masters
            .masters(&["list", &masters.asked()])
            .contains("1 of 1 must run")
    );
}
