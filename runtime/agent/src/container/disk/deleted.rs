//! Measures files that are deleted but still open. They occupy disk space, although no directory
//! lists them.

use rustix::fs::{AtFlags, CWD, FileType, Statx, StatxFlags, statx};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The maximum number of a container's open files that are examined when searching for deleted
/// files that still use disk space.
const FILES_MAX: usize = 1_000_000;

/// The processes whose open but deleted files count towards a directory's disk usage.
#[derive(Clone, Debug, Default)]
pub(in crate::container) struct Holders {
    /// The pids at the roots of the process trees. The open files of all their descendants count
    /// too.
    pub(in crate::container) roots: Vec<u32>,
    /// Whether deleted files in the processes' root file systems count too.
    pub(in crate::container) with_images: bool,
}

/// The number of blocks used by files that were deleted from a directory but are still open.
pub(super) fn blocks_in(directory: &Path, holders: &Holders) -> u64 {
    let pids = with_descendants(&holders.roots);
    let open = pids.iter().flat_map(|pid| {
        let entries = entries_of(format!("/proc/{pid}/fd"));
        entries.map(move |entry| (*pid, entry))
    });
    let open = open.take(FILES_MAX);
    let mut deleted = open
        .filter_map(|(pid, entry)| Some((pid, deleted(&entry)?)))
        .peekable();
    // Return early: most containers have no deleted open files, and mount tables are slow to read.
    if deleted.peek().is_none() {
        return 0;
    }
    let own = Mounts::of("self");
    let place = |path: &Path| own.place(stat(path)?.stx_mnt_id, &path.canonicalize().ok()?);
    let (Some(directory), Some(host)) = (place(directory), place(Path::new("/"))) else {
        return 0;
    };
    let mut tables = BTreeMap::new();
    let mut counted = BTreeSet::new();
    let blocks = deleted.filter_map(|(pid, (path, file))| {
        let theirs = tables.entry(pid).or_insert_with(|| Mounts::of(pid));
        // Fall back to the agent's mount table. The agent opened the container's output files, so
        // their mount ids come from its mount namespace.
        let found = theirs
            .place(file.stx_mnt_id, &path)
            .or_else(|| own.place(file.stx_mnt_id, &path))?;
        let is_inside = found.device == directory.device && found.path.starts_with(&directory.path);
        let is_in_image = found.is_on_root && found.device != host.device;
        let counts = is_inside || holders.with_images && is_in_image;
        (counts && counted.insert((found.device, file.stx_ino))).then_some(file.stx_blocks)
    });
    blocks.sum()
}

pub(in crate::container) fn with_descendants(roots: &[u32]) -> BTreeSet<u32> {
    let mut reached = roots.to_vec();
    let mut found = BTreeSet::new();
    while let Some(pid) = reached.pop() {
        if !found.insert(pid) {
            continue;
        }
        for thread in entries_of(format!("/proc/{pid}/task")) {
            let children = fs::read_to_string(thread.join("children")).unwrap_or_default();
            reached.extend(children.split_whitespace().flat_map(str::parse::<u32>));
        }
    }
    found
}

/// The entries of a directory. Empty if the directory is missing, as the `/proc` directory of an
/// exited process is.
pub(in crate::container) fn entries_of(
    directory: impl AsRef<Path>,
) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// The old path and the metadata of an open file, if it has been deleted.
fn deleted(entry: &Path) -> Option<(PathBuf, Statx)> {
    // Check the name first, which cannot block on a network file system.
    let name = fs::read_link(entry).ok()?;
    let path = PathBuf::from(name.to_string_lossy().strip_suffix(" (deleted)")?);
    let file = stat(entry)?;
    let is_plain = FileType::from_raw_mode(file.stx_mode.into()) == FileType::RegularFile;
    // Count only deleted files here. A file that still has a hard link is counted under that link's
    // name.
    (is_plain && file.stx_nlink == 0).then_some((path, file))
}

fn stat(path: &Path) -> Option<Statx> {
    let wanted = StatxFlags::BASIC_STATS | StatxFlags::MNT_ID;
    statx(CWD, path, AtFlags::STATX_DONT_SYNC, wanted).ok()
}

/// Where a file is, independent of where its file system is mounted.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    device: String,
    /// The path from the top of the file system, escaped as in a table of mounts.
    path: PathBuf,
    /// Whether the file was reached through the mount at `/`.
    is_on_root: bool,
}

/// The mount table of a process. Maps each mount id to the device, the mounted directory, and the
/// mount point.
struct Mounts(BTreeMap<u64, [String; 3]>);

impl Mounts {
    fn of(process: impl std::fmt::Display) -> Mounts {
        let table = fs::read(format!("/proc/{process}/mountinfo")).unwrap_or_default();
        Mounts::parse(&String::from_utf8_lossy(&table))
    }

    fn parse(table: &str) -> Mounts {
        let mounts = table.lines().filter_map(|line| {
            let mut fields = line.split(' ').map(str::to_owned);
            let id = fields.next()?.parse().ok()?;
            Some((id, [fields.nth(1)?, fields.next()?, fields.next()?]))
        });
        Mounts(mounts.collect())
    }

    fn place(&self, mount: u64, path: &Path) -> Option<Place> {
        let [device, mounted, point] = self.0.get(&mount)?;
        let escape = |text: String, c: char| text.replace(c, &format!("\\{:03o}", u32::from(c)));
        let path = "\\ \t\n".chars().fold(path.display().to_string(), escape);
        Some(Place {
            device: device.clone(),
            path: Path::new(mounted).join(Path::new(&path).strip_prefix(point).ok()?),
            is_on_root: point == "/",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn a_deleted_file_counts_once_and_only_for_its_directory() {
        let [directory, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let holders = Holders {
            roots: vec![std::process::id()],
            with_images: false,
        };
        let path = directory.path().join("file");
        let mut file = fs::File::create(&path).unwrap();
        file.write_all(&vec![1; 1 << 20]).unwrap();
        let _again = file.try_clone().unwrap();
        assert_eq!(blocks_in(directory.path(), &holders), 0);
        fs::remove_file(path).unwrap();
        assert!((2048..4096).contains(&blocks_in(directory.path(), &holders)));
        assert_eq!(blocks_in(other.path(), &holders), 0);
    }

    #[test]
    fn a_file_has_the_same_place_in_all_mounts() {
        let mounts = Mounts::parse("1 0 8:1 / /disk rw\n2 0 8:1 /a\\040b /sandbox rw\n");
        let on_host = mounts.place(1, Path::new("/disk/a b/file"));
        assert!(on_host.is_some());
        assert_eq!(on_host, mounts.place(2, Path::new("/sandbox/file")));
    }
}
