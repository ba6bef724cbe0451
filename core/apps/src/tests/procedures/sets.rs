//! Tests the moves, restores and imports of named volumes.

use super::*;
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::message::directives::Directives;
use tepui_core::model::{MountReport, VolumeDirectory, VolumeUser, VolumeUsers};
use tepui_core::resources::Scalar;
use tepui_core::scheduler::replicated::Replicated;
use tepui_workload::{Container, ContainerKind, Mount};

pub(super) fn named(name: &str) -> PathId {
    path("/shop").named_volume(name).expect("valid")
}

fn user(id: &str, volumes: &[&str]) -> App {
    let mount = |name: &&str| Mount {
        volume: (*name).into(),
        container_path: (*name).into(),
        read_only: false,
        is_concurrent: true,
    };
    App {
        mem: Scalar::from_units(100),
        unreachable: UnreachableStrategy::Disabled,
        container: Some(Container {
            kind: ContainerKind::Mesos,
            mounts: volumes.iter().map(mount).collect(),
            ..Container::default()
        }),
        ..app(id, 1)
    }
}

/// Defines the group `/shop`. Only its volume `data` has a size.
fn shop(volumes: &[&str], apps: Vec<App>) -> Change {
    let volume = |name: &&str| GroupVolume {
        name: (*name).into(),
        size_mib: (*name == "data").then_some(100),
        backup: None,
    };
    let group = GroupUpdate {
        id: path("/shop"),
        apps: Some(apps),
        pods: None,
        enforce_role: None,
        groups: None,
        dependencies: None,
        volumes: Some(volumes.iter().map(volume).collect()),
    };
    let mode = Mode::Put;
    Change::Group { group, mode }
}

fn both_apps() -> Vec<App> {
    vec![
        user("/shop/db", &["data"]),
        user("/shop/web", &["data", "files"]),
    ]
}

/// The set of `data` and `files` with two apps on the first machine, and a second, empty machine.
pub(super) fn with_set() -> (Host, AgentId) {
    let mut host = Host::with(&app("/idle", 0));
    host.change(shop(&["data", "files"], both_apps()));
    host.play(6);
    assert_eq!(host.serving(), [1, 1]);
    let other = host.add("other");
    (host, other)
}

impl Host {
    /// Sends the master's report about mounts. With `job`, that task mounts `/shop/data`.
    fn report_mounts(&mut self, job: Option<&str>) {
        let Some(bytes) = self.bench.entries.get(VolumeDirectory::KEY) else {
            return;
        };
        let directory: VolumeDirectory = wire::decode(bytes).expect("valid");
        let mut volumes = Vec::new();
        for row in &directory.volumes {
            let tasks =
                Vec::from_iter(
                    job.filter(|_| row.name == "/shop/data")
                        .map(|id| VolumeUser {
                            framework_id: FrameworkId::new("jobs").expect("valid"),
                            task_id: TaskId::new(id).expect("valid"),
                            read_only: false,
                        }),
                );
            let mut machines = self.machines.iter();
            volumes.push(VolumeUsers {
                name: row.name.clone(),
                is_complete: machines.any(|one| one.agent_id == row.agent_id && one.away.is_none()),
                count: tasks.len() as u32,
                writers: tasks.len() as u32,
                tasks,
            });
        }
        let revision = directory.revision;
        let directives = Directives {
            mounts: Some(Arc::new(MountReport { revision, volumes })),
            ..Directives::default()
        };
        (self.bench).step(|services, now, step| services.on_directives(now, &directives, step));
    }

    /// Like [`Self::run`], with a master that reports no jobs.
    pub(super) fn play(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.report_mounts(None);
            self.run(1);
        }
    }

    pub(super) fn serving(&self) -> [usize; 2] {
        ["/shop/db", "/shop/web"].map(|id| self.ready(id))
    }

    fn view_of(&self, name: &str) -> NamedVolumeView {
        let mut all = self.bench.services.named_volumes().into_iter();
        all.find(|one| one.id == named(name)).expect("listed")
    }

    pub(super) fn key_of(&self, name: &str) -> Arc<str> {
        self.view_of(name).key.expect("it has data")
    }

    fn host_of(&self, name: &str) -> String {
        self.view_of(name).agent.expect("placed").hostname.clone()
    }

    fn set_move(&self, name: &str, to: &AgentId) -> ProcedureOrder {
        self.order(VolumeWork::MoveNamed {
            volume: named(name),
            to: to.clone(),
        })
    }

    #[track_caller]
    fn assert_set_stays(&mut self, keys: &BTreeSet<Arc<str>>, outcome: Outcome) {
        let end = self.procedure().end.expect("it has ended");
        assert_eq!(end.outcome, outcome, "{end:?}");
        self.play(6);
        assert_eq!(
            (self.serving(), &self.keys(VolumeState::Attached)),
            ([1, 1], keys)
        );
        assert_eq!(self.bench.services.volumes().len(), 2);
    }
}

