//! Tests that the first backup follows the steps that prepare the data, and that a restore names
//! the steps that have run since its backup.

use super::*;
use tepui_core::access::{Rights, Verb};

/// A new database with backups, and a running step that depends on it.
fn migrating() -> Site {
    let mut site = Site::with(&["other"]);
    let mut step = app("/migrate", 1);
    step.lifecycle.restart = Restart::Step;
    step.unreachable = UnreachableStrategy::Disabled;
    step.lifecycle.depends_on = [(path("/new"), Awaited::Healthy)].into();
    let mut new = db(2);
    new.id = path("/new");
    new.backup.as_mut().unwrap().every = DAY;
    site.host.change(put(&new));
    site.host.change(put(&step));
    site.run(4);
    site
}

impl Site {
    fn backups_of_new(&self) -> usize {
        let all = self.files.values();
        all.filter(|(_, one)| one.label.volume.starts_with("new."))
            .count()
    }

    fn end_step(&mut self, state: TaskState) {
        let task = self.host.bench.task_ids("/migrate").remove(0);
        self.host.bench.report(&task, state);
        self.run(4);
    }

    fn steps_in_restore(&mut self, rights: Rights) -> Vec<PathId> {
        let order = self.host.order(VolumeWork::Restore {
            app: path("/new"),
            from: RestoreSource::NewestBackup,
            agent: None,
            replace: None,
        });
        let intent = Command::Volumes(VolumeChange::Start(Arc::new(order))).into();
        let rights = Arc::new(rights);
        let answer = self.host.bench.request(Request::Plan { intent, rights });
        let Ok(Reply::Planned(plan)) = answer else {
            panic!("{answer:?}");
        };
        match plan.volume_effects().last() {
            Some(VolumeEffect::UndoSteps(steps)) => steps.clone(),
            _ => Vec::new(),
        }
    }
}

#[test]
fn the_first_backup_follows_the_step_and_its_restore_names_only_later_runs() {
    let mut site = migrating();
    assert_eq!(site.backups_of_new(), 0);
    site.end_step(TaskState::Finished);
    assert_eq!(site.backups_of_new(), 1);
    assert_eq!(site.steps_in_restore(Rights::all()), []);

    site.host.change(Change::Restart(path("/migrate")));
    site.end_step(TaskState::Finished);
    site.host.bench.fail_over();
    site.host.reconcile();
    site.run(4);
    assert_eq!(site.backups_of_new(), 1);
    assert_eq!(site.steps_in_restore(Rights::all()), [path("/migrate")]);
    let only_database = Rights {
        may: vec![Verb::View, Verb::Run, Verb::Deploy],
        apps: vec!["/new".into()],
        ..Rights::default()
    };
    assert_eq!(site.steps_in_restore(only_database), []);
}

#[test]
fn a_failed_step_delays_the_first_backup_only_for_a_while_and_its_success_adds_one() {
    let mut site = migrating();
    site.end_step(TaskState::Failed);
    assert_eq!(site.backups_of_new(), 0);
    site.pass(HOUR / 4);
    assert_eq!(site.backups_of_new(), 1);
    site.host.change(Change::Restart(path("/migrate")));
    site.end_step(TaskState::Finished);
    site.run(8);
    assert_eq!(site.backups_of_new(), 2);
}
