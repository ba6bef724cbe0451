//! Tests of the files that unpacking a layer creates.

use super::{Layer, header, is_root, unpack_blob, unpack_layer};
use crate::options::Limits;
use rustix::fs::getxattr;
use std::fs;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt};
use std::path::Path;
use tar::EntryType;

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = vec![0; 256];
    let length = getxattr(path, name, &mut value[..]).ok()?;
    value.truncate(length);
    Some(value)
}

fn is_whiteout(path: &Path) -> bool {
    let metadata = fs::symlink_metadata(path).unwrap();
    metadata.file_type().is_char_device() && metadata.rdev() == 0
}

fn is_opaque(path: &Path) -> bool {
    attribute(path, "trusted.overlay.opaque").as_deref() == Some(b"y")
}

#[test]
fn members_keep_their_properties() {
    if !is_root() {
        return;
    }
    // A real file capability value (`CAP_NET_BIND_SERVICE`) that contains a line break byte.
    let capability = [
        1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, b'\n', 0, 0, 0, 0, 0, 0, 0,
    ];
    let mut program = header(EntryType::Regular, "bin/program", 5);
    program.set_mode(0o4755);
    program.set_uid(33);
    program.set_gid(34);
    let mut tmp = header(EntryType::Directory, "tmp/", 0);
    tmp.set_mode(0o1777);
    tmp.set_uid(7);
    let mut root = header(EntryType::Directory, "./", 0);
    root.set_mode(0o711);
    let attempt = unpack_layer(
        Layer::new()
            .header(root, b"")
            .header(tmp, b"")
            .extended(&[
                ("SCHILY.xattr.security.capability", &capability),
                ("SCHILY.xattr.trusted.overlay.redirect", b"/etc"),
                ("SCHILY.xattr.user.note", b"n"),
            ])
            .header(program, b"hello")
            .hard_link("bin/same", "bin/program")
            .symlink("bin/link", "/etc/../../x")
            .file("tmp/deep/er/file", b"")
            .add(EntryType::Fifo, "tmp/pipe", "", b""),
    );
    let unpacked = attempt.result.clone().unwrap();
    assert_eq!((unpacked.bytes, unpacked.opaque), (5 * 4096, false));

    let program = attempt.path("bin/program");
    let metadata = fs::metadata(&program).unwrap();
    assert_eq!(metadata.mode() & 0o7777, 0o4755);
    assert_eq!(
        (metadata.uid(), metadata.gid(), metadata.mtime()),
        (33, 34, 1_000_000_000)
    );
    assert_eq!(
        metadata.ino(),
        fs::metadata(attempt.path("bin/same")).unwrap().ino()
    );
    assert_eq!(fs::read(&program).unwrap(), b"hello");
    assert_eq!(
        attribute(&program, "security.capability").unwrap(),
        capability
    );
    assert_eq!(attribute(&program, "trusted.overlay.redirect"), None);
    assert_eq!(
        attribute(&program, "user.note").as_deref(),
        Some(b"n".as_slice())
    );

    let metadata = |path| fs::metadata(attempt.path(path)).unwrap();
    let tmp = metadata("tmp");
    assert_eq!(
        (tmp.mode() & 0o7777, tmp.uid(), tmp.mtime()),
        (0o1777, 7, 1_000_000_000)
    );
    assert_eq!(metadata("").mode() & 0o7777, 0o711);
    assert_eq!(metadata("tmp/deep/er").mode() & 0o7777, 0o755);
    assert!(metadata("tmp/pipe").file_type().is_fifo());
    let link = fs::read_link(attempt.path("bin/link")).unwrap();
    assert_eq!(link, Path::new("/etc/../../x"));
}

#[test]
fn deletions_become_marks_of_overlayfs() {
    if !is_root() {
        return;
    }
    let mut mark = header(EntryType::Regular, "late/.wh..wh..opq", 0);
    mark.set_mode(0);
    let attempt = unpack_layer(
        Layer::new()
            .file("etc/.wh.passwd", b"")
            .file(".wh..wh.plnk", b"")
            // The opaque marker may come before or after the directory's own entry and contents.
            .file("early/.wh..wh..opq", b"")
            .directory("early/")
            .file("early/file", b"")
            .directory("late/")
            .file("late/file", b"")
            .header(mark, b"")
            // Deleted and recreated in the same layer.
            .file(".wh.new", b"")
            .file("new/file", b"")
            .file(".wh.file", b"")
            .file("file", b"x")
            .file("other", b"x")
            .file(".wh.other", b"")
            .directory("again")
            .file(".wh.again", b""),
    );
    assert!(!attempt.result.as_ref().unwrap().opaque);
    assert!(is_whiteout(&attempt.path("etc/passwd")));
    for name in ["early", "late", "new", "again"] {
        assert!(is_opaque(&attempt.path(name)), "{name}");
    }
    assert!(!is_opaque(&attempt.path("etc")));
    for name in ["early/file", "late/file", "new/file", "file", "other"] {
        assert!(
            fs::metadata(attempt.path(name)).unwrap().is_file(),
            "{name}"
        );
    }
    let names = fs::read_dir(attempt.path(""))
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let marks: Vec<_> = names
        .filter(|name| name.to_string_lossy().contains(".wh."))
        .collect();
    assert!(marks.is_empty(), "{marks:?}");
}

