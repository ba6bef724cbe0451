//! Tests that only good backups count, and that those of one team do not harm another's.

use super::*;
use crate::Version;

#[test]
fn a_file_of_another_size_is_damaged_and_is_replaced() {
    let mut site = Site::with(&["b"]);
    let cut = site.listed()[0].short_id();
    site.files.values_mut().next().unwrap().1.bytes = 4;
    site.run(10);
    assert_eq!(
        site.states(),
        [Availability::Available, Availability::Damaged]
    );
    let warning = site.warning();
    assert!(
        warning.contains(&cut) && warning.contains("4 bytes instead of 9"),
        "{warning}"
    );
}

#[test]
fn backups_are_read_each_week_and_a_damaged_one_does_not_count_for_keep() {
    let mut site = Site::with(&["b"]);
    let mut app = db(2);
    app.backup.as_mut().unwrap().every = DAY * 40;
    site.host.change(put(&app));
    // One period ends meanwhile, and the next lasts for more than another week.
    site.pass(DAY * 20);
    site.pass(DAY * 20);
    let [newer, older] = &site.listed()[..] else {
        panic!("{:?}", site.listed());
    };
    site.damaged.push(Arc::clone(&newer.label.id));
    site.read.clear();
    site.pass(DAY * 6);
    assert_eq!(site.read, []);
    site.pass(DAY);
    site.host.bench.fail_over();
    site.host.reconcile();
    site.run(8);
    let states = site.states();
    assert_eq!(
        states[1..],
        [Availability::Damaged, Availability::Available]
    );
    assert_eq!(site.listed()[2], *older);
}

#[test]
fn routine_readings_keep_their_bound_and_a_request_passes_it() {
    let mut site = Site::with_place();
    site.bytes = 50 << 30;
    site.pass(HOUR);
    site.read.clear();
    site.pass(HOUR);
    assert_eq!(site.read, []);
    let newest = Arc::clone(&site.listed()[0].label.id);
    site.ask(BackupRequest::Verify(Arc::clone(&newest)));
    site.run(2);
    assert_eq!(site.read, [newest]);
    site.pass(HOUR * 11);
    assert_eq!(site.read.len(), 2);
}

#[test]
fn the_backup_before_a_collapse_of_the_size_stays_until_the_size_recovers() {
    let mut site = Site::with(&["b"]);
    site.bytes = 215 << 10;
    site.pass(HOUR);
    let large = Arc::clone(&site.listed()[0]);
    site.bytes = 5 << 10;
    (0..4).for_each(|_| site.pass(HOUR));
    assert_eq!(site.listed().len(), 3);
    assert!(site.listed().contains(&large));
    assert!(site.warning().contains("from 215 KiB to 5 KiB"));
    site.bytes = 200 << 10;
    site.pass(HOUR);
    assert!(!site.listed().contains(&large));
    assert_eq!(site.warning(), "");
}

#[test]
fn the_calendar_keeps_the_last_backup_of_days_weeks_and_months() {
    let mut site = Site::with(&["b"]);
    let mut app = db(1);
    app.backup = Some(BackupPolicy {
        keep: 1,
        calendar: CalendarRetention {
            daily: 2,
            weekly: 2,
            monthly: 3,
        },
        ..BackupPolicy::every(DAY / 2)
    });
    site.host.change(put(&app));
    let today = |site: &Site| Version(site.host.bench.now.wall).to_string();
    // Stop on a Thursday in April, in any year.
    let is_end = |site: &Site| {
        let day = site.host.bench.now.wall.0.div_euclid(86_400_000);
        day % 7 == 0 && today(site)[5..9] == *"04-1"
    };
    let mut passed = 0;
    while passed < 130 || !is_end(&site) {
        site.host.bench.wait(DAY / 2);
        site.run(3);
        passed += 1;
    }
    let ages = site.listed().into_iter().map(|one| {
        let day = |at: tepui_core::time::Wall| at.0.div_euclid(86_400_000);
        day(site.host.bench.now.wall) - day(one.label.taken_at)
    });
    let of_month: i64 = today(&site)[8..10].parse().unwrap();
    assert_eq!(Vec::from_iter(ages), [0, 1, 4, of_month, of_month + 31]);
    let services = &site.host.bench.services;
    let mut fewer = app.clone();
    fewer.backup.as_mut().unwrap().calendar.weekly = 1;
    assert!(services.endangers_backups(Some(&app), &fewer));
}

#[test]
fn a_command_that_hangs_blocks_no_other_app_and_ends_with_its_setting() {
    let mut site = Site::with(&[]);
    let mut other = sized("/other/db", 100, 100);
    other.backup = Some(BackupPolicy {
        command: Some("sleep 99999".into()),
        ..BackupPolicy::every(HOUR)
    });
    site.host.change(put(&other));
    site.host.add("b");
    site.run(40);
    assert!(site.poll().iter().any(hangs));
    site.pass(HOUR * 2);
    assert_eq!(site.listed().len(), 2);
    assert!(site.warning().contains("has been running with its command"));
    other.backup = None;
    site.host.change(put(&other));
    assert!(!site.poll().iter().any(hangs));
}

#[test]
fn a_requested_backup_goes_to_the_next_host_if_one_fails() {
    for full in [&["b"][..], &["c"], &["b", "c"]] {
        let mut site = Site::with(&["b", "c"]);
        site.full = full.iter().map(ToString::to_string).collect();
        site.ask(BackupRequest::Make(path("/db")));
        site.run(8);
        assert_eq!(site.listed().len(), 3 - full.len(), "{full:?}");
        assert!(!site.host.bench.services.backup_statuses()[0].is_requested);
    }
}

#[test]
fn beside_another_team_a_group_gets_half_of_a_hosts_space() {
    let config = hosts::config();
    let mut site = Site::with(&[]);
    site.host = Host::with_config(config, &db(1000));
    let mut other = db(2);
    other.id = path("/other/db");
    site.host.change(put(&other));
    site.host.add("b");
    site.free_bytes = 30;
    (0..8).for_each(|_| site.pass(HOUR));
    site.run(12);
    let of = |app: &str| {
        site.listed()
            .iter()
            .filter(|one| *one.owner.id() == path(app))
            .count()
    };
    assert_eq!((of("/db"), of("/other/db")), (4, 2));
    assert!(site.warning().contains("their share"), "{}", site.warning());
}
