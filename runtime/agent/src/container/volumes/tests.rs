//! Tests of volumes in temporary work directories.

mod exchanges;
mod references;

use super::removal::DOOMED;
use super::*;
use crate::node::history::SharedHistory;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, thread};
use tepui_core::agent::Write;
use tepui_core::ids::OperationUuid;
use tepui_core::message::agent::OperationReport;
use tepui_core::model::{OperationState, OperationStatus, ResourceOperation};
use tepui_core::resources::{DiskSource, Reservation, ReservationType, Role};

fn volume(id: &str, path: &str) -> Resources {
    volume_on(None, id, path)
}

fn volume_on(source: Option<&DiskSource>, id: &str, path: &str) -> Resources {
    let space: Resources = "disk:10".parse().unwrap();
    Resources::new(space.iter().map(|item| {
        let mut item = item.clone();
        let role = Role::new("web/a").unwrap();
        item.kind.reservations.push(Reservation::fixed(role));
        let volume = Some(Volume::new(id, path));
        item.kind.disk = Some(Disk {
            volume,
            source: source.cloned(),
        });
        item
    }))
    .unwrap()
}

/// Simulates an agent's start with the journal records `writes`, and returns the recovered state of
/// its volume directories.
fn started(root: &Path, writes: &[Write]) -> Directories {
    fs::create_dir_all(root.join("meta")).unwrap();
    let directories = Directories::new(root, None, SharedHistory::default());
    directories.recover(writes);
    directories.check_all();
    directories
}

fn settled(operation: ResourceOperation, kept: Resources) -> Write {
    let status = OperationStatus {
        operation_id: None,
        state: OperationState::Finished,
        message: String::new(),
        converted: Resources::EMPTY,
        update_id: None,
        agent_id: None,
    };
    let report = Arc::new(OperationReport {
        uuid: OperationUuid([0; 16]),
        framework_id: None,
        operation: Arc::new(operation),
        status,
    });
    Write::OperationSettled { report, kept }
}

fn create(directories: &Directories, created: &Resources) -> Write {
    let volumes = created.clone();
    let write = settled(ResourceOperation::Create { volumes }, created.clone());
    directories.note_write(&write);
    directories.apply(created);
    write
}

fn destroyed(volumes: &Resources) -> Write {
    let volumes = volumes.clone();
    settled(ResourceOperation::Destroy { volumes }, Resources::EMPTY)
}

fn destroy(directories: &Directories, volumes: &Resources) -> Write {
    let write = destroyed(volumes);
    directories.note_write(&write);
    directories.apply(volumes);
    write
}

/// An agent with one volume, which has a file.
struct Bench {
    root: tempfile::TempDir,
    volume: Resources,
    directory: PathBuf,
    journal: Vec<Write>,
}

impl Bench {
    fn new() -> Bench {
        let root = tempfile::tempdir().unwrap();
        let volume = volume("v", "data");
        let directories = started(root.path(), &[]);
        let journal = vec![create(&directories, &volume)];
        let found = find(&directories, &volume, &User::default());
        let directory = found.unwrap().remove(0).directory;
        fs::write(directory.join("file"), "data").unwrap();
        directories.check_all();
        Bench {
            root,
            volume,
            directory,
            journal,
        }
    }

    fn restart(&self) -> Directories {
        started(self.root.path(), &self.journal)
    }

    fn launch(&self) -> Result<(), String> {
        find(&self.restart(), &self.volume, &User::default()).map(drop)
    }

    fn unmount(&self) {
        fs::rename(&self.directory, self.root.path().join("away")).unwrap();
    }

    fn mount(&self) {
        fs::rename(self.root.path().join("away"), &self.directory).unwrap();
    }
}

#[test]
fn a_directory_that_is_missing_or_replaced_is_not_used() {
    let bench = Bench::new();
    bench.unmount();
    let expected = format!(
        "{} does not exist. Mount its disk",
        bench.directory.display()
    );
    assert!(bench.launch().unwrap_err().contains(&expected));
    assert!(!bench.directory.exists());
    fs::create_dir(&bench.directory).unwrap();
    assert!(bench.launch().unwrap_err().contains("replaced by an empty"));
    bench.mount();
    assert_eq!(bench.launch(), Ok(()));
}

#[test]
fn a_volume_may_be_copied_by_an_operator_and_emptied_by_its_task() {
    let bench = Bench::new();
    bench.unmount();
    fs::create_dir(&bench.directory).unwrap();
    fs::write(bench.directory.join("file"), "data").unwrap();
    assert_eq!(bench.launch(), Ok(()));
    fs::remove_file(bench.directory.join("file")).unwrap();
    assert_eq!(bench.launch(), Ok(()));
}

#[test]
fn the_periodic_check_notices_that_a_directory_disappears_and_returns() {
    let bench = Bench::new();
    let directories = bench.restart();
    let has_problem = || {
        directories.check_all();
        directories.problem(&bench.directory).is_some()
    };
    assert!(!has_problem());
    bench.unmount();
    assert!(has_problem());
    bench.mount();
    assert!(!has_problem());
}

