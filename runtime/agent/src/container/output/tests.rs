use super::index::{Index, OldFile, Stream};
use super::*;
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const LIMIT: Limit = Limit {
    file_bytes: 8192,
    old_files: 3,
};

struct Sandbox {
    path: TempDir,
    directory: OwnedFd,
}

impl Sandbox {
    fn new() -> Sandbox {
        Sandbox::within(&std::env::temp_dir())
    }

    fn within(around: &Path) -> Sandbox {
        let path = tempfile::tempdir_in(around).unwrap();
        let directory = File::open(path.path()).unwrap().into();
        File::create(path.path().join("stdout")).unwrap();
        Sandbox { path, directory }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.path.path().join(name)
    }

    fn stream(&self) -> Stream<'_> {
        Stream {
            directory: &self.directory,
            name: "stdout",
        }
    }

    fn writer(&self) -> File {
        let path = self.at("stdout");
        OpenOptions::new().append(true).open(path).unwrap()
    }

    fn kept(&self) -> Kept {
        Kept::open(self.directory.try_clone().unwrap(), "stdout").unwrap()
    }

    /// Asserts that the stored stdout consists of exactly the bytes of [`output`] from `offset` to
    /// `end`.
    fn keeps(&self, offset: u64, end: u64) {
        let bytes = output(offset, end);
        assert!(self.kept().read(0, u64::MAX).unwrap() == Piece { offset, bytes });
    }
}

/// Test output without zeros, whose period is not a multiple of the block size.
fn output(start: u64, end: u64) -> Vec<u8> {
    (start..end).map(|at| (at % 251) as u8 + 1).collect()
}

#[test]
fn a_reader_gets_the_right_bytes_while_they_are_written_and_rotated() {
    const END: u64 = 3_000_000;
    // Also test in `/dev/shm`, because it is a tmpfs, which cannot cut a range out of a file.
    let temporary = std::env::temp_dir();
    let usual = temporary.as_path();
    let memory = Path::new("/dev/shm");
    for (around, may_shorten) in [(usual, true), (usual, false), (memory, true)] {
        let sandbox = Sandbox::within(around);
        std::thread::scope(|scope| {
            let writing = scope.spawn(|| {
                let mut file = sandbox.writer();
                for part in output(0, END).chunks(100) {
                    file.write_all(part).unwrap();
                }
            });
            let mut offset = 0;
            let mut size = 0;
            let sandbox = &sandbox;
            scope.spawn(move || {
                while !writing.is_finished() {
                    sandbox.stream().rotate(LIMIT, 0, |_| may_shorten).unwrap();
                }
            });
            while offset < END {
                let mut kept = sandbox.kept();
                assert!(kept.size() >= size);
                size = kept.size();
                let piece = kept.read(offset, 10_000).unwrap();
                assert!(piece.offset >= offset);
                offset = piece.offset + piece.bytes.len() as u64;
                assert!(piece.bytes == output(piece.offset, offset), "{offset}");
            }
        });
        sandbox.stream().rotate(LIMIT, 0, |_| may_shorten).unwrap();
        sandbox.keeps((END / 8192 - 3) * 8192, END);
        let blocks = fs::metadata(sandbox.at("stdout")).unwrap().blocks();
        assert!(blocks * 512 <= 3 * 8192, "{blocks}");
        assert!(!sandbox.at("stdout.4").exists());
    }
}

#[test]
fn a_rotation_that_was_interrupted_is_readable_and_is_completed() {
    let sandbox = Sandbox::new();
    let stream = sandbox.stream();
    sandbox.writer().write_all(&output(0, 10_000)).unwrap();
    // Simulate an interrupted rotation: the copy is in the index, but it has not been renamed, and
    // its bytes have not been removed from the current file.
    fs::write(sandbox.at(".stdout.0"), output(0, 8192)).unwrap();
    let inode = fs::metadata(sandbox.at(".stdout.0")).unwrap().ino();
    let mut index = Index {
        moved: 8192,
        stale: 8192,
        is_collapsing: false,
        old: vec![OldFile { inode, bytes: 8192 }],
    };
    stream.store(&index).unwrap();
    sandbox.keeps(0, 10_000);
    assert_eq!(stream.rotate(LIMIT, 0, |_| false).unwrap(), 10_000..=16_384);
    assert_eq!(fs::read(sandbox.at("stdout.1")).unwrap(), output(0, 8192));
    // The stored index is the same just before and just after the hole is cut out, so readers must
    // handle both states.
    index.is_collapsing = true;
    stream.store(&index).unwrap();
    sandbox.keeps(0, 10_000);
    stream.rotate(LIMIT, 0, |_| true).unwrap();
    stream.store(&index).unwrap();
    sandbox.writer().write_all(&output(10_000, 20_000)).unwrap();
    sandbox.keeps(0, 20_000);
    stream.rotate(LIMIT, 0, |_| true).unwrap();
    sandbox.keeps(0, 20_000);
    fs::remove_file(sandbox.at("stdout.2")).unwrap();
    sandbox.keeps(8192, 20_000);
}

