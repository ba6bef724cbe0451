//! Tests a scheduler that starts from a backup while the agents have volumes that are newer than
//! the backup.

use super::hosts::{DAY, Host, sized};
use super::*;
use tepui_core::scheduler::replicated::{Entries, RESCUED};
use tepui_core::wire;

fn db(id: &str) -> App {
    sized(id, 100, 100)
}

fn rescue(host: &mut Host, backup: &Entries) {
    host.bench.entries = backup.clone();
    let now = wire::encode(&host.bench.now.wall);
    host.bench.entries.insert(RESCUED.into(), now.into());
    host.bench.fail_over();
    host.reconcile();
}

#[test]
fn volumes_that_are_newer_than_the_backup_are_kept_and_can_be_taken_back() {
    let mut host = Host::with(&db("/old"));
    let backup = host.bench.entries.clone();
    host.change(put(&db("/new")));
    let key = host.used_key();
    rescue(&mut host, &backup);
    host.run(60);
    host.bench.wait(10 * DAY);
    host.run(2);
    assert_eq!((host.on_disk(0).len(), host.ready("/old")), (2, 1));
    let strays = host.bench.services.strays();
    assert!(strays.len() == 1 && strays[0].key == key && strays[0].is_disputed);
    let warning = host.bench.services.data_warnings().remove(0);
    assert!(warning.text.contains(&*key) && warning.text.contains("run its definition first"));

    host.change(put(&db("/new")));
    assert_eq!((host.on_disk(0).len(), host.ready("/new")), (2, 0));
    host.take_back(&key);
    assert_eq!((host.ready("/new"), host.used_key()), (1, key));
    assert_eq!(host.bench.services.data_warnings(), []);
}

#[test]
fn an_app_does_not_return_to_the_volume_that_it_has_left_after_the_backup() {
    for is_newer_host_away in [false, true] {
        let mut host = Host::with(&db("/db"));
        let other = host.add("other");
        let backup = host.bench.entries.clone();
        let newer = host.restore("/db", &other);
        if is_newer_host_away {
            host.lose(1, TaskState::Unreachable);
        }
        let launched = host.bench.launched.len();
        rescue(&mut host, &backup);
        host.run(100);
        host.bench.fail_over();
        host.machines[1].away = None;
        host.run(5);
        assert_eq!(host.bench.launched.len(), launched);
        assert!(host.bench.services.data_warnings()[0].is_critical);
        assert!(host.bench.why("/db").contains("until you choose its data"));
        host.take_back(&newer);
        assert_eq!((host.ready("/db"), host.used_key()), (1, newer));
        assert_eq!((host.on_disk(0).len(), host.deletions()), (1, vec![]));
        assert_eq!(host.bench.services.data_warnings(), []);
    }
}

#[test]
fn a_copy_at_a_new_address_is_named_while_a_user_chooses_among_volumes() {
    let mut host = Host::with(&db("/db"));
    let other = host.add("other");
    let backup = host.bench.entries.clone();
    host.restore("/db", &other);
    host.lose(0, TaskState::GoneByOperator);
    rescue(&mut host, &backup);
    host.rejoin(0);
    host.machines[0].hostname = "moved".into();
    host.run(100);
    let why = host.bench.why("/db");
    assert!(why.contains("until you choose its data"), "{why}");
    assert!(why.contains("moved offers a copy"), "{why}");
    let warnings = host.bench.services.data_warnings();
    let [dispute, copy] = &warnings[..] else {
        panic!("{warnings:?}");
    };
    assert!(dispute.is_critical && copy.text.contains("moved offers a copy"));
}

#[test]
fn an_app_that_was_only_restarted_after_the_backup_starts_by_itself() {
    let mut host = Host::with(&db("/db"));
    let first = host.used();
    let backup = host.bench.entries.clone();
    host.change(Change::Restart(path("/db")));
    rescue(&mut host, &backup);
    host.run(10);
    assert!(host.bench.why("/db").contains("masters were rescued"));
    host.run(30);
    assert_eq!((host.ready("/db"), host.used()), (1, first));
}

