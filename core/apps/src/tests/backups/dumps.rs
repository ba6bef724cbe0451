//! Tests the restores that load a dump, and the scheduled restore tests.

use super::*;
use tepui_core::model::{TaskInfo, TaskState};
use tepui_core::procedure::{Outcome, Phase, Procedure};

fn dumping() -> App {
    let mut app = db(2);
    let container = app.container.as_mut().unwrap();
    container.image = Some("db:1".into());
    let policy = app.backup.as_mut().unwrap();
    policy.command = Some("dump".into());
    policy.restore_command = Some("load".into());
    app
}

fn tested() -> App {
    let mut app = dumping();
    app.backup.as_mut().unwrap().test = Some(RestoreTest {
        every: DAY,
        command: "check".into(),
    });
    app
}

impl Site {
    /// A cluster whose newest backup is a dump.
    fn with_dump(app: &App) -> Site {
        let mut site = Site::with(&["b"]);
        site.host.change(put(app));
        site.pass(HOUR);
        site
    }

    fn send(&mut self, request: ProcedureRequest) {
        let request = Request::Procedures(request);
        self.host.bench.request(request).unwrap();
    }

    fn start_restore(&mut self, from: RestoreSource) {
        let order = self.host.order(VolumeWork::Restore {
            app: path("/db"),
            from,
            agent: None,
            replace: None,
        });
        self.send(ProcedureRequest::Start(Arc::new(order)));
    }

    fn procedures(&self) -> Vec<Procedure> {
        let bench = &self.host.bench;
        let all = bench.services.procedures(bench.now).into_iter();
        all.map(|one| one.view.procedure).collect()
    }

    /// Carries out transfers, and returns the commands that have run. The command `failing` fails,
    /// and any in the phase `hanging` does not end.
    fn work(&mut self, failing: &str, hanging: Option<Phase>) -> Vec<String> {
        let mut commands = Vec::new();
        for _ in 0..15 {
            self.run(1);
            if self.host.bench.services.has_due_test(self.host.bench.now) {
                self.send(ProcedureRequest::StartDueTest(self.host.agent_reports()));
            }
            for transfer in self.host.bench.services.transfers() {
                if hanging == Some(transfer.step.phase()) {
                    continue;
                }
                let command = transfer.step.command().map(|one| one.text.clone());
                let result = match command.as_deref() == Some(failing) {
                    true => Err(CopyFailure::Target("no such table".into())),
                    false => Ok(()),
                };
                commands.extend(command);
                self.host.report_transfer(&transfer, result);
            }
        }
        commands
    }

    fn scratch_tasks(&self) -> Vec<Arc<TaskInfo>> {
        let all = self.host.bench.launched.iter();
        let own = all.filter(|task| task.task_id.as_str().contains(".scratch-"));
        own.cloned().collect()
    }

    /// Checks that only the app's own task and volume are left.
    #[track_caller]
    fn assert_clean(&self) {
        let ended = &self.host.bench.ended;
        assert!((self.scratch_tasks().iter()).all(|task| ended.contains(&task.task_id)));
        assert_eq!(self.host.on_disk(0).len() + self.host.on_disk(1).len(), 1);
        assert_eq!(self.host.ready("/db"), 1);
    }
}

#[test]
fn a_dump_is_loaded_beside_the_instance_and_swapped_in_after_its_task_has_stopped() {
    let mut site = Site::with_dump(&dumping());
    let before = site.host.bench.task_ids("/db");
    site.start_restore(RestoreSource::NewestBackup);
    site.work("", Some(Phase::Loading));
    assert_eq!(site.host.bench.task_ids("/db"), before);
    let [scratch] = &site.scratch_tasks()[..] else {
        panic!("{:?}", site.procedures());
    };
    let message = String::from_utf8_lossy(&scratch.verbatim).into_owned();
    assert!(message.contains("_loopback"));

    let load = site.host.bench.services.transfers().remove(0);
    site.host.report_transfer(&load, Ok(()));
    assert_eq!(site.procedures()[0].phase, Phase::Loading);
    site.work("", None);
    assert_eq!(
        site.procedures()[0].end.as_ref().unwrap().outcome,
        Outcome::Succeeded
    );
    assert_eq!(site.host.used_key(), load.spare.key);
    assert_ne!(site.host.bench.task_ids("/db"), before);
}

