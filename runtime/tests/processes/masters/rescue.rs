//! Runs the procedures in `docs/cluster/masters.md` and `docs/cluster/backups.md`, command by
//! command.

use crate::masters::cluster::{Masters, has_weight, text};
use crate::support::{tepui, until};

#[test]
fn one_of_three_disks_is_lost() {
    let mut masters = Masters::new(3);
    (1..=3).for_each(|id| masters.start(id, &[1, 2, 3]));
    masters.set_weight("before");
    masters.kill(3);
    std::fs::remove_dir_all(masters.work_dir(3)).unwrap();
    masters.start(3, &[1, 2, 3]);
    masters.set_weight("after");
    until("the new disk has a vote", || {
        let log = masters.0.masters[2].log_text();
        let (_, new_life) = log.split_once("joins as a new incarnation")?;
        new_life.contains("log replica is voting").then_some(())
    });
    masters.kill(1);
    masters.set_weight("later");
    assert!(has_weight(&masters.weights(), "before"));
}

#[test]
fn two_of_three_masters_are_lost() {
    let mut masters = Masters::new(5);
    (1..=3).for_each(|id| masters.start(id, &[1, 2, 3]));
    masters.set_weight_on_first("before");
    (1..=2).for_each(|id| masters.kill(id));

    let old = masters.work_dir(1);
    let new = masters.0.path("new");
    let from = format!("--from={}", old.display());
    let to = format!("--work_dir={}", new.display());
    let master = format!("--master={}", masters.member(1));
    masters.masters(&["rescue", &from, &to, &master]);
    let again = masters.try_masters(&["rescue", &from, &to, &master]);
    assert!(text(&again.stderr).contains("not empty"));
    masters.start_in(1, &[1], &new);
    assert!(has_weight(&masters.weights(), "before"));

    // A master of the old cluster returns. It is rejected, and changes nothing.
    masters.start(2, &[1, 2, 3]);
    until("the old master is refused", || {
        let log = masters.0.masters[0].log_text();
        log.contains("its log is of another cluster").then_some(())
    });
    masters.kill(2);
    for id in [4, 5] {
        masters.start(id, &[1, 4, 5]);
    }
    let four = masters.member(4);
    let five = masters.member(5);
    masters.masters(&["add", &four, &five, &masters.asked()]);
    masters.kill(1);
    masters.set_weight("after");
    assert!(has_weight(&masters.weights(), "before"));
}

#[test]
fn all_masters_are_lost() {
    let mut masters = Masters::new(3);
    (1..=3).for_each(|id| masters.start(id, &[1, 2, 3]));
    masters.set_weight_on_first("before");
    let backup = masters.0.path("backup.tepui");
    let backup = backup.display().to_string();
    masters.masters(&["save", &backup, &masters.asked()]);
    (1..=2).for_each(|id| masters.kill(id));
    let offline = format!("{backup}.offline");
    let stopped = format!("--work_dir={}", masters.work_dir(1).display());
    masters.masters(&["save", &offline, &stopped]);
    for (number, file) in [backup, offline].into_iter().enumerate() {
        let new = masters.0.path(format!("new-{number}"));
        let from = format!("--from={file}");
        let to = format!("--work_dir={}", new.display());
        let master = format!("--master={}", masters.member(1));
        masters.masters(&["rescue", &from, &to, &master]);
        masters.start_in(1, &[1], &new);
        assert!(has_weight(&masters.weights(), "before"));
        masters.set_weight("after");
        masters.kill(1);
    }
}

/// The old cluster holds more elections after its registry is saved, so the agents have seen higher
/// ballots than the backup contains. They must accept the rescued cluster anyway.
#[test]
fn agents_follow_a_rescued_cluster() {
    let mut masters = Masters::new(1);
    masters.start(1, &[1]);
    masters.0.start_agent(0, &[]);
    let registrations = |masters: &Masters| {
        masters.0.agents[0]
            .log_text()
            .matches("registered ")
            .count()
    };
    until("the agent is registered", || {
        (registrations(&masters) == 1).then_some(())
    });
    // Pass a file name without a directory, as the guide does.
    let mut save = tepui();
    save.args(["masters", "save", "backup.tepui", &masters.asked()]);
    let saved = save.current_dir(masters.0.directory()).output().unwrap();
    assert!(saved.status.success(), "{}", text(&saved.stderr));
    for times in 2..4 {
        masters.kill(1);
        masters.start(1, &[1]);
        until("the agent is back", || {
            (registrations(&masters) == times).then_some(())
        });
    }
    masters.kill(1);

    let backup = masters.0.path("backup.tepui");
    // Rescue three times. By the second rescue, the agents have also seen the ballots of the first
    // rescued cluster. The third rescue reads a master's own disk, which has no snapshot yet.
    for (times, from) in [(4, &backup), (5, &backup), (6, &masters.work_dir(1))] {
        let new = masters.0.path(format!("new-{times}"));
        masters.masters(&[
            "rescue",
            &format!("--from={}", from.display()),
            &format!("--work_dir={}", new.display()),
            &format!("--master={}", masters.member(1)),
        ]);
        masters.start_in(1, &[1], &new);
        until("the agent follows", || {
            (registrations(&masters) == times).then_some(())
        });
        masters.kill(1);
    }
}

#[test]
fn the_command_that_starts_a_rescued_master_can_be_pasted() {
    let mut masters = Masters::new(1);
    masters.start(1, &[1]);
    masters.set_weight("before");
    masters.kill(1);
    let from = format!("--from={}", masters.work_dir(1).display());
    let to = format!("--work_dir={}", masters.0.path("it's $new").display());
    let said = masters.masters(&["rescue", &from, &to, "--master=1=10.0.0.1:5050"]);
    let start = said.lines().find(|line| line.starts_with("  tepui master"));
    let words = shlex::split(start.expect(&said)).expect(&said);
    assert_eq!(words.last(), Some(&to));
    assert!(said.contains("Add --open_to"), "{said}");
}
