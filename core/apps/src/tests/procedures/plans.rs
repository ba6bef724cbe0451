//! Tests the refusals and choices before a procedure starts.

use super::*;
use crate::tests::migration;
use tepui_workload::Conventions;

impl Host {
    pub(super) fn plan(&mut self, mut order: ProcedureOrder) -> Arc<VolumePlan> {
        order.dry_run = true;
        let before = self.bench.entries.clone();
        let Reply::Plan(plan) = self.submit(order).expect("accepted") else {
            panic!("a dry run returns its plan");
        };
        assert_eq!(self.bench.entries, before);
        plan
    }

    #[track_caller]
    pub(super) fn assert_refused(
        &mut self,
        order: ProcedureOrder,
        reason: RefusalReason,
        part: &str,
    ) {
        match self.submit(order) {
            Err(Error::Refused(own, text)) if own == reason && text.contains(part) => {}
            other => panic!("{other:?}"),
        }
    }

    /// Lets the machine `index` list backups of these volumes, the oldest first.
    pub(super) fn list_backups(&mut self, index: usize, volumes: &[&str]) {
        let stored = |(serial, volume): (usize, &&str)| StoredBackup {
            label: BackupLabel {
                id: format!("backup-{index}-{serial}").into(),
                volume: (*volume).into(),
                serial: serial as u64,
                taken_at: tepui_core::time::Wall(serial as i64),
            },
            bytes: 9,
        };
        self.run(6);
        let poll = self.bench.request(Request::Backups(BackupRequest::Poll));
        let Ok(Reply::BackupJobs(jobs)) = poll else {
            panic!("{poll:?}");
        };
        for job in jobs {
            if let BackupJob::List { agent, serial } = job
                && agent.id == self.machines[index].agent_id
            {
                let listed = BackupRequest::Listed {
                    agent_id: agent.id.clone(),
                    serial,
                    listing: Some(BackupListing {
                        backups: volumes.iter().enumerate().map(stored).collect(),
                        free_bytes: 1000,
                    }),
                };
                self.bench.request(Request::Backups(listed)).unwrap();
            }
        }
    }
}

#[test]
fn a_move_to_an_unfit_or_from_an_absent_agent_is_refused() {
    use RefusalReason::{Deploying, Unavailable, Unfit};
    let mut app = db(1);
    app.constraints = constraint(&["hostname", "UNLIKE", "third"]);
    let mut host = Host::with(&app);
    let source = host.used_key();
    let other = host.add("other");
    let third = host.add("third");
    let order = host.move_order(&source, &other);
    let mut check = |change: fn(&mut [AgentReport]), reason, part| {
        let mut order = order.clone();
        change(&mut order.agents);
        host.assert_refused(order, reason, part);
    };
    check(|all| all[1].unused.mem = 99_000, Unfit, "lacks free memory");
    check(|all| all[1].unused.disk = 0, Unfit, "needs 100M, and has 0");
    check(
        |all| all[1].presence = Presence::Inactive,
        Unavailable,
        "--to",
    );
    check(
        |all| all[0].presence = Presence::Absent,
        Unavailable,
        "FILE",
    );
    let unlike = "constraint hostname:UNLIKE:third";
    host.assert_refused(host.move_order(&source, &third), Unfit, unlike);

    let mut off_drained = order.clone();
    off_drained.agents[0].presence = Presence::Inactive;
    let plan = host.plan(off_drained);
    let replaced = plan.copies[0].replaced.as_ref().expect("a move has one");
    assert!(replaced.has_task && replaced.kept_for == Some(DAY));

    host.bench.change(put(&with_cmd(&app, "two")));
    host.assert_refused(order.clone(), Deploying, "--force");
    host.plan(ProcedureOrder {
        force: true,
        ..order
    });
    app.instances = 0;
    host.change(put(&app));
    assert!(!host.plan(host.move_order(&source, &third)).copies[0].has_instance);
    host.move_volume(&source, &third);
    assert!(host.result().text.contains("It has no instance"));
}

#[test]
fn a_restore_chooses_the_lost_volume_its_newest_backup_and_a_host_without_an_instance() {
    use RefusalReason::{Ambiguous, Missing, Unavailable, Unfit};
    let mut host = Host::with(&db(2));
    let keys = Vec::from_iter(host.keys(VolumeState::Attached));
    let holder = host.add("holder");
    let newest = restore(RestoreSource::NewestBackup);
    let lost = |host: &Host| ProcedureOrder {
        missing: [Arc::clone(&keys[1])].into(),
        ..host.order(newest.clone())
    };
    host.assert_refused(lost(&host), Missing, "has no backup");
    host.list_backups(1, &[&keys[1], &keys[1], &keys[0]]);
    host.assert_refused(host.order(newest.clone()), Ambiguous, "--replace");
    let plan = host.plan(lost(&host));
    let replaced = plan.copies[0].replaced.as_ref().expect("chosen");
    assert_eq!((&replaced.key, replaced.kept_for), (&keys[1], None));
    assert_eq!(&*plan.backup.as_ref().unwrap().label.id, "backup-1-1");
    assert_eq!((&plan.target, &plan.warnings), (&holder, &vec![]));

    let mut without_volume = lost(&host);
    if let VolumeWork::Restore { replace, .. } = &mut without_volume.work {
        *replace = Some(Vec::new());
    }
    host.assert_refused(without_volume, Unfit, "has a volume");

    host.submit(lost(&host)).expect("planned");
    host.run_until(Some(Phase::Copying));
    host.bench.fail_over();
    host.run_until(Some(Phase::Copying));
    assert_eq!(host.ready("/db"), 2);
    assert!(
        host.result()
            .text
            .starts_with("Restored /db on holder from")
    );
    assert_eq!(host.keys(VolumeState::Replaced), [keys[1].clone()].into());

    host.list_backups(1, &[&keys[1]]);
    let mut gone = host.order(restore(RestoreSource::Backup("backup-1-2".into())));
    gone.dry_run = true;
    host.assert_refused(gone, Unavailable, "holder no longer has it");
}

/// A cluster whose app `/db` has the files of `/data/db` in the volume at `/data`.
pub(super) fn with_hidden_mount() -> Host {
    Host::with(&App {
        conventions: Some(Conventions::Mesos),
        ..migration::nested()
    })
}

#[test]
fn a_backup_is_not_restored_below_a_mount_that_was_hidden() {
    for is_destroyed in [false, true] {
        let mut host = with_hidden_mount();
        let source = host.used_key();
        host.add("holder");
        host.list_backups(1, &[&source]);
        let mut target = migration::nested();
        target.instances = 0;
        if is_destroyed {
            host.change(Change::DeleteApp(path("/db")));
        } else {
            target.id = path("/copy");
        }
        host.change(put(&target));
        let backup = RestoreSource::Backup("backup-1-0".into());
        let order = host.order(restore_of(target.id.clone(), backup));
        host.assert_refused(order.clone(), RefusalReason::Unfit, "/data/db was hidden");

        target.container.as_mut().unwrap().volumes[1].container_path = "/unused/data/db".into();
        host.change(put(&target));
        assert!(host.plan(order).backup.is_some());
    }
}