#[test]
fn a_backup_that_was_made_without_the_command_is_copied() {
    let mut site = Site::with_dump(&dumping());
    let plain = Arc::clone(&site.listed()[1].label.id);
    site.start_restore(RestoreSource::Backup(plain));
    assert!(site.work("", None).is_empty());
    assert_eq!(
        site.procedures()[0].end.as_ref().unwrap().outcome,
        Outcome::Succeeded
    );
}

#[test]
fn a_failed_command_or_task_leaves_the_app_as_it_was() {
    for has_crashed in [false, true] {
        let mut site = Site::with_dump(&dumping());
        let before = site.host.bench.task_ids("/db");
        site.start_restore(RestoreSource::NewestBackup);
        site.work("", Some(Phase::Loading));
        if has_crashed {
            // It has not saved what the command has loaded.
            let load = site.host.bench.services.transfers().remove(0);
            site.host.report_transfer(&load, Ok(()));
            let task_id = site.scratch_tasks()[0].task_id.clone();
            site.host.bench.report(&task_id, TaskState::Failed);
        }
        site.work("load", None);
        let end = site.procedures().remove(0).end.unwrap();
        let why = ["no such table", "has ended on the new volume"][usize::from(has_crashed)];
        assert!(end.text.contains(why), "{end:?}");
        assert_eq!(site.host.bench.task_ids("/db"), before);
        site.assert_clean();
    }
}

#[test]
fn a_new_leader_never_repeats_a_command_on_the_same_volume() {
    let mut site = Site::with_dump(&tested());
    site.work("", Some(Phase::Checking));
    site.host.bench.fail_over();
    site.host.reconcile();
    assert_eq!(site.work("", None), ["load", "check"]);
    let [first, second] = &site.scratch_tasks()[..] else {
        panic!("{:?}", site.procedures());
    };
    assert_ne!(first.resources.volumes(), second.resources.volumes());
    site.assert_clean();
}

#[test]
fn tests_follow_their_schedule_and_warn_at_the_second_failure() {
    let mut site = Site::with_dump(&tested());
    let before = site.host.bench.task_ids("/db");
    assert_eq!(site.work("", None), ["load", "check"]);
    assert_eq!(site.scratch_tasks()[0].agent_id.as_str(), "agent-b");
    site.host.bench.fail_over();
    site.host.reconcile();
    site.pass(HOUR);
    assert!(site.work("", None).is_empty());
    let is_only_note = |site: &Site| {
        let all = site.host.bench.services.data_warnings();
        matches!(&all[..], [only] if only.is_note)
    };
    assert!(is_only_note(&site) && site.warning().contains("test passed at"));

    site.pass(DAY);
    assert_eq!(site.work("check", None), ["load", "check"]);
    assert!(is_only_note(&site));
    site.pass(60 * SECOND);
    site.work("check", None);
    let warning = site.warning();
    assert!(
        !is_only_note(&site) && warning.contains("no such table"),
        "{warning}"
    );
    for _ in 0..12 {
        site.pass(5 * HOUR);
        site.work("check", None);
    }
    assert_eq!(site.procedures().len(), 10);

    let mut repaired = tested();
    repaired.backup.as_mut().unwrap().restore_command = Some("load again".into());
    site.host.change(put(&repaired));
    assert_eq!(site.work("", None), ["load again", "check"]);
    assert!(is_only_note(&site) && site.procedures().len() == 1);
    assert_eq!(site.host.bench.task_ids("/db"), before);
    site.assert_clean();
}

