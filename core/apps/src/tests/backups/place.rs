//! Tests the backups in a place outside the cluster.

use super::*;
use tepui_core::rng::Rng;
use tepui_core::time::Wall;

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn with_a_place_one_host_is_enough_and_the_state_follows_the_backups() {
    let mut site = Site::with_place();
    assert_eq!(site.states(), [Availability::Available]);
    let first = &site.listed()[0];
    assert_eq!(first.repository.as_ref().unwrap().name(), "apps/db");
    assert!(site.storage.states.last().unwrap().taken_at > first.label.taken_at);
    assert_eq!(site.warning(), "");
    (0..60).for_each(|_| site.pass(HOUR));
    assert_eq!(site.storage.ids().len(), 2);
    assert!((24..45).contains(&site.storage.states.len()));
}

#[test]
fn states_from_a_clock_that_was_ahead_do_not_displace_later_ones() {
    let mut site = Site::with_place();
    let taken_at = Wall(site.storage.states[0].taken_at.0 + 30 * 86_400_000);
    let ahead = (0..24).map(|index| SavedState {
        id: format!("ahead-{index}").into(),
        taken_at,
    });
    site.storage.states.extend(ahead);
    (0..40).for_each(|_| site.pass(HOUR));
    let mut latest = site.storage.states.iter().rev().take(24);
    assert!(latest.all(|state| state.taken_at < taken_at));
}

#[test]
fn copies_on_other_hosts_expire_once_the_place_has_newer_backups() {
    let mut site = Site::with(&["b"]);
    site.set_place(Some("/mnt/place"));
    site.run(10);
    assert_eq!((site.files.len(), site.storage.ids().len()), (1, 1));
    site.pass(HOUR);
    assert_eq!((site.files.len(), site.storage.ids().len()), (0, 2));
    site.set_place(None);
    site.run(10);
    assert_eq!((site.listed().len(), site.storage.ids().len()), (1, 2));
    site.set_place(Some("/mnt/place"));
    site.run(3);
    assert_eq!(site.host.bench.services.backups().len(), 3);
}

#[test]
fn after_damage_the_next_backup_goes_to_a_new_repository() {
    let mut site = Site::with_place();
    site.pass(HOUR);
    let newest = Arc::clone(&site.listed()[0]);
    site.storage.damaged.extend(newest.repository.clone());
    site.ask(BackupRequest::Verify(Arc::clone(&newest.label.id)));
    site.run(1);
    assert_eq!(
        site.states(),
        [Availability::Damaged, Availability::Unknown]
    );
    site.run(15);
    let states = [
        Availability::Available,
        Availability::Damaged,
        Availability::Damaged,
    ];
    assert_eq!(site.states(), states);
    assert_eq!(
        site.listed()[0].repository.as_ref().unwrap().name(),
        "apps/db__1"
    );
    site.pass(HOUR);
    site.pass(MINUTE);
    assert_eq!(site.states(), [Availability::Available; 2]);
    assert_eq!(site.warning(), "");
}

#[test]
fn a_restore_that_meets_damage_withdraws_the_backup_and_further_requests_delay_no_verdict() {
    let mut site = Site::with_place();
    let id = Arc::clone(&site.listed()[0].label.id);
    let order = site.host.order(VolumeWork::Restore {
        app: path("/db"),
        from: RestoreSource::NewestBackup,
        agent: None,
        replace: None,
    });
    let start = Request::Procedures(ProcedureRequest::Start(Arc::new(order)));
    site.host.bench.request(start).unwrap();
    let transfer = loop {
        site.run(5);
        let transfer = site.host.bench.services.transfers().remove(0);
        if matches!(transfer.step, TransferStep::CopyBackup(_)) {
            break transfer;
        }
        site.host.report_transfer(&transfer, Ok(()));
    };
    let damage = CopyFailure::Source("a blob is missing".into());
    site.host.report_transfer(&transfer, Err(damage));
    assert_eq!(site.states(), [Availability::Unknown]);

    let damaged = Verification::Damaged("a blob is missing".into());
    for (result, state) in [
        (Verification::Good(9), Availability::Unknown),
        (damaged, Availability::Damaged),
    ] {
        let polled = site
            .host
            .bench
            .request(Request::Backups(BackupRequest::Poll));
        let Ok(Reply::BackupJobs(jobs)) = polled else {
            panic!("{polled:?}");
        };
        let serial = jobs.iter().find_map(|job| match job {
            BackupJob::Verify { serial, .. } => Some(*serial),
            _ => None,
        });
        site.ask(BackupRequest::Verify(Arc::clone(&id)));
        let serial = serial.unwrap();
        site.ask(BackupRequest::Verified { serial, result });
        assert_eq!(site.states(), [state]);
    }
}