#[test]
fn each_new_volume_of_a_series_is_stored_at_once_and_survives_a_crash() {
    let root = tempfile::tempdir().unwrap();
    let stored = || {
        let text = fs::read_to_string(root.path().join("meta/volumes"));
        text.unwrap_or_default().matches("volumes/roles").count()
    };
    let directories = started(root.path(), &[]);
    let series = ["a", "b", "c"].map(|id| volume(id, "data"));
    let mut journal = Vec::new();
    let mut kept = Resources::EMPTY;
    for volumes in series.clone() {
        kept = kept.checked_add(&volumes).unwrap();
        let write = settled(ResourceOperation::Create { volumes }, kept.clone());
        directories.note_write(&write);
        journal.push(write);
    }
    for (volumes, expected) in series.iter().zip([1, 2, 3]) {
        directories.apply(volumes);
        assert_eq!(stored(), expected);
    }

    fs::remove_file(root.path().join("meta/volumes")).unwrap();
    let restarted = started(root.path(), &journal);
    assert_eq!(stored(), 3);
    assert!(find(&restarted, &kept, &User::default()).is_ok());
}

#[test]
fn concurrent_launches_each_return_with_their_volume_stored() {
    let root = tempfile::tempdir().unwrap();
    let directories = started(root.path(), &[]);
    let launch = |id: &str| {
        find(&directories, &volume(id, "data"), &User::default()).unwrap();
        let bytes = fs::read(root.path().join("meta/volumes")).unwrap();
        let ledger: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
        let key = format!("volumes/roles/web a/{id}");
        assert_eq!(ledger["volumes"][key]["state"], "used");
    };
    thread::scope(|scope| {
        for id in ["a", "b", "c", "d"] {
            scope.spawn(move || launch(id));
        }
    });
}

#[test]
fn the_volumes_of_a_release_without_a_ledger_are_adopted() {
    let bench = Bench::new();
    fs::remove_file(bench.root.path().join("meta/volumes")).unwrap();
    bench.restart();
    bench.unmount();
    assert!(bench.launch().is_err());
}

#[test]
fn an_app_has_used_its_volume_unless_the_journal_shows_otherwise() {
    let root = tempfile::tempdir().unwrap();
    let mut item = volume("db.1.0", "data").iter().next().unwrap().clone();
    item.kind.reservations[0].kind = ReservationType::Dynamic;
    item.kind.reservations[0].labels = vec![("instance".into(), "db.1".into())];
    let kept = Resources::new([item]).unwrap();
    let volumes = kept.clone();
    let created = settled(ResourceOperation::Create { volumes }, kept.clone());
    let snapshot = Write::Snapshot(Arc::new(tepui_core::agent::Checkpoint {
        kept: kept.clone(),
        ..Default::default()
    }));
    for (write, is_missing) in [(snapshot, true), (created, false)] {
        let directories = started(root.path(), &[write]);
        assert_eq!(
            find(&directories, &kept, &User::default()).is_err(),
            is_missing
        );
        fs::remove_file(root.path().join("meta/volumes")).unwrap();
    }
}

#[test]
fn a_destroy_waits_for_its_disk_and_survives_a_crash() {
    let mut bench = Bench::new();
    bench.unmount();
    destroy(&bench.restart(), &bench.volume);
    // Simulate a snapshot that has replaced the `DESTROY` operation in the journal.
    bench.journal.clear();
    bench.restart();
    bench.mount();
    bench.restart();
    assert!(!bench.directory.exists());

    let mut bench = Bench::new();
    bench.journal.push(destroyed(&bench.volume));
    bench.restart();
    assert!(!bench.directory.exists());
}

#[test]
fn an_agent_with_an_older_journal_deletes_nothing() {
    let mut bench = Bench::new();
    bench.journal.clear();
    let directories = bench.restart();
    assert!(bench.directory.join("file").exists());
    create(&directories, &bench.volume);
    assert!(!bench.directory.exists());
    let aside = bench.root.path().join("volumes/orphaned/0/v/file");
    assert_eq!(fs::read_to_string(aside).unwrap(), "data");
}

#[test]
fn an_old_destroy_spares_a_later_volume_with_the_same_id() {
    let mut bench = Bench::new();
    bench.unmount();
    fs::create_dir(&bench.directory).unwrap();
    fs::write(bench.directory.join("later"), "").unwrap();
    bench.journal.push(destroyed(&bench.volume));
    bench.restart();
    assert!(bench.directory.join("later").exists());
}