#[test]
fn a_test_that_has_failed_before_the_first_migration_is_repeated_on_the_next_backup() {
    let mut site = Site::with_dump(&tested());
    let mut step = app("/migrate", 1);
    step.lifecycle.restart = Restart::Step;
    step.unreachable = UnreachableStrategy::Disabled;
    step.lifecycle.depends_on = [(path("/db"), Awaited::Healthy)].into();
    site.host.change(put(&step));
    site.work("check", None);
    site.pass(60 * SECOND);
    site.work("check", None);
    assert!(site.warning().contains("no such table"));

    // The pause after the second failure lasts two minutes.
    let task_id = site.host.bench.task_ids("/migrate").remove(0);
    site.host.bench.report(&task_id, TaskState::Finished);
    site.run(1);
    site.ask(BackupRequest::Make(path("/db")));
    site.run(3);
    assert_eq!(site.work("", None), ["load", "check"]);
    assert!(site.warning().contains("test passed at"));
}

#[test]
fn a_test_makes_way_for_a_restore() {
    let mut site = Site::with_dump(&tested());
    site.work("", Some(Phase::Checking));
    assert!(site.host.bench.services.agents_of_procedures().is_empty());
    site.start_restore(RestoreSource::NewestBackup);
    assert_eq!(site.work("", None), ["load"]);
    let outcomes = site
        .procedures()
        .into_iter()
        .map(|one| one.end.unwrap().outcome);
    assert_eq!(
        Vec::from_iter(outcomes),
        [Outcome::Cancelled, Outcome::Succeeded]
    );
}

#[test]
fn a_requested_test_replaces_a_running_one_and_its_failure_advises_no_restore() {
    let mut site = Site::with_dump(&tested());
    site.work("", Some(Phase::Checking));
    site.ask(BackupRequest::Make(path("/db")));
    site.run(3);
    let mut order = site.host.order(VolumeWork::Test(path("/db")));
    order.start.id = tepui_core::procedure::ProcedureId::of(order.work.kind(), 1);
    site.send(ProcedureRequest::Start(Arc::new(order)));
    assert_eq!(site.work("load", None), ["load"]);
    let end = site.procedures().pop().unwrap().end.unwrap();
    assert!(end.text.contains("no such table"), "{end:?}");
    assert!(!end.text.contains("--backup"), "{end:?}");

    site.start_restore(RestoreSource::NewestBackup);
    site.work("load", None);
    let end = site.procedures().pop().unwrap().end.unwrap();
    assert!(end.text.contains("If it proves damaged, `tepui"), "{end:?}");
    site.assert_clean();
}

#[test]
fn a_dump_never_becomes_the_volume() {
    let mut site = Site::with_dump(&dumping());
    let mut app = dumping();
    app.backup = None;
    site.host.change(put(&app));
    let order = site.host.order(VolumeWork::Restore {
        app: path("/db"),
        from: RestoreSource::NewestBackup,
        agent: None,
        replace: None,
    });
    let request = Request::Procedures(ProcedureRequest::Start(Arc::new(order)));
    let refusal = site.host.bench.request(request).unwrap_err().to_string();
    assert!(refusal.contains("is a dump"), "{refusal}");
}

#[test]
fn the_commands_need_an_app_that_shares_nothing_with_its_host() {
    let is_refused = |change: &dyn Fn(&mut Container)| {
        let mut app = tested();
        change(app.container.as_mut().unwrap());
        let changed = Bench::new().try_change(put(&app), false);
        changed.is_err_and(|error| paths(&error).contains(&"/backup"))
    };
    assert!(is_refused(&|container| container.image = None));
    assert!(is_refused(&|container| container.privileged = true));
    for (path, is_shared) in [("/run/db", true), ("/etc/localtime", false)] {
        let volume = Volume {
            container_path: path.into(),
            read_only: true,
            source: VolumeSource::Host(path.into()),
        };
        assert_eq!(
            is_refused(&|one| one.volumes.push(volume.clone())),
            is_shared
        );
    }
}