fn moving_set(phase: Phase) -> (Host, BTreeSet<Arc<str>>) {
    let (mut host, other) = with_set();
    let keys = host.keys(VolumeState::Attached);
    host.submit(host.set_move("files", &other))
        .expect("accepted");
    host.run_until(Some(phase));
    (host, keys)
}

#[test]
fn a_set_moves_as_a_whole_once_its_jobs_have_ended() {
    let (mut host, other) = with_set();
    let order = host.set_move("files", &other);
    let plan = host.plan(order.clone());
    let planned = Vec::from_iter(plan.copies.iter().map(|copy| copy.app.clone()));
    assert_eq!(planned, [named("files"), named("data")]);
    assert_eq!(plan.apps, [path("/shop/db"), path("/shop/web")]);
    let mut small = order.clone();
    small.agents[1].unused.mem = 150_000;
    host.assert_refused(
        small,
        RefusalReason::Unfit,
        "instances of /shop/db, /shop/web",
    );

    host.submit(order).expect("accepted");
    let mut second = host.order(restore_of(named("data"), RestoreSource::Upload));
    second.start.id = ProcedureId::parse("two").expect("valid");
    host.assert_refused(second, RefusalReason::Conflict, "the operation one");
    for _ in 0..8 {
        host.report_mounts(Some("nightly.1"));
        host.run(1);
        for check in host.bench.services.transfers() {
            host.report_transfer(&check, Ok(()));
        }
    }
    let waits_for = host.shown().view.waits_for.expect("it runs");
    assert!(
        waits_for.ends_with("mount /shop/data: nightly.1"),
        "{waits_for}"
    );
    assert_eq!(host.serving(), [1, 1]);

    host.run_until(Some(Phase::Copying));
    assert_eq!(host.serving(), [0, 0]);
    let copies = host.bench.services.transfers();
    assert_eq!([copies[0].is_unsized, copies[1].is_unsized], [true, false]);
    host.report_transfer(&copies[0], Ok(()));
    assert_eq!(host.host_of("files"), "host");
    assert_eq!(
        host.result().text,
        "Moved /shop/files, /shop/data to other."
    );
    assert_eq!([host.host_of("data"), host.host_of("files")], ["other"; 2]);
    assert_eq!(host.serving(), [1, 1]);
}

#[test]
fn the_move_of_a_set_survives_a_new_leader_and_is_undone_by_a_cancel_or_a_lost_host() {
    for phase in BEFORE_SWAP.into_iter().chain([Phase::Starting]) {
        let (mut host, keys) = moving_set(phase);
        let launched = host.bench.launched.len();
        host.bench.fail_over();
        stored::decode_again(&mut host.bench);
        assert_eq!(host.result().outcome, Outcome::Succeeded, "{phase:?}");
        assert_eq!(host.bench.launched.len(), launched + 2);
        assert_eq!(host.keys(VolumeState::Replaced), keys);
    }
    for phase in BEFORE_SWAP {
        let (mut host, keys) = moving_set(phase);
        host.ask(ProcedureRequest::Cancel(id())).expect("in time");
        host.assert_set_stays(&keys, Outcome::Cancelled);

        for lost in [0, 1] {
            let (mut host, keys) = moving_set(phase);
            host.lose(lost, TaskState::Unreachable);
            host.play(5);
            if let Some(transfer) = host.bench.services.transfers().pop() {
                host.report_transfer(&transfer, Err(CopyFailure::Target("no response".into())));
            }
            host.machines[lost].away = None;
            host.bench.signalled.clear();
            host.end_all_tasks();
            host.reconcile();
            host.assert_set_stays(&keys, Outcome::Failed);
        }
    }
    let (mut host, _) = moving_set(Phase::Copying);
    host.change(put(&user("/shop/late", &["files"])));
    assert!(
        host.result()
            .text
            .starts_with("/shop/late has begun to mount /shop/files")
    );
}

