use super::*;
use rustix::fs::{CWD, FileType, Mode, XattrFlags, getxattr, mknodat, setxattr};
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};
use tar::EntryType;

mod imports;

const HOLE: u64 = 9 << 30;

fn packed(directory: &Path) -> Vec<u8> {
    let mut archive = Vec::new();
    pack(&[("data".into(), directory.into())], &mut archive).unwrap();
    archive
}

fn restore(archive: &[u8], directory: &Path, trusts_programs: bool) -> Result<(), String> {
    let target = Target {
        name: "data".into(),
        directory: directory.into(),
        alias: Alias::None,
        limit: Limit::Size(1 << 20),
    };
    unpack(archive, &[target], trusts_programs).map_err(|error| error.to_string())
}

/// Lists the metadata and checksums of the files in `directory`, so that tests can compare
/// everything that an archive should preserve.
fn listing(directory: &Path) -> String {
    let script = "find . -printf '%p %y %m %U:%G %Ts %n %l ' \\( -type f -printf '%s\\n' -o \
                  -printf '\\n' \\) | sort; find . -type f -size -2000k -exec cksum {} + | sort";
    let mut shell = Command::new("sh");
    let listed = shell.args(["-c", script]).current_dir(directory).output();
    String::from_utf8_lossy(&listed.unwrap().stdout).into_owned()
}

