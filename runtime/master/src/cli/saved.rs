//! Builds files in the format of `tepui masters save` from a master's disk.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use tepui_core::wire::Format;
use tepui_core_master::log::{Membership, Recovered, Snapshot, Write, rescue};
use tepui_core_master::registry::snapshot;
use tepui_core_master::rescue::{Rescued, registry};
use tepui_process::cli::Failure;
use tepui_process::disk::replaced;
use tepui_process::format;

/// The directory, in the work directory, for the states from before upgrades.
const BEFORE_UPGRADE: &str = "before-upgrade";
const EXTENSION: &str = "tepui";
/// A second attempt at an upgrade must not replace the state from before the first one.
const KEPT_MAX: usize = 3;

/// Encodes a registry that was read from the disk of one of `masters`.
#[must_use]
pub fn encode(rescued: &Rescued, masters: Option<Membership>, format: &Format) -> Vec<u8> {
    let snapshot = Snapshot {
        through: rescued.through,
        membership: masters.unwrap_or_else(Membership::nobody),
        digest: 0,
        state: snapshot::encode(&rescued.registry, format),
    };
    replaced::encode_as(&Write::Snapshot(Box::new(snapshot)), format)
}

/// Whether an earlier release has written this record of a journal.
pub(super) fn is_of_earlier_release(record: &[u8]) -> bool {
    let version = record.first_chunk().copied().map(u16::from_le_bytes);
    version.is_some_and(|version| version < format::get().version())
}

/// Saves the state that an earlier release has left, in the format of the previous release.
/// Upgraded schedulers rewrite their entries, so only this state allows a return to that release.
/// Call this before the first write to the log.
pub(super) fn keep_before_upgrade(work_dir: &Path, recovered: &Recovered) -> Result<(), Failure> {
    let remains = rescue::remains(recovered.clone());
    // This master must still start, so that it can copy the log from the others.
    let rescued = match (&remains.damage, registry(&remains)) {
        (None, Ok(rescued)) => rescued,
        (Some(why), _) => {
            tracing::warn!("the state from before the upgrade is damaged, and not saved: {why}");
            return Ok(());
        }
        (None, Err(why)) => {
            tracing::warn!("the state from before the upgrade is not saved: {why}");
            return Ok(());
        }
    };
    let version = rescued.registry.version();
    let directory = work_dir.join(BEFORE_UPGRADE);
    let path = directory.join(format!("{version}.{EXTENSION}"));
    let failed = |why: &dyn std::fmt::Display| {
        Failure::run(format!(
            "cannot save the state from before the upgrade to {}: {why}. Nothing was changed. \
             Make that directory writable or free disk space, and start the master again",
            path.display()
        ))
    };
    let masters = remains.snapshot.map(|snapshot| snapshot.membership);
    let bytes = encode(&rescued, masters, &Format::former());
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&directory);
    created.map_err(|error| failed(&error))?;
    replaced::write(&path, &bytes).map_err(|error| failed(&error))?;
    let synced = File::open(work_dir).and_then(|directory| directory.sync_all());
    synced.map_err(|error| failed(&error))?;
    tracing::info!(
        "saved the state from before the upgrade to {}",
        path.display()
    );
    if let Err(error) = delete_oldest(&directory, version) {
        tracing::warn!(
            "cannot delete earlier states in {}: {error}",
            directory.display()
        );
    }
    Ok(())
}

/// Keeps the state with the registry version `newest`, and the latest of the others.
fn delete_oldest(directory: &Path, newest: u64) -> io::Result<()> {
    let mut others = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let version = path
            .file_stem()
            .and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        if let Some(version) = version
            && version != newest
            && path.extension().is_some_and(|own| own == EXTENSION)
        {
            others.push((version, path));
        }
    }
    others.sort();
    let mut expired = others.iter().rev().skip(KEPT_MAX - 1);
    expired.try_for_each(|(_, path)| fs::remove_file(path))
}

#[test]
fn only_the_oldest_states_are_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let names = [
        "9.tepui",
        "10.tepui",
        "11.tepui",
        "5.tepui",
        "1.txt",
        "mine.tepui",
    ];
    let paths = names.map(|name| directory.path().join(name));
    for path in &paths {
        fs::write(path, "").unwrap();
    }
    delete_oldest(directory.path(), 5).unwrap();
    let are_kept = paths.map(|path| path.exists());
    assert_eq!(are_kept, [false, true, true, true, true, true]);
}
