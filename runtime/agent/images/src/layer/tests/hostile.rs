//! Archives that attack the host.

use super::super::archive::Archive;
use super::super::{Guard, fenced, unpack};
use super::{Layer, header, is_root, unpack_blob, unpack_layer};
use crate::digest::Digest;
use crate::error::Error;
use crate::options::Limits;
use std::fs;
use std::io::{ErrorKind, Read, Seek, Write};
use std::sync::atomic::AtomicBool;
use tar::EntryType;

#[test]
fn hostile_members_are_refused() {
    if !is_root() {
        return;
    }
    let deep = "d/".repeat(300);
    let cases = [
        (Layer::new().file("../a", b""), "leads out"),
        (Layer::new().file("a/../../b", b""), "leads out"),
        (Layer::new().file("/../a", b""), "leads out"),
        (Layer::new().file("./", b""), "root must be a directory"),
        (
            Layer::new()
                .extended(&[("path", deep.as_bytes())])
                .file("a", b""),
            "too many directories",
        ),
        (Layer::new().hard_link("a", "../../etc/passwd"), "leads out"),
        (Layer::new().hard_link("a", "/etc/passwd"), "does not have"),
        (Layer::new().hard_link("a", "etc/passwd"), "does not have"),
        (
            Layer::new().directory("b").hard_link("a", "b"),
            "not a file of the layer",
        ),
        (
            Layer::new().file(".wh.b", b"").hard_link("a", "b"),
            "not a file of the layer",
        ),
        (Layer::new().file("a/.wh...", b""), "whiteout without"),
        (Layer::new().file(".wh.", b""), "whiteout without"),
        (Layer::new().file("a", b"").file("a/b", b""), "is a file"),
        (
            Layer::new().symlink("a", "missing").file("a/b", b""),
            "broken link",
        ),
        (
            Layer::new().file("a/b", b"").file("a", b""),
            "replaces a directory",
        ),
        (
            Layer::new().add(EntryType::GNUSparse, "a", "", b""),
            "sparse",
        ),
        (
            Layer::new()
                .extended(&[("GNU.sparse.major", b"1")])
                .file("a", b""),
            "sparse",
        ),
        (
            Layer::new().add(EntryType::new(b'Z'), "a", "", b""),
            "unknown type",
        ),
    ];
    for (layer, reason) in cases {
        let error = unpack_layer(layer).error();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn device_nodes_are_left_out() {
    if !is_root() {
        return;
    }
    let attempt = unpack_layer(
        Layer::new()
            .add(EntryType::Char, "dev/null", "", b"")
            .add(EntryType::Char, "/jail/dev/null", "", b"")
            .add(EntryType::Block, "sda", "", b"")
            .hard_link("disk", "/sda")
            .hard_link("same", "disk")
            .add(EntryType::Char, "replaced", "", b"")
            .file("replaced", b"x")
            .hard_link("kept", "replaced"),
    );
    attempt.result.as_ref().unwrap();
    for name in ["dev/null", "jail/dev/null", "sda", "disk", "same"] {
        assert!(fs::symlink_metadata(attempt.path(name)).is_err(), "{name}");
    }
    assert!(attempt.path("jail/dev").is_dir());
    assert_eq!(fs::read(attempt.path("kept")).unwrap(), b"x");
}

#[test]
fn absolute_names_start_in_the_layer() {
    if !is_root() {
        return;
    }
    let outside = tempfile::tempdir().unwrap();
    let directory = outside.path().to_str().unwrap();
    fs::write(outside.path().join("old"), "host").unwrap();
    let attempt = unpack_layer(
        Layer::new()
            .directory("/")
            .directory(directory)
            .file(&format!("{directory}/new"), b"layer")
            .file(&format!("/{directory}/.wh.old"), b"")
            .hard_link("/bin/link", &format!("{directory}/new"))
            .symlink("/out", directory)
            .file("/out/../beside", b""),
    );
    attempt.result.as_ref().unwrap();
    assert_eq!(fs::read(attempt.path("bin/link")).unwrap(), b"layer");
    assert!(attempt.path(&directory[1..]).join("old").exists());
    assert!(attempt.path("beside").is_file());
    assert_eq!(fs::read(outside.path().join("old")).unwrap(), b"host");
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
}

#[test]
fn links_do_not_lead_out_of_the_layer() {
    if !is_root() {
        return;
    }
    let outside = tempfile::tempdir().unwrap();
    let target = outside.path().to_str().unwrap();
    for target in [
        target.to_owned(),
        format!("../../../../../../../..{target}"),
    ] {
        let attempt = unpack_layer(Layer::new().symlink("out", &target).file("out/file", b""));
        // The symlink is resolved inside the layer, where its target does not exist.
        assert!(
            attempt.error().contains("broken link"),
            "{}",
            attempt.error()
        );
        let inside = target.trim_start_matches("../").trim_start_matches("..");
        let layer = Layer::new().directory(inside.trim_start_matches('/'));
        let attempt = unpack_layer(layer.symlink("out", &target).file("out/file", b""));
        attempt.result.as_ref().unwrap();
        assert!(
            attempt
                .path(inside.trim_start_matches('/'))
                .join("file")
                .exists()
        );
    }
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
}

#[test]
fn links_cannot_stack_directories_without_end() {
    if !is_root() {
        return;
    }
    let deep = "d/".repeat(40);
    let mut layer = Layer::new().directory(&deep).symlink("l0", &deep);
    for level in 0..8 {
        let link = format!("l{level}");
        let next = format!("l{}", level + 1);
        let path = format!("{link}/{deep}");
        layer = layer.directory(&path).symlink(&next, &path);
    }
    assert!(unpack_layer(layer).error().contains("too many directories"));
}

#[test]
fn limits_hold() {
    if !is_root() {
        return;
    }
    let few = Limits {
        layer_entries: 2,
        ..Limits::default()
    };
    let archive = Layer::new()
        .file("a", b"")
        .file("b", b"")
        .file("c", b"")
        .bytes();
    let attempt = unpack_blob(&archive, &archive, few);
    assert!(
        attempt.error().contains("more files"),
        "{}",
        attempt.error()
    );

    let small = Limits {
        layer_bytes: 1 << 20,
        ..Limits::default()
    };
    let archive = Layer::new().file("a", &vec![0; 2 << 20]).bytes();
    let attempt = unpack_blob(&archive, &archive, small);
    assert!(attempt.error().contains("larger"), "{}", attempt.error());
    // The bytes after the last member are never written to disk, but they must be read, so they
    // count towards the size limit.
    let mut archive = Layer::new().file("a", b"").bytes();
    archive.resize(8 << 20, 0);
    let attempt = unpack_blob(&archive, &archive, small);
    assert!(attempt.error().contains("larger"), "{}", attempt.error());
}

#[test]
fn a_full_disk_and_a_cancelled_pull_end_the_work() {
    if !is_root() {
        return;
    }
    let full = |_| Err(Error::storage("make room")("the disk is full"));
    for (cancelled, reason) in [(false, "the disk is full"), (true, "cancelled")] {
        let archive = Layer::new().file("a", b"a").bytes();
        let mut blob = tempfile::tempfile().unwrap();
        blob.write_all(&archive).unwrap();
        blob.rewind().unwrap();
        let guard = Guard {
            limits: Limits::default(),
            cancelled: &AtomicBool::new(cancelled),
            make_room: &full,
        };
        let directory = tempfile::tempdir().unwrap();
        let result = unpack(
            blob,
            &Digest::of(&archive),
            &directory.path().join("fs"),
            &guard,
        );
        let error = result.unwrap_err();
        assert_eq!(matches!(error, Error::Storage { .. }), !cancelled);
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn the_fence_refuses_writes_outside_the_layer_but_room_is_made_there() {
    if !tepui_isolation::fence::is_available() {
        return tepui_needs::skip("the kernel has no Landlock");
    }
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    fs::write(path("other"), "kept").unwrap();
    let guard = Guard {
        limits: Limits::default(),
        cancelled: &AtomicBool::new(false),
        make_room: &|_| fs::remove_file(path("other")).map_err(Error::storage("evict")),
    };
    let result = fenced(&path("fs"), &guard, |guard| {
        fs::write(path("fs/own"), "").unwrap();
        for attempt in [
            fs::write(path("new"), ""),
            fs::write(path("other"), ""),
            fs::remove_file(path("other")),
            fs::rename(path("fs/own"), path("moved")),
        ] {
            assert_eq!(attempt.unwrap_err().kind(), ErrorKind::PermissionDenied);
        }
        fs::hard_link(path("other"), path("fs/link")).unwrap_err();
        (guard.make_room)(1)
    });
    assert!(result.is_ok() && !path("other").exists());
}

#[test]
fn long_names_do_not_fill_the_memory() {
    let mut long = header(EntryType::GNULongName, "x", 0);
    long.set_size(1 << 40);
    long.set_cksum();
    let mut archive = Archive::new(long.as_bytes().as_slice().chain(std::io::repeat(b'a')));
    let error = archive.next().unwrap_err().to_string();
    assert!(error.contains("too long"), "{error}");
    // An archive must also be rejected if it has a long series of extended headers for a single
    // member.
    let archive = Layer::new().extended(&[("uid", b"1")]).bytes();
    let endless = archive[..1024].repeat(100);
    let error = Archive::new(endless.as_slice())
        .next()
        .unwrap_err()
        .to_string();
    assert!(error.contains("in a row"), "{error}");
}

#[test]
fn damaged_archives_end_without_a_panic() {
    let archive = Layer::new()
        .extended(&[
            ("path", b"a/b"),
            ("size", b"3"),
            ("SCHILY.xattr.user.a", b"\n\n"),
        ])
        .file("a", b"abc")
        .add(EntryType::GNULongLink, "x", "", b"b\0")
        .symlink("l", "b")
        .bytes();
    // Each run corrupts different bytes. Half of the runs repair the header checksum, so that the
    // parser gets past it.
    let mut random: u64 = 1;
    for run in 0..20_000 {
        let mut damaged = archive.clone();
        for _ in 0..3 {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            let place = (random >> 33) as usize % damaged.len();
            damaged[place] = (random >> 24) as u8;
        }
        if run % 2 == 0 {
            for block in damaged.as_chunks_mut::<512>().0 {
                let mut repaired = tar::Header::new_old();
                repaired.as_mut_bytes().copy_from_slice(block);
                repaired.set_cksum();
                block[148..156].copy_from_slice(&repaired.as_bytes()[148..156]);
            }
        }
        let mut archive = Archive::new(damaged.as_slice());
        while let Ok(Some(_)) = archive.next() {
            let mut content = Vec::new();
            let _ = (&mut archive).take(4096).read_to_end(&mut content);
        }
    }
}