#[test]
fn an_import_stays_on_the_host_of_its_set_and_stops_the_apps_only_for_the_swap() {
    let importing = |phase| {
        let (mut host, _) = with_set();
        let keys = host.keys(VolumeState::Attached);
        let order = host.order(restore_of(named("files"), RestoreSource::Import));
        host.submit(order).expect("accepted");
        host.run_until(Some(Phase::Uploading));
        assert!(host.shown().is_unsized && host.serving() == [1, 1]);
        if phase != Phase::Uploading {
            host.ask(ProcedureRequest::Uploaded(id())).expect("awaited");
            host.run_until(Some(phase));
        }
        (host, keys)
    };
    for phase in [Phase::Uploading, Phase::Stopping] {
        let (mut host, keys) = importing(phase);
        host.ask(ProcedureRequest::Cancel(id())).expect("in time");
        host.assert_set_stays(&keys, Outcome::Cancelled);
    }
    let (mut host, _) = importing(Phase::Stopping);
    let old = host.key_of("files");
    let db = host.bench.task_ids("/shop/db");
    host.bench.fail_over();
    host.run_until(Some(Phase::Starting));
    assert!(host.bench.task_ids("/shop/web").is_empty());
    assert_eq!(
        host.result().text,
        "Imported the file into /shop/files on host."
    );
    assert_eq!(host.bench.task_ids("/shop/db"), db);
    host.bench.wait(2 * DAY);
    assert_eq!(host.keys(VolumeState::Replaced), [old].into());

    let mut elsewhere = host.order(VolumeWork::Restore {
        app: named("files"),
        from: RestoreSource::Upload,
        agent: Some(host.machines[1].agent_id.clone()),
        replace: None,
    });
    elsewhere.dry_run = true;
    host.assert_refused(
        elsewhere,
        RefusalReason::Unfit,
        "`tepui volumes move /shop/data",
    );
}

#[test]
fn a_restore_after_the_loss_of_a_host_brings_the_whole_set_or_nothing() {
    let (mut host, _) = with_set();
    let keys = [host.key_of("data"), host.key_of("files")];
    let backup = Request::Backups(BackupRequest::Make(named("data")));
    host.bench.request(backup).expect("it has data");
    host.list_backups(1, &[&keys[0]]);
    host.lose(0, TaskState::Unreachable);
    let order = host.order(restore_of(named("data"), RestoreSource::NewestBackup));
    let remedy = format!("`tepui volumes set-aside {}`", keys[1]);
    host.assert_refused(order.clone(), RefusalReason::Missing, &remedy);

    host.list_backups(1, &[&keys[0], &keys[1]]);
    host.submit(order).expect("both have a backup");
    host.run_until(Some(Phase::Copying));
    host.bench.fail_over();
    let text = host.result().text;
    assert!(
        text.starts_with("Restored on other: /shop/data from the backup"),
        "{text}"
    );
    assert_eq!([host.host_of("data"), host.host_of("files")], ["other"; 2]);
    assert_eq!(host.serving(), [1, 1]);
    assert_eq!(host.keys(VolumeState::Replaced), keys.into());
}

#[test]
fn the_advice_for_a_missing_backup_names_the_volume_that_is_restored() {
    let (mut host, _) = with_set();
    let key = host.key_of("data");
    let backup = Request::Backups(BackupRequest::Make(named("data")));
    host.bench.request(backup).expect("it has data");
    host.list_backups(1, &[&key, &key]);
    host.list_backups(1, &[&key]);
    let missing = RestoreSource::Backup("backup-1-1".into());
    let order = host.order(restore_of(named("files"), missing));
    let advice = "`tepui volumes restore /shop/files --backup";
    host.assert_refused(order, RefusalReason::Unavailable, advice);
}

#[test]
fn an_unused_volume_and_one_without_data_can_be_moved_and_restored() {
    let (mut host, other) = with_set();
    host.change(shop(&[], Vec::new()));
    let old = host.key_of("data");
    host.submit(host.set_move("data", &other))
        .expect("accepted");
    host.run_until(Some(Phase::Copying));
    host.bench.fail_over();
    assert_eq!(host.result().text, "Moved /shop/data to other.");
    assert_eq!(
        [host.host_of("data"), host.host_of("files")],
        ["other", "host"]
    );
    assert_eq!(host.keys(VolumeState::Replaced), [old].into());
    let moved = host.key_of("data");
    host.change(shop(&["data"], Vec::new()));
    assert_eq!(host.keys(VolumeState::Attached), [moved].into());

    let (mut host, _) = with_set();
    host.change(shop(&[], Vec::new()));
    let old = host.key_of("data");
    host.submit(host.order(restore_of(named("data"), RestoreSource::Upload)))
        .expect("accepted");
    host.run_until(Some(Phase::Uploading));
    host.ask(ProcedureRequest::Uploaded(id())).expect("awaited");
    assert_eq!(host.result().outcome, Outcome::Succeeded);
    host.bench.wait(2 * DAY);
    assert!(host.key_of("data") != old && host.deletions().is_empty());

    let mut host = Host::with(&app("/idle", 0));
    let other = host.add("other");
    host.bench.change(shop(&["data"], Vec::new()));
    host.submit(host.set_move("data", &other))
        .expect("accepted");
    assert_eq!(host.result().outcome, Outcome::Succeeded);
    assert!(host.host_of("data") == "other" && host.on_disk(0).is_empty());
}