#[test]
fn tar_and_the_agent_restore_all_kinds_of_files() {
    let root = tempfile::tempdir().unwrap();
    let [volume, copy, by_tar] = ["volume", "copy", "data"].map(|name| root.path().join(name));
    let deep = volume.join("long".repeat(40)).join("empty");
    fs::create_dir_all(&deep).unwrap();
    fs::write(root.path().join("outside"), "not in the volume").unwrap();
    symlink(root.path().join("outside"), volume.join("out")).unwrap();
    symlink(&deep, volume.join("far")).unwrap();
    fs::write(volume.join("a\nfile"), "rows".repeat(300)).unwrap();
    fs::hard_link(volume.join("a\nfile"), deep.with_file_name("same")).unwrap();
    mknodat(CWD, volume.join("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    let sparse = File::create(volume.join("sparse")).unwrap();
    sparse.write_all_at(b"middle", HOLE).unwrap();
    sparse.set_len(2 * HOLE + 1).unwrap();
    let before_1970 = SystemTime::UNIX_EPOCH - Duration::from_secs(9);
    sparse.set_modified(before_1970).unwrap();
    if rustix::process::geteuid().is_root() {
        for name in ["", "out", "a\nfile"] {
            lchown(volume.join(name), Some(3_000_000), Some(7)).unwrap();
        }
    }
    fs::set_permissions(volume.join("a\nfile"), Permissions::from_mode(0o4750)).unwrap();
    fs::set_permissions(&deep, Permissions::from_mode(0o2500)).unwrap();
    let noted = setxattr(
        volume.join("sparse"),
        "user.note",
        b"\n",
        XattrFlags::empty(),
    );

    let archive = packed(&volume);
    assert!(archive.len() < 100_000 && !archive.windows(6).any(|text| text == b"not in"));
    restore(&archive, &copy, true).unwrap();
    fs::write(root.path().join("saved.tar"), &archive).unwrap();
    let mut tar = Command::new("tar");
    let tar = tar.args(["-xpf", "saved.tar"]).current_dir(root.path());
    assert!(tar.output().unwrap().status.success());
    for directory in [&copy, &by_tar] {
        assert_eq!(listing(directory), listing(&volume));
        let sparse = File::open(directory.join("sparse")).unwrap();
        let mut text = [0; 6];
        sparse.read_exact_at(&mut text, HOLE).unwrap();
        assert!(&text == b"middle" && sparse.metadata().unwrap().blocks() < 1000);
    }
    let note = getxattr(copy.join("sparse"), "user.note", &mut [0; 8]);
    assert_eq!(note.ok(), noted.ok().map(|()| 1));

    let of_team = root.path().join("of-team");
    restore(&archive, &of_team, false).unwrap();
    let mode = fs::metadata(of_team.join("a\nfile")).unwrap().mode();
    assert_eq!(mode & 0o7777, 0o750);
}

#[test]
fn every_truncation_and_every_changed_byte_is_noticed() {
    let root = tempfile::tempdir().unwrap();
    let volume = root.path().join("volume");
    fs::create_dir(&volume).unwrap();
    fs::write(volume.join("file"), "rows".repeat(200)).unwrap();
    let archive = packed(&volume);
    let mut count = 0;
    let mut is_accepted = |archive: &[u8]| {
        count += 1;
        restore(archive, &root.path().join(count.to_string()), true).is_ok()
    };
    assert!(is_accepted(&archive));
    assert!(!is_accepted(&[&archive[..], &archive].concat()));
    // Trying every offset would be slow. Sample them with a step that does not divide the block
    // size, and also try the end of each block.
    let offsets = (0..archive.len()).filter(|at| at % 13 == 0 || at % BLOCK == 0);
    for at in offsets {
        assert!(!is_accepted(&archive[..at]), "cut at {at}");
        let mut damaged = archive.clone();
        damaged[at] ^= 1;
        assert!(!is_accepted(&damaged), "changed at {at}");
    }
    fs::write(volume.join("large"), vec![1; 1 << 20]).unwrap();
    let refusal = restore(&packed(&volume), &root.path().join("small"), true);
    assert!(refusal.unwrap_err().contains("raise persistent.size"));
}

#[test]
fn no_member_leads_out_of_its_volume() {
    use EntryType::{Char, Directory, Link, Regular, Symlink};
    let root = tempfile::tempdir().unwrap();
    let outside = root.path().join("outside");
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("secret"), "kept").unwrap();
    let before = listing(&outside);
    for (number, (kind, name, link)) in [
        (Regular, "data/../outside/new", ""),
        (Regular, "data/out/new", ""),
        (Regular, "data/out", ""),
        (Directory, "data/out/", ""),
        (Directory, "outside/", ""),
        (Link, "data/new", "data/out/secret"),
        (Link, "data/new", "data/../outside/secret"),
        (Link, "data/new", "outside/secret"),
        (Char, "data/device", ""),
    ]
    .into_iter()
    .enumerate()
    {
        let mut archive = Vec::new();
        let mut hasher = Hasher::new();
        let start = [
            (Directory, "data/", ""),
            (Symlink, "data/out", "../outside"),
        ];
        for (kind, name, link) in start.into_iter().chain([(kind, name, link)]) {
            let mut header = pack::header(name.as_bytes(), kind, 0);
            header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
            header.set_cksum();
            archive.extend_from_slice(header.as_bytes());
        }
        hasher.update(&archive);
        archive.extend(trailer(hasher));
        let refusal = restore(&archive, &root.path().join(number.to_string()), true);
        assert!(refusal.unwrap_err().starts_with(name), "{name}");
        assert_eq!(listing(&outside), before);
    }
}

#[test]
fn an_archive_must_have_each_volume_also_if_that_was_never_used() {
    let root = tempfile::tempdir().unwrap();
    let archive = packed(&root.path().join("unused"));
    let targets = |attempt: &str| {
        ["data", "logs"].map(|name| Target {
            name: name.into(),
            directory: root.path().join(format!("{attempt}-{name}")),
            alias: Alias::None,
            limit: Limit::Size(1 << 20),
        })
    };
    unpack(&archive[..], &targets("one")[..1], true).unwrap();
    assert_eq!(
        fs::read_dir(root.path().join("one-data")).unwrap().count(),
        0
    );
    // The app has gained the second volume since the archive was made.
    unpack(&archive[..], &targets("gained"), true).unwrap();
    assert!(!root.path().join("gained-logs").exists());
    let mut reversed = targets("both");
    reversed.reverse();
    let refusal = unpack(&archive[..], &reversed, true).unwrap_err();
    assert!(refusal.to_string().contains("lacks the volume logs"));
}

#[test]
fn a_single_volume_is_restored_under_an_alias() {
    let root = tempfile::tempdir().unwrap();
    let mut count = 0;
    let mut restore = |names: &[&str], alias| {
        let volumes = names
            .iter()
            .map(|name| (String::from(*name), root.path().join("unused")));
        let mut archive = Vec::new();
        pack(&Vec::from_iter(volumes), &mut archive).unwrap();
        count += 1;
        let target = Target {
            name: "own".into(),
            directory: root.path().join(count.to_string()),
            alias,
            limit: Limit::Reserve(0),
        };
        let result = unpack(&archive[..], &[target], true);
        result.map_err(|error| error.to_string())
    };
    assert_eq!(restore(&["data"], Alias::Any), Ok(()));
    assert_eq!(restore(&["named"], Alias::Only("named")), Ok(()));
    let other = restore(&["data"], Alias::Only("named")).unwrap_err();
    assert!(other.contains("no such volume, only own"), "{other}");
    let two = restore(&["data", "logs"], Alias::Any).unwrap_err();
    assert!(two.contains("several volumes"), "{two}");
}
