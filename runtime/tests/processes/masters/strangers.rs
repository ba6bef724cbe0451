//! Tests what happens when a master or an agent is started with the flags or the disk of another
//! cluster.

use crate::masters::cluster::{Masters, has_weight};
use crate::support::{state_dir, until};
use std::path::Path;
use std::process::Command;
use tepui_process::disk::SavedMasters;

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-r").args([from, to]).status();
    assert!(copied.unwrap().success());
}

/// The first master's disk is wiped, and the master is restarted with its original flags from when
/// it was the only master.
#[test]
fn a_wiped_master_with_its_original_flags_does_not_stop_the_cluster() {
    let mut masters = Masters::new(3);
    masters.start(1, &[1]);
    masters.set_weight("first");
    [2, 3]
        .into_iter()
        .for_each(|id| masters.start(id, &[1, 2, 3]));
    let two = masters.member(2);
    let three = masters.member(3);
    masters.masters(&["add", &two, &three, &masters.asked()]);
    masters.set_weight("kept");
    // The master writes this file in the background.
    let marks = state_dir().join("marks");
    let saved = SavedMasters::new(&marks, &masters.work_dir(1));
    until("the list of masters is saved on the host", || {
        (saved.read()? == masters.0.members(&[1, 2, 3])).then_some(())
    });
    masters.kill(1);
    std::fs::remove_dir_all(masters.work_dir(1)).unwrap();

    // The master must notice, from a file on its host outside the work directory, that it used to
    // be one of several masters.
    masters.start(1, &[1]);
    let (status, log) = masters.ended(1);
    assert_eq!(status, 2, "{log}");
    let right = format!("--masters={}", masters.0.members(&[1, 2, 3]));
    assert!(log.contains(&right), "{log}");

    // Start the master as on another host, which does not have that file.
    let elsewhere = masters.0.path("elsewhere");
    masters.start_in(1, &[1], &elsewhere);
    // Wait until the master has formed its own cluster, and then restart it. Masters that connected
    // before that were not refused, and the restart makes them connect again.
    until("it has begun", || {
        let whole = masters.0.masters[0].log_text();
        let life = whole.get(log.len()..)?;
        life.contains("leads under ballot").then_some(())
    });
    masters.kill(1);
    masters.start_in(1, &[1], &elsewhere);
    until("it has met the others", || {
        let log = masters.0.masters[0].log_text();
        let met = log.contains("refused master") || log.contains("joins as a new incarnation");
        met.then_some(())
    });
    masters.kill(1);
    masters.set_weight("after");
    let weights = masters.weights();
    for role in ["first", "kept", "after"] {
        assert!(has_weight(&weights, role), "{role}: {weights}");
    }
    for master in &masters.0.masters[1..] {
        let log = master.log_text();
        assert!(!log.contains("has learned another value"), "{log}");
    }
}

#[test]
fn a_work_directory_is_one_master_s() {
    let mut masters = Masters::new(3);
    (1..=3).for_each(|id| masters.start(id, &[1, 2, 3]));
    masters.set_weight("before");
    masters.kill(1);
    masters.kill(2);
    let first = masters.work_dir(1);
    masters.start_in(2, &[1, 2, 3], &first);
    let (status, log) = masters.ended(2);
    assert_eq!(status, 2, "{log}");
    assert!(
        log.contains("is that of master 1, not of master 2"),
        "{log}"
    );
}

#[test]
fn a_copy_that_was_tried_out_leaves_the_original_as_it_is() {
    let mut masters = Masters::new(2);
    masters.start(1, &[1]);
    masters.set_weight("before");
    masters.kill(1);
    let tried = masters.0.path("tried");
    copy(&masters.work_dir(1), &tried);
    masters.start_in(1, &[1], &tried);
    for role in ["a", "b", "c"] {
        masters.set_weight(role);
    }
    masters.kill(1);
    masters.start(1, &[1]);
    let weights = masters.weights();
    assert!(
        has_weight(&weights, "before") && !has_weight(&weights, "a"),
        "{weights}"
    );
}

/// An agent with a wrong `--master` is rejected, and returns to its cluster once that is corrected.
#[test]
fn an_agent_stays_with_its_cluster() {
    let mut masters = Masters::new(2);
    masters.start(1, &[1]);
    masters.start(2, &[2]);
    // Restart master 2, so that its cluster holds more elections and reaches higher ballots than
    // that of master 1. After master 2 has rejected the agent, the agent must still accept the
    // lower ballots of master 1.
    for _ in 0..3 {
        masters.set_weight("x");
        masters.kill(2);
        masters.start(2, &[2]);
    }
    let start_agent = |masters: &mut Masters, master| {
        let flag = format!("--master={}", masters.address(master));
        masters.0.start_agent(0, &[&flag]);
    };
    let until_logged = |masters: &Masters, text: &str, times: usize| {
        until(text, || {
            (masters.0.agents[0].log_text().matches(text).count() >= times).then_some(())
        });
    };
    start_agent(&mut masters, 1);
    until_logged(&masters, "registered as ", 1);
    // An agent logs its ID before it has stored it, but re-registers only afterwards.
    masters.kill(1);
    masters.start(1, &[1]);
    until_logged(&masters, "re-registered ", 1);

    start_agent(&mut masters, 2);
    until_logged(&masters, "this agent is of another cluster", 1);
    start_agent(&mut masters, 1);
    until_logged(&masters, "re-registered ", 2);
}