#[test]
fn a_layer_can_hide_everything_below_it() {
    if !is_root() {
        return;
    }
    let attempt = unpack_layer(Layer::new().file(".wh..wh..opq", b"").file("a", b""));
    assert!(attempt.result.unwrap().opaque);
}

#[test]
fn later_members_replace_earlier_ones() {
    if !is_root() {
        return;
    }
    let attempt = unpack_layer(
        Layer::new()
            .file("a", b"old")
            .file("a", b"new")
            .symlink("b", "a")
            .file("b", b"b")
            .symlink("c", "d")
            .directory("c/")
            .file("c/x", b"x")
            .hard_link("a", "./a")
            .hard_link("b", "a"),
    );
    attempt.result.as_ref().unwrap();
    assert_eq!(fs::read(attempt.path("a")).unwrap(), b"new");
    assert_eq!(fs::read(attempt.path("b")).unwrap(), b"new");
    assert!(fs::symlink_metadata(attempt.path("c")).unwrap().is_dir());
}

#[test]
fn directories_are_reached_through_links_of_the_layer() {
    if !is_root() {
        return;
    }
    let attempt = unpack_layer(
        Layer::new()
            .directory("usr/lib/")
            .symlink("lib", "usr/lib")
            .symlink("absolute", "/usr/lib")
            .symlink("up", "../../../usr/lib")
            .file("lib/a", b"")
            .file("absolute/b/c", b"")
            .file("up/d", b""),
    );
    attempt.result.as_ref().unwrap();
    for name in ["usr/lib/a", "usr/lib/b/c", "usr/lib/d"] {
        assert!(
            fs::symlink_metadata(attempt.path(name)).unwrap().is_file(),
            "{name}"
        );
    }
}

#[test]
fn only_users_that_containers_lack_become_nobody_without_special_permissions() {
    if !is_root() {
        return;
    }
    for (id, expected) in [
        (70_000, (70_000, 0o6755)),
        (1_000_680_000, (1_000_680_000, 0o6755)),
        (1 << 31, (65534, 0o755)),
    ] {
        let mut file = header(EntryType::Regular, "a", 0);
        file.set_uid(id);
        file.set_mode(0o6755);
        let attempt = unpack_layer(Layer::new().header(file, b""));
        let metadata = fs::metadata(attempt.path("a")).unwrap();
        assert_eq!((metadata.uid(), metadata.mode() & 0o7777), expected);
    }
}

#[test]
fn extended_headers_decide() {
    if !is_root() {
        return;
    }
    let long = format!("{}/{}", "d".repeat(150), "f".repeat(150));
    let attempt = unpack_layer(
        Layer::new()
            .extended(&[
                ("path", long.as_bytes()),
                ("uid", b"12"),
                ("mtime", b"5.75"),
            ])
            .file("short", b"abc")
            .extended(&[("linkpath", long.as_bytes())])
            .hard_link("link", "wrong")
            .add(
                EntryType::GNULongName,
                "x",
                "",
                format!("{long}2\0").as_bytes(),
            )
            .file("short", b"def"),
    );
    attempt.result.as_ref().unwrap();
    let metadata = fs::metadata(attempt.path(&long)).unwrap();
    assert_eq!(
        (metadata.uid(), metadata.mtime(), metadata.nlink()),
        (12, 5, 2)
    );
    assert_eq!(fs::read(attempt.path(&format!("{long}2"))).unwrap(), b"def");
}

#[test]
fn sparse_files_keep_their_holes() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("holes");
    let file = fs::File::create(&path).unwrap();
    // Write so many data regions that the sparse map spans several blocks.
    for part in 1..60 {
        file.write_all_at(b"part", part << 16).unwrap();
    }
    file.set_len(4 << 20).unwrap();
    for version in ["0.0", "0.1", "1.0"] {
        let mut tar = std::process::Command::new("tar");
        tar.args([
            "-cS",
            "--format=posix",
            "--sparse-version",
            version,
            "holes",
        ]);
        let archive = tar.current_dir(&directory).output().unwrap().stdout;
        let attempt = unpack_blob(&archive, &archive, Limits::default());
        assert!(attempt.result.as_ref().unwrap().bytes < 1 << 20);
        assert!(fs::read(attempt.path("holes")).unwrap() == fs::read(&path).unwrap());
    }
    for (size, map) in [
        ("9", "0,2,1,2"),
        ("9", "8,2"),
        ("9", "0"),
        ("9", "0,9"),
        ("9", "1,18446744073709551615"),
        ("999999999999999", "0,1"),
    ] {
        let records = [("GNU.sparse.size", size), ("GNU.sparse.map", map)];
        let layer = Layer::new().extended(&records.map(|(key, value)| (key, value.as_bytes())));
        let error = unpack_layer(layer.file("a", b"abcd")).error();
        assert!(error.starts_with("invalid image"), "{map}: {error}");
    }
}