#[test]
fn a_volume_on_another_disk_is_served_or_refused() {
    use DiskSourceKind::{Block, Mount, Raw};
    for (kind, is_served) in [(Mount, true), (Block, false), (Raw, false)] {
        let [root, disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let root = root.path();
        let user = User::default();
        let source = DiskSource {
            kind,
            root: if is_served {
                disk.path().to_str().map(Into::into)
            } else {
                None
            },
            id: None,
        };
        let volume = volume_on(Some(&source), "v", "data");
        let linked = link(&started(root, &[]), root, &volume, &user);
        let found = find(&started(root, &[]), &volume, &user);
        if !is_served {
            assert!(linked.unwrap_err().contains("PATH and MOUNT"));
            assert!(found.unwrap_err().starts_with("volume 'v': "));
            continue;
        }
        let directory = disk.path().join("volumes/roles/web a/v");
        assert_eq!((linked, &found.unwrap()[0].directory), (Ok(()), &directory));
        fs::write(root.join("data/file"), "").unwrap();
        assert!(directory.join("file").exists());
        destroy(&started(root, &[]), &volume);
        assert!(!directory.exists());
    }
}

#[test]
fn a_volume_passes_to_its_next_user() {
    let root = tempfile::tempdir().unwrap();
    for user in [7, 8].map(User::numbered) {
        link(
            &started(root.path(), &[]),
            root.path(),
            &volume("v", "data"),
            &user,
        )
        .unwrap();
        let found = fs::metadata(root.path().join("data")).unwrap();
        assert_eq!(found.uid(), user.id());
    }
}

#[test]
fn a_volume_outlives_the_sandbox_that_it_appears_in() {
    let root = tempfile::tempdir().unwrap();
    let [one, two] = ["one", "two"].map(|name| root.path().join(name));
    for sandbox in [&one, &two] {
        fs::create_dir(sandbox).unwrap();
        link(
            &started(root.path(), &[]),
            sandbox,
            &volume("v", "data/deep"),
            &User::default(),
        )
        .unwrap();
    }
    fs::write(one.join("data/deep/file"), "kept").unwrap();
    fs::remove_dir_all(&one).unwrap();
    let kept = fs::read_to_string(two.join("data/deep/file"));
    assert_eq!(kept.unwrap(), "kept");
    destroy(&started(root.path(), &[]), &volume("v", "elsewhere"));
    assert!(!two.join("data/deep/file").exists());
    destroy(&started(root.path(), &[]), &volume("never", "made"));
}

#[test]
fn a_path_can_be_used_again_once_its_task_has_ended() {
    let root = tempfile::tempdir().unwrap();
    let sandbox = root.path().join("sandbox");
    fs::create_dir(&sandbox).unwrap();
    let [one, two] = ["one", "two"].map(|id| volume(id, "in/data"));
    let add = |new: &Resources, needed: &[Resources]| {
        let added = add(
            &started(root.path(), &[]),
            &sandbox,
            new,
            needed,
            &User::default(),
        );
        let target = fs::read_link(sandbox.join("in/data")).unwrap();
        (added.is_ok(), target.file_name().unwrap().to_owned())
    };
    let both = [one.clone(), two.clone()];
    assert_eq!(add(&one, &both[..1]), (true, "one".into()));
    assert_eq!(add(&two, &both), (false, "one".into()));
    assert_eq!(add(&two, &both[1..]), (true, "two".into()));
    fs::remove_file(sandbox.join("in/data")).unwrap();
    symlink("/etc", sandbox.join("in/data")).unwrap();
    assert_eq!(add(&two, &both[1..]), (false, "etc".into()));
    fs::remove_dir_all(sandbox.join("in")).unwrap();
    symlink(root.path(), sandbox.join("in")).unwrap();
    let added = super::add(
        &started(root.path(), &[]),
        &sandbox,
        &two,
        &[],
        &User::default(),
    );
    assert!(added.is_err() && !root.path().join("data").exists());
}

#[test]
fn destroyed_volumes_go_whatever_happens() {
    let root = tempfile::tempdir().unwrap();
    let doomed = root.path().join(DOOMED);
    let all_gone = || {
        while fs::read_dir(&doomed).unwrap().count() > 0 {
            thread::sleep(Duration::from_millis(1));
        }
    };
    // Simulate an agent that stopped while it was deleting a volume.
    fs::create_dir_all(doomed.join("0/0/deep")).unwrap();
    finish_wiping(root.path(), &Resources::default());
    all_gone();
    let volume = volume("v", "data");
    let locked = directory_of(root.path(), volume.iter().next().unwrap()).unwrap();
    let locked = locked.join("locked");
    fs::create_dir_all(&locked).unwrap();
    fs::write(locked.join("file"), "").unwrap();
    fs::set_permissions(&locked, fs::Permissions::from_mode(0o500)).unwrap();
    destroy(&started(root.path(), &[]), &volume);
    assert!(!locked.exists());
    all_gone();
}

#[test]
fn no_volume_leads_out_of_the_sandbox() {
    let root = tempfile::tempdir().unwrap();
    for path in ["/etc", "../x", "a/../../x"] {
        assert!(
            link(
                &started(root.path(), &[]),
                root.path(),
                &volume("v", path),
                &User::default()
            )
            .is_err()
        );
    }
}