#[test]
fn a_place_that_is_down_is_reported_and_loses_nothing() {
    let mut site = Site::with_place();
    let before = site.listed();
    site.storage.is_down = true;
    site.pass(HOUR * 2);
    site.run(40);
    assert_eq!(site.states(), [Availability::Unreachable]);
    let warnings = site.host.bench.services.data_warnings();
    assert!(warnings.iter().any(|one| one.app.is_root()), "{warnings:?}");
    site.storage.is_down = false;
    site.pass(MINUTE * 6);
    assert_eq!(site.listed()[1..], before);
    assert_eq!(site.warning(), "");
}

#[test]
fn a_cluster_whose_place_was_taken_over_deletes_nothing_and_stops_writing() {
    let mut site = Site::with_place();
    site.pass(HOUR);
    let before = site.storage.ids();
    site.storage.is_superseded = true;
    site.pass(HOUR);
    let after = site.storage.ids();
    assert!(before.is_subset(&after));
    site.host.bench.fail_over();
    site.host.reconcile();
    site.ask(BackupRequest::Wipe(Arc::clone(before.first().unwrap())));
    (0..3).for_each(|_| site.pass(HOUR));
    assert_eq!(site.storage.ids(), after);
    assert!(site.warning().contains("another cluster has the place"));
}

/// One second, in which jobs may be delayed, or be done without a report.
fn run_with_faults(site: &mut Site, rng: &mut Rng) {
    site.host.run(1);
    for job in site.poll() {
        let is_stored =
            matches!(&job, BackupJob::Copy(copy) if site.storage.ids().contains(&copy.label.id));
        if rng.chance(1, 3) {
            continue;
        }
        if let BackupJob::Place(PlaceJob::Forget { backup, .. }) = &job {
            let mut listed = site.listed().into_iter().zip(site.states());
            let is_replaced = listed.any(|(other, state)| {
                state == Availability::Available && other.label.serial > backup.label.serial
            });
            let view = site
                .host
                .bench
                .services
                .backups()
                .into_iter()
                .find(|one| one.backup == *backup);
            let was_good = view.is_some_and(|one| one.availability == Availability::Available);
            assert!(is_replaced || !was_good, "{backup:?} was the last good one");
        }
        let result = match &job {
            BackupJob::Copy(copy) if is_stored => BackupRequest::Copied {
                id: Arc::clone(&copy.label.id),
                result: Ok(9),
            },
            _ => site.carry_out(job),
        };
        if !rng.chance(1, 5) {
            site.ask(result);
        }
    }
}

#[test]
fn after_random_faults_the_list_matches_the_place_and_the_good_backups_are_good() {
    for seed in 0..12 {
        let rng = &mut Rng::from_seed(seed, "faults");
        let mut site = Site::with_place();
        for _ in 0..250 {
            match rng.below(40) {
                0 => site.storage.is_down = rng.chance(1, 2),
                1 => {
                    site.host.bench.fail_over();
                    site.host.reconcile();
                }
                2 => site
                    .storage
                    .damaged
                    .extend(site.listed()[0].repository.clone()),
                3 => drop(site.ask(BackupRequest::Make(path("/db")))),
                4 => drop(
                    site.storage
                        .repositories
                        .values_mut()
                        .next()
                        .and_then(Vec::pop),
                ),
                5..=8 => site.host.bench.wait(HOUR),
                _ => {}
            }
            run_with_faults(&mut site, rng);
        }
        site.storage.is_down = false;
        site.pass(DAY * 8);
        site.run(150);
        let views = site.host.bench.services.backups();
        let present = views
            .iter()
            .filter(|one| one.availability != Availability::Missing);
        let mut unlisted = site.storage.ids();
        for view in present {
            let is_stored = unlisted.remove(&view.backup.label.id);
            let is_damaged = site
                .storage
                .damaged
                .contains(view.backup.repository.as_ref().unwrap());
            let is_right = match view.availability {
                Availability::Available => is_stored && !is_damaged,
                state => state == Availability::Damaged && is_damaged,
            };
            assert!(is_right && view.deletion.is_none(), "seed {seed}: {view:?}");
        }
        assert!(unlisted.is_empty(), "seed {seed}: {unlisted:?}");
        assert_eq!(site.states()[0], Availability::Available, "seed {seed}");
    }
}