#[test]
fn a_volume_that_was_taken_back_after_the_backup_does_not_expire() {
    let mut host = Host::with(&db("/db"));
    let key = host.used_key();
    host.change(Change::DeleteApp(path("/db")));
    let backup = host.bench.entries.clone();
    host.take_back(&key);
    rescue(&mut host, &backup);
    host.run(60);
    host.bench.fail_over();
    host.bench.wait(10 * DAY);
    host.run(2);
    let volumes = host.bench.services.volumes();
    assert_eq!(volumes[0].retention, Retention::Disputed);
    host.take_back(&key);
    assert_eq!((host.ready("/db"), host.used_key()), (1, key));
}

#[test]
fn a_kept_volume_from_the_backup_is_not_reclaimed() {
    let mut host = Host::with(&sized("/db", 100, 400));
    let key = host.used_key();
    host.change(Change::DeleteApp(path("/db")));
    let backup = host.bench.entries.clone();
    host.bench.request(Request::SetAside(key)).unwrap();
    rescue(&mut host, &backup);
    host.change(put(&sized("/greedy", 100, 400)));
    host.run(120);
    assert_eq!(host.deletions(), []);
}

#[test]
fn an_unknown_volume_that_is_set_aside_no_longer_stops_its_app() {
    let mut host = Host::with(&app("/web", 0));
    let backup = host.bench.entries.clone();
    host.change(put(&db("/db")));
    let key = host.used_key();
    rescue(&mut host, &backup);
    host.change(put(&db("/db")));
    host.run(60);
    assert_eq!(host.ready("/db"), 0);
    host.bench.request(Request::SetAside(key.clone())).unwrap();
    host.run(2);
    assert!(host.ready("/db") == 1 && host.used_key() != key);
    assert_eq!(host.on_disk(0).len(), 2);
}

#[test]
fn a_copy_of_the_older_volume_decides_nothing() {
    let mut host = Host::with(&db("/db"));
    let other = host.add("other");
    let backup = host.bench.entries.clone();
    host.restore("/db", &other);
    rescue(&mut host, &backup);
    host.run(60);
    host.restore("/db", &other);
    assert_eq!(host.ready("/db"), 0);
    assert!(host.bench.why("/db").contains("until you choose its data"));
}

#[test]
fn a_kept_volume_gets_its_whole_time_again() {
    for clock_error in [Duration::ZERO, 30 * DAY] {
        let mut host = Host::with(&db("/db"));
        // Versions stay ahead after the clock is corrected.
        host.bench.set_clock_forward(clock_error);
        host.change(put(&app("/other", 0)));
        host.bench.set_clock_back(clock_error);
        host.change(Change::DeleteApp(path("/db")));
        let backup = host.bench.entries.clone();
        host.bench.wait(DAY / 2);
        rescue(&mut host, &backup);
        for kept in [1, 0] {
            host.run(2);
            host.bench.wait(DAY * 3 / 4);
            host.run(2);
            assert_eq!(host.on_disk(0).len(), kept);
        }
    }
}

#[test]
fn the_deadline_of_an_upgrade_stands_still_during_the_search() {
    let mut first = db("/db");
    first.rollout.deadline = Some(10 * SECOND);
    let mut host = Host::with(&first);
    host.bench.change(put(&with_cmd(&first, "two")));
    let backup = host.bench.entries.clone();
    rescue(&mut host, &backup);
    host.run(60);
    assert_eq!(host.bench.view("/db").failed_deployment, None);
    assert_eq!(host.ready("/db"), 1);
}

#[test]
fn mark_gone_does_not_start_an_app_empty_while_its_record_is_from_a_backup() {
    let config = Config {
        keep_volumes: Duration::ZERO,
        ..hosts::config()
    };
    let mut host = Host::with_config(config, &db("/db"));
    host.add("other");
    let key = host.used_key();
    let now = wire::encode(&host.bench.now.wall);
    host.bench.entries.insert(RESCUED.into(), now.into());
    host.bench.elect();
    host.lose(0, TaskState::GoneByOperator);
    host.run(100);
    host.rejoin(0);
    host.run(10);
    assert_eq!((host.ready("/db"), host.used_key()), (1, key));
}