#[test]
fn links_in_the_sandbox_are_not_followed() {
    let sandbox = Sandbox::new();
    let other = sandbox.at("other");
    fs::write(&other, output(0, 20_000)).unwrap();
    for name in [
        "stdout.1",
        ".stdout.0",
        ".stdout.index",
        ".stdout.index.new",
    ] {
        symlink(&other, sandbox.at(name)).unwrap();
    }
    sandbox.writer().write_all(&output(0, 10_000)).unwrap();
    sandbox.stream().rotate(LIMIT, 0, |_| true).unwrap();
    sandbox.keeps(0, 10_000);
    for link in [symlink::<PathBuf, PathBuf>, fs::hard_link] {
        fs::remove_file(sandbox.at("stdout")).unwrap();
        link(other.clone(), sandbox.at("stdout")).unwrap();
        assert!(sandbox.stream().rotate(LIMIT, 0, |_| true).is_err());
    }
    assert!(fs::read(other).unwrap() == output(0, 20_000));
}

#[test]
fn offsets_go_on_after_the_task_has_truncated_its_file() {
    for may_shorten in [true, false] {
        let sandbox = Sandbox::new();
        let rotate = |seen| {
            sandbox
                .stream()
                .rotate(LIMIT, seen, |_| may_shorten)
                .unwrap()
        };
        sandbox.writer().write_all(&output(0, 10_000)).unwrap();
        let seen = *rotate(0).start();
        fs::write(sandbox.at("stdout"), output(10_000, 10_005)).unwrap();
        assert_eq!(rotate(seen), 5..=8192);
        sandbox.keeps(10_000, 10_005);
    }
}

#[test]
fn the_end_of_the_output_may_begin_in_an_old_file() {
    let sandbox = Sandbox::new();
    sandbox.writer().write_all(&output(0, 8200)).unwrap();
    sandbox.stream().rotate(LIMIT, 0, |_| true).unwrap();
    let end = end_of(&sandbox.directory, "stdout", 100).unwrap();
    assert_eq!(end, (8200, output(8100, 8200)));
}

#[test]
fn the_schema_only_grows() {
    let mut tracer = tepui_schema::Tracer::json("a");
    tracer.trace::<registry::Entry>("rotated-sandbox");
    tracer.trace::<Index>("output-index");
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/container/output");
    tracer.schema(None).pin(directory);
}

#[test]
fn variables_change_the_limits_and_invalid_ones_are_ignored() {
    let rotation = Rotation {
        default: LIMIT,
        kept_bytes_max: 4 << 20,
    };
    let limit = |file_bytes, old_files| Limit {
        file_bytes,
        old_files,
    };
    let (limits, ignored) = rotation.limits(&[
        ("TEPUI_OUTPUT_FILE_SIZE", "1MB"),
        ("TEPUI_OUTPUT_OLD_FILES", "0"),
        ("CONTAINER_LOGGER_MAX_STDERR_SIZE", "5000B"),
        (
            "CONTAINER_LOGGER_LOGROTATE_STDERR_OPTIONS",
            "compress\nrotate 9",
        ),
    ]);
    assert_eq!(limits, [limit(1 << 20, 3), limit(4096, 9)]);
    let why = "TEPUI_OUTPUT_OLD_FILES is ignored: expected a number from 1 to 100";
    assert_eq!(ignored, [why]);
    let (limits, ignored) = rotation.limits(&[("CONTAINER_LOGGER_MAX_STDOUT_SIZE", "2MB")]);
    assert_eq!(limits, [LIMIT; 2]);
    assert!(ignored[0].ends_with("8MB, and the agent's --output_max_size allows 4MB"));
    assert_eq!(parse_size("0"), Ok(0));
    assert!(parse_size("10").is_err() && parse_size("much").is_err());
}
