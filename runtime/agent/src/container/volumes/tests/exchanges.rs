//! Tests of giving a volume's data to another volume.

use super::super::exchange::{Failure, Order, Pair, Side};
use super::*;

/// Adds an unused volume with the id `w`.
fn with_spare(bench: &mut Bench, disk: Option<&DiskSource>) -> Pair {
    let volumes = volume_on(disk, "w", "other");
    let to = directory_of(bench.root.path(), volumes.iter().next().unwrap()).unwrap();
    let kept = bench.volume.checked_add(&volumes).unwrap();
    bench
        .journal
        .push(settled(ResourceOperation::Create { volumes }, kept));
    let from = bench.directory.clone();
    Pair { from, to }
}

/// Gives an order to a restarted agent.
fn ordered(bench: &Bench, pair: &Pair, order: Order) -> Result<Side, String> {
    let result = bench.restart().exchange(pair, order, &|| false);
    result.map_err(|failure| failure.to_string())
}

#[test]
fn orders_can_be_repeated_and_a_revoked_one_is_refused() {
    use Order::{Give, Locate, Revoke};
    for has_file in [true, false] {
        let mut bench = Bench::new();
        let pair = with_spare(&mut bench, None);
        if !has_file {
            fs::remove_file(pair.from.join("file")).unwrap();
        }
        let inode = pair.from.metadata().unwrap().ino();
        let there = [Give, Give, Locate].map(|order| (order, Side::To, &pair.to));
        let back = [Revoke, Revoke, Locate].map(|order| (order, Side::From, &pair.from));
        assert_eq!(ordered(&bench, &pair, Locate), Ok(Side::From));
        for (order, side, directory) in there.into_iter().chain(back) {
            assert_eq!(ordered(&bench, &pair, order), Ok(side), "{order:?}");
            assert_eq!(directory.metadata().unwrap().ino(), inode);
            let directories = bench.restart();
            assert_eq!(directories.problem(&pair.from), None);
            assert_eq!(directories.problem(&pair.to), None);
        }
        assert!(
            ordered(&bench, &pair, Give)
                .unwrap_err()
                .contains("revoked")
        );
    }
}

#[test]
fn a_crash_before_the_rename_leaves_the_data_in_its_volume() {
    let mut bench = Bench::new();
    let pair = with_spare(&mut bench, None);
    ordered(&bench, &pair, Order::Give).unwrap();
    // The ledger is durable first.
    fs::rename(&pair.to, &pair.from).unwrap();
    fs::create_dir(&pair.to).unwrap();
    let ledger = bench.root.path().join("meta/volumes");
    let text = fs::read_to_string(&ledger).unwrap();
    fs::write(
        &ledger,
        text.replace(r#""has_files":true"#, r#""has_files":false"#),
    )
    .unwrap();
    assert_eq!(ordered(&bench, &pair, Order::Locate), Ok(Side::From));
    assert_eq!(ordered(&bench, &pair, Order::Give), Ok(Side::To));
    assert!(pair.to.join("file").exists());
}

#[test]
fn no_answer_hides_the_only_copy() {
    let mut bench = Bench::new();
    let pair = with_spare(&mut bench, None);
    ordered(&bench, &pair, Order::Give).unwrap();
    let away = bench.root.path().join("away");
    fs::rename(&pair.to, &away).unwrap();
    assert!(
        ordered(&bench, &pair, Order::Revoke)
            .unwrap_err()
            .contains("Mount its disk")
    );
    fs::rename(&away, &pair.to).unwrap();

    fs::create_dir(&pair.from).unwrap();
    fs::write(pair.from.join("later"), "").unwrap();
    fs::remove_file(bench.root.path().join("meta/volumes")).unwrap();
    assert_eq!(ordered(&bench, &pair, Order::Locate), Ok(Side::To));
    for (order, id) in [(Order::Revoke, 'v'), (Order::Give, 'w')] {
        let why = ordered(&bench, &pair, order).unwrap_err();
        assert_eq!(why, format!("volume '{id}' is not empty"));
    }
    fs::remove_file(pair.from.join("later")).unwrap();
    assert_eq!(ordered(&bench, &pair, Order::Revoke), Ok(Side::From));
    assert!(pair.from.join("file").exists());
}

#[test]
fn a_used_volume_and_another_disk_are_refused() {
    let mut bench = Bench::new();
    let disk = tempfile::tempdir().unwrap();
    let source = DiskSource {
        kind: DiskSourceKind::Path,
        root: disk.path().to_str().map(Into::into),
        id: None,
    };
    let pair = with_spare(&mut bench, Some(&source));
    let used = bench.restart().exchange(&pair, Order::Give, &|| true);
    assert!(matches!(used, Err(Failure::InUse)));
    assert!(
        ordered(&bench, &pair, Order::Give)
            .unwrap_err()
            .contains("different disks")
    );
    assert_eq!(ordered(&bench, &pair, Order::Revoke), Ok(Side::From));
    assert!(pair.from.join("file").exists());
}

#[test]
fn no_task_starts_on_an_emptied_volume_even_after_an_earlier_release() {
    let mut bench = Bench::new();
    let pair = with_spare(&mut bench, None);
    ordered(&bench, &pair, Order::Give).unwrap();
    assert!(bench.launch().unwrap_err().contains("to volume 'w'"));
    // Release 0.3.0 ignores this field, and drops it.
    let path = bench.root.path().join("meta/volumes");
    let text = fs::read_to_string(&path).unwrap();
    let mut ledger: serde_json::Value = text.parse().unwrap();
    ledger.as_object_mut().unwrap().remove("exchanges").unwrap();
    fs::write(&path, ledger.to_string()).unwrap();
    assert!(bench.launch().unwrap_err().contains("is missing"));
    assert_eq!(ordered(&bench, &pair, Order::Revoke), Ok(Side::From));
    assert_eq!(bench.launch(), Ok(()));
    assert!(pair.from.join("file").exists());
}

#[test]
fn the_destroy_of_an_emptied_volume_waits_for_nothing() {
    let mut bench = Bench::new();
    let pair = with_spare(&mut bench, None);
    ordered(&bench, &pair, Order::Give).unwrap();
    destroy(&bench.restart(), &bench.volume);
    let ledger = fs::read_to_string(bench.root.path().join("meta/volumes"));
    assert!(!ledger.unwrap().contains("destroyed"));
    assert!(pair.to.join("file").exists());
}
